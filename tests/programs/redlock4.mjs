// Uses redlock 4 (npm) with ioredis. While one worker holds several resources, another can acquire none of them until
// they are released or expire.
import assert from 'node:assert/strict';
import Redis from 'ioredis';
import Redlock from 'redlock4';
import { own, repeat, url } from './repeat.mjs';

const [one, two] = [new Redis(url), new Redis(url)].map((client) => {
  client.on('error', () => {});
  return new Redlock([client], { retryDelay: 50, retryJitter: 50, retryCount: 40 });
});
const hurried = new Redlock(two.servers, { retryCount: 0 });
let trouble = null;
hurried.on('clientError', (error) => { trouble = error; });

/** Checks that a second worker cannot lock these resources. Server errors are thrown. */
async function refused(resources) {
  trouble = null;
  const error = await hurried.lock(resources, 60_000).then(() => null, (reason) => reason);
  assert.ok(error, `${resources} have two owners`);
  if (trouble || error.name !== 'LockError') throw trouble ?? error;
}

const kept = [`kept:${own}`, `too:${own}`];
await one.lock(kept, 600_000);

await repeat(async (name) => {
  const [ann, bob] = [`ann:${name}`, `bob:${name}`];
  const lock = await one.lock([ann, bob], 60_000);
  await refused([bob]);
  await refused([`carl:${name}`, ann]);
  await (await lock.extend(30_000)).unlock();
  await two.lock([bob, ann], 300);
  await one.lock([ann, bob], 300);
  for (const resource of kept) await refused([resource]);
  return 'together, refused to another, released, over in time, kept';
});
