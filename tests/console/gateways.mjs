/* The status line counts each gateway once, also with a member down, and mentions none if there are none. */
import assert from 'node:assert/strict';
import { fault, nodes, open, test } from './browser.mjs';

await test(async () => {
  const { page, errors } = await open(nodes[0]);
  const shows = (hasText) => page.locator('#gateways', { hasText }).waitFor();
  await fault('start-gateway');
  await fault('start-gateway');
  await shows(/^2 gateways linked$/);
  await fault('kill', 'n3');
  await fault('kill-gateway');
  await shows(/^1 gateway linked$/);
  await fault('kill-gateway');
  await page.locator('#status:has(#in-use):not(:has(#gateways))').waitFor();
  assert.deepEqual(errors, []);
});
