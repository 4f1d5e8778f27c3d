// Stores results above a disk quota until the worker gets no more jobs, and checks that BullMQ can still renew and clean up.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import Redis from 'ioredis';

// This user has the rule `worker`.
const connection = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT), db: 3, username: 'jobs', password: 'secret' };
const queue = new Queue('jobs', { connection });
const worker = new Worker('jobs', null, { connection, lockDuration: 600_000 });
await queue.addBulk(Array.from({ length: 500 }, () => ({ name: 'job', data: 'x'.repeat(500) })));
const active = await worker.getNextJob('token');
await new Redis(connection).config('SET', 'disk-db3', '64kb');
const nextJob = () => worker.getNextJob('token', { block: false }).catch((error) => assert.match(error.message, /FULL/));
for (let job; (job = await nextJob());) {
  await job.moveToCompleted('x'.repeat(5000), 'token', false);
}

assert.equal(await active.extendLock('token', 700_000), 1);
assert.equal((await queue.clean(0, 1, 'wait')).length, 1);
assert.ok((await queue.clean(0, 0, 'completed')).length >= 40); // Each result is also stored as an event.
while (!(await nextJob())) {
  await sleep(20);
}
process.exit(0);
