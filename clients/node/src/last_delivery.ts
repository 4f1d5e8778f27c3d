/**
 * Runs the last delivery of a message alone if its previous one may have crashed a process.
 *
 * A crash also uses up a delivery of the messages that the process merely holds. Those that cannot run yet are
 * therefore handed back, and only one last delivery waits here. The workers of all queues of tasks share one instance.
 */
import type { Delivery } from './delivery';
import type { Group } from './group';
import { now, pause, TICK } from './time';

const WAIT_MAX = 30_000;
const PAUSE_TIME = 60_000; // how long a running last delivery keeps all other messages out
const EXCLUSIVE_TIME = 600_000; // how long it keeps other last deliveries out
const HAND_BACK_DELAY = 1000;
// With a higher limit, two deliveries count as last, since a crash can strike one that is only held.
const MARGIN_ABOVE = 3;
const NOTES_MAX = 4096;

interface Note {
  /** A handler of this worker has failed on the message. */
  hasFailed?: boolean;
  /** From then on, its last delivery no longer avoids other suspects. */
  deferredUntil?: number;
}

export class LastDeliveries<T> {
  private readonly notes = new Map<string, Note>();
  /** These deliveries are admitted, and not yet reported. */
  private readonly held = new Set<Delivery<T>>();
  private last: { delivery: Delivery<T>; beganAt: number } | undefined;
  /** These wake the workers when a last delivery has ended. */
  readonly onResume: (() => void)[] = [];

  constructor(private readonly stopping: AbortSignal) {}

  /** True while the worker must not ask for messages. */
  get isPaused(): boolean {
    return this.hasLast(PAUSE_TIME);
  }

  /** Returns the deliveries of a batch that may run, after handing back the others. */
  async admit(group: Group, batch: Delivery<T>[]): Promise<Delivery<T>[]> {
    const suspects = batch.filter(this.isSuspect);
    const limit = suspects.length > 0 ? await group.topicMaxDeliveries() : Infinity;
    const lasts = new Set(suspects.filter(({ deliveries, policy }) => {
      const max = Math.min(limit, policy?.maxDeliveries ?? Infinity);
      return deliveries >= (max > MARGIN_ABOVE ? max - 1 : max);
    }));
    const kept = [...lasts].find((delivery) => this.mayKeep(delivery));
    if (kept) this.last = { delivery: kept, beganAt: Infinity };
    const admitted = kept ? [kept] : batch.filter((delivery) => !lasts.has(delivery) && !this.isPaused);
    for (const delivery of admitted) this.held.add(delivery);
    const others = batch.filter((delivery) => !this.held.has(delivery));
    await Promise.all(others.map((delivery) => delivery.handBack(this.isPaused ? 0 : HAND_BACK_DELAY)));
    return admitted;
  }

  /** For a last delivery, waits a bounded time until the worker holds no other. */
  async waitUntilAlone(group: Group, delivery: Delivery<T>): Promise<void> {
    const { last } = this;
    if (last?.delivery !== delivery) return;
    const deadline = now() + Math.min(delivery.visibility, WAIT_MAX);
    const mustWait = (): boolean => this.held.size > 1 && !this.stopping.aborted;
    while (mustWait() && now() < deadline) await pause(TICK);
    if (mustWait()) {
      group.cluster.warn(
        `the last delivery of the message ${delivery.id} starts beside other handlers, which did not finish in time`);
    }
    last.beganAt = now();
  }

  noteFailure(id: string): boolean {
    const note = this.note(id);
    const isFirst = !note.hasFailed;
    note.hasFailed = true;
    return isFirst;
  }

  noteReported(delivery: Delivery<T>): void {
    this.held.delete(delivery);
    if (this.last?.delivery !== delivery) return;
    this.last = undefined;
    for (const wake of this.onResume) wake();
  }

  /** Returns true if the previous delivery may have ended in a crash. */
  private readonly isSuspect = ({ deliveries, previous }: Delivery<T>): boolean =>
    deliveries > 1 && (previous === 'timeout' || previous === 'unknown');

  /** Returns true if a last delivery is waiting, or has run for less than `time`. */
  private hasLast(time: number): boolean {
    return this.last !== undefined && now() < this.last.beganAt + time;
  }

  private mayKeep({ id, visibility }: Delivery<T>): boolean {
    if (this.hasLast(EXCLUSIVE_TIME)) return false;
    if (![...this.held].some(this.isSuspect)) return true;
    return now() >= (this.note(id).deferredUntil ??= now() + Math.min(visibility, WAIT_MAX));
  }

  private note(id: string): Note {
    const note = this.notes.get(id) ?? {};
    const [oldest = id] = this.notes.set(id, note).keys();
    if (this.notes.size > NOTES_MAX) this.notes.delete(oldest);
    return note;
  }
}
