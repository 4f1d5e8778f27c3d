/* The console works without a mouse: tabs, shortcuts and their help, the try-it box, dialogs, and focus return. */
import assert from 'node:assert/strict';
import { nodes, open, redis, redisLines, test, until } from './browser.mjs';

const [one] = nodes;
const { page, errors } = await open(one);
const press = async (...keys) => {
  for (const key of keys) {
    await page.keyboard.press(key);
  }
};
const focused = () => page.evaluate(() => document.activeElement?.textContent);
const shown = (tab) => page.locator(`#panel[data-tab=${tab}]`).waitFor();

/** Presses Tab until the element whose text starts with `name` has the focus. */
async function goTo(name) {
  for (let steps = 0; steps < 60; steps += 1) {
    if ((await focused())?.startsWith(name)) {
      return;
    }
    await press('Tab');
  }
  assert.fail(`the key Tab does not lead to ${name}`);
}

async function tabs() {
  await goTo('Cluster');
  await press('ArrowRight');
  await shown('locks');
  assert.match(await focused(), /^Locks/);
  await press('End');
  await shown('connections');
  await press('ArrowRight');
  await shown('cluster');
  await press('5');
  await shown('protocol');
}

async function help() {
  await press('?');
  const list = page.getByRole('dialog', { name: 'Keyboard' });
  for (const text of ['open or close the try-it box', 'Protocol: pause or resume', 'Charts']) {
    await list.getByText(text).waitFor();
  }
  await press('3', 'Escape'); // Page shortcuts are disabled while a dialog is open.
  await shown('protocol');
  await press('Space');
  await page.getByRole('button', { name: 'Resume' }).waitFor();
  await press('Space');
  await page.getByRole('button', { name: 'Pause' }).waitFor();
}

/** Acquires a lock in the try-it box, then forces its release from the locks panel. */
async function work() {
  await press('2', 't');
  await page.locator('#try form').waitFor();
  await press('Tab');
  await page.keyboard.type('1?t'); // Shortcut keys are ordinary text inside an input field.
  assert.equal(await page.getByLabel('Lock', { exact: true }).inputValue(), '1?t');
  await press('Enter');
  await until('the lock', async () => /alice/.test(await redis(one, 'LOCK.INFO', '1?t')));
  await press('Escape');
  assert.equal(await focused(), 'Try it');
  await page.getByRole('button', { name: /^Force release/ }).waitFor(); // The page shows the new lock within a second.
  await goTo('Force release');
  await press('Enter');
  await page.keyboard.type('by hand');
  await press('Enter');
  await until('the lock to be free', async () => !/alice/.test(await redis(one, 'LOCK.INFO', '1?t')));
}

/** Acquires ten locks, and finds one of them with the search field. */
async function search() {
  await redisLines(one, Array.from({ length: 10 }, (_, number) => `LOCK.ACQUIRE job-${number} EXCLUSIVE OWNER worker-${number} TTL 600000`));
  const rows = page.getByRole('region', { name: 'Locks' }).locator('tbody tr');
  await until('all locks', async () => (await rows.count()) === 10);
  await press('/');
  await page.keyboard.type('WORKER-7');
  await until('one lock', async () => (await rows.count()) === 1);
  assert.match(await rows.innerText(), /job-7/);
  await press('Tab');
}

/** Searches for a lock that is not among the hundred loaded ones, so that the page must query the node. */
async function searchFurther() {
  const names = Array.from({ length: 110 }, (_, number) => `far-${number}`);
  await redisLines(one, names.map((name) => `LOCK.ACQUIRE ${name} EXCLUSIVE OWNER carol TTL 600000`));
  await press('/', 'Control+a', 'Delete');
  await page.getByText('20 more locks are held').waitFor();
  const listed = await page.locator('tbody bdi').allInnerTexts();
  const absent = names.find((name) => !listed.includes(name));
  await page.keyboard.type(absent);
  await page.getByRole('button', { name: `Force release ${absent}`, exact: true }).waitFor();
  await redisLines(one, ['SELECT 3', ...names.map((name) => `LOCK.ACQUIRE ${name} EXCLUSIVE OWNER carol TTL 600000`)]);
  // The page repeats a search only after ten times its duration, so this wait has no limit of its own.
  await page.getByRole('button', { name: `Force release {db#3}${absent}`, exact: true }).waitFor({ timeout: 0 });
  await press('Tab');
}

async function theme() {
  const ground = () => page.evaluate(() => getComputedStyle(document.body.parentElement).backgroundColor);
  const before = await ground();
  await press('d', 'd');
  assert.notEqual(await ground(), before);
  await page.reload();
  assert.notEqual(await ground(), before, 'it is remembered');
}

await test(async () => {
  await tabs();
  await help();
  await work();
  await search();
  await searchFurther();
  await theme();
  assert.deepEqual(errors, []);
});
