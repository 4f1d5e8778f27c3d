/**
 * Lists a consumer group's messages in one state, or shows the one that the URL names. A list is read again whenever the
 * counts on the tabs change, so that the two agree.
 */
import { act, on } from './actions.js';
import { notify } from './dialogs.js';
import { h } from './dom.js';
import { count as countText, dateTime, duration, nameOf, plural, textOf } from './format.js';
import { describe, failure, jobFacts } from './job_details.js';
import { prepare } from './message_peek.js';
import { emptyNote, fetchBody, fields, form, Pager, textField } from './pager.js';
import { actionButton } from './topic_actions.js';
import { inDatabase, linked, readTopic, topicLink, topicOfId, topicRequest, withoutPrefix } from './topic_names.js';
import { fieldList, valueCell } from './values.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {import('./message_peek.js').Message} Message */
/** @typedef {{message_id: Name, partition: number, offset: string, state: string, deliveries: number, consumer?: Name, remaining_ms?: number, running_ms?: number, reason?: import('./values.js').Stored, died?: number, cursor?: string}} Status */
/** @typedef {Status & {body?: ReturnType<typeof prepare>, job?: import('./job_details.js').Job}} Item */
/** @typedef {{topic: Name, group?: Name, state?: string, id?: Name, cursor?: string}} Position */
/** @typedef {(at: Position, count: number) => Promise<{items: Item[], cursor?: string}>} Step */

const PAGE_MESSAGES = 20;
const REFRESH_MS = 2000;
const STEPS_MAX = 12; // A page ends after this many steps, even if it is short.

/** @type {Record<string, string>} */
const STATES = { ready: 'Ready', delayed: 'Delayed', blocked: 'Blocked', in_flight: 'In flight', retrying: 'Retrying', dead: 'Dead' };

/** @type {Record<string, string>} the lists that belong to the topic, and not to a consumer group */
const TOPIC_LISTS = { waiting: 'Batches', ended: 'Ended' };

/** @type {Record<string, string>} the colours of states and outcomes */
const COLOURS = { retrying: 'warn', dead: 'bad', discarded: 'bad', succeeded: 'good' };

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
  const [message] = status.state in STATES || status.state === 'finished' ? await peek(topic, status.partition, status.offset, 1) : [];
  return { ...status, body: message?.offset === status.offset ? prepare(message) : undefined }; // If it is gone, PEEK returns a later one.
}

/** @type {Step} */
async function scanStep({ topic, group, state, cursor = '0' }, count) {
  const page = await readTopic('/scan', topic, { group: String(state) in TOPIC_LISTS ? undefined : group, state, cursor, count: String(count) });
  return { items: await Promise.all(/** @type {Status[]} */ (page.messages).map((status) => withBody(topic, status))), cursor: page.cursor === '0' ? undefined : String(page.cursor) };
}

/**
 * The count of delayed messages includes the last steps of batches, so the list continues with those.
 * @type {Step}
 */
