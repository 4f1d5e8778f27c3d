// An Express application whose requests take turns under one lock. test_web_applications.py describes its routes.
import express from 'express';
import { connect } from 'synaxis';

const client = await connect(process.env.SYNAXIS_NODES, { timeout: 100_000 });

function turn(signal) {
  return client.withLock('turn', { ttl: 3_600_000, signal }, async (lock) => {
    console.log(`enter ${lock.token}`);
    await client.cache.get('price');
    console.log(`leave ${lock.token}`);
    return String(lock.token);
  });
}

const app = express();
app.get('/turn', async (request, response) => response.send(await turn()));
app.get('/impatient', async (request, response) => {
  const signal = AbortSignal.timeout(500);
  try {
    response.send(await turn(signal));
  } catch (error) {
    if (error !== signal.reason) throw error;
    response.status(504).end();
  }
});
app.listen(Number(process.argv[2]), '127.0.0.1');
