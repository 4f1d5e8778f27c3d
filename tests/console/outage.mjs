/* Without a majority no node is said to serve, and afterwards a lock shows the TTL that the new leader has restarted. */
import assert from 'node:assert/strict';
import { expectRows, store } from './browse_helpers.mjs';
import { fault, nodes, open, test } from './browser.mjs';

const [one, two, three] = nodes;
const { page, errors } = await open(one, { hash: '#locks' });
const serves = (rows) => rows.map((row) => row[6]);
const secondsLeft = ([row]) => Number(/(\d+) s left/.exec(row?.[3])?.[1]);

await test(async () => {
  await store(one, [['LOCK.ACQUIRE', 'report', 'EXCLUSIVE', 'OWNER', 'alice', 'TTL', 110000]]);
  await expectRows(page, 'Locks', true, (rows) => secondsLeft(rows) <= 100);
  await page.getByRole('tab', { name: 'Cluster' }).click();
  await fault('kill', three.name);
  await expectRows(page, 'Nodes', ['locks, queues, cache', 'locks, queues, cache', 'nothing'], serves);
  await fault('kill', two.name);
  await expectRows(page, 'Nodes', ['nothing without a quorum', 'unknown', 'unknown'], serves);
  await page.getByRole('tab', { name: 'Locks' }).click();
  await Promise.all([fault('restart'), expectRows(page, 'Locks', true, (rows) => secondsLeft(rows) > 100)]);
  assert.deepEqual(errors, []);
});
