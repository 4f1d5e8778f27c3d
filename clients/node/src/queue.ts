/** The operations on one topic. */
import { type Abortable, checkArray, checkOptions, duration, integer, nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { SynaxisError, UnknownOutcomeError } from './errors';
import { DEFAULT_GROUP } from './group';
import type { Handler } from './message';
import { asBytes, asFields, asHeaders, asList, asNumber, asText, type Command, type Value } from './protocol';
import { publish, publishBatch, type PublishOptions } from './publish';
import { request } from './request';
import { type Schedule, type ScheduleInfo, type ScheduleOptions, ScheduleStore } from './schedule';
import { keepAlive } from './time';
import { Worker, type WorkOptions } from './worker';

const COUNT_MAX = 10_000;
const REDRIVE_ALL = 2 ** 32 - 1; // Without COUNT, servers before 0.9.0 stop at COUNT_MAX in each Raft group.

/** The server's defaults apply to the options that are omitted. */
export interface TopicOptions extends Abortable {
  partitions?: number;
  /** The messages of a key are delivered one at a time. */
  ordered?: boolean;
  /** How soon a message is delivered again if its worker dies. */
  visibility?: number;
  /** The number of failed deliveries after which a message becomes a dead letter. */
  maxDeliveries?: number;
  /** The pause before the first redelivery, which then doubles up to `backoffMax`. */
  backoff?: number;
  backoffMax?: number;
  /** Messages are deleted this long after they were due. */
  maxAge?: number;
  /** The oldest messages of a partition are deleted beyond this size. */
  retentionBytes?: number;
}

export interface GroupOptions extends Abortable {
  /** The consumer group. The default is `workers`. */
  group?: string;
}

export interface DeadMessage {
  id: string;
  key: string | null;
  payload: Buffer;
  reason: string;
  deliveries: number;
}

/** A dead letter as it is listed. A server before 0.9.0 leaves both of these fields empty. */
export interface ListedDeadMessage extends DeadMessage {
  headers: Record<string, string>;
  cursor: string;
}

const TOPIC_NUMBERS = [
  ['partitions', 'PARTITIONS', integer],
  ['visibility', 'VISIBILITY', duration],
  ['maxDeliveries', 'MAXDELIVER', integer],
  ['backoff', 'BACKOFF', duration],
  ['backoffMax', 'BACKOFFMAX', duration],
  ['maxAge', 'MAXAGE', duration],
  ['retentionBytes', 'RETENTION', integer],
] as const;

/** A topic. The first message or worker creates it, unless create() has. */
export class Queue {
  readonly topic: string;
  readonly #cluster: Cluster;

  /** @internal */
  constructor(cluster: Cluster, topic: string) {
    this.topic = topic;
    this.#cluster = cluster;
  }

  /** Creates the topic. If it exists with other options, the call is refused with the code TOPICEXISTS. */
  async create(options: TopicOptions = {}): Promise<void> {
    checkOptions(options, 'ordered', ...TOPIC_NUMBERS.map(([name]) => name));
    const command: Value[] = ['QUEUE.CREATE', this.topic, ...(options.ordered ? ['ORDERED', 'key'] : [])];
    for (const [name, keyword, check] of TOPIC_NUMBERS) {
      if (options[name] !== undefined) command.push(keyword, check(name, options[name]));
    }
    await request(this.#cluster, 'idempotent', command, { signal: options.signal });
  }

  /** Publishes a message, and returns its ID once it is durable. Retries never add a second message. */
  publish(payload: Value, options: PublishOptions = {}): Promise<string> {
    return publish(this.#cluster, this.topic, payload, options);
  }

  /** Publishes any number of messages, and returns their IDs. After UnknownOutcomeError, some may be stored. */
  publishBatch(payloads: readonly Value[], options: PublishOptions = {}): Promise<string[]> {
    return publishBatch(this.#cluster, this.topic, payloads, options);
  }

  /** Deletes messages for all consumer groups, except those in flight, and returns how many. */
  async cancel(ids: string | readonly string[], options: Abortable = {}): Promise<number> {
    checkOptions(options);
    return this.#countByIds(['QUEUE.CANCEL', this.topic], typeof ids === 'string' ? [ids] : ids, options);
  }

  /**
   * Returns up to `count` dead letters, by default 100, in the order in which they died. For the next page, pass the
   * last one's `cursor` as `after`. Only an empty page marks the end.
   */
  async deadLetters(options: GroupOptions & { count?: number; after?: string } = {}): Promise<ListedDeadMessage[]> {
    checkOptions(options, 'group', 'count', 'after');
    const { count = 100, after, signal } = options;
    const command = [...this.#inGroup('QUEUE.DLQ', options), 'COUNT', integer('count', count, 1, COUNT_MAX)];
    if (after !== undefined) command.push('AFTER', nonEmpty('after', after));
    return asList(await request(this.#cluster, 'read', command, { signal })).map(asFields).map((fields) => ({
      id: asText(fields.id),
      key: fields.key ? asText(fields.key) : null,
      payload: asBytes(fields.payload),
      reason: fields.reason ? asText(fields.reason) : '',
      deliveries: asNumber(fields.deliveries),
      headers: fields.headers ? asHeaders(fields.headers) : {},
      cursor: fields.cursor ? asText(fields.cursor) : '',
    }));
  }

  /** Delivers the dead letters with these IDs again, or all without `ids`, and returns how many. */
  async redrive(options: GroupOptions & { ids?: readonly string[] } = {}): Promise<number> {
    checkOptions(options, 'group', 'ids');
    const command = this.#inGroup('QUEUE.REDRIVE', options);
    if (options.ids === undefined) return this.#count([...command, 'COUNT', REDRIVE_ALL], options);
    return this.#countByIds([...command, 'ID'], options.ids, options);
  }

  /** Deletes the dead letters with these IDs, or all without `ids`, and returns how many. */
  async discardDeadLetters(options: GroupOptions & { ids?: readonly string[] } = {}): Promise<number> {
    // Ignoring a second argument would delete the letters of the default consumer group instead.
    if (arguments.length > 1) throw new TypeError('discardDeadLetters takes one argument: { ids, group }');
    checkOptions(options, 'group', 'ids');
    const command = this.#inGroup('QUEUE.DISCARD', options);
    if (options.ids === undefined) return this.#count(command, options);
    return this.#countByIds([...command, 'ID'], options.ids, options);
  }

  /**
   * Defines a recurring message, and publishes it in the background until it is stopped or removed, or the client is
   * closed. Any number of processes may do so: no occurrence is published twice.
   */
  schedule(name: string, options: ScheduleOptions): Promise<Schedule> {
    return new ScheduleStore(this.#cluster, this.topic).start(name, options);
  }

  /** Removes a schedule for all processes, and returns whether it existed. */
  async unschedule(name: string, options: Abortable = {}): Promise<boolean> {
    checkOptions(options);
    return new ScheduleStore(this.#cluster, this.topic).remove(name, options.signal);
  }

  /** Returns the topic's schedules. */
  async schedules(options: Abortable = {}): Promise<ScheduleInfo[]> {
    checkOptions(options);
    return new ScheduleStore(this.#cluster, this.topic).list(options.signal);
  }

  /**
   * Runs `handler` for each message until `signal` is aborted or the client is closed. Delivery is at least once.
   *
   * The worker outlasts any outage of the cluster. An error that retrying cannot cure, such as a missing permission,
   * stops it, and rejects its promise once the running handlers have finished.
   */
  async work<T = unknown>(handler: Handler<T>, options: WorkOptions = {}): Promise<void> {
    await keepAlive(new Worker(this.#cluster, this.topic, handler, options).run());
  }

  #inGroup(name: string, { group = DEFAULT_GROUP }: GroupOptions): Command {
    return [name, this.topic, 'GROUP', nonEmpty('group', group)];
  }

  /** Sends a command that is not resent, because a repeat could count or affect other messages. */
  async #count(command: Command, { signal }: Abortable): Promise<number> {
    return asNumber(await request(this.#cluster, 'once', command, { lane: 'exclusive', signal }));
  }

  async #countByIds(command: Command, ids: readonly string[], options: Abortable): Promise<number> {
    checkArray('ids', ids);
    for (const id of ids) nonEmpty('an ID', id);
    let count = 0;
    try {
      for (let first = 0; first < ids.length; first += COUNT_MAX) {
        count += await this.#count([...command, ...ids.slice(first, first + COUNT_MAX)], options);
      }
    } catch (error) {
      if (count === 0 || options.signal?.aborted || !(error instanceof SynaxisError)) throw error;
      throw new UnknownOutcomeError(`the request failed after ${count} messages: ${error.message}`, error.code);
    }
    return count;
  }
}
