/* Helpers for the tests of the tabs Browser, Messages and Connections. */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { execFile } from 'node:child_process';
import { createConnection } from 'node:net';
import process from 'node:process';
import { isDeepStrictEqual, promisify } from 'node:util';
import { until } from './browser.mjs';

export const range = (length, make) => Array.from({ length }, (_, number) => make(number));

/** Encodes commands, whose arguments may be Buffers. */
const encode = (commands) =>
  Buffer.concat(commands.flatMap((command) => [Buffer.from(`*${command.length}\r\n`), ...command.map((word) => (Buffer.isBuffer(word) ? word : Buffer.from(String(word)))).map((word) => Buffer.concat([Buffer.from(`$${word.length}\r\n`), word, Buffer.from('\r\n')]))]));

/** Runs commands on one connection, and fails if one of them does. */
export async function store(node, commands) {
  const env = { ...process.env, REDISCLI_AUTH: process.env.REDISCLI_AUTH || undefined }; // --pipe fails on an empty password.
  const done = promisify(execFile)('redis-cli', ['-p', String(node.resp), '--pipe', '--pipe-timeout', '0'], { env });
  done.child.stdin.on('error', () => {}).end(encode(commands)); // If redis-cli exits early, `done` has the reason.
  assert.match((await done).stdout, /errors: 0,/);
}

/** Opens a connection that stays open, and sends commands without waiting for their replies. */
export function connect(node, ...commands) {
  const socket = createConnection(node.resp, '127.0.0.1');
  socket.on('data', () => {}).on('error', () => {});
  socket.write(encode(commands));
  return socket;
}

/** Returns the text of each cell of the table with this label, row by row. */
export const rowsOf = (page, label) => page.locator(`[aria-label="${label}"] tbody tr`).evaluateAll((rows) => rows.map((row) => [...row.cells].map((cell) => cell.innerText.trim())));

/** Waits until `pick`, applied to the rows of a table, gives `expected`. */
export async function expectRows(page, label, expected, pick = (rows) => rows) {
  let found;
  await until(label, async () => isDeepStrictEqual((found = pick(await rowsOf(page, label))), expected)).catch(() => assert.deepEqual(found, expected));
}

export const press = (page, name) => page.getByRole('button', { name, exact: true }).click();

/** Types into a field and submits its form. */
export async function enter(page, label, text) {
  await page.getByLabel(label, { exact: true }).fill(text);
  await page.keyboard.press('Enter');
}

/** Finds a key by its name and selects it. */
export async function select(page, name) {
  await enter(page, 'Key or pattern', name);
  await expectRows(page, 'Keys', [name], (rows) => rows.map(([key]) => key));
  await press(page, name);
  await page.locator('.selected', { has: page.locator('#key-name', { hasText: name }) }).locator('.figures').waitFor();
}

/** Returns the first column of every page of a list, up to its last page. `what` is "keys", "elements" or "messages". */
export async function allPages(page, label, what) {
  const next = page.getByRole('button', { name: `Next ${what}` });
  const found = [];
  for (let number = 1; ; number += 1) {
    await page.locator('.pager', { has: next }).getByText(`Page ${number}, read at`).waitFor();
    found.push(...(await rowsOf(page, label)).map(([first]) => first));
    if (await next.getAttribute('aria-disabled')) {
      return found;
    }
    await next.click();
  }
}
