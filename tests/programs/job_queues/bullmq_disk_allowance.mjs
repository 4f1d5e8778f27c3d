// Stores results above a disk quota until the worker is refused, and checks that BullMQ can still renew and clean up.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import Redis from 'ioredis';

const connection = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT), db: 3 };
const queue = new Queue('jobs', { connection });
const worker = new Worker('jobs', null, { connection, lockDuration: 600_000 });
await queue.addBulk(Array.from({ length: 500 }, () => ({ name: 'job', data: 'x'.repeat(500) })));
const active = await worker.getNextJob('token');
await new Redis(connection).config('SET', 'disk-db3', '64kb');
await assert.rejects(async () => {
  for (;;) {
    await (await worker.getNextJob('token')).moveToCompleted('x'.repeat(50_000), 'token', false);
  }
}, /FULL/);

assert.equal(await active.extendLock('token', 700_000), 1);
assert.equal((await queue.clean(0, 1, 'wait')).length, 1);
assert.ok((await queue.clean(0, 0, 'completed')).length >= 9); // Each result is also stored as an event.
while (!(await worker.getNextJob('token').catch((error) => assert.match(error.message, /FULL/)))) {
  await sleep(20);
}
process.exit(0);
