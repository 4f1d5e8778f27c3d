/** The operations on one topic. */
import { type Abortable, checkArray, checkFunction, checkOptions, duration, integer, nonEmpty } from './arguments';
import { call, type CallOptions, readEnd, resultOf } from './call';
import type { Cluster } from './cluster';
import { hasCode, RefusedError, SynaxisError, UnknownOutcomeError } from './errors';
import { type FailureText, parseFailure } from './failure';
import { DEFAULT_GROUP } from './group';
import type { Handler } from './message';
import {
  asBytes, asFields, asHeaders, asList, asNumber, asText, type Command, type Reply, type Value,
} from './protocol';
import { publish, publishBatch, type PublishOptions } from './publish';
import { type Kind, request } from './request';
import { type Schedule, type ScheduleInfo, type ScheduleOptions, ScheduleStore } from './schedule';
import { asCounts, asMessageState, type Counts, type MessageState, type ScanState, topicOf } from './state';
import { keepAlive } from './time';
import type { WaitOptions } from './waiting';
import { Worker, type WorkOptions } from './worker';

const COUNT_MAX = 10_000;
const SCAN_COUNT = 1000;
const REDRIVE_ALL = 2 ** 32 - 1;

/** The server's defaults apply to the options that are omitted. */
export interface TopicOptions extends Abortable {
  partitions?: number;
  /** The messages of a key are delivered one at a time. */
  ordered?: boolean;
  /** The partitions are distributed over the Raft groups. */
  spread?: boolean;
  /** The partitions are kept in one Raft group. */
  colocate?: boolean;
  /** How soon a message is delivered again if its worker dies. */
  visibility?: number;
  /** The number of failed deliveries after which a message becomes a dead letter. */
  maxDeliveries?: number;
  /** The pause before the first redelivery, which then doubles up to `backoffMax`. */
  backoff?: number;
  /** The default is eight times `backoff`, and at least a minute. */
  backoffMax?: number;
  /** Messages are deleted this long after they were due. */
  maxAge?: number;
  /** The oldest messages of a partition are deleted beyond this size. */
  retentionBytes?: number;
  /** If the topic exists, the given options are altered. Its placement, `partitions` and `ordered` must match. */
  update?: boolean;
}

export type AlterOptions = Omit<TopicOptions, 'partitions' | 'ordered' | 'spread' | 'colocate' | 'update'>;

export interface GroupOptions extends Abortable {
  /** The consumer group. The default is `workers`. */
  group?: string;
}

/** An omitted limit stays as it is, and 0 removes one. */
export interface LimitOptions extends GroupOptions {
  /** How many deliveries may be in flight, over all workers. */
  concurrency?: number;
  /** How many deliveries may start in the time `per`, which is required unless this is 0. */
  rate?: number;
  per?: number;
  /** How many may start at once after an idle period. The default is 100 ms' worth. */
  burst?: number;
  /** Divides the limits evenly if the topic is in several Raft groups. Such a topic is otherwise refused. */
  split?: boolean;
}

export interface DeadMessage {
  id: string;
  key: string | null;
  payload: Buffer;
  reason: string;
  deliveries: number;
}

/** A dead letter as it is listed. */
export interface ListedDeadMessage extends DeadMessage, FailureText {
  headers: Record<string, string>;
  cursor: string;
}

const ALTERABLE = [
  ['visibility', 'VISIBILITY', duration],
  ['maxDeliveries', 'MAXDELIVER', integer],
  ['backoff', 'BACKOFF', duration],
  ['backoffMax', 'BACKOFFMAX', duration],
  ['maxAge', 'MAXAGE', duration],
  ['retentionBytes', 'RETENTION', integer],
] as const;
const ALTERABLE_NAMES = ALTERABLE.map(([name]) => name);

function alterableArguments(options: AlterOptions): Command {
  return ALTERABLE.flatMap(([name, keyword, check]) =>
    (options[name] === undefined ? [] : [keyword, check(name, options[name])]));
}

