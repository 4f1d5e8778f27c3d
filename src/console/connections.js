/** The Connections tab: the client connections of every node, from GET /connections. */
import { act, on } from './actions.js';
import { h } from './dom.js';
import { count, duration, figure, nameOf, partialCount, textOf } from './format.js';
import { fetchBody, Pager, table, whileDisconnected } from './pager.js';
import { isWanted, searchField } from './search.js';

/**
 * @typedef {{id: string, address: string, protocol: string, name: string, user: import('./types').Name, library: string,
 *   library_version: string, last_command: string, age_ms: number, idle_ms: number, db: number, blocked: boolean,
 *   subscriptions: number}} Connection
 * @typedef {{node: string, connections: Connection[], total: number, blocked: number, subscribed: number, more: number}} NodeConnections
 * @typedef {{members: string[], nodes: NodeConnections[]}} Connections
 */

const REFRESH_MS = 2000;
const ROWS_STEP = 100;
const HEADINGS = ['Node', 'Address', 'Name', 'User', 'Library', 'Age', 'Idle', 'Database', 'Last command', 'State'];

let chosenNode = ''; // empty for all nodes
let maxRows = ROWS_STEP;

const pager = new Pager('connections', async () => ({ content: /** @type {Connections} */ (await fetchBody({ method: 'GET', path: '/connections' })), next: null }));

on('choose-connections', (node) => {
  chosenNode = String(node);
  maxRows = ROWS_STEP;
});
on('more-connections', () => (maxRows += ROWS_STEP));

/** @param {Connection} connection */
const statesOf = ({ blocked, subscriptions }) => [...(blocked ? ['blocked'] : []), ...(subscriptions > 0 ? [`subscribed (${subscriptions})`] : [])];

/**
 * @param {string} node
 * @param {Connection} c
 */
const cells = (node, c) => [
  node,
  [c.address, ' ', h('small', null, c.protocol)],
  c.name && nameOf(c.name),
  textOf(c.user) ? nameOf(c.user) : h('small', null, 'not logged in'),
  c.library && nameOf(`${c.library} ${c.library_version}`),
  duration(c.age_ms),
  duration(c.idle_ms),
  c.db,
  c.last_command && h('code', null, c.last_command),
  statesOf(c).map((state) => h('span', { class: c.blocked ? 'tag warn' : 'tag' }, state)),
];

/**
 * Renders the buttons that choose a node, each with its number of connections.
 * @param {Connections} all
 */
function nodeChoice({ members, nodes }) {
  /** @type {(name: string, label: string) => HTMLElement} */
  const button = (name, label) => h('button', { type: 'button', 'aria-pressed': String(name === chosenNode), ...act('choose-connections', name) }, label);
  const totals = new Map(nodes.map(({ node, total }) => [node, count(total)]));
  return h('span', { class: 'choice', role: 'group', 'aria-label': 'Node' }, button('', 'All nodes'), members.map((name) => button(name, `${name} (${totals.get(name) ?? '?'})`)));
}

/** @param {Connections} all */
function connectionList(all) {
  chosenNode = all.members.includes(chosenNode) ? chosenNode : '';
  // Under PBFT a faulty node may send any JSON, which counts as no answer.
  const answered = all.nodes.filter((part) => Array.isArray(part.connections) && part.connections.every(Boolean));
  const silent = all.members.filter((name) => !answered.some(({ node }) => node === name));
  const parts = answered.filter(({ node }) => !chosenNode || node === chosenNode);
  const isComplete = chosenNode ? parts.length > 0 : silent.length === 0;
  /** @param {'total' | 'blocked' | 'subscribed'} field */
  const sum = (field) => partialCount(parts.reduce((total, part) => total + part[field], 0), isComplete);
  const listed = parts.flatMap(({ node, connections: some }) => some.map((c) => ({ node, c })));
  const rows = listed.filter(({ c }) => isWanted([c.address, c.name, textOf(c.user), c.library, c.last_command, ...statesOf(c)].map(String))).sort((a, b) => Number(b.c.blocked) - Number(a.c.blocked));
  return [
    h('dl', { class: 'figures' }, figure('connections', sum('total')), figure('blocked', sum('blocked')), figure('subscribed', sum('subscribed'))),
    silent.length > 0 && h('p', { class: 'warn notice', 'data-key': 'silent' }, `${silent.join(', ')} did not answer, so ${silent.length === 1 ? 'its' : 'their'} connections are unknown.`),
    h('div', { class: 'bar', 'data-key': 'bar' }, nodeChoice({ ...all, nodes: answered }), searchField('an address, name, user or command', listed.length)),
    rows.length > 0 ? table('Connections', HEADINGS, rows.slice(0, maxRows).map(({ node, c }) => cells(node, c))) : parts.length > 0 && h('p', { class: 'hint' }, listed.length > 0 ? 'No listed connection matches.' : 'This node has no connections.'),
    rows.length > maxRows && h('p', { class: 'pager', 'data-key': 'more' }, h('button', { type: 'button', class: 'small', ...act('more-connections') }, 'Show more'), h('small', null, `${count(maxRows)} of ${count(rows.length)}`)),
    parts.filter(({ more }) => more > 0).map(({ node, more }) => h('p', { class: 'hint' }, `${node} has ${count(more)} more that are neither listed nor searched. CLIENT LIST on that node shows all.`)),
  ];
}

/** Renders the Connections tab, and keeps its data fresh while it is shown. */
export function connections() {
  const waiting = whileDisconnected('the connections');
  if (waiting) {
    return waiting;
  }
  // A list from before the tab was last left must not be shown as the current one.
  if (pager.positions.length === 0 || (!pager.loading && pager.page && Date.now() - pager.readAt > 3 * REFRESH_MS)) {
    pager.start(null);
  }
  pager.keepFresh(REFRESH_MS);
  return [h('section', { class: 'connections', 'aria-label': 'Connections of all nodes' }, pager.body('the connections', connectionList))];
}
