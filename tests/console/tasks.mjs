/* Retries, the counts on the tabs, outcomes, batches and the addresses of jobs, in database 3. */
import assert from 'node:assert/strict';
import { enter, expectRows, press, range, store } from './browse_helpers.mjs';
import { logIn, nodes, open, redis, test, until } from './browser.mjs';

const [one] = nodes;
const GROUP = ['shop', 'GROUP', 'tasks'];
const inDatabase = (...words) => redis(one, '-n', '3', ...words);
const { page, errors } = await open(one, { hash: '#queues', sentence: '#login' });
const visit = (topic) => page.evaluate((name) => (location.hash = `queues/${encodeURIComponent(`{db#3}${name}`)}`), topic);

/** Enqueues a task and takes it. `ending` is a command on the delivery, with its options. It returns the receipt. */
async function run(name, ending, ...options) {
  await inDatabase('QUEUE.PUBLISH', 'shop', '{"args": [7]}', 'HEADER', 'task', name, 'OUTCOME', '3600000');
  const [, receipt] = /^receipt\n(.*)/m.exec(await inDatabase('QUEUE.CONSUME', ...GROUP, 'CONSUMER', 'w', 'BLOCK', '0', 'SHARED'));
  assert.equal(await inDatabase(ending, ...GROUP, receipt, ...options), '1');
  return receipt;
}

async function fill() {
  await store(one, [['ACL', 'SETUSER', 'ann', 'on', '>pw', '~*', '+@all', 'db=3'], ['SELECT', 3], ['QUEUE.CREATE', 'shop', 'PARTITIONS', 1, 'VISIBILITY', 600000]]);
  await run('resize', 'QUEUE.ACK', 'RESULT', '{"id":9007199254740993,"html":"<b>"}', 'TYPE', 'json');
  await run('resize', 'QUEUE.ACK', 'RESULT', 'line\n'.repeat(100));
  await run('resize', 'QUEUE.ACK', 'RESULT', 'a set is no JSON', 'TYPE', 'invalid');
  await run('charge', 'QUEUE.NACK', 'FATAL', 'REASON', `ValueError: no card${'\n    at call (library.py:1)'.repeat(6)}`);
  await run('notify', 'QUEUE.NACK', 'DELAY', '3600000', 'REASON', 'TimeoutError: smtp');
  await run('postponed', 'QUEUE.NACK', 'SILENT', 'DELAY', '3600000');
  await store(one, [
    ['SELECT', 3],
    ['QUEUE.CREATE', 'plain', 'PARTITIONS', 3],
    ...range(6, (number) => ['QUEUE.PUBLISH', 'plain', number, 'KEY', number, ...(number < 2 ? ['DELAY', 3600000] : [])]),
  ]);
  return run('export', 'QUEUE.EXTEND', '600000', 'PROGRESS', '{"done":3,"total":4}');
}

async function expectTexts(locator, ...patterns) {
  let texts;
  const match = async () => (texts = await locator.allTextContents()).length === patterns.length && patterns.every((pattern, at) => pattern.test(texts[at]));
  await until('the texts', match).catch(() => assert.deepEqual(texts, patterns));
}

const expectCards = (...patterns) => expectTexts(page.locator('.messages > li'), ...patterns);
const expectTabs = (text) => expectTexts(page.getByRole('group', { name: 'State' }), new RegExp(`^${text}$`));

async function frontPage() {
  await expectRows(page, 'Topics', ['1', '1', '1', '1'], (rows) => rows[1]?.slice(3, 7));
  await page.getByRole('tab', { name: 'Cluster' }).click();
  await expectTexts(page.locator('.figures > div', { hasText: /^jobs/ }), /^jobs retrying(at least )?1$/, /^jobs failed(at least )?1$/);
  await page.locator('.failing', { hasText: '1 failed, 1 retrying' }).getByRole('link').click();
}

async function outcomes(receipt) {
  await expectTabs('Ready 0Delayed 1Blocked 0In flight 1Retrying 1Dead 1BatchesEnded');
  await expectCards(/^chargeshop:0:3dead.*FailureValueError: no cardat call/);
  assert.equal(await page.locator('.messages summary').innerText(), 'ValueError: no card');
  await press(page, 'In flight 1');
  await expectCards(/^exportshop:0:6in flight.*Runningfor \d.*Progress\{"done":3,"total":4\}$/);
  await inDatabase('QUEUE.EXTEND', ...GROUP, receipt, '600000', 'PROGRESS', 'packing');
  await expectCards(/Progresspacking$/);
  await press(page, 'Ended');
  await expectCards(/Invalid resulta set is no JSON$/, /Resultline line /, /^resizeshop:0:0succeeded.*Payload\{"args": \[7\]\}Ended.*Result\{"id":9007199254740993,"html":"<b>"\}$/);
}

async function addresses() {
  for (const tab of ['Queues', 'Browser', 'Messages']) {
    await page.getByRole('tab', { name: tab }).click();
    await page.locator(`#panel[data-tab="${tab.toLowerCase()}"] #search`).fill(' shop:0:3');
    await page.getByRole('link', { name: 'Open the job shop:0:3' }).click();
    await expectCards(/^chargeshop:0:3dead/);
  }
  await enter(page, 'Message ID', 'plain:0:99');
  await expectCards(/^plain:0:99unknown/);
  await enter(page, 'Message ID', 'shop:0:0');
  await page.waitForURL(/#queues\/%7Bdb%233%7Dshop\/0:0$/);
  await page.reload();
  await expectCards(/^resizeshop:0:0succeeded/);
}

async function batches() {
  await store(one, [['SELECT', 3], ['QUEUE.PUBLISH', 'shop', 'sum', 'AFTER', 'import', 3, 'OUTCOME', 3600000], ['QUEUE.PUBLISH', 'shop', 'part', 'BATCH', 'import'], ['QUEUE.CANCEL', 'shop', 'shop:0:8']]);
  await press(page, 'Delayed 1');
  await expectCards(/^shop:0:7waiting/);
  await press(page, 'Batches');
  await expectCards(/^shop:0:7waiting.*Payloadsum.*1 of 3 ended, 1 without success, 2 not yet published/);
  await press(page, 'Cancel the batch of shop:0:7');
  await press(page, 'Cancel batch');
  await page.getByText('No batch is unfinished.').waitFor();
  await enter(page, 'Message ID', 'shop:0:7');
  await expectCards(/^shop:0:7cancelled.*Payloadsum/);
}

async function promotions() {
  await press(page, 'Retrying 1');
  await expectCards(/^notifyshop:0:4retrying.*Last errorTimeoutError: smtp$/);
  await press(page, 'Retry shop:0:4 now');
  await press(page, 'Delayed 1');
  await press(page, 'Run shop:0:5 now');
  await press(page, 'Ready 2');
  await expectCards(/^notify.*ready.*TimeoutError: smtp$/, /^postponed.*ready/);
  await expectTabs('Ready 2Delayed 0Blocked 0In flight 1Retrying 0Dead 1BatchesEnded');
  await inDatabase('QUEUE.PAUSE', ...GROUP, 'FOR', '3600000');
  await page.getByRole('cell', { name: /paused\s*until 2/ }).waitFor();
}

/** The counts include the partitions that no consumer group has reached. */
async function otherTopic() {
  await visit('plain');
  await expectTabs('Ready 4Delayed 2BatchesEnded');
  await inDatabase('QUEUE.CONSUME', 'plain', 'GROUP', 'audit', 'CONSUMER', 'w', 'BLOCK', '0', 'SHARED');
  await expectTabs('Ready 3Delayed 2Blocked 0In flight 1Retrying 0Dead 0BatchesEnded');
  await expectCards(/ready/, /ready/, /ready/);
}

await test(async () => {
  const receipt = await fill();
  await logIn(page, 'ann', 'pw');
  await frontPage();
  await outcomes(receipt);
  await addresses();
  await promotions();
  await batches();
  await otherTopic();
  assert.deepEqual(errors, []);
});
