/* Every tile tells the truth with a node dead, the majority lost and all nodes down, and recovers without a reload. */
import assert from 'node:assert/strict';
import { fault, nodes, open, test } from './browser.mjs';
import { expectHealthy, expectTiles, fill } from './tiles.mjs';

await test(async () => {
  await fill();
  const { page, errors } = await open(nodes[0]);
  await expectHealthy(page);
  await page.locator('#tolerance', { hasText: 'survives 1 node failure. No zones are set.' }).waitFor();
  await fault('kill', 'n3');
  await page.locator('#tolerance', { hasText: 'survives 0 node failures' }).waitFor();
  await expectTiles(page, 'node dead', { status: /^2 of 3 nodes up, (\d+) of \1 groups have a leaderUsing n1,.*n3 is down\.$/, states: ['up', 'up', 'down'], data: 'complete' });
  await fault('kill', 'n2');
  await expectTiles(page, 'majority lost', { status: /^n1 reaches 1 of 3 nodes, which is no quorum/, states: ['not ready', 'unknown', 'unknown'], data: 'nothing' });
  await fault('kill', 'n1');
  await expectTiles(page, 'all down', { status: /^n1 does not answer; trying all nodes\. The state of the cluster is unknown since/, states: ['unknown', 'unknown', 'unknown'], data: 'nothing' });
  assert.equal(await page.locator('#status a').first().getAttribute('href'), `http://127.0.0.1:${nodes[1].http}/#charts`);
  await fault('restart');
  await page.locator('.sentence.good').waitFor();
  await page.locator('#tab-queues').click();
  await page.getByRole('link', { name: 'mail', exact: true }).click();
  await page.getByRole('button', { name: 'Delete mail' }).waitFor();
  assert.deepEqual(errors.filter((error) => !/blocked by CORS policy/.test(error)), []); // A node that has just started knows no origins.
});
