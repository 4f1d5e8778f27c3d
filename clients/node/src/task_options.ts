/** The options and the arguments of jobs, and their form in a message. */
import { checkFunction, checkOptions, duration, integer, nonEmpty } from './arguments';
import { TOPIC_BYTES_MAX } from './group';
import type { Json } from './json';
import type { Command } from './protocol';
import { PAYLOAD_BYTES_MAX, PRIORITY_MAX } from './publish';
import type { ScheduleOptions } from './schedule';
import { DAY } from './time';

export const TASK_GROUP = 'tasks';

// One partition keeps the jobs in order. Each task has its own limit on attempts, which the workers enforce.
export const TOPIC_OPTIONS = ['PARTITIONS', 1, 'MAXDELIVER', 0, 'COLOCATE'];
export const TASK_HEADER = 'task';
const OPTIONS_HEADER = 'task-options';
const HEADERS_MAX = 64;
const RETRIES_MAX = 1_000_000;
const DELAY_MAX = 365 * DAY;

/** The options that a worker applies. A call's override those with which the worker has defined the task. */
export interface RunOptions {
  /** Further attempts after a failure: 3 by default. */
  retries?: number;
  /** The pause before the first retry, by default 1 s. It doubles up to `backoffMax`, by default 10 minutes. */
  backoff?: number;
  backoffMax?: number;
  /** After this time, an attempt fails with a TimeoutError, and its signal is aborted. */
  timeLimit?: number;
  /** How long the outcome is kept: one day by default. With 0, none is kept. */
  resultTtl?: number;
}

/** The options that `Tasks` takes as defaults. */
export interface TaskDefaults extends RunOptions {
  /** The topic, which is created at its first use. The default is `tasks`. */
  queue?: string;
  /** From 0, the default, to 3. Higher priorities run first. */
  priority?: number;
  /** The job does not run before this time has passed. A negative time means now. */
  delay?: number;
}

type Recurrence = Pick<ScheduleOptions, 'cron' | 'tz' | 'every' | 'skipOverlap'>;

/** With `cron` or `every`, the queue's workers enqueue a job without arguments on that schedule. */
export interface TaskOptions extends TaskDefaults, Recurrence {
  /** Returns whether an error is retried. By default, all are. */
  retryOn?: (error: unknown) => boolean;
}

export interface JobOptions extends TaskDefaults, Recurrence {
  /** The job does not run before this time, by this machine's clock. It replaces `delay`. */
  at?: Date;
  /** Enqueueing this task with the same ID within two minutes returns the first job, unless it was cancelled. */
  id?: string;
  /** While a job of this task with the same key waits for its first attempt, enqueueing returns that job. */
  unique?: string;
  /** Any repeat of `id` or `unique` fails with the code DUPLICATE instead. */
  nx?: boolean;
}

export const DEFAULTS = {
  queue: 'tasks', priority: 0, delay: 0, retries: 3, backoff: 1000, backoffMax: 600_000, timeLimit: Infinity,
  resultTtl: DAY,
};
export type Settings = typeof DEFAULTS & TaskOptions & JobOptions;
export const DEFAULT_NAMES = Object.keys(DEFAULTS) as (keyof TaskDefaults)[];
export const SCHEDULE_NAMES = ['cron', 'tz', 'every', 'skipOverlap'] as const;

const WIRE_NAMES = [
  ['retries', 'retries'], ['backoff', 'backoff_ms'], ['backoffMax', 'backoff_max_ms'], ['timeLimit', 'time_limit_ms'],
  ['resultTtl', 'result_ttl_ms'],
] as const;

/** Returns the name of a queue, unless it is too long or has control characters. */
export function queueName(name: string, value: unknown): string {
  const queue = nonEmpty(name, value);
  if (/\p{Cc}/u.test(queue)) throw new RangeError('the name of a queue cannot have control characters');
  if (Buffer.byteLength(queue) <= TOPIC_BYTES_MAX) return queue;
  throw new RangeError(`the name of a queue has at most ${TOPIC_BYTES_MAX} bytes`);
}

