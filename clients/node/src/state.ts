/** The states of single messages, and the counts of a consumer group. */
import { type FailureText, parseFailure } from './failure';
import { asFields, asNumber, asText, type Reply } from './protocol';

/** The states that Queue.scan() can list. A `blocked` message waits for another of its key in an ordered topic. */
export type ScanState = 'delayed' | 'blocked' | 'in_flight' | 'retrying' | 'dead';

/** What has become of a message in one consumer group. The reason and trace are those of its last failure. */
export interface MessageState extends FailureText {
  id: string;
  /** `finished` includes cancelled and expired messages, and `unknown` means that the ID was never published. */
  state: ScanState | 'ready' | 'finished' | 'unknown';
  deliveries: number;
  /** The consumer that has the message in flight. */
  consumer: string | null;
  /** The time until the message is due, or until its delivery expires. */
  remaining: number | null;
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

/** Converts an element of the reply to QUEUE.STATE or QUEUE.SCAN. */
export function asMessageState(reply?: Reply): MessageState {
  const fields = asFields(reply);
  return {
    id: asText(fields.id),
    state: asText(fields.state) as MessageState['state'],
    deliveries: asNumber(fields.deliveries),
    consumer: fields.consumer ? asText(fields.consumer) : null,
    remaining: fields.remaining_ms === null ? null : asNumber(fields.remaining_ms),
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
