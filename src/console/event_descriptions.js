/** Describes protocol events: a sentence for the event list, and the sender, receivers and label for the diagram. */
import { h } from './dom.js';
import { count, nameOf, shorten, textOf } from './format.js';

/** @typedef {import('./types').ProtocolEvent} ProtocolEvent */

/**
 * The description of an event. The node `from` sends a message to each node in `to`. If `to` is empty, the event is
 * local to `from`.
 * @typedef {{text: import('./types').Child[], from: string, to: string[], label: string, tag: string}} EventDescription
 */

/** The MESI states, in order of increasing rights. */
const RANK = 'ISEM';
const WHY = /** @type {Record<string, string>} */ ({
  evicted: 'evicted',
  lease: 'lease expired',
  interval: 'periodic flush',
  'memory has a newer value': 'the store has a newer value',
});

/**
 * Returns the verb that describes a transition between two MESI states.
 * @param {string} from
 * @param {string} to
 */
function verbOf(from, to) {
  if (to === 'M') {
    return 'writes';
  }
  if (from === 'I') {
    return 'reads';
  }
  return to === 'I' ? 'invalidates' : from === 'M' && to === 'E' ? 'writes back' : 'shares';
}

/**
 * Describes the state change of a cached copy. A node that gains rights or flushes a value sends a message to the key's
 * home (its group's leader). A node that loses rights has received a message from the home.
 * @param {ProtocolEvent} event
 * @param {string[]} others
 * @returns {EventDescription}
 */
function ofLine({ node, key, from = 'I', to = 'I', bus, why = '', peer }, others) {
  const sends = RANK.indexOf(to) > RANK.indexOf(from) || bus === 'Flush';
  const far = bus && peer !== node;
  const reason = WHY[why];
  return {
    text: [h('b', null, node), ` ${verbOf(from, to)} `, nameOf(key), ' ', h('i', { class: `state ${from}` }, from), ' → ', h('i', { class: `state ${to}` }, to), reason && `, ${reason}`],
    from: sends || !far || !peer ? node : peer,
    to: !far ? [] : !sends ? (peer ? [node] : []) : peer ? [peer] : others,
    label: `${bus ?? `${from} → ${to}`} ${shorten(textOf(key), 14)}`,
    tag: bus ?? 'local',
  };
}

/**
 * Describes an election event or a PBFT view change.
 * @param {ProtocolEvent} event
 * @param {string[]} others
 * @returns {EventDescription}
 */
function ofElection({ node, group, term = 0, what = '' }, others) {
  const [text, label] =
    what === 'candidate'
      ? [` starts an election in group ${group}, term ${term}`, `RequestVote, term ${term}`]
      : what === 'leader'
        ? [` leads group ${group} in term ${term}`, `leader of group ${group}`]
        : what === 'view_change'
          ? [` moves group ${group} to view ${term}`, `view ${term}`]
          : [` no longer leads group ${group}, term ${term}`, 'steps down'];
  return { text: [h('b', null, node), text], from: node, to: what === 'stepped_down' ? [] : others, label, tag: what.replace('_', ' ') };
}

/**
 * Describes a lock event, as a message from the leader of the lock's group to the other nodes.
 * @param {ProtocolEvent} event
 * @param {string[]} others
 * @returns {EventDescription}
 */
function ofLock({ node, what = '', resource, owner, token }, others) {
  const words = /** @type {Record<string, import('./types').Child[]>} */ ({
    granted: [nameOf(owner), ' acquires ', nameOf(resource), token && `, token ${token}`],
    handed_over: [nameOf(resource), ' is handed over to ', nameOf(owner), token && `, token ${token}`],
    released: [nameOf(owner), ' releases ', nameOf(resource)],
    expired: [nameOf(resource), ' expires, held by ', nameOf(owner)],
    forced: [nameOf(resource), ' is force-released, held by ', nameOf(owner)],
    waits: [nameOf(owner), ' waits for ', nameOf(resource)],
    deadlock: [nameOf(owner), ' is refused ', nameOf(resource), ': deadlock'],
  });
  return {
    text: words[what] ?? [nameOf(resource), ` ${what} `, nameOf(owner)],
    from: node,
    to: what === 'deadlock' ? [] : others,
    label: `${shorten(textOf(resource), 14)} ${what === 'handed_over' || what === 'granted' ? '→ ' + shorten(textOf(owner), 12) : what}`,
    tag: what.replace('_', ' '),
  };
}

/**
 * Describes a queue event.
 * @param {ProtocolEvent} event
 * @param {string[]} others
 * @returns {EventDescription}
 */
function ofQueue({ node, what = '', topic, group, count: many = 1 }, others) {
  const messages = many === 1 ? 'a message in ' : `${count(many)} messages in `;
  const verb = /** @type {Record<string, string>} */ ({ acked: 'acknowledged', nacked: 'rejected', dead: 'dead-lettered' })[what] ?? what;
  return {
    text: [messages, nameOf(topic), many === 1 ? ' is ' : ' are ', verb, typeof group === 'string' || (group && typeof group === 'object') ? [' (', nameOf(group), ')'] : []],
    from: node,
    to: others,
    label: `${shorten(textOf(topic), 14)} ${what} ${many > 1 ? count(many) : ''}`,
    tag: what,
  };
}

/**
 * Returns the description of any protocol event.
 * @param {ProtocolEvent} event
 * @param {string[]} nodes the names of the nodes that are up
 * @returns {EventDescription}
 */
export function describeEvent(event, nodes) {
  const others = nodes.filter((name) => name !== event.node);
  const kinds = { line: ofLine, election: ofElection, lock: ofLock, queue: ofQueue };
  return kinds[event.kind](event, others);
}
