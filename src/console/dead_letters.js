/** Lists the dead letters of a consumer group, and lets the user redeliver or delete them. */
import { act, on } from './actions.js';
import { confirmAction, sendAndNotify, notify } from './dialogs.js';
import { h } from './dom.js';
import { clock, nameOf, plural, textOf, visibleLines } from './format.js';
import { cancelMessage } from './message_peek.js';
import { inPath, problemOf, send } from './request.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {{message_id: string, key: Name, payload: Name, reason?: Name, deliveries: number, timestamp: number, headers: Record<string, Name>, cursor: string}} Letter */

/**
 * The list that is open. Only one consumer group's list is open at a time; `of` identifies the group.
 * @type {{of: string, after: string, letters: Letter[]} | null}
 */
let open = null;

/**
 * @param {Name} topic
 * @param {Name} group
 */
const keyOf = (topic, group) => JSON.stringify([topic, group]);

/** Closes the open list. */
export function forgetLetters() {
  open = null;
}

/**
 * Fetches up to 100 dead letters of a consumer group and opens their list.
 * @param {Name} topic
 * @param {Name} group
 * @param {string} after the cursor before the page, which is empty for the first one; by default that of the open page
 */
async function read(topic, group, after = open?.after ?? '') {
  const answer = await send({ method: 'GET', path: `/dlq?topic=${inPath(topic)}&group=${inPath(group)}&count=100${after && `&after=${inPath(after)}`}` });
  if (answer.ok) {
    open = { of: keyOf(topic, group), after, letters: /** @type {Letter[]} */ (answer.body.messages) };
  } else {
    notify(problemOf(answer), true);
  }
}

on('letters', (topic, group, after) => read(/** @type {Name} */ (topic), /** @type {Name} */ (group), typeof after === 'string' ? after : ''));
on('close-letters', forgetLetters);

on('redrive', async (topic, group) => {
  const [from, to] = /** @type {[Name, Name]} */ ([topic, group]);
  const sure = await confirmAction({
    title: 'Redrive the dead letters?',
    text: [h('span', null, 'All dead letters of ', nameOf(to), ' in ', nameOf(from), ' will be delivered again. Those that fail again return to this list.')],
    button: 'Redrive',
  });
  if (sure !== null) {
    await sendAndNotify({ method: 'POST', path: '/redrive', body: { topic: from, consumer_group: to } }, ({ redriven }) => `${plural(Number(redriven), 'message')} redriven.`);
    forgetLetters();
  }
});

on('discard', async (topic, group) => {
  const [from, to] = /** @type {[Name, Name]} */ ([topic, group]);
  const sure = await confirmAction({
    title: 'Discard the dead letters?',
    text: [h('span', null, 'All dead letters of ', nameOf(to), ' in ', nameOf(from), ' will be deleted, including any that are not listed. This cannot be undone.')],
    button: 'Discard',
  });
  if (sure !== null) {
    await sendAndNotify({ method: 'POST', path: '/discard', body: { topic, consumer_group: group } }, ({ discarded }) => `${plural(Number(discarded), 'dead letter')} discarded.`);
    forgetLetters();
  }
});

on('retry-letter', async (topic, group, id) => {
  await sendAndNotify({ method: 'POST', path: '/redrive', body: { topic, consumer_group: group, message_ids: [id] } }, ({ redriven }) => (redriven ? 'It will be delivered again.' : 'It is no longer a dead letter.'));
  await read(/** @type {Name} */ (topic), /** @type {Name} */ (group));
});

on('discard-letter', async (topic, group, id) => {
  const [from, to, letter] = /** @type {[Name, Name, Name]} */ ([topic, group, id]);
  const sure = await confirmAction({
    title: 'Discard this dead letter?',
    text: [h('span', null, nameOf(letter), ' will be deleted for ', nameOf(to), ' only. This cannot be undone.')],
    button: 'Discard',
  });
  if (sure !== null) {
    await sendAndNotify({ method: 'POST', path: '/discard', body: { topic, consumer_group: group, message_ids: [id] } }, ({ discarded }) => (discarded ? 'It was discarded.' : 'It is no longer a dead letter.'));
    await read(from, to);
  }
});

on('cancel-letter', async (topic, group, id) => {
  await cancelMessage(topic, id);
  await read(/** @type {Name} */ (topic), /** @type {Name} */ (group));
});

/**
 * @param {Name} topic
 * @param {Name} group
 * @param {Letter} letter
 */
const row = (topic, group, { message_id: id, key, payload, reason, deliveries, timestamp, headers }) =>
  h(
    'li',
    { 'data-key': id },
    h('p', null, h('code', null, id), ' ', textOf(key) && ['key ', nameOf(key), ' '], h('small', null, `${clock(timestamp)}, delivered ${plural(deliveries, 'time')}`)),
    h('p', { class: 'reason' }, textOf(reason) ? nameOf(reason) : 'no reason was given'),
    Object.entries(headers).map(([name, value]) => h('p', null, h('small', null, nameOf(name), ': ', nameOf(value)))),
    h('pre', { tabindex: 0, 'aria-label': 'Payload' }, visibleLines(textOf(payload))),
    h('p', { class: 'buttons' },
      h('button', { type: 'button', class: 'small', 'aria-label': `Retry ${textOf(id)}`, ...act('retry-letter', topic, group, id) }, 'Retry'),
      h('button', { type: 'button', class: 'small danger', 'aria-label': `Discard ${textOf(id)}`, ...act('discard-letter', topic, group, id) }, 'Discard…'),
      h('button', { type: 'button', class: 'small danger', 'aria-label': `Delete message ${textOf(id)}`, ...act('cancel-letter', topic, group, id) }, 'Delete…')),
  );

/**
 * Renders the consumer group's dead letters, or returns false if its list is not open.
 * @param {Name} topic
 * @param {Name} group
 * @param {boolean} counted whether the number of dead letters is known; actions on all of them are offered only then
 */
export const deadLetters = (topic, group, counted) =>
  open?.of === keyOf(topic, group) &&
  h(
    'div',
    { class: 'letters', 'data-key': 'letters' },
    h('p', { class: 'buttons' }, counted && h('button', { type: 'button', class: 'danger', ...act('redrive', topic, group) }, 'Redrive all…'),
      counted && h('button', { type: 'button', class: 'danger', ...act('discard', topic, group) }, 'Discard all…'), h('button', { type: 'button', ...act('close-letters') }, 'Close')),
    h('ul', null, open.letters.map((letter) => row(topic, group, letter))),
    h('p', { class: 'buttons' }, open.after !== '' && h('button', { type: 'button', ...act('letters', topic, group) }, 'First page'),
      open.letters.length === 0 ? 'There are no more dead letters.' : h('button', { type: 'button', ...act('letters', topic, group, open.letters.at(-1)?.cursor ?? '') }, 'Next page')),
  );
