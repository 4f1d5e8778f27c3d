/* Force release hits only the grant that was shown, the search finds every owner, and buttons follow the user's rights. */
import assert from 'node:assert/strict';
import { connect, expectRows, press, range, store } from './browse_helpers.mjs';
import { logIn, nodes, open, redis, test } from './browser.mjs';

const [one] = nodes;
const { page, errors } = await open(one, { hash: '#locks', sentence: '#login' });
const acquire = (name, owner, mode = 'EXCLUSIVE') => ['LOCK.ACQUIRE', name, mode, 'OWNER', owner, 'TTL', '600000'];
const holders = (rows) => rows.map((row) => [row[0], row[3].split(/\s/)[0]]);

async function changedHands() {
  await store(one, [['SELECT', 3], acquire('report', 'alice')]);
  await press(page, 'Force release {db#3}report');
  await page.getByText('It is held by alice').waitFor();
  await store(one, [['SELECT', 3], ['LOCK.FORCE', 'report', 'REASON', 'handover'], acquire('report', 'bob')]);
  await expectRows(page, 'Locks', [['{db#3}report', 'bob']], holders);
  await page.getByLabel('Reason').fill('alice hangs');
  await press(page, 'Release lock');
  await page.getByText(/^STALE.*nothing was released/).waitFor();
  assert.match(await redis(one, '-n', '3', 'LOCK.INFO', 'report'), /bob/);
  await press(page, 'Force release {db#3}report');
  await page.getByLabel('Reason').fill('bob hangs');
  await press(page, 'Release lock');
  await page.getByText('Released 1 holder.').waitFor();
}

/** One page of LOCK.LIST looks at 20,000 locks, and the event stream has 20 owners of a lock. */
async function search() {
  await store(one, [['SELECT', 3], ...range(20050, (number) => acquire(`lock${number}`, 'crowd')), acquire('last', 'Zoe'), ...range(25, (number) => acquire('shared', `reader${number}`, 'SHARED'))]);
  connect(one, ['AUTH', 'secret'], ['SELECT', 3], [...acquire('lock7', 'patient'), 'WAIT', 600000]);
  for (const [text, lock, holder] of [['zOE', 'last', 'Zoe'], ['reader24', 'shared', 'reader24'], ['LAST', 'last', 'Zoe'], ['patient', 'lock7', 'crowd']]) {
    await page.getByRole('searchbox').fill(text);
    await expectRows(page, 'Locks', [[`{db#3}${lock}`, holder]], holders);
  }
}

async function rights() {
  await store(one, [['ACL', 'SETUSER', 'ann', 'resetkeys', '%R~*', '~lock20041']]);
  await page.getByRole('searchbox').fill('lock2004');
  await page.getByRole('button', { name: 'Force release {db#3}lock20041' }).waitFor();
  await expectRows(page, 'Locks', [11, 1], (rows) => [rows.length, rows.filter((row) => row[5]).length]);
}

await test(async () => {
  await store(one, [['ACL', 'SETUSER', 'ann', 'on', '>pw', '~*', '+@all', 'db=3']]);
  await logIn(page, 'ann', 'pw');
  await changedHands();
  await search();
  await rights();
  assert.deepEqual(errors, []);
});
