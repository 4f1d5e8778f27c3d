/* The table sorts, filters and pages through 1,000 topics, and sends no request for any single one. */
import assert from 'node:assert/strict';
import { expectRows, press, range, store } from './browse_helpers.mjs';
import { nodes, open, test } from './browser.mjs';

await test(async () => {
  await store(nodes[0], range(1000, (number) => ['QUEUE.CREATE', `t${number}`]));
  await store(nodes[0], [
    ['QUEUE.CREATE', 't0:schedules{t0}', 'PARTITIONS', 1],
    ['QUEUE.JOIN', 't777', 'GROUP', 'auditors', 'CONSUMER', 'a', 'TTL', 600000, 'MAXPOLL', 600000],
    ...range(60, (number) => ['QUEUE.PUBLISH', 't777', 'x', 'KEY', number]),
  ]);
  const { page, errors } = await open(nodes[0], { hash: '#locks' });
  const paths = new Set();
  page.on('request', (request) => paths.add(new URL(request.url()).pathname));
  const expectNames = (expected) => expectRows(page, 'Topics', expected, (rows) => rows.map(([name]) => name));
  await page.locator('#tab-queues').click();
  await page.getByText('1 to 50 of 1,000 topics').waitFor();
  await press(page, 'Next topics');
  await expectNames(range(50, (number) => `t${50 + number}`));
  await press(page, 'Sort by Topic');
  await expectNames(range(50, (number) => `t${999 - number}`));
  await press(page, 'Sort by Ready');
  await expectRows(page, 'Topics', ['t777', '60', '60', '0', '0', '0', '0', '1', '1'], ([first]) => first.filter((_, column) => column !== 7));
  await page.getByRole('searchbox').fill('t998');
  await expectNames(['t998']);
  await page.getByRole('searchbox').fill('auditors');
  await expectNames(['t777']);
  assert.deepEqual([...paths].filter((path) => /topic|group/.test(path)), ['/topics/counts']);

  // The ready messages of all partitions are listed once each, and the filter survives the visit.
  await page.getByRole('link', { name: 't777' }).click();
  const ids = [];
  for (const number of [1, 2, 3]) {
    await page.getByText(`Page ${number}, read at`).waitFor();
    ids.push(...(await page.locator('.messages code').allTextContents()));
    await (number < 3 ? press(page, 'Next messages') : page.goBack());
  }
  assert.equal(new Set(ids).size, 60);
  await expectNames(['t777']);
  assert.deepEqual(errors, []);
});
