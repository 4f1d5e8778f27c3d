/* The tabs Browser, Messages and Connections show what clients stored and did, and say "unknown" during an outage. */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import process from 'node:process';
import { allPages, connect, enter, expectRows, press, range, rowsOf, select, store } from './browse_helpers.mjs';
import { load, nodes, open, redis, test, until } from './browser.mjs';

const [one, two, three] = nodes;
const { page, errors } = await open(one, { hash: '#browser' });
const BINARY = Buffer.from([0x62, 0xff, 0x00, 0x5c]);
const BINARY_SHOWN = 'binaryb\\xff\\x00\\\\';
const MARKUP = '<img src=x onerror=alert(1)>';
const users = range(130, (number) => `user:${number}`);
const members = range(120, (number) => `m${number}`);
const sorted = (list) => [...list].sort();
const column = (at) => (rows) => rows.map((row) => row[at]);
const panel = page.locator('#panel');
const show = (text) => panel.getByText(text).first().waitFor();

const fill = () =>
  store(two, [
    ...users.map((name) => ['SET', name, name]),
    ['SET', 'text', MARKUP, 'EX', 5400],
    ['SET', BINARY, BINARY],
    ['SET', '', 'of the empty key'],
    ['SET', 'n'.repeat(1024), 'of the longest key'],
    ['SET', 'large', `${'€'.repeat(700000)}the end`],
    ['RPUSH', 'list', ...members, 'x'.repeat(1000000)],
    ['SADD', 'set', ...members],
    ['ZADD', 'zset', '-inf', 'low', 0.1, BINARY, 'inf', 'high'],
    ['HSET', 'hash', 'stays', 'a', BINARY, 'b', 'f'.repeat(100000), 'c'],
    ['HEXPIRE', 'hash', 36000, 'FIELDS', 1, BINARY],
    ...range(70, (number) => ['XADD', 'stream', `${number + 1}-0`, 'n', number, 'padding', 'p'.repeat(1000)]),
    ['QUEUE.CREATE', 'mail', 'PARTITIONS', 1],
    ...range(45, (number) => ['QUEUE.PUBLISH', 'mail', number === 1 ? BINARY : `letter ${number}`, 'KEY', 'ann']),
    ['QUEUE.PUBLISH', BINARY, 'of the binary topic'],
    ['QUEUE.CREATE', 'idle', 'PARTITIONS', 2],
    ['SELECT', 15],
    ['RPUSH', 'list', 'of database 15'],
    ['QUEUE.PUBLISH', 'mail', 'of database 15'],
  ]);

