/** The Cluster tab: the ring of nodes with their roles, terms and replication lag, for all groups or for one. */
import { act, on } from './actions.js';
import { chartsOf, valueOf } from './charts.js';
import { h, s } from './dom.js';
import { count, duration, figure, inUnit, percent, plural } from './format.js';
import { arrowHead, GAP, layout, nodeBox, arrowBetween, WIDE } from './ring.js';
import { absent } from './empty_states.js';

/** @typedef {import('./types').ClusterView} ClusterView */
/** @typedef {import('./types').Group} Group */

const LAG_WARNING = 100; // a lag of more entries than this is highlighted
const BOX = 72; // height of a node's box, in pixels
/** The horizontal space for one group's badge, in pixels. */
const CHIP = 22;

/** A group counts as busy for this long after its commit index changed. */
const BUSY_MS = 2500;

/**
 * The group that the ring shows, or null for all groups.
 * @type {number | null}
 */
let chosen = null;
/**
 * For each group, its commit index and the time at which the page last saw that index change.
 * @type {Map<number, {commit: number, at: number}>}
 */
const grown = new Map();

on('group', (group) => {
  chosen = group === chosen || typeof group !== 'number' ? null : group;
});

/** @param {number | null} lag */
const lagOf = (lag) => (lag === null ? '?' : count(lag));

/**
 * @param {Group} group
 * @param {string} node
 */
const replicaOf = (group, node) => group.replicas.find((replica) => replica.node === node);

/**
 * Returns the two lines that appear below a node's name in its box. `wide` is the box's width in pixels.
 * @param {ClusterView} view
 * @param {import('./types').Member} node
 * @param {number} wide
 */
function linesOf(view, node, wide) {
  const group = view.groups.find((one) => one.group === chosen);
  const replica = group && replicaOf(group, node.name);
  if (node.state === 'down') {
    return ['down', node.silent_ms ? `silent ${duration(node.silent_ms)}` : ''];
  }
  if (group) {
    return replica ? [replica.role, `term ${group.term}, lag ${lagOf(replica.lag)}`] : ['no replica', ''];
  }
  const behind = Math.max(0, ...view.groups.map((one) => replicaOf(one, node.name)?.lag ?? 0));
  return [`lag ${count(behind)}`, rolesOf(view, node.name, wide)];
}

/**
 * Draws a badge for each group that the node has a replica of, filled if the node leads the group. Returns a line of
 * text instead if the badges do not fit.
 * @param {ClusterView} view
 * @param {string} node
 * @param {number} wide the width of the node's box, in pixels
 */
function rolesOf({ groups }, node, wide) {
  const here = groups.filter((group) => replicaOf(group, node));
  if (here.length * CHIP > wide - 16) {
    const led = groups.filter(({ leader }) => leader === node);
    return led.length ? `leads ${led.map(({ group }) => group).join(', ')}` : 'follows';
  }
  return s(
    'g',
    { class: 'roles' },
    here.map(({ group, leader }, place) => s('g', { class: leader === node ? 'role leads' : 'role', transform: `translate(${10 + place * CHIP} 46)` }, s('title', null, `${leader === node ? 'leads' : 'follows in'} group ${group}`), s('rect', { width: 18, height: 17, rx: 4 }), s('text', { x: 9, y: 12.5 }, group))),
  );
}

/**
 * Records the group's commit index, and returns true if it changed within the last BUSY_MS.
 * @param {Group} group
 */
function isBusy({ group, commit }) {
  const before = grown.get(group);
  if (before?.commit !== commit) {
    grown.set(group, { commit, at: before ? Date.now() : 0 });
  }
  return Date.now() - (grown.get(group)?.at ?? 0) < BUSY_MS;
}

/**
 * Returns one link from each leader to each of its followers, with the largest lag among the displayed groups.
 * @param {ClusterView} view
 */
function links(view) {
  /** @type {Map<string, {from: string, to: string, lag: number, busy: boolean}>} */
  const found = new Map();
  for (const one of view.groups) {
    const { group, leader, replicas } = one;
    const busy = isBusy(one);
    for (const { node, lag } of leader && (chosen === null || chosen === group) ? replicas : []) {
      const key = `${leader} > ${node}`;
      if (node !== leader) {
        found.set(key, { from: leader ?? '', to: node, lag: Math.max(lag ?? 0, found.get(key)?.lag ?? 0), busy: busy || found.get(key)?.busy === true });
      }
    }
  }
  return found;
}

/**
 * Draws the nodes in a ring, with arrows from leaders to followers.
 * @param {ClusterView} view
 * @param {number} width
 */
function ring(view, width) {
  const { boxes, height } = layout(view.nodes.map(({ name }) => name), width, BOX);
  const up = new Set(view.nodes.filter(({ state }) => state === 'up').map(({ name }) => name));
  const arrows = [...links(view)].map(([key, { from, to, lag, busy }]) => {
    const [a, b] = [boxes.get(from), boxes.get(to)];
    const line = a && b && arrowBetween(a, b);
    return (
      line &&
      s(
        'g',
        { class: !up.has(to) ? 'link down' : lag > LAG_WARNING ? 'link late' : busy ? 'link busy' : 'link', 'data-key': key },
        s('title', null, `${from} leads, ${to} follows, ${lag} behind`),
        s('line', { ...line, 'marker-end': 'url(#head)' }),
        lag > 0 && s('text', { x: (line.x1 + line.x2) / 2, y: (line.y1 + line.y2) / 2 + 4 }, count(lag)),
      )
    );
  });
  return s(
    'svg',
    { class: 'ring', width, height, role: 'img', 'aria-label': `${view.sentence}. The table has each group.` },
    s('defs', null, arrowHead()),
    arrows,
    view.nodes.map((node) => {
      const box = boxes.get(node.name);
      const leads = view.groups.some(({ group, leader }) => leader === node.name && (chosen === null || chosen === group));
      return box && nodeBox(node.name, box, `${node.state}${leads ? ' leads' : ''}`, linesOf(view, node, box.width));
    }),
  );
}

