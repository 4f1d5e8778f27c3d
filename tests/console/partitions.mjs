/* Every tile tells the truth with a link down or a node cut off, and the page leaves a node that is cut off. */
import assert from 'node:assert/strict';
import { fault, nodes, open, test, until } from './browser.mjs';
import { expectHealthy, expectTiles, fill } from './tiles.mjs';

async function heal(page) {
  await fault('heal');
  await page.locator('.sentence.good').waitFor();
}

/** Returns true once leadership is balanced, after which it stays where it is. */
async function isBalanced() {
  const { groups } = await (await fetch(`http://127.0.0.1:${nodes[0].http}/cluster`)).json();
  return nodes.every(({ name }) => groups.filter(({ leader }) => leader === name).length === groups.length / nodes.length);
}

await test(async () => {
  await fill();
  const { page, errors } = await open(nodes[0]);
  await expectHealthy(page);
  await until('balanced leadership', isBalanced);
  await fault('cut', 'n1', 'n2');
  await expectTiles(page, 'own link down', { status: /^3 of 3 nodes up, at least .*The link between n1 and n2 is down\./, states: ['not ready', 'unreachable', 'up'], data: 'partial' });
  await heal(page);
  await fault('isolate', 'n3');
  await expectTiles(page, 'node cut off', { status: /^2 of 3 nodes up.*Using n1,.*n3 is down\.$/, states: ['up', 'up', 'down'], data: 'complete' });
  await heal(page);
  await until('balanced leadership', isBalanced);
  await fault('cut', 'n2', 'n3');
  await expectTiles(page, 'other link down', { status: /^3 of 3 nodes up.*The link between n2 and n3 is down\./, states: ['up', 'not ready', 'not ready'], data: 'complete' });
  await heal(page);
  await fault('isolate', 'n1');
  await expectTiles(page, 'own node cut off', { status: /^2 of 3 nodes up.*Using n[23] \(switched from n1\).*n1 is down\.$/, states: ['down', 'up', 'up'], data: 'complete' });
  assert.deepEqual(errors, []);
});
