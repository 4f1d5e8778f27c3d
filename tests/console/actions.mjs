/*
 * Destructive actions ask for confirmation and explain their effect, and Go back and Escape change nothing. This script
 * also tests the try-it box and its copy button.
 */
import assert from 'node:assert/strict';
import { expectRows, range, store } from './browse_helpers.mjs';
import { nodes, open, redis, test, until } from './browser.mjs';

const [one, two] = nodes;
const { page, errors } = await open(one, { hash: '#locks', permissions: ['clipboard-read', 'clipboard-write'] });
const panel = page.locator('#panel');
const dialog = page.locator('dialog[open]');

async function force() {
  await redis(two, 'LOCK.ACQUIRE', 'report', 'EXCLUSIVE', 'OWNER', 'alice', 'TTL', '600000');
  const button = panel.getByRole('button', { name: 'Force release report' });
  await button.click();
  assert.match(await dialog.innerText(), /Every holder of report loses it immediately/);
  await page.keyboard.press('Escape');
  await button.click();
  await dialog.getByRole('button', { name: 'Go back' }).click();
  assert.match(await redis(one, 'LOCK.INFO', 'report'), /alice/);
  await button.click();
  await dialog.getByRole('button', { name: 'Release lock' }).click();
  assert(await dialog.isVisible(), 'a reason is needed');
  await dialog.getByLabel('Reason').fill('alice left');
  await page.keyboard.press('Enter');
  await page.getByText('Released 1 holder.').waitFor();
  await until('the lock to be free', async () => !/alice/.test(await redis(one, 'LOCK.INFO', 'report')));
  await panel.getByText('No locks are held').waitFor();
}

async function redrive() {
  await redis(one, 'QUEUE.PUBLISH', 'mail', 'to nowhere');
  const message = await redis(one, 'QUEUE.CONSUME', 'mail', 'GROUP', 'senders', 'CONSUMER', 's1', 'BLOCK', '5000');
  await redis(one, 'QUEUE.NACK', 'mail', 'GROUP', 'senders', message.split('\n').at(-1), 'FATAL', 'REASON', 'no such address');
  await page.getByRole('tab', { name: 'Queues' }).click();
  await page.getByRole('link', { name: 'mail', exact: true }).click();
  await panel.getByText('no such address').waitFor();
  await panel.getByRole('button', { name: 'Redrive' }).click();
  assert.match(await dialog.innerText(), /1 dead letter of senders in mail will be delivered again/);
  await dialog.getByRole('button', { name: 'Go back' }).click();
  assert.match(await redis(one, 'QUEUE.DLQ', 'mail', 'GROUP', 'senders'), /no such address/);
  await panel.getByRole('button', { name: 'Redrive' }).click();
  await dialog.getByRole('button', { name: 'Redrive' }).click();
  await page.getByText('1 message redriven.').waitFor();
  assert.match(await redis(one, 'QUEUE.CONSUME', 'mail', 'GROUP', 'senders', 'CONSUMER', 's1', 'BLOCK', '5000'), /to nowhere/);
}

/** Presses a button of the page, and then the confirming button of its dialog. */
async function confirm(name, confirming) {
  await panel.getByRole('button', { name }).click();
  await dialog.getByRole('button', { name: confirming }).click();
}

