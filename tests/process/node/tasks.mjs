/**
 * The cases of test_node_tasks.py. A case passes if the process ends by itself, after printing "done" and nothing else.
 *
 * Usage: tasks.mjs PACKAGE ADDRESS CASE
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';

const [folder, nodes, chosen] = process.argv.slice(2);
const { DeadLetter, JobTimeoutError, Postpone, Retry, Tasks } = createRequire(import.meta.url)(folder);

const LONG = 3_600_000;
const warnings = [];
const app = new Tasks({ nodes, queue: chosen, backoff: 0, timeout: 100_000, logger: { warn: (text) => warnings.push(text) } });
const drain = (options) => app.work({ untilEmpty: true, visibility: LONG, ...options });
const times = (count, make) => Promise.all(Array.from({ length: count }, (_, index) => make(index)));
const summary = async (job) => job.status().then(({ state, attempts }) => `${state} ${attempts}`);
const never = () => new Promise(() => {});
const fail = (error) => () => {
  throw error;
};

async function until(condition) {
  while (!(await condition())) await sleep(10);
}

/** Runs a worker while `action` runs. */
async function whileWorking(action, options) {
  const stop = new AbortController();
  await Promise.all([app.work({ visibility: LONG, ...options, signal: stop.signal }), action().finally(() => stop.abort())]);
}

