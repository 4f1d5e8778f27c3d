/* Takes the screenshots for docs/console.md on a cluster with simulated clients. tools/docs/screenshots.sh runs it. */
import { createConnection } from 'node:net';
import path from 'node:path';
import process from 'node:process';
import { range, store } from './browse_helpers.mjs';
import { later, nodes, open, redis, test, until } from './browser.mjs';

const folder = process.argv[2];
const [one, two, three] = nodes;
const pick = (list) => list[Math.floor(Math.random() * list.length)];

/** Opens a connection, and returns a function that sends an inline command and ignores the reply. */
function client(node) {
  const socket = createConnection(node.resp, '127.0.0.1');
  socket.on('data', () => {}).on('error', () => {});
  return (...words) => socket.write(`${words.join(' ')}\r\n`);
}

/** Simulates the traffic of a small shop, at a few dozen requests per second. */
function work() {
  const clients = nodes.map(client);
  let turn = 0;
  setInterval(() => {
    turn += 1;
    const key = `item:${turn % 40}`;
    pick(clients)('GET', key);
    pick(clients)('GET', `item:${Math.floor(Math.random() * 40)}`);
    if (turn % 4 === 0) {
      pick(clients)('SET', key, String(turn));
      clients[0]('QUEUE.PUBLISH', pick(['mail', 'invoices']), `order-${turn}`, 'KEY', `customer-${turn % 9}`);
    }
  }, 40);
  consume(one, 'mail', 'senders', 'python:mailer@web-1/4127/a', 100);
  consume(one, 'mail', 'senders', 'python:mailer@web-1/4127/b', 250);
  consume(two, 'mail', 'senders', 'node:mailer@web-2/981/a', 250);
  consume(three, 'invoices', 'accounting', 'a1', 450);
}

/** Consumes messages one at a time, and acknowledges each after `ms` milliseconds. */
function consume(node, topic, group, consumer, ms) {
  const socket = createConnection(node.resp, '127.0.0.1');
  const next = () => socket.write(`QUEUE.CONSUME ${topic} GROUP ${group} CONSUMER ${consumer} BLOCK 5000 SHARED\r\n`);
  socket.on('error', () => {}).on('data', (answer) => {
    const receipt = String(answer).trimEnd().split('\r\n').at(-1);
    if (String(answer).startsWith('*') && receipt.length > 5) {
      setTimeout(() => socket.write(`QUEUE.ACK ${topic} GROUP ${group} ${receipt}\r\n`), ms);
    } else {
      next();
    }
  });
  next();
}

/** Stores the keys that the job queue libraries would, and some sessions. */
async function fillJobs() {
  const ids = (length) => range(length, (number) => `job-${number}`);
  const scored = (members) => members.flatMap((member) => [1, member]);
  const task = JSON.stringify({ properties: { delivery_info: { exchange: '', routing_key: 'reports' }, delivery_tag: 'tag' } });
  const sidekiq = (length) => ids(length).map((jid) => JSON.stringify({ queue: 'billing', jid }));
  await store(one, [
    ['SELECT', 2],
    ['HSET', 'bull:thumbnails:meta', 'opts.maxLenEvents', 10000],
    ['RPUSH', 'bull:thumbnails:wait', ...ids(128)],
    ['RPUSH', 'bull:thumbnails:active', ...ids(4)],
    ['ZADD', 'bull:thumbnails:failed', ...scored(ids(3))],
    ['HSET', 'bull:webhooks:meta', 'opts.maxLenEvents', 10000, 'paused', 1],
    ['RPUSH', 'bull:webhooks:wait', ...ids(17)],
    ['ZADD', 'bull:webhooks:delayed', ...scored(ids(6))],
    ['SELECT', 3],
    ['RPUSH', 'reports', ...range(500, () => task)],
    ['HSET', 'unacked', ...ids(8).flatMap((tag) => [tag, `[${task}, "", "reports"]`])],
    ['RPUSH', 'rq:queue:imports', ...ids(12)],
    ['ZADD', 'rq:wip:imports', ...scored(ids(1))],
    ['RPUSH', 'queue:billing', ...sidekiq(41)],
    ['ZADD', 'retry', ...scored(sidekiq(2))],
    ['SELECT', 4],
    ...range(20000, (number) => ['SET', `session:${number}`, 'x'.repeat(1000), 'EX', 3600]),
  ]);
}

