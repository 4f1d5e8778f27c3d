/** The Cache tab: the keys and their memory, each node's hit ratio, and the MESI states of its cached copies. */
import { chartsOf } from './charts.js';
import { h, s } from './dom.js';
import { bytes, count, figure, partialCount, partialValue, percent, unknown } from './format.js';
import { views } from './event_stream.js';
import { absent, empty } from './empty_states.js';
import { keyMemory } from './key_memory.js';

/** @typedef {import('./types').CacheNode} CacheNode */

const STATES = /** @type {const} */ ({ M: 'modified: only this node has the newest value', E: 'exclusive: no other node has a copy', S: 'shared: other nodes may have copies' });

/**
 * Draws a node's cached copies as a bar divided by MESI state. A node with `most` copies fills the width.
 * @param {CacheNode} node
 * @param {number} most
 */
function lines({ node, lines: has }, most) {
  let x = 0;
  return s(
    'svg',
    { class: 'mesi', viewBox: '0 0 100 10', preserveAspectRatio: 'none', role: 'img', 'aria-label': `${node}: ${has.M} modified, ${has.E} exclusive, ${has.S} shared` },
    s('rect', { width: 100, height: 10, class: 'none' }),
    /** @type {('M' | 'E' | 'S')[]} */ (['M', 'E', 'S']).map((state) => {
      const width = most ? (has[state] / most) * 100 : 0;
      x += width;
      return s('rect', { class: state, x: x - width, width, height: 10 });
    }),
  );
}

/**
 * Renders one node's table row. `most` is the largest number of copies on any node.
 * @param {CacheNode} node
 * @param {number} most
 */
const row = (node, most) =>
  h(
    'tr',
    { 'data-key': node.node },
    h('td', null, node.node),
    h('td', { class: 'n' }, h('b', null, node.hits + node.misses ? percent(node.hit_rate) : '-')),
    h('td', { class: 'n' }, count(node.hits)),
    h('td', { class: 'n' }, count(node.misses)),
    h('td', { class: 'wide' }, lines(node, most)),
    /** @type {('M' | 'E' | 'S')[]} */ (['M', 'E', 'S']).map((state) => h('td', { class: 'n' }, count(node.lines[state]))),
    h('td', { class: 'n' }, count(node.invalidations)),
    h('td', { class: 'n' }, count(node.flushes)),
    h('td', { class: 'n' }, bytes(node.bytes)),
  );

/**
 * Returns the names of the members that did not report their cache.
 * @param {import('./types').CacheView} view
 */
const missingFrom = ({ nodes }) => (views.cluster?.nodes ?? []).map(({ name }) => name).filter((name) => !nodes.some(({ node }) => node === name));

/**
 * Formats the hit ratio of the nodes that reported. Returns undefined if they had no reads and others did not report.
 * @param {import('./types').CacheView} view
 */
export function hitRatioOf(view) {
  const hits = view.nodes.reduce((all, node) => all + node.hits, 0);
  const reads = view.nodes.reduce((all, node) => all + node.misses, hits);
  return reads ? partialValue(percent(hits / reads), !view.unseen) : view.unseen ? undefined : '-';
}

/**
 * Renders the Cache tab.
 * @param {import('./types').Views} now
 */
export function cache({ cache: view }) {
  if (!view) {
    return [absent('cache', 'the cache')];
  }
  /** @param {(node: CacheNode) => number} of */
  const sum = (of) => view.nodes.reduce((all, node) => all + of(node), 0);
  /** @param {number} value */
  const total = (value) => partialCount(value, !view.unseen);
  const [reads, copies] = [sum(({ hits: all, misses }) => all + misses), sum(({ lines: has }) => has.M + has.E + has.S)];
  const most = Math.max(...view.nodes.map(({ lines: has }) => has.M + has.E + has.S));
  return [
    ...keyMemory(view, [figure('cache hit ratio', hitRatioOf(view)), figure('cached copies', total(copies)), figure('invalidations', total(sum(({ invalidations: all }) => all))), figure('flushes', total(sum(({ flushes: all }) => all)))]),
    h('h2', null, 'Cached copies by node'),
    ...(reads + copies || view.unseen
      ? []
      : [
          empty('No cached copies', 'Write a key on one node and read it on another. That node caches a copy until the next write.', ['SET price 10', 'GET price'], [
            ['Set a key here', 'recipe', 'set'],
            ['Show an invalidation', 'scene', 'copies'],
          ]),
        ]),
    h(
      'div',
      { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': 'Cached copies by node' },
      h(
        'table',
        null,
        h('thead', null, h('tr', null, h('th', null, 'Node'), ['Hit ratio', 'Hits', 'Misses'].map((title) => h('th', { class: 'n' }, title)), h('th', null, 'Copies by state'), Object.keys(STATES).map((state) => h('th', { class: 'n' }, h('abbr', { class: `state ${state}`, title: STATES[/** @type {'M'} */ (state)] }, state))), ['Invalidations', 'Flushes', 'Size'].map((title) => h('th', { class: 'n' }, title)))),
        h('tbody', null, view.nodes.map((node) => row(node, most)), missingFrom(view).map((name) => h('tr', { 'data-key': name }, h('td', null, name), h('td', { colspan: 10 }, unknown())))),
      ),
    ),
    h('ul', { class: 'key' }, Object.entries(STATES).map(([state, text]) => h('li', null, h('i', { class: `state ${state}` }, state), ` ${text}`))),
    h('h2', null, 'Recent activity'),
    chartsOf('cache', ['Hits and misses', 'Coherence requests', 'Invalidations and evictions']),
  ];
}
