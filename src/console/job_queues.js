/** The job queues of BullMQ, Celery, Sidekiq and RQ, which the Queues tab shows above the topics. */
import { h } from './dom.js';
import { absent, unseenGroups } from './empty_states.js';
import { link, refusals } from './event_stream.js';
import { count, figure, nameOf, partialCount, plural, textOf } from './format.js';
import { table } from './pager.js';
import { isWanted } from './search.js';

/** @typedef {import('./types').JobCounts} JobCounts */
/** @typedef {import('./types').JobQueue} JobQueue */
/** @typedef {import('./types').JobsView} JobsView */

/** What is shown in place of a count of which nothing is known, by the reason. */
const MISSING = { partial: 'unknown', forbidden: 'no permission', unrecorded: 'not recorded' };

/** How a library's counts differ from what their headings suggest. */
const NOTES = {
  Celery: 'Celery: active tasks are those that a worker has fetched and not acknowledged, including prefetched and scheduled ones. A running task counts only with task_acks_late. Failures are counted only in a result backend, and not by queue.',
  Sidekiq: 'Sidekiq: workers report their active jobs every few seconds. Failed jobs are those in the dead set.',
};

/**
 * Formats one count. A state that the library does not have is shown as a dash.
 * @param {JobCounts} counts
 * @param {import('./types').JobState} state
 */
function jobCount(counts, state) {
  const [jobs, reason] = [counts[state], counts.incomplete[state]];
  if (jobs === undefined) {
    return '-';
  }
  return jobs === null ? h('span', { class: 'unknown' }, MISSING[reason ?? 'partial']) : partialCount(jobs, !reason);
}

/** @param {JobQueue} queue */
const fullName = ({ prefix, queue }) => textOf(prefix) + textOf(queue);

/** @param {JobQueue} queue */
function cells(queue) {
  const prefix = textOf(queue.prefix);
  const name = queue.queue === null ? h('span', { class: 'unknown' }, 'queue unknown') : nameOf(queue.queue);
  return [
    h('span', null, prefix && prefix !== 'bull:' && h('small', null, nameOf(queue.prefix)), name, queue.paused && [' ', h('span', { class: 'tag warn' }, 'paused')]),
    queue.library,
    queue.db,
    h('b', null, jobCount(queue, 'waiting')),
    jobCount(queue, 'active'),
    jobCount(queue, 'delayed'),
    h('span', null, h('span', { class: queue.failed ? 'bad' : '' }, jobCount(queue, 'failed')), queue.retrying !== undefined && queue.retrying !== 0 && h('small', null, ' (to be retried: ', jobCount(queue, 'retrying'), ')')),
  ];
}

/**
 * Renders the reasons why queues may be missing from the list.
 * @param {JobsView} view
 */
const warnings = ({ unseen, scanning, truncated }) => [
  unseenGroups(unseen),
  scanning > 0 && h('p', { class: 'warn', 'data-key': 'scanning' }, 'The keys are still being scanned, so some queues may be missing.'),
  truncated > 0 && h('p', { class: 'warn', 'data-key': 'truncated' }, 'There are too many queues to count them all, so some are missing.'),
];

/**
 * Returns true if a stream holds the events of a listed BullMQ queue or the results of an RQ job, and so is not a topic
 * of the application.
 * @param {JobsView | undefined} view
 * @param {import('./types').Name} stream
 */
export const isLibraryStream = (view, stream) =>
  Boolean(
    view?.queues.some((queue) => {
      const database = queue.db ? `{db#${queue.db}}` : '';
      return queue.library === 'RQ' ? textOf(stream).startsWith(`${database}${textOf(queue.prefix)}rq:results:`) : queue.library === 'BullMQ' && textOf(stream) === `${database}${fullName(queue)}:events`;
    }),
  );

/**
 * Renders the section of job queues.
 * @param {JobsView | undefined} view
 */
export function jobQueues(view) {
  /** @param {import('./types').Child[]} children */
  const section = (...children) => h('section', { id: 'jobs', 'data-key': 'jobs', 'aria-label': 'Jobs' }, h('h2', null, 'Job queues'), children);
  if (!view) {
    // Without a connection, the topics' placeholder speaks for the whole tab.
    return link.now !== 'live' ? [] : [section(refusals.jobs ? h('p', { class: 'hint' }, `No permission: ${refusals.jobs}.`) : absent('jobs', 'the job queues'))];
  }
  const { queues, totals, more, restricted } = view;
  const scope = restricted && h('p', { class: 'hint' }, 'Only queues whose keys you may read are shown.');
  if (!queues.length) {
    return [section(warnings(view), totals.waiting === 0 && h('p', { class: 'hint' }, 'No queues of BullMQ, Celery, Sidekiq or RQ were found.'), scope)];
  }
  const states = /** @type {const} */ (['waiting', 'active', 'delayed', 'failed']);
  return [
    section(
      h('dl', { class: 'figures' }, states.map((state) => figure(`jobs ${state}`, jobCount(totals, state), state === 'failed' && totals.failed ? 'bad' : ''))),
      warnings(view),
      table('Job queues', ['Queue', 'Library', 'Database', 'Waiting', 'Active', 'Delayed', 'Failed'], queues.filter((queue) => isWanted([fullName(queue), queue.library])).map(cells)),
      more > 0 && h('p', { class: 'hint' }, `The totals include ${plural(more, 'smaller queue')} beyond the ${count(queues.length)} that are listed.`),
      scope,
      Object.entries(NOTES).map(([library, note]) => queues.some((queue) => queue.library === library) && h('p', { class: 'hint' }, note)),
    ),
  ];
}
