// The Node.js version of shop.py, which describes the arguments.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { DeadLetter, Tasks } from 'synaxis';

const DAY = 86_400_000;
const app = new Tasks({ resultTtl: 365 * DAY, backoff: DAY, backoffMax: DAY });

const resize = app.task('resize', async function (url, options) {
  await this.progress({ step: 'scaling' });
  return { url, ...options };
});
const charge = app.task('charge', function (order) {
  this.chain(resize.options({ queue: this.id.split(':')[0] }), `receipt ${order}`);
  return 'paid';
});
const flaky = app.task('flaky', function () {
  if (this.attempt === 1) throw new Error('the bank is closed');
  return 'second attempt';
});
const hopeless = app.task('hopeless', () => {
  throw new DeadLetter('no such customer');
});

async function store(queue) {
  const enqueue = (task, values, options) => task.options({ queue, ...options }).enqueue(...values);
  const jobs = {
    succeeded: await enqueue(resize, ['größe.png', { width: 640 }]),
    chaining: await enqueue(charge, [7]),
    failed: await enqueue(hopeless, []),
  };
  await app.work({ queues: [queue], untilEmpty: true });
  jobs.retrying = await enqueue(flaky, []);
  const stop = new AbortController();
  const worker = app.work({ queues: [queue], signal: stop.signal });
  while ((await jobs.retrying.status()).state !== 'retrying') await sleep(10);
  stop.abort();
  await worker;
  jobs.ready = await enqueue(resize, ['ready.png', { width: 320 }]);
  jobs.urgent = await enqueue(charge, [8], { priority: 3 });
  jobs.delayed = await enqueue(resize, ['delayed.png'], { delay: 30 * DAY });
  jobs.cancelled = await enqueue(resize, ['cancelled.png']);
  assert(await jobs.cancelled.cancel());
  return Object.fromEntries(Object.entries(jobs).map(([label, job]) => [label, job.id]));
}

async function status(...ids) {
  return Object.fromEntries(await Promise.all(ids.map(async (id) => [id, await app.job(id).status()])));
}

async function finish(queue, ...ids) {
  for (const id of ids) assert(await app.job(id).promote(), id);
  await app.work({ queues: [queue], untilEmpty: true });
  return null;
}

const [mode, ...values] = process.argv.slice(2);
console.log(JSON.stringify(await { store, status, finish }[mode](...values)));
