/** One delivery of a message: it runs the handler, extends the delivery meanwhile, and reports the outcome. */
import { types } from 'node:util';

import { CommitError, failedCommands, stoppedHalfway, withNamingAdvice } from './commit';
import { describe, hasCode, RefusedError, UnknownOutcomeError } from './errors';
import { formatFailure } from './failure';
import type { Group } from './group';
import { type CommitOptions, DeadLetter, type Handler, type Message, Postpone, Retry } from './message';
import {
  applicationCommand, asBytes, asHeaders, asList, asNumber, asText, type Command, encode, field, type Reply,
} from './protocol';
import { exchange, request, transact, UPKEEP } from './request';
import { Caller, withoutReplyHeader } from './result';
import { at, type Cancel, now, RETRY_PAUSE } from './time';

const FALLBACK_VISIBILITY = 30_000;
const FIRST_EXTEND_DELAY = 500; // how long a handler runs before a delivery of unknown age is extended
const EXTEND_INTERVAL_MAX = 10_000; // Only an extension shows that a message was cancelled.
const EXTEND_TIMEOUT = 3000;

/** What the deliveries of one QUEUE.CONSUME have in common. */
export interface Terms {
  group: Group;
  /** The visibility timeout began no earlier than this. It is -Infinity if that timeout may have been altered. */
  askedAt: number;
  receivedAt: number;
  /** This is undefined if the topic's visibility timeout could not be read. */
  visibility: number | undefined;
  timeLimit: number;
  onError: (error: unknown) => void;
  /** A handler has ended. */
  onHandled: () => void;
  /** The delivery of the message with this ID is about to be reported as failed. */
  onFailure: (id: string) => void;
  /** Returns true if the worker's shutdown has caused a handler's error. */
  isShutdown: (error: unknown) => boolean;
  /** A handler has outlasted both its time limit and its delivery, and is no longer awaited. */
  onAbandoned: (ended: Promise<unknown>) => void;
}

/** Even `undefined` can be thrown, so a failure is wrapped. */
type Failure = { error: unknown } | undefined;

/** Returns the options of QUEUE.NACK, and the reason, for what a handler has thrown. */
function rejection(error: unknown): [Command, string] {
  if (error instanceof Retry) return [['DELAY', error.delay, 'FAIL'], error.message || 'the handler asked to retry'];
  if (error instanceof DeadLetter) return [['FATAL'], error.message || 'the handler failed'];
  return [['FAIL'], formatFailure(error)];
}

export class Delivery<T> implements Message<T> {
  readonly id: string;
  readonly key: string | null;
  readonly payload: Buffer;
  readonly headers: Record<string, string>;
  readonly deliveries: number;
  readonly #terms: Terms;
  readonly #receipt: string;
  readonly #visibility: number;
  readonly #caller: Caller | undefined;
  /** Most handlers never use the signal, which is slow to create. */
  #controller: AbortController | undefined;
  #result: unknown;
  #expiresAt: number;
  #extensionDueAt = Infinity;
  #limitAt = Infinity;
  #isHandled = false;
  #isReported = false;
  #commit: Promise<Failure> | undefined;
  #cancelExtension: Cancel | undefined;
  #cancelLimit: Cancel | undefined;

  /** The delivery is extended from now on, so the caller must call process() or handBack(). */
  constructor(reply: Reply, terms: Terms) {
    this.id = asText(field(reply, 'id'));
    const key = field(reply, 'key');
    this.key = key ? asText(key) : null;
    this.payload = asBytes(field(reply, 'payload'));
    const headers = asHeaders(field(reply, 'headers'));
    this.headers = withoutReplyHeader(headers);
    this.#caller = Caller.from(headers, terms.group);
    this.deliveries = asNumber(field(reply, 'deliveries'));
    this.#terms = terms;
    this.#receipt = asText(field(reply, 'receipt'));
    this.#visibility = terms.visibility ?? FALLBACK_VISIBILITY;
    const { askedAt, receivedAt, visibility } = terms;
    this.#expiresAt = receivedAt + this.#visibility;
    // A long command can hold up the reply, so the delivery may be as old as the request.
    const interval = Math.min((visibility ?? 0) / 3, EXTEND_INTERVAL_MAX);
    this.#extendAt(Math.max(askedAt + interval, receivedAt + Math.min(interval, FIRST_EXTEND_DELAY)));
  }

