/**
 * Waits for the ends of messages. All of a client's waiters share one connection, whatever their topics.
 *
 * QUEUE.WAIT is stateless, and ends the one before it on its connection. Whenever a waiter joins or the latest is
 * answered, the whole set is therefore sent again (docs/internals/libraries.md).
 */
import type { Abortable } from './arguments';
import type { Cluster } from './cluster';
import { ignore, isTransient, lacksOutcomes, lacksRoom } from './errors';
import { asList, asText, checked, field, type Reply } from './protocol';
import { exchange, type Link } from './request';
import { at, DAY, keepAlive, nextTurn, now, onAbort, pause, RETRY_PAUSE, watch } from './time';

const WAITERS_MAX = 50_000; // One QUEUE.WAIT takes this many messages.
const BLOCK_TIME = 60_000;

export interface WaitOptions extends Abortable {
  /** By default, there is no timeout. Neither it nor `signal` cancels the job. */
  timeout?: number;
}

interface Waiter {
  readonly topic: string;
  readonly id: string;
  resolve(description: Reply): void;
  reject(error: unknown): void;
}

/** Runs `action` with a signal that `given` aborts, and that is aborted with `late()` after the timeout. */
export async function withTimeout<T>(
  timeout: number, given: AbortSignal | undefined, late: () => Error, action: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const deadline = now() + timeout;
  const end = new AbortController();
  const cancels = [at(deadline, () => end.abort(late()), DAY), onAbort([given], (reason) => end.abort(reason))];
  try {
    return await keepAlive(action(end.signal));
  } finally {
    for (const cancel of cancels) cancel();
  }
}

/** The waiters of one connection. */
class WaiterSet {
  readonly waiters = new Set<Waiter>();
  /** This is aborted when the last waiter gives up. It is undefined while nothing is sent. */
  private serving: AbortController | undefined;
  private hasGrown = false;
  private wake: () => void = ignore;

  constructor(private readonly cluster: Cluster) {}

  async wait(topic: string, id: string, signal: AbortSignal): Promise<Reply> {
    const waiter: Waiter = { topic, id, resolve: ignore, reject: ignore };
    const description = new Promise<Reply>((resolve, reject) => Object.assign(waiter, { resolve, reject }));
    this.waiters.add(waiter);
    this.hasGrown = true;
    this.wake();
    if (!this.serving) void this.run();
    try {
      return await watch(description, [signal, this.cluster.closed]);
    } finally {
      if (this.waiters.delete(waiter) && this.waiters.size === 0) this.serving?.abort();
    }
  }

  /** Serves the waiters until none is left, through any outage. It never rejects. */
  private async run(): Promise<void> {
    const { cluster, waiters } = this;
    for (let first; ([first] = waiters, first);) {
      const { signal } = (this.serving = new AbortController());
      const options = { lane: 'waiting', timeout: BLOCK_TIME + cluster.timeout, isPatient: true, signal } as const;
      // The pause lets the waiters of one turn of the event loop share a command.
      await nextTurn();
      await exchange(cluster, 'read', ['QUEUE.WAIT', first.topic], options, this.attempt).catch((error: unknown) => {
        if (signal.aborted) return undefined;
        if (isTransient(error)) return pause(RETRY_PAUSE);
        for (const waiter of waiters) this.fail(waiter, error);
        return undefined;
      });
    }
    this.serving = undefined;
  }

  /** Keeps one or two commands unanswered, and returns when the last of them is answered. */
  private readonly attempt = async (link: Link): Promise<void> => {
    let asked: Waiter[] = [];
    const ask = (): Promise<void> => {
      this.hasGrown = false;
      return this.ask(link, (asked = [...this.waiters]), BLOCK_TIME);
    };
    try {
      for (let latest = ask(); ;) {
        const grown = new Promise<boolean>((resolve) => (this.wake = () => resolve(true)));
        if (!this.hasGrown && !(await Promise.race([latest, grown]))) return;
        await nextTurn();
        const earlier = latest;
        (latest = ask()).catch(ignore);
        await earlier;
      }
    } catch (error) {
      link.discard();
      if (isTransient(error) || lacksOutcomes(error)) throw error;
      // One wrong ID or forbidden topic fails the whole command, so each waiter is tried alone.
      await Promise.all(asked.map((waiter) => this.ask(link, [waiter], 1).catch((own: unknown) => {
        if (isTransient(own)) throw own;
        if (!lacksRoom(own)) this.fail(waiter, own);
      })));
      await pause(RETRY_PAUSE);
    }
  };

  private async ask(link: Link, asked: Waiter[], block: number): Promise<void> {
    if (asked.length === 0) return;
    const command = ['QUEUE.WAIT', String(block)];
    for (const { topic, id } of asked) command.push(topic, id);
    const rows = asList(checked((await link.send([command]))[0]));
    const ended = new Map(rows.map((row) => [asText(field(row, 'id')), row]));
    for (const waiter of asked) {
      const row = ended.get(waiter.id);
      if (row && this.waiters.delete(waiter)) waiter.resolve(row);
    }
  }

  private fail(waiter: Waiter, error: unknown): void {
    if (this.waiters.delete(waiter)) waiter.reject(error);
  }
}

const setsOfCluster = new WeakMap<Cluster, WaiterSet[]>();

/** Returns the reply of QUEUE.DESCRIBE for a message, once it has ended or is a dead letter. */
export function waitForEnd(cluster: Cluster, topic: string, id: string, signal: AbortSignal): Promise<Reply> {
  const sets = setsOfCluster.get(cluster) ?? [];
  let set = sets.find(({ waiters }) => waiters.size < WAITERS_MAX);
  if (!set) setsOfCluster.set(cluster, [...sets, (set = new WaiterSet(cluster))]);
  return set.wait(topic, id, signal);
}
