/**
 * Measures one round of cache hits or of writes on one system, and prints its figures as JSON.
 *
 * Usage: node_client.mjs TASK PORT,... DATABASE SECONDS
 *
 * The tasks "plain" and "copies" read at the first port with ioredis, and write at the second. "copies" also asks the
 * gateway whether the reads hit. "tracking" reads through node-redis' client-side cache instead. "writes" writes at the
 * first port, while the other gateways hold copies if the database allows it.
 */
import { createRequire } from 'node:module';
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';

/** @typedef {{ call(command: string): Promise<(string | number)[]> }} Gateway */

const load = createRequire(new URL('../../tests/programs/', import.meta.url));
const { Redis } = load('ioredis');
const task = process.argv[2];
const ports = process.argv[3].split(',').map(Number);
const [db, seconds] = process.argv.slice(4).map(Number);
const clients = ports.map((port) => new Redis({ host: '127.0.0.1', port, db }));
const OLD = 'o'.repeat(32);
const NEW = 'n'.repeat(32);
const CALLERS = [1, 50];
const HIT_KEYS = 1000;
const STALE_CHECKS = 200;
/** A gateway gets no copies in its first second in a Raft group, and none of a key that was written in the last second. */
const COPIES_WARM_UP_S = 3;

/** @type {(prefix: string, count: number) => string[]} */
const keysOf = (prefix, count) => Array.from({ length: count }, (_, number) => `${prefix}:${number}`);

/**
 * Repeats an operation until it has begun `count` times or `duration` seconds have passed, and returns its rate.
 * @param {{ callers: number, duration?: number, count?: number }} limits
 * @param {(number: number) => Promise<unknown>} operation
 */
async function rate({ callers, duration = Infinity, count = Infinity }, operation) {
  const began = performance.now();
  let begun = 0;
  await Promise.all(Array.from({ length: callers }, async () => {
    while (begun < count && performance.now() - began < duration * 1000) await operation(begun++);
  }));
  return begun * 1000 / (performance.now() - began);
}

/**
 * Returns the sum of a counter of CACHE.STATS.
 * @param {Gateway[]} gateways
 * @param {string} name
 */
async function counter(gateways, name) {
  const replies = await Promise.all(gateways.map((gateway) => gateway.call('CACHE.STATS')));
  return replies.reduce((sum, reply) => sum + Number(reply[reply.indexOf(name) + 1]), 0);
}

async function measureHits() {
  const socket = { host: '127.0.0.1', port: ports[0] };
  const reader = task === 'tracking'
    ? await load('redis').createClient({ socket, database: db, RESP: 3, clientSideCache: {} }).connect()
    : clients[0];
  const writer = clients[1];
  const keys = keysOf('hit', HIT_KEYS);
  const hits = async () => task === 'copies' ? counter([reader], 'hits') : 0;

  /** @param {string} key It is read until the reader has its value, and until that is a hit if there are copies. */
  async function waitUntilCached(key) {
    for (const deadline = performance.now() + 10_000; performance.now() < deadline;) {
      const before = await hits();
      if (await reader.get(key) === OLD && (task !== 'copies' || await hits() > before)) return;
    }
    throw new Error(`the reader does not cache ${key}`);
  }

  let reads = 0;
  /** @param {number} number */
  async function read(number) {
    reads++;
    if (await reader.get(keys[number % HIT_KEYS]) !== OLD) throw new Error('the cache has lost a value');
  }

  await writer.mset(keys.flatMap((key) => [key, OLD]));
  await waitUntilCached(keys[0]);
  await rate({ callers: 50, duration: task === 'copies' ? COPIES_WARM_UP_S : 1 }, read);

  /** @type {Record<string, number>} */
  const result = { stale: 0, checked: STALE_CHECKS };
  const [readsBefore, hitsBefore] = [reads, await hits()];
  for (const callers of CALLERS) result[`rate_${callers}`] = await rate({ callers, duration: seconds }, read);
  if (task === 'copies') result.hit_share = (await hits() - hitsBefore) / (reads - readsBefore);

  for (const key of keys.slice(0, STALE_CHECKS)) {
    await waitUntilCached(key);
    await writer.set(key, NEW);
    if (await reader.get(key) !== NEW) result.stale++;
  }
  return result;
}

async function measureWrites() {
  const [writer, ...holders] = clients;
  // A key is written only once, because that ends its copies. These counts take about `seconds`.
  const loads = CALLERS.flatMap((callers) => ['other', 'held'].map((kind) =>
    ({ callers, kind, keys: keysOf(`${kind}-${callers}`, 180 * callers * seconds) })));
  for (const { keys } of loads) await Promise.all(keys.map((key) => writer.set(key, OLD)));

  // A gateway renews its lease only while it has readers.
  setInterval(() => holders.forEach((holder) => holder.get('held-1:0')), 20);
  await rate({ callers: 50, duration: 1 }, (number) => writer.set(`warm-up:${number % HIT_KEYS}`, NEW));
  await sleep((COPIES_WARM_UP_S - 1) * 1000);
  for (const { keys } of loads.filter(({ kind }) => kind === 'held')) {
    for (const holder of holders) await rate({ callers: 200, count: keys.length }, (number) => holder.get(keys[number]));
  }

  /** @type {Record<string, number>} */
  const result = {};
  for (const { callers, kind, keys } of loads) {
    const before = await counter(holders, 'invalidated');
    result[`rate_${kind}_${callers}`] = await rate({ callers, count: keys.length }, (number) => writer.set(keys[number], NEW));
    result[`invalidated_${kind}_${callers}`] = (await counter(holders, 'invalidated') - before) / keys.length;
  }
  return result;
}

const result = await (task === 'writes' ? measureWrites() : measureHits());
process.stdout.write(JSON.stringify(result), () => process.exit(0));
