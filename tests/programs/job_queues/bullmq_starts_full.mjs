// Adds jobs, prints "prepared", and waits for the end of its input, by which time the database must be full.
// A worker that starts only then must run the jobs without an error, while a producer is refused.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Queue, Worker } from 'bullmq';

const JOBS = 100;
const connection = { url: process.env.REDIS_URL, username: 'jobs', password: 'secret' }; // This user has the rule `worker`.
const queue = new Queue('jobs', { connection: { url: process.env.REDIS_URL } });
await queue.addBulk(Array.from({ length: JOBS + 1 }, () => ({ name: 'job', data: 'x'.repeat(200) })));
await queue.add('later', {}, { delay: 3_600_000 });
console.log('prepared');
await once(process.stdin.resume(), 'end');

for (const options of [{}, { delay: 1000 }, { priority: 1 }, { jobId: 'custom' }]) {
  await assert.rejects(queue.add('job', {}, options), /OOM|FULL/);
}
const tool = new Queue('jobs', { connection });
assert.equal((await tool.clean(0, 0, 'failed')).length, 0);
assert.equal((await tool.clean(0, 1, 'wait')).length, 1);

const worker = new Worker('jobs', async (job, token) => {
  await job.updateProgress(50);
  await job.updateData({ step: 2, input: job.data });
  await job.log('halfway');
  assert.equal(await job.extendLock(token, 600_000), 1);
}, { connection, concurrency: 10 });
await new Promise((resolve, reject) => {
  let completed = 0;
  worker.on('error', reject).on('failed', (_, error) => reject(error));
  worker.on('completed', () => ++completed === JOBS && resolve());
});
await assert.rejects(queue.add('job', {}), /OOM|FULL/);
await tool.pause();
assert.equal((await tool.clean(0, 0, 'completed')).length, JOBS);
await tool.obliterate();
process.exit(0);
