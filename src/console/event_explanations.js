/** Explains protocol events to the user: the guarantee that each event provides, and how it is achieved. */

/** @typedef {import('./types').ProtocolEvent} ProtocolEvent */

/**
 * The explanations, by the event's `kind` and `what`.
 * @type {Record<string, Record<string, string>>}
 */
const EXPLANATIONS = {
  election: {
    candidate: 'It has heard nothing from a leader for too long, and asks the others for their votes. It needs a majority.',
    leader: 'A majority voted for it, and nobody votes twice in a term: no other node can lead this group in the same term.',
    stepped_down: 'There is a newer term, or it has lost touch with the majority. It takes no more requests for this group.',
    view_change: 'Its leader made no progress, or contradicted itself. The next in turn takes over.',
  },
  lock: {
    granted: 'A majority of nodes has it on disk before the holder hears of it: any one of them can fail, and the lock is still held.',
    handed_over: 'Who has waited longest is next. The token is larger than all before it, so storage can refuse a holder that is late.',
    released: 'Whoever waits for it gets it in the same step.',
    expired: 'Its holder may have crashed. What it still writes can be refused by its token, which is now old.',
    forced: 'Somebody took it away by hand. The log says who, and why.',
    waits: 'It stands in line, and nobody can overtake it.',
    deadlock: 'Each would have waited for the other for ever. The request that would have closed the circle is refused at once.',
  },
  queue: {
    published: 'A majority of nodes has it on disk before the publisher hears that it is accepted.',
    delivered: 'It is in flight: when no acknowledgement comes in time, another consumer gets it.',
    redelivered: 'Nobody acknowledged it in time, or a consumer gave it back: it comes again.',
    acked: 'The group is done with it.',
    nacked: 'The consumer could not handle it. It comes again, after a while.',
    dead: 'It failed too often, or for good. It waits among the dead letters, with the reason, and can be sent again.',
  },
};

/**
 * Explains the state change of a cached copy.
 * @param {ProtocolEvent} event
 */
function ofLine({ from = 'I', to = 'I', bus, why }) {
  if (to === 'I') {
    return why === 'written elsewhere' ? 'Every other copy goes before the write is acknowledged: from then on no node can answer with the old value.' : 'The value stays in memory, which is replicated: the next read fetches it from there.';
  }
  if (bus === 'Flush') {
    return 'The new value is now in memory, which is replicated: this node can fail, and the value is still there.';
  }
  if (to === 'M') {
    return bus ? 'It asks the home of the key for the right to write. All other copies have to go first.' : 'No other node has a copy, so it need not ask anybody.';
  }
  return from === 'I' ? 'It had no copy and asked the home of the key. From now on it answers reads by itself, without a message.' : 'It keeps its copy, but has to ask before it changes the value again.';
}

/**
 * Returns the explanation of an event, or '' if there is none.
 * @param {ProtocolEvent} event
 */
export const explanationOf = (event) => (event.kind === 'line' ? ofLine(event) : (EXPLANATIONS[event.kind][event.what ?? ''] ?? ''));
