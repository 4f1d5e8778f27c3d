// Uses express-rate-limit with rate-limit-redis (npm) and node-redis. Two servers share a limit of three requests per
// visitor, which resets when the window ends.
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import { RedisStore } from 'rate-limit-redis';
import { createClient } from 'redis';
import { own, repeat, url } from './repeat.mjs';

const client = createClient({ url });
client.on('error', () => {});
await client.connect();

function limiter(prefix, windowMs) {
  return rateLimit({
    windowMs,
    limit: 3,
    standardHeaders: true,
    legacyHeaders: false,
    keyGenerator: (request) => request.get('visitor'),
    store: new RedisStore({ prefix, sendCommand: (...args) => client.sendCommand(args) }),
  });
}

async function serve() {
  const app = express();
  app.use('/long', limiter('long:', 600_000));
  app.use('/short', limiter('short:', 300));
  app.use((request, response) => response.send('come in'));
  app.use((error, request, response, next) => (response.headersSent ? next(error) : response.status(503).send(error.message)));
  const server = app.listen(0, '127.0.0.1');
  await new Promise((resolve) => { server.on('listening', resolve); });
  return `http://127.0.0.1:${server.address().port}`;
}

const servers = [await serve(), await serve()];

/** Makes `count` requests, alternating between the servers. Returns [status, remaining requests] for each. */
async function visits(path, visitor, count) {
  const seen = [];
  for (let i = 0; i < count; i++) {
    const response = await fetch(servers[i % 2] + path, { headers: { visitor } });
    if (response.status === 503) throw new Error(await response.text());
    seen.push([response.status, Number(response.headers.get('ratelimit-remaining'))]);
  }
  return seen;
}

const refused = [429, 0];
const threeTimes = [[200, 2], [200, 1], [200, 0], refused, refused];
assert.deepEqual(await visits('/long', own, 5), threeTimes);

await repeat(async (name) => {
  assert.deepEqual(await visits('/long', name, 5), threeTimes);
  assert.deepEqual(await visits('/long', own, 1), [refused]);
  await visits('/short', name, 3);
  while ((await visits('/short', name, 1))[0][0] === 429) await pause(20);
  return 'three visits of five, again after the window, counts kept';
});
