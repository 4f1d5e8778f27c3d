/*
 * On a cluster with a password, the page switches nodes without another login and can still change things. A page of
 * another site can neither read nor write, even with the password.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import process from 'node:process';
import { fault, logIn, nodes, open, test } from './browser.mjs';

const site = process.env.SYNAXIS_SITE;
const { page, errors, context } = await open(nodes[0], { site, hash: '#locks', sentence: '.sentence.warn', ignoreHTTPSErrors: true });

/** Waits until the page uses a node other than `left` and all groups have a leader. Returns that node's name. */
async function switchedFrom(left) {
  await page.locator('#status', { hasText: new RegExp(`2 of 3 nodes up, (\\d+) of \\1 groups have a leader.*Using (?!${left})`) }).waitFor();
  return (await page.locator('#in-use').innerText()).match(/Using (n\d)/)[1];
}

/** Sends a POST and a DELETE through the node in use. */
async function publishAndDelete() {
  const box = page.locator('#try');
  await page.getByRole('button', { name: 'Try it' }).click();
  await box.getByLabel('Action', { exact: true }).selectOption('Publish a message');
  await box.getByRole('button', { name: 'Publish a message' }).click();
  await box.getByText('"message_id"').waitFor();
  await page.keyboard.press('Escape');
  await page.locator('#tab-queues').click();
  await page.getByRole('link', { name: 'mail', exact: true }).click();
  await page.getByRole('button', { name: 'Delete mail' }).click();
  await page.getByRole('button', { name: 'Delete topic' }).click();
  await page.getByText('No topics').waitFor();
}

async function anotherSite() {
  const server = createServer((_, response) => response.end('another site')).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const other = await context.newPage();
  await other.goto(`http://127.0.0.1:${server.address().port}/`);
  const outcomes = await other.evaluate((origin) => {
    const headers = { Authorization: 'Bearer secret', 'Content-Type': 'application/json' };
    const requests = [['/readyz'], ['/events', { headers }], ['/publish', { method: 'POST', headers, body: '{"topic":"foreign","payload":"x"}' }]];
    return Promise.all(requests.map(([path, options]) => fetch(origin + path, options).then(() => 'answered', () => 'blocked')));
  }, `${site}:${nodes[0].http}`);
  assert.deepEqual(outcomes, ['blocked', 'blocked', 'blocked']);
  await other.close();
}

await test(async () => {
  await logIn(page, 'default', 'secret');
  await page.locator('.sentence.good').waitFor();
  await anotherSite();
  await fault('kill', 'n1');
  const second = await switchedFrom('n1');
  await page.getByText(`Using ${second} (switched from n1)`).waitFor();
  await publishAndDelete();
  await fault('restart');
  await page.locator('.sentence.good').waitFor();
  await fault('freeze', second); // Its connections stay open, so only the silence shows that it has failed.
  await switchedFrom(second);
  assert.deepEqual(errors, []);
});
