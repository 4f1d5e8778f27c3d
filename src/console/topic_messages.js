/**
 * Lists a consumer group's messages in one state, or finds one by its ID.
 * So that no button moves under the pointer, a list is read again by itself only if it is empty or shows running jobs.
 */
import { act, on } from './actions.js';
import { h } from './dom.js';
import { count as countText, dateTime, duration, nameOf, plural, textOf, visibleLines } from './format.js';
import { prepare } from './message_peek.js';
import { emptyNote, fetchBody, fields, form, Pager, ReadError, textField } from './pager.js';
import { actionButton } from './topic_actions.js';
import { readTopic, topicRequest } from './topic_names.js';
import { finishedIds, readTask, TASK_GROUP, taskFacts } from './topic_tasks.js';
import { bytesOf, fieldList, valueCell } from './values.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {import('./message_peek.js').Message} Message */
/** @typedef {{message_id: Name, partition: number, offset: string, state: string, deliveries: number, consumer?: Name, remaining_ms?: number, running_ms?: number, reason?: import('./values.js').Stored, died?: number, cursor?: string}} Status */
/** @typedef {Status & {body?: ReturnType<typeof prepare>, task?: import('./topic_tasks.js').Task}} Item */
/** @typedef {{topic: Name, group?: Name, state?: string, id?: string, cursor?: string}} Position */
/** @typedef {(at: Position, count: number) => Promise<{items: Item[], cursor?: string}>} Step */

const PAGE_MESSAGES = 20;
const REFRESH_MS = 2000;
const STEPS_MAX = 12; // A page ends after this many steps, even if it is short.

/** @type {Record<string, string>} */
const STATES = { ready: 'Ready', delayed: 'Delayed', blocked: 'Blocked', in_flight: 'In flight', retrying: 'Retrying', dead: 'Dead' };

/** @type {Record<string, string>} the colours of states and outcomes */
const COLOURS = { retrying: 'warn', dead: 'bad', failed: 'bad', succeeded: 'good' };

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

/**
 * Lists the recently finished tasks. An ID may be left from a deleted topic that had more partitions.
 * @type {Step}
 */
async function finishedStep(at, count) {
  if (!at.cursor) {
    await finishedIds.read();
  }
  const [from, ids] = [Number(at.cursor ?? 0), finishedIds.page?.content ?? []];
  if (finishedIds.error) {
    throw finishedIds.error;
  }
  /** @type {(id: Name) => Promise<Item>} */
  const find = (id) => statesOf(at, [id]).then(([status]) => withBody(at.topic, status), (error) => (error instanceof ReadError && error.code === 'ERR' ? { message_id: id, partition: 0, offset: '', state: 'unknown', deliveries: 0 } : Promise.reject(error)));
  return { items: await Promise.all(ids.slice(from, from + count).map(find)), cursor: from + count < ids.length ? String(from + count) : undefined };
}

/** @type {Record<string, Step>} the states that QUEUE.SCAN does not list, or not in the order wanted */
const STEPS = { ready: readyStep, dead: deadStep, finished: finishedStep };

/**
 * Adds the record of a task that may have one.
 * @type {(at: Position, item: Item) => Promise<Item>}
 */
async function withTask({ topic, group }, item) {
  const hasRun = item.state === 'finished' || (item.deliveries > 0 && item.body?.task !== undefined);
  return group === TASK_GROUP && hasRun ? { ...item, task: await readTask(topic, item) } : item;
}

/** @type {Pager<Position, Item[]>} */
export const messages = new Pager('topic-messages', async (at, isWanted) => {
  if (at.id) {
    return { content: [await withTask(at, await withBody(at.topic, (await statesOf(at, [at.id]))[0]))], next: null };
  }
  const step = STEPS[String(at.state)] ?? scanStep;
  /** @type {{content: Item[], next: Position | null}} */
  const page = { content: [], next: at };
  for (let steps = 0; page.next && page.content.length < PAGE_MESSAGES && steps < STEPS_MAX && isWanted(); steps += 1) {
    const { items, cursor } = await step(page.next, PAGE_MESSAGES - page.content.length);
    Object.assign(page, { content: [...page.content, ...(await Promise.all(items.map((item) => withTask(at, item))))], next: cursor ? { ...at, cursor } : null });
  }
  return page;
});

on('show-state', (state) => messages.start({ ...messages.positions[0], state: String(state), id: undefined }));
on('find-message', () => messages.start({ ...messages.positions[0], id: fields.message?.trim() }));

/**
 * Renders why a message failed. The libraries put a stack trace after the first line.
 * @param {Status['reason']} reason
 */
function failure(reason) {
  // The reason may have been cut inside a character, which must not turn all of it into binary data.
  const [first, ...trace] = visibleLines(new TextDecoder().decode(bytesOf(reason || 'no reason was given'))).split('\n');
  return [h('bdi', { class: 'name bad' }, first), trace.length > 0 && h('pre', { class: 'value', tabindex: 0 }, trace.join('\n').replace(/^ {4}/gm, ''))];
}

