/* During an upgrade, the page shows what nodes of the older release lead, and their version. */
import assert from 'node:assert/strict';
import { nodes, open, redis, test, until } from './browser.mjs';
import { fill } from './tiles.mjs';

await test(async () => {
  await fill();
  const { page, errors } = await open(nodes[0]);
  await page.locator('#status', { hasText: /3 of 3 nodes up, (\d+) of \1 groups have a leader/ }).waitFor();
  const versions = () => page.locator('[data-of="Version"]').allInnerTexts();
  await until('all versions', async () => (await versions()).filter((version) => /^\d+\.\d+\.\d+$/.test(version)).length === nodes.length);
  const [upgraded, older] = await versions();
  assert.notEqual(upgraded, older);
  await page.locator('#tab-queues').click();
  await page.locator('.topics tr', { hasText: /mail60/ }).getByRole('link').click();
  await page.getByRole('button', { name: 'Delete mail' }).waitFor();
  assert.deepEqual(errors, []);
  // The list of delayed messages also asks for batches, which this cluster version refuses.
  await redis(nodes[0], 'QUEUE.PUBLISH', 'mail', 'later', 'DELAY', '3600000');
  await page.getByRole('button', { name: 'Delayed 1' }).click();
  await page.locator('.messages > li', { hasText: /delayed.*later/ }).waitFor();
});
