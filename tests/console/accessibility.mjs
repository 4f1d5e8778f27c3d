/* Every tab passes axe-core's accessibility checks in both themes, and fits a phone without horizontal scrolling. */
import assert from 'node:assert/strict';
import { load, nodes, open, redis, test, until, later } from './browser.mjs';

const long = 'a-very-long-name-without-any-break-'.repeat(6);
const TABS = ['cluster', 'locks', 'queues', `queues/${long}`, 'cache', 'protocol', 'charts', 'browser', 'messages', 'connections'];
const axe = load.resolve('axe-core/axe.min.js');

const violations = [];

async function check(page, where) {
  // axe-core was injected with evaluate(), because the page's content security policy would block a script tag.
  const found = await page.evaluate(async () => (await globalThis.axe.run(document, { resultTypes: ['violations'] })).violations.map(({ id, nodes: places }) => `${id}: ${places.map(({ html, failureSummary }) => `${html} ${failureSummary}`).join('\n')}`));
  violations.push(...found.map((line) => `${where}: ${line}`));
}

async function fill() {
  const [node] = nodes;
  await redis(node, 'LOCK.ACQUIRE', 'report', 'EXCLUSIVE', 'OWNER', 'alice', 'TTL', '600000');
  await redis(node, 'LOCK.ACQUIRE', long, 'SHARED', 'OWNER', long, 'TTL', '600000');
  later(node, 'LOCK.ACQUIRE', 'report', 'EXCLUSIVE', 'OWNER', 'bob', 'WAIT', '600000');
  for (const topic of ['mail', long]) {
    await redis(node, 'QUEUE.PUBLISH', topic, 'to berlin', 'KEY', 'ann');
    const message = await redis(node, 'QUEUE.CONSUME', topic, 'GROUP', 'senders', 'CONSUMER', 's1', 'BLOCK', '5000');
    await redis(node, 'QUEUE.NACK', topic, 'GROUP', 'senders', message.split('\n').at(-1), 'FATAL', 'REASON', 'no such address');
  }
  await redis(node, 'SET', 'price', '10');
  await redis(node, 'GET', 'price');
}

const show = async (page, tab) => {
  await page.evaluate((name) => (location.hash = name), tab);
  await page.locator(tab.includes('/') ? '.messages > li' : `#panel[data-tab=${tab}] > *`).first().waitFor();
};

async function fits(page, width) {
  await page.setViewportSize({ width, height: 740 });
  for (const tab of TABS) {
    await show(page, tab);
    await until(`${tab} to fit into ${width} pixels`, () => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  }
}

async function everyTab(colorScheme) {
  const { page, errors } = await open(nodes[0], { colorScheme, reducedMotion: 'reduce' });
  await page.evaluate(load('node:fs').readFileSync(axe, 'utf8'));
  for (const tab of TABS) {
    await show(page, tab);
    await check(page, `${tab}, ${colorScheme}`);
  }
  await page.keyboard.press('t');
  await page.locator('#try form').waitFor();
  await check(page, `the try-it box, ${colorScheme}`);
  await page.getByRole('button', { name: 'Close the try-it box' }).click();
  await page.keyboard.press('?');
  await page.locator('dialog[open]').waitFor();
  await check(page, `the list of keys, ${colorScheme}`);
  await page.keyboard.press('Escape');
  await fits(page, 360);
  assert.deepEqual(errors, []);
}

await test(async () => {
  await fill();
  await everyTab('light');
  await everyTab('dark');
  assert.deepEqual(violations, []);
});
