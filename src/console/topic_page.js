/** The page of one topic. It uses the same routes as applications, so the user's access rules apply to each section. */
import { act, on } from './actions.js';
import { h } from './dom.js';
import { views } from './event_stream.js';
import { bytes, count, dateTime, duration, exactDuration, nameOf, plural, textOf, unknown } from './format.js';
import { emptyNote, fields, isClusterInDoubt, Pager, table, whileDisconnected } from './pager.js';
import { actionButton } from './topic_actions.js';
import { messageList, messages } from './topic_messages.js';
import { linked, ownerOf, readTopic, topicLink } from './topic_names.js';
import { scheduleList, schedules } from './topic_schedules.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {import('./types').TopicInfo} TopicInfo */
/** @typedef {import('./types').GroupPosition} GroupPosition */
/** @typedef {{consumer: Name, node: string, partitions: number[]}} Member */

const REFRESH_MS = 2000;

/** @type {Pager<Name, TopicInfo>} */
const info = new Pager('topic', async (topic) => ({ content: /** @type {TopicInfo} */ (await readTopic('/topic', topic)), next: null }));

/** @type {Pager<{topic: Name, group: Name}, Partial<GroupPosition> & {members: Member[], mode?: string}>} */
const workers = new Pager('workers', async ({ topic, group }) => ({ content: /** @type {{members: Member[]}} */ (await readTopic('/group', topic, { group })), next: null }));

/** The consumer group whose messages and workers are shown. */
let chosenName = '';

function forget() {
  [info, workers, messages, schedules].forEach((pager) => pager.close());
  chosenName = fields.message = '';
}

on('choose-group', (name) => (chosenName = String(name)));
on('topic-changed', () => [info, workers, messages].forEach((pager) => pager.positions.length > 0 && pager.read()));
addEventListener('hashchange', () => (linked().topic ? scrollTo(0, 0) : forget()));

/**
 * Adds up each consumer group's positions in the partitions. Every position shows the whole of a limit.
 * @param {TopicInfo} topic
 */
function groupsOf(topic) {
  /** @type {Map<string, GroupPosition>} */
  const sums = new Map();
  for (const position of topic.partition_list.flatMap(({ groups }) => groups)) {
    const sum = sums.get(textOf(position.group));
    sums.set(textOf(position.group), sum ?? { ...position });
    if (sum) {
      /** @type {const} */ (['ready', 'in_flight', 'delayed', 'retrying', 'blocked', 'dead']).forEach((field) => (sum[field] += position[field]));
      /** @type {const} */ (['oldest_ready_ms', 'concurrency', 'rate', 'rate_ms', 'burst']).forEach((field) => (sum[field] = Math.max(sum[field], position[field])));
      const isEndless = [sum, position].some(({ paused, pause_remaining_ms: left }) => paused && !left);
      sum.pause_remaining_ms = isEndless ? 0 : Math.max(sum.pause_remaining_ms, position.pause_remaining_ms);
      sum.paused ||= position.paused;
      sum.limited ||= position.limited;
    }
  }
  const [chosen, whole] = [sums.get(textOf(workers.positions[0]?.group)), workers.page?.content];
  if (chosen && whole && topic.partition_list.some(({ groups }) => !groups.some(({ group }) => textOf(group) === textOf(chosen.group)))) {
    // Only GET /group counts the messages of partitions that the consumer group has not reached yet.
    Object.assign(chosen, { ready: whole.ready, delayed: whole.delayed, retrying: whole.retrying });
  }
  return [...sums.values()];
}

/**
 * Returns the number of messages in each state whose count is known.
 * @param {GroupPosition | undefined} group
 * @param {TopicInfo} topic
 * @returns {Record<string, number | undefined>}
 */
function countsOf(group, topic) {
  if (!group) {
    const delayed = topic.partition_list.reduce((sum, part) => sum + part.delayed, 0);
    return { ready: Math.max(0, topic.messages - delayed), delayed };
  }
  return { ready: group.ready, delayed: group.delayed - group.retrying, blocked: group.blocked, in_flight: group.in_flight, retrying: group.retrying, dead: group.dead };
}

/** @type {(...parts: (string | false | 0)[]) => string} */
const joined = (...parts) => parts.filter(Boolean).join(', ');

/** @param {TopicInfo} topic */
const options = (topic) =>
  joined(`Visibility timeout ${exactDuration(topic.visibility_ms)}`, topic.max_deliver && `at most ${plural(topic.max_deliver, 'delivery', 'deliveries')}`, `backoff ${exactDuration(topic.backoff_ms)} to ${exactDuration(topic.backoff_max_ms)}`,
    topic.ordered === 'key' && 'ordered by key', topic.max_age_ms && `kept for ${exactDuration(topic.max_age_ms)}`, topic.retention_bytes && `at most ${bytes(topic.retention_bytes)} per partition`);

/** @type {(topic: Name, sum: GroupPosition, isQueue: boolean) => import('./types').Child[]} */
const groupCells = (topic, { group, ready, in_flight: flying, delayed, retrying, dead, oldest_ready_ms: oldest, paused, pause_remaining_ms: pausedMs, concurrency, rate, rate_ms: per, burst, limited }, isQueue) => [
  [h('button', { type: 'button', class: 'select', 'aria-current': textOf(group) === chosenName && 'true', ...act('choose-group', textOf(group)) }, nameOf(group)), paused && [' ', h('span', { class: 'tag warn' }, 'paused'), Boolean(pausedMs) && h('small', null, `until ${dateTime(info.readAt + pausedMs)}`)]],
  ...[ready, flying, delayed - retrying].map((value) => count(value)),
  h('span', { class: retrying > 0 && 'warn' }, count(retrying)),
  h('span', { class: dead > 0 && 'bad' }, count(dead)),
  oldest ? duration(oldest) : '-',
  [joined(concurrency && `${count(concurrency)} at once`, rate && `${count(rate)} per ${exactDuration(per)}, burst ${count(burst)}`) || 'none', limited && [' ', h('span', { class: 'tag warn' }, 'reached')]],
  isQueue && actionButton(paused ? 'resume' : 'pause', { topic, group }),
];

