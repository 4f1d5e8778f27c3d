/** A worker's names in its consumer group. See docs/internals/libraries.md, "Messages that no handler began". */
import { ignore, isTransient, lacksRoom } from './errors';
import type { Group } from './group';
import { consumerName } from './protocol';
import { request, type RequestOptions } from './request';
import { now, pause } from './time';

export const JOIN_INTERVAL = 3000;
const LEAVE_TIMEOUT = 3000;
const LEAVE_INTERVAL = 1000;
// Within this time after a name has left, a node that still has its abandoned request notices the disconnect.
const WITHDRAWAL_TIME = 5000;
const UNREPORTED_MAX = 1024;
const RETIRED_MAX = 64; // During a long outage, the oldest further names are left to expire.

/** Returns the options of a worker's request that must not hold up others. */
export const ownConnection = (timeout: number): RequestOptions => ({ lane: 'waiting', outlivesClient: true, timeout });

export interface Consumer {
  readonly name: string;
  /** These are the receipts of the unsettled deliveries. */
  readonly deliveries: Set<string>;
  /** The handlers of these receipts have run, but their reports have failed. They must time out, so that they count. */
  readonly unreported: string[];
  isUsed: boolean;
}

/** Keeps a delivery in flight when its name leaves. Only the newest receipts are remembered. */
export function noteUnreported({ unreported }: Consumer, receipt: string): void {
  if (unreported.push(receipt) > UNREPORTED_MAX) unreported.shift();
}

export class Membership {
  current: Consumer;
  private readonly retired = new Map<Consumer, Promise<void>>();
  private readonly ending = new AbortController();

  constructor(private readonly group: Group) {
    this.current = this.newConsumer();
  }

  /** Keeps a busy worker listed. Receipts stay valid without a membership, so a failure does no harm. */
  async join(): Promise<void> {
    const { group, current } = this;
    const command = group.command('QUEUE.JOIN', 'CONSUMER', current.name, 'SHARED');
    if (current.isUsed) await request(group.cluster, 'read', command, ownConnection(JOIN_INTERVAL)).catch(ignore);
  }

  /** Takes a new name, and lets the old one leave in the background. Returns after the first attempt to do so. */
  retire(): Promise<void> {
    const { current, retired } = this;
    if (!current.isUsed) return Promise.resolve();
    this.current = this.newConsumer();
    const [oldest = current] = retired.keys();
    if (retired.size === RETIRED_MAX) retired.delete(oldest);
    return new Promise((onAttempt) => {
      retired.set(current, this.leave(current, onAttempt).finally(() => retired.delete(current)));
    });
  }

  /** Makes a last attempt to leave under each name. All deliveries must be settled. */
  async end(): Promise<void> {
    this.ending.abort();
    void this.retire();
    await Promise.all(this.retired.values());
  }

  private newConsumer(): Consumer {
    return { name: consumerName(this.group.cluster.clientName), deliveries: new Set(), unreported: [], isUsed: false };
  }

  /** Repeats QUEUE.LEAVE until no abandoned request can take further messages. It never rejects. */
  private async leave(consumer: Consumer, onAttempt: () => void): Promise<void> {
    const { group, ending: { signal } } = this;
    let firstLeftAt = Infinity;
    do {
      const sentAt = now();
      const keep = ['KEEP', ...consumer.deliveries, ...consumer.unreported];
      const command = [...group.command('QUEUE.LEAVE', 'CONSUMER', consumer.name), ...keep];
      try {
        await request(group.cluster, 'read', command, ownConnection(LEAVE_TIMEOUT));
        if (sentAt >= firstLeftAt + WITHDRAWAL_TIME) return;
        firstLeftAt = Math.min(firstLeftAt, now());
      } catch (error) {
        if (!isTransient(error) && !lacksRoom(error)) return; // The membership and its deliveries then expire.
      } finally {
        onAttempt();
      }
      if (signal.aborted) return;
      await pause(LEAVE_INTERVAL, [signal]);
    } while (this.retired.has(consumer));
  }
}
