// Adds jobs until the disks stay full, cleans them up, and waits until it can add one again.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { Queue } from 'bullmq';

const address = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) };
const queue = new Queue('jobs', { connection: address });
// Cleaning up begins with a write that a full Redis refuses, so it needs the user with the rule `worker`.
const tool = new Queue('jobs', { connection: { ...address, username: 'jobs', password: 'secret' } });

async function tryToAdd() {
  try {
    return await queue.add('job', randomBytes(75_000).toString('base64'));
  } catch (error) {
    assert.match(error.message, /^FULL/);
    return pause(100, null);
  }
}

let added = 0;
for (let refusals = 0; refusals < 30;) {
  const job = await tryToAdd();
  added += job ? 1 : 0;
  refusals = job ? 0 : refusals + 1;
}
assert.equal(await queue.getWaitingCount(), added);
while (added > 0) {
  added -= (await tool.clean(0, 100, 'wait')).length;
}
console.log('cleaned');
while (!await tryToAdd());
process.exit(0);
