/** Implements Tasks.work(), which runs the worker of Queue.work() for each queue, and the queues' schedules. */
import { type Abortable, checkArray, checkOptions } from './arguments';
import type { Cluster } from './cluster';
import { describe, hasCode, ignore, isTransient, lacksRoom } from './errors';
import { LastDeliveries } from './last_delivery';
import { asFields, asNumber } from './protocol';
import type { Queue } from './queue';
import { request } from './request';
import { type Schedule, type ScheduleOptions, ScheduleStore } from './schedule';
import type { Application } from './task';
import { queueName, TASK_GROUP, TOPIC_OPTIONS } from './task_options';
import { Run } from './task_run';
import { onAbort, pause, watch } from './time';
import { Worker } from './worker';

const START_PAUSE = 1000;
const EMPTY_INTERVAL = 20;

export interface TaskWorkOptions extends Abortable {
  /** The default is the queues of all tasks and schedules. */
  queues?: readonly string[];
  /** How many jobs of each queue may run at a time. The default is 1. */
  concurrency?: number;
  /** How soon a job runs again if this process dies. The default is the topic's visibility timeout. */
  visibility?: number;
  /** The call runs no schedules, and ends once no job is ready, running or waiting for a retry. */
  untilEmpty?: boolean;
  /** When this is aborted, the running jobs finish, and the promise is fulfilled. */
  signal?: AbortSignal;
  /** This also stops the call, but returns the running jobs to their queues without using up an attempt. */
  interrupt?: AbortSignal;
}

async function isEmpty(queue: Queue, signal: AbortSignal): Promise<boolean> {
  const options = { signal };
  const { ready, inFlight, waiting, delayed } = await queue.counts(options);
  if (ready + inFlight > 0) return false;
  return delayed + waiting === 0 || (await queue.scan('retrying', options).next()).done === true;
}

/** @internal */
export class Crew {
  private readonly stopping = new AbortController();
  private readonly workers = new Map<string, Worker<unknown>>();
  private readonly schedules: Schedule[] = [];
  private started = 0;
  private failure: { error: unknown } | undefined;

  constructor(
    private readonly app: Application, private readonly cluster: Cluster, allQueues: string[],
    private readonly options: TaskWorkOptions,
  ) {
    checkOptions(options, 'queues', 'concurrency', 'visibility', 'untilEmpty', 'interrupt');
    const { queues = allQueues, concurrency, visibility } = options;
    checkArray('queues', queues);
    if (queues.length === 0) throw new TypeError('queues must not be empty');
    const lastDeliveries = queues.length > 1 ? new LastDeliveries(this.stopping.signal) : undefined;
    for (const topic of queues) {
      this.workers.set(topic, new Worker(cluster, queueName('a queue', topic), {
        policyOf: (delivery, group) => {
          this.started++;
          return new Run(app, delivery, group);
        },
      }, { group: TASK_GROUP, concurrency, visibility, signal: this.stopping.signal }, lastDeliveries));
    }
  }

  async run(): Promise<void> {
    const { signal, interrupt, untilEmpty } = this.options;
    const cancels = [
      onAbort([signal, interrupt, this.cluster.closed], (reason) => this.stopping.abort(reason)),
      onAbort([interrupt], () => this.workers.forEach((worker) => worker.interrupt())),
    ];
    const parts = [...this.workers].map(([topic, worker]) => this.serve(topic, worker));
    if (untilEmpty) parts.push(this.stopWhenEmpty());
    await Promise.all(parts.map((part) => part.catch(this.fail)));
    await Promise.all(this.schedules.map((schedule) => schedule.stop()));
    for (const cancel of cancels) cancel();
    if (this.failure) throw this.failure.error;
  }

  private readonly fail = (error: unknown): void => {
    this.failure ??= { error };
    this.stopping.abort();
  };

  /** Repeats a step until it succeeds, so that a worker outlasts an outage. It returns undefined after a stop. */
  private async persist<T>(step: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
    const { signal } = this.stopping;
    while (!signal.aborted) {
      try {
        return await watch(step(signal), [signal]);
      } catch (error) {
        if (signal.aborted) break;
        if (!isTransient(error) && !lacksRoom(error)) throw error;
        this.cluster.warn(`the worker waits for the cluster: ${describe(error)}`);
        await pause(START_PAUSE, [signal]);
      }
    }
    return undefined;
  }

  private async serve(topic: string, worker: Worker<unknown>): Promise<void> {
    const queue = await this.persist(() => this.app.queue(topic));
    if (!queue) return;
    await this.persist((signal) => this.check(topic, signal));
    const store = new ScheduleStore(this.cluster, topic, TOPIC_OPTIONS);
    const schedules = [...(!this.options.untilEmpty && this.app.schedules.get(topic)) || []];
    // The first schedule goes alone, because it may have to create the store.
    for (const part of [schedules.slice(0, 1), schedules.slice(1)]) {
      await Promise.all(part.map(([name, options]) => this.define(store, name, options).catch(this.fail)));
    }
    if (!this.stopping.signal.aborted) await worker.run();
  }

  private async define(store: ScheduleStore, name: string, options: ScheduleOptions): Promise<void> {
    const schedule = await this.persist((signal) => store.start(name, { ...options, signal }));
    if (!schedule) return;
    this.schedules.push(schedule);
    schedule.done.then(ignore, this.fail);
  }

  /** Rejects if the cluster keeps no outcomes, and warns if the topic overrules the tasks' retries. */
  private async check(topic: string, signal: AbortSignal): Promise<void> {
    const options = { lane: 'topics', signal } as const;
    await request(this.cluster, 'read', ['QUEUE.DESCRIBE', topic, `${topic}:0:0`], options).catch((error: unknown) => {
      if (!hasCode(error, 'NOTOPIC', 'NOPERM')) throw error;
    });
    const info = await request(this.cluster, 'read', ['QUEUE.INFO', topic], options).catch(ignore);
    const limit = info ? asNumber(asFields(info).max_deliver) : 0;
    if (limit === 0) return;
    this.cluster.warn(`the queue '${topic}' ends every job after ${limit} attempts, whatever its retries. ` +
      `To lift that limit, send: QUEUE.ALTER ${topic} MAXDELIVER 0`);
  }

  /** Stops once the queues were empty twice with no job between, because a job may feed another queue. */
  private async stopWhenEmpty(): Promise<void> {
    const { signal } = this.stopping;
    const areEmpty = async (): Promise<boolean> => {
      for (const topic of this.workers.keys()) if (!(await isEmpty(await this.app.queue(topic), signal))) return false;
      return true;
    };
    for (let emptyAfter = -1; !signal.aborted; await pause(EMPTY_INTERVAL, [signal])) {
      const { started } = this;
      if (!(await this.persist(areEmpty))) emptyAfter = -1;
      else if (emptyAfter === this.started) this.stopping.abort();
      else emptyAfter = started;
    }
  }
}
