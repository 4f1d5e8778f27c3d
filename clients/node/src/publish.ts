/** Publishes messages, each with an ID by which the server recognises a retry. */
import { type Abortable, checkArray, checkOptions, duration, integer, nonEmpty } from './arguments';
import type { Cluster } from './cluster';
import { isTransient, RefusedError, SynaxisError, UnknownOutcomeError } from './errors';
import { fenceOption, type Lock } from './lock';
import {
  type Argument, asList, asText, checked, type Command, encode, field, option, randomId, type Reply, type Value,
} from './protocol';
import { exchange, type Link, onlyReply } from './request';
import { DAY } from './time';

export const PRIORITY_MAX = 3;
export const OUTCOME_MAX = 365 * DAY;
export const PAYLOAD_BYTES_MAX = 1 << 20;
const BATCH_PAYLOADS_MAX = 1000;
const BATCH_ID_BYTES_MAX = 100;
const BATCH_BYTES_MAX = 512 << 10;

/** The names of the writers that have no command under way (docs/internals/queue.md, "Deduplication"). */
const idleWriters: string[] = [];

export interface PublishOptions extends Abortable {
  /** Messages with the same key go to one partition. */
  key?: string;
  /** A call with the same ID within two minutes adds nothing, unless the message was removed, as by cancel(). */
  id?: string;
  /** If another call has used `id`, this one fails with the code DUPLICATE. */
  nx?: boolean;
  /** From 0, the default, to 3. Higher priorities are delivered first. */
  priority?: number;
  /** The message is not delivered before this time has passed. */
  delay?: number;
  /** The handler receives these with the payload. */
  headers?: Readonly<Record<string, string>>;
  /** The message is refused with LockLostError if this lock is lost. */
  fence?: Lock;
  /** The queue keeps how the message has ended, and its result, for this long. */
  outcome?: number;
  /** The consumer group whose end counts for `outcome` and `batch`. By default, it is the first that finishes. */
  group?: string;
  /** While a message with this value awaits its first delivery, the call returns that one's ID, or fails with `nx`. */
  unique?: string;
  /** The message is a member of this batch. */
  batch?: string;
  /** Opens a batch, and holds the message back until that many members have ended. Publish it before them. */
  after?: { batch: string; count: number };
}

/** Returns the arguments for the options that concern a message's end. */
function outcomeArguments({ outcome, group, unique, batch, after }: PublishOptions): Command {
  return [
    ...(outcome === undefined ? [] : ['OUTCOME', duration('outcome', outcome, 1, OUTCOME_MAX)]),
    ...option('GROUP', group), ...option('UNIQUE', unique), ...option('BATCH', batch),
    ...(after ? ['AFTER', nonEmpty('after.batch', after.batch), integer('after.count', after.count)] : []),
  ];
}

/** Returns the ID in the reply to QUEUE.PUBLISH. */
export function idOf(reply: Reply, { unique, nx }: PublishOptions): string {
  if (unique === undefined) return asText(reply);
  const id = asText(field(reply, 'id'));
  if (!nx || field(reply, 'stored') === 1) return id;
  throw new RefusedError(`DUPLICATE the message ${id} is waiting as '${unique}'`, 'DUPLICATE');
}

/** Returns the ID, and the arguments for the other options. */
function parseOptions(options: PublishOptions): { id: string | undefined; rest: Command } {
  checkOptions(options, 'key', 'id', 'nx', 'priority', 'delay', 'headers', 'fence', 'outcome', 'group', 'unique',
    'batch', 'after');
  if (options.nx && !(options.id ?? options.unique)) throw new TypeError('nx needs id or unique');
  const { id, priority = 0, delay = 0, headers = {} } = options;
  const rest = [
    ...(options.nx && options.id ? ['NX', 'NONCE', randomId()] : []), // The nonce identifies this call's own retries.
    ...option('KEY', options.key),
    ...option('PRIORITY', integer('priority', priority, 0, PRIORITY_MAX) || undefined),
    ...option('DELAY', duration('delay', delay) || undefined),
    ...Object.entries(headers).flatMap((header) => ['HEADER', ...header]),
    ...fenceOption(options.fence),
    ...outcomeArguments(options),
  ];
  return { id: id === undefined ? id : nonEmpty('id', id), rest };
}

