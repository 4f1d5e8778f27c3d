/**
 * Starts handlers one by one, so that acknowledgements and renewals go out between those that block the event loop.
 * The state is shared by all clients, as the event loop is.
 */
import { at, nextTurn, now, pause } from './time';

/** Handlers may block one turn of the event loop for this long before upkeep goes first. */
export const TURN_TIME = 10;
const STARTS_PER_TURN = 1000;
// Upkeep can need several turns of the event loop. After a turn of this length, it may finish before the next handler.
const LONG_TURN = 50;
const UPKEEP_WAIT_MAX = 500;

const waiting: (() => void)[] = [];
const upkeep = new Set<Promise<unknown>>();
let isStarting = false;

/** Registers an acknowledgement or a renewal that is under way. */
export function trackUpkeep<T>(request: Promise<T>): Promise<T> {
  upkeep.add(request);
  return request.finally(() => upkeep.delete(request));
}

/** Waits until the caller may start a handler. */
export function turnToStart(): Promise<void> {
  return new Promise((resolve) => {
    waiting.push(resolve);
    if (!isStarting) queueMicrotask(() => void startWaiting());
    isStarting = true;
  });
}

async function startWaiting(): Promise<void> {
  while (waiting.length > 0) {
    let began: number | undefined;
    const startNext = (): void => {
      began ??= now();
      if (now() - began < TURN_TIME) waiting.shift()?.();
    };
    // With a callback of its own, a handler that returns at once is not charged for the time that the next one blocks.
    for (let left = Math.min(waiting.length, STARTS_PER_TURN); left > 0; left--) setImmediate(startNext);
    await nextTurn();
    const blocked = now() - (began ?? now());
    if (blocked >= LONG_TURN) await finishUpkeep(Math.min(blocked, UPKEEP_WAIT_MAX));
  }
  isStarting = false;
}

async function finishUpkeep(timeout: number): Promise<void> {
  await pause(1); // The timers of overdue renewals run first.
  await nextTurn();
  await new Promise<void>((resolve) => {
    const cancel = at(now() + timeout, resolve);
    void Promise.allSettled(upkeep).then(cancel).then(resolve);
  });
}
