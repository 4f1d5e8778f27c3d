/** Implements Queue.call() and Queue.result(), which turn a message's outcome into a value or an error. */
import { checkOptions, duration, nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { describe, ignore, SynaxisError } from './errors';
import { type FailureText, parseFailure } from './failure';
import { DEFAULT_GROUP } from './group';
import { asBytes, asFields, asText, type Fields, type Reply, type Value } from './protocol';
import { OUTCOME_MAX, publish, type PublishOptions } from './publish';
import { request } from './request';
import { asMessageState } from './state';
import { now, watch } from './time';
import { waitForEnd, type WaitOptions, withTimeout } from './waiting';

const DEFAULT_TIMEOUT = 30_000;
const REPLY_TIME = 500; // A shorter timeout could pass before the reply about a message that has ended.
const OUTCOME_MIN = 300_000;
const PROBED_TOPICS_MAX = 10_000;
const UNFINISHED = ['ready', 'blocked', 'delayed', 'waiting', 'in_flight', 'retrying'];
const NO_RESULT: Partial<Record<string, string>> = {
  succeeded: 'it has succeeded, but its worker stored none',
  finished: 'it has ended, but no outcome was kept',
  outcome_expired: 'its outcome has expired',
  unknown: 'there is no such message',
  expired: 'it has expired',
};

export interface CallOptions extends Omit<PublishOptions, 'id' | 'nx' | 'outcome'> {
  /** How long to wait for the result, including `delay` and all retries: 30 s by default, or Infinity. */
  timeout?: number;
  /** The consumer group whose result is awaited. The default is `workers`. */
  group?: string;
}

/**
 * A call has no result. `code` says why:
 *
 * - `DEAD`: the message has become a dead letter.
 * - `FAILED`: the handler failed after its commit, so the message is not delivered again.
 * - `BADRESULT`: the handler succeeded, but its result is too large or has no JSON form.
 * - `CANCELLED`: the job of a task was cancelled, purged or skipped, or has expired.
 * - `NORESULT`: that has happened to another message, or no result is stored.
 */
export class JobError extends SynaxisError {
  /** This is empty if the call timed out before its publish was confirmed. */
  readonly messageId: string;
  readonly reason: string;
  /** The handler's stack trace, if there is one. */
  readonly trace: string;

  /** @internal */
  constructor(code: string, messageId: string, { reason, trace }: FailureText) {
    super(`the job${messageId && ` ${messageId}`} has no result: ${reason}${trace && `\n${trace}`}`, code);
    this.messageId = messageId;
    this.reason = reason;
    this.trace = trace;
  }
}

/** A call has timed out. Its job is not cancelled, and may still run. */
export class JobTimeoutError extends JobError {}

const timeoutError = (id: string, timeout: number): Error =>
  new JobTimeoutError('TIMEOUT', id, parseFailure(`it has not ended within ${timeout} ms`));

/**
 * Returns the result in the description of a message that has ended, or throws a JobError.
 * @internal
 */
export function resultOf({ json }: Cluster, description: Fields): unknown {
  const { id, state, reason, trace } = asMessageState(description);
  const fail = (code: string, text: string): JobError => new JobError(code, id, parseFailure(text));
  if (state === 'dead' || state === 'discarded') {
    throw new JobError('DEAD', id, { reason: reason || 'it has used up its deliveries', trace });
  }
  if (!description.result) throw fail('NORESULT', NO_RESULT[state] ?? `it was ${state}`);
  const [result, type] = [asBytes(description.result), String(description.result_type)];
  if (type === 'invalid' || type === 'error') throw fail(type === 'error' ? 'FAILED' : 'BADRESULT', asText(result));
  try {
    return type === 'json' ? json.read('result', asText(result)) : result;
  } catch (error) {
    throw fail('BADRESULT', describe(error));
  }
}

/**
 * Waits until a message has ended, and returns what `read` makes of its description. The timeout covers both.
 * @internal
 */
export async function readEnd<T>(
  cluster: Cluster, topic: string, id: string, options: WaitOptions,
  read: (description: Fields, signal: AbortSignal) => T | Promise<T>,
): Promise<T> {
  checkOptions(options, 'timeout');
  const { timeout = Infinity } = options;
  const limit = timeout === Infinity ? timeout : duration('timeout', timeout);
  const [deadline, late, lane] = [now() + limit, (): Error => timeoutError(id, timeout), 'topics' as const];
  const wait = (signal: AbortSignal): Promise<Reply> => waitForEnd(cluster, topic, id, signal);
  return withTimeout(Math.max(limit, REPLY_TIME), options.signal, late, async (signal) => {
    if (limit >= REPLY_TIME) return read(asFields(await wait(signal)), signal);
    const reply = await request(cluster, 'read', ['QUEUE.DESCRIBE', topic, id], { lane, signal }).catch(ignore);
    const hasEnded = reply && !UNFINISHED.includes(asText(asFields(reply).state));
    return read(asFields(hasEnded ? reply : await withTimeout(deadline - now(), signal, late, wait)), signal);
  });
}

const probesOfCluster = new WeakMap<Cluster, Map<string, Promise<unknown>>>();

/** Rejects if the cluster is too old or a permission is missing, so that no job runs whose result cannot be read. */
function probe(cluster: Cluster, topic: string): Promise<unknown> {
  const probes = probesOfCluster.get(cluster) ?? new Map<string, Promise<unknown>>();
  let answer = probes.get(topic);
  if (!answer) {
    if (probes.size === PROBED_TOPICS_MAX) probes.clear();
    answer = request(cluster, 'read', ['QUEUE.WAIT', 1, topic, `${topic}:0:0`], { lane: 'exclusive' });
    answer.catch(() => probes.delete(topic));
    probesOfCluster.set(cluster, probes.set(topic, answer));
  }
  return answer;
}

/** @internal */
export async function call(cluster: Cluster, topic: string, payload: Value, options: CallOptions): Promise<unknown> {
  checkOptions(options, 'timeout', 'group', 'key', 'priority', 'delay', 'headers', 'fence', 'unique', 'batch', 'after');
  const { timeout = DEFAULT_TIMEOUT, group = DEFAULT_GROUP, ...rest } = options;
  if (timeout !== Infinity) duration('timeout', timeout, 1);
  const asked = { group: nonEmpty('group', group), outcome: Math.min(Math.max(timeout, OUTCOME_MIN), OUTCOME_MAX) };
  let id = '';
  return withTimeout(timeout, options.signal, () => timeoutError(id, timeout), async (signal) => {
    await watch(probe(cluster, topic), [signal]);
    id = await publish(cluster, topic, payload, { ...rest, ...asked, signal });
    return resultOf(cluster, asFields(await waitForEnd(cluster, topic, id, signal)));
  });
}