  get visibility(): number {
    return this.#visibility;
  }

  get lost(): boolean {
    return this.isCancelled || now() >= this.#expiresAt;
  }

  get signal(): AbortSignal {
    this.#checkLimit();
    return (this.#controller ??= new AbortController()).signal;
  }

  get isCancelled(): boolean {
    this.#checkLimit();
    return this.#controller?.signal.aborted ?? false;
  }

  json(): T {
    return JSON.parse(this.payload.toString()) as T;
  }

  commit(...given: (Command | CommitOptions)[]): Promise<Reply[]> {
    if (this.#commit || this.#isHandled) {
      return Promise.reject(new TypeError('commit() may be called only once, and before the handler ends'));
    }
    const replies = this.#transact(given);
    this.#commit = replies.then(() => undefined)
      .catch((error: unknown) => (error instanceof CommitError ? undefined : { error }));
    return replies;
  }

  /** Runs the handler and reports its outcome. It never rejects. */
  async process(handler: Handler<T>, onAckSent: () => void): Promise<void> {
    const { timeLimit, onAbandoned } = this.#terms;
    this.#limitAt = now() + timeLimit;
    const handled = this.#runHandler(handler);
    const failure = await (timeLimit === Infinity ? handled : Promise.race([handled, this.#expiryAfterLimit()]));
    this.#cancelLimit?.();
    if (!this.#isHandled) onAbandoned(handled);
    await this.#finish(this.#report(failure, onAckSent));
  }

  /** Returns the message to its topic without using up a delivery. It never rejects. */
  handBack(delay = 0): Promise<void> {
    return this.#finish(this.#terms.group.reject(this.#receipt, ['DELAY', delay, 'SILENT'], 'handed back'));
  }

  /** Sends an extension that is due at `time`, without waiting for a timer or for the reply to the previous one. */
  extendIfDue(time: number): void {
    if (time >= this.#extensionDueAt) void this.#extend();
  }

  #cancel(reason: unknown): void {
    (this.#controller ??= new AbortController()).abort(reason);
  }

  async #finish(report: Promise<void>): Promise<void> {
    await report.catch(this.#terms.onError);
    this.#isReported = true;
    this.#cancelExtension?.();
  }

  /** failure.ts ends a stack trace at the name of this method, or of #checkLimit. */
  async #runHandler(handler: Handler<T>): Promise<Failure> {
    let failure: Failure;
    try {
      this.#result = await handler(this);
      if (types.isGeneratorObject(this.#result)) throw new TypeError('the handler returned a generator');
    } catch (error) {
      failure = { error };
    }
    failure = this.#checkLimit() ?? failure;
    this.#isHandled = true;
    this.#terms.onHandled();
    return failure;
  }

  /** If the running handler has exceeded its time limit, signals cancellation and returns the failure. */
  #checkLimit(): Failure {
    if (this.#isHandled || now() < this.#limitAt) return undefined;
    const error = new Error(`the handler exceeded its time limit of ${this.#terms.timeLimit} ms`);
    error.name = 'TimeoutError';
    this.#cancel(error);
    return { error };
  }

  #expiryAfterLimit(): Promise<Failure> {
    return new Promise((resolve) => {
      this.#cancelLimit = at(this.#limitAt, () => {
        const failure = this.#checkLimit();
        this.#cancelLimit = at(this.#expiresAt, () => resolve(failure));
      });
    });
  }

  async #report(handlerFailure: Failure, onAckSent: () => void): Promise<void> {
    const { group, isShutdown, onFailure } = this.#terms;
    const commitFailure = await this.#commit;
    const cause = commitFailure?.error;
    const failure = stoppedHalfway(cause) ? { error: new DeadLetter(cause.message) } : handlerFailure ?? commitFailure;
    const isCommitted = this.#commit && !commitFailure;
    if (failure && !isCommitted && isShutdown(failure.error)) return this.handBack();
    if (failure?.error instanceof Postpone && !isCommitted) return this.handBack(failure.error.delay);
    if (failure?.error instanceof DeadLetter) {
      group.cluster.warn(`the handler made the message ${this.id} a dead letter: ${failure.error.message}`);
    } else if (failure && !(failure.error instanceof Retry)) {
      const text = describe(failure.error, { withStack: true });
      group.cluster.warn(`the handler failed on delivery ${this.deliveries} of the message ${this.id}: ${text}`);
    }
    if (!failure) {
      if (this.#caller && !this.isCancelled) await this.#caller.sendResult(this.#result);
      return isCommitted ? undefined : group.acknowledge(this.#receipt, this.#terms.receivedAt, onAckSent);
    }
    const [mode, reason] = rejection(failure.error);
    if (isCommitted) return this.#caller?.send('error', reason);
    onFailure(this.id);
    await group.reject(this.#receipt, mode, reason);
    await this.#caller?.send('nacked');
  }

  async #transact(given: (Command | CommitOptions)[]): Promise<Reply[]> {
    const { group } = this.#terms;
    const hasOptions = given.at(-1)?.constructor?.name === 'Object';
    const { throwOnError, ...others } = (hasOptions ? given.pop() : {}) as CommitOptions;
    const [unknown] = Object.keys(others);
    if (unknown !== undefined) throw new TypeError(`unknown option '${unknown}': the only option is throwOnError`);
    const commands = (given as Command[]).map(applicationCommand);
    const ack = group.command('QUEUE.ACK', this.#receipt).map(encode);
    const all = [...commands, ack];
    if (this.#caller && !this.isCancelled) await this.#caller.send('committing');
    if (this.isCancelled) {
      throw new RefusedError(`nothing was committed: ${describe(this.signal.reason)}`, 'STALERECEIPT');
    }
    const options = { lane: 'exclusive', outlivesClient: true } as const;
    const replies = asList(await exchange(group.cluster, 'idempotent', ack, options, (link) => transact(link, all))
      .catch((error: unknown) => {
        throw withNamingAdvice(error, group.topic, commands);
      }));
    const acknowledgement = replies.pop();
    if (acknowledgement instanceof Error) {
      const { message, code } = acknowledgement;
      throw new UnknownOutcomeError(`the commands were executed without the acknowledgement: ${message}`, code);
    }
    this.#isReported = true;
    this.#expiresAt = Math.max(this.#expiresAt, this.#limitAt); // No other worker can get the message any more.
    const errors = failedCommands(this.id, commands, replies);
    for (const { message } of errors) group.cluster.warn(message);
    if (throwOnError && errors[0]) throw errors[0];
    return replies;
  }

  #extendAt(time: number): void {
    this.#cancelExtension?.();
    this.#extensionDueAt = time;
    if (!this.#isReported) this.#cancelExtension = at(time, () => void this.#extend());
  }

  async #extend(): Promise<void> {
    if (this.#isReported || this.isCancelled) return;
    const { group, onError } = this.#terms;
    const sentAt = now();
    const interval = Math.min(this.#visibility / 3, EXTEND_INTERVAL_MAX);
    this.#cancelExtension?.();
    this.#extensionDueAt = sentAt + interval;
    const command = group.command('QUEUE.EXTEND', this.#receipt, this.#visibility);
    try {
      await request(group.cluster, 'read', command, { ...UPKEEP, timeout: Math.min(interval, EXTEND_TIMEOUT) });
      this.#expiresAt = Math.max(this.#expiresAt, sentAt + this.#visibility);
      this.#extendAt(sentAt + interval);
    } catch (error) {
      if (!hasCode(error, 'STALERECEIPT', 'NOTOPIC', 'NOGROUP')) {
        onError(error);
        this.#extendAt(now() + RETRY_PAUSE);
        return;
      }
      await this.#commit; // The receipt is also stale after the handler's own commit.
      if (!this.#isHandled && !this.#isReported) this.#cancel(error);
    }
  }
}
