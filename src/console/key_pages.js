/** Reads one page of a key's value. There is a reader for each type of key, and none reads a whole collection. */
import { h } from './dom.js';
import { count } from './format.js';
import { PAGE_ROWS, readEach, readOne, scanPage, ttlText } from './key_reads.js';
import { fetchBody, ReadError, table } from './pager.js';
import { inPath } from './request.js';
import { asArgument, bytesOf, decode, fieldList, fieldsOf, SHOWN_BYTES, valueBox, valueCell, valueOf } from './values.js';

/** @typedef {import('./values.js').Stored} Stored */

/**
 * The page to read. `filter` is the text of the form above the value, and `from` is the `next` of the previous page, or
 * null for the first one.
 * @typedef {{db: number, key: Stored, length: number, filter: string, from: unknown, goOn: () => boolean}} PageRequest
 */

/**
 * A page of a value. `render` is null if the page has no elements, and `next` is null if it is the last page.
 * @typedef {{render: (() => import('./types').Child) | null, next: unknown}} ValuePage
 */

/**
 * Runs a command that returns up to `rows` elements. If the reply is too large, it asks for fewer.
 * @param {number} db
 * @param {number} rows
 * @param {(rows: number) => import('./key_reads.js').Command} command
 * @returns {Promise<unknown>}
 */
async function readFitting(db, rows, command) {
  try {
    return await readOne(db, command(rows));
  } catch (error) {
    if (error instanceof ReadError && error.code === 'LIMIT' && rows > 1) {
      return readFitting(db, Math.ceil(rows / 5), command);
    }
    throw error;
  }
}

/**
 * Returns the index at which a page begins. A negative number in the filter counts from the end.
 * @param {PageRequest} request
 */
function firstIndex({ from, filter, length }) {
  const typed = Math.min(Number(filter), length);
  return from !== null ? Number(from) : typed < 0 ? Math.max(0, length + typed) : typed;
}

/**
 * Returns a page that is rendered as a table.
 * @template Row
 * @param {string[]} headings
 * @param {Row[]} rows
 * @param {(row: Row, at: number) => import('./types').Child[]} cells
 * @param {unknown} next
 * @returns {ValuePage}
 */
const tablePage = (headings, rows, cells, next) => ({ render: rows.length > 0 ? () => table('Elements', headings, rows.map(cells)) : null, next });

/**
 * @param {PageRequest} request
 * @returns {Promise<ValuePage>}
 */
async function readString(request) {
  const { db, key, length } = request;
  const start = firstIndex(request);
  const end = start + SHOWN_BYTES - 1;
  // Only GET /value can read a part of a value above 1 MiB, but it cannot name the empty key.
  const data =
    key === ''
      ? bytesOf(/** @type {Stored} */ (await readOne(db, ['GETRANGE', key, start, end])))
      : /** @type {Uint8Array} */ ((await fetchBody({ method: 'GET', path: `/value?db=${db}&key=${inPath(key)}&start=${start}&end=${end}`, binary: true })).bytes);
  const value = decode(data, length - start);
  const after = start + value.shown;
  const note = `${value.binary ? 'Binary. ' : ''}Bytes ${count(start)} to ${count(after - 1)} of ${count(length)}.`;
  return { render: value.shown > 0 ? () => [valueBox(value), h('p', { class: 'hint' }, note)] : null, next: value.shown > 0 && after < length ? after : null };
}

/**
 * @param {PageRequest} request
 * @returns {Promise<ValuePage>}
 */
async function readList(request) {
  const start = firstIndex(request);
  const items = /** @type {Stored[]} */ (await readFitting(request.db, PAGE_ROWS, (rows) => ['LRANGE', asArgument(request.key), start, start + rows - 1]));
  const after = start + items.length;
  return tablePage(['Index', 'Element'], items.map(valueOf), (value, at) => [count(start + at), valueCell(value)], items.length > 0 && after < request.length ? after : null);
}

/**
 * @param {PageRequest} request
 * @returns {Promise<ValuePage>}
 */
async function readSortedSet(request) {
  const start = firstIndex(request);
  const flat = /** @type {Stored[]} */ (await readFitting(request.db, PAGE_ROWS, (rows) => ['ZRANGE', asArgument(request.key), start, start + rows - 1, 'WITHSCORES']));
  const rows = Array.from({ length: flat.length / 2 }, (_, at) => ({ member: valueOf(flat[2 * at]), score: flat[2 * at + 1] }));
  const after = start + rows.length;
  return tablePage(['Rank', 'Member', 'Score'], rows, ({ member, score }, at) => [count(start + at), valueCell(member), String(score)], rows.length > 0 && after < request.length ? after : null);
}

/**
 * Reads a page with SSCAN or HSCAN. Each item has `width` strings.
 * @param {PageRequest} request
 * @param {string} command
 * @param {number} width
 */
