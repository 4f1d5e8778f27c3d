/** Lists a consumer group's messages in one state, or finds one by its ID. The list changes only when the user asks. */
import { act, on } from './actions.js';
import { h } from './dom.js';
import { dateTime, duration, nameOf, plural, textOf, visibleLines } from './format.js';
import { prepare } from './message_peek.js';
import { emptyNote, fetchBody, fields, form, Pager, textField } from './pager.js';
import { actionButton } from './topic_actions.js';
import { readTopic, topicRequest } from './topic_names.js';
import { bytesOf, fieldList, valueCell } from './values.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {import('./message_peek.js').Message} Message */
/** @typedef {{message_id: Name, partition: number, offset: string, state: string, deliveries: number, consumer?: Name, remaining_ms?: number, reason?: import('./values.js').Stored, died?: number, cursor?: string}} Status */
/** @typedef {Status & {body?: ReturnType<typeof prepare>}} Item */
/** @typedef {{topic: Name, group?: Name, state?: string, id?: string, cursor?: string}} Position */
/** @typedef {(at: Position, count: number) => Promise<{items: Item[], cursor?: string}>} Step */

const PAGE_MESSAGES = 20;
const STEPS_MAX = 12; // A page ends after this many steps, even if it is short.

/** @type {Record<string, string>} */
const STATES = { ready: 'Ready', delayed: 'Delayed', blocked: 'Blocked', in_flight: 'In flight', retrying: 'Retrying', dead: 'Dead' };

/** @type {(topic: Name, partition: number, offset: string, count: number) => Promise<Message[]>} */
const peek = async (topic, partition, offset, count) => /** @type {Message[]} */ ((await readTopic('/peek', topic, { partition: String(partition), offset, count: String(count) })).messages);

/** @type {(at: Position, ids: Name[]) => Promise<Status[]>} */
async function statesOf({ topic, group }, ids) {
  // The body of a POST cannot hold binary names, so those need a request for each message.
  const isBatch = ids.length > 1 && typeof topic === 'string' && typeof group !== 'object';
  const replies = isBatch ? [fetchBody(topicRequest('POST', '/state', topic, { consumer_group: group, message_ids: ids }))] : ids.map((id) => readTopic('/state', topic, { group, id }));
  return (await Promise.all(replies)).flatMap((reply) => /** @type {Status[]} */ (reply.messages));
}

/** @type {(topic: Name, status: Status) => Promise<Item>} */
async function withBody(topic, status) {
  const [message] = status.state === 'unknown' ? [] : await peek(topic, status.partition, status.offset, 1);
  return { ...status, body: message?.offset === status.offset ? prepare(message) : undefined }; // If it is gone, PEEK returns a later one.
}

/** @type {Step} */
async function scanStep({ topic, group, state, cursor = '0' }, count) {
  const page = await readTopic('/scan', topic, { group, state, cursor, count: String(count) });
  return { items: await Promise.all(/** @type {Status[]} */ (page.messages).map((status) => withBody(topic, status))), cursor: page.cursor === '0' ? undefined : String(page.cursor) };
}

/** @type {Step} */
async function deadStep({ topic, group, cursor }, count) {
  const letters = /** @type {(Status & Message)[]} */ ((await readTopic('/dlq', topic, { group, after: cursor, count: String(count) })).messages);
  return { items: letters.map((letter) => ({ ...letter, state: 'dead', body: prepare(letter) })), cursor: letters.at(-1)?.cursor };
}

/**
 * QUEUE.SCAN does not list ready messages, so this reads stored ones and asks for their states. It skips those that the
 * group has passed, unless some of them are available again.
 * @type {Step}
 */
async function readyStep(at, count) {
  const [from, offset] = (at.cursor ?? '0').split('-');
  const info = /** @type {import('./types').TopicInfo} */ (await readTopic('/topic', at.topic));
  const parts = info.partition_list.map((part) => ({ ...part, position: part.groups.find(({ group }) => textOf(group) === textOf(at.group)) }));
  const part = parts.find(({ partition, position, messages }) => partition >= Number(from) && (position?.ready ?? messages) > 0);
  if (!part) {
    return { items: [] };
  }
  const first = part.position?.available === 0 ? part.position.next : '0';
  const stored = await peek(at.topic, part.partition, (part.partition === Number(from) && offset) || first, PAGE_MESSAGES);
  const all = (await statesOf(at, stored.map((message) => message.message_id))).map((status, place) => ({ ...status, body: prepare(stored[place]) }));
  const items = all.filter(({ state }) => state === 'ready').slice(0, count);
  const next = BigInt((items.length === count ? items : all).at(-1)?.offset ?? part.end) + 1n;
  return { items, cursor: next < BigInt(part.end) ? `${part.partition}-${next}` : String(part.partition + 1) };
}

