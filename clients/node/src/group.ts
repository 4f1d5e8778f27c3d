/** The commands that a worker sends for its consumer group. */
import type { Cluster } from './cluster';
import { describe, hasCode, ignore, RefusedError } from './errors';
import { trackUpkeep, TURN_TIME } from './pacing';
import { type Argument, asFields, asNumber, asText, type Command, encode } from './protocol';
import { exchange, type Link, onlyReply, request, UPKEEP } from './request';
import { now } from './time';

export const DEFAULT_GROUP = 'workers';
const INFO_AGE_MAX = 5000;
const FALLBACK_MAX_DELIVERIES = 5;
const INFO_TIMEOUT = 500;
const PATIENT_INFO_TIMEOUT = 2000; // applies while the deliveries are already being extended
const ACK_BATCH_MAX = 1000;
const SHARED_RESULT_MAX = 16 << 10; // A larger result would hold up other acknowledgements, and renewals.
// The Raft group of an older delivery may have failed since, so that its acknowledgement would hold up other replies.
const PIPELINED_AGE_MAX = 1000;
const REASON_LENGTH_MAX = 4096;
const NO_ROOM_LOG_INTERVAL = 10_000;
export const TOPIC_BYTES_MAX = 1024;
const GROUP_BYTES_MAX = 128;

/** Acknowledgements that are not sent yet. */
interface Batch {
  /** These are the receipts, each followed by its options. */
  arguments: Argument[];
  /** There is one for each receipt. */
  onSent: (() => void)[];
  dueAt: number;
  mayPipeline: boolean;
  confirmed: Promise<void>;
  settle: (outcome: Promise<void>) => void;
}

export class Group {
  private batch: Batch | undefined;
  private visibility: number | undefined;
  private maxDeliveries: number | undefined;
  private hasSoleDeliveries = false;
  private infoReadAt = -Infinity;
  private reading: Promise<void> | undefined;
  private noRoomLoggedAt = -Infinity;

  /** `onBatch` is called when a batch of acknowledgements begins. An immediate that it sets runs before it is sent. */
  constructor(
    readonly cluster: Cluster, readonly topic: string, readonly name: string, private readonly onBatch: () => void,
  ) {}

  /** The number of acknowledgements that sendAcknowledgements() would write to a link. */
  get readyToPipeline(): number {
    return this.batch?.mayPipeline ? this.batch.onSent.length : 0;
  }

  /** A name that is too long gets LIMIT, which no waiting can cure. */
  get hasValidNames(): boolean {
    return Buffer.byteLength(this.topic) <= TOPIC_BYTES_MAX && Buffer.byteLength(this.name) <= GROUP_BYTES_MAX;
  }

  /** The topic's limit on deliveries, as it was last read. It is Infinity if there is none, or none is known. */
  get knownMaxDeliveries(): number {
    return this.maxDeliveries || Infinity;
  }

  command(name: string, ...rest: Command): Command {
    return [name, this.topic, 'GROUP', this.name, ...rest];
  }

  /** Returns the topic's visibility timeout, or undefined if it cannot be read. */
  async topicVisibility(): Promise<number | undefined> {
    await this.readInfo(INFO_TIMEOUT);
    return this.visibility;
  }

  /**
   * Returns true if the topic has MAXDELIVER 1 and is not ORDERED, so that a timeout starts no other handler. The
   * options are read only if that may be so, because an outdated false is safe. `visibility` bounds the wait.
   */
  async isSole(visibility = Infinity): Promise<boolean> {
    const mayBeSole = this.hasSoleDeliveries || this.maxDeliveries === undefined;
    if (mayBeSole) await this.readInfo(Math.min(visibility / 6, INFO_TIMEOUT));
    return this.hasSoleDeliveries;
  }

  /** Returns the topic's latest known limit on deliveries, which is Infinity if it has none. */
  async topicMaxDeliveries(): Promise<number> {
    await this.readInfo(PATIENT_INFO_TIMEOUT);
    return (this.maxDeliveries ?? FALLBACK_MAX_DELIVERIES) || Infinity;
  }

  /** Returns true if the topic is known to let a handler run twice. All handlers may ask at once. */
  async allowsRetries(): Promise<boolean> {
    await (this.reading ??= this.readInfo(PATIENT_INFO_TIMEOUT).finally(() => (this.reading = undefined)));
    return this.maxDeliveries !== undefined && this.maxDeliveries !== 1;
  }

