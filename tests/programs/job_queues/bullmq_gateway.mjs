// BullMQ with its default options. The argument is `produce` or `work`.
import { setTimeout as pause } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

const connection = { url: process.env.REDIS_URL };

if (process.argv[2] === 'work') {
  new Worker('jobs', async (job) => console.log(`ran ${job.data.number}`), { connection }).on('error', console.error);
} else {
  const queue = new Queue('jobs', { connection }).on('error', console.error);
  let more = true;
  process.stdin.on('end', () => { more = false; }).resume();
  for (let number = 0; more; number++) {
    await queue.add('job', { number });
    console.log(`added ${number}`);
    await pause(10);
  }
  process.exit(0);
}
