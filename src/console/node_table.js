/** The table of nodes on the Cluster tab: each node's state, version, memory, disk and addresses. */
import { h } from './dom.js';
import { views } from './event_stream.js';
import { originOf } from './failover.js';
import { bytes, unknown } from './format.js';
import { isLive, reportOf, stateOf } from './health.js';

/** @typedef {import('./types').Member} Member */

const STATE_CLASSES = { up: 'good', 'not ready': 'bad', unreachable: 'warn', down: 'bad', unknown: 'unknown' };

/** @param {number | null | undefined} value */
const size = (value) => (typeof value === 'number' ? bytes(value) : unknown());

/**
 * Renders a node's state, followed by the reason why it is not ready or the nodes to which it has no link.
 * @param {Member} node
 */
function state(node) {
  const [now, report] = [stateOf(node), reportOf(node.name)];
  const missing = report?.unreachable.length ? `no link to ${report.unreachable.join(', ')}` : '';
  const detail = now === 'not ready' ? report?.status.replace(/^not ready: /, '') : now === 'unreachable' ? `from ${views.cluster?.self}` : missing;
  return [h('b', { class: STATE_CLASSES[now] }, now), detail && h('small', null, ` ${detail}`)];
}

/**
 * Renders what a node serves now, which may be less than its type says.
 * @param {Member} node
 */
function services(node) {
  const [now, all] = [stateOf(node), node.serves.length === 3 ? 'locks, queues, cache' : node.serves.join(', ')];
  if (now === 'down' || (isLive() && node.self && !views.cluster?.quorum)) {
    return h('span', { class: 'bad' }, now === 'down' ? 'nothing' : 'nothing without a quorum');
  }
  return views.cluster?.quorum && now !== 'unknown' && reportOf(node.name)?.ready ? all : unknown();
}

/** @param {Member} node */
function row(node) {
  /** @type {Partial<import('./types').NodeReport>} */
  const facts = reportOf(node.name) ?? {};
  /** @type {[string, import('./types').Child][]} */
  const cells = [
    ['Node', [node.name, node.zone && h('small', null, ` ${node.zone}`), node.self && isLive() && h('span', { class: 'hint' }, ' in use')]],
    ['State', state(node)],
    ['Version', facts.version ?? unknown()],
    ['Memory', size(facts.memory_bytes)],
    ['Log on disk', size(facts.log_bytes)],
    ['Disk free', facts.disk_low ? h('b', { class: 'bad' }, size(facts.disk_free_bytes), ', full') : size(facts.disk_free_bytes)],
    ['Serves', services(node)],
    ['Redis clients', node.host ? (node.resp_port ? `${node.host}:${node.resp_port}` : '') : unknown()],
    ['HTTP', node.host ? node.http_port > 0 && h('a', { href: `${originOf(node)}/` }, `${node.host}:${node.http_port}`) : unknown()],
  ];
  return h('tr', { 'data-key': node.name }, cells.map(([title, content]) => h('td', { 'data-of': title }, content)));
}

/**
 * Renders the table of nodes.
 * @param {import('./types').ClusterView} view
 */
export const nodeTable = ({ nodes }) =>
  h(
    'div',
    { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': 'Nodes' },
    h(
      'table',
      { class: 'stack nodes' },
      h('thead', null, h('tr', null, ['Node', 'State', 'Version', 'Memory', 'Log on disk', 'Disk free', 'Serves', 'Redis clients', 'HTTP'].map((title) => h('th', null, title)))),
      h('tbody', null, nodes.map(row)),
    ),
  );