  /**
   * Acknowledges a delivery, in one command with the others that end in the same turn of the event loop. `onSent` is
   * called whenever that command is written to a connection.
   */
  acknowledge(receipt: string, options: Argument[], receivedAt: number, onSent: () => void): Promise<void> {
    if (options.some((argument) => argument.length > SHARED_RESULT_MAX)) {
      return this.sendBatch({ arguments: [receipt, ...options], onSent: [onSent] }, undefined, 'exclusive');
    }
    const batch = (this.batch ??= this.beginBatch());
    const time = now();
    batch.arguments.push(receipt, ...options);
    if (time > receivedAt + PIPELINED_AGE_MAX) batch.mayPipeline = false;
    // A batch is overdue if handlers are blocking this turn.
    if (batch.onSent.push(onSent) === ACK_BATCH_MAX || time >= batch.dueAt) this.sendAcknowledgements();
    return batch.confirmed;
  }

  /** Sends the waiting acknowledgements. With a `link`, recent ones are written at once, ahead of its next command. */
  sendAcknowledgements(link?: Link): void {
    const { batch } = this;
    this.batch = undefined;
    batch?.settle(this.sendBatch(batch, batch.mayPipeline ? link : undefined));
  }

  /** Reports a failed delivery. `mode` holds the options of QUEUE.NACK. */
  async reject(receipt: string, mode: Command, reason: string): Promise<void> {
    const command = this.command('QUEUE.NACK', receipt, ...mode, 'REASON', reason.slice(0, REASON_LENGTH_MAX));
    await request(this.cluster, 'read', command, UPKEEP);
  }

  warn(error: unknown): void {
    this.cluster.warn(`the worker of '${this.topic}' continues after an error: ${describe(error)}`);
  }

  /** Logs that a request is refused until there is room. All handlers may meet that at once, so repeats are skipped. */
  warnOfNoRoom(error: unknown): void {
    if (now() < this.noRoomLoggedAt + NO_ROOM_LOG_INTERVAL) return;
    this.noRoomLoggedAt = now();
    this.cluster.warn(
      `the worker of '${this.topic}' keeps its jobs, and waits until the database has room: ${describe(error)}`);
  }

  private async readInfo(timeout: number): Promise<void> {
    if (now() < this.infoReadAt + INFO_AGE_MAX) return;
    // QUEUE.INFO needs every partition, so renewals must not wait behind it.
    const options = { lane: 'waiting', timeout: timeout + this.cluster.current.slack, outlivesClient: true } as const;
    try {
      const fields = asFields(await request(this.cluster, 'read', ['QUEUE.INFO', this.topic], options));
      this.visibility = asNumber(fields.visibility_ms);
      this.maxDeliveries = asNumber(fields.max_deliver);
      this.hasSoleDeliveries = this.maxDeliveries === 1 && asText(fields.ordered) === 'none';
    } catch {
      this.visibility = undefined;
    }
    this.infoReadAt = now();
  }

  private beginBatch(): Batch {
    let settle: Batch['settle'] = ignore;
    const confirmed = new Promise<void>((resolve) => (settle = resolve));
    const batch: Batch = { arguments: [], onSent: [], dueAt: now() + TURN_TIME, mayPipeline: true, confirmed, settle };
    this.onBatch();
    setImmediate(() => this.batch === batch && this.sendAcknowledgements());
    return batch;
  }

  private async sendBatch(
    batch: Pick<Batch, 'arguments' | 'onSent'>, borrowed: Link | undefined, lane = UPKEEP.lane,
  ): Promise<void> {
    const command = this.command('QUEUE.ACK').map(encode).concat(batch.arguments);
    const attempt = async (link: Link): Promise<number> => {
      const replies = link.send([command]);
      for (const onSent of batch.onSent) onSent();
      return asNumber(onlyReply(await replies));
    };
    const sendAlone = (): Promise<number> => exchange(this.cluster, 'read', command, { ...UPKEEP, lane }, attempt);
    try {
      const stale = batch.onSent.length - await (borrowed ? trackUpkeep(attempt(borrowed)) : sendAlone());
      if (stale > 0) this.warn(new RefusedError(`${stale} receipts were stale`));
    } catch (error) {
      if (!borrowed || hasCode(error, 'STALERECEIPT')) throw error;
      // A worker that stops abandons its link. Stale receipts are then expected, as the first attempt may have arrived.
      await sendAlone().catch((failure: unknown) => {
        if (!hasCode(failure, 'STALERECEIPT')) throw failure;
      });
    }
  }
}
