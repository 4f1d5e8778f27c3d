/* The buttons of a topic hit what the page showed, its lists follow their tabs, and a reader gets no buttons. */
import assert from 'node:assert/strict';
import { expectRows, press, range, store } from './browse_helpers.mjs';
import { logIn, nodes, open, redis, test, until } from './browser.mjs';

const [one] = nodes;
const GROUP = ['mail', 'GROUP', 'tasks'];
const { page, errors } = await open(one, { hash: '#queues/mail', sentence: '#login' });
const button = (name) => page.getByRole('button', { name, exact: true });
const confirm = (name) => page.locator('dialog').getByRole('button', { name, exact: true }).click();
const consume = () => redis(one, 'QUEUE.CONSUME', ...GROUP, 'CONSUMER', 'w', 'BLOCK', '100', 'SHARED');
const expectListed = (...offsets) => until(`the messages ${offsets}`, async () => String(await page.locator('.messages code').allTextContents()) === String(offsets.map((offset) => `mail:0:${offset}`)));
const stateOf = async (offset) => (await redis(one, 'QUEUE.STATE', ...GROUP, 'ID', `mail:0:${offset}`)).split('\n')[3];

async function kill() {
  const message = await redis(one, 'QUEUE.CONSUME', ...GROUP, 'CONSUMER', 'w', 'BLOCK', '0', 'SHARED');
  assert.equal(await redis(one, 'QUEUE.NACK', ...GROUP, message.split('\n').at(-1), 'FATAL'), '1');
}

async function pauseBeforeAnyWorker() {
  await press(page, 'Pause mail');
  await page.getByRole('dialog').getByLabel('Consumer group').fill('tasks');
  await confirm('Pause');
  await button('Resume tasks').waitFor();
  await store(one, [['QUEUE.PUBLISH', 'mail', 'now']]);
  assert.equal(await consume(), '');
  await press(page, 'Resume tasks');
  await kill();
}

/** Both clicks arrive after the next job has moved under the pointer. The page's clock stands still for the second. */
async function runNow() {
  await press(page, 'Delayed 4');
  await button('Run mail:0:0 now').hover();
  await page.mouse.down();
  await page.mouse.up();
  await expectListed(1, 2, 3);
  await button('Run mail:0:1 now').hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await page.evaluate(() => (performance.now = ((now) => () => now)(performance.now() + 10000)));
  await store(one, [['QUEUE.PROMOTE', ...GROUP, 'ID', 'mail:0:3']]);
  await expectListed(1, 2);
  assert.equal(await stateOf(1), 'delayed');
  await store(one, [['QUEUE.PROMOTE', ...GROUP, 'ID', 'mail:0:1']]);
  await expectListed(2);
  await press(page, 'Run mail:0:2 now');
  await page.getByText('The page changed as you clicked').waitFor();
  assert.equal(await stateOf(2), 'delayed');
  await page.evaluate(() => delete performance.now);
}

async function discardAll() {
  await press(page, 'Dead 1');
  await press(page, 'Discard all');
  await page.getByText('1 dead letter of tasks in mail will be deleted').waitFor();
  await kill();
  await confirm('Discard');
  await page.getByText('1 dead letter discarded.').waitFor();
  assert.match(await redis(one, 'QUEUE.LAG', ...GROUP), /dead\n1\n/);
}

async function reader() {
  const other = await open(one, { hash: '#queues/mail', sentence: '#login' });
  const permissions = other.page.waitForResponse(async (response) => response.url().endsWith('/permissions') && /REDRIVE/.test(response.request().postData()));
  await logIn(other.page, 'reader', 'pw');
  assert(!(await (await permissions).json()).allowed.includes(true));
  await store(one, [['ACL', 'SETUSER', 'reader', '~mail', '+queue.redrive']]);
  await other.page.getByRole('button', { name: 'Redrive all' }).waitFor();
  assert.deepEqual(await other.page.locator('[data-changes]').allTextContents(), ['Redrive all…', 'Retry']);
  await other.context.close();
}

async function purge() {
  await press(page, 'Ready 2');
  await press(page, 'Purge mail');
  await store(one, [['QUEUE.PUBLISH', 'mail', 'unseen'], ['QUEUE.PUBLISH', 'mail', 'unseen', 'DELAY', 3600000]]);
  await confirm('Purge');
  await page.getByText('4 messages purged.').waitFor();
  await expectListed(5);
  await expectRows(page, 'Consumer groups', ['1', '0', '1', '0', '0'], ([row]) => row?.slice(1, 6));
  await store(one, [['QUEUE.PURGE', 'mail']]);
  await button('Ready 0').waitFor();
  await expectListed();
}

async function replacedTopic() {
  await press(page, 'Delete mail');
  await store(one, [['QUEUE.DELETE', 'mail'], ['QUEUE.CREATE', 'mail']]);
  await confirm('Delete topic');
  await page.getByText(/^STALE/).waitFor();
  assert.match(await redis(one, 'QUEUE.LIST'), /mail/);
}

await test(async () => {
  await store(one, [['ACL', 'SETUSER', 'reader', 'on', '>pw', '%R~*', '+@read', '+info'], ['QUEUE.CREATE', 'mail', 'PARTITIONS', 1], ...range(4, (number) => ['QUEUE.PUBLISH', 'mail', 'later', 'DELAY', 3600000 + number])]);
  await logIn(page, 'default', 'secret');
  await pauseBeforeAnyWorker();
  await runNow();
  await discardAll();
  await reader();
  await purge();
  await replacedTopic();
  assert.deepEqual(errors, []);
});
