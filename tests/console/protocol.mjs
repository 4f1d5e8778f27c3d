/* Tests the Protocol tab, live and step by step, and what the console shows when nodes die. */
import assert from 'node:assert/strict';
import process from 'node:process';
import { nodes, open, redis, test, until } from './browser.mjs';

const [one, two, three] = nodes;
const { page, errors } = await open(one, { hash: '#protocol' });
const events = page.locator('.events li');
const texts = () => events.allInnerTexts();
const has = (pattern) => until(`an event like ${pattern}`, async () => (await texts()).some((text) => pattern.test(text.replace(/\s+/g, ' '))));

async function asItHappens() {
  await page.getByText('No events yet').waitFor();
  await redis(two, 'SET', 'price', '10');
  await redis(two, 'GET', 'price');
  await has(/n2 (reads|writes) price .*Bus/);
  await redis(three, 'GET', 'price');
  await has(/n3 reads price I → S BusRd/);
  await redis(two, 'SET', 'price', '11');
  await has(/n3 invalidates price S → I.* Bus(RdX|Upgr)/);
  await redis(one, 'LOCK.ACQUIRE', 'report', 'EXCLUSIVE', 'OWNER', 'alice', 'TTL', '600000');
  await has(/alice acquires report, token \d+ granted/);
  await redis(one, 'QUEUE.PUBLISH', 'mail', 'x');
  await has(/a message in mail is published/);
}

async function oneByOne() {
  await page.getByRole('button', { name: 'Pause' }).click();
  const before = (await texts()).length;
  await redis(one, 'LOCK.ACQUIRE', 'a', 'EXCLUSIVE', 'OWNER', 'ann', 'TTL', '600000');
  await redis(one, 'LOCK.ACQUIRE', 'b', 'EXCLUSIVE', 'OWNER', 'ben', 'TTL', '600000');
  await page.getByText('2 pending').waitFor();
  assert.equal((await texts()).length, before, 'nothing moves while it is paused');
  await page.getByRole('button', { name: 'Step' }).click();
  await has(/ann acquires a/);
  assert.equal((await texts()).length, before + 1);
  await page.locator('.stage .label text', { hasText: 'a → ann' }).waitFor();
  await page.locator('.caption', { hasText: 'is on a majority of disks' }).waitFor();
  await page.locator('.stage .held', { hasText: 'a: ann' }).waitFor();
  await page.keyboard.press('.');
  await has(/ben acquires b/);
  assert.equal(await page.locator('.stage .flight').count(), 1, 'one at a time');
  await page.getByRole('button', { name: 'Live' }).click();
}

async function deadlock() {
  await page.getByRole('button', { name: 'A deadlock' }).click();
  await has(/demo-ben is refused demo-a: deadlock/);
  await page.getByRole('tab', { name: 'Locks' }).click();
  await page.getByRole('heading', { name: 'Deadlock refused' }).waitFor();
  await page.locator('.deadlock .owner.stuck').first().waitFor();
  assert.equal(await page.locator('.deadlock .owner.stuck').count(), 2);
}

async function nodesEnd() {
  await page.getByRole('tab', { name: 'Protocol' }).click();
  const groups = JSON.parse(await page.evaluate(async () => (await fetch('/cluster')).text())).groups;
  assert(groups.some(({ leader }) => leader === three.name));
  process.kill(three.pid, 'SIGKILL');
  await page.locator('.sentence.bad', { hasText: '2 of 3 nodes up' }).waitFor();
  await has(/(n1|n2) leads group \d+ in term \d+/);
  await page.locator('.stage .node.down', { hasText: 'n3' }).waitFor();
  await page.getByText(/2 of 3 nodes up, (\d+) of \1 groups have a leader/).waitFor();
  process.kill(one.pid, 'SIGKILL');
  await page.getByText('Using n2 (switched from n1)').waitFor();
  const left = await open(two, { hash: '#locks' });
  // Without a quorum the page must not claim that there are no locks.
  await left.page.getByRole('heading', { name: 'Locks are unavailable' }).waitFor();
}

await test(async () => {
  await asItHappens();
  await oneByOne();
  await deadlock();
  await nodesEnd();
  assert.deepEqual(errors, []);
});
