/**
 * Starts handlers one by one, so that acknowledgements and renewals go out between those that block the event loop.
 * The state is shared by all clients, as the event loop is.
 */
import { Registry } from './registry';
import { at, keepAlive, nextTurn, now, pause } from './time';

/** Handlers may block one turn of the event loop for this long before upkeep goes first. */
export const TURN_TIME = 10;
const STARTS_PER_TURN = 1000;
// Upkeep can need several turns of the event loop. After a turn of this length, it may finish before the next handler.
const LONG_TURN = 50;
const UPKEEP_WAIT_MAX = 500;

const waiting: (() => void)[] = [];
const upkeep = new Registry<Promise<unknown>>();
let awaitedReplies = 0;
let isStarting = false;
let resuming: { began: number; last: Promise<void> } | undefined;

/** Registers an acknowledgement or a renewal that is under way. */
export function trackUpkeep<T>(request: Promise<T>): Promise<T> {
  const forget = upkeep.add(request);
  request.then(forget, forget);
  return request;
}

/** Waits until the caller may start a handler. */
export function turnToStart(): Promise<void> {
  return new Promise((resolve) => {
    waiting.push(resolve);
    if (!isStarting) queueMicrotask(() => void startWaiting());
    isStarting = true;
  });
}

export const hasWaitingStarts = (): boolean => waiting.length > 0;

/** Registers a request, which must end with turnToResume(). */
export function expectReply(): void {
  awaitedReplies++;
}

/**
 * Waits until the caller may continue with a reply. Handlers whose replies arrive together would otherwise all block
 * in one turn. They resume a few microtasks apart, so that their next requests still share one write. A reply
 * that is alone need not wait.
 */
export function turnToResume(): Promise<void> | undefined {
  if (--awaitedReplies === 0 && !resuming) return undefined;
  const burst = (resuming ??= { began: now(), last: Promise.resolve() });
  const turn: Promise<void> = burst.last.then(async () => {
    const blocked = now() - burst.began;
    if (blocked >= LONG_TURN) {
      await keepAlive(finishUpkeep(blocked));
      burst.began = now();
    }
    if (burst.last === turn) resuming = undefined;
  });
  return (burst.last = turn);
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
    if (blocked >= LONG_TURN) await finishUpkeep(blocked);
  }
  isStarting = false;
}

/** Waits for the upkeep that is due, but no longer than the event loop was blocked. */
async function finishUpkeep(blocked: number): Promise<void> {
  await pause(1); // The timers of overdue renewals run first.
  await nextTurn();
  await new Promise<void>((resolve) => {
    const cancel = at(now() + Math.min(blocked, UPKEEP_WAIT_MAX), resolve);
    void Promise.allSettled(upkeep).then(cancel).then(resolve);
  });
}
