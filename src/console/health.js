/**
 * Decides what the page knows about the cluster's health. The node in use sees only its own links, so its view is
 * combined with the other nodes' reports on themselves.
 */
import { link, views } from './event_stream.js';
import { count, plural } from './format.js';

/** @typedef {import('./types').ClusterView} ClusterView */
/** @typedef {import('./types').Member} Member */

/**
 * A node is 'unreachable' if the node in use has no link to it but another node has, and 'down' if none has. Without a
 * quorum the node in use may itself be the one that is cut off, so the state of those that it misses is 'unknown'.
 * @typedef {'up' | 'not ready' | 'unreachable' | 'down' | 'unknown'} NodeState
 */

/** Returns true while the views are being updated. */
export const isLive = () => link.now === 'live';

/**
 * Returns a node's report on itself, or undefined if it has sent none.
 * @param {string} name
 */
export const reportOf = (name) => views.nodes?.nodes.find(({ node }) => node === name);

/**
 * @param {Member} member
 * @returns {NodeState}
 */
export function stateOf({ name, state }) {
  if (!isLive()) {
    return 'unknown';
  }
  if (state === 'up') {
    return reportOf(name)?.ready === false ? 'not ready' : 'up';
  }
  if (views.nodes?.nodes.some(({ node, unreachable }) => node !== name && !unreachable.includes(name))) {
    return 'unreachable';
  }
  return views.cluster?.quorum ? 'down' : 'unknown';
}

/**
 * Returns the CSS class with which a node's box is drawn.
 * @param {NodeState} state
 */
export const boxClassOf = (state) => ({ up: 'up', 'not ready': 'impaired', unreachable: 'impaired', down: 'down', unknown: 'unknown' })[state];

/**
 * Returns true if the group's leader, term, commit index and lags are current.
 * @param {import('./types').Group} group
 */
export const isCurrent = (group) => isLive() && group.reported;

/**
 * Returns the pairs of running nodes that have no link to each other.
 * @param {ClusterView} cluster
 * @returns {[string, string][]}
 */
export function brokenLinks({ nodes }) {
  const running = nodes.filter((node) => !['down', 'unknown'].includes(stateOf(node))).map(({ name }) => name);
  const pairs = running.flatMap((a, place) => running.slice(place + 1).map((b) => /** @type {[string, string]} */ ([a, b])));
  return pairs.filter(([a, b]) => reportOf(a)?.unreachable.includes(b) || reportOf(b)?.unreachable.includes(a));
}

/**
 * Returns true if sums over the nodes' metrics describe the whole cluster: every group's leader and every running node
 * has sent all its metrics.
 */
export function metricsAreComplete() {
  const { cluster, metrics } = views;
  if (!isLive() || !metrics || metrics.nodes.some(({ more }) => more > 0)) {
    return false;
  }
  if (!cluster) {
    return metrics.nodes.length > 0 && metrics.nodes.every(({ values }) => values.synaxis_ready && values.synaxis_cluster_nodes === metrics.nodes.length);
  }
  const senders = new Set(metrics.nodes.map(({ node }) => node));
  return cluster.groups.every((group) => isCurrent(group) && senders.has(group.leader ?? '')) && cluster.nodes.every((node) => senders.has(node.name) || stateOf(node) === 'down');
}

/**
 * Returns one sentence for each thing that is wrong or not known. The cluster is healthy only if there is none.
 * @param {ClusterView} cluster
 */
export function problemsOf(cluster) {
  const unreported = cluster.groups.filter((group) => !isCurrent(group)).length;
  const problems = [
    ...cluster.nodes.filter((node) => stateOf(node) === 'down').map(({ name }) => `${name} is down.`),
    ...brokenLinks(cluster).map(([a, b]) => `The link between ${a} and ${b} is down.`),
    ...cluster.nodes.filter((node) => stateOf(node) === 'not ready').map(({ name }) => `${name} is not ready.`),
    ...cluster.nodes.filter((node) => stateOf(node) === 'up' && !reportOf(node.name)).map(({ name }) => `${name} does not report its state.`),
    ...(unreported ? [`The state of ${plural(unreported, 'group')} is unknown.`] : []),
  ];
  // A node that is down or not ready already explains the loss.
  const lacking = cluster.groups.filter(({ survives }) => survives?.lacking).length;
  if (lacking && !problems.length) {
    problems.push(`${plural(lacking, 'group')} ${lacking === 1 ? 'has' : 'have'} lost redundancy.`);
  }
  problems.push(...new Set(views.databases?.usage?.filter(({ full }) => full).map(({ db, resource }) => `Database ${db} is full (${resource}).`)));
  return problems.length || cluster.ok ? problems : ['A replica is far behind, or a group is changing its leader.'];
}

/**
 * Returns a sentence that says how many more failures every group survives.
 * @param {ClusterView} cluster
 */
export function toleranceOf({ nodes, groups }) {
  /** @param {'nodes' | 'zones'} kind */
  const least = (kind) => Math.min(...groups.map((group) => (isCurrent(group) && group.survives ? group.survives[kind] : NaN)));
  if (!Number.isFinite(least('nodes'))) {
    return 'It is unknown how many failures the cluster survives.';
  }
  const zones = nodes.some(({ zone }) => zone) ? ` and ${plural(least('zones'), 'zone failure')}.` : '. No zones are set.';
  return `The cluster now survives ${plural(least('nodes'), 'node failure')}${zones}`;
}

/** Returns true only if the cluster is known to be healthy. */
export const isHealthy = () => isLive() && views.cluster !== undefined && problemsOf(views.cluster).length === 0;

/**
 * Returns the summary of the status line. It mentions the largest lag only if every replica's lag is known.
 * @param {ClusterView} cluster
 */
export function summaryOf(cluster) {
  const { self, quorum, nodes, groups } = cluster;
  if (!quorum) {
    const reached = nodes.filter(({ state }) => state === 'up').length;
    const others = `${self} reaches ${reached} of ${nodes.length} nodes, which is no quorum. The state of the cluster is unknown.`;
    return nodes.some((node) => node.self) ? others : `${self} is not a member. The state of the cluster is unknown.`;
  }
  const up = nodes.filter((node) => stateOf(node) !== 'down').length;
  const led = groups.filter((group) => isCurrent(group) && group.leader).length;
  const lags = groups.flatMap(({ replicas }) => replicas.map(({ lag }) => lag ?? NaN));
  const largest = Math.max(...lags);
  const atLeast = led < groups.length && brokenLinks(cluster).length ? 'at least ' : '';
  return `${up} of ${nodes.length} nodes up, ${atLeast}${led} of ${groups.length} groups have a leader${Number.isFinite(largest) ? `, largest lag ${count(largest)}` : ''}`;
}
