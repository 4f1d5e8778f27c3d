/** The upper part of the Cache tab: the use of CACHE_MEMORY on each node, and the keys and memory of each database. */
import { h } from './dom.js';
import { absent } from './empty_states.js';
import { views } from './event_stream.js';
import { bytes, figure, levelBar, partialCount, partialValue, percent, unknown } from './format.js';
import { table } from './pager.js';

/** @typedef {import('./types').CacheNode} CacheNode */
/** @typedef {import('./types').Database} Database */

const NEARLY_FULL = 0.9;

/** @param {CacheNode} node */
const shareOf = ({ memory_bytes: used, memory_limit: limit }) => (limit ? used / limit : 0);

/** @param {CacheNode} node */
const usageOf = ({ memory_bytes: used, memory_limit: limit }) => (limit ? `${bytes(used)} of ${bytes(limit)}` : `${bytes(used)}, no limit`);

/**
 * Returns true if every group that stores keys of the database was reported.
 * @param {Database} database
 */
const isCounted = ({ groups, total_groups: total }) => groups.length >= total;

/** @param {Database} database */
function databaseCells(database) {
  const { db, keys = 0, expiring = 0, bytes: size = 0, unmeasured } = database;
  const counted = isCounted(database);
  const memory = unmeasured ? h('span', { class: 'unknown' }, 'measuring…') : counted ? bytes(size) : size ? `at least ${bytes(size)}` : unknown();
  return [db, h('b', null, partialCount(keys, counted)), partialCount(expiring, counted), memory];
}

/** @param {Database[] | undefined} databases */
function databaseTable(databases) {
  if (!databases) {
    return absent('databases', 'the databases');
  }
  const shown = databases.filter((database) => database.keys || !isCounted(database));
  return shown.length
    ? [table('Databases', ['Database', 'Keys', 'With a TTL', 'Memory'], shown.map(databaseCells)), h('p', { class: 'hint' }, "A database's memory is that of its keys and values. A node's also includes the bookkeeping for cached copies and eviction.")]
    : h('p', { class: 'hint' }, 'No database has keys.');
}

/**
 * Renders a node's row. `node` is undefined if the node has not reported its memory.
 * @param {string} name
 * @param {CacheNode | undefined} node
 */
const nodeCells = (name, node) =>
  node ? [name, usageOf(node), node.memory_limit ? h('div', { class: 'depth' }, h('b', { class: shareOf(node) >= NEARLY_FULL ? 'bad' : '' }, percent(shareOf(node))), levelBar(shareOf(node), 1)) : '-'] : [name, unknown(), unknown()];

/**
 * Renders the figures of keys and memory, followed by `others`, and the tables of databases and nodes.
 * @param {import('./types').CacheView} cache
 * @param {Node[]} others
 */
export function keyMemory(cache, others) {
  const databases = views.databases?.databases;
  const keys = databases && partialCount(databases.reduce((sum, database) => sum + (database.keys ?? 0), 0), databases.every(isCounted));
  const [fullest] = [...cache.nodes].sort((a, b) => shareOf(b) - shareOf(a));
  const names = (views.cluster?.nodes.map(({ name }) => name) ?? cache.nodes.map(({ node }) => node));
  return [
    h('dl', { class: 'figures' }, figure('keys', keys), figure('memory on the fullest node', fullest && partialValue(usageOf(fullest), !cache.unseen), fullest && shareOf(fullest) >= NEARLY_FULL ? 'bad' : ''), others),
    h(
      'div',
      { class: 'split', 'data-key': 'memory' },
      h('div', null, h('h2', null, 'Keys by database'), databaseTable(databases)),
      h('div', null, h('h2', null, 'Memory by node'), table('Memory by node', ['Node', 'Used of CACHE_MEMORY', 'Usage'], names.map((name) => nodeCells(name, cache.nodes.find(({ node }) => node === name))))),
    ),
  ];
}
