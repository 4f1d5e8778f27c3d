// Uses keyv with @keyv/redis (npm): values in separate namespaces are stored, read back, expired and cleared.
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import KeyvRedis from '@keyv/redis';
import Keyv from 'keyv';
import { own, repeat, url } from './repeat.mjs';

function open(namespace) {
  const keyv = new Keyv(new KeyvRedis(url, { namespace, throwOnErrors: true }), { namespace, useKeyPrefix: false, throwOnErrors: true });
  keyv.on('error', () => {});
  return keyv;
}

const [users, other, kept] = ['users', 'other', 'kept'].map((kind) => open(`${kind}:${own}`));
await kept.set('first', { seen: 1 });

await repeat(async (name) => {
  const [ann, bob, carl, brief] = ['ann', 'bob', 'carl', 'brief'].map((who) => `${who}:${name}`);
  await users.set(ann, { age: 41, tags: ['a', 'ü'] }, 600_000);
  await users.setMany([{ key: bob, value: 7 }, { key: carl, value: null, ttl: 600_000 }, { key: brief, value: 'x', ttl: 200 }]);
  await other.set(ann, 'another');
  assert.deepEqual(await users.get(ann), { age: 41, tags: ['a', 'ü'] });
  assert.deepEqual(await users.get([bob, carl, 'nobody']), [7, null, undefined]);
  assert.deepEqual([await users.has(bob), await users.delete(bob), await users.has(bob)], [true, true, false]);
  while (await users.has(brief)) await pause(20);
  await users.clear();
  assert.deepEqual([await users.get(ann), await other.get(ann)], [undefined, 'another']);
  assert.deepEqual(await kept.get('first'), { seen: 1 });
  return 'read back, one by one and together, deleted, over in time, cleared, kept';
});
