// Usage: node databases.mjs PORT
// Uses several databases through ioredis and node-redis, and prints the results as JSON. The program is not specific to
// Synaxis. test_databases.py runs it against Redis and a cluster, and compares the output.
import Redis from 'ioredis5';
import { createClient } from 'redis5';

const port = Number(process.argv[2]);
const said = {};
const one = new Redis({ port, host: '127.0.0.1', db: 3 });
const other = await createClient({ url: `redis://127.0.0.1:${port}/4` }).connect();
said.apart = [await one.set('name', 'three'), await other.set('name', 'four'), await one.get('name'), await other.get('name')];
said.multi = await one.multi().set('a', 1).incr('b').mget('a', 'b', 'name').exec();
said.moved = [await one.select(4), await one.get('name'), await one.select(3), await one.get('name')];
said.node = await other.multi().set('x', '1').incr('x').rename('x', 'y').get('y').exec();
said.keys = [(await one.keys('*')).sort(), (await other.keys('*')).sort(), await other.dbSize()];
said.flushed = [await other.flushDb(), await other.dbSize(), await one.dbsize()];
one.disconnect();
other.destroy();
console.log(JSON.stringify(said));
