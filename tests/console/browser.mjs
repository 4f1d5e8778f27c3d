/* Helpers for the console tests: a Chromium page that records all errors, and functions that run redis-cli. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import path from 'node:path';
import process from 'node:process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const ROOT = path.resolve(path.dirname(fileURLToPath(import.meta.url)), '../..');
export const load = createRequire(path.join(ROOT, '.run/tools/console/package.json'));
const { chromium } = load('playwright-core');
const run = promisify(execFile);

/** The nodes that test_console.py started, as [{name, resp, http, pid}]. */
export const nodes = JSON.parse(process.env.SYNAXIS_NODES ?? '[]');
export const SLOW = Number(process.env.SYN_TEST_SLOW ?? 1);
const WAIT_MS = 40000 * SLOW;

/** Runs one command through redis-cli, and returns its reply as text. */
export const redis = async (node, ...words) => (await run('redis-cli', ['-p', String(node.resp), ...words])).stdout.trimEnd();

/** Runs several commands through redis-cli, one per line, and returns the output. */
export async function redisLines(node, lines) {
  const answered = run('redis-cli', ['-p', String(node.resp)]);
  answered.child.stdin.end(`${lines.join('\n')}\n`);
  return (await answered).stdout;
}

/** Starts a command that may block, such as a lock request. The promise never rejects, so it need not be awaited. */
export const later = (node, ...words) => redis(node, ...words).catch((error) => String(error));

/** Asks test_console.py to apply one of its FAULTS to the named nodes, and waits until it has. */
export async function fault(kind, ...names) {
  console.log(`FAULT ${kind} ${names.join(' ')}`);
  await once(process.stdin, 'data');
}

export async function until(what, condition) {
  const deadline = Date.now() + WAIT_MS;
  for (;;) {
    const found = await condition();
    if (found) {
      return found;
    }
    assert(Date.now() < deadline, `no end of waiting for ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium', args: ['--no-sandbox', '--disable-gpu'] });

const pending = new Set(); // unanswered requests of all pages, printed when a test fails

/**
 * Opens a node's console. The returned `errors` collects exceptions, unexpected dialogs, and the browser's warnings and
 * errors, except those about failed requests, which tests cause on purpose.
 */
export async function open(node, { hash = '', site = 'http://127.0.0.1', sentence = '.sentence.good, .sentence.bad', ...options } = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, ...options });
  const page = await context.newPage();
  const errors = [];
  page.setDefaultTimeout(WAIT_MS);
  page.on('pageerror', (error) => errors.push(String(error.stack)));
  page.on('console', (message) => {
    if (['error', 'warning'].includes(message.type()) && !/Failed to load resource|ERR_CONNECTION|ERR_INCOMPLETE/.test(message.text())) {
      errors.push(message.text());
    }
  });
  page.on('request', (request) => pending.add(request));
  page.on('requestfinished', (request) => pending.delete(request));
  page.on('requestfailed', (request) => pending.delete(request));
  page.on('dialog', (dialog) => {
    errors.push(`a dialog: ${dialog.message()}`);
    dialog.dismiss();
  });
  await page.goto(`${site}:${node.http}/${hash}`);
  await page.locator(sentence).waitFor();
  return { page, errors, context };
}

/** Fills in the login form and submits it. */
export async function logIn(page, user, password) {
  await page.getByLabel('User', { exact: true }).fill(user);
  await page.getByLabel('Password').fill(password);
  await page.getByRole('button', { name: 'Log in' }).click();
}

/** Runs the test steps, closes the browser, and exits. The exit code is 1 if a step failed. */
export async function test(steps) {
  try {
    await steps();
  } catch (error) {
    console.error(error.stack ?? error);
    process.exitCode = 1;
    console.error('not answered:', [...pending].map((request) => request.url()).join(' '));
    for (const context of browser.contexts()) {
      for (const page of context.pages()) {
        console.error('the page said:', (await page.locator('body').innerText().catch(() => '')).slice(0, 1500));
      }
    }
  } finally {
    await browser.close();
    process.exit(); // Exit without waiting for commands that are still blocked on a lock.
  }
}
