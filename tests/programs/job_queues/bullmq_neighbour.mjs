// Adds and runs jobs in database 1 until it is killed, and ends at the first error. Some jobs are delayed or retried.
import { setTimeout as pause } from 'node:timers/promises';
import { Queue, QueueEvents, Worker } from 'bullmq';
import { address, fail } from './common.mjs';

const connection = { ...address, db: 1 };
const defaultJobOptions = { attempts: 2, removeOnComplete: 10 };
const queue = new Queue('mail', { connection, defaultJobOptions, streams: { events: { maxLen: 100 } } }).on('error', fail);
const events = new QueueEvents('mail', { connection, lastEventId: '0' }).on('error', fail);

async function work({ data, attemptsMade }) {
  if (data.number % 3 === 1 && attemptsMade === 0) throw new Error('The first attempt fails.');
}
new Worker('mail', work, { connection }).on('error', fail);

for (let number = 0; ; number++) {
  const job = await queue.add('welcome', { number }, { delay: number % 3 === 2 ? 10 : 0 });
  await job.waitUntilFinished(events);
  console.log(`ran ${number}`);
  await pause(20);
}
