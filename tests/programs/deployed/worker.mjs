/** Works like worker.py, but takes the folder of the Node.js library as its first argument. */
import { existsSync, writeSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';

const [library, topic, finish] = process.argv.slice(2);
const { connect } = createRequire(import.meta.url)(library);
let begun = 0;

async function handle({ payload }) {
  const isLong = begun++ === 0;
  writeSync(1, `ran ${payload}\n`);
  await sleep(Math.random() * 20);
  while (isLong && !existsSync(finish)) await sleep(50);
}

const stop = new AbortController();
process.once('SIGTERM', () => stop.abort());
const client = await connect();
await client.queue(topic).work(handle, { concurrency: 10, signal: stop.signal });
await client.close();
