/** One attempt at a job: it calls the task, and decides what the outcome commits. */
import { commitWith } from './commit';
import type { Commit, Delivery, Policy } from './delivery';
import { DeniedError, describe, hasCode, ignore, isTransient, lacksRoom, RefusedError, SynaxisError } from './errors';
import { parseFailure } from './failure';
import { type Group, REASON_LENGTH_MAX } from './group';
import { DeadLetter, Retry } from './message';
import { type Argument, asText, type Command, encode, type Reply } from './protocol';
import { request } from './request';
import { around, type Application, type Definition, type RunningJob, Task } from './task';
import type { Committer } from './task_commit';
import { argumentsOf, outcomeAsJson, type Settings, TASK_HEADER, withHeaders } from './task_options';
import {
  type JobFailure, type JobRecord, prefixOf, recordCommands, recordKey, setRecord, type StoredRecord,
} from './task_record';
import { DAY } from './time';

const CRASH_ATTEMPTS = 5; // A job that loses its worker gets at least this many attempts, whatever its retries.
const DEPLOYMENT_TIME = 900_000; // how long a job waits for a worker that knows its task
const DEPLOYMENT_PAUSE_MIN = 1000;
const DEPLOYMENT_PAUSE_MAX = 60_000;

const deadLetter = (what: string, error: unknown): DeadLetter => new DeadLetter(`${what}: ${describe(error)}`);

function failureOf(error: unknown, reason: string): JobFailure {
  const { reason: text, trace } = parseFailure(reason);
  if (!(error instanceof Error)) return { type: '', message: text, traceback: trace };
  const message = text.startsWith(`${error.name}: `) ? text.slice(`${error.name}: `.length) : text;
  return { type: error.name === 'Error' ? error.constructor.name : error.name, message, traceback: trace };
}

export class Run implements RunningJob, Policy {
  readonly task: string;
  args: unknown[] = [];
  readonly #app: Application;
  readonly #delivery: Delivery<unknown>;
  readonly #group: Group;
  readonly #committer: Committer;
  readonly #definition: Definition | undefined;
  readonly #settings: Settings;
  readonly #startedAt = Date.now();
  readonly #defect: DeadLetter | undefined;
  readonly #chaining: Promise<Argument[]>[] = [];
  #chained: Argument[][] = [];
  #record: StoredRecord | undefined;
  /** This is the latest progress as JSON. */
  #progress: string | undefined;
  #lastReport: Promise<void> | undefined;
  #nextReport: Promise<void> | undefined;
  #refusal: unknown;
  /** This is set if the job waits for a deployment. */
  #postponement: number | undefined;
  #hasEnded = false;

