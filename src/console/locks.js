/** The Locks tab: holders, waiters, the wait-for graph and deadlocks. */
import { change, on } from './actions.js';
import { confirmAction, sendAndNotify } from './dialogs.js';
import { chartsOf } from './charts.js';
import { h } from './dom.js';
import { clock, count, duration, figure, nameOf, partialCount, plural, textOf } from './format.js';
import { searchLocks } from './lock_search.js';
import { may } from './permissions.js';
import { withoutPrefix } from './topic_names.js';
import { graph, onCycle, waitsOf } from './wait_graph.js';
import { views } from './event_stream.js';
import { isWanted, searchField, wantedText } from './search.js';
import { absent, empty, unseenAll, unseenGroups } from './empty_states.js';

/** How long a refused deadlock stays on the page. */
const REFUSED_MS = 60000;
const FRAME = 34; // border and padding of a deadlock's box, in pixels

/** @typedef {{at: number, until: number, owner: string, over: string, waits: import('./wait_graph.js').Wait[]}} Refused */

/**
 * Requests that were recently refused as deadlocks, newest first, each with the cycle that it would have closed.
 * @type {Refused[]}
 */
let refused = [];

/**
 * Returns the cycle that a refused request would have closed. If the event does not carry the cycle, it is derived from
 * the latest wait-for graph.
 * @param {import('./types').ProtocolEvent} event
 */
function circleOf({ owner, resource, cycle }) {
  const [from, over] = [textOf(owner), textOf(resource)];
  if (cycle) {
    return waitsOf(cycle).map((wait) => ({ ...wait, refused: wait.from === from && wait.over === over }));
  }
  const holders = views.locks?.resources.find((one) => textOf(one.resource) === over)?.holders ?? [];
  const all = [...waitsOf(views.locks?.graph ?? []), ...holders.map((holder) => ({ from, to: textOf(holder.owner), over, refused: true }))];
  const stuck = onCycle(all);
  return all.filter((wait) => stuck.has(wait.from) && stuck.has(wait.to));
}

/**
 * Records a deadlock event for display. Only the three newest are kept.
 * @param {import('./types').ProtocolEvent} event
 */
export function noteDeadlock(event) {
  refused.unshift({ at: event.at_ms, until: Date.now() + REFUSED_MS, owner: textOf(event.owner), over: textOf(event.resource), waits: circleOf(event) });
  refused = refused.slice(0, 3);
}

on('force', async (lock) => {
  const { resource, token, owners } = /** @type {{resource: import('./types').Name, token: string, owners: string}} */ (lock);
  const { db, name } = withoutPrefix(resource);
  const reason = await confirmAction({
    title: 'Force the release of this lock?',
    text: [
      h('span', null, 'Every holder of ', nameOf(resource), ' loses it immediately, and the next waiter acquires it. The holders keep running, and only resources that check fencing tokens will reject them.'),
      h('span', null, 'It is held by ', nameOf(owners), `, and its token is ${token}. If it is granted to anyone else meanwhile, nothing is released.`),
      'Your user name and the reason are written to the log.',
    ],
    button: 'Release lock',
    field: { label: 'Reason', value: '' },
  });
  if (reason !== null) {
    await sendAndNotify({ method: 'POST', path: `/lock/force?db=${db}`, body: { resource_id: name, reason, fencing_token: token } }, ({ freed }) => `Released ${plural(Number(freed), 'holder')}.`);
  }
});

/** @param {import('./types').Resource} lock */
function forceButton({ resource, token, holders }) {
  const owners = holders.map(({ owner, further }) => textOf(owner) + (further ? ` and ${count(further)} more` : '')).join(', ');
  return h('button', { type: 'button', class: 'small danger', 'aria-label': `Force release ${textOf(resource)}`, 'aria-haspopup': 'dialog', ...change('force', { resource, token, owners }) }, 'Force release…');
}

