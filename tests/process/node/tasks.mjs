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
const keys = async () => (await app.client.command(['KEYS', `*${chosen}*`])).map(String);
const never = () => new Promise(() => {});
const fail = (error) => () => {
  throw error;
};

async function until(condition) {
  while (!(await condition())) await sleep(10);
}

/** Returns a list to which the name of every command is added when it is sent. */
function recordCommands() {
  const { prototype } = createRequire(`${folder}/`)('ioredis').Redis;
  const [{ sendCommand }, names] = [prototype, []];
  prototype.sendCommand = function (command) {
    names.push(command.name);
    return sendCommand.call(this, command);
  };
  return names;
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
      this.progress({ step: 21 });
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
    assert.deepEqual([task, progress, enqueuedAt > 0, startedAt <= finishedAt], ['add', { step: 21 }, true, true]);
    assert.deepEqual([(await job.wait({ timeout: 0 })).outcome, await keys()], ['succeeded', []]);
    const unrecorded = await app.task('quiet', { resultTtl: 0 }, () => new Map()).enqueue();
    await drain();
    for (const each of [unrecorded, app.job('absent:0:0'), app.job('outcomes:7:0')]) await assert.rejects(each.result(), { code: 'NORESULT' });
    assert.deepEqual(warnings, []);
  },

  async operators() {
    const task = app.task('any', fail(new DeadLetter('no such town')));
    const command = (name, ...rest) => app.client.command([name, chosen, ...rest]);
    const discarded = await task.enqueue();
    await drain();
    await command('QUEUE.DISCARD', 'GROUP', 'tasks');
    await assert.rejects(discarded.result(), { code: 'DEAD', reason: 'DeadLetter: no such town' });
    const [cancelled, purged] = [await task.enqueue(), await task.enqueue()];
    const waits = [discarded, cancelled, purged].map((job) => job.wait());
    await command('QUEUE.CANCEL', cancelled.id);
    await command('QUEUE.PURGE');
    assert.deepEqual((await Promise.all(waits)).map(({ state, outcome }) => `${state} ${outcome}`),
      ['failed discarded', 'cancelled cancelled', 'cancelled purged']);
    await assert.rejects(purged.result(), { code: 'CANCELLED', reason: 'it was purged' });
    await command('QUEUE.DELETE');
    await task.enqueue();
    assert.equal((await discarded.wait()).state, 'unknown');
  },

  async oldRecords() {
    const queue = await app.queue();
    const publish = (options) => queue.publish('{"args":[]}', { headers: { task: 'any' }, ...options });
    const [ran, cancelled, asked, foreign] = [await publish(), await publish(), ...await times(2, () => publish({ outcome: LONG }))];
    const store = (id, suffix, text) => app.client.command(['SET', `{${chosen}}:task${id.slice(chosen.length)}${suffix}`, text]);
    // These steps are those of release 0.10.0. The last record is left from a deleted topic.
    await store(cancelled, ':cancel', 1);
    await queue.cancel(cancelled);
    for (const id of [ran, asked, foreign]) {
      const enqueuedAt = id === foreign ? 1 : (await app.job(id).status()).enqueuedAt.getTime();
      await store(id, '', { json: { task: 'any', state: 'succeeded', attempts: 1, enqueued_at: enqueuedAt, result: id } });
      const [message] = await app.client.command(['QUEUE.CONSUME', chosen, 'GROUP', 'tasks', 'CONSUMER', 'old', 'SHARED', 'COUNT', 1, 'BLOCK', 60_000]);
      await app.client.command(['QUEUE.ACK', chosen, 'GROUP', 'tasks', message[message.findIndex((each) => String(each) === 'receipt') + 1]]);
    }
    const results = (...ids) => Promise.all(ids.map((id) => app.job(id).result().catch(({ code }) => code)));
    assert.deepEqual(await results(ran, cancelled, asked, foreign), [ran, 'CANCELLED', asked, 'NORESULT']);
    const waiting = await publish();
    await app.client.command(['ACL', 'SETUSER', 'keyless', 'on', '>secret', '+@all', `~${chosen}`]);
    await app.connect(nodes, { user: 'keyless', password: 'secret', timeout: 100_000 });
    app.task('any', () => 'new');
    await drain();
    assert.deepEqual(await results(waiting, ran), ['new', 'NORESULT']);
  },

  async tooOld() {
    const task = app.task('any', () => console.log('the job has run'));
    const job = app.job(await (await app.queue()).publish('{"args":[]}', { headers: { task: 'any' } }));
    const uses = [task.enqueue(), drain(), job.status(), job.result(), app.client.queue(chosen).call('job')];
    await Promise.all(uses.map((use) => assert.rejects(use, /^RefusedError: ERR tasks and call\(\) need cluster version 13: upgrade/)));
  },

  async oversized() {
    await app.client.command(['CONFIG', 'SET', 'maxmemory-db3', '2mb']);
    await app.connect(nodes, { database: 3, timeout: 100_000, logger: { warn() {} } });
    const job = await app.task('report', { retries: 0 }, () => app.client.cache.set('report', Buffer.alloc(5 << 20))).enqueue();
    await drain();
    assert.equal(await summary(job), 'failed 1');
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
    const ticks = [];
    app.task('tick', { every: 100, skipOverlap: true }, function () {
      return ticks.push(this.id);
    });
    note.options({ every: 100, priority: 0 }).schedule('noted', 'scheduled');
    await whileWorking(() => until(() => ticks.length > 1 && ran.includes('options scheduled')));
    assert.equal(await app.job(ticks[1]).result(), 2);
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
        const { type, message } = (await job.status()).error;
        assert.deepEqual([type, message], ['Error', 'down']);
        assert.ok(await job.promote());
      }
    });
  },

  async deployment() {
    const job = await app.remote('new').enqueue();
    const { now } = Date;
    Date.now = () => now() + 24 * LONG; // The job has waited for a day.
    await whileWorking(async () => {
      for (let i = 0; i < 6; i++) await until(() => job.promote());
      await until(async () => /no task named 'new'/.test((await job.status()).error?.message));
    });
    assert.deepEqual(await keys(), []);
    app.task('new', { retries: 0 }, () => {});
    await job.promote();
    await drain();
    assert.equal(await summary(job), 'succeeded 1');
  },

  async ids() {
    const [first, second] = ['first', 'second'].map((name) => app.remote(name, { id: 'é'.repeat(200), delay: LONG }));
    const [job, other] = [await first.enqueue(), await second.enqueue()];
    assert.deepEqual([(await first.enqueue()).id, other.id === job.id], [job.id, false]);
    await assert.rejects(first.options({ nx: true }).enqueue(), { code: 'DUPLICATE' });
    assert.deepEqual([(await (await app.queue()).counts()).delayed, await job.cancel()], [2, true]);
    assert.deepEqual([await summary(await first.enqueue()), await summary(job)], ['delayed 0', 'cancelled 0']);
    assert.deepEqual([await app.client.queue(chosen).promote(other.id), await other.promote(), await app.job('absent:0:0').promote()], [1, false, false]);
    assert.equal(await summary(await first.options({ id: 'other', nx: true, delay: -5 }).enqueue()), 'ready 0');
  },

  async start() {
    await app.client.queue(chosen).limit({ concurrency: 1, group: 'tasks' });
    await whileWorking(() => until(() => warnings.length > 0));
    assert.match(warnings[0], /after 5 attempts.*QUEUE.ALTER start MAXDELIVER 0$/);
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
    assert.equal((await job.status()).state, 'failed');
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
  },

  async sharedAcknowledgements() {
    const echo = app.task('echo', (number) => (number === 7 ? 'x'.repeat(1_000_000) : number));
    const jobs = await times(200, (number) => echo.enqueue(number));
    const sent = recordCommands();
    await drain({ concurrency: 50 });
    const count = sent.filter((name) => name === 'QUEUE.ACK').length;
    assert.ok(count < 100 && !sent.includes('MULTI'), `${count} acknowledgements`);
    const results = await Promise.all(jobs.map((job) => job.result()));
    assert.deepEqual(results, [...jobs.keys()].map((number) => (number === 7 ? 'x'.repeat(1_000_000) : number)));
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
    const task = app.task('any', (number) => number);
    const jobs = await times(12, (number) => task.enqueue(number));
    await drain();
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [...jobs.keys()]);
  },
};

await cases[chosen]();
console.log('done');
