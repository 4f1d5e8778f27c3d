/** Implements getOrFill(). See docs/internals/cache.md, "Fills in the libraries". */
import { AsyncLocalStorage } from 'node:async_hooks';

import type { Cluster } from './cluster';
import { describe, hasCode, ignore, isTransient, UnavailableError } from './errors';
import { asBytes, asFields, asNumber, type Command, encode, type Fields, type Value } from './protocol';
import { request, type RequestOptions, UPKEEP } from './request';
import { now, pause, watch } from './time';

const LEASE = 5000;
const SECOND_LEASE = 8000;
const LATER_LEASE = 1;
const EXPIRING = 1000;
const POLL_INTERVAL = 500;
const RENEW_INTERVAL = 1500;
const LOAD_TIME_MAX = 60_000;
const ABANDON_TIMEOUT = 2000;
const PROBE_TIMEOUT = 1000;
const PROBE_PAUSE = 2000;
const NO_ROOM_CODES = ['LIMIT', 'OOM', 'FULL'];

/** One run of a loader. */
class Load {
  readonly deadline = now() + LOAD_TIME_MAX;
  readonly ending = new AbortController();
  isRenewable = true;
  /** This stays undefined if the loading call is aborted. */
  outcome: { value: Buffer } | { error: unknown } | undefined;

  /** The callers up to the number `covers` may use the outcome. */
  constructor(readonly key: string, public covers: number) {}

  get isRunning(): boolean {
    return !this.ending.signal.aborted;
  }

  isWorthJoining(number: number, hasLease: boolean): boolean {
    if (!this.isRunning) return number <= this.covers && this.outcome !== undefined;
    return now() < this.deadline && (number <= this.covers || !hasLease || !this.isRenewable);
  }
}

const enclosingLoads = new AsyncLocalStorage<Load[]>();
let runningLoaders = 0;

/** During an outage, a client's calls with `fallback` try the cluster briefly and rarely. */
const outages = new WeakMap<Cluster, { error: UnavailableError; probeAt: number }>();

/** The concurrent callers of one key, which are numbered as they begin. */
export interface Callers {
  begun: number;
  ended: number;
  latest?: Load;
  /** This request waits at the server on behalf of them all. */
  waiting?: Promise<Fields | undefined>;
}

interface FillArguments {
  key: string;
  loader: (key: string) => Value | PromiseLike<Value>;
  expiry: Command;
  fallback: boolean;
  signal: AbortSignal | undefined;
}

/** One call of getOrFill(). */
export class FillCall {
  private leaseTime = SECOND_LEASE;
  private outage: UnavailableError | undefined;

  constructor(
    private readonly cluster: Cluster, private readonly callers: Callers, private readonly given: FillArguments,
  ) {}

  async run(number: number): Promise<Buffer> {
    const { cluster, callers, given: { key, signal } } = this;
    const isNested = enclosingLoads.getStore()?.some((load) => load.isRunning && load.key === key);
    let wait = 0;
    let deadline = now() + cluster.timeout;
    for (;;) {
      const lease = await this.ask(wait);
      if (lease.value) return asBytes(lease.value);
      const token = lease.token ? asNumber(lease.token) : undefined;
      wait = 'wait_ms' in lease && !isNested ? Math.min(POLL_INTERVAL, Math.ceil(deadline - now())) : 0;
      let load = callers.latest;
      if (!isNested && load?.isWorthJoining(number, token !== undefined)) {
        void this.abandon(token);
        await pause(LEASE, [load.ending.signal, signal, cluster.closed]);
      } else if (wait > 0) {
        continue;
      } else {
        load = new Load(key, callers.begun);
        if (!isNested) callers.latest = load;
        await this.runLoad(load, token);
      }
      signal?.throwIfAborted();
      if (!load.isRunning && load.outcome && number <= load.covers) {
        if ('error' in load.outcome) throw load.outcome.error;
        return Buffer.from(load.outcome.value); // Each caller may modify its own copy.
      }
      wait = 0;
      deadline = now() + cluster.timeout;
    }
  }

