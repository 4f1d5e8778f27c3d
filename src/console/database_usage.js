/** The table on the Cluster tab that shows how much of each shared resource the databases use. */
import { h } from './dom.js';
import { absent } from './empty_states.js';
import { views } from './event_stream.js';
import { bytes, unknown } from './format.js';
import { table } from './pager.js';

const RESOURCES = { keys: 'Keys', queues: 'Queues', locks: 'Locks', disk: 'Disk' };

/**
 * Renders the figures of a node that refuses the database, or else of the node on which it uses the most.
 * @param {import('./types').DatabaseUsage[]} rows
 */
function cell(rows) {
  const [worst] = rows.sort((a, b) => Number(b.full) - Number(a.full) || b.used - a.used);
  if (!worst) {
    return unknown();
  }
  const { used, limit, quota, full } = worst;
  return [h('b', { class: full ? 'bad' : '' }, bytes(used), full && ', full'), limit > 0 && h('small', null, ` ${limit === quota ? 'quota' : 'limit'} ${bytes(limit)}`)];
}

/** Renders the heading and the table of the databases that are in use. */
export function databaseUsage() {
  const rows = views.databases?.usage;
  const numbers = [...new Set(rows?.map(({ db }) => db))].sort((a, b) => a - b);
  const cells = numbers.map((db) => [db, ...Object.keys(RESOURCES).map((resource) => cell((rows ?? []).filter((row) => row.db === db && row.resource === resource)))]);
  const hint = h('p', { class: 'hint' }, cells.length ? 'Each figure is from the reporting node on which the database uses the most.' : 'No node reports a database in use.');
  return [h('h2', null, 'Databases'), h('div', { 'data-key': 'usage' }, views.databases ? [cells.length > 0 && table('Use by database', ['Database', ...Object.values(RESOURCES)], cells), hint] : absent('databases', 'the databases'))];
}
