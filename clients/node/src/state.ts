/** The states of single messages, and the counts of a consumer group. */
import { nonEmpty } from './arguments';
import { type FailureText, parseFailure } from './failure';
import { asFields, asNumber, asText, type Fields, type Reply } from './protocol';

/**
 * The states that Queue.scan() can list. A `blocked` message waits for another of its key in an ordered topic, and a
 * `waiting` one for the members of its batch.
 */
export type ScanState = 'delayed' | 'blocked' | 'waiting' | 'in_flight' | 'retrying' | 'dead';

/** How a message has ended that was published with `outcome`. */
export type Outcome = 'succeeded' | 'cancelled' | 'purged' | 'skipped' | 'expired' | 'discarded';

/** What has become of a message in one consumer group. The reason and trace are those of its last failure. */
export interface MessageState extends FailureText {
  id: string;
  /** A message without an outcome is `finished`, however it has ended. `unknown` means that there is no such ID. */
  state: ScanState | Outcome | 'ready' | 'finished' | 'outcome_expired' | 'unknown';
  deliveries: number;
  /** The consumer that has the message in flight. */
  consumer: string | null;
  /** The time until the message is due, or until its delivery expires. */
  remaining: number | null;
  /** The time of the outcome. */
  ended: Date | null;
}

/** The numbers of a consumer group's messages, and its limits, of which 0 means none. */
export interface Counts {
  ready: number;
  delayed: number;
  inFlight: number;
  /** These messages wait for a retry, or for their key. */
  waiting: number;
  dead: number;
  /** The longest time for which a ready message has waited. */
  oldestReady: number;
  paused: boolean;
  /** The time until a pause with a duration ends, and otherwise 0. */
  pauseRemaining: number;
  concurrency: number;
  rate: number;
  per: number;
  burst: number;
  /** A limit is reached, so more workers would not help. */
  limited: boolean;
}

/** Returns the topic that a message's ID names. */
export function topicOf(id: string): string {
  const topic = /^(.+)(:(0|[1-9]\d*)){2}$/s.exec(nonEmpty('an ID', id))?.[1];
  if (!topic) throw new TypeError(`'${id}' is not the ID of a job, which has the form queue:partition:offset`);
  return topic;
}

/** Converts a message in the reply to QUEUE.STATE, QUEUE.SCAN, QUEUE.DESCRIBE or QUEUE.WAIT. */
export function asMessageState(fields: Fields): MessageState {
  return {
    id: asText(fields.id),
    state: asText(fields.state) as MessageState['state'],
    deliveries: asNumber(fields.deliveries),
    consumer: fields.consumer ? asText(fields.consumer) : null,
    remaining: fields.remaining_ms === null ? null : asNumber(fields.remaining_ms),
    ended: fields.ended ? new Date(asNumber(fields.ended)) : null,
    ...parseFailure(fields.reason ? asText(fields.reason) : ''),
  };
}

/** Converts the reply to QUEUE.LAG. */
export function asCounts(reply: Reply): Counts {
  const fields = asFields(reply);
  return {
    ready: asNumber(fields.ready),
    delayed: asNumber(fields.delayed),
    inFlight: asNumber(fields.in_flight),
    waiting: asNumber(fields.waiting),
    dead: asNumber(fields.dead),
    oldestReady: asNumber(fields.oldest_ready_ms),
    paused: asNumber(fields.paused) !== 0,
    pauseRemaining: asNumber(fields.pause_remaining_ms ?? 0),
    concurrency: asNumber(fields.concurrency ?? 0),
    rate: asNumber(fields.rate ?? 0),
    per: asNumber(fields.rate_ms ?? 0),
    burst: asNumber(fields.burst ?? 0),
    limited: asNumber(fields.limited ?? 0) !== 0,
  };
}