/** @type {(at: Position, item: Item) => HTMLElement} */
function card({ topic, group }, { message_id: id, state, deliveries, consumer, remaining_ms: remaining, running_ms: running, reason, died, body, task = {} }) {
  const [name, shown, attempts] = [body?.task ?? task.name, task.outcome ?? state, deliveries || task.attempts];
  const headers = body && { ...body.headers, pairs: body.headers.pairs.filter(([field]) => field.text !== 'task') };
  const actions = state === 'dead' ? ['retry', 'discard'] : ({ retrying: ['retryNow'], delayed: ['runNow'], ready: reason ? ['retryNow'] : [] }[state] ?? []);
  /** @type {[string, import('./types').Child][]} */
  const facts = [
    ['Running', typeof running === 'number' && `for ${duration(running)}, since ${dateTime(messages.readAt - running)}`],
    [state === 'in_flight' ? 'Times out' : 'Due', typeof remaining === 'number' && `${dateTime(messages.readAt + remaining)}, in ${duration(remaining)}`],
    ['Consumer', consumer && nameOf(consumer)],
    ['Key', body?.key && valueCell(body.key)],
    ['Headers', headers?.pairs.length && fieldList(headers)],
    ['Payload', !body ? !task.outcome && h('small', null, 'not stored') : 'pairs' in body.payload ? fieldList(body.payload) : valueCell(body.payload)],
    [state === 'dead' || shown === 'failed' ? 'Failure' : 'Last error', (state === 'dead' || reason || task.error) && failure(reason || task.error)],
    ...taskFacts(task),
  ];
  return h('li', { class: 'card', 'data-key': textOf(id) },
    h('div', { class: 'bar' }, name !== undefined && h('b', null, nameOf(name)), h('code', null, nameOf(id)), h('span', { class: `tag ${COLOURS[shown] ?? ''}` }, shown.replace('_', ' ')),
      h('small', null, [body && `published ${body.time}`, attempts && `delivered ${plural(attempts, 'time')}`, died && `died ${dateTime(died)}`].filter(Boolean).join(', ')),
      h('span', { class: 'buttons' }, actions.map((action) => actionButton(action, { topic, group, id })), state in STATES && actionButton(state === 'in_flight' ? 'stop' : 'deleteMessage', { topic, id }))),
    h('dl', { class: 'facts' }, facts.map(([title, value]) => Boolean(value) && [h('dt', null, title), h('dd', null, value)])));
}

/**
 * Renders the list, and reads it when it is first shown. It then begins with dead letters or retries, if there are any.
 * @param {Name} topic
 * @param {import('./types').GroupPosition | undefined} chosen the consumer group, unless the topic has none
 * @param {{isQueue: boolean, counts: Record<string, number | undefined>, countedAt: number}} known
 *   Of a stream, only dead letters can be listed. A count that is not a finite number is not known.
 */
export function messageList(topic, chosen, { isQueue, counts: queued, countedAt }) {
  const group = chosen?.group;
  const states = !isQueue ? ['dead'] : chosen ? [...Object.keys(STATES), ...(group === TASK_GROUP ? ['finished'] : [])] : ['ready', 'delayed'];
  if (states.includes('finished')) {
    if (finishedIds.positions.length === 0) {
      finishedIds.start(topic);
    }
    finishedIds.keepFresh(REFRESH_MS);
  }
  /** @type {typeof queued} */
  const counts = { ...queued, finished: finishedIds.page?.content.length };
  if (messages.positions.length === 0 || textOf(messages.positions[0].group) !== textOf(group)) {
    messages.start({ topic, group, state: chosen?.dead ? 'dead' : chosen?.retrying ? 'retrying' : states[0] });
  }
  const [at] = messages.positions;
  const open = at.id ? undefined : at.state;
  const [listed, expected] = [messages.page?.content ?? [], counts[String(open)] ?? NaN];
  const differs = messages.positions.length === 1 && messages.page?.next === null && Number.isFinite(expected) && listed.length !== expected;
  messages.keepFresh((differs && listed.length === 0) || listed.some(({ state }) => state === 'in_flight') ? REFRESH_MS : Infinity);
  /** @type {(state: string) => HTMLElement} */
  const tab = (state) => h('button', { type: 'button', 'aria-pressed': String(state === open), ...act('show-state', state) }, STATES[state] ?? 'Finished',
    Number.isFinite(counts[state]) && [' ', h('span', { class: `tag ${(counts[state] && COLOURS[state]) || ''}` }, countText(Number(counts[state])))]);
  const nothing = messages.page?.next ? 'Nothing was found so far. Next continues the search.' : `There are no ${messages.positions.length > 1 ? 'more ' : ''}messages in this state.`;
  return [
    h('div', { class: 'bar states' },
      h('div', { class: 'choice', role: 'group', 'aria-label': 'State' }, states.map(tab)),
      isQueue && form('find-message', 'Find', textField('message', 'Message ID', { placeholder: 'topic:partition:offset' }))),
    h('div', { class: 'bar' }, messages.buttons('messages'), differs && countedAt > messages.readAt && !messages.loading && h('small', { class: 'warn' }, 'The list has changed since then.'),
      open === 'dead' && Boolean(chosen?.dead) && h('span', { class: 'buttons' }, ['redriveAll', 'discardAll'].map((action) => actionButton(action, { topic, group })))),
    messages.body(open === 'finished' ? 'the finished tasks' : 'the messages', (items) => (items.length ? h('ul', { class: 'messages' }, items.map((item) => card(at, item))) : emptyNote(nothing))),
  ];
}
