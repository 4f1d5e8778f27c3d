/** Elects a leader, who is the holder of an exclusive lock. */
import { acquire, ACQUIRE_OPTIONS, type AcquireOptions } from './acquire';
import { type Abortable, checkOptions } from './arguments';
import type { Cluster } from './cluster';
import { hasCode, isTransient } from './errors';
import type { Lock } from './lock';
import { asBytes, asFields, asNumber, asText, encode, type Reply, type Value } from './protocol';
import { request } from './request';

const OBSERVE_WAIT = 20_000;

export interface Leader {
  token: number;
  owner: string;
  /** The value that the leader has passed to campaign(). */
  value: Buffer;
}

function asLeader(reply: Reply): Leader | null {
  const { token, owner, meta } = asFields(reply);
  return token === 0 ? null : { token: asNumber(token), owner: asText(owner), value: asBytes(meta) };
}

export class Election {
  readonly name: string;
  readonly #cluster: Cluster;

  /** @internal */
  constructor(cluster: Cluster, name: string) {
    this.name = name;
    this.#cluster = cluster;
  }

  /** Waits to become the leader, and shows `value` to observers. Release the lock to resign. */
  async campaign(value: Value, options: AcquireOptions = {}): Promise<Lock> {
    checkOptions(options, ...ACQUIRE_OPTIONS);
    return acquire(this.#cluster, this.name, ['EXCLUSIVE', 'META', encode(value)], options);
  }

  /** Returns the current leader, or null if there is none. */
  async leader(options: Abortable = {}): Promise<Leader | null> {
    checkOptions(options);
    return asLeader(await request(this.#cluster, 'read', ['LOCK.OBSERVE', this.name], { ...options, lane: 'locks' }));
  }

  /** Yields the current leader, and then each change, through any outage. It may skip a leader, but never goes back. */
  async *observe(options: Abortable = {}): AsyncGenerator<Leader | null, void> {
    for (let leader = await this.leader(options); ; leader = await this.#successor(leader?.token ?? 0, options)) {
      yield leader;
    }
  }

  async #successor(token: number, { signal }: Abortable): Promise<Leader | null> {
    const command = ['LOCK.OBSERVE', this.name, 'CHANGED', token, 'WAIT', OBSERVE_WAIT];
    const timeout = OBSERVE_WAIT + this.#cluster.timeout;
    for (;;) {
      signal?.throwIfAborted();
      try {
        const leader = asLeader(await request(this.#cluster, 'read', command, { lane: 'waiting', timeout, signal }));
        if ((leader?.token ?? 0) !== token) return leader;
      } catch (error) {
        if (!isTransient(error) && !hasCode(error, 'UNBLOCKED')) throw error;
      }
    }
  }
}