  constructor(app: Application, delivery: Delivery<unknown>, group: Group, committer: Committer) {
    this.#app = app;
    this.#delivery = delivery;
    this.#group = group;
    this.#committer = committer;
    this.task = delivery.headers[TASK_HEADER] ?? '';
    this.#definition = app.definitions.get(this.task);
    this.#settings = this.#definition?.settings ?? { ...app.defaults, retries: Infinity };
    try {
      if (!this.task) throw new TypeError(`it lacks the header '${TASK_HEADER}'`);
      if (this.#definition) this.#settings = withHeaders(this.#settings, delivery.headers);
      this.args = argumentsOf(delivery.json());
    } catch (error) {
      this.#defect = deadLetter('the message is not a job', error);
    }
  }

  get id(): string { return this.#delivery.id; }
  get queue(): string { return this.#group.topic; }
  get attempt(): number { return this.#delivery.deliveries; }
  get headers(): Readonly<Record<string, string>> { return this.#delivery.headers; }
  get lost(): boolean { return this.#delivery.lost; }
  get signal(): AbortSignal { return this.#delivery.signal; }
  get timeLimit(): number { return this.#settings.timeLimit; }
  get maxDeliveries(): number { return Math.max(this.#settings.retries + 1, CRASH_ATTEMPTS); }

  progress(value: unknown): Promise<void> {
    this.#progress = outcomeAsJson('progress', value);
    // Reports are sent one at a time, so that the latest wins. Those that pile up meanwhile become one.
    return (this.#nextReport ??= Promise.resolve(this.#lastReport).then(() => {
      this.#nextReport = undefined;
      return (this.#lastReport = this.#sendProgress());
    }));
  }

  chain<A extends unknown[]>(task: Task<A>, ...args: A): void {
    if (this.#hasEnded) throw new TypeError(`the job ${this.id} has ended, so nothing can be chained to it`);
    if (!(task instanceof Task)) throw new TypeError('chain() takes a task, and then its arguments');
    const command = task.commandToChain(this.#app, args);
    command.catch(ignore); // It is awaited only if the task succeeds.
    this.#chaining.push(command);
  }

  async handle(): Promise<void> {
    if (this.#defect) throw this.#defect;
    const definition = this.#definition;
    if (!definition) throw await this.#refuseUnknownTask();
    if (this.attempt > this.maxDeliveries) {
      throw new DeadLetter(`the job has lost its worker in the last of its ${this.maxDeliveries} attempts`);
    }
    let result: unknown;
    try {
      result = await around(this.#app.runHooks, this, () => definition.handler.apply(this, this.args));
    } finally {
      this.#hasEnded = true;
    }
    if (this.#chaining.length > 0) this.#chained = await Promise.all(this.#chaining);
    try {
      if (this.#settings.resultTtl > 0) this.#record = this.#recordOf('succeeded', outcomeAsJson('result', result));
    } catch (error) {
      throw deadLetter(`the result of the task '${this.task}' cannot be stored`, error);
    }
  }

  succeed(): Commit | undefined {
    const outcome = { record: this.#record, chained: this.#chained };
    if (!outcome.record && outcome.chained.length === 0) return undefined;
    return (receipt, onSent) => this.#committer.commit(outcome, receipt, onSent).catch((error: unknown) => {
      throw (this.#refusal = this.#withAdvice(error));
    });
  }

  async reject(error: unknown, fullReason: string): Promise<void> {
    this.#hasEnded = true;
    const group = this.#group;
    const { receipt } = this.#delivery;
    const reason = fullReason.slice(0, REASON_LENGTH_MAX);
    if (this.#postponement) return group.reject(receipt, ['SILENT', 'DELAY', this.#postponement], reason);
    const isRefused = error instanceof SynaxisError && error === this.#refusal;
    // No job of the queue could store its record, so the worker stops instead of failing one after another.
    if (isRefused && this.#chained.length === 0) throw error;
    const delay = isRefused ? undefined : this.#retryDelay(error);
    if (delay !== undefined) return group.reject(receipt, ['FAIL', 'DELAY', delay], reason);
    if (this.#settings.resultTtl === 0) return group.reject(receipt, ['FATAL'], reason);
    const record = this.#recordOf('failed', undefined, failureOf(error, reason));
    const nack = group.command('QUEUE.NACK', receipt, 'FATAL', 'REASON', reason);
    await this.#commit(recordCommands(group.topic, [record], this.#app.defaults.resultTtl), nack);
  }

  /** Postpones the job until DEPLOYMENT_TIME after its first refusal, which neither a delay nor a backlog shortens. */
  async #refuseUnknownTask(): Promise<Error> {
    const key = `${recordKey(this.queue, this.id)}:unknown:${this.attempt}`;
    // An outage or a full database must not cost an attempt either.
    const send = (...command: Command): Promise<Reply> =>
      request(this.#group.cluster, 'idempotent', command, {}).catch(() => null);
    const since = await send('SET', key, Date.now(), 'NX', 'GET', 'PX', DAY);
    const waited = since ? Date.now() - Number(asText(since)) : 0;
    const reason = `this worker has no task named '${this.task}': import its module`;
    if (waited < DEPLOYMENT_TIME) {
      this.#postponement = Math.min(Math.max(waited, DEPLOYMENT_PAUSE_MIN), DEPLOYMENT_PAUSE_MAX);
      return new Error(reason);
    }
    await send('DEL', key); // After a redrive, the job waits again.
    return new DeadLetter(reason);
  }

  /** Returns the pause before the next attempt, or undefined if the job has failed for good. */
  #retryDelay(error: unknown): number | undefined {
    const { retries, backoff, backoffMax, retryOn } = this.#settings;
    if (error instanceof DeadLetter || this.attempt > retries) return undefined;
    if (error instanceof Retry) return error.delay;
    try {
      if (retryOn && !retryOn(error)) return undefined;
    } catch (failure) {
      this.#group.cluster.warn(`the job ${this.id} is retried, because retryOn has failed: ${describe(failure)}`);
    }
    return Math.min(backoff * 2 ** Math.min(this.attempt - 1, 64), Math.max(backoff, backoffMax));
  }

  /** Never rejects, because a task need not await its reports. */
  async #sendProgress(): Promise<void> {
    if (this.#hasEnded || this.#settings.resultTtl === 0) return;
    const { receipt, visibility } = this.#delivery;
    // The extension makes the transaction fail once the job is no longer this worker's.
    const extend = this.#group.command('QUEUE.EXTEND', receipt, visibility);
    await this.#commit([setRecord(this.queue, this.#recordOf('running'))], extend).catch((error: unknown) => {
      if (lacksRoom(error)) this.#group.warnOfNoRoom(error);
      else if (!isTransient(error) && !hasCode(error, 'STALERECEIPT')) this.#group.warn(error);
    });
  }

  async #commit(commands: Argument[][], settlement: Command): Promise<void> {
    await commitWith(this.#group.cluster, commands, settlement.map(encode)).catch((error: unknown) => {
      throw this.#withAdvice(error);
    });
  }

  #withAdvice(error: unknown): unknown {
    if (error instanceof DeniedError) {
      return new DeniedError(`${error.message} (a worker writes the keys ${prefixOf(this.queue)}*)`, error.code);
    }
    if (!(error instanceof RefusedError) || error.code !== 'CROSSGROUP') return error;
    return new RefusedError(`CROSSGROUP the queue '${this.queue}' is not in the Raft group of its records or its ` +
      'chained jobs: let Tasks create the queues, or give them one hash tag, as in ' +
      `{shop}tasks. The server said: ${error.message}`, error.code);
  }

  /** `result` is JSON already. */
  #recordOf(state: JobRecord['state'], result?: string, error?: JobFailure): StoredRecord {
    const attempts = Math.min(this.attempt, this.maxDeliveries); // A later delivery only reports the last crash.
    const record: JobRecord = {
      task: this.task, state, attempts, enqueued_at: this.#delivery.publishedAt,
      started_at: this.#startedAt, finished_at: state === 'running' ? undefined : Date.now(), error,
    };
    const rest = `${this.#progress ? `,"progress":${this.#progress}` : ''}${result ? `,"result":${result}` : ''}}`;
    return { id: this.id, text: JSON.stringify(record).slice(0, -1) + rest, ttl: this.#settings.resultTtl };
  }
}
