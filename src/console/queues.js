/** The Queues tab: the job queues, and each topic's depth, its consumer groups' ready messages and their dead letters. */
import { act, on } from './actions.js';
import { confirmAction, sendAndNotify } from './dialogs.js';
import { chartsOf, totalOf } from './charts.js';
import { deadLetters, forgetLetters } from './dead_letters.js';
import { h } from './dom.js';
import { count, duration, figure, levelBar, nameOf, partialCount, plural, textOf, unknown } from './format.js';
import { views } from './event_stream.js';
import { isLibraryStream, jobQueues } from './job_queues.js';
import { inPath } from './request.js';
import { isWanted, searchField } from './search.js';
import { absent, empty, unseenAll, unseenGroups } from './empty_states.js';

/** @typedef {import('./types').Topic} Topic */

const MAX_EXPANDED_TOPICS = 8; // with more topics than this, partition tables start collapsed

/**
 * Returns true if all messages of the topic were counted. Any group that was not reported may hold some of them, and
 * so may a node that left the topic out of its report.
 * @param {Topic} topic
 */
const isCounted = ({ reports }) => views.queues?.unseen === 0 && (!views.queues.truncated_reports || reports === views.queues.reports);

/**
 * Returns true if the topic's partitions and consumer groups are complete as well.
 * @param {Topic} topic
 */
const isComplete = (topic) => isCounted(topic) && !topic.truncated;

on('delete-topic', async (topic) => {
  const name = /** @type {import('./types').Name} */ (topic);
  const sure = await confirmAction({
    title: 'Delete this topic?',
    text: [h('span', null, nameOf(name), ' will be deleted with all its messages, consumer groups and dead letters. This cannot be undone.')],
    button: 'Delete topic',
  });
  if (sure !== null) {
    forgetLetters();
    await sendAndNotify({ method: 'DELETE', path: `/topic?topic=${inPath(name)}` }, () => 'Deleted.');
  }
});

on('pause-group', async (topic, group) => {
  const [from, to] = /** @type {import('./types').Name[]} */ ([topic, group]);
  const sure = await confirmAction({
    title: 'Pause this consumer group?',
    text: [h('span', null, nameOf(to), ' will receive no messages from ', nameOf(from), ' until it is resumed. Messages in flight can still be acknowledged.')],
    button: 'Pause',
  });
  if (sure !== null) {
    await sendAndNotify({ method: 'POST', path: '/pause', body: { topic, consumer_group: group } }, () => 'Paused.');
  }
});

on('resume-group', (topic, group) => sendAndNotify({ method: 'POST', path: '/resume', body: { topic, consumer_group: group } }, () => 'Resumed.'));

/**
 * Renders a topic's table of partitions, with each consumer group's ready messages and messages in flight.
 * @param {Topic} topic
 */
