/** The Messages tab: shows the stored messages of a partition without consuming them, and can cancel one. */
import { on } from './actions.js';
import { h } from './dom.js';
import { dateTime, figure, plural, textOf } from './format.js';
import { emptyNote, fields, form, isClusterInDoubt, menuField, Pager, table, textField, whileDisconnected } from './pager.js';
import { actionButton } from './topic_actions.js';
import { ownerOf, readTopic } from './topic_names.js';
import { fieldList, fieldsOf, valueCell, valueOf } from './values.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {import('./values.js').Stored} Stored */
/** @typedef {{partition: number, start: string, end: string, messages: number}} Partition */
/** @typedef {{message_id: Name, offset: string, key: Stored | null, payload: string | Stored[], encoding?: 'base64', headers: Record<string, Stored>, timestamp: number}} Message */

/**
 * Where a page begins. A null partition means the first that has messages, and a negative offset counts from the end.
 * @typedef {{topic: Name, partition: number | null, offset: string}} Position
 */

const PAGE_MESSAGES = 20;

/**
 * The topic that is shown, with its partitions as they were last read. Its name need not be text that can be typed.
 * @type {{topic: Name, partitions: Partition[]} | null}
 */
let shown = null;

/**
 * Prepares a message for display.
 * @param {Message} message
 */
export const prepare = ({ message_id: id, offset, key, payload, encoding, headers, timestamp }) => ({
  id,
  offset,
  time: dateTime(timestamp),
  key: key === null ? null : valueOf(key),
  task: headers.task === undefined ? undefined : valueOf(headers.task).text,
  headers: fieldsOf(Object.entries(headers).flat()),
  payload: Array.isArray(payload) ? fieldsOf(payload) : valueOf(encoding ? { encoding, data: payload } : payload),
});

const pager = new Pager('messages', async (/** @type {Position} */ position, isWanted) => {
  const info = await readTopic('/topic', position.topic);
  const partitions = /** @type {Partition[]} */ (info.partition_list);
  const number = position.partition ?? partitions.find(({ messages }) => messages > 0)?.partition ?? 0;
  const partition = partitions.find((one) => one.partition === number);
  const end = BigInt(partition?.end ?? 0);
  const typed = BigInt(position.offset);
  const offset = typed >= 0 ? typed : end + typed > 0 ? end + typed : 0n;
  if (isWanted()) {
    shown = { topic: position.topic, partitions };
    fields.partition = String(number);
  }
  const messages = /** @type {Message[]} */ ((await readTopic('/peek', position.topic, { partition: String(number), offset: String(offset), count: String(PAGE_MESSAGES) })).messages);
  const after = messages.length > 0 ? BigInt(messages[messages.length - 1].offset) + 1n : end;
  return { content: { topic: position.topic, canDelete: info.kind === 'queue' && !ownerOf(position.topic), partition, messages: messages.map(prepare) }, next: after < end ? { topic: position.topic, partition: number, offset: String(after) } : null };
});

/**
 * Shows the oldest messages of a topic.
 * @param {Name} topic
 */
function openTopic(topic) {
  shown = { topic, partitions: [] };
  Object.assign(fields, { topic: textOf(topic), offset: '' });
  return pager.start({ topic, partition: null, offset: '0' });
}

on('peek', (topic) => {
  location.hash = 'messages';
  return openTopic(/** @type {Name} */ (topic));
});

on('peek-typed', () => {
  if (shown && fields.topic === textOf(shown.topic)) {
    return pager.start({ topic: shown.topic, partition: shown.partitions.length > 0 ? Number(fields.partition) : null, offset: fields.offset || '0' });
  }
  shown = { topic: fields.topic, partitions: [] };
  return pager.start({ topic: fields.topic, partition: null, offset: fields.offset || '0' });
});

/** @param {{topic: Name, canDelete: boolean, partition?: Partition, messages: ReturnType<typeof prepare>[]}} content */
function messageList({ topic, canDelete, partition, messages }) {
  if (!partition || messages.length === 0) {
    return emptyNote(partition?.messages === 0 ? 'This partition has no messages.' : `There are no messages from this offset on. The next one will have offset ${partition?.end}.`);
  }
  /** @param {Name} id */
  const actions = (id) => (canDelete ? [actionButton('cancel', { topic, id }, 'messages-refresh')] : []);
  const rows = messages.map(({ id, offset, time, key, headers, payload }) => [offset, time, key && valueCell(key), fieldList(headers), 'pairs' in payload ? fieldList(payload) : valueCell(payload), ...actions(id)]);
  return [
    h('dl', { class: 'figures' }, figure('stored messages', partition.messages), figure('first offset', partition.start), figure('next offset', partition.end)),
    table('Messages', ['Offset', 'Published', 'Key', 'Headers', 'Payload', ...(canDelete ? ['Action'] : [])], rows),
  ];
}

/**
 * Renders the Messages tab.
 * @param {import('./types').Views} now
 */
export function messagePeek({ queues }) {
  const waiting = whileDisconnected('the messages');
  if (waiting) {
    return waiting;
  }
  pager.keepFresh();
  const partitions = (shown?.partitions ?? []).map(({ partition, messages: stored }) => /** @type {[string, string]} */ ([String(partition), pager.error || isClusterInDoubt() ? String(partition) : `${partition} (${plural(stored, 'message')})`]));
  return [
    form(
      'peek-typed',
      'Peek',
      textField('topic', 'Topic', { id: 'search', list: 'topics', required: true }),
      h('datalist', { id: 'topics' }, queues?.topics.map(({ topic }) => typeof topic === 'string' && !ownerOf(topic) && h('option', { value: topic }))),
      partitions.length > 0 && h('span', { 'data-key': 'partition' }, menuField('partition', 'Partition', partitions)),
      h('span', { 'data-key': 'offset' }, textField('offset', 'Start at offset', { pattern: '-?[0-9]{1,18}', placeholder: '0, or -20 for the newest', title: 'A whole number' })),
    ),
    h('p', { class: 'hint' }, 'Peeking consumes nothing. For a topic of another database, write {db#3}name.'),
    h('section', { class: 'peek', 'aria-label': 'Peeked messages' }, pager.positions.length > 0 && [pager.buttons('messages'), pager.body('the messages', messageList)]),
  ];
}
