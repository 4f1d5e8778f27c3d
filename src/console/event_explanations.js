/** Explains protocol events to the user: the guarantee that each event provides, and how it is achieved. */

/** @typedef {import('./types').ProtocolEvent} ProtocolEvent */

/**
 * The explanations, by the event's `kind` and `what`.
 * @type {Record<string, Record<string, string>>}
 */
const EXPLANATIONS = {
  election: {
    candidate: 'Its election timeout expired without a message from a leader, so it requests votes. It needs a majority.',
    leader: 'A majority voted for it. Each node votes once per term, so the group has no other leader in this term.',
    stepped_down: 'It has seen a newer term, or lost contact with the majority. It no longer serves as the leader of this group.',
    view_change: 'The primary made no progress, or sent conflicting messages. The next replica becomes the primary.',
  },
  lock: {
    granted: 'The grant is on a majority of disks before the client gets its reply, so the lock survives the failure of a node.',
    handed_over: 'The longest waiter is next. Its fencing token exceeds all earlier ones, so storage can reject writes from a previous holder.',
    released: 'The next waiter, if there is one, acquires it in the same step.',
    expired: 'It was not renewed in time, so its holder may have crashed. Late writes can be rejected by their stale fencing token.',
    forced: 'An operator released it. The log records who, and why.',
    waits: 'Waiters are served in the order of their arrival.',
    deadlock: 'The owners would have waited for each other forever. The request that would have closed the cycle is refused immediately.',
  },
  queue: {
    published: 'The message is on a majority of disks before the publisher gets its reply.',
    delivered: 'It is in flight, and will be redelivered unless it is acknowledged within the visibility timeout.',
    redelivered: 'It was not acknowledged in time, or a consumer rejected it.',
    acked: 'The consumer group has processed it, and will not receive it again.',
    nacked: 'The consumer could not process it. It will be redelivered after a backoff.',
    dead: 'It failed too often, or permanently. It is kept as a dead letter with its reason, and can be redriven.',
  },
};

/**
 * Explains the state change of a cached copy.
 * @param {ProtocolEvent} event
 */
function ofLine({ from = 'I', to = 'I', bus, why }) {
  if (to === 'I') {
    return why === 'written elsewhere' ? 'All other copies are invalidated before the write is acknowledged, so no node can serve the old value afterwards.' : 'The value remains in the replicated store, from which the next read fetches it.';
  }
  if (bus === 'Flush') {
    return 'The new value is now in the replicated store, so it survives the failure of this node.';
  }
  if (to === 'M') {
    return bus ? 'It requests exclusive ownership from the leader, which first invalidates all other copies.' : 'No other node has a copy, so no invalidation is needed.';
  }
  return from === 'I' ? 'It had no copy, and fetched one from the leader. It now serves reads of this key locally.' : 'It keeps its copy, but needs exclusive ownership before it can write again.';
}

/**
 * Returns the explanation of an event, or '' if there is none.
 * @param {ProtocolEvent} event
 */
export const explanationOf = (event) => (event.kind === 'line' ? ofLine(event) : (EXPLANATIONS[event.kind][event.what ?? ''] ?? ''));
