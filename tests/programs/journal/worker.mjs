/** Works like worker.py, but takes the folder of the Node.js library as its first argument. */
import { createHash } from 'node:crypto';
import { existsSync, writeSync } from 'node:fs';
import { createRequire } from 'node:module';

const [library, nodes, topic, group, fix] = process.argv.slice(2);
const { connect, DeadLetter, Retry } = createRequire(import.meta.url)(library);

function handle({ id, payload, deliveries, headers: { kind } }) {
  const isDead = kind === 'hopeless' || (kind === 'fixable' && !existsSync(fix));
  const outcome = kind === 'flaky' && deliveries === 1 ? 'retry' : 'done';
  writeSync(1, `${id} ${createHash('sha1').update(payload).digest('hex')} ${isDead ? 'dead' : outcome} ${group} node\n`);
  if (isDead) throw new DeadLetter(kind);
  if (outcome === 'retry') throw new Retry(300);
}

const stop = new AbortController();
process.once('SIGTERM', () => stop.abort());
const client = await connect(nodes);
await client.queue(topic).work(handle, { group, concurrency: 32, signal: stop.signal });
await client.close();
