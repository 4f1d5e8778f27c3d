// Runs jobs in a database that fills up. README.md describes the output. With the argument "results", the jobs only
// return their results. Otherwise they also log, report progress and ask for a rate limit.
import { once } from 'node:events';
import { Queue, Worker } from 'bullmq';
import { fail, range, until } from './common.mjs';

const options = { connection: { url: process.env.REDIS_URL }, prefix: 'shop' };
const queue = new Queue('jobs', options);
const first = process.env.ROUND === 'first';

async function run(job) {
  const number = job.data;
  if (number === 0 && first) {
    console.log('holding');
    await once(process.stdin.resume(), 'end');
  }
  if (process.argv[2] !== 'results') {
    if (number % 3 === 1) await job.log('halfway');
    if (number % 3 === 2) await job.updateProgress(50);
    if (number % 12 === 9 && job.attemptsStarted === 1) {
      await queue.rateLimit(1);
      throw Worker.RateLimitError();
    }
  }
  return 'x'.repeat(Number(process.env.RESULT_BYTES));
}

if (first) {
  await queue.addBulk(range(Number(process.env.JOBS)).map((data) => ({ name: 'job', data })));
} else {
  // The last worker's locks expire at once, so that this one finds its jobs stalled.
  for (const job of await queue.getActive()) await (await queue.getBackend().client).del(`shop:jobs:${job.id}:lock`);
}
const limiter = { max: 1000, duration: 1 };
const worker = new Worker('jobs', run, { ...options, limiter, lockDuration: 600_000, skipStalledCheck: first, stalledInterval: 50 });
worker.on('error', fail);
await until(async () => await queue.getJobCountByTypes('wait', 'active', 'delayed') === 0);
for (const job of await queue.getCompleted()) console.log(`finished ${job.data}`);
for (const job of await queue.getFailed()) console.log(`failed ${job.data}`);
process.stdout.write('idle\n', () => process.exit(0));
