// The main loop of the JavaScript programs in this directory. A program takes a server URL, repeats its job until stdin
// is closed, and prints one line per round. After a server or connection error it starts a new round with new key
// names. A failed assertion, which means a wrong reply, ends the program.
import { AssertionError } from 'node:assert';
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';

export const url = process.argv[2] ?? 'redis://127.0.0.1:6379';
export const own = randomUUID().slice(0, 8);

/** Calls job(name) in a loop, with a new name each time, and prints the text that it resolves to. */
export async function repeat(job) {
  let [more, good] = [true, false];
  process.stdin.on('end', () => { more = false; }).resume();
  for (let round = 1; more || !good; round++) {
    try {
      console.log(await job(`${own}:${round}`));
      good = true;
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      console.log(`again: ${error?.message ?? error}`);
      good = false;
      await pause(100);
    }
  }
  process.exit(0);
}
