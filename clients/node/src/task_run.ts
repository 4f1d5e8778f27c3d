/** One attempt at a job: it calls the task, and decides how the message is acknowledged or rejected. */
import type { Delivery, Finality, Policy, Success } from './delivery';
import { describe, hasCode, isTransient, lacksRoom } from './errors';
import { formatFailure } from './failure';
import type { Group } from './group';
import { DecodeError } from './json';
import { DeadLetter, Retry } from './message';
import { type Argument, asFields, asText, type Command, encode } from './protocol';
import { publishCommand } from './publish';
import { request } from './request';
import { outcomeAsJson, typedResult } from './result';
import { killSubprocesses, owning } from './subprocesses';
import {
  around, type Application, type Definition, definitionNamed, type Outgoing, outgoing, type RunningJob, Task,
} from './task';
import { argumentsOf, type Settings, TASK_HEADER, withHeaders } from './task_options';
import { withTimeout } from './waiting';

const CRASH_ATTEMPTS = 5; // A job that loses its worker gets at least this many attempts, whatever its retries.
const HOOK_ATTEMPTS = 5; // A failure hook that keeps crashing its worker is skipped after this many attempts.
const HOOK_TIME = 60_000;
const DEPLOYMENT_PAUSE_MIN = 1000;
const DEPLOYMENT_PAUSE_MAX = 60_000;

const deadLetter = (what: string, error: unknown): DeadLetter => new DeadLetter(`${what}: ${describe(error)}`);

/** Makes a reason begin with the class of its error, which Job.status() reports. */
function withType(error: unknown, reason: string): string {
  if (error instanceof DeadLetter || error instanceof Retry) return `${error.name}: ${reason}`;
  if (!(error instanceof Error) || !reason.startsWith('Error: ')) return reason;
  return (error.constructor.name || 'Error') + reason.slice('Error'.length);
}

export class Run implements RunningJob, Policy {
  readonly task: string;
  args: unknown[] = [];
  readonly #app: Application;
  readonly #delivery: Delivery<unknown>;
  readonly #group: Group;
  readonly #definition: Definition | undefined;
  readonly #settings: Settings;
  /** This says why the job cannot run here. Only a DeadLetter means that it cannot run anywhere. */
  readonly #defect: unknown;
  readonly #chaining: Promise<Outgoing>[] = [];
  /** This is the latest progress as JSON. */
  #progress = '';
  #lastReport: Promise<void> | undefined;
  #nextReport: Promise<void> | undefined;
  #hasEnded = false;

  constructor(app: Application, delivery: Delivery<unknown>, group: Group) {
    this.#app = app;
    this.#delivery = delivery;
    this.#group = group;
    this.task = delivery.headers[TASK_HEADER] ?? '';
    this.#settings = { ...app.defaults, retries: Infinity };
    try {
      if (!this.task) throw new DeadLetter(`the message is not a job: it lacks the header '${TASK_HEADER}'`);
      this.#definition = definitionNamed(app, this.task);
      this.task = this.#definition.name;
      this.#settings = withHeaders(this.#definition.settings, delivery.headers);
      this.args = argumentsOf(group.cluster.json, delivery.payload.toString());
    } catch (error) {
      if (error instanceof DecodeError) this.#defect = error.cause || error; // It counts as an error of the task.
      else this.#defect = this.#definition ? deadLetter('the job cannot be read', error) : error;
    }
  }

