/** What a handler receives, and what it may throw. */
import { duration } from './arguments';
import type { Command, Reply } from './protocol';
import { DAY } from './time';

export interface CommitOptions {
  /** With false, a command that fails has its error as its reply. The message becomes a dead letter nevertheless. */
  throwOnError?: boolean;
}

/** One delivery of a message. `T` is the type of its JSON payload, which is not checked. */
export interface Message<T = unknown> {
  /** The ID has the form topic:partition:offset. */
  readonly id: string;
  readonly key: string | null;
  readonly payload: Buffer;
  readonly headers: Readonly<Record<string, string>>;
  /** The number of deliveries, including this one. */
  readonly deliveries: number;
  /**
   * True once the time limit has passed, the message was cancelled or taken back, or its visibility timeout has passed
   * without a confirmed extension. It is read from the clock, and stays true.
   */
  readonly lost: boolean;
  /** This is aborted when `lost` becomes true. */
  readonly signal: AbortSignal;
  /** Returns the parsed payload. */
  json(): T;
  /**
   * Executes the commands and the acknowledgement in one transaction, and returns the commands' replies. It may be
   * called once. If it rejects, the delivery has failed even if the handler returns.
   *
   * In a full database it waits until there is room. If the worker stops or the message is lost first, it rejects with
   * the server's error, and the message is returned without using up a delivery. A commit that is larger than the
   * database's whole limit fails at once.
   *
   * As in Redis, a command that fails, for example with WRONGTYPE, undoes nothing. The call rejects with a
   * CommitError, and the message becomes a dead letter, because the other commands took effect.
   * If a ceiling such as WORK_CEILING stops the transaction after a write, the message becomes a dead letter.
   * To commit with keys, a topic must be in their Raft group, as it is by default.
   */
  commit(...commands: Command[]): Promise<Reply[]>;
  commit(...commandsAndOptions: [...Command[], CommitOptions]): Promise<Reply[]>;
}

/**
 * The message is acknowledged when the handler's result is fulfilled, and retried if it throws or rejects. If it was
 * published by Queue.call() or with `outcome`, the queue keeps that result.
 */
export type Handler<T = unknown> = (message: Message<T>) => unknown;

/** A handler throws this to make its message a dead letter at once. The error's message is kept as the reason. */
export class DeadLetter extends Error {
  override readonly name = 'DeadLetter';
}

/** A handler throws this to get its message again after `delay` milliseconds. The delivery counts as failed. */
export class Retry extends Error {
  override readonly name = 'Retry';
  readonly delay: number;

  constructor(delay: number, reason = '') {
    super(reason);
    this.delay = duration('delay', delay, 0, 365 * DAY);
  }
}

/** A handler throws this to get its message again after `delay` milliseconds, without using up a delivery. */
export class Postpone extends Error {
  override readonly name = 'Postpone';
  readonly delay: number;

  constructor(delay: number) {
    super('the handler postponed its message');
    this.delay = duration('delay', delay, 0, 365 * DAY);
  }
}
