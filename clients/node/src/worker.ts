/**
 * Implements Queue.work().
 *
 * One consumer asks for as many messages as there are idle handlers, so no message waits in this process while another
 * worker is idle. A handler's place is free again once its acknowledgement has been sent. If possible, the request
 * for the next messages follows in the same write, so that the server commits both with one flush.
 */
import { AsyncResource } from 'node:async_hooks';

import { type Abortable, checkOptions, duration, integer, nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { Delivery, type Terms } from './delivery';
import { hasCode, ignore, isRefusal, isTransient, lacksRoom, StoppedError, UnknownOutcomeError } from './errors';
import { Extender } from './extension';
import { DEFAULT_GROUP, Group } from './group';
import { LastDeliveries } from './last_delivery';
import { type Consumer, JOIN_INTERVAL, Membership, noteUnreported, ownConnection } from './membership';
import type { Handler } from './message';
import { hasWaitingStarts, TURN_TIME, turnToStart } from './pacing';
import { asList, encode, option, type Reply } from './protocol';
import { exchange, type Link, onlyReply } from './request';
import { at, DAY, longerPause, nextTurn, now, onAbort, pause, RETRY_PAUSE, watch } from './time';

const CONCURRENCY_MAX = 10_000;
const ABANDONED_MAX = 64;
const BLOCK_TIME = 20_000;
const START_WAIT_MAX = 100;
// A worker continues after these errors. The next QUEUE.CONSUME creates a deleted topic or consumer group again.
const PASSING_CODES = ['STALERECEIPT', 'UNBLOCKED', 'NOTOPIC', 'NOGROUP'];

export interface WorkOptions extends Abortable {
  /** The shared consumer group. The default is `workers`. */
  group?: string;
  /** How many handlers may run at a time, from 1, the default, to 10,000. */
  concurrency?: number;
  /** How soon a message is delivered again if this process dies. The default is the topic's visibility timeout. */
  visibility?: number;
  /**
   * After this time, a delivery has failed, and its signal is aborted. A handler that still runs half a second later is
   * left alone, and another takes its place.
   */
  timeLimit?: number;
  /**
   * A message whose previous delivery timed out may have crashed its worker. Unless this is false, its last delivery
   * runs alone, so that another crash makes no other message a dead letter.
   */
  isolate?: boolean;
  /**
   * When this is aborted, the worker lets its running handlers finish, and its promise is fulfilled. A handler that
   * this signal interrupts does not use up a delivery.
   */
  signal?: AbortSignal;
}

/** Takes the place of a handler. Each delivery is then handled by its own policy. */
export type Policies = Required<Pick<Terms, 'policyOf'>>;

const followPolicy = (message: object): unknown => (message as Delivery<unknown>).policy?.handle();

export class Worker<T> {
  private readonly handler: Handler<T>;
  private readonly policyOf: Terms['policyOf'];
  private readonly group: Group;
  private readonly lastDeliveries: LastDeliveries<T>;
  private readonly membership: Membership;
  private readonly extender: Extender;
  private readonly isolates: boolean;
  private readonly concurrency: number;
  private readonly visibility: number | undefined;
  private readonly timeLimit: number;
  private readonly stopping = new AbortController();
  private readonly running = new Set<Delivery<T>>();
  /** Each handler starts with a copy of this context, so that AsyncLocalStorage carries nothing over from another. */
  private readonly context = new AsyncResource('synaxis.worker');
  private unreported = 0;
  private abandoned = 0;
  private joinAt = now() + JOIN_INTERVAL;
  private overdueCheckedAt = -Infinity;
  private lastError: unknown;
  private failure: { error: unknown } | undefined;
  private wake: () => void = ignore;

  constructor(
    private readonly cluster: Cluster, topic: string, handler: Handler<T> | Policies,
    private readonly options: WorkOptions,
    /** This is given if the workers of other queues would crash together with this one. */
    shared?: LastDeliveries<T>,
  ) {
    this.handler = typeof handler === 'function' ? handler : followPolicy;
    this.policyOf = typeof handler === 'function' ? undefined : handler.policyOf;
    checkOptions(options, 'group', 'concurrency', 'visibility', 'timeLimit', 'isolate');
    const { group = DEFAULT_GROUP, concurrency = 1, visibility, timeLimit = Infinity, isolate = true } = options;
    if (typeof isolate !== 'boolean') throw new TypeError('isolate must be true or false');
    this.group = new Group(cluster, topic, nonEmpty('group', group), () => this.wake());
    this.membership = new Membership(this.group);
    this.extender = new Extender(this.group, this.report);
    this.lastDeliveries = shared ?? new LastDeliveries(this.stopping.signal);
    this.lastDeliveries.onResume.push(() => this.wake());
    this.concurrency = integer('concurrency', concurrency, 1, CONCURRENCY_MAX);
    this.isolates = isolate && (concurrency > 1 || shared !== undefined);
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
        if (signal.aborted) {
          void this.membership.retire();
          break;
        }
        if (isRefusal(error, 'LIMIT') && this.group.hasValidNames) this.group.warnOfNoRoom(error);
        else this.report(error);
        // Waiting for the old name to leave keeps its messages ahead of those that the next request takes.
        if (error instanceof UnknownOutcomeError) await watch(this.membership.retire(), [signal]).catch(ignore);
        await pause(delay, [signal]);
        delay = longerPause(delay);
      }
    }
    unsubscribe();
    while (this.unreported > 0) await this.stayMember();
    await this.membership.end();
    if (this.failure) throw this.failure.error;
  }

  /** Hands back the messages of running policies. The caller must have stopped the worker. */
  interrupt(): void {
    for (const delivery of this.running) delivery.interrupt();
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
    if (lacksRoom(error)) {
      this.group.warnOfNoRoom(error);
    } else if (isTransient(error) || hasCode(error, ...PASSING_CODES)) {
      this.group.warn(error);
    } else {
      this.failure ??= { error };
      this.stop();
    }
  };

  /** Waits for messages, and starts their handlers. */
  private async receive(): Promise<void> {
    const { cluster, group, extender, timeLimit, onAbandoned, isShutdown, lastDeliveries } = this;
    const { current: consumer } = this.membership;
    const { signal: stopping } = this.stopping;
    const options = { ...ownConnection(BLOCK_TIME + cluster.timeout), signal: stopping };
    const route = ['QUEUE.CONSUME', group.topic];
    const askedAt = now();
    const messages = asList((await exchange(cluster, 'once', route, options, this.consume)) ?? []);
    if (messages.length === 0) return;
    const receivedAt = now();
    this.joinAt = receivedAt + JOIN_INTERVAL;
    const visibility = this.visibility ?? (await group.topicVisibility());
    const isSole = await group.isSole(visibility);
    const terms: Terms = {
      group, extender, stopping, receivedAt, visibility, timeLimit, onError: this.report, onAbandoned,
      isShutdown, onFailure: (id) => lastDeliveries.noteFailure(id), onHandled: this.extendOverdue,
      policyOf: this.policyOf, isSole, askedAt: this.visibility === undefined ? -Infinity : askedAt,
    };
    const batch: Delivery<T>[] = [];
    try {
      for (const message of messages) batch.push(new Delivery<T>(message, terms));
    } finally { // The deliveries before a malformed one are already being extended.
      for (const delivery of this.isolates ? await lastDeliveries.admit(group, batch) : batch) {
        this.start(delivery, consumer);
      }
    }
    // Starts can take several turns, and a place that the next request misses stays empty for a whole round trip.
    const waitUntil = now() + Math.min(receivedAt - askedAt, START_WAIT_MAX);
    do await nextTurn(); while (hasWaitingStarts() && now() < waitUntil);
    await nextTurn(); // The handlers that have ended at once are acknowledged with that request.
  }

  private readonly consume = async (link: Link): Promise<Reply> => {
    const { group, idle, membership: { current: consumer } } = this;
    if (idle <= 0) return null; // Acknowledgements that were counted on are waiting for another connection.
    // Every worker asks for PREVIOUS, so that a cluster that could not return its messages (KEEP) refuses it at once.
    // The server overlaps this command with QUEUE.ACK only if it has both BLOCK and SHARED.
    const command = group.command('QUEUE.CONSUME', 'CONSUMER', consumer.name, 'COUNT', idle, 'BLOCK', BLOCK_TIME,
      ...option('VISIBILITY', this.visibility), 'SHARED', 'PREVIOUS');
    consumer.isUsed = true;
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
    consumer.deliveries.add(delivery.receipt);
    void this.process(delivery, freePlace).then(() => {
      this.lastDeliveries.noteReported(delivery);
      consumer.deliveries.delete(delivery.receipt);
      if (delivery.isUnreported) noteUnreported(consumer, delivery.receipt);
      this.unreported--;
      freePlace();
    });
  }

  private async process(delivery: Delivery<T>, onAckSent: () => void): Promise<void> {
    await this.lastDeliveries.waitUntilAlone(this.group, delivery);
    await turnToStart();
    const mayStart = !this.stopping.signal.aborted && !delivery.lost;
    if (!mayStart) return delivery.handBack();
    const scope = this.context.runInAsyncScope(() => new AsyncResource('synaxis.job'));
    await scope.runInAsyncScope(() => delivery.process(this.handler, onAckSent));
  }

  /** Handlers that block after an `await` can follow each other within one turn, in which our timers do not run. */
  private readonly extendOverdue = (): void => {
    const time = now();
    if (time < this.overdueCheckedAt + TURN_TIME) return;
    this.overdueCheckedAt = time;
    this.extender.sendDue(true);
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
    await this.membership.join();
  }
}
