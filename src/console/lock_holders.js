/** Tracks recent lock grants from protocol events. The protocol diagram shows each at the leader that granted it. */
import { textOf } from './format.js';

const KEPT = 20;

/**
 * The holder of each lock, in order of grant with the newest last. A shared lock has only its latest holder.
 * @type {Map<string, {node: string, owner: string}>}
 */
const held = new Map();

/**
 * Updates the tracked holders from a lock event.
 * @param {import('./types').ProtocolEvent} event
 */
export function noteHolder({ node, what, resource, owner }) {
  const lock = textOf(resource);
  if (what === 'granted' || what === 'handed_over') {
    held.delete(lock);
    held.set(lock, { node, owner: textOf(owner) });
  } else if ((what === 'released' || what === 'expired' || what === 'forced') && held.get(lock)?.owner === textOf(owner)) {
    held.delete(lock);
  }
  if (held.size > KEPT) {
    held.delete([...held.keys()][0]);
  }
}

/**
 * Returns up to `most` of the locks that a node granted most recently and that are still held.
 * @param {string} node
 * @param {number} most
 */
export const heldAt = (node, most) => (most > 0 ? [...held].filter(([, at]) => at.node === node).slice(-most).map(([lock, { owner }]) => ({ lock, owner })) : []);
