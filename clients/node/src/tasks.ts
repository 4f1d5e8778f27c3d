/** The registry of an application's tasks. docs/tasks.md describes its use. */
import { checkFunction, nonEmpty } from './arguments';
import { Client, clusterOf, CONNECT_OPTIONS, type ConnectOptions } from './client';
import type { Cluster } from './cluster';
import { hasCode } from './errors';
import { Job } from './job';
import { Json } from './json';
import type { Queue } from './queue';
import {
  type Application, type Definition, type FailureHook, type PreparedCall, type RunningJob, Task, type TaskCall,
  type TaskHook,
} from './task';
import { enqueueMany } from './task_batch';
import {
  checkedOptions, DEFAULT_NAMES, DEFAULTS, type JobOptions, queueName, SCHEDULE_NAMES, TASK_GROUP, type TaskDefaults,
  type TaskOptions, TOPIC_OPTIONS,
} from './task_options';
import { Crew, type TaskWorkOptions } from './task_worker';
import { keepAlive } from './time';

type Nodes = string | readonly string[];
type ConnectionOptions = Omit<ConnectOptions, 'signal'>;
type JobOf<C> = C extends PreparedCall<infer R> ? Job<R> : never;
type TaskFunction<A extends unknown[], R> = (this: RunningJob, ...args: A) => R;

/** The options of connect(), and defaults for all tasks. */
export interface TasksOptions extends ConnectionOptions, TaskDefaults {
  /** The default is $SYNAXIS_NODES. */
  nodes?: Nodes;
  retryOn?: TaskOptions['retryOn'];
}

interface Session {
  cluster: Cluster;
  client: Client;
  queues: Map<string, Promise<Queue>>;
}

function refuseCaptured(): never {
  throw new TypeError('this job was captured by a test, and never enqueued: pass its call to runTask()');
}

/** Creates a topic, unless it exists or the user may only use it. */
async function createTopic(client: Client, topic: string): Promise<Queue> {
  try {
    await client.command(['QUEUE.CREATE', topic, ...TOPIC_OPTIONS], { idempotent: true });
  } catch (error) {
    if (!hasCode(error, 'TOPICEXISTS', 'NOPERM')) throw error;
  }
  return client.queue(topic).withGroup(TASK_GROUP);
}

/**
 * An application's tasks. It connects at its first use, so a module may create it when it is loaded. Only a call that
 * is under way keeps the process alive, so a script needs no close().
 */
export class Tasks {
  readonly #app: Application;
  #nodes: Nodes | undefined;
  #connection: ConnectionOptions;
  #session: Session | undefined;

