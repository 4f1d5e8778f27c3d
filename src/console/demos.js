/**
 * Runs short demos for the Protocol tab. Each sends a few requests on names that start with "demo-". The lock demos
 * release their locks; the demo topic and key remain.
 */
import { on } from './actions.js';
import { notify } from './dialogs.js';
import { problemOf, send } from './request.js';
import { openTab } from './tabs.js';

/** @typedef {Record<string, unknown>} Body */

/**
 * @param {string} path
 * @param {Body} body
 */
const post = (path, body) => send({ method: 'POST', path, body });

/**
 * Requests an exclusive lock for 30 seconds, waiting up to `wait` seconds for it.
 * @param {string} resource
 * @param {string} owner
 * @param {number} wait
 */
const acquire = (resource, owner, wait) => post('/lock/acquire', { resource_id: resource, lock_type: 'exclusive', client_id: owner, ttl: 30, timeout: wait });

/** @param {import('./types').Answer} grant */
const release = ({ ok, body }) => (ok ? post('/lock/release', { lock_id: body.lock_id }) : null);

/** @param {number} ms */
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Polls until the lock has a waiter (100 times at most), because the demos depend on the order of their requests.
 * @param {string} resource
 */
async function untilContended(resource) {
  for (let tries = 0; tries < 100; tries += 1) {
    const { body } = await send({ method: 'GET', path: `/lock?resource_id=${encodeURIComponent(resource)}` });
    if (Number(body.queue_length) > 0) {
      return;
    }
    await pause(50);
  }
}

async function handover() {
  const first = await acquire('demo-report', 'demo-ann', 5);
  const second = acquire('demo-report', 'demo-ben', 20);
  await untilContended('demo-report');
  await pause(1500);
  await release(first);
  await pause(1500);
  await release(await second);
  return first.ok ? 'demo-ben waited for demo-report, and acquired it when demo-ann released it.' : problemOf(first);
}

async function deadlock() {
  const [a, b] = [await acquire('demo-a', 'demo-ann', 5), await acquire('demo-b', 'demo-ben', 5)];
  const waits = acquire('demo-b', 'demo-ann', 20);
  await untilContended('demo-b');
  await pause(1500);
  const refused = await acquire('demo-a', 'demo-ben', 20);
  await pause(3000);
  await release(b);
  await release(await waits);
  await release(a);
  return refused.body.code === 'DEADLOCK' ? 'The request of demo-ben would have caused a deadlock with demo-ann, and was refused.' : problemOf(refused);
}

async function dead() {
  const sent = await post('/publish', { topic: 'demo-mail', payload: 'to nowhere' });
  const { body } = await post('/consume', { topic: 'demo-mail', consumer_group: 'senders', consumer_id: 's1', timeout: 5 });
  const [message] = /** @type {Body[]} */ (body.messages ?? []);
  const done = message ? await post('/nack', { topic: 'demo-mail', consumer_group: 'senders', receipt: message.receipt, mode: 'fatal', reason: 'no such address' }) : sent;
  return done.ok ? 'A message in demo-mail became a dead letter. The Queues tab shows it with its reason.' : problemOf(done);
}

async function copies() {
  const key = 'demo-price';
  let answer = await post('/cache', { key, value: '10' });
  for (const value of ['11', '12']) {
    await pause(1200);
    await send({ method: 'GET', path: `/cache?key=${key}` });
    await pause(1200);
    answer = await post('/cache', { key, value });
  }
  return answer.ok ? 'demo-price was alternately written and read.' : problemOf(answer);
}

/**
 * The demos by name. Each resolves to the message that reports its outcome.
 * @type {Record<string, () => Promise<string>>}
 */
const demos = { handover, deadlock, dead, copies };
let running = false;

on('scene', (name) => {
  if (running) {
    notify('The previous demonstration is still running.', true);
    return;
  }
  running = true;
  if (openTab() !== 'protocol') {
    notify('Watch it on the Protocol tab.');
  }
  demos[String(name)]().then(notify).finally(() => {
    running = false;
  });
});
