// Uses BullMQ: priorities, delays, retries, flows, QueueEvents, schedulers, rate limits, clean and obliterate.
import assert from 'node:assert/strict';
import { FlowProducer, Queue, QueueEvents, Worker } from 'bullmq';
import Redis from 'ioredis';
import { address as connection, fail, range, until } from './common.mjs';

const redis = new Redis(connection);
const keys = async (match) => (await redis.scanStream({ match, count: 1000 }).toArray()).flat();

/** Calls use(queue, events, startWorker) with a new queue, and then checks that obliterate leaves no key of it. */
async function withQueue(use) {
  const queue = new Queue(use.name, { connection }).on('error', fail);
  const events = new QueueEvents(use.name, { connection, lastEventId: '0' }).on('error', fail);
  const workers = [];
  await use(queue, events, (processor, options) => {
    workers.push(new Worker(use.name, processor, { connection, ...options }).on('error', fail));
  });
  await Promise.all([events, ...workers].map((each) => each.close()));
  assert.notDeepEqual(await keys(`bull:${use.name}:*`), []);
  await queue.obliterate();
  assert.deepEqual(await keys(`bull:${use.name}:*`), []);
  await queue.close();
  console.log(use.name);
}

const finished = (jobs, events) => Promise.all(jobs.map((job) => job.waitUntilFinished(events)));

async function priorities(queue, events, startWorker) {
  const options = { low: { priority: 9 }, first: {}, high: { priority: 1 }, second: {}, lifo: { lifo: true } };
  const jobs = await queue.addBulk(Object.entries(options).map(([name, opts]) => ({ name, data: {}, opts })));
  assert.deepEqual(await queue.getJobCounts('waiting', 'prioritized').then((n) => [n.waiting, n.prioritized]), [3, 2]);
  const order = [];
  startWorker(async (job) => order.push(job.name));
  await finished(jobs, events);
  assert.deepEqual(order, ['lifo', 'first', 'second', 'high', 'low']);
}

async function delays(queue, events, startWorker) {
  startWorker(async (job) => Date.now() - job.timestamp);
  const later = await queue.add('later', {}, { delay: 3_600_000 });
  const soon = await queue.add('soon', {}, { delay: 200 });
  assert.ok(await soon.waitUntilFinished(events) >= 200);
  assert.equal(await later.getState(), 'delayed');
  await later.promote();
  await later.waitUntilFinished(events);
}

async function retries(queue, events, startWorker) {
  startWorker(async (job) => {
    if (job.attemptsMade < job.data.failures) throw new Error(`attempt ${job.attemptsMade + 1} failed`);
    return job.attemptsMade;
  });
  const options = { attempts: 3, backoff: { type: 'exponential', delay: 20 } };
  const [flaky, broken] = await Promise.all([2, 9].map((failures) => queue.add('try', { failures }, options)));
  assert.equal(await flaky.waitUntilFinished(events), 2);
  await assert.rejects(broken.waitUntilFinished(events), /attempt 3 failed/);
  assert.deepEqual((await queue.getFailed()).map((job) => [job.id, job.stacktrace.length]), [[broken.id, 3]]);
  await broken.updateData({ failures: 0 });
  await broken.retry();
  await until(() => broken.isCompleted());
}

async function flows(queue, events, startWorker) {
  const producer = new FlowProducer({ connection }).on('error', fail);
  const node = (value, ...children) => ({ name: 'sum', queueName: queue.name, data: { value }, children });
  const { job: root } = await producer.add(node(1, node(20, node(300), node(4000)), node(50000)));
  assert.equal(await root.getState(), 'waiting-children');
  startWorker(async (job) => Object.values(await job.getChildrenValues()).reduce((a, b) => a + b, job.data.value));
  assert.equal(await root.waitUntilFinished(events), 54321);
  await producer.close();
}

async function queueEvents(queue, events, startWorker) {
  const seen = [];
  for (const name of ['added', 'waiting', 'duplicated', 'active', 'progress', 'completed']) {
    events.on(name, ({ jobId, data, returnvalue }) => seen.push([name, jobId, data ?? returnvalue].join(' ').trim()));
  }
  const job = await queue.add('greet', { name: 'Zoë' }, { jobId: 'once' });
  await queue.add('greet', { name: 'somebody else' }, { jobId: 'once' });
  startWorker(async (active) => {
    await active.updateProgress(50);
    await active.log('halfway');
    return `hello ${active.data.name}`;
  });
  await until(() => seen.length >= 6);
  assert.deepEqual(seen, ['added once', 'waiting once', 'duplicated once', 'active once', 'progress once 50', 'completed once hello Zoë']);
  assert.deepEqual(await queue.getJobLogs(job.id), { logs: ['halfway'], count: 1 });
  await until(async () => await queue.getWorkersCount() === 1);
}

async function schedulers(queue, _events, startWorker) {
  await queue.pause();
  await queue.upsertJobScheduler('tick', { every: 50, limit: 3 });
  assert.equal(await queue.isPaused(), true);
  await queue.resume();
  startWorker(async () => {}, { limiter: { max: 1, duration: 50 } });
  await until(async () => await queue.getCompletedCount() === 3);
  assert.equal(await queue.removeJobScheduler('tick'), true);
  await queue.removeRateLimitKey();
}

async function clean(queue, _events, startWorker) {
  await queue.addBulk(range(30).map((n) => ({ name: 'job', data: { n } })));
  await queue.add('job', {}, { delay: 3_600_000 });
  startWorker(async (job) => assert.ok(job.data.n % 3), { concurrency: 10 });
  await until(async () => await queue.getJobCountByTypes('completed', 'failed') === 30);
  assert.deepEqual(await queue.clean(3_600_000, 0, 'completed'), []);
  // A negative grace period includes the jobs that finished in this millisecond.
  assert.equal((await queue.clean(-1000, 5, 'completed')).length, 5);
  assert.equal((await queue.clean(-1000, 0, 'failed')).length, 10);
  assert.deepEqual(await queue.getJobCounts('completed', 'failed', 'delayed'), { completed: 15, failed: 0, delayed: 1 });
}

await Promise.all([priorities, delays, retries, flows, queueEvents, schedulers, clean].map(withQueue));
redis.disconnect();
