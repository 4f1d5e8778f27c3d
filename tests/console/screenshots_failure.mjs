/* Takes the screenshot of a failure for docs/console.md. It kills a node, so tools/docs/screenshots.sh runs it last. */
import path from 'node:path';
import process from 'node:process';
import { later, nodes, open, test } from './browser.mjs';

await test(async () => {
  const { page } = await open(nodes[0], { colorScheme: 'light', viewport: { width: 1180, height: 700 } });
  process.kill(nodes[0].pid, 'SIGKILL');
  await page.locator('#status', { hasText: /(\d+) of \1 groups have a leader.*switched from/ }).waitFor();
  later(nodes[1], '-r', '400', '-i', '0.02', 'GET', 'item:1');
  await page.waitForTimeout(5000); // Let the metrics arrive.
  await page.screenshot({ path: path.join(process.argv[2], 'console-failure-light.png') });
});
