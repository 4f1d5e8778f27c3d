/** Reads, writes and fills keys. */
import { type Abortable, checkFunction, checkOptions, duration } from './arguments';
import type { Cluster } from './cluster';
import { describe, hasCode, ignore, isTransient } from './errors';
import { fenceOption, type Lock } from './lock';
import {
  asBytes, asFields, asList, asNumber, checked, type Command, encode, type Fields, type Value,
} from './protocol';
import { exchange, request, type RequestOptions, transact, UPKEEP } from './request';
import { now, watch } from './time';

const ABANDON_TIMEOUT = 2000;
// A transaction needs copies of its value in the server.
const GUARDED_BYTES_MAX = 16 << 20;

export interface FillOptions extends Abortable {
  /** How long the value is kept. The default is no limit. */
  ttl?: number;
}

export interface SetOptions extends FillOptions {
  /** The write is refused with LockLostError if this lock is lost, or if a later holder has written the key. */
  fence?: Lock;
}

function ttlOption(ttl: number | undefined): Command {
  return ttl === undefined ? [] : ['PX', duration('ttl', ttl, 1)];
}

/** The keys of a cluster. */
export class Cache {
  readonly #cluster: Cluster;
  /** These requests wait at the server for another caller to fill their keys. */
  readonly #waits = new Map<string, Promise<unknown>>();

  /** @internal */
  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Returns the value of `key`, or null if it does not exist. */
  async get(key: string, options: Abortable = {}): Promise<Buffer | null> {
    checkOptions(options);
    const reply = await request(this.#cluster, 'read', ['GET', key], options);
    return reply === null ? null : asBytes(reply);
  }

  /** Stores a value, at most once. After a lost reply, it rejects with UnknownOutcomeError. */
  async set(key: string, value: Value, options: SetOptions = {}): Promise<void> {
    checkOptions(options, 'ttl', 'fence');
    await this.#write(['SET', key, value, ...ttlOption(options.ttl), ...fenceOption(options.fence)], options);
  }

  /** Deletes `key`, at most once. A fill that is under way is then not stored. */
  async delete(key: string, options: Abortable = {}): Promise<void> {
    checkOptions(options);
    await this.#write(['DEL', key], options);
  }

  /**
   * Returns the value of `key`. If it is missing, one caller in the cluster stores `load(key)`, and the others wait.
   *
   * If `load` fails, so does this call, and the next caller loads. A loaded value is returned even if it is not stored,
   * because it exceeds 1 MiB, the key was written meanwhile, or the cluster is full or has become unavailable.
   */
  async getOrFill(
    key: string, load: (key: string) => Value | PromiseLike<Value>, options: FillOptions = {},
  ): Promise<Buffer> {
    checkOptions(options, 'ttl');
    checkFunction('load', load);
    const { signal } = options;
    const expiry = ttlOption(options.ttl);
    const lease = await this.#lease(key, signal).catch(async (error: unknown): Promise<Fields> => {
      // Only GET returns a value of more than 1 MiB, and a full cache has no room for a lease.
      if (hasCode(error, 'LIMIT', 'OOM', 'FULL')) return { value: await this.get(key, { signal }) };
      throw error;
    });
    if (lease.value) return asBytes(lease.value);
    const token = lease.token ? asNumber(lease.token) : undefined;
    let isFilled = false;
    try {
      const value = Buffer.from(encode(await watch(Promise.resolve(load(key)), [signal])));
      if (token) isFilled = await this.#fill(key, [value, ...expiry, 'FILL', token], signal);
      return value;
    } finally {
      if (token && !isFilled) this.#abandon(key, token);
    }
  }

  /**
   * Sends a write in a transaction that watches its key, so that an attempt that was abandoned at a failed node cannot
   * undo a later write. It is sent alone if the user may not use transactions, or if other writers could starve one.
   */
  async #write(command: Command, { signal }: Abortable): Promise<void> {
    const encoded = command.map(encode);
    const deadline = now() + this.#cluster.timeout;
    const options: RequestOptions = { lane: 'exclusive', signal };
    if (encoded.every((argument) => Buffer.byteLength(argument) <= GUARDED_BYTES_MAX)) {
      const isDone = await exchange(this.#cluster, 'once', options, async (link) => {
        const replies = await transact(link, [encoded], encoded[1]).catch((error: unknown) => {
          if (hasCode(error, 'NOPERM', 'EXECABORT')) return null;
          throw error;
        });
        asList(replies ?? []).forEach(checked);
        return replies !== null;
      });
      if (isDone) return;
    }
    await request(this.#cluster, 'once', encoded, { ...options, timeout: deadline - now() });
  }

  /** Returns the `value` or a fill `token`, or neither if others have held the lease for the whole timeout. */
  async #lease(key: string, signal: AbortSignal | undefined): Promise<Fields> {
    const cluster = this.#cluster;
    const deadline = now() + cluster.timeout;
    for (;;) {
      const lease = asFields(await request(cluster, 'read', ['CACHE.LEASE', key], { signal }));
      const left = Math.ceil(deadline - now());
      if (lease.value || lease.token || left <= 0) return lease;
      // Only one caller of a key takes a connection to wait. The others ask again when it has its reply.
      const earlier = this.#waits.get(key);
      if (!earlier) {
        const options: RequestOptions = { lane: 'waiting', timeout: left + cluster.timeout, signal };
        const reply = request(cluster, 'read', ['CACHE.LEASE', key, 'WAIT', left], options);
        this.#waits.set(key, reply.catch(ignore).finally(() => this.#waits.delete(key)));
        return asFields(await reply);
      }
      await watch(earlier, [signal]);
    }
  }

  /** Returns whether the value was stored. It throws only what the application must correct, such as a permission. */
  async #fill(key: string, rest: Command, signal: AbortSignal | undefined): Promise<boolean> {
    try {
      await request(this.#cluster, 'idempotent', ['SET', key, ...rest], { signal });
      return true;
    } catch (error) {
      if (hasCode(error, 'STALEFILL')) return false;
      if (!isTransient(error) && !hasCode(error, 'LIMIT', 'OOM', 'FULL')) throw error;
      this.#cluster.warn(`caching the key '${key}' failed: ${describe(error)}`);
      return false;
    }
  }

  /** Gives up a lease in the background, so that the next caller need not wait for it to expire. */
  #abandon(key: string, token: number): void {
    const command = ['CACHE.LEASE', key, 'ABANDON', token];
    this.#cluster.finishBeforeClose(request(this.#cluster, 'read', command, { ...UPKEEP, timeout: ABANDON_TIMEOUT }));
  }
}
