/** The commands that a worker sends for its consumer group. */
import type { Cluster } from './cluster';
import { describe, ignore, RefusedError } from './errors';
import { TURN_TIME } from './pacing';
import { asFields, asNumber, checked, type Command, encode } from './protocol';
import { exchange, request, UPKEEP } from './request';
import { now } from './time';

export const DEFAULT_GROUP = 'workers';
const INFO_AGE_MAX = 5000;
const FALLBACK_MAX_DELIVERIES = 5;
const INFO_TIMEOUT = 500;
const PATIENT_INFO_TIMEOUT = 2000; // applies while the deliveries are already being extended
const ACK_BATCH_MAX = 1000;
const REASON_LENGTH_MAX = 4096;

type Receipts = Map<string, () => void>;

export class Group {
  private batch: { receipts: Receipts; dueAt: number; send: () => void; confirmed: Promise<void> } | undefined;
  private visibility: number | undefined;
  private maxDeliveries = FALLBACK_MAX_DELIVERIES;
  private infoReadAt = -Infinity;

  constructor(readonly cluster: Cluster, readonly topic: string, readonly name: string) {}

  command(name: string, ...rest: Command): Command {
    return [name, this.topic, 'GROUP', this.name, ...rest];
  }

  /** Returns the topic's visibility timeout, or undefined if it cannot be read. */
  async topicVisibility(): Promise<number | undefined> {
    await this.readInfo(INFO_TIMEOUT);
    return this.visibility;
  }

  /** Returns the topic's latest known limit on deliveries, which is Infinity if it has none. */
  async topicMaxDeliveries(): Promise<number> {
    await this.readInfo(PATIENT_INFO_TIMEOUT);
    return this.maxDeliveries || Infinity;
  }

  /**
   * Acknowledges a delivery, in one command with the others that end in the same turn of the event loop. `onSent` is
   * called whenever that command is written to a connection.
   */
  acknowledge(receipt: string, onSent: () => void): Promise<void> {
    if (!this.batch || this.batch.receipts.size === ACK_BATCH_MAX) {
      const receipts: Receipts = new Map();
      let send: () => void = ignore;
      const confirmed = new Promise<void>((resolve) => setImmediate((send = resolve)))
        .then(() => this.sendBatch(receipts));
      this.batch = { receipts, dueAt: now() + TURN_TIME, send, confirmed };
    }
    if (now() >= this.batch.dueAt) this.batch.send(); // Handlers are blocking this turn.
    this.batch.receipts.set(receipt, onSent);
    return this.batch.confirmed;
  }

  /** Reports a failed delivery. `mode` holds the options of QUEUE.NACK. */
  async reject(receipt: string, mode: Command, reason: string): Promise<void> {
    const command = this.command('QUEUE.NACK', receipt, ...mode, 'REASON', reason.slice(0, REASON_LENGTH_MAX));
    await request(this.cluster, 'read', command, UPKEEP);
  }

  warn(error: unknown): void {
    this.cluster.warn(`the worker of '${this.topic}' continues after an error: ${describe(error)}`);
  }

  private async readInfo(timeout: number): Promise<void> {
    if (now() < this.infoReadAt + INFO_AGE_MAX) return;
    // QUEUE.INFO needs every partition, so renewals must not wait behind it.
    const options = { lane: 'waiting', timeout, outlivesClient: true } as const;
    try {
      const fields = asFields(await request(this.cluster, 'read', ['QUEUE.INFO', this.topic], options));
      this.visibility = asNumber(fields.visibility_ms);
      this.maxDeliveries = asNumber(fields.max_deliver);
    } catch {
      this.visibility = undefined;
    }
    this.infoReadAt = now();
  }

  private async sendBatch(receipts: Receipts): Promise<void> {
    this.batch = undefined;
    const command = this.command('QUEUE.ACK', ...receipts.keys()).map(encode);
    const count = await exchange(this.cluster, 'read', UPKEEP, async (link) => {
      const replies = link.send([command]);
      for (const onSent of receipts.values()) onSent();
      return asNumber(checked((await replies)[0]));
    });
    if (count < receipts.size) this.warn(new RefusedError(`${receipts.size - count} receipts were stale`));
  }
}
