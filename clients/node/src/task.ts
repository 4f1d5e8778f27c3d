/** A task, and the messages that call it. */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';

import { nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { ignore } from './errors';
import { TOPIC_BYTES_MAX } from './group';
import type { Job } from './job';
import type { Json } from './json';
import type { PublishOptions } from './publish';
import type { Queue } from './queue';
import { definitionOf, type ScheduleOptions, storeOf } from './schedule';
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
  /** True once the worker was asked to stop. A long job should then store its progress, and throw Postpone(0). */
  readonly stopping: boolean;
  /** In the last step of a batch, this counts its members, and those that have not succeeded. */
  readonly batch: { readonly size: number; readonly failed: number } | undefined;
  /** Returns the progress that was stored last, so call it before progress() to resume. `P` is not checked. */
  lastProgress<P = unknown>(): Promise<P | undefined>;
  /** Stores a JSON value for Job.status(). It need not be awaited. An outage drops the report without an error. */
  progress(value: unknown): Promise<void>;
  /** Enqueues a job in one transaction with the success of this one. If this attempt fails, it enqueues nothing. */
  chain<A extends unknown[]>(task: Task<A>, ...args: NoInference<A>): void;
}

/** This keeps TypeScript from fitting a task's parameters to the arguments. NoInfer would need version 5.4. */
export type NoInference<A extends unknown[]> = [A][A extends unknown ? 0 : never];

/** A job that is being enqueued. Hooks may change `headers`. */
export interface TaskCall {
  readonly task: string;
  readonly queue: string;
  readonly args: readonly unknown[];
  headers: Record<string, string>;
  /** Only enqueue() sets this before next() is fulfilled. The other ways to enqueue store their jobs later. */
  id?: string;
}

/** A hook must call `next`, which rejects if the rest fails. It can replace that error, but not suppress it. */
export type TaskHook<C> = (context: C, next: () => Promise<unknown>) => unknown;

/** This is called before a job becomes a dead letter. A thrown value that is no Error arrives as `error.cause`. */
export type FailureHook = (job: RunningJob, error: Error) => unknown;

/** @internal */
export interface Definition {
  name: string;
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
  readonly failureHooks: FailureHook[];
  /** While a test has set this, it receives the jobs in place of the cluster, and returns their IDs. */
  captured?: (job: Outgoing) => string;
  json(): Json;
  cluster: () => Cluster;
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

/**
 * Returns the task that a job names, or throws. A name without a dot also finds the only task that ends with it.
 * @internal
 */
export function definitionNamed({ definitions }: Application, name: string): Definition {
  const isBare = !definitions.has(name) && !name.includes('.');
  const names = isBare ? [...definitions.keys()].filter((each) => each.endsWith(`.${name}`)) : [name];
  if (names.length > 1) throw new Error(`the name '${name}' fits several tasks of this worker: ${names.join(', ')}`);
  const definition = definitions.get(names[0] ?? name);
  if (!definition) throw new Error(`this worker has no task named '${name}': import its module`);
  return definition;
}

/** A call whose arguments are checked, and which is not sent yet. `R` is the type of its result. */
export class PreparedCall<out R = unknown> {
  declare protected readonly resultType?: R;
  /** This is the task's name. */
  readonly task: string;
  readonly queue: string;
  readonly args: readonly unknown[];
  readonly headers: Readonly<Record<string, string>>;
  /** @internal */
  batch: RunningJob['batch'];

