/** Reads a job's outcome by its ID, waits for it, or cancels the job. */
import { type Abortable, checkOptions } from './arguments';
import { JobError, readEnd, resultOf } from './call';
import type { Cluster } from './cluster';
import { describe, hasCode, isTransient } from './errors';
import { type JobFailure, jobFailureOf, parseFailure } from './failure';
import type { Json } from './json';
import { asFields, asHeaders, asText, type Command, type Fields, type Reply } from './protocol';
import { type Kind, request } from './request';
import { asMessageState, type MessageState, type Outcome, topicOf } from './state';
import { TASK_GROUP, TASK_HEADER } from './task_options';
import { dateOf, withRecord } from './task_record';
import { pause, RETRY_PAUSE } from './time';
import type { WaitOptions } from './waiting';

/** A finished job is `unknown` if its outcome has expired, or was never kept. */
export type JobState = 'delayed' | 'ready' | 'running' | 'retrying' | 'succeeded' | 'failed' | 'cancelled' | 'unknown';

const STATE_OF_OUTCOME: Record<Outcome, JobState> = {
  succeeded: 'succeeded', discarded: 'failed', cancelled: 'cancelled', purged: 'cancelled', skipped: 'cancelled',
  expired: 'cancelled',
};
const STATES: Partial<Record<MessageState['state'], JobState>> = {
  ready: 'ready', blocked: 'ready', delayed: 'delayed', waiting: 'delayed', in_flight: 'running', retrying: 'retrying',
  dead: 'failed', ...STATE_OF_OUTCOME,
};
const ENDED: JobState[] = ['succeeded', 'failed', 'cancelled', 'unknown'];

/** What the queue knows about a job. */
export interface JobStatus<R = unknown> {
  id: string;
  state: JobState;
  /** How the job's message has ended, which tells a purge from a cancellation. */
  outcome?: Outcome;
  task?: string;
  attempts: number;
  progress?: unknown;
  result?: R;
  /** The latest failure of a job that has not succeeded. */
  error?: JobFailure;
  enqueuedAt?: Date;
  /** The start of the first attempt. */
  startedAt?: Date;
  finishedAt?: Date;
}

/** Returns true if the server lacks the topic or the partition that an ID names. */
const isAbsent = (error: unknown): boolean => hasCode(error, 'NOTOPIC') || /is not a message ID/.test(describe(error));

/**
 * Sets a member of a status. Any program may have stored it, so what is not JSON is returned as bytes. A value that
 * cannot arrive equal throws when it is read, which leaves the rest of the status usable.
 */
function setValue(status: JobStatus, name: 'progress' | 'result', reply: Reply | undefined, json?: Json): void {
  try {
    status[name] = reply && json ? json.read(name, asText(reply)) : reply ?? undefined;
  } catch (error) {
    if (error instanceof SyntaxError) status[name] = reply;
    else Object.defineProperty(status, name, { get() { throw error; } });
  }
}

function statusOf(json: Json, fields: Fields): JobStatus {
  const { id, state, deliveries } = asMessageState(fields);
  const status: JobStatus = {
    id, state: STATES[state] ?? 'unknown', outcome: state in STATE_OF_OUTCOME ? state as Outcome : undefined,
    task: asHeaders(fields.headers ?? [])[TASK_HEADER], attempts: deliveries,
    error: state !== 'succeeded' && String(fields.reason ?? '') ? jobFailureOf(asText(fields.reason)) : undefined,
    enqueuedAt: dateOf(fields.published), startedAt: dateOf(fields.started),
    finishedAt: dateOf(fields.ended ?? fields.died),
  };
  setValue(status, 'progress', fields.progress, json);
  setValue(status, 'result', fields.result, String(fields.result_type) === 'json' ? json : undefined);
  return status;
}

/** One call of a task. `R` is the type of its result, which is not checked. */
export class Job<R = unknown> {
  readonly #cluster: () => Cluster;
  readonly #topic: string;
  /** This is true if this process has enqueued the job, so that any record without an outcome is another job's. */
  readonly #isNew: boolean;

  /** @internal */
  constructor(readonly id: string, cluster: () => Cluster, isNew = false) {
    this.#topic = topicOf(id);
    this.#cluster = cluster;
    this.#isNew = isNew;
  }

  async status(options: Abortable = {}): Promise<JobStatus<R>> {
    checkOptions(options);
    const reply = await this.#send('read', ['QUEUE.DESCRIBE', this.#topic, this.id, 'GROUP', TASK_GROUP], options);
    return reply ? this.#statusOf(asFields(reply), options.signal) : { id: this.id, state: 'unknown', attempts: 0 };
  }

  /** Returns the status once the job has ended, or rejects with a JobTimeoutError. It outlasts an outage. */
  async wait(options: WaitOptions = {}): Promise<JobStatus<R>> {
    return readEnd(this.#cluster(), this.#topic, this.id, options, (fields, signal) => this.#endOf(fields, signal));
  }

  /** Waits for the result. It rejects with a JobError whose code is DEAD, CANCELLED or NORESULT if there is none. */
  async result(options: WaitOptions = {}): Promise<R> {
    return readEnd(this.#cluster(), this.#topic, this.id, options, async (fields, signal) => {
      if (fields.result) return resultOf(this.#cluster(), fields) as R;
      const { state, outcome = 'cancelled', result } = await this.#endOf(fields, signal);
      if (state === 'cancelled') throw new JobError('CANCELLED', this.id, parseFailure(`it was ${outcome}`));
      return result === undefined ? resultOf(this.#cluster(), fields) as R : result;
    });
  }

  /** Returns whether this call has cancelled the job. One that is running needs `force`, which aborts its signal. */
  async cancel(options: Abortable & { force?: boolean } = {}): Promise<boolean> {
    checkOptions(options, 'force');
    const { force, signal } = options;
    // QUEUE.CANCEL would also delete a dead letter.
    if (ENDED.includes((await this.status({ signal })).state)) return false;
    const command = ['QUEUE.CANCEL', this.#topic, ...(force ? ['FORCE'] : []), this.id];
    return (await this.#send('once', command, options)) === 1;
  }

  /** Makes a delayed or retrying job ready now, and returns false if it was neither. */
  async promote(options: Abortable = {}): Promise<boolean> {
    checkOptions(options);
    return Boolean(await this.#send('once', ['QUEUE.PROMOTE', this.#topic, 'ID', this.id], options));
  }

  async #statusOf(fields: Fields, signal: AbortSignal | undefined): Promise<JobStatus<R>> {
    const [status, state] = [statusOf(this.#cluster().json, fields), asText(fields.state)];
    const mayHaveRecord = state === 'succeeded' ? !fields.result : state === 'finished' && !this.#isNew;
    return (mayHaveRecord ? await withRecord(this.#cluster(), this.#topic, status, signal) : status) as JobStatus<R>;
  }

  /** Returns the status for a waiter, which outlasts an outage even while it reads a record. */
  async #endOf(fields: Fields, signal: AbortSignal): Promise<JobStatus<R>> {
    for (;; await pause(RETRY_PAUSE, [signal])) {
      try {
        return await this.#statusOf(fields, signal);
      } catch (error) {
        if (signal.aborted || !isTransient(error)) throw error;
      }
    }
  }

  /** Returns null if there is no such topic or partition. */
  #send(kind: Kind, command: Command, { signal }: Abortable): Promise<Reply> {
    return request(this.#cluster(), kind, command, { lane: 'fitting', signal }).catch((error: unknown) => {
      if (isAbsent(error)) return null;
      throw error;
    });
  }
}
