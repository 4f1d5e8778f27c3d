// Uses rate-limiter-flexible (npm). One limiter on ioredis and one on node-redis share their points, and see each
// other's blocks, rewards and deletions.
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import Redis from 'ioredis';
import { RateLimiterRedis, RateLimiterRes } from 'rate-limiter-flexible';
import { createClient } from 'redis';
import { own, repeat, url } from './repeat.mjs';

const ioredis = new Redis(url);
const nodeRedis = createClient({ url });
for (const client of [ioredis, nodeRedis]) client.on('error', () => {});
await nodeRedis.connect();

const options = { points: 5, duration: 600, keyPrefix: 'login' };
const one = new RateLimiterRedis({ ...options, storeClient: ioredis });
const two = new RateLimiterRedis({ ...options, storeClient: nodeRedis, useRedisPackage: true });
const brief = new RateLimiterRedis({ points: 1, duration: 1, keyPrefix: 'brief', storeClient: ioredis });

/** Consumes points, and returns the remaining points or 'refused'. Server errors are thrown. */
async function consume(limiter, key, points) {
  try {
    return (await limiter.consume(key, points)).remainingPoints;
  } catch (refusal) {
    if (!(refusal instanceof RateLimiterRes)) throw refusal;
    return 'refused';
  }
}

assert.equal(await consume(one, own, 5), 0);

await repeat(async (name) => {
  assert.equal(await brief.get(name), null);
  await consume(brief, name, 1);
  assert.deepEqual([await consume(one, name, 2), await consume(two, name, 3), await consume(one, name, 1), await consume(two, name, 1)], [3, 0, 'refused', 'refused']);
  assert.equal((await two.get(name)).consumedPoints, 7);
  assert.equal((await one.reward(name, 3)).remainingPoints, 1);
  assert.equal(await consume(two, name, 1), 0);
  assert.ok(await one.delete(name));
  assert.equal(await consume(two, name, 1), 4);
  await two.block(name, 300);
  assert.equal(await consume(one, name, 1), 'refused');
  assert.equal(await consume(two, own, 1), 'refused');
  while (await consume(brief, name, 1) === 'refused') await pause((await brief.get(name))?.msBeforeNext ?? 0);
  return 'five points of seven, rewarded, forgotten, blocked, again after a second, counts kept';
});
