// Usage: node transactions.mjs DRIVER PORT [CA]
// Runs transactions through ioredis or node-redis, and prints the results as JSON. The program is not specific to
// Synaxis. test_transactions_drivers.py runs it against Redis and a cluster, and compares the output.
import { readFileSync } from 'node:fs';

const [driver, port] = [process.argv[2], Number(process.argv[3])];
const tls = process.argv[4] && { ca: readFileSync(process.argv[4]) };
const said = {};

async function withIoredis() {
  const { default: Redis } = await import(driver);
  const redis = new Redis({ port, host: '127.0.0.1', tls });
  said.multi = await redis.multi().set('{a}x', 1).incr('{a}x').get('{a}x').exec();
  said.errors = (await redis.multi().set('{a}w', 'x').incr('{a}w').get('{a}w').exec()).map(([error, reply]) => [error && error.message, reply]);
  said.apart = [await redis.multi({ pipeline: false }), await redis.set('{a}y', 2), await redis.get('{a}y'), await redis.exec()];
  const other = redis.duplicate();
  said.watched = [await redis.watch('{a}x'), await other.set('{a}x', 7), await redis.multi().set('{a}x', 'lost').exec(), await redis.get('{a}x')];
  said.unwatched = [await redis.watch('{a}x'), await redis.unwatch(), await other.set('{a}x', 8), await redis.multi().incr('{a}x').exec()];
  other.disconnect();
  redis.disconnect();
}

async function withNodeRedis() {
  const { createClient } = await import(driver);
  const redis = await createClient({ socket: { port, host: '127.0.0.1', tls: Boolean(tls), ...tls } }).connect();
  const other = await redis.duplicate().connect();
  said.multi = await redis.multi().set('{a}x', '1').incr('{a}x').get('{a}x').mGet(['{a}x', '{a}none']).exec();
  said.errors = await redis.multi().set('{a}w', 'x').incr('{a}w').exec().catch((error) => [error.constructor.name, error.errorIndexes]);
  await redis.watch('{a}x');
  await other.set('{a}x', '7');
  said.watched = [await redis.multi().set('{a}x', 'lost').exec().catch((error) => error.constructor.name), await redis.get('{a}x')];
  said.pipeline = await redis.multi().incr('{a}x').get('{a}x').execAsPipeline();
  redis.destroy();
  other.destroy();
}

await (driver.startsWith('ioredis') ? withIoredis() : withNodeRedis());
console.log(JSON.stringify(said));
