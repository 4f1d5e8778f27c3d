/**
 * Searches locks by name on the server. The event stream carries only 100 locks, so the search field finds the others
 * through GET /locks.
 */
import { views } from './event_stream.js';
import { inPath, send } from './request.js';

/** @typedef {import('./types').Resource} Resource */

const REFRESH_MS = 2000; // the search is repeated at this interval, because locks change
const MOST = 100;

let searchText = '';
let searchedAt = 0;
/** @type {Resource[]} */
let found = [];

/**
 * Returns a glob pattern that matches any name containing the text, with special characters escaped.
 * @param {string} text
 */
const patternOf = (text) => `*${text.replace(/[\\*?[\]]/g, '\\$&')}*`;

/**
 * Converts a row of GET /locks, which has only the first holder and the numbers of holders and waiters.
 * @param {Record<string, unknown>} row
 */
function resourceOf({ resource, state, token, owner, holders, waiters }) {
  const further = Number(holders) - 1;
  return /** @type {Resource} */ ({ resource, mode: state, token, holders: holders ? [{ owner, further }] : [], waiters: [], waiting: waiters });
}

/**
 * Returns the matching locks of a database, with the prefix that they have in the event stream.
 * @param {number} db
 * @param {string} text
 */
async function searchIn(db, text) {
  const { ok, body } = await send({ method: 'GET', path: `/locks?match=${inPath(patternOf(text))}&count=${MOST}&db=${db}` });
  const locks = ok ? /** @type {Record<string, unknown>[]} */ (body.locks).map(resourceOf) : [];
  return db === 0 ? locks : locks.flatMap((lock) => (typeof lock.resource === 'string' ? [{ ...lock, resource: `{db#${db}}${lock.resource}` }] : []));
}

/**
 * Runs the search, and stores the result unless the search text has changed in the meantime. A failed search
 * discards the previous result, whose holders may have changed.
 * @param {string} text
 */
async function search(text) {
  const results = [];
  for (const { db } of views.databases?.databases ?? [{ db: 0 }]) {
    results.push(...(await searchIn(db, text)));
    if (text !== searchText) {
      return;
    }
  }
  [found, searchedAt] = [results, Date.now()];
}

/**
 * Returns the latest results for the text, and starts a search in the background if one is due. New results appear at
 * the next redraw, which happens within a second.
 * @param {string} text
 */
export function searchLocks(text) {
  if (text !== searchText) {
    [searchText, searchedAt, found] = [text, 0, []];
  }
  if (text && Date.now() - searchedAt > REFRESH_MS) {
    searchedAt = Infinity; // No refresh begins until this search has ended.
    search(text);
  }
  return found;
}
