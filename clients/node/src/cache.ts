/** Reads, writes and fills keys. */
import { type Abortable, checkFunction, checkOptions, duration } from './arguments';
import type { Cluster } from './cluster';
import { type Callers, FillCall } from './fill';
import { fenceOption, type Lock } from './lock';
import { asBytes, type Command, encode, type Value } from './protocol';
import { request } from './request';
import { Writer } from './writer';

export interface FillOptions extends Abortable {
  /** How long the value is kept. The default is no limit. */
  ttl?: number;
  /** Calls the loader instead of rejecting with UnavailableError. Its value is then not stored. */
  fallback?: boolean;
}

export interface SetOptions extends Omit<FillOptions, 'fallback'> {
  /** The write is refused with LockLostError if this lock is lost, or has passed to a later holder. */
  fence?: Lock;
}

function ttlOption(ttl: number | undefined): Command {
  return ttl === undefined ? [] : ['PX', duration('ttl', ttl, 1)];
}

/** The keys of a cluster. */
export class Cache {
  readonly #cluster: Cluster;
  readonly #writer: Writer;
  readonly #callers = new Map<string, Callers>();

  /** @internal */
  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#writer = new Writer(cluster);
  }

  /** Returns the value of `key`, or null if it does not exist. */
  async get(key: string, options: Abortable = {}): Promise<Buffer | null> {
    checkOptions(options);
    const reply = await request(this.#cluster, 'read', ['GET', key], options);
    return reply === null ? null : asBytes(reply);
  }

  /** Stores a value, at most once. It rejects with UnknownOutcomeError if the cluster cannot tell in time. */
  async set(key: string, value: Value, options: SetOptions = {}): Promise<void> {
    checkOptions(options, 'ttl', 'fence');
    const command = ['SET', key, value, ...ttlOption(options.ttl), ...fenceOption(options.fence)];
    await this.#writer.write(command.map(encode), options.signal);
  }

  /** Deletes `key`, at most once. A fill that is under way is then not stored. */
  async delete(key: string, options: Abortable = {}): Promise<void> {
    checkOptions(options);
    await this.#writer.write(['DEL', encode(key)], options.signal);
  }

  /**
   * Returns the value of `key`. If it is missing, one caller in the cluster stores `load(key)`, and the others wait.
   *
   * Its lease is renewed for up to 60 seconds. The callers of this client share its value or error, unless the key was
   * written before their call began. A loaded value is returned even if it is not stored,
   * because it exceeds 1 MiB, the key was written meanwhile, or the cluster is full or has become unavailable.
   */
  async getOrFill(
    key: string, load: (key: string) => Value | PromiseLike<Value>, options: FillOptions = {},
  ): Promise<Buffer> {
    checkOptions(options, 'ttl', 'fallback');
    checkFunction('load', load);
    const { signal, fallback = false } = options;
    if (typeof fallback !== 'boolean') throw new TypeError('fallback must be a boolean');
    const given = { key, loader: load, expiry: ttlOption(options.ttl), fallback, signal };
    const callers = this.#callers.get(key) ?? { begun: 0, ended: 0 };
    this.#callers.set(key, callers);
    try {
      return await new FillCall(this.#cluster, callers, given).run(++callers.begun);
    } finally {
      if (++callers.ended === callers.begun) this.#callers.delete(key);
    }
  }
}
