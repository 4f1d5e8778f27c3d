/** Runs a client's schedules, with one loop for each topic (docs/internals/schedules.md). */
import type { Cluster } from './cluster';
import { describe, hasCode, ignore, isTransient } from './errors';
import { asFields, asList, asNumber, asText, checked, type Command, type Fields } from './protocol';
import type { Schedule, ScheduleStore } from './schedule';
import { now, pause } from './time';
import { offsetsAround } from './time_zone';

// Idle schedules are checked for changes by other processes. The more there are, the less often that is done.
const CHECK_INTERVAL_MIN = 1000;
const CHECK_INTERVAL_MAX = 60_000;
const CHECK_INTERVAL_PER_SCHEDULE = 100;
const ERROR_PAUSE = 1000;
const BATCH_MAX = 1000;
const ZONE_AGE_MAX = 3_600_000;

/** The script's reply to a definition, and the call that puts the definition back into force. */
interface Definition {
  release: string;
  resume: Command;
}

interface Entry {
  readonly name: string;
  definition: Definition;
  /** The time of its next poll, on the cluster's clock. */
  due: number;
  zone: Command;
  /** The script has asked for the state of this message. */
  previousId: string;
  isFailing: boolean;
  resolve(): void;
  reject(error: unknown): void;
}

const schedulers = new WeakMap<Cluster, Map<string, Scheduler>>();
const zones = new Map<string, [name: string, time: number, offsets: string]>();
let runningCount = 0;

/** Returns the arguments that describe a time zone to the script. They take milliseconds to compute. */
function zoneArguments(name: string, time: number): Command {
  let zone = zones.get(name);
  if (!zone || Math.abs(zone[1] - time) > ZONE_AGE_MAX) zone = [name, time, JSON.stringify(offsetsAround(name, time))];
  zones.set(name, zone);
  return zone;
}

/** Polls for all schedules that one client runs on one topic. */
export class Scheduler {
  private readonly entries = new Set<Entry>();
  private waiting = new AbortController();
  private polling = new AbortController();
  private batch: Entry[] = [];
  /** The cluster's time minus now(). */
  private clockOffset = 0;
  private nextCheck = 0;
  private interval = 0;

  private constructor(private readonly store: ScheduleStore) {}

  /** Starts publishing a schedule that has been defined. */
  static start(store: ScheduleStore, name: string, definition: Definition): Schedule {
    const topics = schedulers.get(store.cluster) ?? new Map<string, Scheduler>();
    const existing = topics.get(store.topic);
    const scheduler = existing ?? new Scheduler(store);
    schedulers.set(store.cluster, topics.set(store.topic, scheduler));
    const schedule = scheduler.add(name, definition);
    if (!existing) void scheduler.run();
    return schedule;
  }

  /** Stops this client's copies of a schedule. */
  static stop(store: ScheduleStore, name: string): void {
    const scheduler = schedulers.get(store.cluster)?.get(store.topic);
    scheduler?.entries.forEach((entry) => {
      if (entry.name === name) scheduler.end(entry);
    });
  }

  private add(name: string, definition: Definition): Schedule {
    // A client runs only its latest definition.
    for (const other of this.entries) if (other.name === name) other.definition = definition;
    let entry: Entry;
    const done = new Promise<void>((resolve, reject) => {
      entry = { name, definition, due: 0, zone: ['', 0, ''], previousId: '', isFailing: false, resolve, reject };
      this.entries.add(entry);
    });
    runningCount++;
    this.waiting.abort();
    done.catch((error: unknown) => this.store.cluster.warn(`the schedule '${name}' has stopped: ${describe(error)}`));
    const stop = (): Promise<void> => {
      this.end(entry);
      return done.catch(ignore);
    };
    return { name, done, stop };
  }

  private end(entry: Entry): void {
    if (this.entries.delete(entry)) runningCount--;
    // A poll that names the entry must not be resent. The loop then polls again for the others.
    if (this.batch.includes(entry)) this.polling.abort();
    this.waiting.abort();
    entry.resolve();
  }

