/** The Cluster tab: the ring of nodes with their roles, terms and replication lag, for all groups or for one. */
import { act, on } from './actions.js';
import { hitRatioOf } from './cache.js';
import { chartsOf, readingOf, totalOf } from './charts.js';
import { databaseUsage } from './database_usage.js';
import { h, s } from './dom.js';
import { count, duration, figure, inUnit, nameOf, partialCount, partialValue, plural, unknown } from './format.js';
import { boxClassOf, brokenLinks, isCurrent, isLive, stateOf, summaryOf } from './health.js';
import { nodeTable } from './node_table.js';
import { arrowHead, GAP, layout, nodeBox, arrowBetween, WIDE } from './ring.js';
import { topicLink } from './topic_names.js';
import { topicRows } from './topic_rows.js';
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
const lagOf = (lag) => (lag === null ? 'unknown' : count(lag));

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
  const state = stateOf(node);
  if (state !== 'up') {
    return [state, isLive() && node.silent_ms && node.host ? `silent ${duration(node.silent_ms)}` : ''];
  }
  if (group && !isCurrent(group)) {
    return ['role unknown', ''];
  }
  if (group) {
    return replica ? [replica.role, `term ${group.term}, lag ${lagOf(replica.lag)}`] : ['no replica', ''];
  }
  const behind = Math.max(0, ...view.groups.flatMap((one) => replicaOf(one, node.name) ?? []).map(({ lag }) => lag ?? NaN));
  return [`lag ${lagOf(Number.isNaN(behind) ? null : behind)}`, rolesOf(view, node.name, wide)];
}

/**
 * Draws a badge for each group that the node has a replica of, filled if the node leads the group. Returns a line of
 * text instead if the badges do not fit.
 * @param {ClusterView} view
 * @param {string} node
 * @param {number} wide the width of the node's box, in pixels
 */