/** Creates a limit, two schedules of which one is overdue, and some quiet topics. */
async function fillTopics() {
  const hour = Math.floor(Date.now() / 3600000) * 3600000;
  const schedule = (rule, payload, next) => JSON.stringify({ ...rule, tz: 'Europe/Berlin', payload, last_ms: next - 3600000, next_ms: next });
  await store(one, [
    ['QUEUE.LIMIT', 'mail', 'GROUP', 'senders', 'CONCURRENCY', 4, 'RATE', 600, 60000],
    ['QUEUE.CREATE', 'mail:schedules{mail}', 'PARTITIONS', 1],
    ...range(340, (number) => ['QUEUE.PUBLISH', 'reminders', number, 'DELAY', 86400000]),
    ...range(1250, (number) => ['QUEUE.PUBLISH', 'exports', number]),
    ...range(75, (number) => ['XADD', 'audit', '*', 'order', number]),
  ]);
  await store(one, ['reminders', 'exports'].map((topic) => ['QUEUE.SEEK', topic, 'GROUP', 'workers', 'BEGIN']));
  await redis(one, 'QUEUE.PAUSE', 'exports', 'GROUP', 'workers');
  await redis(one, 'XADD', 'mail:schedules{mail}', '*', '', '{"format":1}', 'digest', schedule({ cron: '0 * * * *', skip_overlap: true }, 'send digests', hour + 3600000), 'bounces', schedule({ every_ms: 3600000 }, 'check bounces', hour - 7200000));
}

/** Runs some tasks as the libraries would: two have succeeded, one has failed, one is running, and two wait for a retry. */
async function fillTasks() {
  const group = ['tasks', 'GROUP', 'tasks'];
  const succeed = (result) => ['QUEUE.ACK', 'RESULT', JSON.stringify(result), 'TYPE', 'json'];
  const jobs = [
    ['resize', ['photos/1042.png', 800], succeed({ url: 'https://cdn.example/1042-800.png', bytes: 48211 })],
    ['charge', [1057], ['QUEUE.NACK', 'FATAL', 'REASON', 'CardDeclined: the card has expired\n    at charge (shop/billing.py:52)']],
    ['export_orders', ['2026-11'], succeed({ rows: 18250 })],
    ['export_orders', ['2026-12'], ['QUEUE.EXTEND', 600000, 'PROGRESS', '{"done":13400,"total":21000}']],
    ...[1042, 1043].map((order) => ['notify', [order], ['QUEUE.NACK', 'DELAY', '900000', 'REASON', 'TimeoutError: smtp.example did not answer in 10 s']]),
  ];
  await redis(one, 'QUEUE.CREATE', 'tasks', 'PARTITIONS', '1', 'VISIBILITY', '600000');
  for (const [task, args, [ending, ...options]] of jobs) {
    await redis(one, 'QUEUE.PUBLISH', 'tasks', JSON.stringify({ args }), 'HEADER', 'task', task, 'OUTCOME', '3600000');
    const message = await redis(one, 'QUEUE.CONSUME', ...group, 'CONSUMER', 'python:worker@jobs-1/311/a', 'BLOCK', '5000', 'SHARED');
    await store(one, [[ending, ...group, /^receipt\n(.*)/m.exec(message)[1], ...options]]);
  }
}

async function fill() {
  await fillTopics();
  await fillTasks();
  await fillJobs();
  await redis(one, 'LOCK.ACQUIRE', 'nightly-report', 'EXCLUSIVE', 'OWNER', 'worker-3', 'TTL', '900000');
  await redis(one, 'LOCK.ACQUIRE', 'prices', 'EXCLUSIVE', 'OWNER', 'importer', 'TTL', '600000');
  await redis(two, 'LOCK.ACQUIRE', 'warehouse', 'SHARED', 'OWNER', 'shop-1', 'TTL', '900000');
  await redis(two, 'LOCK.ACQUIRE', 'warehouse', 'SHARED', 'OWNER', 'shop-2', 'TTL', '900000');
  later(two, 'LOCK.ACQUIRE', 'prices', 'EXCLUSIVE', 'OWNER', 'worker-3', 'WAIT', '600000');
  later(three, 'LOCK.ACQUIRE', 'nightly-report', 'EXCLUSIVE', 'OWNER', 'worker-1', 'WAIT', '600000');
  later(one, 'LOCK.ACQUIRE', 'warehouse', 'EXCLUSIVE', 'OWNER', 'stocktaking', 'WAIT', '600000');
  await until('a queue', async () => /worker-1/.test(await redis(one, 'LOCK.WAITGRAPH')));
  later(three, 'LOCK.ACQUIRE', 'nightly-report', 'EXCLUSIVE', 'OWNER', 'worker-2', 'WAIT', '600000');
  const trace = '\n    at resolve (shop/smtp.py:88)\n    at send_receipt (shop/mailer.py:31)';
  for (const [address, reason] of [['{"to": "ann@example", "order": 1042}', `LookupError: no such address${trace}`], ['{"to": "bob@example.com", "order": 1057}', 'mailbox full']]) {
    await redis(one, 'QUEUE.PUBLISH', 'mail', address, 'HEADER', 'template', 'receipt');
    const message = await redis(one, 'QUEUE.CONSUME', 'mail', 'GROUP', 'senders', 'CONSUMER', 'python:mailer@web-1/4127/a', 'BLOCK', '5000', 'SHARED');
    await redis(one, 'QUEUE.NACK', 'mail', 'GROUP', 'senders', message.split('\n').at(-1), 'FATAL', 'REASON', reason);
  }
}

