/** Makes the calls of rows.txt in Node.js: client.mjs LIBRARY RESP_PORT. client.py describes the interface. */
import { createRequire } from 'node:module';
import process from 'node:process';
import { createInterface } from 'node:readline';

const { connect, Tasks } = createRequire(import.meta.url)(process.argv[2]);
const nodes = `127.0.0.1:${process.argv[3]}`;
const client = await connect(nodes);
const app = new Tasks({ nodes });
const echo = app.task('echo', (/** @type {string} */ value) => value);

/**
 * Runs a queue's worker with a slot for each message, until it has handled them all.
 * @param {{ work: (handler: (message: unknown) => unknown, options: object) => Promise<void> }} queue
 * @param {number} count
 * @param {(message: unknown) => unknown} [action]
 */
function work(queue, count, action) {
  const stop = new AbortController();
  let handled = 0;
  return queue.work(async (message) => {
    await action?.(message);
    if (++handled === count) stop.abort();
  }, { concurrency: count, signal: stop.signal });
}

/** @param {{ calls: string[], each: boolean, topic: string, keys: string[], ids: string[], size: number }} asked */
async function run({ calls, each, topic, keys, ids, size }) {
  const value = 'v'.repeat(size);
  const task = echo.options({ queue: topic });
  const values = keys.map(() => value);
  const scope = { client, app, task, work, topic, queue: client.queue(topic), value, values, ids, count: keys.length };
  const functions = calls.map((call) => new Function('key', 'id', ...Object.keys(scope), `return ${call}`));
  const started = (each ? keys : keys.slice(0, 1))
    .map((key, n) => functions[n % functions.length](key, ids[n], ...Object.values(scope)));
  if ((await Promise.all(started)).some((result) => result === 0 || result === false)) {
    throw new Error('a call has changed nothing');
  }
}

let request = '';
for await (const line of createInterface({ input: process.stdin })) {
  const answer = line ? process.pid : await run(JSON.parse(request)).then(() => 'done', (error) => JSON.stringify(`${error}`));
  request = line;
  process.stdout.write(`${answer}\n`);
}
process.exit();
