/** A task, and the messages that call it. */
import { createHash } from 'node:crypto';

import { nonEmpty } from './arguments';
import { ignore } from './errors';
import type { Job } from './job';
import { type Argument, encode } from './protocol';
import { publishCommand, type PublishOptions } from './publish';
import type { Queue } from './queue';
import { definitionOf, type ScheduleOptions } from './schedule';
import {
  checkHeaders, checkedOptions, DEFAULT_NAMES, headersOf, type JobOptions, payloadOf, SCHEDULE_NAMES, type Settings,
  TASK_GROUP,
} from './task_options';

/** One attempt at a job. It is `this` in a task's function, and hooks receive it. */
export interface RunningJob {
  readonly id: string;
  readonly task: string;
  readonly queue: string;
  readonly args: readonly unknown[];
  readonly headers: Readonly<Record<string, string>>;
  /** The first attempt is number 1. */
  readonly attempt: number;
  /** True after the time limit, or if the job was cancelled or may have gone to another worker. */
  readonly lost: boolean;
  /** This is aborted when `lost` becomes true. */
  readonly signal: AbortSignal;
  /** Stores a JSON value for Job.status(). It need not be awaited. An outage drops the report without an error. */
  progress(value: unknown): Promise<void>;
  /** Enqueues a job in one transaction with the success of this one. If this attempt fails, it enqueues nothing. */
  chain<A extends unknown[]>(task: Task<A>, ...args: NoInference<A>): void;
}

/** This keeps TypeScript from fitting a task's parameters to the arguments. NoInfer would need version 5.4. */
type NoInference<A extends unknown[]> = [A][A extends unknown ? 0 : never];

/** A job that is being enqueued. Hooks may change `headers`. */
export interface TaskCall {
  readonly task: string;
  readonly queue: string;
  readonly args: readonly unknown[];
  headers: Record<string, string>;
  /** This is set once the job is stored, and never for a chained one. */
  id?: string;
}

/** A hook must call `next`, which rejects if the rest fails. It can replace that error, but not suppress it. */
export type TaskHook<C> = (context: C, next: () => Promise<unknown>) => unknown;

/** @internal */
export interface Definition {
  handler: (this: RunningJob, ...args: unknown[]) => unknown;
  settings: Settings;
}

/**
 * What the tasks and the workers of one Tasks share.
 * @internal
 */
export interface Application {
  readonly defaults: Settings;
  readonly definitions: Map<string, Definition>;
  /** These are the schedules of each queue, by name. */
  readonly schedules: Map<string, Map<string, ScheduleOptions>>;
  readonly enqueueHooks: TaskHook<TaskCall>[];
  readonly runHooks: TaskHook<RunningJob>[];
  queue(name: string): Promise<Queue>;
  enqueued<R>(id: string): Job<R>;
}

/**
 * Runs an action inside hooks, of which the first is the outermost.
 * @internal
 */
export function around<C, T>(hooks: readonly TaskHook<C>[], context: C, action: () => T | Promise<T>): T | Promise<T> {
  const [hook] = hooks;
  if (!hook) return action();
  let inner: Promise<T> | undefined;
  const next = (): Promise<T> => {
    inner ??= new Promise<T>((resolve) => resolve(around(hooks.slice(1), context, action)));
    inner.catch(ignore);
    return inner;
  };
  return new Promise((resolve) => resolve(hook(context, next))).then(() =>
    inner ?? Promise.reject(new TypeError('a hook has returned without calling next()')));
}

/** A named function that workers run. `A` is the type of its arguments, and `R` that of its result. */
export class Task<in A extends unknown[] = never, out R = unknown> {
  readonly #app: Application;
  readonly #settings: Settings;
  readonly #overrides: JobOptions;

  /** @internal */
  constructor(app: Application, readonly name: string, settings: Settings, overrides: JobOptions = {}) {
    this.#app = app;
    this.#settings = { ...settings, ...overrides };
    this.#overrides = overrides;
  }

  /** Returns a copy of the task whose calls have these options. */
  options(options: JobOptions): Task<A, R> {
    const changes = checkedOptions(options, ...DEFAULT_NAMES, ...SCHEDULE_NAMES, 'at', 'id', 'nx');
    return new Task(this.#app, this.name, this.#settings, { ...this.#overrides, ...changes });
  }

  /** Stores a job durably, and returns it. Arguments that JSON would not restore are a TypeError. */
  async enqueue(...args: A): Promise<Job<R>> {
    const payload = payloadOf(this.name, args);
    const call = this.#callOf(args);
    return around(this.#app.enqueueHooks, call, async () => {
      call.id = await (await this.#app.queue(call.queue)).publish(payload, this.#publishOptions(call));
      return this.#app.enqueued<R>(call.id);
    });
  }

  /** Has the queue's workers enqueue this call as the option `cron` or `every` says. Call it before they start. */
  schedule(name: string, ...args: A): void {
    const { queue, cron, tz, every, skipOverlap, priority } = this.#settings;
    const { headers } = this.#callOf(args);
    const options = { cron, tz, every, skipOverlap, priority, headers, payload: payloadOf(this.name, args) };
    definitionOf(nonEmpty('the name of a schedule', name), options);
    const { schedules } = this.#app;
    schedules.set(queue, (schedules.get(queue) ?? new Map<string, ScheduleOptions>()).set(name, options));
  }

  /**
   * Returns the command that publishes a chained job. Wrong arguments throw at once.
   * @internal
   */
  commandToChain(app: Application, args: A): Promise<Argument[]> {
    if (app !== this.#app) throw new TypeError(`the task '${this.name}' belongs to another Tasks`);
    if (this.#settings.nx) throw new TypeError('a chained job cannot have nx, because nobody would receive its error');
    const payload = payloadOf(this.name, args);
    const call = this.#callOf(args);
    return Promise.resolve(around(app.enqueueHooks, call, async () => {
      await app.queue(call.queue); // The transaction would create the topic with the server's defaults.
      return publishCommand(call.queue, payload, this.#publishOptions(call)).map(encode);
    }));
  }

  #callOf(args: A): TaskCall {
    return { task: this.name, queue: this.#settings.queue, args, headers: headersOf(this.name, this.#overrides) };
  }

  #publishOptions({ headers }: TaskCall): PublishOptions {
    const { id, nx, priority, delay, at, resultTtl } = this.#settings;
    checkHeaders(headers);
    const timing = checkedOptions({ delay: at ? at.getTime() - Date.now() : delay }, 'delay');
    // No other task shares this ID, and it fits the server's limit. Python computes the same.
    const scoped = id && createHash('sha256').update(`${this.name}\0${id}`).digest('hex');
    const asked = resultTtl > 0 && { outcome: resultTtl, group: TASK_GROUP };
    return { id: scoped, nx, priority, headers, ...timing, ...asked };
  }
}