async function delayedStep(at, count) {
  const [state, from] = (at.cursor ?? 'delayed 0').split(' ');
  const { items, cursor } = await scanStep({ ...at, state, cursor: from }, count).catch((error) => {
    // Cluster version 12 has no batches. Any other error must not look like an empty list.
    if (state === 'waiting' && error.code === 'LOADING' && error.message.includes('needs version')) return { items: [], cursor: undefined };
    throw error;
  });
  return { items, cursor: cursor ? `${state} ${cursor}` : state === 'delayed' ? 'waiting 0' : undefined };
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

/** @type {Record<string, Step>} the states that QUEUE.SCAN does not list, or not in the order wanted */
const STEPS = { ready: readyStep, delayed: delayedStep, dead: deadStep };

/**
 * Adds what only QUEUE.DESCRIBE knows. There is nothing for a message that has not run yet.
 * @type {(at: Position, item: Item) => Promise<Item>}
 */
async function withJob({ topic, group }, item) {
  const job = item.deliveries > 0 || !(item.state in STATES) ? await describe(topic, item.state in STATES ? group : undefined, item.message_id, !item.body) : undefined;
  return { ...item, job, body: item.body ?? job?.body };
}

/** @type {Pager<Position, Item[]>} */
export const messages = new Pager('topic-messages', async (at, isWanted) => {
  if (at.id) {
    return { content: [await withJob(at, await withBody(at.topic, (await statesOf(at, [at.id]))[0]))], next: null };
  }
  const step = STEPS[String(at.state)] ?? scanStep;
  /** @type {{content: Item[], next: Position | null}} */
  const page = { content: [], next: at };
  for (let steps = 0; page.next && page.content.length < PAGE_MESSAGES && steps < STEPS_MAX && isWanted(); steps += 1) {
    const { items, cursor } = await step(page.next, PAGE_MESSAGES - page.content.length);
    Object.assign(page, { content: [...page.content, ...(await Promise.all(items.map((item) => withJob(at, item))))], next: cursor ? { ...at, cursor } : null });
  }
  return page;
});

on('show-state', (state) => {
  location.hash = topicLink(messages.positions[0].topic);
  return messages.start({ ...messages.positions[0], state: String(state), id: undefined });
});

on('find-message', () => {
  const [id, { topic }] = [fields.message?.trim() ?? '', messages.positions[0]];
  if (id && !topicOfId(id)) {
    return notify('An ID has the form topic:partition:offset.', true);
  }
  location.hash = id ? topicLink(inDatabase(Number(withoutPrefix(topic).db), topicOfId(id)), id) : topicLink(topic);
});

/** @type {(at: Position, item: Item) => HTMLElement} */
function card({ topic, group }, { message_id: id, state, deliveries, consumer, remaining_ms: remaining, running_ms: running, reason, died, body, job }) {
  const [name, attempts, error] = [body?.task, deliveries || job?.deliveries, reason || job?.reason];
  const headers = body && { ...body.headers, pairs: body.headers.pairs.filter(([field]) => field.text !== 'task') };
  const actions = state === 'dead' ? ['retry', 'discard'] : ({ retrying: ['retryNow'], delayed: ['runNow'], ready: reason ? ['retryNow'] : [] }[state] ?? []);
  const ending = { in_flight: 'stop', waiting: 'cancelBatch' }[state] ?? (state in STATES && 'cancel');
  /** @type {[string, import('./types').Child][]} */
  const facts = [
    ['Running', typeof running === 'number' && `for ${duration(running)}, since ${dateTime(messages.readAt - running)}`],
    [state === 'in_flight' ? 'Times out' : 'Due', typeof remaining === 'number' && `${dateTime(messages.readAt + remaining)}, in ${duration(remaining)}`],
    ['Consumer', consumer && nameOf(consumer)],
    ['Key', body?.key && valueCell(body.key)],
    ['Headers', headers?.pairs.length && fieldList(headers)],
    ['Payload', !body ? h('small', null, 'not stored') : 'pairs' in body.payload ? fieldList(body.payload) : valueCell(body.payload)],
    [['dead', 'discarded'].includes(state) ? 'Failure' : state === 'delayed' ? 'Waits because' : 'Last error', (state === 'dead' || error) && failure(error)],
    ...(job ? jobFacts(job) : []),
  ];
  return h('li', { class: 'card', 'data-key': textOf(id) },
    h('div', { class: 'bar' }, name !== undefined && h('b', null, nameOf(name)), h('a', { href: topicLink(topic, id) }, h('code', null, nameOf(id))), h('span', { class: `tag ${COLOURS[state] ?? ''}` }, state.replace('_', ' ')),
      h('small', null, [body && `published ${body.time}`, attempts && `delivered ${plural(attempts, 'time')}`, died && `died ${dateTime(died)}`].filter(Boolean).join(', ')),
      h('span', { class: 'buttons' }, actions.map((action) => actionButton(action, { topic, group, id })), ending && actionButton(ending, { topic, id }))),
    h('dl', { class: 'facts' }, facts.map(([title, value]) => Boolean(value) && [h('dt', null, title), h('dd', null, value)])));
}

/** The counts and the partitions' ends that the list was last read for. */
let readFor = '';

/**
 * Renders the list, and reads it when it is first shown. It then begins with dead letters or retries, if there are any.
 * @param {Name} topic
 * @param {import('./types').GroupPosition | undefined} chosen the consumer group, unless the topic has none
 * @param {{isQueue: boolean, counts: Record<string, number | undefined>, ends: string[]}} known
 *   Of a stream, only dead letters can be listed. A count that is not a finite number is not known.
 */
export function messageList(topic, chosen, { isQueue, counts, ends }) {
  const [group, { id }, known] = [chosen?.group, linked(), JSON.stringify([counts, ends])];
  const states = !isQueue ? ['dead'] : [...(chosen ? Object.keys(STATES) : ['ready', 'delayed']), ...Object.keys(TOPIC_LISTS)];
  if (messages.positions.length === 0 || textOf(messages.positions[0].group) !== textOf(group) || textOf(messages.positions[0].id) !== textOf(id)) {
    messages.start({ topic, group, id, state: chosen?.dead ? 'dead' : chosen?.retrying ? 'retrying' : states[0] });
    readFor = known;
  } else if (known !== readFor && !messages.loading) {
    messages.read();
    readFor = known;
  }
  const [at] = messages.positions;
  const open = at.id ? undefined : at.state;
  messages.keepFresh(!open || open === 'in_flight' || open in TOPIC_LISTS ? REFRESH_MS : 5 * REFRESH_MS);
  /** @type {(state: string) => HTMLElement} */
  const tab = (state) => h('button', { type: 'button', 'aria-pressed': String(state === open), ...act('show-state', state) }, STATES[state] ?? TOPIC_LISTS[state],
    Number.isFinite(counts[state]) && [' ', h('span', { class: `tag ${(counts[state] && COLOURS[state]) || ''}` }, countText(Number(counts[state])))]);
  const none = { waiting: 'No batch is unfinished.', ended: 'No outcomes are stored. Only tasks, and messages published with OUTCOME, keep one.' }[String(open)];
  const nothing = messages.page?.next ? 'Nothing was found so far. Next continues the search.' : messages.positions.length > 1 ? 'There are no more messages in this state.' : (none ?? 'There are no messages in this state.');
  const all = { topic, group, isStream: !isQueue, seen: isQueue ? undefined : { count: chosen?.dead } };
  return [
    h('div', { class: 'bar states' },
      h('div', { class: 'choice', role: 'group', 'aria-label': 'State' }, states.map(tab)),
      isQueue && form('find-message', 'Find', textField('message', 'Message ID', { placeholder: 'topic:partition:offset' }))),
    h('div', { class: 'bar' }, messages.buttons('messages'),
      open === 'dead' && Boolean(chosen?.dead) && h('span', { class: 'buttons' }, actionButton('redriveAll', all), isQueue && actionButton('discardAll', all))),
    messages.body('the messages', (items) => (items.length ? h('ul', { class: 'messages' }, items.map((item) => card(at, item))) : emptyNote(nothing))),
  ];
}