const CHECKS: Record<string, (name: string, value: unknown) => unknown> = {
  queue: queueName,
  priority: (name, value) => integer(name, value, 0, PRIORITY_MAX),
  delay: (name, value) => duration(name, typeof value === 'number' ? Math.max(value, 0) : value, 0, DELAY_MAX),
  retries: (name, value) => integer(name, value, 0, RETRIES_MAX),
  backoff: (name, value) => duration(name, value, 0, DELAY_MAX),
  backoffMax: (name, value) => duration(name, value, 0, DELAY_MAX),
  timeLimit: (name, value) => (value === Infinity ? value : duration(name, value, 1, DELAY_MAX)),
  resultTtl: (name, value) => duration(name, value, 0, DELAY_MAX),
  at: (name, value) => {
    if (!(value instanceof Date) || Number.isNaN(value.getTime())) throw new TypeError(`${name} must be a valid Date`);
    return value;
  },
  id: nonEmpty,
  unique: nonEmpty,
  retryOn: checkFunction,
};

/** Returns the options that have a value, after checking them. */
export function checkedOptions<T extends object>(options: T, ...names: (keyof T)[]): T {
  checkOptions(options, ...names);
  if ('signal' in options) throw new TypeError('signal is not an option of a task');
  const given = Object.entries(options).filter(([, value]) => value !== undefined);
  return Object.fromEntries(given.map(([name, value]) => [name, CHECKS[name]?.(name, value) ?? value])) as T;
}

/** Returns the headers of a job. They carry those options of the call that the worker must know. */
export function headersOf(name: string, options: RunOptions): Record<string, string> {
  const given = WIRE_NAMES.filter(([key]) => key in options);
  if (given.length === 0) return { [TASK_HEADER]: name };
  const fields = given.map(([key, field]) => [field, options[key] === Infinity ? 0 : options[key]]);
  return { [TASK_HEADER]: name, [OPTIONS_HEADER]: JSON.stringify(Object.fromEntries(fields)) };
}

/** Returns a task's settings with the options of one call. It throws if those are malformed. */
export function withHeaders(settings: Settings, headers: Readonly<Record<string, string>>): Settings {
  const text = headers[OPTIONS_HEADER];
  if (text === undefined) return settings;
  const sent = JSON.parse(text) as Record<string, number>;
  const options: RunOptions = Object.fromEntries(WIRE_NAMES.map(([key, field]) => [key, sent[field]]));
  if (options.timeLimit === 0) options.timeLimit = Infinity;
  return { ...settings, ...checkedOptions<TaskDefaults>(options, ...DEFAULT_NAMES) };
}

/** Returns the payload of a job. Undefined arguments at the end are omitted, so that their defaults apply. */
export function payloadOf(json: Json, name: string, given: readonly unknown[]): string {
  const args = [...given];
  while (args.length > 0 && args.at(-1) === undefined) args.pop();
  const payload = `{"args":${json.write(`the task '${name}': args`, args)}}`;
  if (Buffer.byteLength(payload) > PAYLOAD_BYTES_MAX) {
    throw new RangeError(`the task '${name}': the arguments have more than ${PAYLOAD_BYTES_MAX} bytes`);
  }
  return payload;
}

/** Returns the arguments in a payload. Python's keyword arguments become a last one. */
export function argumentsOf(json: Json, payload: string): unknown[] {
  return json.read('args', payload, (whole) => {
    const { args, kwargs = {} } = (whole ?? {}) as { args?: unknown; kwargs?: unknown };
    if (!Array.isArray(args) || typeof kwargs !== 'object' || !kwargs || Array.isArray(kwargs)) {
      throw new TypeError('the payload does not have the form {"args": [...], "kwargs": {...}}');
    }
    return Object.keys(kwargs).length > 0 ? [...args as unknown[], kwargs] : args as unknown[];
  }) as unknown[];
}

/** Refuses what the server would refuse only inside a transaction, where it would not prevent the acknowledgement. */
export function checkHeaders(headers: Record<string, string>): void {
  const values: Command = Object.values(headers);
  if (values.length > HEADERS_MAX) throw new RangeError(`a job has at most ${HEADERS_MAX} headers`);
  if (values.some((value) => typeof value !== 'string')) throw new TypeError('the headers of a job must be strings');
}
