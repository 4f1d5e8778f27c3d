/* Takes the screenshot of the tab Browser for docs/console.md. tools/docs/screenshots.sh runs it. */
import path from 'node:path';
import process from 'node:process';
import { press, range, store } from './browse_helpers.mjs';
import { nodes, open, test } from './browser.mjs';

await test(async () => {
  await store(nodes[0], [
    ['SELECT', 1],
    ['HSET', 'cart:1042', 'customer', 'ann', 'items', '[{"sku":"lamp-7","quantity":2}]', 'coupon', 'WINTER10', 'reserved', 'lamp-7'],
    ['HEXPIRE', 'cart:1042', 900, 'FIELDS', 1, 'reserved'],
    ['EXPIRE', 'cart:1042', 86400],
    ['RPUSH', 'jobs:resize', ...range(800, (number) => `photo-${number}.jpg`)],
    ['SADD', 'online', 'ann', 'bob'],
    ['ZADD', 'leaderboard', 310, 'ann', 275, 'bob'],
    ['XADD', 'orders', '*', 'cart', 1041],
    ...range(4, (number) => ['SET', `session:${7310 + number}`, 'ann', 'EX', 600 * (number + 1)]),
  ]);
  const { page } = await open(nodes[0], { hash: '#browser', viewport: { width: 1180, height: 600 }, colorScheme: 'light' });
  await page.getByLabel('Database').selectOption('1');
  await press(page, 'cart:1042');
  await page.getByText('WINTER10').waitFor();
  await page.screenshot({ path: path.join(process.argv[2], 'console-browser-light.png') });
});
