// Usage: node cached_counter.mjs PORT. Counts to 200 in four ways, with node-redis' client-side cache on.
import assert from 'node:assert/strict';
import { createClient, createClientPool } from 'redis5';

const options = { url: `redis://127.0.0.1:${process.argv[2]}`, RESP: 3 };
const clientSideCache = { ttl: 0, maxEntries: 0 };
const plain = await createClient(options).connect();
const clients = await Promise.all([0, 1].map(() => createClient({ ...options, clientSideCache }).connect()));
const pool = createClientPool(options, { minimum: 4, clientSideCache });
await pool.connect();

const increment = async (client, key) => client.set(key, Number(await client.get(key)) + 1);

async function underWatch(client, key) {
  for (;;) {
    await client.watch(key);
    const value = Number(await client.get(key));
    try {
      return await client.multi().set(key, value + 1).exec();
    } catch (error) {
      if (error.constructor.name !== 'WatchError') throw error;
    }
  }
}

async function underLock(client, key) {
  const grant = await client.sendCommand(['LOCK.ACQUIRE', key, 'EXCLUSIVE', 'TTL', '600000', 'WAIT', '600000']);
  await increment(client, key);
  await client.sendCommand(['LOCK.RELEASE', key, String(grant.lock_id)]);
}

async function count(key, users, step) {
  await Promise.all(users.map(async (client) => {
    for (let i = 0; i < 200 / users.length; i++) await step(client, key);
  }));
  assert.equal(await plain.get(key), '200', key);
}

await count('alone', clients.slice(0, 1), increment);
await count('watched', clients, underWatch);
await count('locked', clients, underLock);
await count('pooled', [pool], increment);
await Promise.all([plain, pool, ...clients].map((client) => client.close()));
