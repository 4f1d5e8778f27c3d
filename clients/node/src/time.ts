/**
 * The clock, timers and cancellation. All times are in milliseconds.
 *
 * Neither these timers nor the library's sockets keep the process alive. Only keepAlive() does.
 */
import os from 'node:os';
import { performance } from 'node:perf_hooks';

import { Registry } from './registry';

export const DAY = 86_400_000;
export const RETRY_PAUSE = 50;
export const TICK = 50;
const PAUSE_MAX = 1000;
const TIMER_MAX = 250;
const CLOCK_JUMP_MIN = 20;

export type Cancel = () => void;
export type Signals = readonly (AbortSignal | undefined)[];

const uptimeLead = (): number => os.uptime() * 1000 - performance.now();
const firstUptimeLead = uptimeLead();
let wallLead = Date.now() - performance.now();
let suspended = 0;

/** Returns a monotonic time that includes the periods for which the machine was suspended. */
export function now(): number {
  const running = performance.now();
  const lead = Date.now() - running;
  // The wall clock jumps after a suspend, and when it is set. The uptime tells these apart, but is slow to read.
  if (Math.abs(lead - wallLead) > CLOCK_JUMP_MIN) {
    wallLead = lead;
    suspended = Math.max(suspended, uptimeLead() - firstUptimeLead);
  }
  return running + suspended;
}

/** Calls `action` once now() has reached `time`. Timers stand still during a suspend, so none exceeds `step`. */
export function at(time: number, action: () => void, step = TIMER_MAX): Cancel {
  const arm = (): NodeJS.Timeout => setTimeout(() => {
    if (now() >= time) action();
    else timer = arm();
  }, Math.max(1, Math.min(Math.ceil(time - now()), step))).unref();
  let timer = arm();
  return () => clearTimeout(timer);
}

/** Waits until the callbacks and promises of this turn of the event loop have run. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

// One timer serves all callers of keepAlive(). An open client is one of them, so the others rarely have to start it.
let keptAlive = 0;
let aliveTimer: NodeJS.Timeout | undefined;

function endKeepAlive(): void {
  if (--keptAlive === 0) clearInterval(aliveTimer);
}

/** Keeps the process from exiting until the promise is settled. The caller must handle its failure. */
export function keepAlive<T>(promise: Promise<T>): Promise<T> {
  if (keptAlive++ === 0) aliveTimer = setInterval(() => undefined, DAY);
  promise.then(endKeepAlive, endKeepAlive);
  return promise;
}

/**
 * Returns a controller whose signal calls `check` before it is read. A blocked event loop runs no timers, so this is
 * the only way to abort a signal in time for code that polls it.
 */
export function checkingController(check: () => unknown): AbortController {
  const controller = new AbortController();
  const { signal } = controller;
  for (const name of ['aborted', 'reason', 'throwIfAborted']) {
    const get = (): unknown => {
      check();
      return Reflect.get(Object.getPrototypeOf(signal) as object, name, signal);
    };
    Object.defineProperty(signal, name, { get, configurable: true });
  }
  return controller;
}

type AbortAction = (reason: unknown) => void;

// Any number of calls share one listener on a signal, because Node.js warns of a leak beyond ten.
const abortActions = new WeakMap<AbortSignal, Registry<AbortAction>>();

function runAbortActions(this: AbortSignal): void {
  for (const action of abortActions.get(this) ?? []) action(this.reason);
}

function subscribe(signal: AbortSignal, action: AbortAction): Cancel {
  const actions = abortActions.get(signal) ?? new Registry();
  if (actions.isEmpty) {
    abortActions.set(signal, actions);
    signal.addEventListener('abort', runAbortActions);
  }
  const remove = actions.add(action);
  return () => {
    remove();
    if (actions.isEmpty) signal.removeEventListener('abort', runAbortActions);
  };
}

/** Calls `action` for each of the signals that is or becomes aborted. */
export function onAbort(signals: Signals, action: AbortAction): Cancel {
  const cancels = signals.map((signal) => signal && subscribe(signal, action));
  for (const signal of signals) if (signal?.aborted) action(signal.reason);
  return () => cancels.forEach((cancel) => cancel?.());
}

// All waiting requests share one timer, because there may be thousands.
const tickActions = new Registry<() => void>();
let ticker: NodeJS.Timeout | undefined;

function tick(): void {
  for (const action of tickActions) action();
  if (!tickActions.isEmpty) return;
  clearInterval(ticker);
  ticker = undefined;
}

function onTick(action: () => void): Cancel {
  // After the event loop was blocked, timers run first. An immediate runs once the waiting replies have been read.
  ticker ??= setInterval(() => setImmediate(tick), TICK).unref();
  return tickActions.add(action);
}

/**
 * Waits for a promise, unless a signal is aborted or `onStall`, which is called every TICK, returns an error.
 * `onFailure` is called before the result is rejected.
 */
export function watch<T>(
  promise: Promise<T>, signals: Signals, onStall?: () => Error | undefined, onFailure?: () => void,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const cancels: Cancel[] = [];
    const fail = (error: Error): void => {
      for (const cancel of cancels) cancel();
      onFailure?.();
      reject(error);
    };
    promise.then((value) => {
      for (const cancel of cancels) cancel();
      resolve(value);
    }, fail);
    for (const signal of signals) {
      if (signal?.aborted) return fail(signal.reason as Error);
      if (signal) cancels.push(subscribe(signal, fail as AbortAction));
    }
    if (!onStall) return;
    cancels.push(onTick(() => {
      const error = onStall();
      if (error) fail(error);
    }));
  });
}

/** Returns the pause that follows this one if a request keeps failing. */
export const longerPause = (duration: number): number => Math.min(2 * duration, PAUSE_MAX);

/** Waits for that long, or until one of the signals is aborted. It never rejects. */
export async function pause(duration: number, signals: Signals = []): Promise<void> {
  const cancels: Cancel[] = [];
  await new Promise<void>((resolve) => {
    cancels.push(at(now() + duration, resolve), onAbort(signals, () => resolve()));
  });
  for (const cancel of cancels) cancel();
}
