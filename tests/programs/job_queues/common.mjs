// Helpers for the JavaScript programs in this directory. README.md describes how the programs are run.
import { setTimeout as pause } from 'node:timers/promises';

const url = new URL(process.env.REDIS_URL ?? 'redis://127.0.0.1:6379');
export const address = { host: url.hostname, port: Number(url.port) };
if (url.username) Object.assign(address, { username: url.username, password: url.password });
if (url.protocol === 'rediss:') address.tls = {};

/** Polls until condition() resolves to a truthy value, and returns that value. The test bounds the time. */
export async function until(condition) {
  for (;;) {
    const value = await condition();
    if (value) return value;
    await pause(20);
  }
}

/** Returns the numbers from 0 to count - 1. */
export const range = (count) => Array.from({ length: count }, (_, index) => index);

/** Ends the program with a failure. Libraries report many server errors only as 'error' events. */
export function fail(error) {
  console.error(error);
  process.exit(1);
}
