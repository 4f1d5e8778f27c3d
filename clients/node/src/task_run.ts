/** One attempt at a job: it calls the task, and decides how the message is acknowledged or rejected. */
import type { Delivery, Policy, Success } from './delivery';
import { describe, hasCode, ignore, isTransient, lacksRoom } from './errors';
import type { Group } from './group';
import { DeadLetter, Retry } from './message';
import type { Argument } from './protocol';
import { request } from './request';
import { typedResult } from './result';
import { around, type Application, type Definition, type RunningJob, Task } from './task';
import { argumentsOf, outcomeAsJson, type Settings, TASK_HEADER, withHeaders } from './task_options';

const CRASH_ATTEMPTS = 5; // A job that loses its worker gets at least this many attempts, whatever its retries.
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
  readonly #defect: DeadLetter | undefined;
  readonly #chaining: Promise<Argument[]>[] = [];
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
  get unsent(): Promise<void> | undefined { return this.#nextReport ?? this.#lastReport; }
  get maxDeliveries(): number { return Math.max(this.#settings.retries + 1, CRASH_ATTEMPTS); }

  progress(value: unknown): Promise<void> {
    this.#progress = outcomeAsJson('progress', value);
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
    const command = task.commandToChain(this.#app, args);
    command.catch(ignore); // It is awaited only if the task succeeds.
    this.#chaining.push(command);
  }

  async handle(): Promise<Success> {
    if (this.#defect) throw this.#defect;
    const definition = this.#definition;
    if (!definition) throw new Error(`this worker has no task named '${this.task}': import its module`);
    if (this.attempt > this.maxDeliveries) {
      throw new DeadLetter(`the job has lost its worker in the last of its ${this.maxDeliveries} attempts`);
    }
    let result: unknown;
    try {
      result = await around(this.#app.runHooks, this, () => definition.handler.apply(this, this.args));
    } finally {
      this.#hasEnded = true;
    }
    const commands = this.#chaining.length > 0 ? await Promise.all(this.#chaining) : undefined;
    const { resultTtl } = this.#settings;
    if (resultTtl === 0) return { commands, options: [] };
    try {
      // A schedule asks for no outcome, and a producer may not know the task's own resultTtl.
      const options = typedResult('json', outcomeAsJson('result', result));
      options.push('OUTCOME', String(resultTtl));
      return { commands, options };
    } catch (error) {
      throw deadLetter(`the result of the task '${this.task}' cannot be stored`, error);
    }
  }

  async reject(error: unknown, reason: string, isFinal: boolean): Promise<void> {
    this.#hasEnded = true;
    const { receipt, publishedAt } = this.#delivery;
    if (!this.#definition && !this.#defect) {
      // Another worker or a later deployment may have the task, so the job waits without using up an attempt.
      const delay = Math.min(Math.max(Date.now() - publishedAt, DEPLOYMENT_PAUSE_MIN), DEPLOYMENT_PAUSE_MAX);
      return this.#group.reject(receipt, ['SILENT', 'DELAY', delay], reason);
    }
    const delay = isFinal ? undefined : this.#retryDelay(error);
    const mode = delay === undefined ? ['FATAL'] : ['FAIL', 'DELAY', delay];
    await this.#group.reject(receipt, mode, withType(error, reason));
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
    if (this.#settings.resultTtl === 0) return;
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
