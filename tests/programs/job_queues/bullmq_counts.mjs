// Leaves BullMQ jobs in every state, prints the library's own counts, and keeps running. The argument is the prefix.
import { FlowProducer, Queue, Worker } from 'bullmq';
import { address, fail, range, until } from './common.mjs';

const prefix = process.argv[2];
const options = { prefix, connection: { ...address, db: Number(new URL(process.env.REDIS_URL).pathname.slice(1)) } };
const [done, mail, held] = ['done', 'mail', 'held'].map((name) => new Queue(name, options).on('error', fail));
const add = (queue, count, name, opts) => queue.addBulk(range(count).map(() => ({ name, data: {}, opts })));
const work = (job) => (job.name === 'fail' ? Promise.reject(new Error('planned')) : job.name === 'block' ? new Promise(() => {}) : Promise.resolve());

new Worker('done', work, options).on('error', fail);
await add(done, 20, 'succeed');
await until(async () => (await done.getCompletedCount()) === 20);

new Worker('mail', work, { ...options, concurrency: 2 }).on('error', fail);
await add(mail, 3, 'fail');
await until(async () => (await mail.getFailedCount()) === 3);
await add(mail, 9, 'block');
await until(async () => (await mail.getActiveCount()) === 2);
await add(mail, 4, 'block', { priority: 5 });
await add(mail, 5, 'block', { delay: 3600000 });

await add(held, 2, 'succeed');
await held.pause();
await add(held, 3, 'succeed');
await new FlowProducer(options).add({ name: 'parent', queueName: 'held', children: [{ name: 'child', queueName: 'held' }] });

const counts = {};
for (const queue of [done, mail, held]) {
  const of = await queue.getJobCounts();
  counts[`${prefix}:${queue.name}`] = {
    waiting: of.waiting + of.prioritized + (of.paused ?? 0),
    active: of.active,
    delayed: of.delayed + of['waiting-children'],
    failed: of.failed,
    ...((await queue.isPaused()) && { paused: true }),
  };
}
console.log(`counts ${JSON.stringify(counts)}`);