  /** @internal */
  constructor(
    /** @internal */ readonly app: Application, task: string, args: readonly unknown[],
    /** @internal */ readonly payload: string,
    /** @internal */ readonly settings: Settings, headers: Record<string, string>,
  ) {
    this.task = task;
    this.queue = settings.queue;
    this.args = args;
    this.headers = headers;
  }
}

/**
 * A job that has passed the hooks, and is ready to be published.
 * @internal
 */
export interface Outgoing {
  prepared: PreparedCall;
  call: TaskCall;
  payload: string;
  options: PublishOptions;
}

/** Runs the hooks around an action that receives the job as they have left it. */
function throughHooks<T>(prepared: PreparedCall, action: (job: Outgoing) => T | Promise<T>): T | Promise<T> {
  const { app, task, queue, args, payload, settings: { id, unique, nx, priority, delay, at, resultTtl } } = prepared;
  const call: TaskCall = { task, queue, args, headers: { ...prepared.headers } };
  // No other task shares such a key, and it fits the server's limit. Python computes the same.
  const scoped = (key?: string): string | undefined =>
    key && createHash('sha256').update(`${task}\0${key}`).digest('hex');
  return around(app.enqueueHooks, call, () => {
    const { headers } = call;
    checkHeaders(headers);
    const timing = checkedOptions({ delay: at ? at.getTime() - Date.now() : delay }, 'delay');
    const asked = resultTtl > 0 && { outcome: resultTtl, group: TASK_GROUP };
    const options = { id: scoped(id), unique: scoped(unique), nx, priority, headers, ...timing, ...asked };
    return action({ prepared, call, payload, options });
  });
}

/**
 * Runs the hooks for a job that is stored together with others. A call that cannot be stored so throws at once.
 * @internal
 */
export function outgoing(
  app: Application, prepared: PreparedCall, role: Pick<PublishOptions, 'batch' | 'after'> = {},
): Promise<Outgoing> {
  if (!(prepared instanceof PreparedCall)) throw new TypeError('expected a call that task.prepare() has returned');
  const { task, settings: { id, unique, nx } } = prepared;
  if (prepared.app !== app) throw new TypeError(`the task '${task}' belongs to another Tasks`);
  if (nx) throw new TypeError('only enqueue() takes nx, because its error concerns a single job');
  // The batch would wait for ever for a job that was merged with an earlier one.
  if ((role.batch ?? role.after) && (id ?? unique)) throw new TypeError('the jobs of a batch cannot have id or unique');
  const job = Promise.resolve(throughHooks(prepared, (each) => ({ ...each, options: { ...each.options, ...role } })));
  job.catch(ignore); // The caller may fail before it awaits this.
  return job;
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
    const changes = checkedOptions(options, ...DEFAULT_NAMES, ...SCHEDULE_NAMES, 'at', 'id', 'unique', 'nx');
    return new Task(this.#app, this.name, this.#settings, { ...this.#overrides, ...changes });
  }

  /** Stores a job durably, and returns it. Arguments that JSON would not restore are a TypeError. */
  async enqueue(...args: A): Promise<Job<R>> {
    const app = this.#app;
    return throughHooks(this.prepare(...args), async (job) => {
      const { call, payload, options } = job;
      call.id = app.captured?.(job) ?? await (await app.queue(call.queue)).publish(payload, options);
      return app.enqueued<R>(call.id);
    });
  }

  /** Checks the arguments, and returns a call for Tasks.enqueueMany(). It sends nothing. */
  prepare(...args: A): PreparedCall<R> {
    const [app, { name }] = [this.#app, this];
    const payload = payloadOf(app.json(), name, args);
    return new PreparedCall(app, name, args, payload, this.#settings, headersOf(name, this.#overrides));
  }

  /** Has the queue's workers enqueue this call as the option `cron` or `every` says. Call it before they start. */
  schedule(name: string, ...args: A): void {
    const { queue, cron, tz, every, skipOverlap, priority } = this.#settings;
    const { headers, payload } = this.prepare(...args);
    const options = { cron, tz, every, skipOverlap, priority, headers, payload };
    definitionOf(nonEmpty('the name of a schedule', name), options);
    if (Buffer.byteLength(storeOf(queue)) > TOPIC_BYTES_MAX) {
      throw new RangeError(`the name of the queue is too long for the schedule '${name}'`);
    }
    const { schedules } = this.#app;
    if (!isDeepStrictEqual(schedules.get(queue)?.get(name) ?? options, options)) {
      throw new TypeError(`the queue '${queue}' has another schedule named '${name}' already`);
    }
    schedules.set(queue, (schedules.get(queue) ?? new Map<string, ScheduleOptions>()).set(name, options));
  }
}
