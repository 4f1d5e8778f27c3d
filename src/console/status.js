/** The status line at the top of the page: the cluster's health, or the state of the connection if it is not live. */
import { h } from './dom.js';
import { link, refusals, views } from './event_stream.js';
import { homeName, otherNodes } from './failover.js';
import { clock, percent, plural } from './format.js';
import { problemsOf, summaryOf, toleranceOf } from './health.js';
import { rateOf, seriesOf } from './metric_samples.js';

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

/**
 * Returns the values of a metric about gateways that are not zero, by a label. Each gateway reports to every member, so
 * the highest value of any member is used.
 * @param {string} metric
 * @param {string} [label]
 */
function highest(metric, label = '') {
  const series = [...seriesOf(metric)].filter(({ last }) => last > 0).sort((a, b) => a.last - b.last);
  return [...new Map(series.map(({ labels, last }) => [labels[label], last]))].sort();
}

/**
 * Returns the sum of a counter over the members that report.
 * @param {string} metric
 */
const sumOf = (metric) => [...seriesOf(metric)].reduce((sum, { last }) => sum + last, 0);

/** Describes the use of the gateways' copies, or returns an empty string if they have none. */
function copies() {
  const [hits, misses] = [sumOf('synaxis_via_gateway_cache_hits_total'), sumOf('synaxis_via_gateway_cache_misses_total')];
  const waits = plural(sumOf('synaxis_cache_gateway_waits_total'), 'wait');
  return hits + misses ? `; copies: ${plural(hits, 'hit')} (${percent(hits / (hits + misses))}), ${plural(misses, 'miss', 'misses')}, ${waits} for a silent gateway` : '';
}

/** Renders the number of gateways, their releases and their problems, if there are any. */
function gateways() {
  const releases = highest('synaxis_gateway_releases', 'version').map(([version, count]) => `, ${count} on ${version}`).join('');
  const failed = highest('synaxis_gateway_failed_requests_total').map(([, count]) => `, ${plural(count, 'failed request')}`).join('');
  const problems = [
    ...([...seriesOf('synaxis_gateway_failed_requests_total')].some(rateOf) ? ['Requests are failing at gateways.'] : []),
    ...highest('synaxis_gateway_broken_links', 'peer').map(([peer, count]) => `${plural(count, 'gateway')} cannot reach ${peer} directly.`),
    ...highest('synaxis_gateway_old_secret_links').map(([, count]) => `The old secret is still used by ${plural(count, 'gateway')}.`),
  ];
  return [
    ...highest('synaxis_gateway_links').map(([, count]) => h('p', { class: 'hint', id: 'gateways' }, `${plural(count, 'gateway')} linked${releases}${failed}${copies()}`)),
    ...(problems.length ? [h('p', { class: 'problems warn', id: 'gateway-problems' }, problems.join(' '))] : []),
  ];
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