  constructor(options: TasksOptions = {}) {
    const { nodes, ...given } = checkedOptions(options, 'nodes', ...CONNECT_OPTIONS, ...DEFAULT_NAMES, 'retryOn');
    const isForConnect = (name: string): boolean => CONNECT_OPTIONS.some((each) => each === name);
    this.#nodes = nodes;
    this.#connection = Object.fromEntries(Object.entries(given).filter(([name]) => isForConnect(name)));
    const defaults = Object.fromEntries(Object.entries(given).filter(([name]) => !isForConnect(name)));
    this.#app = {
      defaults: { ...DEFAULTS, ...defaults }, definitions: new Map(), schedules: new Map(), enqueueHooks: [],
      runHooks: [], failureHooks: [], json: () => new Json(this.#connection), cluster: () => this.#open().cluster,
      queue: (name) => this.queue(name),
      enqueued: (id) => new Job(id, this.#app.captured ? refuseCaptured : this.#app.cluster, true),
    };
  }

  /** @internal */
  get application(): Application {
    return this.#app;
  }

  /** The client, which tasks may also use for locks and the cache. */
  get client(): Client {
    return this.#open().client;
  }

  /** The queues of all tasks and schedules. */
  get queues(): string[] {
    const { definitions, schedules, defaults } = this.#app;
    const used = new Set([...[...definitions.values()].map(({ settings }) => settings.queue), ...schedules.keys()]);
    return used.size > 0 ? [...used].sort() : [defaults.queue];
  }

  /** Closes the client, and has the next use connect with these arguments. `encode` and `decode` stay unless given. */
  connect(nodes?: Nodes, options: ConnectionOptions = {}): Promise<void> {
    const { encode, decode } = this.#connection;
    this.#connection = { encode, decode, ...checkedOptions(options, ...CONNECT_OPTIONS) };
    this.#nodes = nodes;
    return this.close();
  }

  /** Closes the client, which stops the workers. A later use connects again. */
  async close(): Promise<void> {
    const session = this.#session;
    this.#session = undefined;
    await session?.client.close();
  }

  /** Defines a task, which producers and workers know by its name. In its function, `this` is the running job. */
  task<A extends unknown[], R>(name: string, handler: TaskFunction<A, R>): Task<A, Awaited<R>>;
  task<A extends unknown[], R>(name: string, options: TaskOptions, handler: TaskFunction<A, R>): Task<A, Awaited<R>>;
  task(name: string, ...rest: [Definition['handler']] | [TaskOptions, Definition['handler']]): Task<[]> {
    const [options, handler] = rest.length === 1 ? [{}, rest[0]] : rest;
    const { definitions, defaults } = this.#app;
    if (definitions.has(nonEmpty('the name of a task', name))) throw new TypeError(`the task '${name}' exists already`);
    checkFunction('the last argument', handler);
    const settings = { ...defaults, ...checkedOptions(options, ...DEFAULT_NAMES, ...SCHEDULE_NAMES, 'retryOn') };
    const task = new Task<[]>(this.#app, name, settings);
    if (SCHEDULE_NAMES.some((option) => option in settings)) task.schedule(name);
    definitions.set(name, { name, handler, settings });
    return task;
  }

  /** Returns a task that only another program defines, for example in Python. Its types are not checked. */
  remote<A extends unknown[] = unknown[], R = unknown>(name: string, options: JobOptions = {}): Task<A, R> {
    return new Task<A, R>(this.#app, nonEmpty('the name of a task', name), this.#app.defaults).options(options);
  }

  /**
   * Stores prepared calls of any tasks in a few round trips. With `then`, they are a batch, and that call runs once all
   * have ended in any way. After an UnknownOutcomeError some may be stored, and the call of `then` does not run early.
   */
  enqueueMany<C extends PreparedCall>(calls: readonly C[]): Promise<JobOf<C>[]>;
  enqueueMany<C extends PreparedCall, L>(calls: readonly C[], options: { then: PreparedCall<L> }):
    Promise<JobOf<C>[] & { last: Job<L> }>;
  async enqueueMany(calls: readonly PreparedCall[], options: { then?: PreparedCall } = {}): Promise<Job[]> {
    return enqueueMany(this.#app, calls, checkedOptions(options, 'then').then);
  }

  /** Returns the job with this ID, without contacting the cluster. */
  job<R = unknown>(id: string): Job<R> {
    return new Job(id, () => this.#open().cluster);
  }

  /** Creates a missing queue as tasks need it, and returns it. Its default consumer group is `tasks`. */
  async queue(name: string = this.#app.defaults.queue): Promise<Queue> {
    const { client, queues } = this.#open();
    let queue = queues.get(queueName('queue', name));
    if (!queue) {
      queues.set(name, (queue = createTopic(client, name)));
      queue.catch(() => queues.delete(name));
    }
    return queue;
  }

  /** Adds a hook around each job that is enqueued or chained. */
  aroundEnqueue(hook: TaskHook<TaskCall>): void {
    checkFunction('hook', hook);
    this.#app.enqueueHooks.push(hook);
  }

  /** Adds a hook around each attempt at a job. */
  aroundRun(hook: TaskHook<RunningJob>): void {
    checkFunction('hook', hook);
    this.#app.runHooks.push(hook);
  }

  /** Adds a hook that a worker calls at least once for each final failure, even a crash. Its errors are logged. */
  onFailure(hook: FailureHook): void {
    checkFunction('hook', hook);
    this.#app.failureHooks.push(hook);
  }

  /** Runs jobs and schedules in this process, with a Queue.work() for each queue, and stops as that does. */
  async work(options: TaskWorkOptions = {}): Promise<void> {
    await keepAlive(new Crew(this.#app, this.#open().cluster, this.queues, options).run());
  }

  #open(): Session {
    if (this.#session) return this.#session;
    const cluster = clusterOf(this.#nodes, this.#connection, true);
    return (this.#session = { cluster, client: new Client(cluster), queues: new Map() });
  }
}
