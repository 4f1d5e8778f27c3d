/** Recurring messages. The calendar and the stored form are in schedule.lua (docs/internals/schedules.md). */
import { createHash } from 'node:crypto';

import { type Abortable, checkOptions, duration, integer, nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { hashSlot } from './connection';
import { hasCode } from './errors';
import { asBytes, asFields, asList, asNumber, asText, type Command, type Reply, type Value } from './protocol';
import { PRIORITY_MAX } from './publish';
import { type Kind, request } from './request';
import { SCRIPT } from './schedule_script';
import { Scheduler } from './scheduler';
import { DAY, now, pause, RETRY_PAUSE } from './time';
import { zoneName } from './time_zone';

const SCRIPT_SHA = createHash('sha1').update(SCRIPT).digest('hex');

/** Give either `cron` or `every`. `signal` ends only the call that defines the schedule. */
export interface ScheduleOptions extends Abortable {
  /** A rule with five fields, such as '0 6 * * *'. */
  cron?: string;
  /** The time zone of `cron`. The default is UTC. */
  tz?: string;
  /** An interval from 100 ms to 366 days. */
  every?: number;
  /** The default is the schedule's name. */
  payload?: Value;
  priority?: number;
  headers?: Readonly<Record<string, string>>;
  /** Skips an occurrence while the previous message is unfinished. */
  skipOverlap?: boolean;
}

/** This process's part in publishing a schedule. */
export interface Schedule {
  readonly name: string;
  /** This is settled when the publishing ends, and rejected after an error that retrying cannot cure. */
  readonly done: Promise<void>;
  /** Stops publishing from this process. The schedule stays defined. */
  stop(): Promise<void>;
}

/** A stored schedule, with its last and next occurrence if they are known. */
export interface ScheduleInfo {
  name: string;
  cron: string | null;
  tz: string;
  every: number | null;
  payload: Buffer;
  priority: number;
  last: Date | null;
  next: Date | null;
  skipOverlap?: boolean;
  /** The latest occurrence that was skipped. */
  skipped?: Date | null;
}

/** Returns the name of the topic that stores the schedules of `topic`, and has the same slot. */
export function storeOf(topic: string): string {
  const base = `${topic}:schedules`;
  if (!/[{}]/.test(topic)) return `${base}{${topic}}`;
  const slot = hashSlot(topic);
  let store = base;
  for (let number = 0; hashSlot(store) !== slot; number++) store = `${base}${number}`;
  return store;
}

/** Checks the options, and returns the script's arguments for them. */
export function definitionOf(name: string, options: ScheduleOptions): Command {
  checkOptions(options, 'cron', 'tz', 'every', 'payload', 'priority', 'headers', 'skipOverlap');
  const { cron, tz = 'UTC', every, payload = name, priority = 0, headers = {} } = options;
  if ((cron === undefined) === (every === undefined) || (cron === undefined && tz !== 'UTC')) {
    throw new TypeError('a schedule needs either every, or cron with an optional tz');
  }
  return [
    nonEmpty('the name of a schedule', name), every === undefined ? 0 : duration('every', every, 100, 366 * DAY),
    cron ?? '', zoneName(tz), payload, integer('priority', priority, 0, PRIORITY_MAX),
    ...Object.entries(headers).flat(),
  ];
}

/** The schedules of one topic. */
export class ScheduleStore {
  private readonly store: string;
  private mayUseSha = true;

  /** The topic gets `topicOptions` if it has to be created. */
  constructor(readonly cluster: Cluster, readonly topic: string, private readonly topicOptions: Command = []) {
    this.store = storeOf(topic);
  }

  async start(name: string, options: ScheduleOptions): Promise<Schedule> {
    const definition = definitionOf(name, options);
    const { skipOverlap, signal } = options;
    // This fails if the cluster or the user lacks QUEUE.STATE.
    if (skipOverlap) await this.states([`${this.topic}:0:0`], signal);
    const operation = skipOverlap ? 'define_without_overlap' : 'define';
    const release = asText(await this.callWithTopics([operation, ...definition], signal));
    return Scheduler.start(this, name, { release, resume: ['resume', name, operation, ...definition.slice(1)] });
  }

  /** Returns the state of each message, over all consumer groups. */
  async states(ids: Command, signal?: AbortSignal): Promise<string[]> {
    try {
      const command = ['QUEUE.STATE', this.topic, 'ID', ...ids];
      const rows = await request(this.cluster, 'read', command, { lane: 'topics', signal });
      return asList(rows).map((row) => asText(asFields(row).state));
    } catch (error) {
      const lacksPartition = String(error).includes('is not a message ID'); // The topic was recreated with fewer.
      if (lacksPartition && ids.length > 1) {
        return (await Promise.all(ids.map((id) => this.states([id], signal)))).flat();
      }
      if (!hasCode(error, 'NOTOPIC') && !lacksPartition) throw error;
      return ids.map(() => 'unknown');
    }
  }

  async remove(name: string, signal?: AbortSignal): Promise<boolean> {
    const existed = (await this.call('idempotent', ['remove', name], signal)) === 1;
    Scheduler.stop(this, name);
    return existed;
  }

  async list(signal?: AbortSignal): Promise<ScheduleInfo[]> {
    return asList(await this.call('read', ['list', ''], signal)).map(asFields).map((fields) => ({
      name: asText(fields.name),
      cron: fields.cron ? asText(fields.cron) : null,
      tz: asText(fields.tz),
      every: fields.every_ms ? asNumber(fields.every_ms) : null,
      payload: asBytes(fields.payload),
      priority: asNumber(fields.priority),
      last: fields.last_ms ? new Date(asNumber(fields.last_ms)) : null,
      next: fields.next_ms ? new Date(asNumber(fields.next_ms)) : null,
      skipOverlap: fields.skip_overlap === 1,
      skipped: fields.skipped_ms ? new Date(asNumber(fields.skipped_ms)) : null,
    }));
  }

  private async call(kind: Kind, operation: Command, signal?: AbortSignal): Promise<Reply> {
    const rest = [2, this.store, this.topic, ...operation];
    if (this.mayUseSha && operation[0] === 'poll') {
      try {
        return await request(this.cluster, kind, ['EVALSHA', SCRIPT_SHA, ...rest], { signal });
      } catch (error) {
        if (!hasCode(error, 'NOSCRIPT', 'NOPERM')) throw error;
        this.mayUseSha = !hasCode(error, 'NOPERM'); // The user may have been granted only EVAL.
      }
    }
    return request(this.cluster, kind, [kind === 'read' ? 'EVAL_RO' : 'EVAL', SCRIPT, ...rest], { signal });
  }

  /** Calls the script, and creates the topics if it misses one, which a script cannot do itself. */
  async callWithTopics(operation: Command, signal?: AbortSignal): Promise<Reply> {
    const deadline = now() + this.cluster.timeout;
    for (let delay = 0; ; delay += RETRY_PAUSE) {
      try {
        return await this.call('idempotent', operation, signal);
      } catch (error) {
        if (!hasCode(error, 'NOTOPIC') || now() >= deadline) throw error;
      }
      await pause(delay, [signal, this.cluster.closed]);
      const storeOptions = ['PARTITIONS', 1, 'MAXAGE', 0, 'RETENTION', 0];
      for (const topic of [[this.topic, ...this.topicOptions], [this.store, ...storeOptions]]) {
        await request(this.cluster, 'read', ['QUEUE.CREATE', ...topic], { signal }).catch((error: unknown) => {
          if (!hasCode(error, 'TOPICEXISTS')) throw error;
        });
      }
    }
  }
}
