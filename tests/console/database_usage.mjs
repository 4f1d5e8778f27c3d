/* The Cluster tab shows each database's use, the status line names a full one, and a confined user sees only its own. */
import assert from 'node:assert/strict';
import { logIn, nodes, open, redis, test } from './browser.mjs';

const [one] = nodes;
const rowsOf = (page) => page.getByRole('region', { name: 'Use by database' }).locator('tbody tr');

async function openAs(user, password) {
  const opened = await open(one, { sentence: '#login' });
  await logIn(opened.page, user, password);
  return opened;
}

await test(async () => {
  await redis(one, 'ACL', 'SETUSER', 'ann', 'on', '>pw', '~*', '+@all', 'db=5');
  await redis(one, '-n', '3', 'SET', 'large', 'x'.repeat(100000));
  await redis(one, '-n', '5', 'QUEUE.PUBLISH', 'mail', 'hello');
  await redis(one, 'CONFIG', 'SET', 'maxmemory-db3', '64kb');

  const { page, errors } = await openAs('default', 'secret');
  await rowsOf(page).locator('[data-of=Keys]', { hasText: /KiB, full quota 64 KiB/ }).waitFor();
  await page.locator('.problems', { hasText: 'Database 3 is full (keys).' }).waitFor();

  const ann = await openAs('ann', 'pw');
  await rowsOf(ann.page).locator('[data-of=Queues]', { hasText: /^[1-9]/ }).waitFor();
  assert.deepEqual(await rowsOf(ann.page).locator('[data-of=Database]').allInnerTexts(), ['5']);
  assert.doesNotMatch(await ann.page.locator('#status').innerText(), /Database 3/);

  await redis(one, '-n', '3', 'DEL', 'large');
  await page.locator('.sentence.good').waitFor();
  assert.deepEqual([...errors, ...ann.errors], []);
});
