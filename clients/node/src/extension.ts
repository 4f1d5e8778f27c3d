/** Extends a worker's deliveries, many in one write. */
import { hasCode, isTransient, lacksRoom } from './errors';
import type { Group } from './group';
import { encode } from './protocol';
import { exchange, type Link, UPKEEP } from './request';
import { at, type Cancel, longerPause, now, RETRY_PAUSE } from './time';

const INTERVAL_MAX = 10_000; // Only an extension shows that a message was cancelled.
const TIMEOUT_MAX = 3000;
const EARLY_MAX = 10; // An extension is sent this much too early if it can then share a write.
const RETRY_PIPELINES = 16;

/** Returns the time between the extensions of a delivery. */
export const extensionInterval = (visibility: number): number => Math.min(visibility / 3, INTERVAL_MAX);

/** The extensions of one delivery. */
export interface Extension {
  readonly id: string;
  readonly receipt: string;
  readonly visibility: number;
  dueAt: number;
  /** The latest attempt is waiting for its reply. */
  isPending?: boolean;
  /** The latest attempt has ended without a reply. */
  isLate?: boolean;
  /** The server keeps the delivery until this time at least. */
  onExtended: (expiresAt: number) => void;
  onStale: (error: unknown) => void;
}

export class Extender {
  private readonly extensions = new Set<Extension>();
  private timerAt = Infinity;
  private cancelTimer: Cancel | undefined;
  private roomPause = RETRY_PAUSE;

  constructor(private readonly group: Group, private readonly onError: (error: unknown) => void) {}

  /** Extends a delivery until it is removed, or its receipt is stale. */
  add(extension: Extension): void {
    this.extensions.add(extension);
    this.plan(extension.dueAt);
  }

  remove(extension: Extension): void {
    this.extensions.delete(extension);
  }

  /**
   * Sends the extensions that are due. While handlers block the event loop, no reply can be read, so `isBlocked` also
   * repeats those that wait for one.
   *
   * An unavailable partition hides the replies after its own. Late extensions therefore have a pipeline for each
   * partition.
   */
  sendDue(isBlocked = false): void {
    const time = now() + EARLY_MAX;
    const pipelines = new Map<number | undefined, Set<Extension>>();
    let nextAt = Infinity;
    for (const extension of this.extensions) {
      if (extension.isPending && !isBlocked) continue;
      if (extension.dueAt > time) {
        nextAt = Math.min(nextAt, extension.dueAt);
        continue;
      }
      const key = extension.isLate ? Number(extension.id.split(':').at(-2)) % RETRY_PIPELINES : undefined;
      pipelines.set(key, (pipelines.get(key) ?? new Set<Extension>()).add(extension));
    }
    for (const [key, pipeline] of pipelines) void this.send(pipeline, key !== undefined);
    this.plan(nextAt);
  }

  private plan(time: number): void {
    if (time >= this.timerAt) return;
    this.cancelTimer?.();
    this.timerAt = time;
    this.cancelTimer = at(time, () => {
      this.timerAt = Infinity;
      this.sendDue();
    });
  }

  /** Extends the deliveries, and removes each from the set when it has its answer. It never rejects. */
  private async send(unanswered: Set<Extension>, needsOwnConnection: boolean): Promise<void> {
    const { cluster, topic } = this.group;
    const sentAt = now();
    let timeout = TIMEOUT_MAX;
    for (const extension of unanswered) {
      const interval = extensionInterval(extension.visibility);
      timeout = Math.min(timeout, interval);
      extension.dueAt = sentAt + interval;
      extension.isPending = true;
    }
    const route = ['QUEUE.EXTEND', topic];
    const lane = needsOwnConnection ? 'waiting' : 'upkeep';
    const options = { ...UPKEEP, timeout: timeout + cluster.current.slack, isPatient: true, lane } as const;
    try {
      await exchange(cluster, 'read', route, options, (link) => this.attempt(link, unanswered, sentAt));
    } catch (error) {
      this.onError(error);
      this.roomPause = lacksRoom(error) ? longerPause(this.roomPause) : RETRY_PAUSE;
      const dueAt = now() + Math.min(this.roomPause, timeout);
      for (const extension of unanswered) {
        extension.dueAt = dueAt;
        extension.isPending = false;
        extension.isLate = isTransient(error);
      }
      this.plan(dueAt);
    }
  }

  private async attempt(link: Link, unanswered: Set<Extension>, sentAt: number): Promise<void> {
    let failure: Error | undefined;
    await Promise.all([...unanswered].map(async (extension) => {
      const { receipt, visibility } = extension;
      const [reply] = await link.send([this.group.command('QUEUE.EXTEND', receipt, visibility).map(encode)]);
      if (hasCode(reply, 'STALERECEIPT', 'NOTOPIC', 'NOGROUP')) {
        extension.isPending = false;
        this.remove(extension);
        extension.onStale(reply);
      } else if (reply instanceof Error) {
        failure ??= reply;
        return;
      } else {
        extension.isPending = extension.isLate = false;
        extension.onExtended(sentAt + visibility);
        this.plan(extension.dueAt);
      }
      unanswered.delete(extension);
    }));
    if (failure) throw failure;
  }
}