async function control() {
  const group = ['jobs', 'GROUP', 'workers'];
  const card = panel.locator('.topic');
  const expectCounts = (...counts) => expectRows(page, 'Consumer groups', counts, ([row]) => row && [1, 2, 3, 5].map((at) => Number(row[at])));
  await redis(one, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', '1');
  await redis(one, 'QUEUE.PUBLISH', 'jobs', 'tomorrow', 'DELAY', '86400000');
  for (const payload of ['a', 'b', 'c', 'd']) {
    await redis(one, 'QUEUE.PUBLISH', 'jobs', payload, 'HEADER', 'trace', `of-${payload}`);
    const message = await redis(one, 'QUEUE.CONSUME', ...group, 'CONSUMER', 'w', 'BLOCK', '0');
    await redis(one, 'QUEUE.NACK', ...group, message.split('\n').at(-1), 'FATAL');
  }
  await expectRows(page, 'Topics', ['jobs', '5', '0', '0', '1', '0', '4'], ([row]) => row?.slice(0, 7));
  await page.getByRole('link', { name: 'jobs', exact: true }).click();
  await confirm('Pause workers', 'Pause');
  await card.getByText('paused', { exact: true }).waitFor();
  await card.getByRole('button', { name: 'Resume workers' }).click();
  await card.getByRole('button', { name: 'Pause workers' }).waitFor();
  await card.getByText('of-d').waitFor();
  await confirm('Discard jobs:0:4', 'Discard');
  await card.getByText('of-d').waitFor({ state: 'detached' });
  await card.getByRole('button', { name: 'Retry jobs:0:2' }).click();
  await expectCounts(1, 0, 1, 2);
  await confirm('Cancel jobs:0:1', 'Cancel job');
  await expectCounts(1, 0, 1, 1);
  await confirm('Discard all', 'Discard');
  await page.getByText('1 dead letter discarded.').waitFor();
  await card.getByRole('button', { name: 'Peek' }).click();
  await confirm('Cancel jobs:0:0', 'Cancel job');
  await panel.getByText('tomorrow').waitFor({ state: 'detached' });
  await page.getByRole('tab', { name: 'Queues' }).click();
  await expectRows(page, 'Topics', '1', ([row]) => row?.[1]);
}

async function deadLetterPages() {
  await store(one, [['QUEUE.CREATE', 'doomed', 'PARTITIONS', 1, 'MAXDELIVER', 1, 'VISIBILITY', 100], ['QUEUE.PUBLISHBATCH', 'doomed', 21, ...range(21, String)]]);
  await until('21 dead letters', async () => {
    await redis(one, 'QUEUE.CONSUME', 'doomed', 'GROUP', 'g', 'CONSUMER', 'c', 'COUNT', '21');
    return /dead\n21/.test(await redis(one, 'QUEUE.LAG', 'doomed', 'GROUP', 'g'));
  });
  await page.getByRole('link', { name: 'doomed', exact: true }).click();
  await until('a full page', async () => (await page.locator('.messages > li').count()) === 20);
  await panel.getByRole('button', { name: 'Next messages' }).click();
  await until('the last page', async () => (await page.locator('.messages > li').count()) === 1);
}

async function remove() {
  await panel.getByRole('button', { name: 'Delete mail' }).click();
  assert.match(await dialog.innerText(), /mail will be deleted with all its messages, consumer groups and dead letters/);
  await dialog.getByRole('button', { name: 'Go back' }).click();
  assert.match(await redis(one, 'QUEUE.LIST'), /mail/);
  await panel.getByRole('button', { name: 'Delete mail' }).click();
  await dialog.getByRole('button', { name: 'Delete topic' }).click();
  await panel.getByText('No topics').waitFor();
  assert.doesNotMatch(await redis(one, 'QUEUE.LIST'), /mail/);
}

/** Sets a key whose value contains a quote, and checks that the copied shell command escapes it. */
async function tryIt() {
  await page.getByRole('button', { name: 'Try it' }).click();
  const box = page.locator('#try');
  await box.getByLabel('Action', { exact: true }).selectOption('Set a key');
  await box.getByLabel('Key', { exact: true }).fill('price');
  await box.getByLabel('Value').fill("it's 10");
  await box.getByRole('button', { name: 'Set a key' }).click();
  await box.getByText('"ok": true').waitFor();
  assert.equal(await redis(two, 'GET', 'price'), "it's 10");
  await box.getByRole('button', { name: 'Copy the command for redis-cli' }).click();
  await page.getByText('Copied.').waitFor();
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), `redis-cli -p ${one.resp} SET price 'it'\\''s 10'`);
  await box.getByLabel('On node').selectOption(two.name);
  await box.getByText(`redis-cli -p ${two.resp} SET price`).waitFor();
  await box.getByText(`http://127.0.0.1:${two.http}/cache`).waitFor();
}

await test(async () => {
  await force();
  await redrive();
  await remove();
  await control();
  await deadLetterPages();
  await tryIt();
  assert.deepEqual(errors, []);
});
