/* A user sees only the values that its key patterns allow, also after the page has switched to another node. */
import assert from 'node:assert/strict';
import process from 'node:process';
import { enter, expectRows, press, select, store } from './browse_helpers.mjs';
import { logIn, nodes, open, test } from './browser.mjs';

const [one, two] = nodes;

await test(async () => {
  await store(two, [
    ['SET', 'mine:large', `${'v'.repeat(2000000)}the end`],
    ['SET', 'other', 'classified'],
    ['ACL', 'SETUSER', 'ann', 'on', '>pw', '~mine:*', '+@all'],
  ]);
  const { page, errors } = await open(one, { hash: '#browser', sentence: '#login' });
  await logIn(page, 'ann', 'pw');
  await expectRows(page, 'Keys', [['mine:large', 'string'], ['other', 'no permission']], (rows) => rows.map((row) => row.slice(0, 2)));
  await press(page, 'other');
  await page.getByText('No permission to read the value.').waitFor();

  await page.getByRole('tab', { name: 'Connections' }).click();
  await page.getByRole('button', { name: 'All nodes' }).waitFor();
  process.kill(one.pid, 'SIGKILL');
  await page.getByText(`${one.name} did not answer, so`).waitFor();
  await page.getByRole('tab', { name: 'Browser' }).click();
  await select(page, 'mine:large');
  await enter(page, 'Start at byte', '-7');
  await page.getByText(/^the end$/).waitFor();
  assert.deepEqual(errors, []);
});
