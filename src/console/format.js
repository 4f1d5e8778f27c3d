/** Formats names, numbers and times for display. */
import { h, s } from './dom.js';

/**
 * Returns a user-supplied name as a string. A name that is not valid UTF-8 is returned in hexadecimal.
 * @param {import('./types').Name | null | undefined} name
 * @returns {string}
 */
export function textOf(name) {
  if (name === null || name === undefined) {
    return '';
  }
  if (typeof name === 'string') {
    return name;
  }
  const raw = atob('base64' in name ? name.base64 : name.data);
  return '0x' + [...raw].map((byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join('');
}

// Matches control characters, and invisible characters that change the text direction or separate letters.
const HIDDEN = /\p{Cc}|[\u00ad\u200b\u202a-\u202e\u2060-\u2069\ufeff]/gu;

/** @param {string} letter */
const numberOf = (letter) => `[U+${letter.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')}]`;

/**
 * Replaces invisible characters by their code points, so that different names look different and a right-to-left
 * override cannot make one name imitate another.
 * @param {string} text
 */
export const visible = (text) => text.replace(HIDDEN, numberOf);

/**
 * Replaces invisible characters as visible() does, but keeps newlines and tabs. It is used for message payloads.
 * @param {string} text
 */
export const visibleLines = (text) => text.replace(HIDDEN, (letter) => ('\n\t'.includes(letter) ? letter : numberOf(letter)));

const LONGEST = 160;

/**
 * Renders a name inside <bdi>, so that right-to-left text cannot reorder its surroundings. A very long name is
 * shortened, and its tooltip has the full text.
 * @param {import('./types').Name | null | undefined} name
 */
export function nameOf(name) {
  const text = visible(textOf(name));
  return h('bdi', { class: 'name', title: text.length > LONGEST && text }, shorten(text, LONGEST));
}

/**
 * Shortens text to `most` characters. It removes the middle, because names often share a prefix.
 * @param {string} text
 * @param {number} most
 */
export function shorten(text, most) {
  const letters = [...visible(text)];
  const tail = Math.floor((most - 1) / 2);
  return letters.length > most ? `${letters.slice(0, most - 1 - tail).join('')}…${letters.slice(letters.length - tail).join('')}` : letters.join('');
}

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

/** @param {number} value */
export const count = (value) => whole.format(value);

/** @param {number} ms */
export function duration(ms) {
  const seconds = ms / 1000;
  if (seconds < 1) {
    return `${Math.max(0, Math.round(ms))} ms`;
  }
  if (seconds < 120) {
    return `${seconds < 10 ? seconds.toFixed(1) : Math.round(seconds)} s`;
  }
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} days`;
}

/**
 * Formats a configured duration without rounding it.
 * @param {number} ms
 */
export function exactDuration(ms) {
  const [unit, size] = Object.entries({ d: 86400000, h: 3600000, min: 60000, s: 1000 }).find(([, one]) => ms >= one && ms % one === 0) ?? ['ms', 1];
  return `${count(ms / size)} ${unit}`;
}

const isoOrder = new Intl.DateTimeFormat('sv-SE', { dateStyle: 'short', timeStyle: 'medium' });

/**
 * Formats a Unix time in milliseconds as the local year, month, day and time.
 * @param {number} atMs
 */
export const dateTime = (atMs) => (Number.isNaN(new Date(atMs).getTime()) ? 'invalid date' : isoOrder.format(new Date(atMs)));

/** @param {number} value */
export function bytes(value) {
  // The next unit begins just below 1000, which would be formatted as "1K".
  const step = Math.min(4, Math.max(0, Math.floor(Math.log2(Math.max(value * 1.025, 1)) / 10)));
  return `${short.format(value / 1024 ** step)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][step]}`;
}

/** @param {number} share */
export const percent = (share) => `${(share * 100).toFixed(share > 0 && share < 0.1 ? 1 : 0)}%`;

/**
 * Formats a value in one of the Grafana units that the dashboards use.
 * @param {number} value
 * @param {string} unit
 */
export function inUnit(value, unit) {
  switch (unit) {
    case 's':
      return value === 0 ? '0' : value < 0.001 ? `${Math.round(value * 1e6)} µs` : value < 0.01 ? `${(value * 1000).toFixed(1)} ms` : duration(value * 1000);
    case 'bytes':
      return bytes(value);
    case 'Bps':
      return `${bytes(value)}/s`;
    case 'percentunit':
      return percent(value);
    case 'ops':
    case 'reqps':
      return `${short.format(value)}/s`;
    default:
      return short.format(value);
  }
}

/**
 * Formats a Unix time in milliseconds as the local time of day.
 * @param {number} atMs
 */
export const clock = (atMs) => new Date(atMs).toLocaleTimeString('en-GB');

/**
 * Formats a count followed by the singular or plural noun. The default plural appends an "s".
 * @param {number} number
 * @param {string} one
 * @param {string} [many]
 */
export const plural = (number, one, many) => `${count(number)} ${number === 1 ? one : (many ?? one + 's')}`;

/** Renders the placeholder for a value that is not known. */
export const unknown = () => h('span', { class: 'unknown' }, 'unknown');

/**
 * Renders a labelled number as an item of a <dl class="figures">. `state` is a CSS class for the number.
 * @param {string} title
 * @param {string | number | Node | undefined} value undefined if it is not known
 * @param {string} [state]
 */
export const figure = (title, value, state = '') => h('div', null, h('dt', null, title), h('dd', { class: state }, typeof value === 'number' ? count(value) : (value ?? unknown())));

/**
 * Formats a count of which a part may be missing. An incomplete count is a lower bound, and says nothing if it is zero.
 * @param {number} value
 * @param {boolean} complete
 */
export const partialCount = (value, complete) => (complete ? count(value) : value > 0 ? `at least ${count(value)}` : unknown());

/**
 * Renders a value that lacks the share of some nodes with the mark "partial". Unlike a count, it need not be too low.
 * @param {string} text
 * @param {boolean} complete
 */
export const partialValue = (text, complete) => (complete ? text : h('span', null, text, ' ', h('small', { class: 'tag warn', title: 'Some nodes did not report' }, 'partial')));

/**
 * Draws a bar whose length is `value` relative to `most`.
 * @param {number} value
 * @param {number} most
 */
export const levelBar = (value, most) =>
  s('svg', { class: 'level', viewBox: '0 0 100 6', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, s('rect', { width: 100, height: 6 }), s('rect', { class: 'full', width: most ? (value / most) * 100 : 0, height: 6 }));
