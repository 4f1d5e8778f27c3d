/** The status line at the top of the page: the cluster's health, or the state of the connection if it is not live. */
import { h } from './dom.js';
import { link, refusals, views } from './event_stream.js';
import { homeName, otherNodes } from './failover.js';
import { clock, plural } from './format.js';
import { problemsOf, summaryOf, toleranceOf } from './health.js';

/** Renders links to the other nodes' consoles, because a browser may reach a node that refuses this page's origin. */
function otherConsoles() {
  const links = otherNodes().map(([name, origin]) => [' ', h('a', { href: `${origin}/${location.hash}` }, name)]);
  return links.length ? [h('p', { class: 'hint' }, 'Consoles of the other nodes:', links)] : [];
}

/** Renders the status line while no node sends views. */
function disconnected() {
  const node = views.cluster?.self ?? 'The node';
  const what = link.error ? `${node} refuses the console (${link.error})` : `${node} does not answer`;
  const since = link.heardAt ? ` since ${clock(link.heardAt)}` : '';
  const retry = otherNodes().length ? 'trying all nodes' : 'trying again';
  return [h('p', { class: 'sentence bad' }, `${what}; ${retry}. The state of the cluster is unknown${since}.`), ...otherConsoles()];
}

/** Renders the number of gateways, if there are any. Each links to every member, so the highest count is used. */
function gateways() {
  const linked = Math.max(0, ...(views.metrics?.nodes ?? []).map(({ values }) => values.synaxis_gateway_links ?? 0));
  return linked ? [h('p', { class: 'hint', id: 'gateways' }, `${plural(linked, 'gateway')} linked`)] : [];
}

/** Renders the status line. */
export function status() {
  const { cluster } = views;
  if (link.now === 'locked') {
    return [h('p', { class: 'sentence warn' }, 'This cluster requires a password.')];
  }
  if (link.now === 'refused') {
    return [h('p', { class: 'sentence warn' }, 'Your user does not have permission to view this cluster.')];
  }
  if (link.now === 'stale') {
    return disconnected();
  }
  if (!cluster && refusals.cluster) {
    return [h('p', { class: 'sentence' }, 'Connected. Your user does not have permission to view the cluster status.')];
  }
  if (!cluster || link.now === 'connecting') {
    return [h('p', { class: 'sentence' }, 'Connecting…')];
  }
  const problems = problemsOf(cluster);
  const switched = homeName() && homeName() !== cluster.self ? ` (switched from ${homeName()})` : '';
  return [
    h('p', { class: `sentence ${problems.length ? 'bad' : 'good'}` }, summaryOf(cluster)),
    h('p', { class: 'hint', id: 'in-use' }, `Using ${cluster.self}${switched}, Synaxis ${cluster.version}, ${cluster.consensus === 'pbft' ? 'PBFT' : 'Raft'}`),
    ...(cluster.quorum ? [h('p', { class: 'hint', id: 'tolerance' }, toleranceOf(cluster))] : []),
    ...gateways(),
    ...(cluster.quorum && problems.length ? [h('p', { class: 'problems bad' }, problems.join(' '))] : []),
    ...(cluster.quorum ? [] : otherConsoles()),
  ];
}
