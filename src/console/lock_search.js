/**
 * Searches locks by name and by owner on the server. The event stream carries only 100 locks, and 20 owners of each, so
 * the search field finds the others through GET /locks.
 */
import { views } from './event_stream.js';
import { fetchBody, Pager, ReadError } from './pager.js';
import { inPath } from './request.js';
import { inDatabase } from './topic_names.js';

/** @typedef {import('./types').Resource} Resource */

const MOST = 100;
const REFRESH_MS = 2000;
const REST_FACTOR = 10; // A search of millions of locks is repeated only after this multiple of its duration.

/**
 * Returns a glob pattern that matches any name containing the text, in either case.
 * @param {string} text
 */
const patternOf = (text) => `*${text.replace(/[\\*?[\]]/g, '\\$&').replace(/[a-z]/gi, (letter) => `[${letter.toLowerCase()}${letter.toUpperCase()}]`)}*`;

/**
 * Converts a row of GET /locks, which has only one holder and the numbers of holders and waiters.
 * @type {(db: number, row: Record<string, unknown>) => Resource}
 */
const resourceOf = (db, { resource, state, token, owner, holders, waiters }) =>
  /** @type {Resource} */ ({ resource: inDatabase(db, /** @type {import('./types').Name} */ (resource)), mode: state, token, holders: holders ? [{ owner, further: Number(holders) - 1 }] : [], waiters: [], waiting: waiters });

/** @type {Pager<string, {locks: Resource[], tookMs: number}>} */
const search = new Pager('lock-search', async (text, isWanted) => {
  const [began, locks] = [Date.now(), /** @type {Resource[]} */ ([])];
  for (const { db } of views.databases?.databases ?? Array.from({ length: 16 }, (_, number) => ({ db: number }))) {
    for (const field of ['match', 'owner']) {
      const ignoredCodes = field === 'owner' ? ['NOPERM', 'LOADING'] : ['NOPERM']; // Cluster version 12 cannot search by owner.
      for (let cursor = ''; cursor !== '0' && locks.length < MOST && isWanted();) {
        const page = await fetchBody({ method: 'GET', path: `/locks?${field}=${inPath(patternOf(text))}&count=${MOST}&db=${db}&cursor=${cursor || 0}` })
          .catch((error) => (error instanceof ReadError && ignoredCodes.includes(error.code) ? { locks: [], cursor: '0' } : Promise.reject(error)));
        locks.push(.../** @type {Record<string, unknown>[]} */ (page.locks).map((row) => resourceOf(db, row)));
        cursor = String(page.cursor);
      }
    }
  }
  return { content: { locks, tookMs: Date.now() - began }, next: null };
});

/**
 * Returns the latest results for the text, and a note if they are incomplete. It starts a search if one is due.
 * @param {string} text
 */
export function searchLocks(text) {
  if (!text) {
    search.close();
  } else if (text !== search.positions[0]) {
    search.start(text);
  }
  search.keepFresh(Math.max(REFRESH_MS, REST_FACTOR * (search.page?.content.tookMs ?? 0)));
  const note = text && search.body('all locks', ({ locks }) => locks.length >= MOST && 'More locks may match.');
  return { found: search.page?.content.locks ?? [], note };
}
