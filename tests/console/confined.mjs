/* A user who is confined to a database finds its keys, and its locks among the many of other databases. */
import assert from 'node:assert/strict';
import { expectRows, range, store } from './browse_helpers.mjs';
import { logIn, nodes, open, test } from './browser.mjs';

const [one] = nodes;
const acquire = (name) => ['LOCK.ACQUIRE', name, 'EXCLUSIVE', 'TTL', '600000'];

await test(async () => {
  await store(one, [
    ['SET', '{db#3}own', 'v'],
    ...range(150, (number) => acquire(`other${number}`)),
    acquire('{db#3}report'),
    ['ACL', 'SETUSER', 'ann', 'on', '>pw', '~*', '+@all', 'db=3'],
  ]);
  const { page, errors } = await open(one, { hash: '#browser', sentence: '#login' });
  await logIn(page, 'ann', 'pw');
  await expectRows(page, 'Keys', ['own'], (rows) => rows.map(([key]) => key));
  assert.equal(await page.getByRole('combobox', { name: 'Database' }).inputValue(), '3');

  await page.getByRole('tab', { name: 'Locks' }).click();
  await page.getByRole('searchbox').fill('rep');
  await page.getByRole('button', { name: 'Force release {db#3}report' }).waitFor();
  assert.deepEqual(errors, []);
});
