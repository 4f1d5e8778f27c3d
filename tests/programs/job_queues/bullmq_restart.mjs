// BullMQ under load while nodes restart. It adds and runs jobs until its input ends, and then waits for the last ones.
// Jobs have no jobId, so one that is added twice runs twice. A job that a worker loses stays active, and is reported.
import { setTimeout as pause } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import { fail, range, until } from './common.mjs';

const BACKLOG_MAX = 200;
const connection = {
  name: 'mymaster',
  sentinels: process.env.NODE_PORTS.split(' ').map((port) => ({ host: '127.0.0.1', port: Number(port) })),
  retryStrategy: () => 200,
  maxRetriesPerRequest: null,
};
const queue = new Queue('jobs', { connection }).on('error', console.error);
let next = 0;
let ran = 0;
let more = true;
process.stdin.on('end', () => { more = false; }).resume();

async function run(job) {
  console.log(`ran ${job.data.number}`);
  ran++;
}

async function produce() {
  while (more) {
    const number = next++;
    await queue.add('job', { number }, { removeOnComplete: true });
    console.log(`added ${number}`);
    while (more && next - ran > BACKLOG_MAX) await pause(5);
  }
}

range(2).forEach(() => new Worker('jobs', run, { connection, concurrency: 8 })
  .on('error', console.error)
  .on('stalled', (id) => fail(`job ${id} stalled`)));
await Promise.all(range(4).map(produce)).catch(fail);
await until(async () => await queue.getJobCountByTypes('wait', 'active') === 0);
process.exit(0);
