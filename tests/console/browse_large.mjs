/* The key browser works on a million keys, a million elements, and elements so large that a page does not fit a reply. */
import assert from 'node:assert/strict';
import { allPages, enter, expectRows, press, range, select, store } from './browse_helpers.mjs';
import { nodes, open, test } from './browser.mjs';

const [one] = nodes;
const BATCH = 5000;
const batches = (command, make) => range(1000000 / BATCH, (batch) => [...command, ...range(BATCH, (number) => make(batch * BATCH + number)).flat()]);

await test(async () => {
  await store(one, batches(['MSET'], (number) => [`k${number}`, 'v']));
  await store(one, batches(['RPUSH', 'long'], (number) => [`e${number}`]));
  await store(one, range(40, () => ['RPUSH', 'wide', 'w'.repeat(1000000)]));
  const { page, errors } = await open(one, { hash: '#browser' });
  await expectRows(page, 'Keys', 50, (rows) => rows.length);
  await page.getByRole('option', { name: '0 (1,000,002)' }).waitFor({ state: 'attached' });
  await enter(page, 'Key or pattern', 'k99999?');
  await expectRows(page, 'Keys', range(10, (number) => `k99999${number}`), (rows) => rows.map(([key]) => key));
  await select(page, 'long');
  await enter(page, 'Start at index', '999900');
  await expectRows(page, 'Elements', ['999,900', 'e999900'], (rows) => rows[0]);
  await press(page, 'Next elements');
  await expectRows(page, 'Elements', ['999,999', 'e999999'], (rows) => rows.at(-1));
  await select(page, 'wide');
  assert.deepEqual(await allPages(page, 'Elements', 'elements'), range(40, String));
  assert.deepEqual(errors, []);
});