  private async run(): Promise<void> {
    const { cluster, topic } = this.store;
    while (this.entries.size > 0 && !cluster.closed.aborted) {
      const entries = [...this.entries];
      if (now() >= this.nextCheck) {
        const interval = Math.max(runningCount * CHECK_INTERVAL_PER_SCHEDULE, CHECK_INTERVAL_MIN);
        this.interval = Math.min(interval, CHECK_INTERVAL_MAX);
        this.nextCheck = now() + this.interval;
        for (const entry of entries) entry.due = 0;
      }
      const time = now() + this.clockOffset;
      this.batch = entries.filter((entry) => entry.due <= time).slice(0, BATCH_MAX);
      if (this.batch.length > 0) {
        await this.poll(this.batch);
      } else {
        this.waiting = new AbortController();
        const delay = entries.reduce((least, entry) => Math.min(least, entry.due - time), this.nextCheck - now());
        await pause(delay, [this.waiting.signal, cluster.closed]);
      }
    }
    schedulers.get(cluster)?.delete(topic);
    for (const entry of this.entries) this.end(entry);
  }

  private async poll(batch: Entry[]): Promise<void> {
    this.polling = new AbortController();
    const { signal } = this.polling;
    let affected = batch.filter((entry) => entry.previousId);
    try {
      const ids = affected.map((entry) => entry.previousId);
      const states = ids.length > 0 ? await this.store.states(ids, signal) : [];
      const stateOf = new Map(ids.map((id, i) => [id, states[i]]));
      affected = batch;
      const ticks = batch.flatMap(({ name, zone, previousId: id, definition }) =>
        [name, ...zone, id, stateOf.get(id) ?? '', definition.release, this.interval]);
      const replies = asList(await this.store.callWithTopics(['poll', '', ...ticks], signal));
      const received = now();
      for (const [i, entry] of batch.entries()) {
        try {
          const reply = asFields(checked(replies[i]));
          this.apply(entry, reply, received);
          if (asText(reply.status) === 'resume') await this.store.callWithTopics(entry.definition.resume, signal);
        } catch (error) {
          if (!signal.aborted && !this.store.cluster.closed.aborted) this.fail(entry, error, received);
        }
      }
    } catch (error) {
      if (signal.aborted || this.store.cluster.closed.aborted) return;
      const time = now();
      for (const entry of affected) this.fail(entry, error, time);
    }
  }

  private apply(entry: Entry, reply: Fields, received: number): void {
    const status = asText(reply.status);
    if (status === 'removed') return this.end(entry);
    this.clockOffset = asNumber(reply.now_ms) - received;
    entry.due = Math.min(asNumber(reply.next_ms ?? 0), reply.wake_ms ? asNumber(reply.wake_ms) : Infinity);
    entry.previousId = status === 'check' ? asText(reply.id) : '';
    entry.isFailing = false;
    if (status === 'zone') entry.zone = zoneArguments(asText(reply.tz), asNumber(reply.now_ms));
    if (reply.skips) {
      this.store.cluster.warn(`the schedule '${entry.name}' has skipped ${asNumber(reply.skips)} occurrences in a ` +
        'row, because a consumer group has not finished its previous message');
    }
    if (reply.reset_ms) {
      this.store.cluster.warn(`the cluster's clock went back by ${Math.floor(asNumber(reply.reset_ms) / 1000)} s; ` +
        `the schedule '${entry.name}' continues from the present`);
    }
  }

  private fail(entry: Entry, error: unknown, time: number): void {
    if (!isTransient(error) && !hasCode(error, 'NOTOPIC', 'FULL', 'OOM')) {
      entry.reject(error);
      this.end(entry);
    } else if (!entry.isFailing) {
      this.store.cluster.warn(`the schedule '${entry.name}' continues after an error: ${describe(error)}`);
    }
    entry.isFailing = true;
    entry.due = time + this.clockOffset + ERROR_PAUSE;
  }
}
