/** The Queues tab: the job queues and a sortable table of topics, or the page of the topic that the URL names. */
import { act, changed, on } from './actions.js';
import { chartsOf, totalOf } from './charts.js';
import { h } from './dom.js';
import { absent, empty, unseenAll, unseenGroups } from './empty_states.js';
import { count, duration, figure, nameOf, partialCount, plural, textOf, unknown } from './format.js';
import { isLibraryStream, jobQueues } from './job_queues.js';
import { isWanted, searchField, wantedText } from './search.js';
import { openTab } from './tabs.js';
import { linked, topicLink, topicOfId, withoutPrefix } from './topic_names.js';
import { topicPage } from './topic_page.js';
import { topicRows } from './topic_rows.js';

/** @typedef {import('./topic_rows.js').Row} Row */

const PAGE_ROWS = 50;
const { compare } = new Intl.Collator('en', { numeric: true });

/** @type {(field: 'ready' | 'retrying' | 'oldest') => (row: Row) => number} */
const largest = (field) => (row) => Math.max(0, ...row.groups.map((group) => group[field]));
/** @type {(field: 'in_flight' | 'dead') => (row: Row) => number} */
const total = (field) => (row) => row.groups.reduce((sum, group) => sum + group[field], 0);

/**
 * The numeric columns: how each value is computed, and the member of Row.exact that applies to it.
 * @type {Record<string, [(row: Row) => number, keyof Row['exact']]>}
 */
const COLUMNS = {
  Stored: [(row) => row.stored, 'stored'],
  Ready: [largest('ready'), 'ready'],
  'In flight': [total('in_flight'), 'groups'],
  Delayed: [(row) => Math.max(0, ...row.groups.map(({ delayed, retrying }) => delayed - retrying)), 'ready'],
  Retrying: [largest('retrying'), 'ready'],
  Dead: [total('dead'), 'groups'],
  'Longest wait': [largest('oldest'), 'ready'],
  Groups: [(row) => row.groups.length, 'groups'],
  Consumers: [(row) => row.consumers, 'consumers'],
};

const shown = { column: 'Topic', descending: false, page: 0, filter: '' };

on('sort-topics', (column) => Object.assign(shown, { column, descending: column === shown.column ? !shown.descending : column !== 'Topic', page: 0 }));
on('turn-topics', (step) => (shown.page += Number(step)));

// Drawing refreshes the data, and a restricted user's event stream may be too quiet to cause it.
setInterval(() => openTab() === 'queues' && changed(), 2000);

/** @type {(row: Row, column: string) => HTMLElement} */
function cell(row, column) {
  const [value, exact] = [COLUMNS[column][0](row), row.exact[COLUMNS[column][1]]];
  let text = partialCount(value, exact);
  if (column === 'Longest wait') {
    text = value ? `${exact ? '' : 'at least '}${duration(value * 1000)}` : exact ? '-' : unknown();
  } else if (exact && column !== 'Stored' && (row.groups.length === 0 || (row.stream && column === 'Consumers'))) {
    text = '-';
  }
  return h('td', { 'data-of': column, class: `n ${value === 0 ? 'zero' : column === 'Dead' ? 'bad' : column === 'Retrying' ? 'warn' : ''}` }, text);
}

/** @param {Row} row */
const tableRow = (row) =>
  h('tr', { 'data-key': topicLink(row.topic) },
    h('td', null, h('a', { href: topicLink(row.topic) }, nameOf(row.topic)), row.stream && [' ', h('span', { class: 'tag' }, 'stream')], row.groups.some(({ paused }) => paused) && [' ', h('span', { class: 'tag warn' }, 'paused')]),
    Object.keys(COLUMNS).map((column) => cell(row, column)));

/** @type {(rows: Row[], column: string, areAll: boolean) => import('./charts.js').Total} */
function sumOf(rows, column, areAll) {
  const [value, exactness] = COLUMNS[column];
  return { value: rows.reduce((sum, row) => sum + value(row), 0), complete: areAll && rows.every((row) => row.exact[exactness]) };
}

/** @param {string} column */
const heading = (column) =>
  h('th', { class: column in COLUMNS && 'n', 'aria-sort': column === shown.column && (shown.descending ? 'descending' : 'ascending') }, h('button', { type: 'button', 'aria-label': `Sort by ${column}`, ...act('sort-topics', column) }, column));