  get id(): string { return this.#delivery.id; }
  get queue(): string { return this.#group.topic; }
  get attempt(): number { return this.#delivery.deliveries; }
  get headers(): Readonly<Record<string, string>> { return this.#delivery.headers; }
  get lost(): boolean { return this.#delivery.lost; }
  get signal(): AbortSignal { return this.#delivery.signal; }
  get stopping(): boolean { return this.#delivery.isStopping; }
  get timeLimit(): number { return this.#settings.timeLimit; }
  get unsent(): Promise<void> | undefined { return this.#nextReport ?? this.#lastReport; }
  get maxDeliveries(): number { return Math.max(this.#settings.retries + 1, CRASH_ATTEMPTS); }

  get batch(): RunningJob['batch'] {
    const { 'synaxis-batch-size': size, 'synaxis-batch-failed': failed } = this.headers;
    return size === undefined ? undefined : { size: Number(size), failed: Number(failed) };
  }

  async lastProgress<P>(): Promise<P | undefined> {
    const { cluster, topic, name } = this.#group;
    const command = ['QUEUE.DESCRIBE', topic, this.id, 'GROUP', name];
    const { progress } = asFields(await request(cluster, 'read', command, { lane: 'topics' }));
    return progress ? cluster.json.read('progress', asText(progress)) as P : undefined;
  }

  progress(value: unknown): Promise<void> {
    this.#progress = outcomeAsJson(this.#group.cluster.json, 'progress', value);
    if (this.#hasEnded) return Promise.resolve();
    // Reports are sent one at a time, so that the latest wins. Those that pile up meanwhile become one.
    return (this.#nextReport ??= Promise.resolve(this.#lastReport).then(() => {
      this.#nextReport = undefined;
      return (this.#lastReport = this.#sendProgress());
    }));
  }

  chain<A extends unknown[]>(task: Task<A>, ...args: A): void {
    if (this.#hasEnded) throw new TypeError(`the job ${this.id} has ended, so nothing can be chained to it`);
    if (!(task instanceof Task)) throw new TypeError('chain() takes a task, and then its arguments');
    this.#chaining.push(outgoing(this.#app, task.prepare(...args)));
  }

  async handle(): Promise<Success> {
    const definition = this.#definition;
    if (this.#defect || !definition) throw this.#defect;
    if (this.attempt > this.maxDeliveries) {
      throw new DeadLetter(`the job has lost its worker in the last of its ${this.maxDeliveries} attempts`);
    }
    if (this.#delivery.previous === 'timeout') this.#log(`lost its worker in attempt ${this.attempt - 1}`);
    const run = (): unknown => around(this.#app.runHooks, this, () => definition.handler.apply(this, this.args));
    let result: unknown;
    try {
      result = await (this.timeLimit < Infinity ? owning(this, run) : run()); // Owning slows down every promise.
    } finally {
      this.#hasEnded = true;
    }
    const commands = this.#chaining.length > 0 ? await Promise.all(this.#chaining.map(this.#commandOf)) : undefined;
    const { resultTtl } = this.#settings;
    if (resultTtl === 0) return { commands, options: [] };
    try {
      // A schedule asks for no outcome, and a producer may not know the task's own resultTtl.
      const options = typedResult('json', outcomeAsJson(this.#group.cluster.json, 'result', result));
      options.push('OUTCOME', String(resultTtl));
      return { commands, options };
    } catch (error) {
      throw deadLetter(`the result of the task '${this.task}' cannot be stored`, error);
    }
  }

  onOverdue(): void {
    killSubprocesses(this);
  }

  async judge(error: unknown, given: string, finality: Finality): Promise<[Command, string]> {
    this.#hasEnded = true;
    if (!this.#definition && !(this.#defect instanceof DeadLetter)) {
      // Another worker or a later deployment may have the task, so the job waits without using up an attempt.
      const age = Date.now() - this.#delivery.publishedAt;
      const { message } = error as Error;
      this.#log(`waits for another worker: ${message}`);
      return [['SILENT', 'DELAY', Math.min(Math.max(age, DEPLOYMENT_PAUSE_MIN), DEPLOYMENT_PAUSE_MAX)], message];
    }
    const reason = withType(error, given);
    const failed = (fate: string): void =>
      this.#log(`failed in attempt ${this.attempt}, ${fate}: ${reason}`);
    const delay = finality === 'final' ? undefined : this.#retryDelay(error);
    if (finality === 'stale' || delay !== undefined) {
      failed(finality === 'stale' ? 'after it was cancelled or taken back' : `and is retried in ${delay} ms`);
      return [['FAIL', 'DELAY', delay ?? 0], reason];
    }
    failed('which is final');
    const thrown = error instanceof Error ? error : new Error(describe(error), { cause: error });
    for (const hook of this.attempt > this.maxDeliveries + HOOK_ATTEMPTS ? [] : this.#app.failureHooks) {
      const late = (): Error => new Error(`it has not ended within ${HOOK_TIME} ms`);
      await withTimeout(HOOK_TIME, undefined, late, async () => await hook(this, thrown))
        .catch((failure: unknown) => this.#log(`has an onFailure hook that failed: ${formatFailure(failure)}`));
    }
    return [['FATAL'], reason];
  }

  #log(text: string): void {
    this.#group.cluster.warn(`the job ${this.id} of the task '${this.task}' ${text}`);
  }

  readonly #commandOf = async (job: Promise<Outgoing>): Promise<Argument[]> => {
    const { call, payload, options } = await job;
    await this.#app.queue(call.queue); // The transaction would create the topic with the server's defaults.
    return publishCommand(call.queue, payload, options).map(encode);
  };

  /** Returns the pause before the next attempt, or undefined if the job has failed for good. */
  #retryDelay(error: unknown): number | undefined {
    const { retries, backoff, backoffMax, retryOn } = this.#settings;
    if (error instanceof DeadLetter || this.attempt > retries) return undefined;
    if (this.attempt >= this.#group.knownMaxDeliveries) return undefined;
    if (error instanceof Retry) return error.delay;
    try {
      if (retryOn && !retryOn(error)) return undefined;
    } catch (failure) {
      this.#log(`is retried, because retryOn has failed: ${describe(failure)}`);
    }
    return Math.min(backoff * 2 ** Math.min(this.attempt - 1, 64), Math.max(backoff, backoffMax));
  }

  /** Never rejects, because a task need not await its reports. */
  async #sendProgress(): Promise<void> {
    const group = this.#group;
    const { receipt, visibility } = this.#delivery;
    const command = group.command('QUEUE.EXTEND', receipt, visibility, 'PROGRESS', this.#progress);
    const options = { lane: 'exclusive', outlivesClient: true } as const;
    await request(group.cluster, 'read', command, options).catch((error: unknown) => {
      if (lacksRoom(error)) group.warnOfNoRoom(error);
      else if (!isTransient(error) && !hasCode(error, 'STALERECEIPT')) group.warn(error);
    });
  }
}
