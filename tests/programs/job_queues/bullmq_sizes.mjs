// Runs one large action with BullMQ: node bullmq_sizes.mjs ACTION SIZE.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { FlowProducer, Queue, QueueEvents, Worker } from 'bullmq';
import Redis from 'ioredis';
import { address as connection, fail, range, until } from './common.mjs';

const [action, size] = [process.argv[2], Number(process.argv[3])];
const name = action === 'longName' ? 'q'.repeat(size) : 'q';
const redis = new Redis(connection);
const queue = new Queue(name, { connection }).on('error', fail);

const worker = (processor, options) => new Worker(name, processor, { connection, lockDuration: 3_600_000, skipStalledCheck: true, ...options })
  .on('error', fail).on('failed', (_, error) => fail(error));
const storedJobs = async () => (await redis.keys('bull:q:[0-9]*')).length;

/** Copies job 1 until there are `size` jobs, which is much faster than adding them. `enlist` is Lua code that files job `id`. */
async function multiply(enlist) {
  const script = `for id = ARGV[1], ARGV[2] do redis.call('COPY', 'bull:q:1', 'bull:q:' .. id) ${enlist} end`;
  for (let id = 2; id <= size; id += 2000) await redis.eval(script, 0, id, Math.min(id + 1999, size));
  await redis.set('bull:q:id', size);
}

/** Adds a job whose result is its data, and receives that result through QueueEvents. */
async function roundTrip(text) {
  const events = new QueueEvents(name, { connection, lastEventId: '0' }).on('error', fail);
  const completed = new Promise((resolve) => events.on('completed', resolve));
  await Promise.all([queue.waitUntilReady(), events.waitUntilReady()]);
  await redis.echo('prepared');
  const { id } = await queue.add('job', { text });
  worker(async (job) => job.data.text);
  assert.ok((await completed).returnvalue === text);
  assert.ok((await queue.getJob(id)).returnvalue === text);
}

const actions = {
  longName: () => roundTrip('text'),
  largeJob: () => roundTrip(randomBytes(size / 2).toString('hex')),

  async drain() {
    await queue.add('job', { to: 'somebody' });
    await multiply("redis.call('LPUSH', 'bull:q:wait', id)");
    assert.equal(await queue.count(), size);
    await redis.echo('prepared');
    await queue.drain();
    assert.deepEqual([await queue.count(), await storedJobs()], [0, 0]);
  },

  async removeOnComplete() {
    const manual = worker(null);
    await queue.add('old', {});
    await (await manual.getNextJob('token')).moveToCompleted('result', 'token', false);
    await multiply("redis.call('ZADD', 'bull:q:completed', id, id)");
    await queue.add('new', {}, { removeOnComplete: 100 });
    const job = await manual.getNextJob('token');
    await redis.echo('prepared');
    await job.moveToCompleted('result', 'token', false);
    assert.deepEqual([await job.getState(), await queue.getCompletedCount(), await storedJobs()], ['completed', 100, 100]);
  },

  async flow() {
    const producer = new FlowProducer({ connection }).on('error', fail);
    const children = range(size).map((n) => ({ name: 'child', queueName: name, data: { n } }));
    await redis.echo('prepared');
    const { job: parent } = await producer.add({ name: 'parent', queueName: name, children });
    const total = async (job) => Object.values(await job.getChildrenValues()).reduce((sum, n) => sum + n);
    worker(async (job) => (job.name === 'child' ? job.data.n : total(job)), { concurrency: 200 });
    await until(() => parent.isCompleted());
    assert.equal((await queue.getJob(parent.id)).returnvalue, size * (size - 1) / 2);
    assert.equal(await queue.getCompletedCount(), size + 1);
  },
};

await actions[action]();
console.log('done');
process.exit(0);
