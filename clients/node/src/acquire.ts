/** Acquires locks, and gives back those that are granted after their caller has left. */
import { type Abortable, checkFunction, duration, nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { hasCode, LockedError, LockLostError, UnavailableError, UnknownOutcomeError } from './errors';
import { Grant, Lock } from './lock';
import { asNumber, asText, type Command, field, randomId, type Reply, uniqueName } from './protocol';
import { request } from './request';
import { DAY, now, onAbort, pause, RETRY_PAUSE } from './time';

/** `signal` ends only the wait. It has no effect on a lock that has been returned. */
export interface AcquireOptions extends Abortable {
  /** How long the lock outlasts this process, from 100 ms to 24 hours. The default is 30 s. */
  ttl?: number;
  /** How long to wait before rejecting with LockedError. The default is no limit, and 0 is a single attempt. */
  wait?: number;
  /** Deadlocks between owners are refused with the code DEADLOCK. By default each call is an owner of its own. */
  owner?: string;
  /** This is called once if the lock may be lost before it is released. */
  onLost?: (lock: Lock) => unknown;
}

export const ACQUIRE_OPTIONS = ['ttl', 'wait', 'owner', 'onLost'] as const;
const DEFAULT_TTL = 30_000;
const GIVE_BACK_TIMEOUT = 3000;
const GIVE_BACK_ATTEMPTS = [500, 1000, 1500];

/** Acquires a lock. `mode` holds the arguments of LOCK.ACQUIRE that follow the name. */
export async function acquire(cluster: Cluster, name: string, mode: Command, options: AcquireOptions): Promise<Lock> {
  if (options.onLost !== undefined) checkFunction('onLost', options.onLost);
  const stop = options.signal && new AbortController();
  const signal = stop?.signal ?? cluster.closed;
  const acquisition = new Acquisition(cluster, nonEmpty('the name of a lock', name), mode, options, signal);
  const unsubscribe = stop && onAbort([options.signal, cluster.closed], (reason) => stop.abort(reason));
  const granted = unsubscribe ? acquisition.run().finally(unsubscribe) : acquisition.run();
  cluster.finishBeforeClose(granted);
  return new Lock(await granted, options.onLost);
}

class Acquisition {
  private readonly ttl: number;
  private readonly command: Command;
  private readonly waitUntil: number;
  private readonly deadline: number;
  /**
   * The first request does not wait, so that a free lock needs no connection of its own. It is skipped if another call
   * of this client is waiting for the lock.
   */
  private mustWait: boolean;

  constructor(
    private readonly cluster: Cluster, private readonly name: string, mode: Command,
    { ttl = DEFAULT_TTL, wait = Infinity, owner }: AcquireOptions, private readonly signal: AbortSignal,
  ) {
    this.ttl = duration('ttl', ttl, 100, DAY);
    // ONCE forbids reentrant grants. They share one TTL, so a renewal could shorten what another holder counts on.
    this.command = ['LOCK.ACQUIRE', name, ...mode, 'OWNER', ...(owner ? [owner, 'ONCE'] : [uniqueName()])];
    this.waitUntil = now() + (wait === Infinity ? wait : duration('wait', wait, 0, DAY));
    this.deadline = this.waitUntil + cluster.timeout;
    this.mustWait = wait > 0 && cluster.lockWaiters.has(name);
  }

  /** Returns a grant that has most of its TTL left. */
  async run(): Promise<Grant> {
    while (now() < this.deadline) {
      this.signal.throwIfAborted();
      try {
        const grant = await this.ask();
        if (grant) return await this.confirm(grant);
      } catch (error) {
        if (error instanceof LockLostError) continue; // The grant expired before it could be used.
        if (!(error instanceof LockedError) || this.mustWait || now() >= this.waitUntil) throw error;
        this.mustWait = true;
      }
    }
    throw new UnavailableError(`the lock '${this.name}' was not acquired: each request expired or was withdrawn`);
  }

  /** Repeats a request with one IDEM id, which keeps its place among the waiters. Null means it was withdrawn. */
  private async ask(): Promise<Grant | null> {
    const command = [...this.command, 'TTL', this.ttl, 'IDEM', randomId()];
    const firstSentAt = now();
    let unsettled: unknown;
    do {
      try {
        return this.grantOf(await this.send(command), firstSentAt);
      } catch (error) {
        if (this.signal.aborted) break;
        // A node that was frozen can deliver an earlier attempt, which takes the place of this one. Only the id of a
        // withdrawn request gets the same reply again.
        if (hasCode(error, 'UNBLOCKED') && hasCode(unsettled, 'UNBLOCKED')) return null;
        if (error instanceof UnknownOutcomeError || hasCode(error, 'UNBLOCKED')) unsettled = error;
        else if (!(error instanceof UnavailableError) || (!unsettled && now() >= this.deadline)) throw error;
      }
      await pause(RETRY_PAUSE, [this.signal]);
    } while (!unsettled || now() < this.deadline);
    this.cluster.finishBeforeClose(this.giveBack(command));
    this.signal.throwIfAborted();
    throw new UnknownOutcomeError(`the lock '${this.name}' may have been granted, and then expires with its TTL`);
  }

  private send(command: Command): Promise<Reply> {
    const { cluster, name, signal } = this;
    const timeout = Math.min(this.deadline - now(), this.mustWait ? Infinity : cluster.timeout);
    const lane = command[3] === 'PERMITS' ? 'locks' : 'shared';
    if (!this.mustWait) return request(cluster, 'once', command, { lane, timeout, signal });
    const left = Math.ceil(this.waitUntil - now());
    const wait = left > 0 ? ['WAIT', left === Infinity ? 'FOREVER' : left] : [];
    const count = (change: number): void => {
      const waiters = (cluster.lockWaiters.get(name) ?? 0) + change;
      if (waiters > 0) cluster.lockWaiters.set(name, waiters);
      else cluster.lockWaiters.delete(name);
    };
    count(1);
    return request(cluster, 'once', [...command, ...wait], { lane: 'waiting', timeout, signal })
      .finally(() => count(-1));
  }

  private grantOf(reply: Reply, sentAt: number): Grant {
    const id = asText(field(reply, 'lock_id'));
    return new Grant(this.cluster, this.name, id, asNumber(field(reply, 'token')), this.ttl, sentAt);
  }

  /**
   * Repeats an abandoned request, which reveals whether it was granted, and releases what it gets.
   *
   * A repeat that overtakes the withdrawal of a waiter inherits its whole wait. It therefore has a WAIT, without which
   * the server would not withdraw it on a disconnect, and is itself abandoned and repeated if it gets no reply.
   */
  private async giveBack(command: Command): Promise<void> {
    const repeat = this.mustWait ? [...command, 'WAIT', 1] : command;
    for (const patience of GIVE_BACK_ATTEMPTS) {
      if (this.mustWait) await pause(RETRY_PAUSE);
      const signal = AbortSignal.timeout(patience);
      try {
        const reply = await request(this.cluster, 'read', repeat, { lane: 'exclusive', outlivesClient: true, signal });
        return await this.grantOf(reply, now()).release(GIVE_BACK_TIMEOUT);
      } catch (error) {
        if (error !== signal.reason) throw error;
      }
    }
  }

  /** Renews a grant after a wait or a failover, during which its TTL may have begun at any time. */
  private async confirm(grant: Grant): Promise<Grant> {
    const deadline = now() + this.cluster.timeout;
    try {
      while (now() > grant.renewAt) {
        if (now() >= deadline) throw new UnavailableError('renewals take over a quarter of the TTL: raise it');
        grant.confirmedAt = await grant.renew(deadline - now(), this.signal);
      }
      this.signal.throwIfAborted();
      return grant;
    } catch (error) {
      this.cluster.finishBeforeClose(grant.release(GIVE_BACK_TIMEOUT));
      throw error;
    }
  }
}
