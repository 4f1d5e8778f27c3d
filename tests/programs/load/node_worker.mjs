/**
 * One round of bench/jobs/node_worker.sh: adds a backlog of empty jobs, and prints how many one worker finishes per second.
 *
 * Usage: node_worker.mjs redis|synaxis PORT COUNT CONCURRENCY
 */
import assert from 'node:assert/strict';

import { Queue, Worker } from 'bullmq';

import { connect } from '../../../clients/node/dist/index.js';

const [port, count, concurrency] = process.argv.slice(3).map(Number);
const WARM_UP_JOBS = 3000;
const ADDED_AT_ONCE = 1000;

/** Each system's work() calls run(data) for jobs until `enough` is fulfilled, and ends when they are acknowledged. */
const systems = {
  redis() {
    const connection = { host: '127.0.0.1', port };
    const queue = new Queue('jobs', { connection, defaultJobOptions: { removeOnComplete: true } });
    return {
      add: (jobs) => queue.addBulk(jobs.map((data) => ({ name: 'job', data }))),
      async work(run, enough) {
        const worker = new Worker('jobs', async (job) => run(job.data), { connection, concurrency });
        await enough;
        await worker.close();
      },
      unfinished: () => queue.getJobCountByTypes('waiting', 'active', 'delayed', 'failed'),
      close: () => queue.close(),
    };
  },

  async synaxis() {
    const client = await connect(`127.0.0.1:${port}`);
    const queue = client.queue('jobs');
    return {
      add: (jobs) => queue.publishBatch(jobs.map((json) => ({ json }))),
      work(run, enough) {
        const stop = new AbortController();
        enough.then(() => stop.abort());
        return queue.work(async (message) => run(message.json()), { concurrency, signal: stop.signal });
      },
      async unfinished() {
        const lag = (await client.command(['QUEUE.LAG', 'jobs', 'GROUP', 'workers'])).map(String);
        return ['ready', 'in_flight', 'delayed', 'dead'].reduce((sum, name) => sum + Number(lag[lag.indexOf(name) + 1]), 0);
      },
      close: () => client.close(),
    };
  },
};

async function jobsPerSecond(system, total) {
  const jobs = Array.from({ length: total }, (_, number) => ({ number }));
  while (jobs.length > 0) {
    await system.add(jobs.splice(0, ADDED_AT_ONCE));
  }
  const ran = [];
  let finish;
  const enough = new Promise((resolve) => (finish = resolve));
  const began = performance.now();
  await system.work(({ number }) => {
    if (ran.push(number) === total) finish();
  }, enough);
  const seconds = (performance.now() - began) / 1000;
  assert.deepEqual([ran.length, new Set(ran).size, await system.unfinished()], [total, total, 0]);
  return total / seconds;
}

const system = await systems[process.argv[2]]();
await jobsPerSecond(system, WARM_UP_JOBS);
console.log((await jobsPerSecond(system, count)).toFixed(1));
await system.close();