/**
 * Renders the table of groups, with each group's leader and its followers' lag.
 * @param {ClusterView} view
 */
const groupsTable = (view) =>
  h(
    'div',
    { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': 'Groups' },
    h(
      'table',
      null,
      h('thead', null, h('tr', null, h('th', null, 'Group'), h('th', null, 'Leader'), h('th', { class: 'n' }, view.consensus === 'pbft' ? 'View' : 'Term'), h('th', { class: 'n' }, 'Commit'), h('th', null, 'Followers and their lag'))),
      h(
        'tbody',
        null,
        view.groups.map((group) =>
          h(
            'tr',
            { 'data-key': group.group },
            h('td', null, h('button', { type: 'button', class: 'small', 'aria-pressed': String(chosen === group.group), 'aria-label': `Show group ${group.group} alone`, ...act('group', group.group) }, group.group)),
            h('td', null, group.leader ?? h('b', { class: 'bad' }, 'none')),
            h('td', { class: 'n' }, count(group.term)),
            h('td', { class: 'n' }, count(group.commit)),
            h('td', null, group.replicas.filter(({ node }) => node !== group.leader).map(({ node, role, lag }) => h('span', { class: (lag ?? 0) > LAG_WARNING ? 'tag warn' : 'tag' }, `${node} `, role !== 'follower' && `${role} `, h('b', null, lagOf(lag))))),
          ),
        ),
      ),
    ),
  );

/**
 * Renders the table of nodes, with the addresses at which clients reach them.
 * @param {ClusterView} view
 */
const nodesTable = (view) =>
  h(
    'div',
    { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': 'Nodes' },
    h(
      'table',
      { class: 'stack' },
      h('thead', null, h('tr', null, ['Node', 'State', 'Serves', 'Redis clients', 'HTTP'].map((title) => h('th', null, title)))),
      h(
        'tbody',
        null,
        view.nodes.map((node) =>
          h(
            'tr',
            { 'data-key': node.name },
            h('td', { 'data-of': 'Node' }, node.name, node.self && h('span', { class: 'hint' }, ' this page')),
            h('td', { 'data-of': 'State' }, h('b', { class: node.state === 'up' ? 'good' : 'bad' }, node.state)),
            h('td', { 'data-of': 'Serves' }, node.serves.length === 3 ? 'locks, queues, cache' : node.serves.join(', ')),
            h('td', { 'data-of': 'Redis clients' }, node.resp_port ? `${node.host}:${node.resp_port}` : ''),
            h('td', { 'data-of': 'HTTP' }, node.http_port ? h('a', { href: addressOf(node) }, `${node.host}:${node.http_port}`) : ''),
          ),
        ),
      ),
    ),
  );

/**
 * Returns the URL of a node's console. It uses this page's scheme, because either all nodes use TLS or none does.
 * @param {import('./types').Member} node
 */
export const addressOf = ({ host, http_port: port }) => `${location.protocol}//${host.includes(':') ? `[${host}]` : host}:${port}/`;

/**
 * Formats a metric. The value is undefined before metrics arrive, and for users who may not read them.
 * @param {number | undefined} value
 */
const numberOf = (value) => (value === undefined ? '-' : inUnit(value, 'short'));

/**
 * Renders the Cluster tab.
 * @param {import('./types').Views} views
 * @param {number} width
 */
export function cluster({ cluster: view, locks, cache }, width) {
  if (!view) {
    return [absent('cluster', 'the nodes')];
  }
  const reads = (cache?.nodes ?? []).reduce((all, { hits, misses }) => all + hits + misses, 0);
  const hits = (cache?.nodes ?? []).reduce((all, { hits: own }) => all + own, 0);
  return [
    h(
      'dl',
      { class: 'figures' },
      figure('requests a second', numberOf(valueOf('overview', 'Answered'))),
      figure('locks held', locks?.held || (locks?.unseen === 0 ? 0 : '-')),
      figure('messages waiting', numberOf(valueOf('queues', 'Waiting'))),
      figure('reads answered from copies', reads ? percent(hits / reads) : '-'),
    ),
    h(
      'div',
      { class: 'bar' },
      h(
        'div',
        { class: 'choice', role: 'group', 'aria-label': 'Groups in the ring' },
        h('button', { type: 'button', 'aria-pressed': String(chosen === null), ...act('group', null) }, 'All groups'),
        view.groups.length <= 12 && view.groups.map(({ group }) => h('button', { type: 'button', 'aria-pressed': String(chosen === group), ...act('group', group) }, group)),
      ),
      h('span', { class: 'hint' }, chosen === null ? `${plural(view.groups.length, 'group')}; arrows go from leaders to followers, and move while entries do` : `who has a replica of group ${chosen}, and how far it is`),
    ),
    h('div', { class: 'split' }, ring(view, width < WIDE ? width : (width - GAP) / 2), groupsTable(view)),
    h('h2', null, 'Nodes'),
    nodesTable(view),
    h('h2', null, 'Lately'),
    chartsOf('consensus', ['Entries proposed', 'Disk: time of an fdatasync', 'Round trip between nodes']),
  ];
}
