/**
 * The cases of test_node_tasks.py. A case passes if the process ends by itself, after printing "done" and nothing else.
 *
 * Usage: tasks.mjs PACKAGE ADDRESS CASE
 */
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';

const [folder, nodes, chosen] = process.argv.slice(2);
const { DeadLetter, JobTimeoutError, Postpone, Retry, Tasks } = createRequire(import.meta.url)(folder);
const { captured, runTask } = createRequire(import.meta.url)(`${folder}/dist/testing.js`);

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

const DATES = {
  encode: (value) => (value instanceof Date ? { $date: value.toJSON() } : undefined),
  decode: (object) => ('$date' in object ? new Date(object.$date) : object),
};
const publishJob = async (task, payload) => app.job(await (await app.queue()).publish(payload, { headers: { task } }));

const cases = {
  async names() {
    for (const name of ['shop.mail', 'billing.cleanup', 'photos.cleanup', 'shop.exact', 'exact']) app.task(name, function () { return this.task; });
    assert.deepEqual(await Promise.all(['mail', 'exact'].map(async (name) => (await runTask(app.remote(name))).result)), ['shop.mail', 'exact']);
    const found = await app.remote('mail').enqueue();
    const waiting = [await app.remote('cleanup').enqueue(), await app.remote('other.mail').enqueue(), await publishJob('other', '{"args":[9007199254740993]}')];
    await whileWorking(async () => {
      assert.equal(await found.result(), 'shop.mail');
      for (const job of waiting) await until(async () => (await job.status()).error);
    });
    for (const job of waiting) assert.match(await summary(job), /^(delayed|ready|retrying) 0$/);
    assert.match((await waiting[0].status()).error.message, /fits several tasks of this worker: billing.cleanup, photos.cleanup/);
    assert.match(warnings[1], /task 'other.mail' waits for another worker: this worker has no task named/);
  },

  async values() {
    const echo = app.task('echo', async function (value) {
      await this.progress(value);
      return value;
    });
    await assert.rejects(echo.enqueue({ id: 2 ** 53 }), /args\[0\]\.id is an integer beyond/);
    const rounded = await publishJob('echo', '{"args":[],"kwargs":{"id":-9007199254740993}}');
    const exact = await publishJob('echo', String.raw`{"args":[["\"9007199254740993", 9007199254740991, 0.30000000000000004, 1e300]]}`);
    await drain();
    await assert.rejects(rounded.result(), { code: 'DEAD', reason: /args\[0\]\.id is an integer beyond/ });
    assert.deepEqual(await exact.result(), ['"9007199254740993', 2 ** 53 - 1, 0.30000000000000004, 1e300]);
    const dated = { at: [new Date(7)] };
    await assert.rejects(app.client.queue('plain').publish({ json: dated }), /json\.at\[0\] is of type Date/);
    await assert.rejects(app.client.queue('plain').publishBatch([{ json: NaN }]), /json is NaN/);
    await assert.rejects(app.client.command(['QUEUE.PUBLISH', 'plain', { json: new Set() }]), /json is of type Set/);
    await app.connect(nodes, DATES);
    await app.connect(nodes, { logger: { warn() {} } });
    await assert.rejects(echo.enqueue(new Map()), /args\[0\] is of type Map/);
    const job = await echo.enqueue(dated);
    await drain();
    assert.deepEqual([await job.result(), (await job.status()).progress], [dated, dated]);
    const [plain, stop] = [app.client.queue('plain'), new AbortController()];
    await plain.create({ maxDeliveries: 1 });
    const working = plain.work((message) => message.json(), { signal: stop.signal });
    assert.deepEqual(await plain.call({ json: dated }), dated);
    await assert.rejects(plain.call('[9007199254740993]'), { reason: /json\[0\] is an integer beyond/ });
    stop.abort();
    await working;
  },

  async failedDecode() {
    let failures = 1;
    const decode = (object) => {
      if (object.fatal) throw new DeadLetter('unknown tag');
      if (failures-- > 0) throw new Error('not yet');
      return object;
    };
    await app.connect(nodes, { decode, logger: { warn() {} } });
    const take = app.task('take', { retries: 1, retryOn: ({ message }) => message === 'not yet' }, () => {});
    const jobs = [await take.enqueue({}), await take.enqueue({ fatal: true })];
    await drain();
    assert.deepEqual(await Promise.all(jobs.map(summary)), ['succeeded 2', 'failed 1']);
  },

  async manyCalls() {
    const task = app.task('empty', () => {});
    const jobs = await times(1000, (i) => task.options({ id: `id${i}` }).enqueue());
    assert.ok((await times(1000, (i) => summary(jobs[i]))).every((text) => text === 'ready 0'));
    const clients = String(await app.client.command(['CLIENT LIST'])).split('\n');
    assert.deepEqual([/cmd=queue.publish/i, /cmd=queue.describe/i].map((last) => clients.filter((line) => last.test(line)).length), [1, 1]);
  },

  async manySchedules() {
    const task = app.task('empty', () => {});
    for (let number = 0; number < 20; number++) task.options({ every: LONG }).schedule(`s${number}`);
    const { prototype } = createRequire(`${folder}/`)('ioredis').Redis;
    const { sendCommand } = prototype;
    let [unanswered, most] = [0, 0];
    prototype.sendCommand = function (command) {
      if (command.name === 'EVAL' && command.args.includes('define')) {
        most = Math.max(most, ++unanswered);
        command.promise.finally(() => unanswered--).catch(() => {});
      }
      return sendCommand.call(this, command);
    };
    const job = await task.enqueue();
    await whileWorking(() => job.result());
    assert.deepEqual([most, (await (await app.queue()).schedules()).length], [19, 20]);
  },

  async contexts() {
    const tenant = new AsyncLocalStorage();
    const task = app.task('any', async (name, isLate) => {
      if (isLate) await sleep(1);
      if (name) tenant.enterWith(name);
      return tenant.getStore();
    });
    const jobs = await app.enqueueMany([['a'], [], ['b', true], [], [null, true], []].map((args) => task.prepare(...args)));
    await drain();
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), ['a', null, 'b', null, null, null]);
  },

  async finalFailures() {
    const seen = [];
    app.onFailure(fail(new Error('the hook is broken')));
    app.onFailure(async (job, error) => seen.push(`${job.task} ${job.attempt} ${error.name} ${(await app.job(job.id).status()).state}`));
    const jobs = [
      await app.task('broken', { retries: 1 }, fail(new RangeError('a\nsynaxis: b\x1b[2J'))).enqueue(),
      await app.task('hung', { retries: 0, timeLimit: 10 }, never).enqueue(),
      await publishJob('hung', 'not JSON'),
    ];
    await app.task('again', function () { if (this.attempt === 1) throw new Retry(1); }).enqueue();
    await drain();
    assert.deepEqual(seen.sort(), ['broken 2 RangeError running', 'hung 1 DeadLetter running', 'hung 1 TimeoutError running']);
    assert.deepEqual(await Promise.all(jobs.map(summary)), ['failed 2', 'failed 1', 'failed 1']);
    const lines = warnings.map((text) => text.split('\n')[0].replace(/^synaxis: the job \S+ of the task /, ''));
    for (const line of [
      String.raw`'broken' failed in attempt 1, and is retried in 0 ms: RangeError: a\nsynaxis: b\u001b[2J`,
      String.raw`'broken' failed in attempt 2, which is final: RangeError: a\nsynaxis: b\u001b[2J`,
      "'again' failed in attempt 1, and is retried in 1 ms: Retry: the handler asked to retry",
      "'hung' has an onFailure hook that failed: Error: the hook is broken",
    ]) assert.ok(lines.includes(line), `${line} is not in ${lines.join('\n')}`);
  },

  async neighbours() {
    const [gate, events] = [new EventTarget(), []];
    const suspect = await app.task('suspect', async () => {
      events.push('suspect begins');
      await once(gate, 'open');
      events.push('suspect ends');
    }).enqueue();
    for (let i = 0; i < 4; i++) {
      await app.client.command(['QUEUE.CONSUME', chosen, 'GROUP', 'tasks', 'CONSUMER', 'lost', 'SHARED', 'BLOCK', 60_000, 'VISIBILITY', 10]);
      await until(async () => (await suspect.status()).state !== 'running');
      await suspect.promote();
    }
    const healthy = app.task('healthy', { queue: 'neighbour' }, () => events.push('healthy'));
    const queue = await app.queue();
    await queue.pause();
    await whileWorking(async () => {
      await (await healthy.enqueue()).wait(); // The other queue's worker now has a request waiting.
      await queue.resume();
      await until(() => events.length > 1);
      const sent = recordCommands();
      const job = await healthy.enqueue();
      await until(() => sent.includes('QUEUE.NACK') || events.length > 2);
      gate.dispatchEvent(new Event('open'));
      assert.equal((await job.wait()).attempts, 1);
    });
    assert.deepEqual(events, ['healthy', 'suspect begins', 'suspect ends', 'healthy']);
    assert.match(warnings[0], /'suspect' lost its worker in attempt 4/);
  },

  async unique() {
    const [index, other] = ['index', 'other'].map((name) => app.task(name, () => {}).options({ unique: '7', delay: LONG }));
    const { id } = await index.enqueue();
    await app.task('edit', function () { this.chain(index); }).enqueue();
    await drain();
    const ids = [await index.enqueue(), ...await app.enqueueMany([index.prepare(), other.prepare()])].map((job) => job.id);
    assert.deepEqual(ids, [id, id, `${chosen}:0:2`]);
    await assert.rejects(index.options({ nx: true }).enqueue(), { code: 'DUPLICATE' });
  },

  async batches() {
    const item = app.task('item', { retries: 0, queue: 'items' }, function (n) { return n % 100 ? this.batch : fail(new Error())(); });
    const report = app.task('report', function () { return this.batch; });
    const batchOf = (size) => app.enqueueMany(Array.from({ length: size }, (_, n) => item.prepare(n)), { then: report.prepare() });
    const batches = [await batchOf(0), await batchOf(3), await batchOf(1001)];
    await drain({ concurrency: 200 });
    assert.deepEqual(await Promise.all(batches.map(({ last }) => last.result())), [{ size: 0, failed: 0 }, { size: 3, failed: 1 }, { size: 1001, failed: 11 }]);
    assert.equal(await batches[1][1].result(), null);
    for (const [member, last] of [[{ id: 'a' }, {}], [{ unique: 'a' }, {}], [{}, { id: 'a' }], [{}, { delay: 5 }]]) {
      await assert.rejects(app.enqueueMany([item.options(member).prepare(1)], { then: report.options(last).prepare() }), TypeError);
    }
    await app.client.command(['QUEUE.CREATE', 'spread', 'SPREAD']);
    for (const size of [1, 1001]) {
      const calls = [...Array(size).fill(item.prepare(1)), item.options({ queue: 'spread' }).prepare(1)];
      await assert.rejects(app.enqueueMany(calls, { then: report.prepare() }), /spread|group/);
      const { waiting, ready } = await (await app.queue()).counts();
      assert.deepEqual([waiting, ready, (await (await app.queue('items')).counts()).ready], [0, 0, 0]);
    }
    await assert.rejects(batchOf(50_001), /at most 50000/);
  },

  async many() {
    const task = app.task('any', () => {});
    await app.queue();
    const { prototype } = createRequire(`${folder}/`)('ioredis').Redis;
    const { sendCommand } = prototype;
    let [unanswered, trips, toLose] = [0, 0, ''];
    prototype.sendCommand = function (command) {
      if (command.name === 'QUEUE.PUBLISH' && unanswered++ === 0) trips++;
      if (command.name === 'QUEUE.PUBLISH') command.promise.finally(() => unanswered--).catch(() => {});
      if (command.name === toLose) command.resolve = () => command.reject(new Error('the reply is lost'));
      if (command.name === toLose) toLose = '';
      return sendCommand.call(this, command);
    };
    toLose = 'QUEUE.PUBLISH';
    const jobs = await app.enqueueMany(Array.from({ length: 20_000 }, (_, n) => task.prepare(n)));
    assert.deepEqual([jobs.findIndex(({ id }, n) => id !== `${chosen}:0:${n}`), trips <= 6], [-1, true]);
    toLose = 'exec';
    const { last } = await app.enqueueMany([task.prepare()], { then: task.prepare() });
    assert.deepEqual([toLose, last.id, (await (await app.queue()).counts()).ready], ['', `${chosen}:0:20000`, 20_001]);
  },

  async resuming() {
    const stop = new AbortController();
    const task = app.task('export', { retries: 0 }, async function () {
      const first = await this.lastProgress() ?? 0;
      for (let row = first; row < 5; row++) {
        if (row === 2) stop.abort();
        this.progress(row + 1);
        if (this.stopping) throw new Postpone(0);
      }
      return first;
    });
    const job = await task.enqueue();
    await app.work({ signal: stop.signal });
    await whileWorking(async () => assert.equal(await job.result(), 3));
    const progress = [];
    await assert.rejects(runTask(task.prepare(), { stopping: true, progress }), Postpone);
    assert.deepEqual(await runTask(task.prepare(), { progress }), { result: 1, progress: [1, 2, 3, 4, 5], chained: [] });
  },

  async thrownValues() {
    const seen = [];
    app.onFailure((job, error) => seen.push([error instanceof Error, error.cause]));
    await app.task('odd', { retries: 0 }, () => Promise.reject('declined')).enqueue();
    await app.work({ untilEmpty: true });
    assert.deepEqual(seen, [[true, 'declined']]);
  },

  async withoutServer() {
    const shop = new Tasks(DATES);
    shop.aroundEnqueue((call, next) => next(call.headers.user = 'ann'));
    shop.aroundRun((job, next) => next(job.progress(job.headers.user)));
    const mail = shop.task('mail', function (at) { return this.batch ?? at; });
    const charge = shop.task('charge', function (order) { this.chain(mail, order.at); });
    const order = { at: new Date(7) };
    const calls = await captured(shop, async () => {
      const job = await charge.enqueue(order);
      await assert.rejects(job.status(), /captured by a test/);
      await shop.enqueueMany([mail.prepare(1)], { then: mail.prepare(2) });
    });
    assert.deepEqual(calls.map(({ task, args }) => [task, ...args]), [['charge', order], ['mail', 1], ['mail', 2]]);
    const { result, progress, chained } = await runTask(calls[0]);
    assert.deepEqual([result, progress, (await runTask(chained[0])).result], [null, ['ann'], order.at]);
    assert.deepEqual((await runTask(calls[2], { batch: { size: 1, failed: 1 } })).result, { size: 1, failed: 1 });
    assert.deepEqual((await runTask(calls[2])).result, { size: 1, failed: 0 });
    await assert.rejects(runTask(charge, null), TypeError);
    await assert.rejects(runTask(shop.task('map', () => new Map())), /result is of type Map/);
    await assert.rejects(mail.enqueue(), /set SYNAXIS_NODES/);
  },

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
    assert.throws(() => note.options({ every: 100, priority: 0 }).schedule('noted', 'other'), /another schedule/);
    assert.throws(() => note.options({ every: 100, queue: 'q'.repeat(507) }).schedule('noted'), /too long/);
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
    const reported = [];
    app.onFailure(({ id }) => reported.push(id));
    await drain();
    assert.deepEqual(reported, [job.id]);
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
    assert.throws(() => new Tasks({ queue: 'ü'.repeat(513) }), /at most 1024 bytes/);
    for (const queue of ['a b\n', 'a\0b']) assert.throws(() => app.remote('note', { queue }), /control characters/);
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
