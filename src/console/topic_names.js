/**
 * Converts the stored name of a topic, such as {db#3}mail, into links, requests and the name of its schedules' store.
 * Names may be binary, so they are taken apart as byte strings, which have one character for each byte.
 */
import { fetchBody } from './pager.js';
import { inPath } from './request.js';
import { bytesOf, decode } from './values.js';

/** @typedef {import('./types').Name} Name */

const HASH_TAG = /^[^{]*\{[^}]+\}/;

/** @param {Name} name */
export const toBytes = (name) => (typeof name === 'string' ? String.fromCharCode(...bytesOf(name)) : atob('base64' in name ? name.base64 : name.data));

/**
 * @param {string} bytes
 * @returns {Name}
 */
function fromBytes(bytes) {
  const encoded = /** @type {const} */ ({ encoding: 'base64', data: btoa(bytes) });
  const { text, binary } = decode(bytesOf(encoded), bytes.length);
  return binary ? encoded : text;
}

/** @param {Name} stored */
function split(stored) {
  const [, prefix = '', db = '0', bytes] = /** @type {string[]} */ (/^(\{db#([1-9]|1[0-5])\})?(.*)$/s.exec(toBytes(stored)));
  return { prefix, db, bytes };
}

/** @type {(db: number, name: Name) => Name} Returns the stored form of a name in a database. */
export const inDatabase = (db, name) => (db ? fromBytes(`{db#${db}}${toBytes(name)}`) : name);

/** @type {(stored: Name) => {db: string, name: Name}} Returns the database of a stored name, and the name in there. */
export const withoutPrefix = (stored) => ({ db: split(stored).db, name: fromBytes(split(stored).bytes) });

/** @type {(id: string) => string} Returns the topic in a message ID, or '' for any other text. */
export const topicOfId = (id) => /^(.+):\d+:\d+$/s.exec(id)?.[1] ?? '';

/** @type {(stored: Name, id?: Name) => string} Returns the URL fragment of a topic's page, or of one of its messages. */
export const topicLink = (stored, id) => `#queues/${inPath(stored).split('&')[0]}${id ? `/${toBytes(id).split(':').slice(-2).join(':')}` : ''}`;

/** Returns the topic and the ID of the message that the URL names. Either may be undefined. */
export function linked() {
  const [, encoded, place] = /^#queues\/(.+?)(?:\/(\d+:\d+))?$/.exec(location.hash) ?? [];
  const topic = encoded ? fromBytes(encoded.replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)))) : undefined;
  return { topic, id: topic && place ? fromBytes(`${split(topic).bytes}:${place}`) : undefined };
}

/**
 * Builds a request about a topic. It selects the topic's database, because users' patterns do not match stored names.
 * @param {import('./types').Request['method']} method
 * @param {string} path
 * @param {Name} stored
 * @param {Record<string, unknown>} [fields] the body of a POST, or else names for the query; undefined ones are left out
 * @returns {import('./types').Request}
 */
export function topicRequest(method, path, stored, fields = {}) {
  const { db, bytes } = split(stored);
  const body = { topic: fromBytes(bytes), ...fields };
  if (method === 'POST') {
    return { method, path: `${path}?db=${db}`, body };
  }
  return { method, path: `${path}?db=${db}${Object.entries(body).map(([name, value]) => (value === undefined ? '' : `&${name}=${inPath(value)}`)).join('')}` };
}

/** @type {(path: string, stored: Name, query?: Record<string, Name | undefined>) => Promise<Record<string, unknown>>} */
export const readTopic = (path, stored, query) => fetchBody(topicRequest('GET', path, stored, query));

/**
 * Returns the hash slot of a name without a hash tag, which is its CRC-16 modulo 16,384.
 * @param {string} bytes
 */
function slotOf(bytes) {
  let crc = 0;
  for (let bit = 0; bit < 8 * bytes.length; bit += 1) {
    crc = (crc << 1) ^ (((crc >> 15) ^ (bytes.charCodeAt(bit >> 3) >> (7 - (bit & 7)))) & 1 ? 0x1021 : 0);
  }
  return crc & 16383;
}

/**
 * Returns the topic that stores a topic's schedules (docs/internals/schedules.md).
 * @param {Name} stored
 */
export function scheduleStore(stored) {
  const { prefix, bytes } = split(stored);
  let suffix = /[{}]/.test(bytes) ? '' : `{${bytes}}`;
  if (!suffix && !HASH_TAG.test(bytes)) {
    for (let number = 0, slot = slotOf(bytes); slotOf(`${bytes}:schedules${suffix}`) !== slot; number += 1) {
      suffix = String(number);
    }
  }
  return fromBytes(`${prefix}${bytes}:schedules${suffix}`);
}

/**
 * Returns the topic whose schedules are stored under this name, or null for any other name.
 * @param {Name} stored
 */
export function ownerOf(stored) {
  const { prefix, bytes } = split(stored);
  const match = /^(.+):schedules\{\1\}$/s.exec(bytes) ?? /^(?=.*[{}])(.+):schedules\d*$/s.exec(bytes);
  return match && fromBytes(prefix + match[1]);
}