function rolesOf({ groups }, node, wide) {
  const here = groups.filter((group) => isCurrent(group) && replicaOf(group, node));
  if (here.length * CHIP > wide - 16) {
    const led = here.filter(({ leader }) => leader === node);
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
 * Returns one link from each leader to each of its followers, with the largest lag among the displayed groups. The lag is
 * NaN if it is unknown for any of them.
 * @param {ClusterView} view
 */
function links(view) {
  /** @type {Map<string, {from: string, to: string, lag: number, busy: boolean}>} */
  const found = new Map();
  for (const one of view.groups) {
    const { group, leader, replicas } = one;
    const busy = isBusy(one);
    for (const { node, lag } of leader && isCurrent(one) && (chosen === null || chosen === group) ? replicas : []) {
      const key = `${leader} > ${node}`;
      if (node !== leader) {
        found.set(key, { from: leader ?? '', to: node, lag: Math.max(lag ?? NaN, found.get(key)?.lag ?? 0), busy: busy || found.get(key)?.busy === true });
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
  const down = new Set(view.nodes.filter((node) => stateOf(node) === 'down').map(({ name }) => name));
  const broken = new Set(brokenLinks(view).flatMap(([a, b]) => [`${a} > ${b}`, `${b} > ${a}`]));
  const arrows = [...links(view)].map(([key, { from, to, lag, busy }]) => {
    const [a, b] = [boxes.get(from), boxes.get(to)];
    const line = a && b && arrowBetween(a, b);
    return (
      line &&
      s(
        'g',
        { class: down.has(to) || broken.has(key) ? 'link down' : lag > LAG_WARNING ? 'link late' : busy ? 'link busy' : 'link', 'data-key': key },
        s('title', null, `${from} leads, ${to} follows, lag ${lagOf(Number.isNaN(lag) ? null : lag)}`),
        s('line', { ...line, 'marker-end': 'url(#head)' }),
        lag > 0 && s('text', { x: (line.x1 + line.x2) / 2, y: (line.y1 + line.y2) / 2 + 4 }, count(lag)),
      )
    );
  });
  return s(
    'svg',
    { class: 'ring', width, height, role: 'img', 'aria-label': `${isLive() ? summaryOf(view) : 'The state of the nodes is unknown'}. The table lists each group.` },
    s('defs', null, arrowHead()),
    arrows,
    view.nodes.map((node) => {
      const box = boxes.get(node.name);
      const leads = view.groups.some((one) => isCurrent(one) && one.leader === node.name && (chosen === null || chosen === one.group));
      return box && nodeBox(node.name, box, `${boxClassOf(stateOf(node))}${leads ? ' leads' : ''}`, linesOf(view, node, box.width));
    }),
  );
}

/**
 * Renders a group's leader, term, commit index and followers. A node with a quorum knows that a group has no leader,
 * but only the leader knows the rest.
 * @param {ClusterView} view
 * @param {Group} group
 */
function groupCells(view, group) {
  const current = isCurrent(group);
  const leaderless = isLive() && view.quorum && !group.leader && !brokenLinks(view).length;
  const followers = group.replicas.filter(({ node }) => node !== group.leader);
  return [
    h('td', null, leaderless ? h('b', { class: 'bad' }, 'none') : (current && group.leader) || unknown()),
    h('td', { class: 'n' }, current ? count(group.term) : unknown()),
    h('td', { class: 'n' }, current ? count(group.commit) : unknown()),
    h('td', null, current ? followers.map(({ node, role, lag }) => h('span', { class: (lag ?? 0) > LAG_WARNING ? 'tag warn' : 'tag' }, `${node} `, role !== 'follower' && `${role} `, lag === null ? unknown() : h('b', null, count(lag)))) : unknown()),
  ];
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
            h('td', null, h('button', { type: 'button', class: 'small', 'aria-pressed': String(chosen === group.group), 'aria-label': `Show only group ${group.group}`, ...act('group', group.group) }, group.group)),
            groupCells(view, group),
          ),
        ),
      ),
    ),
  );

function requestRate() {
  const reading = readingOf('overview', 'Requests');
  return reading && partialValue(inUnit(reading.value, 'short'), reading.complete);
}

/**
 * Formats the sum of the topics' waiting messages and the job queues' waiting jobs.
 * @param {import('./types').JobsView | undefined} jobs
 */
function waiting(jobs) {
  const messages = totalOf('queues', 'Waiting');
  return partialCount(messages.value + (jobs?.totals.waiting ?? 0), messages.complete && jobs !== undefined && !jobs.restricted && !jobs.totals.incomplete.waiting);
}

/**
 * Returns the figures of retrying and failed jobs, and a line with links to the topics that have most of them.
 * @param {import('./types').Views} views
 */
function failures({ queues, jobs }) {
  const { rows, truncated } = queues ? topicRows(queues) : { rows: [], truncated: true };
  const topics = rows.map(({ topic, groups }) => ({ topic, retrying: groups.reduce((sum, one) => sum + one.retrying, 0), failed: groups.reduce((sum, one) => sum + one.dead, 0) }));
  const figures = /** @type {const} */ (['retrying', 'failed']).map((state) => {
    const total = topics.reduce((sum, one) => sum + one[state], jobs?.totals[state] ?? 0);
    const isComplete = !truncated && !queues?.unseen && rows.every(({ exact }) => exact.groups) && jobs?.restricted === false && !jobs.unseen && (jobs.totals.incomplete[state] ?? 'unrecorded') === 'unrecorded';
    return figure(`jobs ${state}`, partialCount(total, isComplete), !total ? '' : state === 'failed' ? 'bad' : 'warn');
  });
  const worst = topics.filter(({ retrying, failed }) => retrying + failed > 0).sort((a, b) => b.failed - a.failed || b.retrying - a.retrying).slice(0, 5);
  const entries = worst.map(({ topic, retrying, failed }) => h('span', null, h('a', { href: topicLink(topic) }, nameOf(topic)), `: ${count(failed)} failed, ${count(retrying)} retrying`));
  return { figures, line: h('p', { class: 'failing', hidden: entries.length === 0 }, entries) };
}

/**
 * Renders the Cluster tab.
 * @param {import('./types').Views} views
 * @param {number} width
 */
export function cluster({ cluster: view, locks, queues, jobs, cache, databases }, width) {
  if (!view) {
    return [absent('cluster', 'the nodes'), ...(databases ? databaseUsage() : [])];
  }
  const failing = failures({ queues, jobs });
  return [
    h(
      'dl',
      { class: 'figures' },
      figure('requests per second', requestRate()),
      figure('locks held', locks && partialCount(locks.held, locks.unseen === 0)),
      figure('messages and jobs waiting', waiting(jobs)),
      failing.figures,
      figure('cache hit ratio', cache && hitRatioOf(cache)),
    ),
    failing.line,
    h(
      'div',
      { class: 'bar' },
      h(
        'div',
        { class: 'choice', role: 'group', 'aria-label': 'Groups in the ring' },
        h('button', { type: 'button', 'aria-pressed': String(chosen === null), ...act('group', null) }, 'All groups'),
        view.groups.length <= 12 && view.groups.map(({ group }) => h('button', { type: 'button', 'aria-pressed': String(chosen === group), ...act('group', group) }, group)),
      ),
      h('span', { class: 'hint' }, chosen === null ? `${plural(view.groups.length, 'group')}; arrows point from leaders to followers, and are animated during replication` : `the replicas of group ${chosen}, and their lag`),
    ),
    h('div', { class: 'split' }, ring(view, width < WIDE ? width : (width - GAP) / 2), groupsTable(view)),
    h('h2', null, 'Nodes'),
    nodeTable(view),
    ...databaseUsage(),
    h('h2', null, 'Recent activity'),
    chartsOf('consensus', ['Proposals', 'Disk sync latency', 'Peer round-trip time']),
  ];
}
