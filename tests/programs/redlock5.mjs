// Uses redlock 5 (npm) with ioredis. While one worker holds several resources, another can acquire none of them until
// they are released or expire.
import assert from 'node:assert/strict';
import Redis from 'ioredis';
import Redlock, { ResourceLockedError } from 'redlock5';
import { own, repeat, url } from './repeat.mjs';

const [one, two] = [new Redis(url), new Redis(url)].map((client) => {
  client.on('error', () => {});
  return new Redlock([client], { retryDelay: 50, retryJitter: 50, retryCount: 40 });
});

/** Checks that a second worker cannot lock these resources. Errors other than "already locked" are thrown. */
async function refused(resources) {
  const error = await two.acquire(resources, 60_000, { retryCount: 0 }).then(() => null, (reason) => reason);
  assert.ok(error, `${resources} have two owners`);
  for (const attempt of error.attempts ?? []) {
    for (const reason of (await attempt).votesAgainst.values()) if (!(reason instanceof ResourceLockedError)) throw reason;
  }
}

const kept = [`kept:${own}`, `too:${own}`];
await one.acquire(kept, 600_000);

await repeat(async (name) => {
  const [ann, bob] = [`ann:${name}`, `bob:${name}`];
  await one.using([ann, bob], 60_000, async (signal) => {
    await refused([bob]);
    await refused([`carl:${name}`, ann]);
    assert.ok(!signal.aborted);
  });
  const lock = await two.acquire([bob, ann], 60_000);
  await (await lock.extend(30_000)).release();
  await one.acquire([ann, bob], 300);
  await two.acquire([ann, bob], 300);
  for (const resource of kept) await refused([resource]);
  return 'together, refused to another, released, over in time, kept';
});
