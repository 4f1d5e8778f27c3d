/** One delivery of a message: it runs the handler, extends the delivery meanwhile, and reports the outcome. */
import { types } from 'node:util';

import { CommitError, commitWith, failedCommand, stoppedHalfway, withNamingAdvice } from './commit';
import {
  describe, hasCode, ignore, isTransient, lacksRoom, RefusedError, StoppedError, UnknownOutcomeError,
} from './errors';
import { type Extender, type Extension, extensionInterval } from './extension';
import { decisive, formatFailure, leavesOf } from './failure';
import type { Group } from './group';
import { type CommitOptions, DeadLetter, type Handler, type Message, Postpone, Retry } from './message';
import {
  applicationCommand, type Argument, asBytes, asHeaders, asNumber, asText, type Command, encode, field, type Reply,
} from './protocol';
import { resultOptions, typedResult } from './result';
import { at, type Cancel, checkingController, longerPause, now, pause, RETRY_PAUSE } from './time';

const FALLBACK_VISIBILITY = 30_000;
const FIRST_EXTEND_DELAY = 500; // how long a handler runs before a delivery of unknown age is extended
const OVERDUE_GRACE = 500; // how long after its time limit a handler is abandoned
const ROOM_DELAY = 3000; // how long a message is postponed after its handler has found a database full
const ROOM_PAUSE = 100; // Its slot rests this long, so that the worker does not race through a backlog that cannot fit.

/** How a policy's delivery is acknowledged. */
export interface Success {
  /** These are options of QUEUE.ACK. */
  options: Argument[];
  /** These are executed in one transaction with the acknowledgement. */
  commands: Argument[][] | undefined;
}

/** A failure is `final` if the server has refused the job's commands, and `stale` if it has refused the receipt. */
export type Finality = 'final' | 'stale' | 'open';

/** Decides about a delivery in place of the worker's options and the topic's. Tasks have one for each delivery. */
export interface Policy {
  readonly timeLimit: number;
  readonly maxDeliveries: number;
  /** The handler's reports of progress need the receipt until this is fulfilled. */
  readonly unsent: Promise<void> | undefined;
  /** This is the handler. */
  handle(): Promise<Success>;
  /** The handler has exceeded its time limit, and nothing that it still does counts. */
  onOverdue(): void;
  /** Logs a failure, and returns the options of QUEUE.NACK and the reason. */
  judge(error: unknown, reason: string, finality: Finality): Promise<[Command, string]>;
}

/** What the deliveries of one QUEUE.CONSUME have in common. */
export interface Terms {
  group: Group;
  extender: Extender;
  /** This is aborted when the worker begins to stop. */
  stopping: AbortSignal;
  /** The visibility timeout began no earlier than this. It is -Infinity if that timeout may have been altered. */
  askedAt: number;
  receivedAt: number;
  /** This is undefined if the topic's visibility timeout could not be read. */
  visibility: number | undefined;
  /** No other worker can get these messages, so they are not lost when the visibility timeout passes. */
  isSole: boolean;
  timeLimit: number;
  policyOf?: (delivery: Delivery<unknown>, group: Group) => Policy;
  onError: (error: unknown) => void;
  /** A handler has ended. */
  onHandled: () => void;
  /** The handler of the message with this ID has failed. Returns true if that is its first failure in this worker. */
  onFailure: (id: string) => boolean;
  /** Returns true if the worker's shutdown has caused a handler's error. */
  isShutdown: (error: unknown) => boolean;
  /** A handler has ignored its time limit, and is no longer awaited. */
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

function timeoutError(text: string): Error {
  const error = new Error(text);
  error.name = 'TimeoutError';
  return error;
}

export class Delivery<T> implements Message<T> {
  readonly id: string;
  readonly key: string | null;
  readonly payload: Buffer;
  readonly headers: Record<string, string>;
  readonly deliveries: number;
  readonly #terms: Terms;
  readonly #previous: string;
  readonly #publishedAt: Reply | undefined;
  readonly #policy: Policy | undefined;
  readonly #extension: Extension;
  /** The acknowledgement decides an outcome, which keeps the handler's result. */
  readonly #wantsResult: boolean;
  /** Most handlers never use the signal, which is slow to create. */
  #controller: AbortController | undefined;
  #result: unknown;
  #expiresAt: number;
  #limitAt = Infinity;
  /** This is the first reason for which the delivery was lost. */
  #loss: Failure;
  /** Only this loss is final. After any other, the server may still accept the receipt. */
  #overdue: Failure;
  #isStale = false;
  #isHandled = false;
  #isUnreported = false;
  /** The handler has read `lost` as true. It may then have stopped early, as it may if it has the signal. */
  #wasToldOfLoss = false;
  /** The receipt may be stale because of this delivery's own report. */
  #isSettling = false;
  /** A commit has stopped waiting for room, or the worker was interrupted. Neither is the job's fault. */
  #isExcused = false;
  #commit: Promise<Failure> | undefined;
  #commitAttempt: Promise<unknown> | undefined;
  #abandon: ((failure: Failure) => void) | undefined;
  #cancelAlarm: Cancel | undefined;