/** A topic. The first message or worker creates it, unless create() has. */
export class Queue {
  readonly topic: string;
  readonly #cluster: Cluster;
  readonly #group: string;

  /** @internal */
  constructor(cluster: Cluster, topic: string, group = DEFAULT_GROUP) {
    this.topic = topic;
    this.#cluster = cluster;
    this.#group = group;
  }

  /**
   * Returns a copy with another default consumer group.
   * @internal
   */
  withGroup(group: string): Queue {
    return new Queue(this.#cluster, this.topic, group);
  }

  /** Creates the topic. If it exists with other options, the call needs `update`, or is refused with TOPICEXISTS. */
  async create(options: TopicOptions = {}): Promise<void> {
    checkOptions(options, 'partitions', 'ordered', 'spread', 'colocate', 'update', ...ALTERABLE_NAMES);
    const { partitions, ordered, spread, colocate, update, ...alterable } = options;
    const placement = [...(spread ? ['SPREAD'] : []), ...(colocate ? ['COLOCATE'] : [])];
    const command = ['QUEUE.CREATE', this.topic, ...alterableArguments(alterable), ...placement];
    if (partitions !== undefined) command.push('PARTITIONS', integer('partitions', partitions));
    if (ordered) command.push('ORDERED', 'key');
    try {
      await request(this.#cluster, 'idempotent', command, { signal: options.signal });
    } catch (error) {
      if (!(error instanceof SynaxisError) || !hasCode(error, 'TOPICEXISTS')) throw error;
      if (update && (await this.#hasLayout(options))) {
        if (placement.length === 0) return this.alter(alterable);
        // The server refuses this if the topic has the other placement. It needs some option, and REPLICAS 1 is inert.
        await this.#send('idempotent', ['QUEUE.ALTER', ...command.slice(1), 'REPLICAS', 1], options);
        return;
      }
      const advice = update ? 'partitions and ordered cannot be updated' : 'to change it, pass { update: true }';
      throw error instanceof RefusedError ? new RefusedError(`${error.message} (${advice})`, error.code) : error;
    }
  }

  /** Changes the given options of an existing topic. */
  async alter(options: AlterOptions): Promise<void> {
    checkOptions(options, ...ALTERABLE_NAMES);
    const changes = alterableArguments(options);
    if (changes.length > 0) await this.#send('idempotent', ['QUEUE.ALTER', this.topic, ...changes], options);
  }

  /**
   * Limits a consumer group's deliveries over all its workers. A missing topic is created with one partition. Without
   * `group`, it is refused with NOGROUP if the topic has only other groups than `workers`.
   */
  async limit(options: LimitOptions): Promise<void> {
    checkOptions(options, 'group', 'concurrency', 'rate', 'per', 'burst', 'split');
    const { concurrency, rate, per, burst, split } = options;
    if (rate === undefined && (per ?? burst) !== undefined) throw new TypeError('per and burst need rate');
    if (rate === undefined && concurrency === undefined) throw new TypeError('limit() needs concurrency or rate');
    if (rate && (per ?? null) === null) throw new TypeError('rate needs per, its period in milliseconds');
    const command = [...this.#inGroup('QUEUE.LIMIT', options)];
    if (concurrency !== undefined) command.push('CONCURRENCY', integer('concurrency', concurrency));
    if (rate !== undefined) command.push('RATE', integer('rate', rate), duration('per', per ?? 1000, 1));
    if (burst !== undefined) command.push('BURST', integer('burst', burst, 1));
    if (split) command.push('SPLIT');
    const isImplied = options.group === undefined && this.#group === DEFAULT_GROUP;
    const names = isImplied ? await this.#groupNames(options) : [];
    if (names.length > 0 && !names.includes(DEFAULT_GROUP)) {
      throw new RefusedError(
        `NOGROUP the topic has the consumer group '${names[0]}', but not '${DEFAULT_GROUP}': pass group`, 'NOGROUP');
    }
    await this.#send('idempotent', command, options);
  }

  /**
   * Stops a consumer group's deliveries until resume(). Running handlers continue. With `duration`, deliveries resume
   * after that time, unless the group is already paused for longer.
   */
  async pause(options: GroupOptions & { duration?: number } = {}): Promise<void> {
    checkOptions(options, 'group', 'duration');
    const end = options.duration === undefined ? [] : ['FOR', duration('duration', options.duration, 1)];
    await this.#send('idempotent', [...this.#inGroup('QUEUE.PAUSE', options), ...end], options);
  }

  /** Ends a pause. */
  async resume(options: GroupOptions = {}): Promise<void> {
    checkOptions(options, 'group');
    await this.#send('idempotent', this.#inGroup('QUEUE.RESUME', options), options);
  }

  /** Returns the numbers of a consumer group's messages, and its limits. */
  async counts(options: GroupOptions = {}): Promise<Counts> {
    checkOptions(options, 'group');
    return asCounts(await this.#send('read', this.#inGroup('QUEUE.LAG', options), options));
  }

  /** Returns what has become of a message. */
  async state(id: string, options: GroupOptions = {}): Promise<MessageState> {
    checkOptions(options, 'group');
    const command = [...this.#inGroup('QUEUE.STATE', options), 'ID', nonEmpty('id', id)];
    return asMessageState(asFields(asList(await this.#send('read', command, options))[0]));
  }

  /** Yields the messages in a state, or with an outcome. One that keeps its state meanwhile appears exactly once. */
  async *scan(state: ScanState | 'ended', options: GroupOptions = {}): AsyncGenerator<MessageState, void, undefined> {
    checkOptions(options, 'group');
    const selection = ['STATE', nonEmpty('state', state), 'COUNT', SCAN_COUNT];
    let cursor = '0';
    do {
      const command = [...this.#inGroup('QUEUE.SCAN', options), 'CURSOR', cursor, ...selection];
      const page = asFields(await this.#send('read', command, options));
      yield* asList(page.messages).map(asFields).map(asMessageState);
      cursor = asText(page.cursor);
    } while (cursor !== '0');
  }

  /**
   * Publishes a job, and returns its handler's result: a Buffer for bytes, and any other value by way of JSON. `R` is
   * not checked. It rejects with a JobError if there will be no result. Neither a timeout nor `signal` cancels the job.
   */
  call<R = unknown>(payload: Value, options: CallOptions = {}): Promise<R> {
    return call(this.#cluster, this.topic, payload, this.#withDefaultGroup(options)) as Promise<R>;
  }

  /** Waits for a message that was published with `outcome`, and returns its result as call() does. */
  async result<R = unknown>(id: string, options: WaitOptions = {}): Promise<R> {
    if (topicOf(id) !== this.topic) throw new TypeError(`'${id}' is not a message of the topic '${this.topic}'`);
    return readEnd(this.#cluster, this.topic, id, options, (end) => resultOf(this.#cluster, end)) as Promise<R>;
  }

  /** Publishes a message, and returns its ID once it is durable. Retries never add a second message. */
  publish(payload: Value, options: PublishOptions = {}): Promise<string> {
    return publish(this.#cluster, this.topic, payload, options);
  }

  /** Publishes any number of messages, and returns their IDs. After UnknownOutcomeError, some may be stored. */
  publishBatch(payloads: readonly Value[], options: PublishOptions = {}): Promise<string[]> {
    return publishBatch(this.#cluster, this.topic, payloads, options);
  }

  /**
   * Deletes messages for all consumer groups, and returns how many. Those in flight need `force`. Their handlers'
   * signals are then aborted within 10 s, or a third of a short visibility timeout, and their commits fail.
   */
  async cancel(ids: string | readonly string[], options: Abortable & { force?: boolean } = {}): Promise<number> {
    checkOptions(options, 'force');
    const command = ['QUEUE.CANCEL', this.topic, ...(options.force ? ['FORCE'] : [])];
    return this.#countByIds(command, typeof ids === 'string' ? [ids] : ids, options);
  }

  /** Makes delayed or retrying messages ready now, by default in all consumer groups, and returns how many. */
  async promote(ids: string | readonly string[], options: GroupOptions = {}): Promise<number> {
    checkOptions(options, 'group');
    const group = options.group === undefined ? [] : ['GROUP', nonEmpty('group', options.group)];
    const command = ['QUEUE.PROMOTE', this.topic, ...group, 'ID'];
    return this.#countByIds(command, typeof ids === 'string' ? [ids] : ids, options);
  }

  /**
   * Returns up to `count` dead letters, by default 100, in the order in which they died. For the next page, pass the
   * last one's `cursor` as `after`. Only an empty page marks the end.
   */
  async deadLetters(options: GroupOptions & { count?: number; after?: string } = {}): Promise<ListedDeadMessage[]> {
    checkOptions(options, 'group', 'count', 'after');
    const { count = 100, after } = options;
    const command = [...this.#inGroup('QUEUE.DLQ', options), 'COUNT', integer('count', count, 1, COUNT_MAX)];
    if (after !== undefined) command.push('AFTER', nonEmpty('after', after));
    return asList(await this.#send('read', command, options)).map(asFields).map((fields) => ({
      id: asText(fields.id),
      key: fields.key ? asText(fields.key) : null,
      payload: asBytes(fields.payload),
      ...parseFailure(fields.reason ? asText(fields.reason) : ''),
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
  async schedule(name: string, options: ScheduleOptions): Promise<Schedule> {
    const payload = this.#cluster.json.payload(options.payload);
    return new ScheduleStore(this.#cluster, this.topic).start(name, { ...options, payload });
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
    checkFunction('handler', handler);
    await keepAlive(new Worker(this.#cluster, this.topic, handler, this.#withDefaultGroup(options)).run());
  }

  /** A plain queue passes on its options untouched, so that wrong ones are refused as they were given. */
  #withDefaultGroup<T extends GroupOptions>(options: T): T {
    return this.#group === DEFAULT_GROUP ? options : { ...options, group: options.group ?? this.#group };
  }

  #inGroup(name: string, { group = this.#group }: GroupOptions): Command {
    return [name, this.topic, 'GROUP', nonEmpty('group', group)];
  }

  /** Returns the consumer groups that have members or positions, or none if the user may not list them. */
  async #groupNames(options: Abortable): Promise<string[]> {
    try {
      const joined = asList(await this.#send('read', ['QUEUE.GROUPS', this.topic], options));
      const info = asFields(await this.#send('read', ['QUEUE.INFO', this.topic], options));
      const positions = asList(info.partition_list).flatMap((partition) => asList(asFields(partition).groups ?? []));
      return [...joined, ...positions].map((row) => asText(asFields(row).group));
    } catch (error) {
      if (hasCode(error, 'NOTOPIC', 'NOPERM')) return [];
      throw error;
    }
  }

  /** Returns true if the existing topic agrees with the options that cannot be altered. */
  async #hasLayout(options: TopicOptions): Promise<boolean> {
    const { partitions, ordered } = options;
    const info = asFields(await this.#send('read', ['QUEUE.INFO', this.topic], options));
    return (partitions === undefined || partitions === asNumber(info.partitions)) &&
      (ordered === undefined || Boolean(ordered) === (asText(info.ordered) === 'key'));
  }

  /** Sends a command that may wait for any partition, and so must not hold up the shared connection. */
  #send(kind: Kind, command: Command, { signal }: Abortable): Promise<Reply> {
    return request(this.#cluster, kind, command, { lane: 'fitting', signal });
  }

  /** Sends a command that is not resent, because a repeat could count or affect other messages. */
  async #count(command: Command, options: Abortable): Promise<number> {
    return asNumber(await this.#send('once', command, options));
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