const cases = {
  async outcomes() {
    const gate = new EventTarget();
    const add = app.task('add', async function (a, b = 10) {
      for (let step = 1; step <= 20; step++) this.progress({ step });
      await once(gate, 'open');
      return { sum: a + b, parts: [undefined] };
    });
    const job = app.job((await add.enqueue(1, undefined)).id);
    assert.equal(await summary(job), 'ready 0');
    await assert.rejects(job.result({ timeout: 20 }), JobTimeoutError);
    await whileWorking(async () => {
      await until(async () => (await job.status()).progress?.step === 20);
      assert.equal(await summary(job), 'running 1');
      gate.dispatchEvent(new Event('open'));
      assert.deepEqual(await job.result(), { sum: 11, parts: [null] });
    });
    const { task, progress, enqueuedAt, startedAt, finishedAt } = await job.status();
    assert.deepEqual([task, progress, enqueuedAt > 0, startedAt <= finishedAt], ['add', { step: 20 }, true, true]);
    assert.equal(String(await app.client.command(['LRANGE', '{outcomes}:task:finished', 0, -1])), job.id);
    const unrecorded = await app.task('quiet', { resultTtl: 0 }, () => new Map()).enqueue();
    await drain();
    for (const each of [unrecorded, app.job('absent:0:0'), app.job('outcomes:7:0')]) await assert.rejects(each.result(), { code: 'NORESULT' });
    assert.deepEqual(warnings, []);
  },

  async options() {
    const ran = [];
    const note = app.task('note', { priority: 1 }, function (text) {
      ran.push(`${this.queue} ${text}`);
    });
    await note.options({ priority: 0 }).enqueue('low');
    await note.enqueue('middle');
    const twice = await times(2, () => note.options({ priority: 3 }).options({ id: 'once' }).enqueue('high'));
    const late = [await note.options({ delay: LONG }).enqueue(''), await note.options({ at: new Date(Date.now() + LONG) }).enqueue('')];
    await note.options({ queue: 'options2' }).enqueue('other');
    await drain();
    await drain({ queues: ['options2'] });
    assert.deepEqual(ran, ['options high', 'options middle', 'options low', 'options2 other']);
    assert.deepEqual([twice[0].id, ...await Promise.all(late.map(summary))], [twice[1].id, 'delayed 0', 'delayed 0']);
    app.task('tick', { every: 100 }, () => ran.push('tick'));
    note.options({ every: 100, priority: 0 }).schedule('noted', 'scheduled');
    await whileWorking(() => until(() => ran.includes('tick') && ran.includes('options scheduled')));
  },

  async failures() {
    class Declined extends Error {}
    let postponed = 0;
    const broken = app.task('broken', () => {
      throw new Declined('no funds');
    });
    const hung = app.task('hung', { retries: 0 }, never);
    const jobs = await Promise.all([
      [broken, 'failed 4'],
      [broken.options({ retries: 7 }), 'failed 8'],
      [app.task('fatal', fail(new DeadLetter('no such town'))), 'failed 1'],
      [app.task('picky', { retryOn: (error) => error instanceof RangeError }, fail(new TypeError())), 'failed 1'],
      [app.task('again', { retries: 1, backoff: LONG }, fail(new Retry(1))), 'failed 2'],
      [app.task('map', () => new Map()), 'failed 1'],
      [app.task('patient', { retries: 0 }, () => ++postponed > 6 || fail(new Postpone(0))()), 'succeeded 1'],
      [hung.options({ timeLimit: 20 }), 'failed 1'],
      [app.task('date', () => ({ at: new Date() })), 'failed 1'],
    ].map(async ([task, expected]) => [await task.enqueue(), expected]));
    const queue = await app.queue();
    for (const headers of [{}, { task: 'broken', 'task-options': '{"retries":-1}' }]) {
      jobs.push([app.job(await queue.publish('{"args":[]}', { headers })), 'failed 1']);
    }
    await drain({ concurrency: 4 });
    for (const [job, expected] of jobs) assert.equal(await summary(job), expected, job.id);
    await assert.rejects(jobs[0][0].result(), { code: 'DEAD', reason: 'Declined: no funds', trace: /tasks\.mjs/ });
    assert.equal((await jobs[7][0].status()).error.type, 'TimeoutError');
    await assert.rejects(jobs[8][0].result(), { reason: /result\.at is of type Date/ });
    assert.deepEqual([await jobs[0][0].cancel(), await summary(jobs[0][0])], [false, 'failed 4']);
    await queue.redrive({ ids: [jobs[2][0].id] });
    assert.equal((await jobs[2][0].status()).state, 'ready');
  },

  async backoff() {
    const queue = await app.queue();
    const job = await app.task('broken', { backoff: LONG, backoffMax: 3 * LONG }, fail(new Error('down'))).enqueue();
    await whileWorking(async () => {
      for (const attempt of [1, 2, 3]) {
        await until(async () => (await summary(job)) === `retrying ${attempt}`);
        assert.equal(Math.round((await queue.state(job.id)).remaining / LONG), attempt);
        assert.equal((await job.status()).error.message, 'Error: down');
        assert.ok(await job.promote());
      }
    });
  },

  async deployment() {
    const [job, forgotten] = [await app.remote('new').enqueue(), await app.remote('forgotten').enqueue()];
    const key = '{deployment}:task:0:1:unknown:1';
    await whileWorking(async () => {
      for (let i = 0; i < 6; i++) await until(() => job.promote());
      await until(async () => /no task named 'new'/.test((await job.status()).error?.message));
      await until(() => app.client.command(['EXISTS', key]));
      await app.client.command(['DECRBY', key, 900_000]);
      await assert.rejects(forgotten.result(), { code: 'DEAD', reason: /no task named 'forgotten'/ });
      assert.equal(await app.client.command(['EXISTS', key]), 0);
    });
    app.task('new', { retries: 0 }, () => {});
    await job.promote();
    await drain();
    assert.equal(await summary(job), 'succeeded 1');
  },

  async ids() {
    const [first, second] = ['first', 'second'].map((name) => app.remote(name, { id: 'é'.repeat(200), delay: LONG }));
    const [job, other] = [await first.enqueue(), await second.enqueue()];
    assert.deepEqual([(await first.enqueue()).id, other.id], [job.id, 'ids:0:1']);
    await assert.rejects(first.options({ nx: true }).enqueue(), { code: 'DUPLICATE' });
    assert.deepEqual([(await (await app.queue()).counts()).delayed, await job.cancel()], [2, true]);
    await assert.rejects(first.enqueue(), { code: 'CANCELLED', message: /Nothing was enqueued/ });
    assert.deepEqual([await app.client.queue(chosen).promote(other.id), await other.promote(), await app.job('absent:0:0').promote()], [1, false, false]);
    assert.equal(await summary(await first.options({ id: 'other', nx: true, delay: -5 }).enqueue()), 'ready 0');
  },

  async start() {
    await app.client.queue(chosen).limit({ concurrency: 1, group: 'tasks' });
    await whileWorking(() => until(() => warnings.length > 0));
    assert.match(warnings[0], /after 5 attempts.*QUEUE.ALTER start MAXDELIVER 0$/);
    await app.client.command(['ACL', 'SETUSER', 'narrow', 'on', '>secret', '+@all', '~start*']);
    await app.connect(nodes, { user: 'narrow', password: 'secret', timeout: 100_000 });
    await app.task('any', () => console.log('the job has run')).options({ id: 'once' }).enqueue();
    await assert.rejects(drain(), /queue 'start' needs access to the keys \{start\}:task:\*/);
  },

  async crashes() {
    const job = await app.task('crashing', { retries: 0 }, () => {}).enqueue();
    for (let i = 0; i < 5; i++) {
      await app.client.command(['QUEUE.CONSUME', chosen, 'GROUP', 'tasks', 'CONSUMER', 'lost', 'SHARED', 'BLOCK', 60_000, 'VISIBILITY', 10]);
      await until(async () => (await job.status()).state !== 'running');
      await app.client.command(['QUEUE.PROMOTE', chosen, 'GROUP', 'tasks', 'ID', job.id]);
    }
    await drain();
    await assert.rejects(job.result(), { code: 'DEAD', reason: /lost its worker in the last of its 5 attempts/ });
    assert.equal(await summary(job), 'failed 5');
  },

  async chains() {
    const ran = [];
    const second = app.task('second', { queue: 'chains2', resultTtl: 0 }, (number) => ran.push(number));
    const gate = new EventTarget();
    const opened = once(gate, 'open');
    let waiting = 0;
    const first = app.task('first', async function (number) {
      this.chain(second, number);
      if (this.attempt === 1) throw new Error('the chained job must be dropped');
      waiting++;
      await opened;
    });
    const jobs = await times(20, (number) => first.enqueue(number));
    const working = drain({ concurrency: 20 });
    await until(() => waiting === 20);
    // All jobs end in one turn, and one of their receipts is stale.
    assert.deepEqual([await jobs[0].cancel(), await jobs[0].cancel({ force: true }), await jobs[0].cancel()], [false, true, false]);
    gate.dispatchEvent(new Event('open'));
    await working;
    assert.deepEqual(ran.sort((a, b) => a - b), [...jobs.keys()].slice(1));
    await assert.rejects(jobs[0].result(), { code: 'CANCELLED' });
    assert.deepEqual([await jobs[1].cancel(), await summary(jobs[1])], [false, 'succeeded 2']);
    assert.equal(await app.client.command(['EXISTS', '{chains}:task:0:1:cancel']), 0);
  },

  async sharedCommits() {
    const { prototype } = createRequire(`${folder}/`)('ioredis').Redis;
    const { sendCommand } = prototype;
    let transactions = 0;
    prototype.sendCommand = function (command) {
      transactions += Number(command.name === 'exec');
      return sendCommand.call(this, command);
    };
    const echo = app.task('echo', (number) => number);
    await times(10, (number) => echo.options({ resultTtl: 0 }).enqueue(number));
    await drain();
    assert.equal(transactions, 0);
    const jobs = await times(200, (number) => echo.enqueue(number));
    await drain({ concurrency: 50 });
    assert.ok(transactions < 100, `${transactions} transactions`);
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [...jobs.keys()]);
    assert.equal(await app.client.command(['LLEN', '{sharedCommits}:task:finished']), 100);
  },

  async hooks() {
    const seen = [];
    app.aroundEnqueue(async (call, next) => {
      call.headers.user = 'ann';
      await next();
      seen.push(`${call.task} ${call.id}`);
    });
    app.aroundRun((job, next) => next().catch((error) => seen.push(`${job.headers.user} ${error.message}`)));
    const last = app.task('last', fail(new DeadLetter('broken')));
    await app.task('first', function () {
      this.chain(last);
    }).enqueue();
    await drain();
    assert.deepEqual(seen, ['first hooks:0:0', 'last undefined', 'ann broken']);
    assert.equal(await summary(app.job('hooks:0:1')), 'failed 1');
    app.aroundEnqueue(() => {});
    await assert.rejects(last.enqueue(), /without calling next/);
  },

  async wrongArguments() {
    const task = app.task('any', () => {});
    const cycle = {};
    cycle.self = cycle;
    for (const [args, message] of [
      [[{ due: [new Date()] }], /'any': args\[0\]\.due\[0\] is of type Date/], [[1n], /BigInt/], [[new Map()], /Map/], [[NaN], /is NaN/],
      [[Buffer.alloc(1)], /Buffer/], [[() => {}], /Function/], [[undefined, 1], /args\[0\] is undefined/], [[cycle], /self contains itself/],
      [['x'.repeat(1 << 20)], /more than 1048576 bytes/],
    ]) await assert.rejects(task.enqueue(...args), message);
    assert.throws(() => task.options({ attempts: 3 }), /unknown option 'attempts'.*retries/);
    assert.throws(() => task.options({ priority: 4 }), RangeError);
    assert.throws(() => app.task('any', () => {}), /exists already/);
    assert.throws(() => app.task('both', { cron: '@daily', every: 100 }, () => {}), /either every, or cron/);
    assert.throws(() => app.job('17'), /queue:partition:offset/);
    await assert.rejects(app.work({ concurrency: 0 }), RangeError);
    await assert.rejects(new Tasks().remote('any').enqueue(), /set SYNAXIS_NODES/);
  },

  async spreadTopic() {
    await app.client.command(['QUEUE.CREATE', chosen, 'SPREAD']);
    const task = app.task('any', () => {});
    await times(12, () => task.enqueue());
    await assert.rejects(drain(), /not in the Raft group of its records/);
    assert.equal((await (await app.queue()).counts({ group: 'tasks' })).dead, 0);
  },
};

await cases[chosen]();
console.log('done');
