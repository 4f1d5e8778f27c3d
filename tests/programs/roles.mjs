// Connects with ioredis and node-redis as a restricted user, and runs one command alone and in a transaction.
// Arguments: the URL with the user and its password, then the command.
import assert from 'node:assert/strict';
import Redis from 'ioredis';
import { createClient } from 'redis';

const [url, ...command] = process.argv.slice(2);

function fail(error) {
  console.error(error);
  process.exit(1);
}
console.warn = fail; // ioredis only warns when its ready check is refused.

const io = new Redis(url, { connectionName: 'roles' }).on('error', fail);
assert.equal(await io.ping(), 'PONG');
await io.call(...command);
assert.equal((await io.multi().call(...command).exec())[0][0], null);
await io.quit();

for (const RESP of [2, 3]) {
  const client = await createClient({ url, RESP, name: 'roles' }).on('error', fail).connect();
  assert.equal(await client.ping(), 'PONG');
  await client.sendCommand(command);
  assert.equal((await client.multi().addCommand(command).exec()).length, 1);
  await client.quit();
}
console.log('ok');
