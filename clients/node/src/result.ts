/** The worker's side of Queue.call(). docs/internals/libraries.md describes the format, which Python shares. */
import { types } from 'node:util';

import { describe, isTransient } from './errors';
import type { Group } from './group';
import { type Argument, asList, checked, encode } from './protocol';
import { exchange, transact } from './request';

export const REPLY_HEADER = 'synaxis-reply';
const ADDRESS = /^([0-9a-f]{32}):([0-9a-f]{16}):(.+)$/s;
const RESULT_TTL = 300_000;
const RESULT_BYTES_MAX = 1 << 20;

type Kind = 'bytes' | 'json' | 'invalid' | 'error' | 'committing' | 'nacked';

/** Returns the name of the stream in which one client receives its results for a topic. */
export const inboxKey = (topic: string, inbox: string): string => `${topic}:results:${inbox}`;

/** Returns the headers that the application has set. */
export function withoutReplyHeader(headers: Record<string, string>): Record<string, string> {
  if (!(REPLY_HEADER in headers)) return headers;
  return Object.fromEntries(Object.entries(headers).filter(([name]) => name !== REPLY_HEADER));
}

function encodeResult(result: unknown): [Kind, Argument] {
  try {
    const isBytes = types.isUint8Array(result);
    const value = isBytes ? encode(result) : (JSON.stringify(result ?? null) as string | undefined);
    if (value === undefined) throw new TypeError(`this ${typeof result} has no JSON form`);
    if (Buffer.byteLength(value) > RESULT_BYTES_MAX) {
      throw new RangeError(`a result has at most ${RESULT_BYTES_MAX} bytes`);
    }
    return [isBytes ? 'bytes' : 'json', value];
  } catch (error) {
    return ['invalid', describe(error)];
  }
}

/** The producer that waits for the result of a message. */
export class Caller {
  private constructor(private readonly group: Group, private readonly key: string, private readonly call: string) {}

  /** Returns the caller, if one waits for this consumer group. The header chooses only the digits that end the key. */
  static from(headers: Record<string, string>, group: Group): Caller | undefined {
    const [, inbox, call, name] = ADDRESS.exec(headers[REPLY_HEADER] ?? '') ?? [];
    return inbox && call && name === group.name ? new Caller(group, inboxKey(group.topic, inbox), call) : undefined;
  }

  sendResult(result: unknown): Promise<void> {
    return this.send(...encodeResult(result));
  }

  /** Stores an entry. It rejects only during an outage, because a producer must not be able to stop a worker. */
  async send(kind: Kind, value: Argument = ''): Promise<void> {
    const { key, call, group: { cluster } } = this;
    const commands = [
      ['XADD', key, '*', 'call', call, 'kind', kind, 'value', value],
      ['PEXPIRE', key, String(RESULT_TTL)],
    ];
    const options = { lane: 'exclusive', outlivesClient: true } as const;
    try {
      await exchange(cluster, 'read', [], options, async (link) =>
        asList(await transact(link, commands)).map(checked));
    } catch (error) {
      if (isTransient(error)) throw error;
      cluster.warn(`the result of a call cannot be stored in '${key}': ${describe(error)}`);
    }
  }
}
