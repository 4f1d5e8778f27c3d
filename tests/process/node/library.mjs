/**
 * The cases of test_node_client.py. A case passes if the process ends by itself, after printing "done" and nothing else.
 *
 * Usage: library.mjs PACKAGE ADDRESS CASE [ARGUMENT...]
 */
import assert from 'node:assert/strict';
import dns from 'node:dns/promises';
import { getEventListeners, once } from 'node:events';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import os from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';

const [folder, address, chosen, ...given] = process.argv.slice(2);
const require = createRequire(import.meta.url);
const { connect, DeadLetter, DeniedError, LockLostError, Postpone, Retry, StoppedError } = require(folder);

const LONG = 3_600_000; // A TTL or visibility timeout of this length does not expire during a test.
const port = address.split(':').at(-1);
const warnings = [];
const client = await connect(address, { clientName: 'tested', timeout: 100_000, logger: { warn: (text) => warnings.push(text) } });

const times = (count, make) => Array.from({ length: count }, (_, index) => make(index));
const field = (reply, name) => reply[reply.findIndex((element) => String(element) === name) + 1];
const lockInfo = async (name, list) => field(await client.command(['LOCK.INFO', name]), list).length;
const connections = async () => String(await client.command(['CLIENT LIST'])).match(/name=tested/g).length;
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const aborted = (signal) => signal.aborted || once(signal, 'abort');

async function until(condition) {
  while (!(await condition())) await sleep(10);
}

/** Makes the clocks look as if the wall clock had been set forward, and the machine suspended for a part of that. */
function jump(wallMs, suspendedMs) {
  const [wall, uptime] = [Date.now, os.uptime];
  Date.now = () => wall() + wallMs;
  os.uptime = () => uptime() + suspendedMs / 1000;
}

/** Calls `send(command, socket, proceed)` instead of sending each command with this name. */
function intercept(name, send) {
  const { prototype } = createRequire(`${folder}/`)('ioredis').Redis;
  const original = prototype.sendCommand;
  prototype.sendCommand = function (command) {
    const proceed = () => original.call(this, command);
    return command.name === name ? send(command, this.stream, proceed) : proceed();
  };
}

/** Returns a list to which every command with this name is added when it is sent. */
function record(name) {
  const sent = [];
  intercept(name, ({ args, promise }, socket, proceed) => {
    sent.push({ args, promise, socket, sharesWrite: socket.writableLength > 0 });
    return proceed();
  });
  return sent;
}

/** Runs a worker until the condition holds. */
async function workUntil(queue, options, handler, condition) {
  const stop = new AbortController();
  const working = queue.work(handler, { visibility: LONG, ...options, signal: stop.signal });
  await Promise.all([working, until(condition).then(() => stop.abort())]);
}

/** Returns the outcome of a call for each value that a handler returns. The handler calls a function instead. */
async function resultsOf(topic, values) {
  const queue = client.queue(topic);
  let outcomes;
  await queue.create({ partitions: 1, maxDeliveries: 1 });
  Promise.all(values.map((_, index) => queue.call(index, { timeout: LONG }).catch((error) => error))).then((all) => (outcomes = all));
  const handler = ({ payload }) => (typeof values[payload] === 'function' ? values[payload]() : values[payload]);
  await workUntil(queue, {}, handler, () => outcomes);
  return outcomes;
}

