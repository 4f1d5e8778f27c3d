/**
 * One round of bench/jobs/tasks.sh: prints the empty jobs per second of one worker, and its microseconds of CPU time per job.
 *
 * Usage: tasks.mjs plain|unrecorded|recorded PORT COUNT CONCURRENCY
 */
import assert from 'node:assert/strict';

import { Tasks } from '../../../clients/node/dist/index.js';

const kind = process.argv[2];
const [port, count, concurrency] = process.argv.slice(3).map(Number);
const app = new Tasks({ nodes: `127.0.0.1:${port}`, queue: `node-${kind}`, resultTtl: kind === 'recorded' ? 60_000 : 0 });
const queue = await app.queue();
let onJob;
app.task('empty', (number) => onJob(number));

async function measure(total) {
  const payloads = Array.from({ length: total }, (_, number) => ({ json: { args: [number] } }));
  await queue.publishBatch(payloads, { headers: { task: 'empty' }, ...(kind === 'recorded' && { outcome: 60_000, group: 'tasks' }) });
  const stop = new AbortController();
  let ran = 0;
  onJob = (number) => {
    if (++ran === total) stop.abort();
    return number;
  };
  const options = { concurrency, signal: stop.signal };
  const [began, used] = [performance.now(), process.cpuUsage()];
  await (kind === 'plain' ? queue.work((message) => onJob(...message.json().args), { group: 'tasks', ...options }) : app.work(options));
  const [seconds, { user, system }] = [(performance.now() - began) / 1000, process.cpuUsage(used)];
  const { ready, inFlight, dead } = await queue.counts({ group: 'tasks' });
  assert.deepEqual([ran, ready + inFlight + dead], [total, 0]);
  return `${(total / seconds).toFixed(1)} ${((user + system) / total).toFixed(1)}`;
}

await measure(count / 2); // This warms up the compiler.
console.log(await measure(count));