  /** The delivery is extended from now on, so the caller must call process() or handBack(). */
  constructor(reply: Reply, terms: Terms) {
    this.id = asText(field(reply, 'id'));
    const key = field(reply, 'key');
    this.key = key ? asText(key) : null;
    this.payload = asBytes(field(reply, 'payload'));
    this.headers = asHeaders(field(reply, 'headers'));
    this.#wantsResult = !terms.policyOf && field(reply, 'outcome') === 1;
    this.deliveries = asNumber(field(reply, 'deliveries'));
    this.#terms = terms;
    const previous = this.deliveries > 1 && field(reply, 'previous');
    this.#previous = previous ? asText(previous) : 'unknown';
    const { askedAt, receivedAt, visibility = FALLBACK_VISIBILITY } = terms;
    this.#expiresAt = receivedAt + visibility;
    const interval = extensionInterval(terms.visibility ?? 0);
    this.#extension = {
      id: this.id,
      receipt: asText(field(reply, 'receipt')),
      visibility,
      // A long command can hold up the reply, so the delivery may be as old as the request.
      dueAt: Math.max(askedAt + interval, receivedAt + Math.min(interval, FIRST_EXTEND_DELAY)),
      onExtended: (expiresAt) => this.#keepUntil(expiresAt),
      onStale: (error) => void this.#noteStale(error),
    };
    this.#publishedAt = terms.policyOf && field(reply, 'timestamp');
    this.#policy = terms.policyOf?.(this, terms.group);
    terms.extender.add(this.#extension);
  }

  get receipt(): string {
    return this.#extension.receipt;
  }

  get visibility(): number {
    return this.#extension.visibility;
  }

  get policy(): Policy | undefined {
    return this.#policy;
  }