/** @type {Pager<Position, Item[]>} */
export const messages = new Pager('topic-messages', async (at, isWanted) => {
  if (at.id) {
    return { content: [await withBody(at.topic, (await statesOf(at, [at.id]))[0])], next: null };
  }
  const step = at.state === 'ready' ? readyStep : at.state === 'dead' ? deadStep : scanStep;
  /** @type {{content: Item[], next: Position | null}} */
  const page = { content: [], next: at };
  for (let steps = 0; page.next && page.content.length < PAGE_MESSAGES && steps < STEPS_MAX && isWanted(); steps += 1) {
    const { items, cursor } = await step(page.next, PAGE_MESSAGES - page.content.length);
    Object.assign(page, { content: [...page.content, ...items], next: cursor ? { ...at, cursor } : null });
  }
  return page;
});

on('show-state', (state) => messages.start({ ...messages.positions[0], state: String(state), id: undefined }));
on('find-message', () => messages.start({ ...messages.positions[0], id: fields.message?.trim() }));

/**
 * Renders why a message died. The libraries put a stack trace after the first line.
 * @param {Status['reason']} reason
 */
function failure(reason) {
  // The reason may have been cut inside a character, which must not turn all of it into binary data.
  const [first, ...trace] = visibleLines(new TextDecoder().decode(bytesOf(reason || 'no reason was given'))).split('\n');
  return [h('bdi', { class: 'name bad' }, first), trace.length > 0 && h('pre', { class: 'value', tabindex: 0 }, trace.join('\n').replace(/^ {4}/gm, ''))];
}

/** @type {(at: Position, item: Item) => HTMLElement} */
function card({ topic, group }, { message_id: id, state, deliveries, consumer, remaining_ms: remaining, reason, died, body }) {
  /** @type {[string, import('./types').Child][]} */
  const facts = [
    [state === 'in_flight' ? 'Times out' : 'Due', typeof remaining === 'number' && `${dateTime(messages.readAt + remaining)}, in ${duration(remaining)}`],
    ['Consumer', consumer && nameOf(consumer)],
    ['Key', body?.key && valueCell(body.key)],
    ['Headers', body?.headers.pairs.length && fieldList(body.headers)],
    ['Payload', !body ? h('small', null, 'not stored') : 'pairs' in body.payload ? fieldList(body.payload) : valueCell(body.payload)],
    ['Failure', state === 'dead' && failure(reason)],
  ];
  return h('li', { class: 'card', 'data-key': textOf(id) },
    h('div', { class: 'bar' }, h('code', null, nameOf(id)), h('span', { class: 'tag' }, state.replace('_', ' ')),
      h('small', null, [body && `published ${body.time}`, deliveries && `delivered ${plural(deliveries, 'time')}`, died && `died ${dateTime(died)}`].filter(Boolean).join(', ')),
      h('span', { class: 'buttons' }, state === 'dead' && ['retry', 'discard'].map((action) => actionButton(action, { topic, group, id })), state in STATES && actionButton(state === 'in_flight' ? 'stop' : 'deleteMessage', { topic, id }))),
    h('dl', { class: 'facts' }, facts.map(([title, value]) => Boolean(value) && [h('dt', null, title), h('dd', null, value)])));
}

/**
 * Renders the list, and reads it when it is first shown. It then begins with the dead letters, if there are any.
 * @param {Name} topic
 * @param {import('./types').GroupPosition | undefined} chosen the consumer group, unless the topic has none
 * @param {boolean} hasStates false if only dead letters can be listed
 */
export function messageList(topic, chosen, hasStates) {
  const group = chosen?.group;
  const states = !hasStates ? ['dead'] : chosen ? Object.keys(STATES) : ['ready', 'delayed'];
  if (messages.positions.length === 0 || textOf(messages.positions[0].group) !== textOf(group)) {
    messages.start({ topic, group, state: chosen?.dead ? 'dead' : states[0] });
  }
  messages.keepFresh();
  const [at] = messages.positions;
  const open = at.id ? undefined : at.state;
  const nothing = messages.page?.next ? 'Nothing was found so far. Next continues the search.' : `There are no ${messages.positions.length > 1 ? 'more ' : ''}messages in this state.`;
  return [
    h('div', { class: 'bar states' },
      h('div', { class: 'choice', role: 'group', 'aria-label': 'State' }, states.map((state) => h('button', { type: 'button', 'aria-pressed': String(state === open), ...act('show-state', state) }, STATES[state]))),
      hasStates && form('find-message', 'Find', textField('message', 'Message ID', { placeholder: 'topic:partition:offset' }))),
    h('div', { class: 'bar' }, messages.buttons('messages'), open === 'dead' && Boolean(chosen?.dead) && h('span', { class: 'buttons' }, ['redriveAll', 'discardAll'].map((action) => actionButton(action, { topic, group })))),
    messages.body('the messages', (items) => (items.length ? h('ul', { class: 'messages' }, items.map((item) => card(at, item))) : emptyNote(nothing))),
  ];
}
