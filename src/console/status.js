/** The status line at the top of the page: the cluster's health, or the state of the connection if it is not live. */
import { addressOf } from './cluster.js';
import { h } from './dom.js';
import { clock } from './format.js';
import { link, refusals, views } from './event_stream.js';

/** Renders links to the other nodes' consoles, for use when this node does not respond. */
const others = () =>
  (views.cluster?.nodes ?? [])
    .filter(({ self, state, http_port: port }) => !self && state === 'up' && port)
    .map((node) => [' ', h('a', { href: addressOf(node) + location.hash }, node.name)]);

export function status() {
  const { cluster } = views;
  if (link.now === 'locked') {
    return [h('p', { class: 'sentence warn' }, 'This cluster wants a password.')];
  }
  if (link.now === 'refused') {
    return [h('p', { class: 'sentence warn' }, 'Your user has no right to look.')];
  }
  if (link.now === 'stale') {
    const since = link.heardAt ? ` What you see is from ${clock(link.heardAt)}.` : '';
    return [h('p', { class: 'sentence bad' }, `${cluster?.self ?? 'The node'} does not answer; trying again.${since}`, cluster && [' Other nodes:', others()])];
  }
  if (!cluster && refusals.cluster) {
    return [h('p', { class: 'sentence' }, 'Connected. Your user may not see how the cluster is.')];
  }
  if (!cluster) {
    return [h('p', { class: 'sentence' }, 'Connecting…')];
  }
  return [h('p', { class: `sentence ${cluster.ok ? 'good' : 'bad'}` }, cluster.sentence), h('p', { class: 'hint' }, `${cluster.self}, Synaxis ${cluster.version}, ${cluster.consensus === 'pbft' ? 'PBFT' : 'Raft'}`)];
}
