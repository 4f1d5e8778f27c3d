/* On a cluster with a password, the console asks for it, explains why it shows nothing, and works after login. */
import assert from 'node:assert/strict';
import { expectRows } from './browse_helpers.mjs';
import { logIn, nodes, open, redis, test } from './browser.mjs';

const [one, two] = nodes;

/** For a user who may only list locks, other tabs name the missing permission. Job queues follow the user's keys. */
async function rights() {
  assert.equal(await redis(one, 'ACL', 'SETUSER', 'bob', 'on', '>his', '~*', '+lock.list', '+cluster.nodes'), 'OK');
  const { page, errors } = await open(one, { sentence: '.sentence.warn' });
  await logIn(page, 'bob', 'his');
  await page.getByText('3 of 3 nodes up').waitFor();
  await page.getByRole('tab', { name: 'Queues' }).click();
  await page.getByRole('heading', { name: 'No permission to view the queues' }).waitFor();
  await page.getByText('it needs permission to run QUEUE.LIST').waitFor();
  await page.getByRole('tab', { name: 'Locks' }).click();
  await page.getByText('report').first().waitFor();
  await redis(one, 'RPUSH', 'rq:queue:mine', 'a', 'b');
  await redis(one, 'RPUSH', 'rq:queue:secret', 'c');
  await redis(one, 'ACL', 'SETUSER', 'bob', 'resetkeys', '~rq:queue:mine*', '+@read');
  await page.reload();
  await page.getByRole('tab', { name: 'Queues' }).click();
  await expectRows(page, 'Job queues', [['mine', 'RQ', '0', '2', 'no permission', 'no permission', 'no permission']]);
  await page.getByText('Only queues whose keys you may read are shown.').waitFor();
  assert.deepEqual(errors, []);
}

await test(async () => {
  const stranger = await open(one, { sentence: '.sentence.warn' });
  await stranger.page.getByText('This cluster requires a password.').waitFor();
  await logIn(stranger.page, 'default', 'wrong');
  await stranger.page.getByText('The login failed: user and password do not match.').waitFor();
  await stranger.page.getByText('This cluster requires a password.').waitFor();
  const friend = await open(one, { sentence: '.sentence.warn' });
  await logIn(friend.page, '', 'secret');
  await friend.page.getByText('3 of 3 nodes up').waitFor();
  await friend.page.reload(); // The login survives a reload.
  await friend.page.getByText('3 of 3 nodes up').waitFor();
  await friend.page.getByRole('tab', { name: 'Locks' }).click();
  await friend.page.getByText('redis-cli --askpass').first().waitFor();
  await redis(two, 'LOCK.ACQUIRE', 'report', 'EXCLUSIVE', 'OWNER', 'alice', 'TTL', '600000');
  await friend.page.getByRole('button', { name: 'Force release report' }).waitFor();
  await friend.page.getByRole('button', { name: 'Log out' }).click();
  await friend.page.getByText('This cluster requires a password.').waitFor();
  assert.deepEqual([stranger.errors, friend.errors], [[], []]);
  await rights();
});