function scanElements({ db, key, filter, from, goOn }, command, width) {
  const match = filter ? ['MATCH', asArgument(filter)] : [];
  /** @type {(cursor: string, most: number) => Promise<[string, Stored[][]]>} */
  const step = async (cursor, most) => {
    const [after, flat] = /** @type {[string, Stored[]]} */ (await readFitting(db, filter ? most : PAGE_ROWS, (rows) => [command, asArgument(key), cursor, ...match, 'COUNT', rows]));
    return [after, Array.from({ length: flat.length / width }, (_, at) => flat.slice(at * width, (at + 1) * width))];
  };
  return scanPage(/** @type {import('./key_reads.js').Scan<Stored[]> | null} */ (from) ?? { cursor: '0', found: [] }, step, goOn);
}

/**
 * @param {PageRequest} request
 * @returns {Promise<ValuePage>}
 */
async function readSet(request) {
  const { items, next } = await scanElements(request, 'SSCAN', 1);
  return tablePage(['Member'], items.flat().map(valueOf), (member) => [valueCell(member)], next);
}

/**
 * Reads the time to live of each field. It is unknown for a field of which the page has only the beginning.
 * @param {PageRequest} request
 * @param {Stored[]} names
 */
async function readFieldExpiry({ db, key }, names) {
  const FIELDS_PER_REQUEST = 25; // That many of the longest whole names fit into the body of a request.
  const whole = names.filter((name) => typeof name === 'string' || !name.length);
  /** @type {unknown[]} */
  const ttls = [];
  for (let at = 0; at < whole.length; at += FIELDS_PER_REQUEST) {
    const some = whole.slice(at, at + FIELDS_PER_REQUEST);
    const [result] = await readEach(db, [['HPTTL', asArgument(key), 'FIELDS', some.length, ...some.map(asArgument)]]);
    ttls.push(...some.map((_, place) => (Array.isArray(result) ? result[place] : result)));
  }
  return names.map((name) => ttlText(ttls[whole.indexOf(name)]));
}

/**
 * @param {PageRequest} request
 * @returns {Promise<ValuePage>}
 */
async function readHash(request) {
  const { items, next } = await scanElements(request, 'HSCAN', 2);
  const ttls = await readFieldExpiry(request, items.map(([name]) => name));
  return tablePage(['Field', 'Value', 'TTL'], items.map((pair) => pair.map(valueOf)), (pair, at) => [...pair.map(valueCell), ttls[at]], next);
}

/**
 * @param {PageRequest} request
 * @returns {Promise<ValuePage>}
 */
async function readStream({ db, key, filter, from }) {
  /** @type {(end: string, most: number) => Promise<[string, Stored[] | null][]>} */
  const before = async (end, most) => /** @type {[string, Stored[] | null][]} */ (await readFitting(db, most, (rows) => ['XREVRANGE', asArgument(key), end, '-', 'COUNT', rows]));
  const entries = await before(String(from ?? (filter || '+')), PAGE_ROWS);
  // A page of large entries may be short although more follow, so only a further read shows whether it is the last.
  const last = entries.at(-1);
  const next = last ? ((await before(`(${last[0]}`, 1))[0]?.[0] ?? null) : null;
  const rows = entries.map(([id, flat]) => ({ id, fields: fieldsOf(flat ?? []) }));
  return tablePage(['ID, newest first', 'Fields'], rows, ({ id, fields }) => [h('code', null, id), fieldList(fields)], next);
}

const INDEX = { pattern: '-?[0-9]{1,15}', placeholder: '0, or -50 from the end', title: 'A whole number' };
const PATTERN = { placeholder: '*' };

/**
 * For each type: the command that returns its length, what that counts, the field above its value, and its reader.
 * @type {Record<string, {length: string, unit: string, filter: [string, import('./types').Attributes], read: (request: PageRequest) => Promise<ValuePage>}>}
 */
export const KEY_TYPES = {
  string: { length: 'STRLEN', unit: 'bytes', filter: ['Start at byte', INDEX], read: readString },
  list: { length: 'LLEN', unit: 'elements', filter: ['Start at index', INDEX], read: readList },
  set: { length: 'SCARD', unit: 'members', filter: ['Member pattern', PATTERN], read: readSet },
  zset: { length: 'ZCARD', unit: 'members', filter: ['Start at rank', INDEX], read: readSortedSet },
  hash: { length: 'HLEN', unit: 'fields', filter: ['Field pattern', PATTERN], read: readHash },
  stream: { length: 'XLEN', unit: 'entries', filter: ['Start at ID', { pattern: '[0-9]+(-[0-9]+)?', placeholder: 'the newest', title: 'An ID such as 1700000000000-0' }], read: readStream },
};