/**
 * Renders a row for each process. The libraries name a consumer program/pid/random; any other has a row of its own.
 * @param {{members: Member[], mode?: string}} group
 */
function workerTable({ members, mode }) {
  /** @type {Map<string, Member[]>} */
  const processes = new Map();
  for (const member of members) {
    const name = textOf(member.consumer).replace(/^(\w+:.*)\/(\d+)\/[^/]+$/, '$1, PID $2');
    processes.set(name, [...(processes.get(name) ?? []), member]);
  }
  const rows = [...processes].sort(([a], [b]) => a.localeCompare(b)).map(([name, own]) => [nameOf(name), own.length, joined(...new Set(own.map(({ node }) => node))), mode === 'shared' ? 'shared' : own.flatMap(({ partitions }) => partitions).join(', ') || 'none']);
  return rows.length ? table('Workers', ['Process', 'Consumers', 'Node', 'Partitions'], rows) : emptyNote('No worker is connected.');
}

/** @type {(topic: Name, group: Name) => HTMLElement} */
function workerList(topic, group) {
  if (textOf(workers.positions[0]?.group) !== textOf(group)) {
    workers.start({ topic, group });
  }
  workers.keepFresh(REFRESH_MS);
  return workers.body('the workers', workerTable);
}

/** @param {TopicInfo['partition_list'][number]} part */
function partitionCells({ partition, group: raft, messages: stored, groups }) {
  const at = groups.find(({ group }) => textOf(group) === chosenName);
  return [partition, views.cluster?.groups.find(({ group }) => group === raft)?.leader ?? unknown(), count(stored), at ? [count(at.ready), ' / ', count(at.in_flight)] : '-'];
}

/** @type {(title: string, group: GroupPosition | undefined, ...children: import('./types').Child[]) => HTMLElement} */
const section = (title, group, ...children) => h('section', { 'data-key': title }, h('h3', null, title, group && [' of ', nameOf(group.group)]), children);

/** @type {(topic: Name, content: TopicInfo) => import('./types').Child} */
function sections(topic, content) {
  const [groups, isQueue, parts] = [groupsOf(content), content.kind === 'queue', content.partition_list];
  const chosen = groups.find(({ group }) => textOf(group) === chosenName) ?? groups.find(({ dead }) => dead) ?? groups.at(0);
  const hasDetails = isQueue && !linked().id;
  chosenName = textOf(chosen?.group);
  return [
    h('p', { class: 'hint' }, isQueue ? `${options(content)}.` : `A stream with ${plural(content.messages, 'entry', 'entries')}.`),
    isClusterInDoubt() && h('p', { class: 'warn', 'data-key': 'doubt' }, 'The cluster is not fully reachable, so these figures may be out of date.'),
    section('Consumer groups', undefined, chosen ? table('Consumer groups', ['Group', 'Ready', 'In flight', 'Delayed', 'Retrying', 'Dead', 'Longest wait', 'Limits', 'Action'], groups.map((group) => groupCells(topic, group, isQueue))) : h('div', { class: 'bar' }, emptyNote('No consumer group has read from it.'), isQueue && actionButton('pauseNew', { topic }))),
    hasDetails && chosen && section('Workers', chosen, workerList(topic, chosen.group)),
    hasDetails && section('Schedules', undefined, scheduleList(topic)),
    section('Messages', chosen, !isQueue && h('p', { class: 'hint' }, 'Peek shows all stored messages.'),
      Boolean(isQueue || chosen?.dead) && messageList(topic, chosen, { isQueue, counts: countsOf(chosen, content), ends: parts.map(({ end }) => end) })),
    h('details', { 'data-key': 'partitions' }, h('summary', null, plural(parts.length, 'partition')), table('Partitions', ['Partition', 'Leader', 'Stored', 'Ready / in flight'], parts.map(partitionCells))),
  ];
}

/** @type {(topic: Name, content: TopicInfo) => import('./types').Child[]} */
const topicButtons = (topic, { id, kind, partition_list: parts }) => [
  kind === 'queue' && actionButton('purge', { topic, seen: { before: parts.map(({ end }) => end) } }),
  actionButton('deleteTopic', { topic, seen: { id } }),
];

/**
 * Renders the page. The topic can be deleted only while all its partitions answer, and if it is not a library's own.
 * @param {Name} topic
 */
export function topicPage(topic) {
  const waiting = whileDisconnected('the topic');
  if (waiting) {
    return waiting;
  }
  if (topicLink(info.positions[0] ?? '') !== topicLink(topic)) {
    forget();
    info.start(topic);
  }
  info.keepFresh(REFRESH_MS);
  const owner = !info.page?.content.partition_list.some(({ groups }) => groups.length) && ownerOf(topic);
  return [
    h('div', { class: 'topic', 'data-key': topicLink(topic) },
      h('a', { href: '#queues' }, '← All topics'),
      h('div', { class: 'bar' }, h('h2', null, nameOf(topic)),
        h('span', { class: 'buttons' }, h('button', { type: 'button', class: 'small', ...act('peek', topic) }, 'Peek'), info.page && !owner && !isClusterInDoubt() && topicButtons(topic, info.page.content))),
      owner ? h('p', null, 'This stores the schedules of ', h('a', { href: topicLink(owner) }, nameOf(owner)), '.') : info.body('the topic', (content) => sections(topic, content))),
  ];
}