  /** This is known only if the delivery has a policy. */
  get publishedAt(): number {
    return asNumber(this.#publishedAt);
  }

  /** This is how the previous delivery ended, in the words of QUEUE.CONSUME. */
  get previous(): string {
    return this.#previous;
  }

  /** This is true if the handler has run, but the server may not know. Returning the message would hide that run. */
  get isUnreported(): boolean {
    return this.#isUnreported;
  }

  get isStopping(): boolean {
    return this.#terms.stopping.aborted;
  }

  get lost(): boolean {
    this.#checkClock();
    return (this.#wasToldOfLoss = this.#loss !== undefined);
  }

  get signal(): AbortSignal {
    if (!this.#controller) {
      this.#controller = checkingController(() => this.#checkClock());
      if (this.#loss) this.#controller.abort(this.#loss.error);
      this.#setAlarm();
    }
    this.#checkClock();
    return this.#controller.signal;
  }

  json(): T {
    return this.#terms.group.cluster.json.read('json', this.payload.toString()) as T;
  }

  commit(...given: (Command | CommitOptions)[]): Promise<Reply[]> {
    if (this.#commit || this.#isHandled) {
      return Promise.reject(new TypeError('commit() may be called only once, and before the handler ends'));
    }
    const options = (given.at(-1)?.constructor?.name === 'Object' ? given.pop() : {}) as CommitOptions;
    const replies = this.#noteCommit(this.#transact(given as Command[], options));
    if (options.throwOnError ?? true) return replies;
    const lenient = replies.catch((error: unknown) => (error instanceof CommitError ? error.replies : replies));
    lenient.catch(ignore); // A handler need not await its commit.
    return lenient;
  }

  #noteCommit(replies: Promise<Reply[]>): Promise<Reply[]> {
    this.#commit = replies.then(() => undefined, (error: unknown) => ({ error }));
    return replies;
  }

  /** Runs the handler and reports its outcome. It never rejects. */
  async process(handler: Handler<T>, onAckSent: () => void): Promise<void> {
    const { timeLimit } = this.#policy ?? this.#terms;
    const hung = (timeLimit < Infinity || this.#policy) && new Promise<Failure>((resolve) => (this.#abandon = resolve));
    this.#setLimit(timeLimit);
    const handled = this.#runHandler(handler);
    const failure = await (hung ? Promise.race([handled, hung]) : handled);
    if (!this.#isHandled) this.#terms.onAbandoned(handled);
    if (this.#overdue) this.#policy?.onOverdue();
    await this.#finish(this.#report(failure, onAckSent).catch((error: unknown) => {
      this.#isUnreported = !hasCode(error, 'STALERECEIPT');
      throw error;
    }));
  }

  /** Stops waiting for the handler of a delivery with a policy, and hands its message back. */
  interrupt(): void {
    if (this.#isHandled || this.#overdue) return;
    const error = new StoppedError('the worker was interrupted');
    this.#isExcused = true;
    this.#lose(error);
    this.#abandon?.({ error });
  }

  /** Returns the message to its topic without using up a delivery. It never rejects. */
  handBack(delay = 0, reason = 'handed back'): Promise<void> {
    return this.#finish(this.#reject(['DELAY', delay, 'SILENT'], reason));
  }

  async #finish(report: Promise<void>): Promise<void> {
    await report.catch(this.#terms.onError);
    this.#isSettling = true;
    this.#terms.extender.remove(this.#extension);
    this.#cancelAlarm?.();
  }

  /** failure.ts ends a stack trace at the name of this method, or of #checkClock. */
  async #runHandler(handler: Handler<T>): Promise<Failure> {
    let failure: Failure;
    try {
      this.#result = await handler(this);
      if (types.isGeneratorObject(this.#result)) throw new TypeError('the handler returned a generator');
    } catch (error) {
      failure = { error };
    }
    // A handler that has blocked the event loop until now was never told, although it may have the signal.
    const knownLoss = (this.#wasToldOfLoss || this.#controller) && !this.#commit ? this.#loss : undefined;
    this.#checkClock();
    this.#isHandled = true;
    this.#terms.onHandled();
    return this.#overdue ?? failure ?? knownLoss;
  }

  #lose(error: unknown): void {
    if (this.#loss) return;
    this.#loss = { error };
    this.#controller?.abort(error);
  }

  get #lostAt(): number {
    return this.#terms.isSole ? Infinity : this.#expiresAt;
  }

  /** Records a loss that is due. Every sign of a loss calls this first, because a blocked event loop runs no timers. */
  #checkClock(): void {
    const time = now();
    if (time >= this.#limitAt && !this.#overdue && !this.#isHandled) {
      const { timeLimit } = this.#policy ?? this.#terms;
      this.#overdue = { error: timeoutError(`the handler exceeded its time limit of ${timeLimit} ms`) };
      this.#lose(this.#overdue.error);
    }
    if (time >= this.#lostAt && !this.#loss) this.#lose(timeoutError('the delivery could not be extended in time'));
  }

  /** Sets a timer for the moment at which the signal must be aborted, or the handler abandoned. */
  #setAlarm(): void {
    this.#cancelAlarm?.();
    const limitAt = this.#isHandled ? Infinity : this.#limitAt;
    const abandonAt = limitAt + OVERDUE_GRACE;
    const time = this.#controller && !this.#loss ? Math.min(this.#lostAt, limitAt) : abandonAt;
    if (time === Infinity || this.#isSettling) return;
    this.#cancelAlarm = at(time, () => {
      const isHung = now() >= abandonAt;
      this.#checkClock();
      if (isHung) this.#abandon?.(this.#overdue);
      else this.#setAlarm();
    });
  }

  #setLimit(timeLeft: number): void {
    this.#limitAt = now() + timeLeft;
    this.#setAlarm();
  }

  /** Moves the expiry. A confirmation that arrives too late does not undo the loss. */
  #keepUntil(expiresAt: number): void {
    this.#checkClock();
    this.#expiresAt = Math.max(this.#expiresAt, expiresAt);
  }