async function accessible() {
  await page.evaluate(load('node:fs').readFileSync(load.resolve('axe-core/axe.min.js'), 'utf8'));
  assert.deepEqual(await page.evaluate(async () => (await globalThis.axe.run('#panel', { resultTypes: ['violations'] })).violations.map(({ id, nodes: places }) => `${id}: ${places[0].html}`)), []);
  await page.setViewportSize({ width: 360, height: 740 });
  await until('the tab to fit a phone', () => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  await page.setViewportSize({ width: 1280, height: 900 });
}

async function keyList() {
  await enter(page, 'Key or pattern', 'user:*');
  await expectRows(page, 'Keys', 50, (rows) => rows.filter(([key]) => key.startsWith('user:')).length);
  assert.deepEqual(sorted(await allPages(page, 'Keys', 'keys')), sorted(users));
  await enter(page, 'Key or pattern', 'te?t');
  await expectRows(page, 'Keys', [['text', 'string', '90 min', '117 B']]);
  await enter(page, 'Key or pattern', 'nothing*');
  await show('No keys match.');
  await page.getByLabel('Key or pattern').fill('');
  await page.getByLabel('Type', { exact: true }).selectOption('zset');
  await expectRows(page, 'Keys', [['zset', 'sorted set', 'no expiry']], (rows) => rows.map((row) => row.slice(0, 3)));
  await page.getByLabel('Type', { exact: true }).selectOption('');
}

async function strings() {
  await select(page, 'text');
  await show(MARKUP);
  await select(page, 'large');
  await show('Bytes 0 to 16,382 of 2,100,007.'); // The page ends before the character that would be cut.
  await press(page, 'Next elements');
  await show(/^Bytes 16,383 to/);
  await enter(page, 'Start at byte', '-7');
  await show(/^the end$/);
  for (const [pattern, value] of [['b?*', 'b\\xff\\x00\\\\'], ['nn*', 'of the longest key']]) {
    await enter(page, 'Key or pattern', pattern);
    await expectRows(page, 'Keys', [true], (rows) => rows.map(([key]) => key.startsWith(pattern[0])));
    await page.locator('button.select').click();
    await page.locator('pre.value', { hasText: value }).waitFor();
  }
  await enter(page, 'Key or pattern', '');
  await expectRows(page, 'Keys', true, (rows) => rows.length > 1);
  for (let number = 2; !(await rowsOf(page, 'Keys')).some(([key]) => key === '(empty)'); number += 1) {
    await press(page, 'Next keys');
    await page.locator('.keys').getByText(`Page ${number}, read at`).waitFor();
  }
  await press(page, '(empty)');
  await show('of the empty key');
}

async function collections() {
  await select(page, 'list');
  assert.deepEqual(await allPages(page, 'Elements', 'elements'), range(121, String));
  await page.locator('.selected summary').click();
  await show('These are the first 16,384 of 1,000,000 bytes.');
  await accessible();
  await press(page, 'Previous elements');
  await expectRows(page, 'Elements', ['50', 'm50'], (rows) => rows[0]);
  await select(page, 'set');
  assert.deepEqual(sorted(await allPages(page, 'Elements', 'elements')), sorted(members));
  await enter(page, 'Member pattern', 'm?9');
  await expectRows(page, 'Elements', 9, (rows) => rows.length);
  await select(page, 'zset');
  await expectRows(page, 'Elements', [['0', 'low', '-inf'], ['1', BINARY_SHOWN, '0.1'], ['2', 'high', 'inf']]);
  await select(page, 'hash');
  await expectRows(page, 'Elements', ['a,no expiry', 'b,10 h', 'c,unknown'], (rows) => sorted(rows.map((row) => String(row.slice(1)))));
  await select(page, 'stream');
  assert.deepEqual(await allPages(page, 'Elements', 'elements'), range(70, (number) => `${70 - number}-0`));
  await redis(three, 'DEL', 'stream');
  await press(page, 'Refresh elements');
  await show('The key was deleted or has expired.');
}

async function databases() {
  await page.getByLabel('Key or pattern').fill('l*');
  await page.getByLabel('Database').selectOption({ label: '15 (1)' });
  await expectRows(page, 'Keys', ['list'], column(0));
  await press(page, 'list');
  await expectRows(page, 'Elements', [['0', 'of database 15']]);
  await page.getByLabel('Key or pattern').fill('');
  await page.getByLabel('Database').selectOption('7');
  await show('Database 7 has no keys.');
}

async function peek() {
  const state = async () => [await redis(two, 'QUEUE.LIST'), await redis(two, 'QUEUE.INFO', 'mail'), await redis(two, 'QUEUE.GROUPS', 'mail')];
  const before = await state();
  await page.getByRole('tab', { name: 'Queues' }).click();
  await page.getByRole('link', { name: '0x62ff005c', exact: true }).click();
  await page.locator('.messages > li').waitFor();
  await press(page, 'Peek');
  await expectRows(page, 'Messages', ['of the binary topic'], column(4));
  await page.getByRole('tab', { name: 'Queues' }).click();
  await page.getByRole('link', { name: '{db#15}mail', exact: true }).click();
  await page.locator('.messages > li').waitFor();
  await press(page, 'Peek');
  await expectRows(page, 'Messages', ['of database 15'], column(4));
  await enter(page, 'Topic', 'mail');
  await expectRows(page, 'Messages', [['ann', 'letter 0'], ['ann', BINARY_SHOWN]], (rows) => rows.slice(0, 2).map((row) => [row[2], row[4]]));
  await accessible();
  assert.deepEqual(await allPages(page, 'Messages', 'messages'), range(45, String));
  await enter(page, 'Start at offset', '-2');
  await expectRows(page, 'Messages', ['43', '44'], column(0));
  await enter(page, 'Topic', 'mistyped');
  await show('NOTOPIC');
  await enter(page, 'Topic', 'idle');
  await show('This partition has no messages.');
  assert.deepEqual(await state(), before);
}

async function connections() {
  connect(two, ['CLIENT', 'SETNAME', 'app-worker'], ['CLIENT', 'SETINFO', 'LIB-NAME', 'redis-py'], ['CLIENT', 'SETINFO', 'LIB-VER', '5.2'], ['SELECT', 3], ['BLPOP', 'jobs', 0]);
  connect(three, ['CLIENT', 'SETNAME', 'app-listener'], ['SUBSCRIBE', 'news', 'sport']);
  range(8, () => connect(one, ['PING']));
  await page.getByRole('tab', { name: 'Connections' }).click();
  await page.getByRole('searchbox').fill('app-');
  const expected = [[two.name, 'app-worker', 'default', 'redis-py 5.2', '3', 'blpop', 'blocked'], [three.name, 'app-listener', 'default', '', '0', 'subscribe', 'subscribed (2)']];
  await expectRows(page, 'Connections', expected, (rows) => rows.map((row) => [0, 2, 3, 4, 7, 8, 9].map((at) => row[at])));
  await accessible();
}

/** Loses one node, and then the majority. The tabs Browser and Messages were left on an empty database and partition. */
async function outage() {
  process.kill(three.pid, 'SIGSTOP');
  await show(`${three.name} did not answer, so its connections are unknown.`);
  process.kill(three.pid, 'SIGKILL');
  process.kill(two.pid, 'SIGKILL');
  await show(`${two.name}, ${three.name} did not answer`);
  for (const [tab, what] of [['Browser', 'keys'], ['Messages', 'messages']]) {
    await page.getByRole('tab', { name: tab }).click();
    await show(/^Unknown: |^Cannot read/);
    await press(page, `Refresh ${what}`);
    await show(`Cannot read the ${what} now`);
    assert.doesNotMatch(await panel.innerText(), /no keys|no messages|\(0/i);
  }
}

await test(async () => {
  await show('Database 0 has no keys.');
  await fill();
  for (const step of [keyList, strings, collections, databases, peek, connections, outage]) {
    await step();
  }
  assert.deepEqual(errors, []);
});