  /** Returns the `value`, a `token` or `wait_ms`. It returns none of them if there can be no lease. */
  private async ask(wait: number): Promise<Fields> {
    if (this.outage) return {};
    const { key, signal, fallback } = this.given;
    let { timeout } = this.cluster;
    const known = fallback && !signal?.aborted && !this.cluster.closed.aborted && outages.get(this.cluster);
    if (known) {
      if (now() < known.probeAt) {
        this.outage = known.error;
        return {};
      }
      known.probeAt = now() + PROBE_TIMEOUT + PROBE_PAUSE;
      timeout = Math.min(timeout, PROBE_TIMEOUT);
    }
    try {
      const lease = await this.lease(wait, timeout).catch(async (error: unknown): Promise<Fields> => {
        // Only GET returns a value of more than 1 MiB, and a full cache has no room for a lease.
        if (!hasCode(error, ...NO_ROOM_CODES)) throw error;
        return { value: await request(this.cluster, 'read', ['GET', key], { signal }) };
      });
      outages.delete(this.cluster);
      const left = asNumber(lease.wait_ms ?? 0);
      if (left > LEASE && left <= SECOND_LEASE) this.leaseTime = LATER_LEASE;
      else if (left > LATER_LEASE && left <= EXPIRING) this.leaseTime = SECOND_LEASE;
      return lease;
    } catch (error) {
      if (!fallback || !(error instanceof UnavailableError)) throw error;
      this.outage = error;
      outages.set(this.cluster, { error, probeAt: now() + PROBE_PAUSE });
      return {};
    }
  }

  private async lease(wait: number, timeout: number): Promise<Fields> {
    const { cluster, callers, given: { key, signal } } = this;
    if (wait > 0 && !callers.waiting) {
      const options: RequestOptions = { lane: 'waiting', timeout: wait + timeout, signal };
      const command = ['CACHE.LEASE', key, 'WAIT', wait, 'FILL', this.leaseTime];
      const reply = request(cluster, 'read', command, options).then(asFields).finally(() => delete callers.waiting);
      callers.waiting = reply.catch(ignore);
      return reply;
    }
    // Another caller's reply may be older than this call, so its value must not be used.
    const shared = wait > 0 && callers.waiting && await watch(callers.waiting, [signal]);
    if (shared && !shared.value) return { wait_ms: shared.wait_ms ?? 0 };
    return asFields(await request(cluster, 'read', ['CACHE.LEASE', key], { lane: 'leases', signal, timeout }));
  }

  /** Records the loader's outcome in `load`, and ends the lease. */
  private async runLoad(load: Load, token: number | undefined): Promise<void> {
    const { callers, given: { key, signal } } = this;
    if (token) void this.renew(load, token);
    if (this.outage) this.cluster.warn(`loading the key '${key}' without the cache: ${describe(this.outage)}`);
    try {
      const value = await this.callLoader(load);
      const { begun } = callers;
      load.outcome = { value };
      if (token && await this.store(value, token)) load.covers = begun;
    } catch (error) {
      const { begun } = callers;
      if (!signal?.aborted) load.outcome = { error };
      if (await watch(this.abandon(token), [signal])) load.covers = begun;
    } finally {
      load.ending.abort();
    }
  }

  private async callLoader(load: Load): Promise<Buffer> {
    const { key, loader, signal } = this.given;
    const outer = enclosingLoads.getStore()?.filter((each) => each.isRunning) ?? [];
    runningLoaders++;
    try {
      const loaded = enclosingLoads.run([...outer, load], () => Promise.resolve(loader(key)));
      return Buffer.from(encode(await watch(loaded, [signal])));
    } finally {
      if (--runningLoaders === 0) enclosingLoads.disable(); // While it is enabled, it slows down every promise.
    }
  }

  private async renew(load: Load, token: number): Promise<void> {
    const command = ['CACHE.LEASE', load.key, 'RENEW', token, 'FILL', LEASE];
    const { signal } = load.ending;
    while (load.isRenewable) {
      await pause(RENEW_INTERVAL, [signal]);
      if (!load.isRunning || now() >= load.deadline) return;
      try {
        if (await request(this.cluster, 'read', command, { lane: 'upkeep', timeout: LEASE, signal }) !== 1) return;
      } catch (error) {
        load.isRenewable = isTransient(error);
      }
    }
  }

  /** Returns whether the lease was still valid. It throws only what the application must correct. */
  private async store(value: Buffer, token: number): Promise<boolean> {
    const { key, expiry, signal } = this.given;
    try {
      await request(this.cluster, 'idempotent', ['SET', key, value, ...expiry, 'FILL', token], { signal });
      return true;
    } catch (error) {
      if (hasCode(error, 'STALEFILL')) return false;
      if (!isTransient(error) && !hasCode(error, ...NO_ROOM_CODES)) throw error;
      this.cluster.warn(`caching the key '${key}' failed: ${describe(error)}`);
      const wasValid = this.abandon(token);
      return !isTransient(error) && watch(wasValid, [signal]);
    }
  }

  /** Gives up a lease, so that nobody need wait for it to expire. Returns whether it was still valid. */
  private async abandon(token: number | undefined): Promise<boolean> {
    if (!token) return false;
    const command = ['CACHE.LEASE', this.given.key, 'ABANDON', token];
    const reply = request(this.cluster, 'read', command, { ...UPKEEP, timeout: ABANDON_TIMEOUT });
    this.cluster.finishBeforeClose(reply);
    return await reply.catch(ignore) === 1;
  }
}