const picture = (page, name) => page.screenshot({ path: path.join(folder, `console-${name}.png`) });

async function wide(colorScheme, tabs) {
  const { page } = await open(one, { colorScheme, viewport: { width: 1180, height: 700 } });
  await page.waitForTimeout(40000); // Let the charts collect data.
  for (const tab of tabs) {
    await page.getByRole('tab', { name: tab }).click();
    await page.waitForTimeout(1200);
    if (tab === 'Locks') {
      // This closes a deadlock: the holder of nightly-report already waits for the importer.
      await later(two, 'LOCK.ACQUIRE', 'nightly-report', 'EXCLUSIVE', 'OWNER', 'importer', 'WAIT', '60000');
      await page.getByText('Deadlock refused').waitFor();
    }
    if (tab === 'Charts') {
      await page.getByRole('group', { name: 'Dashboard' }).getByRole('button', { name: 'Cache' }).click();
      await page.getByText('Hits and misses').waitFor();
    }
    if (tab === 'Queues') {
      await page.setViewportSize({ width: 1180, height: 1060 });
    }
    if (tab === 'Protocol') {
      await page.getByRole('button', { name: 'Pause' }).click();
      await page.mouse.move(0, 0);
      await until('an invalidation', async () => {
        await page.keyboard.press('.');
        return (await page.locator('.events li', { hasText: 'invalidates' }).count()) > 3 && /invalidates/.test(await page.locator('.caption').innerText()) && (await page.locator('.flight line').count()) > 0;
      });
      await page.evaluate(() => document.activeElement.blur());
      await page.waitForTimeout(350); // Catch the message in the middle of its animation.
    }
    await picture(page, `${tab.toLowerCase()}-${colorScheme}`);
  }
}

async function topicPage(name, options) {
  const { page, context } = await open(one, { hash: '#queues/mail', ...options });
  await Promise.all(['no such address', 'overdue by', 'PID 981'].map((text) => page.getByText(text).waitFor()));
  await picture(page, name);
  await context.close();
}

async function tasks() {
  await redis(one, 'QUEUE.JOIN', 'tasks', 'GROUP', 'tasks', 'CONSUMER', 'python:worker@jobs-1/311/a', 'SHARED', 'TTL', '600000');
  const { page, context } = await open(one, { hash: '#queues/tasks', colorScheme: 'light', viewport: { width: 1180, height: 1010 } });
  await page.getByRole('button', { name: 'Ended' }).click();
  await Promise.all(['18250', 'PID 311'].map((text) => page.getByText(text).waitFor()));
  await picture(page, 'tasks-light');
  await context.close();
}

async function phone() {
  const { page } = await open(one, { hash: '#locks', viewport: { width: 360, height: 720 }, deviceScaleFactor: 1 });
  await page.locator('svg.waits').waitFor();
  await picture(page, 'phone-locks');
  await page.keyboard.press('t');
  await page.waitForTimeout(300);
  await picture(page, 'phone-try');
}

await test(async () => {
  await fill();
  work();
  await Promise.all([wide('light', ['Cluster', 'Cache', 'Queues']), wide('dark', ['Locks', 'Charts', 'Protocol'])]);
  await topicPage('topic-dark', { colorScheme: 'dark', viewport: { width: 1180, height: 1130 } });
  await topicPage('phone-topic', { viewport: { width: 360, height: 720 } });
  await tasks();
  await phone();
});
