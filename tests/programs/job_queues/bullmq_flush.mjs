// Leaves the jobs 100000 to 100009 active, waiting, prioritized, delayed or waiting for a child, and adds a scheduler.
import { FlowProducer, Queue, Worker } from 'bullmq';
import { range, until } from './common.mjs';

const connection = { url: process.env.REDIS_URL };
const queue = new Queue('jobs', { connection });
const job = (index, opts) => ({ name: 'job', queueName: 'jobs', data: { number: 100000 + index }, opts });

await queue.addBulk(range(6).map((index) => job(index)));
new Worker('jobs', () => new Promise(() => {}), { connection, concurrency: 2, lockDuration: 2000, skipStalledCheck: true });
await until(async () => (await queue.getActiveCount()) === 2);
await queue.addBulk([job(6, { priority: 3 }), job(7, { delay: 5000 })]);
await new FlowProducer({ connection }).add({ ...job(8), children: [job(9)] });
await queue.upsertJobScheduler('hourly', { pattern: '0 * * * *' });
process.exit(0);
