/**
 * Supplies the rows of the table of topics. They come from the event stream while that covers all topics, and otherwise
 * from GET /topics/counts, which is requested only while the table is shown.
 */
import { textOf } from './format.js';
import { fetchBody, Pager } from './pager.js';
import { ownerOf, toBytes } from './topic_names.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {{group: Name, ready: number, delayed: number, retrying: number, in_flight: number, dead: number, oldest: number, paused: number}} GroupCounts */

/**
 * `exact` says which figures are more than lower bounds. Its member `ready` also covers `delayed`, which includes
 * `retrying`, and `oldest`.
 * @typedef {{topic: Name, text: string, stream: boolean, stored: number, consumers: number, groups: GroupCounts[], exact: Record<'stored' | 'ready' | 'groups' | 'consumers', boolean>}} Row
 */

const REFRESH_MS = 5000;
const MEMBERS_SHOWN = 20; // The event stream lists at most this many members of a consumer group.

/** @param {Row} row */
const isShown = ({ topic, groups }) => groups.length > 0 || !ownerOf(topic);

/**
 * Adds up the nodes' reports.
 * @param {import('./types').TopicCounts} counts
 */
function addUp({ reports = [], unseen, partial }) {
  /** @type {Map<string, Row>} */
  const rows = new Map();
  const all = !unseen && !partial;
  for (const [topic, stream, stored, isExact, consumers, ...groups] of reports.flatMap(({ topics }) => topics)) {
    const row = rows.get(toBytes(topic)) ?? { topic, text: textOf(topic), stream, stored: 0, consumers: 0, groups: [], exact: { stored: all, ready: all, groups: all, consumers: all } };
    rows.set(toBytes(topic), row);
    row.stored += stored;
    row.consumers += consumers;
    row.exact.stored &&= isExact;
    for (const [group, ready = 0, delayed = 0, flying = 0, dead = 0, oldest = 0, paused = 0, retrying = 0] of groups) {
      const sum = row.groups.find((one) => textOf(one.group) === textOf(group));
      if (sum) {
        Object.assign(sum, { ready: sum.ready + ready, delayed: sum.delayed + delayed, retrying: sum.retrying + retrying, in_flight: sum.in_flight + flying, dead: sum.dead + dead, oldest: Math.max(sum.oldest, oldest), paused: sum.paused + paused });
      } else {
        row.groups.push({ group, ready, delayed, retrying, in_flight: flying, dead, oldest, paused });
      }
    }
  }
  return [...rows.values()].filter(isShown);
}

const pager = new Pager('topic-counts', async () => {
  const counts = /** @type {import('./types').TopicCounts} */ (await fetchBody({ method: 'GET', path: '/topics/counts' }));
  return { content: { rows: addUp(counts), unseen: counts.unseen, truncated: Boolean(counts.truncated) }, next: null };
});

/**
 * A topic's messages are all counted only if every Raft group was reported, and no node left the topic out.
 * @param {import('./types').QueuesView} view
 * @param {import('./types').Topic} topic
 * @returns {Row}
 */
function liveRow(view, { topic, stream = false, messages, held, groups, reports, truncated, held_reports: heldReports }) {
  const counted = view.unseen === 0 && (!view.truncated_reports || reports === view.reports);
  const complete = counted && !truncated;
  return {
    topic,
    text: textOf(topic),
    stream,
    stored: messages + held,
    consumers: groups.flatMap(({ members }) => members).length,
    groups: groups.map((group) => ({ ...group, oldest: Math.max(0, ...group.oldest_ready_seconds) })),
    exact: { stored: counted && heldReports === reports, ready: complete, groups: complete, consumers: complete && groups.every(({ members }) => members.length < MEMBERS_SHOWN) },
  };
}

/**
 * Returns the topics without the libraries' own, and whether some are missing because there are too many.
 * @param {import('./types').QueuesView} view
 */
export function topicRows(view) {
  const truncated = view.more > 0 || view.truncated_reports > 0;
  if (!truncated && !view.topics.some((topic) => topic.truncated)) {
    pager.close();
  } else if (pager.positions.length === 0) {
    pager.start(null);
  }
  pager.keepFresh(REFRESH_MS);
  // The event stream notices a failure first.
  return pager.page?.content.unseen === view.unseen ? pager.page.content : { rows: view.topics.map((topic) => liveRow(view, topic)).filter(isShown), truncated };
}
