// Usage: node client_cache.mjs READER_PORT WRITER_PORT
// Exits once node-redis has served each of two values from its client-side cache.
import { setTimeout as sleep } from 'node:timers/promises';
import { BasicClientSideCache, createClient } from 'redis5';

const [readerUrl, writerUrl] = process.argv.slice(2).map((port) => `redis://127.0.0.1:${port}`);
const cache = new BasicClientSideCache();
const reader = await createClient({ url: readerUrl, RESP: 3, clientSideCache: cache }).connect();
const writer = await createClient({ url: writerUrl }).connect();

async function isCached(value) {
  const hits = cache.stats().hitCount;
  return (await reader.get('k')) === value && cache.stats().hitCount > hits;
}

for (const value of ['old', 'new']) {
  await writer.set('k', value);
  while (!(await isCached(value))) await sleep(1);
}
await Promise.all([reader.close(), writer.close()]);
