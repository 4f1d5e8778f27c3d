// Adds and runs jobs, prints "prepared", and waits for the end of its input, by which time all disks must be full.
// It then checks that BullMQ can still count, renew, run jobs and clean up, and prints a line for each part.
// With the argument `withheld`, it expects the worker to get no new job.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Queue, Worker } from 'bullmq';

const address = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) };
const connection = { ...address, username: 'jobs', password: 'secret' }; // This user has the rule `worker`.
const queue = new Queue('jobs', { connection: address });
const worker = new Worker('jobs', null, { connection, lockDuration: 600_000 });
const add = (count, opts) => queue.addBulk(Array.from({ length: count }, () => ({ name: 'job', data: 'x'.repeat(500), opts })));

await add(2021);
const [delayed] = await add(30, { delay: 3_600_000 });
for (let i = 0; i < 20; i++) {
  await (await worker.getNextJob('token')).moveToCompleted('done', 'token', false);
}
const active = await worker.getNextJob('token');
console.log('prepared');
await once(process.stdin.resume(), 'end');

// An operator's tool connects only now, while a producer keeps trying.
const tool = new Queue('jobs', { connection }).on('error', () => {});
const counts = () => tool.getJobCounts('wait', 'active', 'completed', 'delayed');
let producing = true;
const producer = (async () => {
  while (producing) {
    await assert.rejects(queue.add('job', {}), /FULL/);
  }
})();

assert.deepEqual(await counts(), { wait: 2000, active: 1, completed: 20, delayed: 30 });
assert.equal((await tool.getCompleted()).length, 20);
console.log('count');

assert.equal(await active.extendLock('token', 700_000), 1);
await active.moveToCompleted('done', 'token', false);
console.log('renew and finish');

const jobs = process.argv[2] === 'withheld' ? 0 : 100;
for (let i = 0; i < jobs; i++) {
  await (await worker.getNextJob('token')).moveToCompleted('done', 'token', false);
}
if (jobs === 0) {
  await assert.rejects(worker.getNextJob('token'), /FULL/);
}
console.log('run');

assert.equal(await tool.remove(delayed.id), 1);
assert.equal((await tool.clean(0, 0, 'completed')).length, 21 + jobs);
assert.equal((await tool.clean(0, 0, 'failed')).length, 0);
assert.equal((await tool.clean(0, 1000, 'wait')).length, 1000);
await tool.drain();
assert.deepEqual(await counts(), { wait: 0, active: 0, completed: 0, delayed: 29 });
await tool.obliterate();
assert.equal((await counts()).delayed, 0);
console.log('clean');

producing = false;
await producer;
process.exit(0);
