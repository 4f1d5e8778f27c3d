/* The status line counts each gateway once, also with a member down, and shows their releases, copies and problems. */
import assert from 'node:assert/strict';
import { fault, nodes, open, test } from './browser.mjs';

await test(async () => {
  const { page, errors } = await open(nodes[0]);
  const shows = (hasText) => page.locator('#gateways', { hasText }).waitFor();
  await fault('start-gateway');
  await fault('start-gateway');
  await shows(/^2 gateways linked, 2 on \d[\w.]+$/);
  await fault('use-copies');
  await shows(/^2 gateways linked, 2 on \d[\w.]+; copies: [1-9][\d,]* hits? \([\d.]+%\), [\d,]+ miss(es)?, [1-9]\d* waits? for a silent gateway$/);
  await fault('cut-gateway', 'n3');
  await page.locator('#gateway-problems', { hasText: '1 gateway cannot reach n3 directly. The old secret is still used by 2 gateways.' }).waitFor();
  await fault('kill', 'n3');
  await fault('kill-gateway');
  await shows(/^1 gateway linked, 1 on \d[\w.]+(;|$)/);
  await fault('kill-gateway');
  await page.locator('#status:has(#in-use):not(:has(#gateways, #gateway-problems))').waitFor();
  assert.deepEqual(errors, []);
});