  async #noteStale(error: unknown): Promise<void> {
    await this.#commitAttempt; // The receipt is also stale after the handler's own commit.
    if (this.#isSettling || this.#expiresAt === Infinity) return;
    this.#isStale = true;
    this.#lose(error);
  }

  async #report(handlerFailure: Failure, onAckSent: () => void): Promise<void> {
    if (this.#policy?.unsent) await this.#policy.unsent;
    const success = handlerFailure || !this.#policy ? undefined : this.#result as Success;
    const { commands, options } = success ?? {};
    const chain = commands && options && (() => this.#commitOnce(commands, options, onAckSent));
    if (chain) void this.#noteCommit(this.#executeWhenRoom(chain));
    const commitFailure = await this.#commit;
    const cause = commitFailure?.error;
    const { cluster } = this.#terms.group;
    // The server has settled the message.
    if (cause instanceof CommitError) {
      return void await (this.#policy?.judge(cause, describe(cause), 'final') ?? cluster.warn(cause.message));
    }
    // As with a plain acknowledgement, neither an outage nor a stale receipt is a failure of the handler.
    if (chain && (isTransient(cause) || hasCode(cause, 'STALERECEIPT')) && !this.#isExcused) {
      void this.#repeat(chain, cause);
      throw cause;
    }
    const failure = stoppedHalfway(cause) ? { error: new DeadLetter(cause.message) } : handlerFailure ?? commitFailure;
    const isCommitted = this.#commit !== undefined && !commitFailure;
    if (failure) return this.#reportFailure(failure.error, isCommitted, Boolean(chain));
    if (this.#wantsResult) return this.#acknowledge(await resultOptions(cluster.json, this.#result), onAckSent);
    if (!isCommitted) await this.#acknowledge(options ?? [], onAckSent);
  }

  async #acknowledge(options: Argument[], onSent: () => void): Promise<void> {
    const { group, receivedAt } = this.#terms;
    const send = (): Promise<void> => group.acknowledge(this.receipt, options, receivedAt, onSent);
    try {
      await this.#settle(send);
    } catch (error) {
      void this.#repeat(send, error);
      throw error;
    }
    this.#expiresAt = Infinity; // No other worker can get the message any more.
  }

  /** Repeats an acknowledgement through an outage, because its receipt is valid until the next delivery. */
  async #repeat(send: () => Promise<unknown>, failure: unknown): Promise<void> {
    const { stopping } = this.#terms;
    for (let error = failure; isTransient(error) && !hasCode(error, 'STALERECEIPT') && !stopping.aborted;) {
      error = await pause(RETRY_PAUSE).then(send).then(ignore, (next: unknown) => next);
    }
  }

  async #reportFailure(thrown: unknown, isCommitted: boolean, isFromChain: boolean): Promise<void> {
    const { group, isShutdown, onFailure, stopping } = this.#terms;
    const error = decisive(thrown);
    if (!isCommitted) {
      if (this.#isExcused || isShutdown(thrown) || leavesOf(thrown).every(isShutdown)) return this.handBack();
      // Without a delay, the message would keep its place in the queue.
      if (error instanceof Postpone) return this.handBack(Math.max(error.delay, 1));
      if (lacksRoom(error) && await group.allowsRetries()) {
        group.warnOfNoRoom(error);
        await this.handBack(ROOM_DELAY, describe(error));
        return pause(ROOM_PAUSE, [stopping]);
      }
      const isInterrupted = this.#loss !== undefined && !this.#overdue && !this.#isStale;
      const isDeliberate = error instanceof DeadLetter || error instanceof Retry;
      // A job can cause its own loss, so it is excused only once.
      if (isInterrupted && !isDeliberate && onFailure(this.id) && await group.allowsRetries()) {
        group.cluster.warn(`the message ${this.id} is returned, because its delivery could not be extended in time`);
        return this.handBack();
      }
    }
    const [mode, reason] = rejection(error);
    if (this.#policy) {
      onFailure(this.id);
      const finality = isFromChain ? 'final' : 'open';
      return this.#reject(...await this.#policy.judge(error, reason, this.#isStale ? 'stale' : finality));
    }
    if (error instanceof DeadLetter) {
      group.cluster.warn(`the handler made the message ${this.id} a dead letter: ${error.message}`);
    } else if (!(error instanceof Retry)) {
      group.cluster.warn(`the handler failed on delivery ${this.deliveries} of the message ${this.id}: ${reason}`);
    }
    if (isCommitted) return this.#wantsResult ? this.#acknowledge(typedResult('error', reason), ignore) : undefined;
    onFailure(this.id);
    await this.#reject(mode, reason);
  }

  #reject(mode: Command, reason: string): Promise<void> {
    return this.#settle(() => this.#terms.group.reject(this.receipt, mode, reason));
  }

