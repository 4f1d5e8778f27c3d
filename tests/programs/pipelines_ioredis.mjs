// Uses ioredis pipelines and transactions on keys without hash tags. Transfers must preserve the total balance.
import assert from 'node:assert/strict';
import Redis from 'ioredis';
import { own, repeat, url } from './repeat.mjs';

const redis = new Redis(url);
redis.on('error', () => {});
const [ann, bob] = [`ann:${own}`, `bob:${own}`];

/** Executes the pipeline and returns its replies. Throws if any command failed. */
async function answers(pipeline) {
  return (await pipeline.exec()).map(([error, answer]) => {
    if (error) throw error;
    return answer;
  });
}

await answers(redis.multi().set(ann, 100).set(bob, 0));

await repeat(async (name) => {
  const [order, visits] = [`order:${name}`, `visits:${name}`];
  assert.deepEqual(await answers(redis.multi().set(order, 'paid', 'EX', 600).incr(visits).expire(visits, 600).get(order)), ['OK', 1, 1, 'paid']);
  const pipeline = redis.pipeline();
  for (let i = 0; i < 100; i++) pipeline.incr(visits);
  assert.deepEqual(await answers(pipeline), Array.from({ length: 100 }, (_, i) => i + 2));
  await answers(redis.multi().decr(ann).incr(bob));
  const [money] = await answers(redis.multi().mget(ann, bob));
  assert.equal(Number(money[0]) + Number(money[1]), 100);
  return 'whole, in order, and no money lost';
});