/** Sends a publish with an IDEM id, which makes the server forget that of the writer's previous command. */
async function sendOnce<T>(
  cluster: Cluster, head: Command, rest: Command, { signal }: Abortable,
  send: (link: Link, command: Argument[]) => Promise<T>,
): Promise<T> {
  const writer = idleWriters.pop() ?? randomId();
  const command = [...head, 'IDEM', `~${randomId()}~${writer}`, ...rest].map(encode);
  let attempts = 0;
  const result = await exchange(cluster, 'idempotent', command, { signal }, (link) => {
    attempts++;
    return send(link, command);
  });
  if (attempts === 1) idleWriters.push(writer); // Otherwise an abandoned attempt may still arrive.
  return result;
}

const sendOne = (link: Link, command: Argument[]): Promise<Reply> => link.send([command]).then(onlyReply);

export async function publish(
  cluster: Cluster, topic: string, payload: Value, options: PublishOptions,
): Promise<string> {
  const { id, rest } = parseOptions(options);
  const head = ['QUEUE.PUBLISH', topic, cluster.json.payload(payload)];
  return idOf(await sendOnce(cluster, head, [...option('ID', id), ...rest], options, sendOne), options);
}

/** Returns a publish for a pipeline or a transaction. It needs no `idem` if a receipt keeps it from being repeated. */
export function publishCommand(topic: string, payload: Value, options: PublishOptions, idem?: string): Command {
  const { id, rest } = parseOptions(options);
  return ['QUEUE.PUBLISH', topic, payload, ...option('IDEM', idem), ...option('ID', id), ...rest];
}

/** Yields the items of each request. All libraries split a batch of payloads alike, so any of them can repeat it. */
export function* split<T>(
  items: T[], sizeOf: (item: T) => number, itemsMax = BATCH_PAYLOADS_MAX, bytesMax = BATCH_BYTES_MAX,
): Generator<T[]> {
  let part: T[] = [];
  let bytes = 0;
  for (const item of items) {
    const size = sizeOf(item);
    if (part.length === itemsMax || (part.length > 0 && bytes + size > bytesMax)) {
      yield part;
      part = [];
      bytes = 0;
    }
    part.push(item);
    bytes += size;
  }
  if (part.length > 0) yield part;
}

/** Throws the most lasting error among the results of several publishes, of which others may have succeeded. */
export function checkResults(link: Link, results: Reply[]): void {
  const errors = results.filter((result) => result instanceof SynaxisError);
  const failure = errors.find((error) => !isTransient(error)) ?? errors[0];
  if (!failure) return;
  if (errors.length < results.length || errors.some((error) => error instanceof UnknownOutcomeError)) {
    link.notePartialEffect();
  }
  throw failure;
}

async function sendPart(link: Link, command: Argument[]): Promise<string[]> {
  const results = asList(checked((await link.send([command]))[0]));
  checkResults(link, results);
  return results.map(asText);
}

export async function publishBatch(
  cluster: Cluster, topic: string, payloads: readonly Value[], options: PublishOptions,
): Promise<string[]> {
  checkArray('payloads', payloads);
  const { id, rest } = parseOptions(options);
  if (Buffer.byteLength(id ?? '') > BATCH_ID_BYTES_MAX) {
    throw new RangeError(`id has at most ${BATCH_ID_BYTES_MAX} bytes`);
  }
  const { signal } = options;
  const encoded = Array.from(payloads, (payload) => encode(cluster.json.payload(payload)));
  if (encoded.some((payload) => Buffer.byteLength(payload) > PAYLOAD_BYTES_MAX)) {
    throw new RangeError(`a payload has at most ${PAYLOAD_BYTES_MAX} bytes`);
  }
  const ids: string[] = [];
  for (const part of split(encoded, (payload) => Buffer.byteLength(payload))) {
    const head = ['QUEUE.PUBLISHBATCH', topic, part.length, ...part];
    const tail = [...option('ID', id && `${id}/${ids.length}`), ...rest];
    try {
      ids.push(...await sendOnce(cluster, head, tail, options, sendPart));
    } catch (error) {
      if (ids.length === 0 || signal?.aborted || !(error instanceof SynaxisError)) throw error;
      throw new UnknownOutcomeError(`only ${ids.length} messages are known to be stored: ${error.message}`, error.code);
    }
  }
  return ids;
}
