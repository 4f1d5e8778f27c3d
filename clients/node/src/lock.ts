/**
 * Renews a held lock, and decides when it may be lost.
 *
 * The server starts a TTL no earlier than the request was sent. A lock is therefore safe for one TTL after its last
 * confirmed renewal was sent. The loss is read from the clock, because a blocked event loop runs no timers.
 */
import type { Cluster } from './cluster';
import { describe, ignore, LockLostError } from './errors';
import { type Command, randomId } from './protocol';
import { request, UPKEEP } from './request';
import { at, type Cancel, checkingController, keepAlive, now, pause, RETRY_PAUSE } from './time';

// These are fractions of the TTL.
const RENEW_AFTER = 1 / 4;
const RENEWAL_TIMEOUT = 1 / 3;
const LOST_AFTER = 4 / 5;

const LOST_RELEASE_TIMEOUT = 500;
const NOT_RENEWED = 'no renewal was confirmed in time';

/** A lock that the server has granted. Its TTL began at `confirmedAt` or later. */
export class Grant {
  constructor(
    readonly cluster: Cluster, readonly name: string, private readonly id: string, readonly token: number,
    readonly ttl: number, public confirmedAt: number,
  ) {}

  get renewAt(): number {
    return this.confirmedAt + this.ttl * RENEW_AFTER;
  }

  get lostAt(): number {
    return this.confirmedAt + this.ttl * LOST_AFTER;
  }

  /** Restarts the TTL, and returns when the request was sent. A renewal is safe to repeat without an IDEM id. */
  async renew(timeout: number, signal: AbortSignal): Promise<number> {
    const sentAt = now();
    const command = ['LOCK.RENEW', this.name, this.id, 'TTL', this.ttl];
    await request(this.cluster, 'read', command, { ...UPKEEP, timeout, signal, isPatient: true });
    return sentAt;
  }

  async release(timeout?: number): Promise<void> {
    const command = ['LOCK.RELEASE', this.name, this.id, 'IDEM', randomId()];
    await request(this.cluster, 'idempotent', command, timeout ? { ...UPKEEP, timeout } : UPKEEP);
  }
}

/** A held lock, permit or leadership. It is renewed four times per TTL until it is released or lost. */
export class Lock {
  readonly name: string;
  /** The fencing token, which is greater than that of every earlier grant of the lock. */
  readonly token: number;
  readonly #grant: Grant;
  readonly #onLost: ((lock: Lock) => unknown) | undefined;
  /** A signal and an error cost more than the rest of a short hold, so they are created only on demand. */
  #controller: AbortController | undefined;
  #ending: { text: string; code?: string } | undefined;
  #released = false;
  #lastFailure = NOT_RENEWED;
  #cancelAlarm: Cancel | undefined;

  /** @internal */
  constructor(grant: Grant, onLost?: (lock: Lock) => unknown) {
    this.name = grant.name;
    this.token = grant.token;
    this.#grant = grant;
    this.#onLost = onLost;
    grant.cluster.current.prepareUpkeep();
    this.#cancelAlarm = at(grant.renewAt, () => void this.#keepRenewing());
  }

  /** This is aborted with a LockLostError when `lost` becomes true. */
  get signal(): AbortSignal {
    this.#controller ??= checkingController(() => this.lost);
    if (this.lost) this.#abort();
    return this.#controller.signal;
  }

  /**
   * True if the lock may be lost or has been released, and from then on always.
   *
   * A lock may be lost when the server says so, or when four fifths of the TTL have passed since the last confirmed
   * renewal was sent. The last fifth is the holder's time to stop.
   */
  get lost(): boolean {
    if (now() >= this.#grant.lostAt) this.#lose(this.#lastFailure);
    return this.#ending !== undefined;
  }

  /** Throws LockLostError, with the reason, if `lost` is true. */
  check(): void {
    if (this.lost) this.signal.throwIfAborted();
  }

  /**
   * Releases the lock. A second call does nothing.
   *
   * LockLostError means that the lock was lost before this call. After any error, it expires with its TTL.
   */
  async release(): Promise<void> {
    if (this.#released) return;
    this.#released = true;
    if (this.lost) {
      await keepAlive(this.#grant.release(LOST_RELEASE_TIMEOUT)).catch(ignore);
      this.check();
    }
    this.#end('has been released');
    await keepAlive(this.#grant.release());
  }

  #end(text: string, code?: string): void {
    this.#cancelAlarm?.();
    this.#ending = { text, code };
    this.#abort();
  }

  #abort(): void {
    if (!this.#ending || !this.#controller || this.#controller.signal.aborted) return;
    this.#controller.abort(new LockLostError(`the lock '${this.name}' ${this.#ending.text}`, this.#ending.code));
  }

  #lose(reason: string, code?: string): void {
    if (this.#ending) return;
    this.#end(`may be lost: ${reason}`, code);
    Promise.resolve(this).then(this.#onLost).catch((error: unknown) => {
      this.#grant.cluster.warn(`onLost of the lock '${this.name}' failed: ${describe(error)}`);
    });
  }

  #setAlarm(): void {
    this.#cancelAlarm?.();
    this.#cancelAlarm = at(this.#grant.lostAt, () => this.#lose(this.#lastFailure));
  }

  async #keepRenewing(): Promise<void> {
    const grant = this.#grant;
    this.#setAlarm();
    while (!this.lost) {
      try {
        const sentAt = await grant.renew(grant.ttl * RENEWAL_TIMEOUT, this.signal);
        if (this.lost) return;
        grant.confirmedAt = sentAt;
        this.#lastFailure = NOT_RENEWED;
        this.#setAlarm();
      } catch (error) {
        this.#lastFailure = describe(error);
        if (error instanceof LockLostError) this.#lose(error.message, error.code);
      }
      await pause(Math.max(grant.renewAt - now(), Math.min(grant.ttl / 20, RETRY_PAUSE)), [this.signal]);
    }
  }
}

/** Returns the option FENCE for a write, or throws LockLostError. */
export function fenceOption(lock: Lock | undefined): Command {
  if (lock === undefined) return [];
  if (!(lock instanceof Lock)) throw new TypeError('fence must be a Lock');
  lock.check();
  return ['FENCE', lock.name, lock.token];
}
