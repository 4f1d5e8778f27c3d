/**
 * Tracks the MESI state of the most recently used keys on each node, as far as protocol events reveal it. The protocol
 * diagram has room for only a few keys.
 */
import { textOf } from './format.js';

/** The number of keys that are tracked. */
export const ROWS = 4;
const UNKNOWN = '?'; // the node may have a copy from before the page was opened

/**
 * The tracked keys. A key keeps its row until it is the least recently used one and a new key replaces it.
 * @type {{key: string, states: Map<string, string>, touched: number}[]}
 */
let rows = [];
let touches = 0;

/** Discards all tracked states. Call this when events were lost, because the states may then be wrong. */
export function forgetCopies() {
  rows = [];
}

/**
 * Records the state change of a cached copy. `others` names the other nodes that are up.
 * @param {import('./types').ProtocolEvent} event
 * @param {string[]} others
 */
export function noteCopy({ key, node, to = 'I' }, others) {
  const name = textOf(key);
  let row = rows.find((one) => one.key === name);
  if (!row) {
    row = { key: name, states: new Map(), touched: 0 };
    const oldest = rows.reduce((least, { touched }, place) => (touched < rows[least].touched ? place : least), 0);
    rows.splice(rows.length < ROWS ? rows.length : oldest, 1, row);
  }
  touches += 1;
  row.touched = touches;
  row.states.set(node, to);
  if (to === 'M' || to === 'E') {
    others.forEach((other) => row.states.set(other, 'I')); // M and E imply that no other node has a copy
  }
}

/**
 * Returns the tracked keys, each with its state on this node.
 * @param {string} node
 */
export const copiesOf = (node) => rows.map(({ key, states }) => ({ key, state: states.get(node) ?? UNKNOWN }));

/**
 * Returns the row of a key, or -1 if the key is not tracked.
 * @param {string} key
 */
export const rowOf = (key) => rows.findIndex((row) => row.key === key);