/** @param {import('./types').Resource} lock */
const row = (lock) =>
  h(
    'tr',
    { 'data-key': textOf(lock.resource) },
    h('td', { 'data-of': 'Lock' }, nameOf(lock.resource)),
    h('td', { 'data-of': 'Mode' }, h('span', { class: 'tag' }, lock.mode.toLowerCase())),
    h('td', { class: 'n', 'data-of': 'Token' }, lock.token),
    h('td', { 'data-of': 'Held by' }, h('ul', null, lock.holders.map(({ owner, ttl_ms: ttl, further }) => h('li', null, nameOf(owner), ' ', h('small', null, ttl ? `${duration(ttl)} left` : further ? `and ${count(further)} more` : ''))))),
    h('td', { 'data-of': 'Waiting' }, lock.waiting ? count(lock.waiting) : lock.waiters.length > 0 && h('ol', null, lock.waiters.map(({ owner, mode, waited_ms: waited }) => h('li', null, nameOf(owner), ' ', h('small', null, `${mode.toLowerCase()}, for ${duration(waited)}`))))),
    h('td', { class: 'n' }, lock.holders.length > 0 && may('LOCK.FORCE', lock.resource) && forceButton(lock)),
  );

/** @param {import('./types').Resource[]} resources */
const table = (resources) =>
  h(
    'div',
    { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': 'Locks' },
    h(
      'table',
      { class: 'stack' },
      h('thead', null, h('tr', null, h('th', null, 'Lock'), h('th', null, 'Mode'), h('th', { class: 'n' }, 'Token'), h('th', null, 'Held by'), h('th', null, 'Waiting, in order'), h('td', null))),
      h('tbody', null, resources.map(row)),
    ),
  );

/**
 * Renders the locks that match the search field, including those that only the server finds.
 * @param {import('./types').LocksView} view
 */
function wantedOf({ resources }) {
  const here = resources.filter((lock) => isWanted([lock.resource, ...[...lock.holders, ...lock.waiters].map(({ owner }) => owner)].map(textOf)));
  const { found, note } = searchLocks(wantedText());
  const all = [...here, ...found];
  const names = all.map(({ resource }) => textOf(resource));
  return [table(all.filter((_, at) => names.indexOf(names[at]) === at)), note];
}

/**
 * Renders the deadlocks that were refused within the last REFUSED_MS.
 * @param {number} width
 */
function deadlocks(width) {
  refused = refused.filter(({ until }) => Date.now() < until);
  return refused.map(({ at, owner, over, waits }) =>
    h(
      'section',
      { class: 'deadlock', 'data-key': `${at} ${owner}` },
      h('h2', null, 'Deadlock refused'),
      h('p', null, `${clock(at)}: `, nameOf(owner), ' requested ', nameOf(over), ', and would have waited forever. It received an error that names the cycle, and the other owners continue.'),
      waits.length > 0 && graph(waits, width - FRAME),
    ),
  );
}

/**
 * Renders the Locks tab.
 * @param {import('./types').Views} now
 * @param {number} width
 */
export function locks({ locks: view }, width) {
  if (!view) {
    return [absent('locks', 'the locks')];
  }
  const waits = waitsOf(view.graph);
  const stuck = onCycle(waits);
  const alarm = deadlocks(width);
  if (!view.resources.length && !view.more) {
    return [
      ...alarm,
      view.unseen > 0 ? unseenAll('Locks', view.unseen) : empty('No locks are held', 'Acquire a lock on any node, and it appears here with its holder and waiters:', ['LOCK.ACQUIRE report EXCLUSIVE OWNER alice TTL 60000', 'LOCK.ACQUIRE report EXCLUSIVE OWNER bob WAIT 30000'], [
        ['Acquire a lock here', 'recipe', 'lock'],
        ['Show a handover', 'scene', 'handover'],
        ['Show a deadlock', 'scene', 'deadlock'],
      ]),
    ];
  }
  return [
    h('dl', { class: 'figures' }, figure('held', partialCount(view.held, !view.unseen)), figure('waiting', partialCount(view.waiting, !view.unseen))),
    ...unseenGroups(view.unseen),
    ...alarm,
    waits.length > 0 && h('h2', null, stuck.size ? 'Wait graph: deadlock' : 'Wait graph'),
    stuck.size > 0 && h('p', { class: 'bad' }, `${[...stuck].join(', ')} are waiting for each other. The cluster will refuse one of their requests shortly.`),
    waits.length > 0 && graph(waits, width),
    h('h2', null, 'Locks'),
    searchField('a lock or an owner', view.resources.length + view.more),
    ...wantedOf(view),
    view.more > 0 && h('p', { class: 'hint' }, `${count(view.more)} more locks are held. Search for them by name or owner above, or list all with GET /locks.`),
    h('h2', null, 'Recent activity'),
    chartsOf('locks', ['Acquire latency', 'Grants and releases', 'Locks lost']),
  ].filter((part) => part instanceof Node);
}
