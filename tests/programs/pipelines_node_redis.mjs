// Uses node-redis pipelining and transactions on keys without hash tags. Transfers must preserve the total balance.
import assert from 'node:assert/strict';
import { createClient } from 'redis';
import { own, repeat, url } from './repeat.mjs';

const redis = createClient({ url });
redis.on('error', () => {});
await redis.connect();
const [ann, bob] = [`ann:${own}`, `bob:${own}`];
await redis.multi().set(ann, 100).set(bob, 0).exec();

await repeat(async (name) => {
  const [order, visits] = [`order:${name}`, `visits:${name}`];
  assert.deepEqual(await redis.multi().set(order, 'paid', { EX: 600 }).incr(visits).expire(visits, 600).get(order).exec(), ['OK', 1, 1, 'paid']);
  assert.deepEqual(await Promise.all(Array.from({ length: 100 }, () => redis.incr(visits))), Array.from({ length: 100 }, (_, i) => i + 2));
  await redis.multi().decr(ann).incr(bob).exec();
  const [money] = await redis.multi().mGet([ann, bob]).exec();
  assert.equal(Number(money[0]) + Number(money[1]), 100);
  return 'whole, in order, and no money lost';
});
