/* The table of topics and the page of one topic, for a user who is confined to database 3 and to some names. */
import assert from 'node:assert/strict';
import { connect, enter, expectRows, press, range, store } from './browse_helpers.mjs';
import { logIn, nodes, open, redis, test, until } from './browser.mjs';

const [one] = nodes;
const GROUP = ['mail', 'GROUP', 'workers'];
const PROCESS = 'python:mailer@web-1/41';
const inDatabase = (...words) => redis(one, '-n', '3', ...words);
const { page, errors } = await open(one, { hash: '#queues', sentence: '#login' });
const cards = page.locator('.messages > li');
const names = (rows) => rows.map(([name]) => name);

/** Publishes a message and takes it. With `failure`, which holds options of QUEUE.NACK, it also rejects it. */
async function deliver(payload, ...failure) {
  await inDatabase('QUEUE.PUBLISH', 'mail', payload, 'KEY', payload, 'HEADER', 'trace', `of-${payload}`);
  const message = await inDatabase('QUEUE.CONSUME', ...GROUP, 'CONSUMER', `${PROCESS}/a`, 'BLOCK', '0', 'SHARED');
  assert(!failure.length || (await inDatabase('QUEUE.NACK', ...GROUP, message.split('\n').at(-1), ...failure)) === '1');
}

const schedule = (inMs) => JSON.stringify({ every_ms: 90000, cron: '', tz: 'UTC', payload: 'tick', next_ms: Date.now() + inMs });

async function fill() {
  await store(one, [
    ['ACL', 'SETUSER', 'ann', 'on', '>pw', '~mail*', '+@all', 'db=3'],
    ['QUEUE.CREATE', 'foreign'],
    ['SELECT', 3],
    ['QUEUE.CREATE', 'mail', 'PARTITIONS', 1, 'ORDERED', 'key', 'VISIBILITY', 600000],
    ['QUEUE.CREATE', 'mail:schedules{mail}', 'PARTITIONS', 1],
    ['QUEUE.CREATE', 'payroll:schedules', 'PARTITIONS', 1],
  ]);
  await inDatabase('XADD', 'mail:schedules{mail}', '*', '', '{"format":1}', 'punctual', schedule(3600000), 'late', schedule(-3 * 3600000));
  await deliver('broken', 'FATAL', 'REASON', 'KeyError: to\n    at send (mailer.py:7)');
  await deliver('running');
  await inDatabase('QUEUE.PUBLISH', 'mail', 'second', 'KEY', 'running');
  await deliver('flaky', 'DELAY', '3600000');
  await store(one, [['SELECT', 3], ...range(21, () => ['QUEUE.PUBLISH', 'mail', 'tomorrow', 'DELAY', 86400000]), ...range(25, () => ['QUEUE.PUBLISH', 'mail', 'waiting']), ['QUEUE.LIMIT', ...GROUP, 'CONCURRENCY', 1, 'RATE', 100, 60000]]);
  connect(one, ['AUTH', 'secret'], ['SELECT', 3], ...[`${PROCESS}/a`, `${PROCESS}/b`, 'plain'].map((name) => ['QUEUE.JOIN', ...GROUP, 'CONSUMER', name, 'SHARED']));
}

async function expectCards(length, pattern) {
  await until(`${length} messages like ${pattern}`, async () => {
    const texts = await cards.allTextContents();
    return texts.length === length && texts.every((text) => pattern.test(text));
  });
}

async function listsAndSections() {
  await expectRows(page, 'Topics', ['{db#3}mail', '{db#3}payroll:schedules'], names);
  await page.locator('.figures > div', { hasText: /^messages waiting25$/ }).waitFor();
  await page.getByRole('link', { name: 'payroll' }).click();
  await page.getByText('No permission to read the topic.').waitFor();
  await page.evaluate(() => (location.hash = `queues/${encodeURIComponent('{db#3}mail:schedules{mail}')}`));
  await page.getByText('This stores the schedules').waitFor();
  assert.equal(await page.locator('#panel .danger').count(), 0);
  await page.getByRole('link', { name: '{db#3}mail' }).click();
  await expectRows(page, 'Consumer groups', ['1 at once, 100 per 1 min, burst 1 reached'], (rows) => rows.map((row) => row[7]));
  await expectRows(page, 'Workers', [['plain', '1'], ['python:mailer@web-1, PID 41', '2']], (rows) => rows.map((row) => row.slice(0, 2)));
  await expectRows(page, 'Schedules', [['late', 'every 90 s', ' overdue by 3 h'], ['punctual', 'every 90 s', '']], (rows) => rows.map(([name, rule, , next]) => [name, rule, next.slice(19)]));
}

async function states() {
  await expectCards(1, /traceof-broken.*KeyError: toat send \(mailer.py:7\)/);
  for (const [button, length, pattern] of [
    ['Delayed 21', 20, /Due.*in 24 h.*tomorrow/],
    ['Next messages', 1, /mail:0:24.*tomorrow/],
    ['Ready 25', 20, /waiting/],
    ['Next messages', 5, /waiting/],
    ['Blocked 1', 1, /second/],
    ['Retrying 1', 1, /delivered 1 time.*Due.*flaky/],
    ['In flight 1', 1, /Runningfor .*Times out.*web-1.*running/],
  ]) {
    await press(page, button);
    await expectCards(length, pattern);
  }
  await press(page, 'Stop mail:0:1');
  await press(page, 'Stop job');
  await page.getByText('There are no messages in this state.').waitFor();
  await enter(page, 'Message ID', 'mail:0:1');
  await expectCards(1, /finished.*not stored/);
  await enter(page, 'Message ID', 'mail:0:0');
  await press(page, 'Retry mail:0:0');
  await expectCards(1, /ready.*broken/);
  await press(page, 'Ready 27');
  await until('the redriven message among the ready ones', async () => (await cards.count()) === 20 && /broken/.test(await cards.first().textContent()));
}

/** The store of a topic with a stray brace has a number that brings it into the topic's hash slot. */
async function storeNames() {
  const [tagged, stray] = await page.evaluate(async () => ['a{b}', 'a}'].map((await import('/console/topic_names.js')).scheduleStore));
  assert.equal(tagged, 'a{b}:schedules');
  assert.equal(stray, 'a}:schedules6813');
}

await test(async () => {
  await fill();
  await logIn(page, 'ann', 'pw');
  await listsAndSections();
  await states();
  await storeNames();
  assert.deepEqual(errors, []);
});
