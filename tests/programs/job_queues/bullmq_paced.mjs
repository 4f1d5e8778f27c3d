// Adds and runs small jobs. The arguments are their number, and how many are added each second.
import { randomInt } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

const [count, rate] = process.argv.slice(2).map(Number);
const connection = { url: process.env.REDIS_URL };
const queue = new Queue('mail', { connection, defaultJobOptions: { removeOnComplete: 1000 } });
let completed = 0;
new Worker('mail', async () => 'sent', { connection, concurrency: 10 }).on('completed', () => {
  if (++completed === count) {
    console.log('completed');
    process.exit(0);
  }
});

await queue.waitUntilReady();
const began = Date.now();
for (let number = 0; number < count; number++) {
  const early = began + (1000 * number) / rate - Date.now();
  if (early > 0) {
    await pause(early);
  }
  queue.add('welcome', { to: `user${randomInt(1e6)}@example.com`, order: randomInt(1e9) });
}
