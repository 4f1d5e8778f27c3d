/** Recurring messages. The calendar and the stored form are in schedule.lua (docs/internals/schedules.md). */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { type Abortable, checkOptions, duration, integer, nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { hashSlot } from './connection';
import { describe, hasCode, ignore, isTransient } from './errors';
import { asBytes, asFields, asList, asNumber, asText, type Command, type Reply, type Value } from './protocol';
import { PRIORITY_MAX } from './publish';
import { type Kind, request } from './request';
import { DAY, now, pause, RETRY_PAUSE } from './time';
import { loadZone, offsetsAround } from './time_zone';

const TICK_INTERVAL_MAX = 1000;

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
}

let script: Buffer | undefined;
const running = new Map<Schedule, ScheduleStore>();

/** Returns the name of the topic that stores the schedules of `topic`, and has the same slot. */
function storeOf(topic: string): string {
  const base = `${topic}:schedules`;
  if (!/[{}]/.test(topic)) return `${base}{${topic}}`;
  const slot = hashSlot(topic);
  let store = base;
  for (let number = 0; hashSlot(store) !== slot; number++) store = `${base}${number}`;
  return store;
}

function definitionOf(name: string, options: ScheduleOptions): Command {
  checkOptions(options, 'cron', 'tz', 'every', 'payload', 'priority', 'headers');
  const { cron, tz = 'UTC', every, payload = name, priority = 0, headers = {} } = options;
  if ((cron === undefined) === (every === undefined) || (cron === undefined && tz !== 'UTC')) {
    throw new TypeError('a schedule needs either every, or cron with an optional tz');
  }
  loadZone(tz);
  return [
    nonEmpty('the name of a schedule', name), every === undefined ? 0 : duration('every', every, 100, 366 * DAY),
    cron ?? '', tz, payload, integer('priority', priority, 0, PRIORITY_MAX), ...Object.entries(headers).flat(),
  ];
}

/** The schedules of one topic. */
export class ScheduleStore {
  private readonly store: string;

  constructor(private readonly cluster: Cluster, private readonly topic: string) {
    this.store = storeOf(topic);
  }

  async start(name: string, options: ScheduleOptions): Promise<Schedule> {
    await this.callWithTopics(['define', ...definitionOf(name, options)], options.signal);
    const stopping = new AbortController();
    const done = this.keepPublishing(name, stopping.signal).finally(() => running.delete(schedule));
    done.catch((error: unknown) => this.cluster.warn(`the schedule '${name}' has stopped: ${describe(error)}`));
    const stop = (): Promise<void> => {
      stopping.abort();
      return done.catch(ignore);
    };
    const schedule: Schedule = { name, done, stop };
    running.set(schedule, this);
    return schedule;
  }

  async remove(name: string, signal?: AbortSignal): Promise<boolean> {
    const existed = (await this.call('idempotent', ['remove', name], signal)) === 1;
    for (const [schedule, { cluster, topic }] of [...running]) {
      if (cluster === this.cluster && topic === this.topic && schedule.name === name) await schedule.stop();
    }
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
    }));
  }

  private call(kind: Kind, operation: Command, signal?: AbortSignal): Promise<Reply> {
    script ??= readFileSync(join(__dirname, 'schedule.lua'));
    const command = [kind === 'read' ? 'EVAL_RO' : 'EVAL', script, 2, this.store, this.topic, ...operation];
    return request(this.cluster, kind, command, { signal });
  }

  /** Calls the script, and creates the topics if it misses one, which a script cannot do itself. */
  private async callWithTopics(operation: Command, signal?: AbortSignal): Promise<Reply> {
    const deadline = now() + this.cluster.timeout;
    for (let delay = 0; ; delay += RETRY_PAUSE) {
      try {
        return await this.call('idempotent', operation, signal);
      } catch (error) {
        if (!hasCode(error, 'NOTOPIC') || now() >= deadline) throw error;
      }
      await pause(delay, [signal, this.cluster.closed]);
      for (const topic of [[this.topic], [this.store, 'PARTITIONS', 1, 'MAXAGE', 0, 'RETENTION', 0]]) {
        await request(this.cluster, 'read', ['QUEUE.CREATE', ...topic], { signal }).catch((error: unknown) => {
          if (!hasCode(error, 'TOPICEXISTS')) throw error;
        });
      }
    }
  }

  private async keepPublishing(name: string, stop: AbortSignal): Promise<void> {
    const signals = [stop, this.cluster.closed];
    let zone: Command = ['', 0, ''];
    let isFailing = false;
    for (;;) {
      try {
        const tick = asFields(await this.callWithTopics(['tick', name, ...zone], stop));
        const status = asText(tick.status);
        if (status === 'removed') return;
        const time = asNumber(tick.now_ms);
        if (status === 'zone') zone = [asText(tick.tz), time, { json: offsetsAround(asText(tick.tz), time) }];
        else await pause(Math.min(asNumber(tick.next_ms) - time, TICK_INTERVAL_MAX), signals);
        isFailing = false;
      } catch (error) {
        if (signals.some((signal) => signal.aborted)) return;
        if (!isTransient(error) && !hasCode(error, 'NOTOPIC', 'FULL', 'OOM')) throw error;
        if (!isFailing) this.cluster.warn(`the schedule '${name}' continues after an error: ${describe(error)}`);
        isFailing = true;
        await pause(TICK_INTERVAL_MAX, signals);
      }
    }
  }
}
