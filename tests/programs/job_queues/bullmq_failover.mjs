// BullMQ with the settings for several nodes from docs/sentinel.md. The argument is `produce` or `work`.
// With REDIS_PORT instead of NODE_PORTS, it uses a single Redis.
import { setTimeout as pause } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

const connection = process.env.REDIS_PORT ? { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) } : {
  name: 'mymaster',
  sentinels: process.env.NODE_PORTS.split(' ').map((port) => ({ host: '127.0.0.1', port: Number(port) })),
  sentinelCommandTimeout: 500,
  socketTimeout: 15_000,
  retryStrategy: () => 200,
};

if (process.argv[2] === 'work') {
  // The short times make the worker recover a job sooner if the reply that handed it over was lost.
  const lockDuration = Number(process.env.LOCK_MS ?? 2000);
  const options = { connection, concurrency: 5, maxStalledCount: 10, lockDuration, stalledInterval: 1000, runRetryDelay: 500 };
  new Worker('jobs', async (job) => console.log(`ran ${job.data.number}`), options).on('error', console.error);
} else {
  const queue = new Queue('jobs', { connection }).on('error', console.error);
  let more = true;
  process.stdin.on('end', () => { more = false; }).resume();
  for (let number = 0; more; number++) {
    await queue.add('job', { number }, { removeOnComplete: true }).then(() => console.log(`added ${number}`), console.error);
    await pause(10);
  }
  process.exit(0);
}
