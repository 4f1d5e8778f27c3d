/** Converts stored keys, values and messages, which may be binary or very long, for display and for requests. */
import { h } from './dom.js';
import { bytes, count, shorten, visible, visibleLines } from './format.js';

/**
 * A string as the HTTP API returns it. `length` is present if `data` is only the beginning of a longer string.
 * @typedef {string | {encoding: 'base64', data: string, length?: number}} Stored
 */

/**
 * A string that is ready for display. `size` is its whole length, of which `text` covers `shown` bytes.
 * @typedef {{text: string, binary: boolean, shown: number, size: number}} Value
 */

/** The number of bytes of one element or message that are shown. */
export const SHOWN_BYTES = 16 * 1024;

const PREVIEW_LETTERS = 120;
const encoder = new TextEncoder();

/** @param {Stored} stored */
export const bytesOf = (stored) => (typeof stored === 'string' ? encoder.encode(stored) : Uint8Array.from(atob(stored.data), (letter) => letter.charCodeAt(0)));

/**
 * Returns a string as an argument for POST /read. It is always base64, because a request's JSON may not contain NUL.
 * @param {Stored} stored
 * @returns {Stored}
 */
export const asArgument = (stored) => (typeof stored === 'string' ? { encoding: 'base64', data: btoa(Array.from(encoder.encode(stored), (byte) => String.fromCharCode(byte)).join('')) } : stored);

/**
 * Returns a byte as redis-cli prints it.
 * @param {number} byte
 */
function escaped(byte) {
  if (byte === 0x5c) {
    return '\\\\';
  }
  return byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`;
}

/**
 * Decodes the first bytes of a string of `size` bytes. If more bytes follow, an incomplete last character is left out
 * rather than taken as a sign of binary data.
 * @param {Uint8Array} data
 * @param {number} size
 * @returns {Value}
 */
export function decode(data, size) {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(data, { stream: data.length < size });
    if (!text.includes('\0')) {
      return { text, binary: false, shown: encoder.encode(text).length, size };
    }
  } catch {
    // The bytes are not UTF-8, so they are shown with escapes.
  }
  return { text: Array.from(data, escaped).join(''), binary: true, shown: data.length, size };
}

/**
 * Prepares up to SHOWN_BYTES of a string for display.
 * @param {Stored} stored
 */
export function valueOf(stored) {
  const data = bytesOf(stored);
  return decode(data.subarray(0, SHOWN_BYTES), (typeof stored !== 'string' && stored.length) || data.length);
}

/** @param {Value} value */
const binaryTag = ({ binary }) => binary && h('span', { class: 'tag' }, 'binary');

/**
 * Renders a value on one line, without its middle if it is long.
 * @param {Value} value
 */
export const shortValue = (value) => (value.size === 0 ? h('small', null, '(empty)') : [binaryTag(value), h('bdi', { class: 'name' }, shorten(value.text, PREVIEW_LETTERS))]);

/**
 * Renders a value in full, in a box that scrolls.
 * @param {Value} value
 */
export const valueBox = (value) => h('pre', { class: 'value', tabindex: 0 }, visibleLines(value.text));

/**
 * Renders a value in a table cell. A long one is collapsed, and says how much of it is shown.
 * @param {Value} value
 */
export function valueCell(value) {
  if (value.text.length <= PREVIEW_LETTERS) {
    return value.size === 0 ? shortValue(value) : [binaryTag(value), h('bdi', { class: 'name' }, visibleLines(value.text))];
  }
  const preview = visible([...value.text.slice(0, PREVIEW_LETTERS + 1)].slice(0, -1).join('').replace(/\s*[\n\t]\s*/g, ' '));
  return h(
    'details',
    null,
    h('summary', null, binaryTag(value), h('bdi', { class: 'name' }, `${preview}…`), ' ', h('span', { class: 'tag' }, bytes(value.size))),
    valueBox(value),
    value.shown < value.size && h('p', { class: 'hint' }, `These are the first ${count(value.shown)} of ${count(value.size)} bytes.`),
  );
}

/**
 * Fields with their values, such as those of a stream entry. `more` counts the fields that are not shown.
 * @typedef {{pairs: [Value, Value][], more: number}} Fields
 */

const SHOWN_FIELDS = 50;

/**
 * Prepares a list of alternating fields and values for display.
 * @param {Stored[]} flat
 * @returns {Fields}
 */
export function fieldsOf(flat) {
  const shown = Math.min(flat.length / 2, SHOWN_FIELDS);
  return { pairs: Array.from({ length: shown }, (_, at) => [valueOf(flat[2 * at]), valueOf(flat[2 * at + 1])]), more: flat.length / 2 - shown };
}

/** @param {Fields} fields */
export const fieldList = ({ pairs, more }) => [
  pairs.length > 0 && h('dl', { class: 'pairs' }, pairs.map(([field, value]) => h('div', null, h('dt', null, valueCell(field)), h('dd', null, valueCell(value))))),
  more > 0 && h('p', { class: 'hint' }, `${count(more)} more fields are not shown.`),
];
