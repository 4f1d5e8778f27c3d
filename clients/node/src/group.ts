/** The commands that a worker sends for its consumer group. */
import type { Cluster } from './cluster';
import { describe, RefusedError } from './errors';
import { asFields, asNumber, checked, type Command, encode } from './protocol';
import { exchange, request, UPKEEP } from './request';
import { nextTurn, now } from './time';

export const DEFAULT_GROUP = 'workers';
const VISIBILITY_AGE_MAX = 5000;
const INFO_TIMEOUT = 500;
const ACK_BATCH_MAX = 1000;
const REASON_LENGTH_MAX = 1024;

type Receipts = Map<string, () => void>;

export class Group {
  private batch: { receipts: Receipts; confirmed: Promise<void> } | undefined;
  private visibility: number | undefined;
  private visibilityReadAt = -Infinity;

  constructor(readonly cluster: Cluster, readonly topic: string, private readonly name: string) {}

  command(name: string, ...rest: Command): Command {
    return [name, this.topic, 'GROUP', this.name, ...rest];
  }

  /** Returns the topic's visibility timeout, or undefined if it cannot be read. */
  async topicVisibility(): Promise<number | undefined> {
    if (now() >= this.visibilityReadAt + VISIBILITY_AGE_MAX) {
      // QUEUE.INFO needs every partition, so renewals must not wait behind it.
      const options = { lane: 'waiting', timeout: INFO_TIMEOUT, outlivesClient: true } as const;
      this.visibility = await request(this.cluster, 'read', ['QUEUE.INFO', this.topic], options)
        .then((reply) => asNumber(asFields(reply).visibility_ms))
        .catch(() => undefined);
      this.visibilityReadAt = now();
    }
    return this.visibility;
  }

  /**
   * Acknowledges a delivery, in one command with the others that end in the same turn of the event loop. `onSent` is
   * called whenever that command is written to a connection.
   */
  acknowledge(receipt: string, onSent: () => void): Promise<void> {
    if (!this.batch || this.batch.receipts.size === ACK_BATCH_MAX) {
      const receipts: Receipts = new Map();
      this.batch = { receipts, confirmed: nextTurn().then(() => this.sendBatch(receipts)) };
    }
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