  /** Sends QUEUE.ACK or QUEUE.NACK, and repeats it while the disk is full. */
  async #settle(send: () => Promise<void>): Promise<void> {
    this.#isSettling = true;
    for (let delay = RETRY_PAUSE; ; delay = longerPause(delay)) {
      try {
        return await send();
      } catch (error) {
        if (!lacksRoom(error) || !(await this.#waitForRoom(error, delay))) throw error;
      }
    }
  }

  /** Pauses after a refusal. Returns false if the request must not be repeated. */
  async #waitForRoom(refusal: unknown, delay: number): Promise<boolean> {
    const { group, stopping } = this.#terms;
    group.warnOfNoRoom(refusal);
    await pause(delay, [stopping, this.signal]);
    return !this.lost && !stopping.aborted;
  }

  async #transact(given: Command[], options: CommitOptions): Promise<Reply[]> {
    const unknown = Object.keys(options).find((name) => name !== 'throwOnError');
    if (unknown !== undefined) throw new TypeError(`unknown option '${unknown}': the only option is throwOnError`);
    const commands = given.map((command) => applicationCommand(command, this.#terms.group.cluster.json));
    // With EARLY, the message stays in flight until a second acknowledgement brings the handler's result.
    return this.#executeWhenRoom(() => this.#commitOnce(commands, this.#wantsResult ? ['EARLY'] : []));
  }

  /** Executes commands with the acknowledgement, and returns their replies. */
  async #commitOnce(commands: Argument[][], options: Argument[], onSent?: () => void): Promise<Reply[]> {
    const { group, extender } = this.#terms;
    const ack = group.command('QUEUE.ACK', this.receipt, ...options).map(encode);
    const replies = await commitWith(group.cluster, commands, ack, onSent).catch((error: unknown) => {
      throw withNamingAdvice(error, group.topic, commands);
    });
    const acknowledgement = replies.pop();
    const failure = failedCommand(this.id, commands, replies);
    if (!failure && acknowledgement instanceof Error) {
      const { message, code } = acknowledgement;
      throw new UnknownOutcomeError(`the commands were executed without the acknowledgement: ${message}`, code);
    }
    if (failure || !this.#wantsResult) extender.remove(this.#extension);
    else extender.add(this.#extension); // A refused extension may have ended the others.
    this.#keepUntil(Infinity); // No other worker can get the message any more.
    if (failure) throw failure;
    return replies;
  }

  /** Repeats a commit until the database has room. From the first refusal on, the time limit stands still. */
  async #executeWhenRoom(send: () => Promise<Reply[]>): Promise<Reply[]> {
    let timeLeft: number | undefined;
    let uncertainty: UnknownOutcomeError | undefined;
    try {
      for (let delay = RETRY_PAUSE; ; delay = longerPause(delay)) {
        this.#checkClock();
        const refusal = this.#overdue && `nothing was committed: ${describe(this.#overdue.error)}`;
        const attempt = refusal ? Promise.reject(new RefusedError(refusal, 'STALERECEIPT')) : send();
        this.#commitAttempt = attempt.catch(ignore);
        const outcome = await attempt.catch((error: unknown) => ({ error }));
        if (Array.isArray(outcome)) return outcome;
        if (outcome.error instanceof CommitError) throw outcome.error;
        // After an attempt without a reply, any refusal may be the effect of that attempt.
        if (!lacksRoom(outcome.error)) throw uncertainty ?? outcome.error;
        if (outcome.error instanceof UnknownOutcomeError) uncertainty = outcome.error;
        if (timeLeft === undefined && !this.lost) {
          timeLeft = this.#limitAt - now();
          this.#setLimit(Infinity);
        }
        this.#isExcused = !(await this.#waitForRoom(outcome.error, delay)) && !this.#overdue;
        if (this.#isExcused || this.#overdue) throw uncertainty ?? outcome.error;
      }
    } finally {
      if (timeLeft !== undefined) this.#setLimit(timeLeft);
    }
  }
}
