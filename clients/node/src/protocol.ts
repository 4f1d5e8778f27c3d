/** The arguments of commands, and the forms of their replies. */
import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { basename } from 'node:path';
import { types } from 'node:util';

import { checkArray, nonEmpty } from './arguments';
import { SynaxisError } from './errors';
import type { Json } from './json';

/** Binary data: an ArrayBuffer, a SharedArrayBuffer, a DataView or any typed array, including a Buffer. */
export type Bytes = ArrayBufferLike | ArrayBufferView;
/**
 * A value, a payload or an argument. `{ json: value }` stands for the JSON text of the value. Bytes are not copied, so
 * they must not change until the call has ended.
 */
export type Value = string | number | bigint | Bytes | { json: unknown };
/** The name of a command, and its arguments. */
export type Command = readonly Value[];
/** A RESP2 reply. Only an integer beyond 2^53 is a bigint, and only an element of an array can be an error. */
export type Reply = Buffer | number | bigint | null | SynaxisError | Reply[];
export type Argument = string | Buffer;
export type Fields = Partial<Record<string, Reply>>;

const HOST = hostname().slice(0, 63);
const ARGUMENT_BYTES_MAX = 512 << 20;
// These commands would affect the later users of a pooled connection.
const STATEFUL_COMMANDS = new Set([
  'AUTH', 'HELLO', 'SELECT', 'RESET', 'QUIT', 'MULTI', 'EXEC', 'DISCARD', 'WATCH', 'MONITOR', 'SUBSCRIBE', 'PSUBSCRIBE',
  'SSUBSCRIBE', 'UNSUBSCRIBE', 'PUNSUBSCRIBE', 'SUNSUBSCRIBE', 'LOCK.WATCH', 'LOCK.UNWATCH', 'CLIENT REPLY',
  'CLIENT TRACKING',
]);

export const isBytes = (value: unknown): value is Bytes => ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);

/** Returns what the server receives for a value. */
export function encode(value: Value): Argument {
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || typeof value === 'bigint') return String(value);
  if (isBytes(value)) {
    if (value.byteLength > ARGUMENT_BYTES_MAX) throw new RangeError(`a value has at most ${ARGUMENT_BYTES_MAX} bytes`);
    if (!ArrayBuffer.isView(value)) return Buffer.from(value);
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  }
  const json = value && Object.keys(value).length === 1 && JSON.stringify(value.json);
  if (!json) throw new TypeError('expected a string, a number, binary data, or { json: value } with no other member');
  return json;
}

/** Encodes a command that the application has composed, and refuses one that would change its connection. */
export function applicationCommand(command: Command, json: Json): Argument[] {
  checkArray('a command', command);
  // ioredis rewrites the replies of some commands whose names are in lower case.
  const words = nonEmpty('the name of a command', command[0]).trim().toUpperCase().split(/\s+/);
  const isPublish = words[0]?.startsWith('QUEUE.PUBLISH');
  const encoded = [...words, ...command.slice(1)].map((value) => encode(isPublish ? json.payload(value) : value));
  const name = words[0] === 'CLIENT' ? encoded.slice(0, 2).join(' ').toUpperCase() : String(words[0]);
  if (STATEFUL_COMMANDS.has(name)) throw new TypeError(`${name} would change a shared connection: use ioredis for it`);
  return encoded;
}

/** Returns the arguments for an option of a command, or none if it has no value. */
export function option(name: string, value: Value | undefined): Command {
  return value === undefined ? [] : [name, value];
}

/** Returns a reply, or throws it if it is an error. */
export function checked(reply: Reply | undefined): Reply {
  if (reply instanceof SynaxisError) throw reply;
  return reply ?? null;
}

function unexpected(wanted: string): never {
  throw new SynaxisError(`the server's reply lacks ${wanted}`);
}

export const asBytes = (reply?: Reply): Buffer => (Buffer.isBuffer(reply) ? reply : unexpected('a string'));
export const asText = (reply?: Reply): string => asBytes(reply).toString();
export const asNumber = (reply?: Reply): number => (typeof reply === 'number' ? reply : unexpected('a number'));
export const asList = (reply?: Reply): Reply[] => (Array.isArray(reply) ? reply : unexpected('an array'));

/** Returns a map that RESP2 has sent as alternating names and values. */
export function asFields(reply?: Reply): Fields {
  const list = asList(reply);
  const fields = Object.create(null) as Fields;
  for (let i = 0; i < list.length; i += 2) fields[asText(list[i])] = list[i + 1];
  return fields;
}

/** Returns one value of such a map. Unlike asFields(), it decodes no names, so `name` must be ASCII. */
export function field(reply: Reply, name: string): Reply | undefined {
  const list = asList(reply);
  for (let i = 0; i < list.length; i += 2) {
    const bytes = asBytes(list[i]);
    if (bytes.length !== name.length) continue;
    let same = 0;
    while (same < name.length && bytes[same] === name.charCodeAt(same)) same++;
    if (same === name.length) return list[i + 1];
  }
  return undefined;
}

const ID_BYTES = 8;
const IDS_PER_REFILL = 512;
let randomDigits = '';

/** Returns an ID by which the server recognises a repeated request. */
export function randomId(): string {
  randomDigits = randomDigits.slice(2 * ID_BYTES) || randomBytes(IDS_PER_REFILL * ID_BYTES).toString('hex');
  return randomDigits.slice(0, 2 * ID_BYTES);
}

/** Returns a new name for an owner or a consumer, which shows an operator the host and the process. */
export function uniqueName(prefix = ''): string {
  return `node:${prefix}${HOST}/${process.pid}/${randomId()}`;
}

/** Returns a new name for a consumer, which also shows the client's name, or else that of the program. */
export function consumerName(clientName: string | undefined): string {
  const program = String(clientName || basename(process.argv[1] ?? process.argv0));
  return uniqueName(`${program.replace(/[^\w.-]/g, '_').slice(0, 24)}@`);
}

/** Returns the headers of a message. */
export function asHeaders(reply: Reply | undefined): Record<string, string> {
  if (asList(reply).length === 0) return {};
  return Object.fromEntries(Object.entries(asFields(reply)).map(([name, value]) => [name, asText(value)]));
}