function partitions({ topic, partitions: parts, groups }) {
  const leaders = new Map(views.cluster?.groups.map(({ group, leader }) => [group, leader]));
  const most = Math.max(...parts.map(({ depth }) => depth));
  return h(
    'div',
    { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': `Partitions of ${textOf(topic)}` },
    h(
      'table',
      { class: 'partitions' },
      h('thead', null, h('tr', null, h('th', null, 'Partition'), h('th', null, 'Depth'), groups.map(({ group }) => h('th', null, nameOf(group), h('small', null, ' ready / in flight'))))),
      h(
        'tbody',
        null,
        parts.map(({ partition, group: raft, depth }) =>
          h(
            'tr',
            { 'data-key': partition },
            h('td', null, partition, h('small', { title: `group ${raft}` }, ` on ${leaders.get(raft) ?? 'an unknown node'}`)),
            h('td', { class: 'depth' }, h('b', null, count(depth)), levelBar(depth, most)),
            groups.map((group) => {
              const at = group.partitions.find((one) => one.partition === partition);
              return h('td', null, at ? `${at.ready === undefined ? 'unknown' : count(at.ready)} / ${count(at.in_flight)}` : '-');
            }),
          ),
        ),
      ),
    ),
  );
}

/**
 * Renders one consumer group of a topic.
 * @param {Topic} topic
 * @param {import('./types').ConsumerGroup} group
 */
function consumers(topic, { group, ready = 0, delayed = 0, paused = 0, oldest_ready_seconds: ages = [], in_flight: flying, dead, members }) {
  const complete = isComplete(topic);
  const allReady = complete && topic.ready_reports === topic.reports;
  const oldest = Math.max(0, ...ages);
  const toggle = paused ? 'Resume' : 'Pause';
  return h(
    'li',
    { 'data-key': textOf(group) },
    h('div', { class: 'group' }, h('strong', null, nameOf(group)), paused > 0 && h('span', { class: 'tag warn' }, 'paused'),
      h('span', null, 'ready ', h('b', null, partialCount(ready, allReady)), oldest > 0 && `, oldest ${allReady ? '' : 'at least '}${duration(oldest * 1000)}`),
      h('span', null, 'delayed ', h('b', null, partialCount(delayed, allReady))),
      h('span', null, 'in flight ', h('b', null, partialCount(flying, complete))), h('span', null, 'dead letters ', h('b', { class: dead ? 'bad' : '' }, partialCount(dead, complete))),
      dead > 0 && h('button', { type: 'button', class: 'small', ...act('letters', topic.topic, group) }, 'Read dead letters'),
      !topic.stream && h('button', { type: 'button', class: 'small', 'data-key': 'pause', 'aria-label': `${toggle} ${textOf(group)} in ${textOf(topic.topic)}`, ...act(paused ? 'resume-group' : 'pause-group', topic.topic, group) }, toggle, !paused && '…')),
    h('p', { class: 'hint' }, members.length ? ['Consumers: ', members.map((member, place) => [place > 0 && ', ', nameOf(member)])] : complete ? 'No consumers.' : ['Consumers: ', unknown()]),
    deadLetters(topic.topic, group, complete),
  );
}

/**
 * Renders a topic. It can be deleted only while all its partitions are reported.
 * @param {Topic} topic
 */
function card(topic) {
  const [counted, complete] = [isCounted(topic), isComplete(topic)];
  const [stored, exact] = [topic.messages + (topic.held ?? 0), counted && topic.held_reports === topic.reports];
  const messages = exact || stored > 0 ? [h('b', null, partialCount(stored, exact)), stored === 1 ? ' message' : ' messages'] : ['messages: ', unknown()];
  const noGroups = complete ? 'No consumer group has read from it.' : ['Consumer groups: ', unknown()];
  const open = topic.partitions.length <= 12 && (views.queues?.topics.length ?? 0) <= MAX_EXPANDED_TOPICS;
  return h(
    'section',
    { class: 'card topic', 'data-key': textOf(topic.topic) },
    h('header', null, h('h3', null, nameOf(topic.topic)), h('span', null, messages),
      h('button', { type: 'button', class: 'small', 'aria-label': `Peek at ${textOf(topic.topic)}`, ...act('peek', topic.topic) }, 'Peek'),
      counted && h('button', { type: 'button', class: 'small danger', 'aria-label': `Delete ${textOf(topic.topic)}`, ...act('delete-topic', topic.topic) }, 'Delete…')),
    topic.groups.length ? h('ul', { class: 'groups' }, topic.groups.map((group) => consumers(topic, group))) : h('p', { class: 'hint' }, noGroups),
    topic.partitions.length
      ? h('details', { open }, h('summary', null, plural(topic.partitions.length, 'partition'), !complete && ' reported; there may be more'), partitions(topic))
      : h('p', { class: 'hint' }, 'Partitions: ', unknown()),
  );
}

/**
 * Renders the topics and streams, except for BullMQ's streams of events.
 * @param {import('./types').Views} now
 */
function topics({ queues: view, jobs }) {
  if (!view) {
    return [absent('queues', 'the queues')];
  }
  const listed = view.topics.filter(({ topic, groups }) => groups.length || !isLibraryStream(jobs, topic));
  if (!listed.length && !view.more) {
    return [
      view.unseen > 0 ? unseenAll('Topics', view.unseen) : empty('No topics', 'Publishing a message creates its topic. Publish on any node, and consume on another:', ['QUEUE.PUBLISH mail "to berlin" KEY ann', 'QUEUE.CONSUME mail GROUP senders CONSUMER s1 BLOCK 5000 SHARED'], [
        ['Publish a message here', 'recipe', 'publish'],
        ['Show a dead letter', 'scene', 'dead'],
      ]),
    ];
  }
  // These totals come from the metrics, so they also cover the topics that are not listed.
  const [waiting, flying, dead] = ['Waiting', 'In flight', 'Dead letters'].map((title) => totalOf('queues', title));
  /** @param {import('./charts.js').Total} total */
  const shown = ({ value, complete }) => partialCount(value, complete && !view.unseen);
  return [
    h('dl', { class: 'figures' }, figure('topics', partialCount(listed.length + view.more, !view.unseen)), figure('messages waiting', shown(waiting)), figure('in flight', shown(flying)), figure('dead letters', shown(dead), dead.value ? 'bad' : '')),
    ...unseenGroups(view.unseen),
    h('div', { class: 'cards' }, listed.filter(({ topic, groups: readers }) => isWanted([topic, ...readers.map(({ group }) => group)].map(textOf))).map(card)),
    ...(view.more ? [h('p', { class: 'hint' }, `${count(view.more)} smaller topics are not shown. GET /topics lists all.`)] : []),
    h('h2', null, 'Recent activity'),
    chartsOf('queues', ['Message rates', 'Ready messages', 'Failed deliveries']),
  ];
}

/**
 * Renders the Queues tab.
 * @param {import('./types').Views} now
 */
export function queues(now) {
  const search = searchField('a queue, topic or consumer group', (now.queues?.topics.length ?? 0) + (now.jobs?.queues.length ?? 0));
  const jobs = jobQueues(now.jobs);
  return [...(search instanceof Node ? [search] : []), ...jobs, h('section', { id: 'topics-and-streams', 'data-key': 'topics', 'aria-label': 'Topics and streams' }, jobs.length > 0 && h('h2', null, 'Topics and streams'), topics(now))];
}