/** @param {Row[]} all */
function topicTable(all) {
  const [value, sign] = [COLUMNS[shown.column]?.[0], shown.descending ? -1 : 1];
  const rows = all.filter(({ topic, text, groups }) => withoutPrefix(topic).name === topicOfId(wantedText().trim()) || isWanted([text, ...groups.map(({ group }) => textOf(group))]));
  if (rows.length === 0) {
    return [h('p', { class: 'hint' }, 'No listed topic matches.')];
  }
  rows.sort((a, b) => sign * (value ? value(a) - value(b) : compare(a.text, b.text)) || compare(a.text, b.text));
  const last = Math.ceil(rows.length / PAGE_ROWS) - 1;
  Object.assign(shown, { page: shown.filter === wantedText() ? Math.max(0, Math.min(shown.page, last)) : 0, filter: wantedText() });
  const [from, to] = [shown.page * PAGE_ROWS, Math.min(rows.length, (shown.page + 1) * PAGE_ROWS)];
  /** @type {(label: string, step: number, end: number) => HTMLElement} */
  const turn = (label, step, end) => h('button', { type: 'button', class: 'small', 'aria-label': `${label} topics`, 'aria-disabled': shown.page === end && 'true', ...act('turn-topics', step) }, label);
  return [
    last > 0 && h('p', { class: 'pager', 'data-key': 'pager' }, turn('Previous', -1, 0), turn('Next', 1, last), h('small', null, `${count(from + 1)} to ${count(to)} of ${plural(rows.length, 'topic')}`)),
    h('div', { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': 'Topics', 'data-key': 'table' },
      h('table', { class: 'stack topics' }, h('thead', null, h('tr', null, ['Topic', ...Object.keys(COLUMNS)].map(heading))), h('tbody', null, rows.slice(from, to).map(tableRow)))),
  ];
}

/**
 * Renders the topics and streams, except for those that libraries keep for themselves.
 * @param {import('./types').Views} now
 */
function topics({ queues: view, jobs, metrics }) {
  if (!view) {
    return [absent('queues', 'the queues')];
  }
  const { rows, truncated } = topicRows(view);
  const listed = rows.filter(({ topic, groups }) => groups.length || !isLibraryStream(jobs, topic));
  if (!listed.length && !truncated) {
    return [
      view.unseen > 0 ? unseenAll('Topics', view.unseen) : empty('No topics', 'Publishing a message creates its topic. Publish on any node, and consume on another:', ['QUEUE.PUBLISH mail "to berlin" KEY ann', 'QUEUE.CONSUME mail GROUP senders CONSUMER s1 BLOCK 5000 SHARED'], [
        ['Publish a message here', 'recipe', 'publish'],
        ['Show a dead letter', 'scene', 'dead'],
      ]),
    ];
  }
  // Totals from the metrics also cover the topics that are not listed, but a restricted user may not see the metrics.
  const [waiting, flying, dead] = metrics
    ? ['Waiting', 'In flight', 'Dead letters'].map((title) => totalOf('queues', title))
    : ['Ready', 'In flight', 'Dead'].map((column) => sumOf(listed, column, !truncated));
  /** @param {import('./charts.js').Total} sum */
  const text = ({ value, complete }) => partialCount(value, complete && !view.unseen);
  return [
    h('dl', { class: 'figures' }, figure('topics', partialCount(listed.length, !view.unseen && !truncated)), figure('messages waiting', text(waiting)), figure('in flight', text(flying)), figure('dead letters', text(dead), dead.value ? 'bad' : '')),
    unseenGroups(view.unseen),
    topicTable(listed),
    truncated && h('p', { class: 'hint' }, 'Some topics are not listed. ', wantedText() ? h('a', { href: topicLink(wantedText()) }, 'Open ', nameOf(wantedText())) : 'To open one, search for its whole name.'),
    h('h2', null, 'Recent activity'),
    chartsOf('queues', ['Message rates', 'Ready messages', 'Failed deliveries']),
  ];
}

/**
 * Renders the Queues tab.
 * @param {import('./types').Views} now
 */
export function queues(now) {
  const { topic } = linked();
  if (topic) {
    return topicPage(topic);
  }
  const search = now.queues?.topics.length || now.jobs?.queues.length ? searchField('a queue, topic, consumer group or job ID', Infinity) : null;
  const jobs = jobQueues(now.jobs);
  return [...(search instanceof Node ? [search] : []), ...jobs, h('section', { id: 'topics-and-streams', 'data-key': 'topics', 'aria-label': 'Topics and streams' }, jobs.length > 0 && h('h2', null, 'Topics and streams'), topics(now))];
}