const cases = {
  async thousandLocks() {
    const { signal } = new AbortController();
    const renewals = record('LOCK.RENEW');
    const locks = await Promise.all(times(1000, (i) => client.lock(`lock${i}`, { ttl: LONG, signal })));
    jump(LONG / 2, LONG / 2);
    await until(() => new Set(renewals.map(({ args }) => args[0])).size === 1000);
    assert.ok(await connections() <= 4);
    await Promise.all(locks.map((lock) => lock.release()));
    assert.deepEqual(getEventListeners(signal, 'abort'), []);
  },

  async blockedEventLoop() {
    const ttl = Number(given[0]);
    const notified = [];
    const onLost = async (lock) => {
      notified.push(lock);
      throw new Error('This must not become an unhandled rejection.');
    };
    const lock = await client.lock('blocked', { ttl, onLost });
    const { signal } = lock;
    block(ttl * 0.81);
    assert.equal(signal.aborted, true);
    assert.throws(() => lock.check(), LockLostError);
    await assert.rejects(client.cache.set('fenced', 1, { fence: lock }), LockLostError);
    await assert.rejects(lock.release(), LockLostError);
    assert.deepEqual(notified, [lock]);
  },

  async suspend() {
    const [polled, { signal }] = await Promise.all(times(2, (i) => client.lock(`suspended${i}`, { ttl: LONG })));
    jump(LONG, 0);
    assert.equal(polled.lost, false);
    jump(LONG, LONG);
    assert.equal(polled.lost, true);
    await aborted(signal);
    assert.ok(signal.reason instanceof LockLostError);
  },

  async noDescriptors() {
    const other = await connect([address, address]);
    const lock = await other.lock('scarce', { ttl: LONG });
    await other.cache.get('a');
    const files = [];
    assert.throws(() => times(1000, () => files.push(fs.openSync(os.devNull))), { code: 'EMFILE' });
    await assert.rejects(other.cache.set('a', 1, { signal: AbortSignal.timeout(200) }), { name: 'TimeoutError' });
    await lock.release();
    files.forEach((file) => fs.closeSync(file));
    await other.close();
  },

  async callbacks() {
    const failure = new Error('failed');
    assert.equal(await client.withLock('a', () => lockInfo('a', 'holders')), 1);
    await assert.rejects(client.withSemaphore('a', { permits: 2 }, () => Promise.reject(failure)), failure);
    assert.equal(await lockInfo('a', 'holders'), 0);
    await assert.rejects(client.withLock('a', () => client.command(['LOCK.FORCE', 'a', 'REASON', 'test'])), LockLostError);
  },

  async abort() {
    const stop = new AbortController();
    const { signal } = stop;
    const held = await client.lock('busy', { ttl: LONG, signal });
    const calls = [
      ...times(20, () => client.lock('busy', { signal })),
      client.command(['BLPOP', 'empty', 0], { wait: Infinity, signal }),
      client.cache.getOrFill('slow', () => new Promise(() => {}), { signal }),
    ];
    await until(async () => await lockInfo('busy', 'waiters') === 20);
    stop.abort('enough');
    calls.push(client.cache.set('unsent', 1, { signal }));
    assert.deepEqual(await Promise.allSettled(calls), calls.map(() => ({ status: 'rejected', reason: 'enough' })));
    assert.deepEqual(getEventListeners(signal, 'abort'), []);
    assert.equal(await client.cache.get('unsent'), null);
    await until(async () => await lockInfo('busy', 'waiters') === 0);
    await held.release();
  },

  async close() {
    const [released] = await Promise.all(['released', 'kept'].map((name) => client.lock(name, { ttl: LONG })));
    const leaders = client.election('nobody').observe();
    await leaders.next();
    const ends = [
      (await client.queue('idle').schedule('rare', { cron: '@yearly' })).done,
      client.queue('idle').work(() => {}),
      assert.rejects(leaders.next(), StoppedError),
      assert.rejects(client.lock('kept'), StoppedError),
    ];
    await until(() => lockInfo('kept', 'waiters'));
    await client.close();
    await Promise.all(ends);
    await assert.rejects(client.cache.get('a'), StoppedError);
    await released.release();
  },

  async cache() {
    await Promise.all(times(300, (i) => client.cache.set(`key${i % 150}`, new Uint8Array([0, 255, i % 150]).subarray(1))));
    assert.deepEqual(await client.cache.get('key7'), Buffer.from([255, 7]));
    const token = field(await client.command(['CACHE.LEASE', 'hot', 'FILL', 60_000]), 'token');
    const leases = record('CACHE.LEASE');
    const values = Promise.all(times(300, () => client.cache.getOrFill('hot', assert.fail)));
    await until(() => leases.length > 300);
    assert.ok(await connections() < 100);
    await client.command(['SET', 'hot', { json: [1] }, 'FILL', token]);
    assert.deepEqual((await values).map(String), times(300, () => '[1]'));
    await assert.rejects(client.cache.getOrFill('cold', () => undefined), TypeError);
    assert.deepEqual(await client.cache.getOrFill('cold', async () => ''), Buffer.alloc(0));
    assert.equal(await client.command(['INCRBY', 'count', 2n ** 53n + 1n]), 2n ** 53n + 1n);
    await client.cache.set('large', await client.cache.getOrFill('large', () => Buffer.alloc(2 << 20)));
    assert.equal((await client.cache.getOrFill('large', assert.fail)).length, 2 << 20);
  },

  async sharedConnections() {
    const queue = client.queue('mixed');
    const id = await queue.publish('first');
    const kinds = [
      { GET: (i) => client.cache.get(`key${i}`), 'QUEUE.PUBLISH': () => queue.publish('next') },
      { HINCRBY: () => client.command(['hincrby', 'hash', 'field', 1]), EVAL: () => client.command(['EVAL', 'return 1', 0]) },
      { 'QUEUE.STATE': () => queue.state(id), 'QUEUE.INFO': () => client.command(['QUEUE.INFO', 'mixed']) },
      { 'CACHE.LEASE': (i) => client.cache.getOrFill(`filled${i}`, () => 1) },
      { 'LOCK.ACQUIRE': (i) => client.withSemaphore(`pool${i}`, { permits: 2 }, () => {}), 'LOCK.OBSERVE': () => client.election('boss').leader() },
    ];
    const sent = kinds.map((calls) => Object.keys(calls).map(record));
    await Promise.all(times(200, (i) => kinds.flatMap(Object.values).map((call) => call(i))).flat());
    // A fill that takes long renews its lease, on the connection for renewals.
    const firstCalls = sent.map((lists) => lists.flat().filter(({ args }) => String(args[1]) !== 'RENEW'));
    const sockets = firstCalls.map((calls) => new Set(calls.map(({ socket }) => socket)));
    assert.deepEqual(sockets.map(({ size }) => size), kinds.map(() => 1));
    assert.equal(new Set(sockets.flatMap((each) => [...each])).size, kinds.length);
  },

  async changesByIds() {
    const queue = client.queue('changed');
    const ids = await queue.publishBatch(times(128, String), { delay: LONG });
    const calls = { 'QUEUE.PROMOTE': (id) => queue.promote(id), 'QUEUE.REDRIVE': (id) => queue.redrive({ ids: [id] }), 'QUEUE.CANCEL': (id) => queue.cancel(id) };
    await client.command(['QUEUE.JOIN', 'changed', 'GROUP', 'workers', 'CONSUMER', 'one']);
    for (const id of ids.slice(0, 3)) await queue.redrive({ ids: [id] });
    assert.ok(await connections() < 8); // Calls that are made one after another need only one connection.
    await Promise.all(ids.map(calls['QUEUE.REDRIVE'])); // This opens all connections.
    for (const [name, call] of Object.entries(calls)) {
      const sent = record(name);
      const counts = await Promise.all(ids.map(call));
      assert.deepEqual(counts, ids.map(() => Number(name !== 'QUEUE.REDRIVE')));
      assert.equal(new Set(sent.map(({ socket }) => socket)).size, 64);
      assert.equal(sent.filter(({ sharesWrite }) => sharesWrite).length, 64); // No call has waited for a reply to another.
    }
  },

  async blockingCommands() {
    const { laneFor } = require(`${folder}/dist/lane.js`);
    const byOption = ['XREAD', 'XREADGROUP', 'LOCK.ACQUIRE', 'LOCK.OBSERVE'];
    const blocking = (await client.command(['COMMAND'])).filter(([, , flags]) => flags.map(String).includes('blocking'));
    const names = blocking.map(([name]) => String(name).toUpperCase()).filter((name) => !byOption.includes(name));
    assert.ok(names.includes('BLPOP'));
    for (const name of [...names, 'KEYS', 'SCAN', 'FLUSHALL', 'CLIENT', 'UNKNOWN']) assert.equal(laneFor([name, '1', '1', 'key', '0']), 'exclusive', name);
    assert.equal(laneFor(['LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'OWNER', 'me', 'CONNECTION']), 'exclusive');
    assert.equal(laneFor(['SET', 'key', Buffer.alloc(1 << 20)]), 'exclusive');

    const lock = await client.lock('held', { ttl: LONG });
    const blocked = [['blpop', 'list', 0], ['XREAD', Buffer.from('block'), 0, 'STREAMS', 'stream', 0], ['LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'OWNER', 'me', 'wait', LONG]];
    const replies = Promise.all(blocked.map((command) => client.command(command)));
    await until(() => lockInfo('held', 'waiters'));
    await Promise.all([client.command(['RPUSH', 'list', 1]), client.command(['XADD', 'stream', '*', 'a', 1]), lock.release(), replies]);
  },

  async slowStarts() {
    const queue = client.queue('slow');
    await queue.create({ partitions: 1 });
    await queue.publishBatch(times(12, String));
    const fetches = record('QUEUE.CONSUME');
    // The clock moves only as a round trip or a handler would move it. Each handler uses up a turn of the event loop.
    const time = require(`${folder}/dist/time.js`);
    let clock = time.now();
    time.now = () => clock;
    intercept('QUEUE.CONSUME', (command, socket, proceed) => {
      clock += 100;
      return proceed();
    });
    await workUntil(queue, { concurrency: 4 }, () => void (clock += 11), () => fetches.length >= 4);
    assert.deepEqual(fetches.slice(0, 4).map(({ args }) => args[args.indexOf('COUNT') + 1]), times(4, () => '4'));
  },

  async batches() {
    const queue = client.queue('batches');
    const [fetches, acknowledgements, seen] = [record('QUEUE.CONSUME'), record('QUEUE.ACK'), []];
    await queue.create({ partitions: 1 });
    await queue.publishBatch(times(1100, (i) => ({ json: i })));
    await workUntil(queue, { concurrency: 100 }, (message) => seen.push(message.json()), () => seen.length === 1100);
    assert.deepEqual(seen, times(1100, (i) => i));
    assert.ok(fetches.length < 110 && acknowledgements.length < 110);
    assert.equal(field(await client.command(['QUEUE.LAG', 'batches', 'GROUP', 'workers']), 'lag'), 0);
  },

  async sharedWrite() {
    const queue = client.queue('single');
    const [fetches, acknowledgements] = [record('QUEUE.CONSUME'), record('QUEUE.ACK')];
    await queue.create({ partitions: 1 });
    await queue.publishBatch(times(10, String));
    // The last acknowledgement is confirmed while the request behind it blocks.
    await workUntil(queue, {}, ({ payload }) => payload % 2 && sleep(1), () => acknowledgements[9]?.promise);
    assert.ok(fetches.every(({ args }) => args[args.indexOf('COUNT') + 1] === '1'));
    assert.ok(fetches.filter(({ sharesWrite }) => sharesWrite).length > 0);

    const stop = new AbortController();
    intercept('QUEUE.ACK', (command, socket, proceed) => {
      if (stop.signal.aborted) return proceed();
      return sleep(0).then(() => stop.abort()).then(() => sleep(0)).then(proceed);
    });
    await queue.publish('Its acknowledgement is lost when the worker stops.');
    await queue.work(() => {}, { visibility: LONG, signal: stop.signal });
    assert.equal(field(await client.command(['QUEUE.LAG', 'single', 'GROUP', 'workers']), 'lag'), 0);
    assert.deepEqual(warnings, []);
  },

  async contended() {
    const held = await client.lock('wanted', { ttl: LONG });
    const acquires = record('LOCK.ACQUIRE');
    const hold = () => client.withLock('wanted', { ttl: LONG }, () => {});
    const first = hold();
    await until(() => lockInfo('wanted', 'waiters'));
    await assert.rejects(client.lock('wanted', { wait: 0 }), { code: 'LOCKED' });
    await Promise.all([first, hold(), held.release()]);
    await hold();
    assert.deepEqual(acquires.map(({ args }) => args.includes('WAIT')), [false, true, false, true, false]);
    assert.match(held.signal.reason.message, /has been released/);
  },

  async orderAcrossLeaders() {
    const other = await connect([address, address], { timeout: 100_000 });
    const { Node } = require(`${folder}/dist/node.js`);
    const { routes, closeIdle } = Node.prototype;
    let follower;
    Node.prototype.routes = async function () { // The first address pretends to lead no group.
      follower ??= this;
      const reply = await routes.call(this, LONG);
      if (this === follower) field(reply, 'leads').length = 0;
      return reply;
    };
    let hasMoved = false;
    Node.prototype.closeIdle = function () { // New routes close the idle connections.
      hasMoved = true;
      closeIdle.call(this);
    };
    Node.prototype.health = async () => 'ready';
    const [queue, gate, publishes] = [other.queue('ordered'), new AbortController(), record('QUEUE.PUBLISH')];
    intercept('QUEUE.PUBLISH', ({ args }, socket, proceed) => (args[1] === '0' ? aborted(gate.signal).then(proceed) : proceed()));
    const publish = (number) => queue.publish(number, { key: 'same' });
    const first = publish(0);
    jump(2000, 2000);
    await other.command(['PING']); // A request starts the survey.
    await until(() => hasMoved);
    const later = [publish(1), publish(2), first.then(() => publish(3))];
    await (await connect(address)).close(); // They could have been sent by now.
    gate.abort();
    assert.deepEqual((await Promise.all([first, ...later])).map((id) => id.split(':')[2]), times(4, String));
    assert.notEqual(publishes[0].socket, publishes[1].socket);
    await other.close();
  },

  async badHandlers() {
    const handlers = {
      undefined: () => Promise.reject(),
      'cannot be printed': () => Promise.reject(Object.defineProperty(new Error(), 'message', { get: assert.fail })),
      SyntaxError: (message) => message.json(),
      *generator() {},
      'shared connection': (message) => void message.commit(['EXEC']),
    };
    const queue = client.queue('bad');
    const isDead = (count) => async () => (await queue.deadLetters()).length === count;
    await queue.create({ maxDeliveries: 1 });
    await client.command(['QUEUE.SEEK', 'bad', 'GROUP', 'workers', 'BEGIN']);
    await queue.publishBatch(Object.keys(handlers));
    await workUntil(queue, {}, (message) => handlers[message.payload](message), isDead(5));
    await queue.publish('time limit');
    await workUntil(queue, { timeLimit: 10 }, () => block(20), isDead(6));
    for (const { payload, reason } of await queue.deadLetters()) assert.match(reason, new RegExp(payload));
  },

  async thousandCalls() {
    const [queues, stop, waits] = [times(4, (index) => client.queue(`calls${index}`)), new AbortController(), record('QUEUE.WAIT')];
    const results = Promise.all(times(1000, (json) => queues[json % 4].call({ json }, { timeout: LONG, signal: stop.signal })));
    await until(() => waits.at(-1)?.args.length === 2001);
    assert.equal(new Set(waits.filter(({ args }) => args[0] !== '1').map(({ socket }) => socket)).size, 1);
    // A waiter that gives up does not affect the others.
    await assert.rejects(queues[0].result(await queues[0].publish('late', { delay: LONG }), { timeout: 1 }), { code: 'TIMEOUT' });
    const working = queues.map((queue) => queue.work(async (message) => {
      assert.deepEqual(message.headers, {});
      if (message.json() % 10 === 0) await message.commit(['INCR', 'calls']);
      return 2 * message.json();
    }, { concurrency: 100, visibility: LONG, signal: stop.signal }));
    assert.deepEqual(await results, times(1000, (index) => 2 * index));
    stop.abort();
    await Promise.all(working);
    assert.deepEqual((await client.command(['KEYS', '*calls*'])).map(String), ['calls']);
    const { length } = waits;
    const stopped = assert.rejects(queues[0].call('unanswered', { timeout: Infinity }), StoppedError);
    await until(() => waits.length > length);
    await client.close();
    await stopped;
    assert.deepEqual(warnings, []);
  },

  async sharedCommits() {
    // The first MULTI and the second EXEC are refused, and later commits follow them on their connections.
    const [queue, sockets, outcomes] = [client.queue('shared'), [], []];
    let [execs, waiting] = [0, 0];
    intercept('MULTI', (command, socket, proceed) => {
      if (sockets.push(socket) === 1) command.args.push('surplus');
      return proceed();
    });
    intercept('exec', (command, socket, proceed) => {
      if (++execs === 2) command.args.push('surplus');
      return proceed();
    });
    await queue.create({ maxDeliveries: 1 });
    await queue.publishBatch(times(200, String));
    let begin;
    const together = new Promise((resolve) => (begin = resolve));
    await workUntil(queue, { concurrency: 200 }, async (message) => {
      if (++waiting === 200) begin();
      await together;
      outcomes.push(await message.commit(['INCR', 'shared-count']).catch((error) => error));
    }, () => outcomes.length >= 200);
    assert.equal(outcomes.filter((outcome) => outcome instanceof Error).length, 2);
    assert.equal(String(await client.cache.get('shared-count')), '198');
    assert.ok(new Set(sockets).size <= 64 && sockets.lastIndexOf(sockets[0]) > 0);
  },

  async refusedWaiter() {
    await client.command(['ACL', 'SETUSER', 'narrow', 'on', '>secret', '+@all', '~allowed']);
    const narrow = await connect(address, { user: 'narrow', password: 'secret', timeout: 100_000 });
    const [id, other] = await Promise.all(['allowed', 'forbidden'].map((topic) => client.queue(topic).publish('job', { outcome: LONG })));
    let result;
    narrow.queue('allowed').result(id).then((value) => (result = value));
    await assert.rejects(narrow.queue('forbidden').result(other), DeniedError);
    await workUntil(client.queue('allowed'), {}, () => 'done', () => result);
    assert.equal(result, 'done');
    await narrow.close();
  },

  async waitsInAnOutage() {
    const queue = client.queue('outage');
    const id = await queue.publish('job', { outcome: LONG });
    let [isDown, failures, result] = [true, 0];
    intercept('QUEUE.WAIT', (command, socket, proceed) => {
      if (isDown && ++failures) socket.destroy();
      return proceed();
    });
    queue.result(id).then((value) => (result = value));
    await assert.rejects(queue.result(id, { timeout: 500 }), { code: 'TIMEOUT', messageId: id });
    await until(() => failures > 2);
    isDown = false;
    await workUntil(queue, {}, () => 'done', () => result);
    assert.equal(result, 'done');
  },

  async lateAcknowledgements() {
    const queue = client.queue('late');
    await queue.create({ partitions: 1, maxDeliveries: 1 });
    const ids = await queue.publishBatch(['plain', 'committing'], { outcome: LONG });
    const stateOf = async (id) => (await queue.state(id)).state;
    // Both deliveries time out. The first acknowledgement then outlasts the client's timeout.
    const isOverdue = () => warnings.some((text) => text.includes('no node served'));
    let isRefused = false;
    intercept('QUEUE.EXTEND', (command, socket, proceed) => {
      [isRefused, command.args[3]] = [true, '0-0-1-1'];
      return proceed();
    });
    intercept('QUEUE.ACK', (command, socket, proceed) => {
      if (!isOverdue()) {
        jump(200_000, 200_000);
        socket.destroy();
      }
      return proceed();
    });
    await workUntil(queue, { concurrency: 2, visibility: 1000 }, async (message) => {
      await until(async () => isRefused && (await stateOf(message.id)) === 'dead');
      if (message.id === ids[1]) await until(isOverdue).then(() => message.commit(['INCR', 'late:count']));
      return message.payload;
    }, async () => (await Promise.all(ids.map(stateOf))).every((state) => state === 'succeeded'));
    assert.deepEqual([await queue.result(ids[0]), await client.cache.get('late:count')].map(String), ['plain', '1']);
  },

  async uniqueAndBatches() {
    const [queue, seen] = [client.queue('grouped'), []];
    const first = await queue.publish('reindex', { unique: 'ann', outcome: LONG });
    assert.equal(await queue.publish('dropped', { unique: 'ann' }), first);
    await assert.rejects(queue.publish('dropped', { unique: 'ann', nx: true }), { code: 'DUPLICATE' });
    const last = await queue.publish('last', { after: { batch: 'report', count: 2 } });
    assert.equal((await queue.state(last)).state, 'waiting');
    await queue.publishBatch(['good', 'bad'], { batch: 'report' });
    await workUntil(queue, {}, ({ payload, headers }) => {
      seen.push(`${payload} ${headers['synaxis-batch-failed'] ?? ''}`.trim());
      if (String(payload) === 'bad') throw new DeadLetter();
      return payload;
    }, () => seen.length === 4);
    assert.deepEqual(seen.sort(), ['bad', 'good', 'last 1', 'reindex']);
    const { value: { id, state, ended } } = await queue.scan('ended').next();
    assert.deepEqual([id, state, ended > 0, String(await queue.result(first, { timeout: 0 }))], [first, 'succeeded', true, 'reindex']);
  },

  async traces() {
    const queue = client.queue('traced');
    let error, consumer;
    await queue.create({ maxDeliveries: 1 });
    queue.call('job', { timeout: LONG }).catch((thrown) => (error = thrown));
    await workUntil(queue, {}, async function render({ id }) {
      ({ consumer } = await queue.state(id));
      throw new RangeError('no paper');
    }, () => error);
    assert.match(consumer, new RegExp(`^node:tested@.+/${process.pid}/`));
    const [letter] = await queue.deadLetters();
    assert.deepEqual([error.code, error.messageId, letter.headers], ['DEAD', letter.id, {}]);
    for (const { reason, trace } of [error, letter, await queue.state(letter.id)]) {
      assert.equal(reason, 'RangeError: no paper');
      assert.match(trace, /^ {4}at render .*library\.mjs:\d+.*$/);
    }
  },

  async binaryData() {
    const { buffer } = new Uint8Array([1, 2, 3, 4]);
    const shared = new SharedArrayBuffer(2);
    new Uint8Array(shared).set([5, 6]);
    const values = [buffer, shared, new DataView(buffer, 1, 2), new Uint16Array(buffer, 2), new Blob([buffer])];
    const expected = [[1, 2, 3, 4], [5, 6], [2, 3], [3, 4], [1, 2, 3, 4]].map((bytes) => Buffer.from(bytes));
    assert.deepEqual(await resultsOf('binary', values), expected);
    const [queue, payloads] = [client.queue('binary-payloads'), []];
    await queue.create({ partitions: 1 });
    await queue.publishBatch(values.slice(0, 4));
    await workUntil(queue, {}, ({ payload }) => payloads.push(payload), () => payloads.length === 4);
    assert.deepEqual(payloads, expected.slice(0, 4));
  },

  async emptiedResults() {
    class Hidden {
      #value = 1;
      get value() { return this.#value; }
    }
    const emptied = [
      new Map([[1, 2]]), new Set([1]), new Response('body'), new Hidden(), /pattern/, new Blob([Buffer.alloc(2 << 20)]),
      { file: new ArrayBuffer(1) }, [new Blob(['a'])], { unawaited: Promise.resolve(1) },
      new (class Empty {})(), new Date(0), new URL('http://localhost/'), { file: Buffer.from('a') }, [new Error('no')], [2 ** 53], NaN,
    ];
    assert.deepEqual((await resultsOf('emptied', emptied)).map(({ code }) => code), emptied.map(() => 'BADRESULT'));
    const carried = [{}, Object.create(null), { none: [], absent: undefined }, [2 ** 53 - 1, 1e300, '12345678901234567890']];
    assert.deepEqual(await resultsOf('carried', carried), JSON.parse(JSON.stringify(carried)));
  },

  async causes() {
    const cyclic = new AggregateError([], 'loop');
    cyclic.errors.push(cyclic.cause = cyclic);
    const endless = () => Object.defineProperty(new Error('again'), 'cause', { get: endless });
    const unreadable = { get: assert.fail };
    const reasons = new Map([
      [new TypeError('fetch failed', { cause: new AggregateError([new Error('refused'), 7], 'all') }),
        'TypeError: fetch failed; caused by AggregateError: all; including Error: refused; including 7'],
      [new Error('quoted\n    at somewhere', { cause: new Error('inner') }), 'Error: quoted; caused by Error: inner'],
      [cyclic, 'AggregateError: loop'],
      [endless(), times(8, () => 'Error: again').join('; caused by ')],
      [Object.defineProperties(new AggregateError([], 'shy'), { cause: unreadable, errors: unreadable }), 'AggregateError: shy'],
    ]);
    const failures = await resultsOf('causes', [...reasons.keys()].map((error) => () => Promise.reject(error)));
    assert.deepEqual(failures.map(({ reason }) => reason), [...reasons.values()]);
  },

  async aggregates() {
    const [queue, rejections] = [client.queue('aggregates'), record('QUEUE.NACK')];
    const groups = [
      [[new Postpone(LONG), new AggregateError([new Postpone(2 * LONG)])], `DELAY ${2 * LONG} SILENT`],
      [[new Retry(LONG), new Postpone(3 * LONG), new Retry(2 * LONG)], `DELAY ${2 * LONG} FAIL`],
      [[new Retry(LONG), new Error('bug')], 'FAIL'],
      [[new Error('bug'), new DeadLetter('hopeless')], 'FATAL'],
      [[], 'FAIL'],
    ];
    await queue.create({ partitions: 1, backoff: LONG, backoffMax: LONG });
    await queue.publishBatch(times(groups.length, String));
    await workUntil(queue, {}, ({ payload }) => Promise.reject(new AggregateError(groups[payload][0])), () => rejections[4]);
    assert.deepEqual(rejections.map(({ args }) => args.slice(4, -2).join(' ')), groups.map(([, mode]) => mode));
  },

  async signsOfLoss() {
    const signs = {
      lost: (message) => message.lost,
      'later-signal': (message) => message.signal.aborted,
      aborted: (message, signal) => signal.aborted,
      reason: (message, signal) => signal.reason instanceof Error,
      throwIfAborted: (message, signal) => !assert.throws(() => signal.throwIfAborted(), { name: 'TimeoutError' }),
    };
    for (const name of [...Object.keys(signs), 'event']) {
      const [queue, seen, stop] = [client.queue(`loss-${name}`), [], new AbortController()];
      await queue.create({ partitions: 1 });
      await queue.publish('job');
      await queue.work(async (message) => {
        const signal = name === 'later-signal' ? undefined : message.signal;
        const event = name === 'event' && once(signal, 'abort');
        seen.push(message.lost);
        jump(2 * LONG, 2 * LONG);
        seen.push(event ? Boolean(await event) : signs[name](message, signal), message.lost, message.signal.aborted);
        stop.abort(); // The worker would otherwise receive the returned message again.
      }, { visibility: LONG, signal: stop.signal });
      assert.deepEqual(seen, [false, true, true, true], name);
      // A handler that was told of the loss may have stopped early, so its message is returned.
      assert.equal(field(await client.command(['QUEUE.LAG', queue.topic, 'GROUP', 'workers']), 'ready'), 1, name);
    }
  },

  async failedCommit() {
    const [queue, rejections, results] = [client.queue('{shop}payments'), record('QUEUE.NACK'), []];
    await queue.create({ partitions: 1 });
    const ids = await queue.publishBatch([{ json: [] }, { json: [{ throwOnError: false }] }]);
    const commands = [['INCR', '{shop}count'], ['HINCRBY', '{shop}balances', 'ann', '250.0']];
    await workUntil(queue, {}, (message) => {
      results.push(message.commit(...commands, ...message.json()));
      return results.at(-1);
    }, () => results.length === 2);
    const [, error] = await results[1];
    const message = /command 2 of its commit \(HINCRBY \{shop\}balances\) failed/;
    await assert.rejects(results[0], { name: 'CommitError', code: 'ERR', message, replies: [1, error] });
    for (const id of ids) {
      const { state, reason } = await queue.state(id);
      assert.deepEqual([state, reason.includes(error.message)], ['dead', true]);
    }
    assert.deepEqual(rejections, []);
  },

  async shutdown() {
    for (const how of ['abort', 'close', 'bug']) {
      const [other, stop] = [await connect(address, { logger: { warn() {} } }), new AbortController()];
      await other.queue(how).create({ partitions: 1, maxDeliveries: 1, visibility: LONG });
      await other.queue(how).publishBatch(['started', 'not started']);
      await other.queue(how).work(async () => {
        if (how === 'close') await other.close().then(() => other.cache.get('a'));
        stop.abort();
        await (how === 'bug' ? assert.fail() : sleep(LONG, null, { signal: stop.signal }));
      }, { concurrency: 2, signal: stop.signal });
      await other.close();
      const lag = await client.command(['QUEUE.LAG', how, 'GROUP', 'workers']);
      assert.deepEqual([field(lag, 'ready'), field(lag, 'dead')], how === 'bug' ? [1, 1] : [2, 0]);
    }
  },

  async blockingHandlers() {
    const sent = ['QUEUE.ACK', 'QUEUE.EXTEND', 'LOCK.RENEW'].map(record);
    await client.withLock('opens the connection for renewals', () => {});
    for (const awaited of ['nothing', 'callback', 'reply']) {
      const [queue, counts, resumes] = [client.queue(`awaits-${awaited}`), [], []];
      const size = awaited === 'reply' ? 16 : 4;
      const resumeAll = () => resumes.forEach((resume) => (awaited === 'reply' ? resume() : setImmediate(resume)));
      await queue.create({ partitions: 1 });
      await queue.publishBatch(times(size, String));
      await client.lock(queue.topic, { ttl: 200_000 });
      await workUntil(queue, { concurrency: size, visibility: 150_000 }, async () => {
        if (awaited !== 'nothing') await new Promise((resume) => resumes.push(resume) === size && resumeAll());
        if (awaited === 'reply') await client.cache.get('a');
        counts.push(sent.map(({ length }) => length));
        if (counts.length === 1) jump(60_000, 60_000); // All renewals become due.
        block(counts.length === 1 ? 300 : 60);
      }, () => counts.length === size);
      const grew = counts.at(-1).map((count, i) => count > counts[0][i]);
      assert.ok(grew[0] && grew[1] && (grew[2] || awaited === 'callback'), `${awaited}: ${inspect(counts)}`);
    }
  },

  async wrongArguments() {
    const queue = client.queue('unused');
    const wrongTypes = [
      () => client.lock('a', { tll: 1000 }),
      () => client.lock('a', { signal: new AbortController() }),
      () => client.withLock('a', {}),
      () => client.semaphore('a', {}),
      () => client.cache.set('a', null),
      () => client.cache.set('a', 1, { fence: 7 }),
      () => client.command(['client', 'reply', 'off']),
      () => queue.publish({ to: 'ann' }),
      () => queue.publish({ json: 1, delay: 5 }),
      () => queue.publishBatch([...times(1000, String), undefined]),
      () => queue.redrive([]),
      () => queue.work(() => {}, { isolate: 'no' }),
      () => queue.schedule('a', { cron: '@daily', every: 1000 }),
    ];
    await assert.rejects(client.queue('jobs').discardDeadLetters(undefined, { group: 'g' }), TypeError);
    for (const call of wrongTypes) await assert.rejects(call(), TypeError);
    await assert.rejects(client.lock('a', { ttl: 30 }), RangeError);
    await assert.rejects(queue.work(() => {}, { concurrency: NaN }), RangeError);
    await assert.rejects(queue.publishBatch(['small', Buffer.alloc(2 << 20)]), RangeError);
    for (const tz of ['Mars/Base', 'Europe/berlin', '+01:00']) await assert.rejects(queue.schedule('a', { cron: '@daily', tz }), RangeError);
    await assert.rejects(client.command(['QUEUE.INFO', 'unused']), { code: 'NOTOPIC' });
    for (const url of ['redis://:secret', 'redis://:secret,x@localhost', 'redis://:secret%@localhost', `redis://ann:secret@${address}`]) {
      await assert.rejects(connect(url), (error) => !inspect(error).includes('secret'));
    }
  },

  async hungNameServer() {
    let lookups = 0;
    dns.lookup = async () => (++lookups <= 2 ? [{ address: '127.0.0.1' }] : new Promise(() => {}));
    const clients = await Promise.all(times(2, (i) => connect(`n${i}.test:${port}`)));
    jump(LONG, LONG);
    await Promise.all(times(20, (i) => clients[i % 2].cache.set(`name${i}`, i)));
    assert.equal(lookups, 3);
    await Promise.all(clients.map((other) => other.close()));
  },

  async tlsNames() {
    await (await connect(address, { tlsServerName: 'n1' })).close();
    await assert.rejects(connect(address, { tlsServerName: 'other.test' }), DeniedError);
    delete process.env.SYNAXIS_TLS_CA;
    await assert.rejects(connect(address, { tlsServerName: 'n1' }), DeniedError);
  },

  async schedules() {
    const { offsetsAround } = require(`${folder}/dist/time_zone.js`);
    const [winter, summer] = [-210 * 60_000, -150 * 60_000];
    assert.deepEqual(offsetsAround('America/St_Johns', Date.parse('2022-01-15')).slice(0, 5),
      [winter, Date.parse('2021-03-14T05:30Z'), summer, Date.parse('2021-11-07T04:30Z'), winter]);
    const zones = client.queue('zones');
    for (const tz of ['BST', 'Ist', 'SystemV/EST5']) await assert.rejects(zones.schedule(tz, { cron: '@daily', tz }), RangeError);
    const other = await zones.schedule('other', { every: 100 });
    for (const tz of ['JST', 'US/Eastern', 'Asia/Calcutta']) await (await zones.schedule(tz, { cron: '@daily', tz })).stop();
    const stored = await zones.schedules();
    assert.deepEqual(stored.map(({ tz }) => tz), ['UTC', 'Asia/Tokyo', 'America/New_York', 'Asia/Kolkata']);
    await until(async () => (await zones.schedules())[0].last > stored[0].last);
    await other.stop();
    for (const queue of given.map((topic) => client.queue(topic))) {
      await queue.schedule('daily', { cron: '0 6 * * *', tz: 'Asia/Kolkata' });
      await until(async () => (await queue.schedules())[0].next);
      assert.match((await queue.schedules())[0].next.toISOString(), /T00:30:00/);
    }
  },
};

await cases[chosen](...given);
await client.close();
console.log('done');
