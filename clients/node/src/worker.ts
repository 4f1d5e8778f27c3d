/**
 * Implements Queue.work().
 *
 * One consumer asks for as many messages as there are idle handlers, so no message waits in this process while another
 * worker is idle. A handler's place is free again once its acknowledgement has been sent. If possible, the request
 * for the next messages follows in the same write, so that the server commits both with one flush.
 */
import { type Abortable, checkFunction, checkOptions, duration, integer, nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { Delivery, type Terms } from './delivery';
import { hasCode, ignore, isTransient, StoppedError, UnknownOutcomeError } from './errors';
import { DEFAULT_GROUP, Group } from './group';
import { LastDeliveries } from './last_delivery';
import type { Handler } from './message';
import { TURN_TIME, turnToStart } from './pacing';
import { asList, consumerName, encode, option, type Reply } from './protocol';
import { exchange, type Link, onlyReply, request, type RequestOptions } from './request';
import { at, DAY, nextTurn, now, onAbort, pause, RETRY_PAUSE } from './time';

const CONCURRENCY_MAX = 10_000;
const ABANDONED_MAX = 64;
const BLOCK_TIME = 20_000;
const JOIN_INTERVAL = 3000;
const LEAVE_TIMEOUT = 3000;
const PAUSE_MAX = 1000;
// A worker continues after these errors. The next QUEUE.CONSUME creates a deleted topic or consumer group again.
const PASSING_CODES = ['STALERECEIPT', 'UNBLOCKED', 'NOTOPIC', 'NOGROUP', 'FULL', 'OOM'];

export interface WorkOptions extends Abortable {
  /** The shared consumer group. The default is `workers`. */
  group?: string;
  /** How many handlers may run at a time, from 1, the default, to 10,000. */
  concurrency?: number;
  /** How soon a message is delivered again if this process dies. The default is the topic's visibility timeout. */
  visibility?: number;
  /** After this time, a delivery has failed: it is no longer extended, and its signal is aborted. */
  timeLimit?: number;
  /**
   * When this is aborted, the worker lets its running handlers finish, and its promise is fulfilled. A handler that
   * this signal interrupts does not use up a delivery.
   */
  signal?: AbortSignal;
}

/** One name in the consumer group, and the deliveries that it has not reported yet. */
class Consumer {
  readonly name: string;
  readonly deliveries = new Set<Promise<void>>();

  constructor({ clientName }: Cluster) {
    this.name = consumerName(clientName);
  }
}

export class Worker<T> {
  private readonly group: Group;
  private readonly lastDeliveries: LastDeliveries<T>;
  private readonly concurrency: number;
  private readonly visibility: number | undefined;
  private readonly timeLimit: number;
  private readonly stopping = new AbortController();
  private readonly leaving = new Set<Promise<unknown>>();
  private consumer: Consumer;
  private readonly running = new Set<Delivery<T>>();
  private unreported = 0;
  private abandoned = 0;
  private joinAt = now() + JOIN_INTERVAL;
  private overdueCheckedAt = -Infinity;
  private lastError: unknown;
  private failure: { error: unknown } | undefined;
  private wake: () => void = ignore;

  constructor(
    private readonly cluster: Cluster, topic: string, private readonly handler: Handler<T>,
    private readonly options: WorkOptions,
  ) {
    checkFunction('handler', handler);
    checkOptions(options, 'group', 'concurrency', 'visibility', 'timeLimit');
    const { group = DEFAULT_GROUP, concurrency = 1, visibility, timeLimit = Infinity } = options;
    this.group = new Group(cluster, topic, nonEmpty('group', group), () => this.wake());
    this.consumer = new Consumer(cluster);
    this.lastDeliveries = new LastDeliveries(this.group, this.stopping.signal);
    this.concurrency = integer('concurrency', concurrency, 1, CONCURRENCY_MAX);
    this.visibility = visibility === undefined ? undefined : duration('visibility', visibility, 100, DAY);
    this.timeLimit = timeLimit === Infinity ? timeLimit : duration('timeLimit', timeLimit, 1);
  }

  async run(): Promise<void> {
    this.cluster.closed.throwIfAborted();
    this.cluster.current.prepareUpkeep();
    const unsubscribe = onAbort([this.options.signal, this.cluster.closed], () => this.stop());
    const { signal } = this.stopping;
    let delay = RETRY_PAUSE;
    while (!signal.aborted) {
      try {
        await (this.idle > 0 ? this.receive() : this.stayMember());
        delay = RETRY_PAUSE;
      } catch (error) {
        if (signal.aborted) break;
        if (error instanceof UnknownOutcomeError) this.replaceConsumer();
        this.report(error);
        await pause(delay, [signal]);
        delay = Math.min(2 * delay, PAUSE_MAX);
      }
    }
    unsubscribe();
    while (this.unreported > 0) await this.stayMember();
    this.replaceConsumer();
    await Promise.all(this.leaving);
    if (this.failure) throw this.failure.error;
  }

  private get idle(): number {
    if (this.lastDeliveries.isPaused) return 0;
    // The second bound stops a worker whose acknowledgements get no replies.
    const busy = Math.max(this.running.size - this.group.readyToPipeline, this.unreported - this.concurrency);
    return this.concurrency - busy - Math.max(0, this.abandoned - ABANDONED_MAX);
  }

  private stop(): void {
    this.stopping.abort();
    this.wake();
  }

  /** Logs an error that will pass, and stops the worker after any other. */
  private readonly report = (error: unknown): void => {
    if (error === this.lastError) return; // All deliveries of a batch report the same failed acknowledgement.
    this.lastError = error;
    if (isTransient(error) || hasCode(error, ...PASSING_CODES)) {
      this.group.warn(error);
    } else {
      this.failure ??= { error };
      this.stop();
    }
  };

  /** Waits for messages, and starts their handlers. */
  private async receive(): Promise<void> {
    const { cluster, group, consumer, timeLimit, onAbandoned, isShutdown, lastDeliveries } = this;
    const options = { ...this.ownConnection(BLOCK_TIME + cluster.timeout), signal: this.stopping.signal };
    const route = ['QUEUE.CONSUME', group.topic];
    const askedAt = this.visibility === undefined ? -Infinity : now();
    const messages = asList((await exchange(cluster, 'once', route, options, this.consume)) ?? []);
    if (messages.length === 0) return;
    const receivedAt = now();
    this.joinAt = receivedAt + JOIN_INTERVAL;
    const visibility = this.visibility ?? (await group.topicVisibility());
    const terms: Terms = {
      group, askedAt, receivedAt, visibility, timeLimit, onError: this.report, onAbandoned, isShutdown,
      onFailure: (id) => lastDeliveries.noteFailure(id), onHandled: this.extendOverdue,
    };
    const batch: Delivery<T>[] = [];
    try {
      for (const message of messages) batch.push(new Delivery<T>(message, terms));
    } finally { // The deliveries before a malformed one are already being extended.
      for (const delivery of this.concurrency > 1 ? await lastDeliveries.admit(batch) : batch) {
        this.start(delivery, consumer);
      }
    }
    // The handlers start in the first turn. Those that end at once are acknowledged with the next request.
    await nextTurn();
    await nextTurn();
  }

  private readonly consume = async (link: Link): Promise<Reply> => {
    const { group, consumer, idle } = this;
    if (idle <= 0) return null; // Acknowledgements that were counted on are waiting for another connection.
    // The server overlaps this command with QUEUE.ACK only if it has both BLOCK and SHARED.
    const command = group.command('QUEUE.CONSUME', 'CONSUMER', consumer.name, 'COUNT', idle, 'BLOCK', BLOCK_TIME,
      ...option('VISIBILITY', this.visibility), 'SHARED');
    group.sendAcknowledgements(link);
    return onlyReply(await link.send([command.map(encode)]));
  };

  private start(delivery: Delivery<T>, consumer: Consumer): void {
    this.running.add(delivery);
    this.unreported++;
    const freePlace = (): void => {
      this.running.delete(delivery);
      this.wake();
    };
    const reported = this.process(delivery, freePlace).then(() => {
      this.lastDeliveries.noteReported(delivery);
      consumer.deliveries.delete(reported);
      this.unreported--;
      freePlace();
    });
    consumer.deliveries.add(reported);
  }

  private async process(delivery: Delivery<T>, onAckSent: () => void): Promise<void> {
    await this.lastDeliveries.waitUntilAlone(delivery);
    await turnToStart();
    const mayStart = !this.stopping.signal.aborted && !delivery.isCancelled;
    await (mayStart ? delivery.process(this.handler, onAckSent) : delivery.handBack());
  }

  /** Handlers that block after an `await` can follow each other within one turn, in which our timers do not run. */
  private readonly extendOverdue = (): void => {
    const time = now();
    if (time < this.overdueCheckedAt + TURN_TIME) return;
    this.overdueCheckedAt = time;
    for (const delivery of this.running) delivery.extendIfDue(time);
  };

  private readonly isShutdown = (error: unknown): boolean => {
    const { signal } = this.options;
    // Closing the client leaves the outcome of a write in progress unknown.
    const isFromClose = error instanceof StoppedError || error instanceof UnknownOutcomeError;
    if (this.cluster.closed.aborted && isFromClose) return true;
    if (!signal?.aborted) return false;
    const { name, cause } = Object(error) as Partial<Error>;
    return error === signal.reason || cause === signal.reason || name === 'AbortError';
  };

  private readonly onAbandoned = (ended: Promise<unknown>): void => {
    this.abandoned++;
    void ended.then(() => {
      this.abandoned--;
      this.wake();
    });
  };

  /** Waits until a handler ends or the worker is stopped. If neither happens in time, it renews the membership. */
  private async stayMember(): Promise<void> {
    const isDue = await new Promise<boolean>((resolve) => {
      const cancel = at(this.joinAt, () => resolve(true));
      this.wake = () => {
        this.wake = ignore;
        cancel();
        setImmediate(resolve, false); // The places that become free in this turn are filled by one request.
      };
    });
    if (!isDue) return;
    this.joinAt = now() + JOIN_INTERVAL;
    const command = this.group.command('QUEUE.JOIN', 'CONSUMER', this.consumer.name, 'SHARED');
    // Receipts stay valid without a membership, so a failure does no harm.
    await request(this.cluster, 'read', command, this.ownConnection(JOIN_INTERVAL)).catch(ignore);
  }

  /** Takes a new name. The old one leaves once its handlers end, which returns the messages that never arrived. */
  private replaceConsumer(): void {
    const { name, deliveries } = this.consumer;
    this.consumer = new Consumer(this.cluster);
    const command = this.group.command('QUEUE.LEAVE', 'CONSUMER', name);
    const leave = (options: RequestOptions): Promise<unknown> => request(this.cluster, 'read', command, options);
    const left = Promise.all(deliveries)
      .then(() => leave({ ...this.ownConnection(this.cluster.timeout), signal: this.stopping.signal }))
      .catch(() => leave(this.ownConnection(LEAVE_TIMEOUT))) // A worker that stops tries only briefly.
      .catch(ignore) // The membership and its deliveries then expire.
      .finally(() => this.leaving.delete(left));
    this.leaving.add(left);
  }

  private ownConnection(timeout: number): RequestOptions {
    return { lane: 'waiting', outlivesClient: true, timeout };
  }
}
