/** The library's entry point. */
import { acquire, ACQUIRE_OPTIONS, type AcquireOptions } from './acquire';
import { type Abortable, checkFunction, checkOptions, duration, integer, nonEmpty } from './arguments';
import { Cache } from './cache';
import { Cluster, type Logger } from './cluster';
import { Election } from './election';
import { type EndpointOptions, type Environment, parseEndpoints } from './endpoint';
import { describe, LockLostError } from './errors';
import { Json, type JsonHooks } from './json';
import type { Lock } from './lock';
import { applicationCommand, type Command, type Reply } from './protocol';
import { Queue } from './queue';
import { request } from './request';

const DEFAULT_TIMEOUT = 30_000;
// A retry must arrive within the two minutes for which the server remembers its ID.
const TIMEOUT_MAX = 100_000;
/** @internal */
export const CONNECT_OPTIONS = [
  'user', 'password', 'database', 'clientName', 'timeout', 'logger', 'tls', 'tlsCa', 'tlsCert', 'tlsKey',
  'tlsServerName', 'encode', 'decode',
] as const;

/**
 * The running test servers, by URL, and what replaces the environment for them, whose login is for another cluster.
 * @internal
 */
export const testServers = new Map<string, Environment>();

export interface ConnectOptions extends EndpointOptions, JsonHooks, Abortable {
  /** How long a call keeps trying, apart from the time that it is asked to wait: 30 s by default, at most 100 s. */
  timeout?: number;
  /** The default is `console`. */
  logger?: Logger;
}

export interface LockOptions extends AcquireOptions {
  /** Shared holders exclude only exclusive ones. */
  shared?: boolean;
}

export interface SemaphoreOptions extends AcquireOptions {
  /** The call waits until the semaphore has fewer holders than this. */
  permits: number;
}

export interface CommandOptions extends Abortable {
  /** The command is resent after a lost reply. Executing it twice must be harmless, even after later commands. */
  idempotent?: boolean;
  /** How long the command itself may block, which is added to the client's timeout. */
  wait?: number;
}

type Use<T> = (lock: Lock) => T | PromiseLike<T>;

/** The connections to one cluster. The process stays alive until close() is called. */
export class Client {
  readonly cache: Cache;
  readonly #cluster: Cluster;

  /** @internal */
  constructor(cluster: Cluster) {
    this.cache = new Cache(cluster);
    this.#cluster = cluster;
  }

  /** Waits for the lock `name`, which is then renewed until it is released. Locks are not reentrant. */
  async lock(name: string, options: LockOptions = {}): Promise<Lock> {
    checkOptions(options, 'shared', ...ACQUIRE_OPTIONS);
    return acquire(this.#cluster, name, [options.shared ? 'SHARED' : 'EXCLUSIVE'], options);
  }

  /** Waits for one permit of the semaphore `name`. */
  async semaphore(name: string, options: SemaphoreOptions): Promise<Lock> {
    checkOptions(options, 'permits', ...ACQUIRE_OPTIONS);
    return acquire(this.#cluster, name, ['SHARED', 'PERMITS', integer('permits', options.permits, 1)], options);
  }

  /** Holds the lock while `use` runs, and returns its result. LockLostError means that it was lost meanwhile. */
  withLock<T>(name: string, use: Use<T>): Promise<T>;
  withLock<T>(name: string, options: LockOptions, use: Use<T>): Promise<T>;
  withLock<T>(name: string, ...rest: [Use<T>] | [LockOptions, Use<T>]): Promise<T> {
    const [options, use] = rest.length === 1 ? [{}, rest[0]] : rest;
    return this.#holding(() => this.lock(name, options), use);
  }

  /** Holds one permit while `use` runs, as withLock() holds a lock. */
  withSemaphore<T>(name: string, options: SemaphoreOptions, use: Use<T>): Promise<T> {
    return this.#holding(() => this.semaphore(name, options), use);
  }

  /** Returns the election of that name, without contacting the cluster. */
  election(name: string): Election {
    return new Election(this.#cluster, nonEmpty('the name of an election', name));
  }

  /** Returns the queue of that name, without contacting the cluster. */
  queue(topic: string): Queue {
    return new Queue(this.#cluster, nonEmpty('topic', topic));
  }

  /** Sends any command, and returns its RESP2 reply. One that changes its connection, such as MULTI, is refused. */
  async command(command: Command, options: CommandOptions = {}): Promise<Reply> {
    checkOptions(options, 'idempotent', 'wait');
    const { idempotent, wait = 0, signal } = options;
    const timeout = this.#cluster.timeout + (wait === Infinity ? wait : duration('wait', wait));
    const lane = wait > 0 ? 'waiting' : 'fitting';
    const kind = idempotent ? 'idempotent' : 'once';
    return request(this.#cluster, kind, applicationCommand(command, this.#cluster.json), { lane, timeout, signal });
  }

  /**
   * Ends the calls that are under way, stops schedules, and asks workers to stop, without waiting for their handlers.
   * Locks that are still held are renewed until they are released, but do not keep the process alive.
   */
  close(): Promise<void> {
    return this.#cluster.close();
  }

  async #holding<T>(take: () => Promise<Lock>, use: Use<T>): Promise<T> {
    checkFunction('the last argument', use);
    const lock = await take();
    let result: T;
    try {
      lock.check();
      result = await use(lock);
    } catch (error) {
      await lock.release().catch((failure: unknown) => { // The error of `use` takes precedence.
        if (error instanceof LockLostError) return;
        this.#cluster.warn(`releasing the lock '${lock.name}' failed: ${describe(failure)}`);
      });
      throw error;
    }
    await lock.release();
    return result;
  }
}

/**
 * Connects to the first node that answers, and logs in.
 *
 * @param nodes Every node, as in 'n1,n2:7389' or 'redis://:password@n1,n2,n3'. The default is $SYNAXIS_NODES.
 */
export async function connect(nodes?: string | readonly string[], options: ConnectOptions = {}): Promise<Client> {
  const cluster = clusterOf(nodes, options);
  const { signal } = options;
  try {
    await request(cluster, 'read', ['HELLO'], { signal }); // Unlike PING, HELLO needs no permission.
  } catch (error) {
    await cluster.close();
    throw error;
  }
  return new Client(cluster);
}

/**
 * Checks the options, and returns a cluster without contacting it.
 * @internal
 */
export function clusterOf(
  nodes: string | readonly string[] = process.env.SYNAXIS_NODES ?? '', options: ConnectOptions, exitsWhenIdle = false,
): Cluster {
  checkOptions(options, ...CONNECT_OPTIONS);
  const { timeout = DEFAULT_TIMEOUT, logger = console, clientName } = options;
  if (typeof logger.warn !== 'function') throw new TypeError('logger must have the method warn()');
  const endpoints = parseEndpoints(nodes, options, testServers.get(String(nodes)) ?? process.env);
  const limit = duration('timeout', timeout, 100, TIMEOUT_MAX);
  return new Cluster(endpoints, limit, logger, new Json(options), clientName, exitsWhenIdle);
}
