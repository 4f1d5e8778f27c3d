/** Lists the dead letters of a consumer group, and lets the user redeliver them. */
import { act, on } from './actions.js';
import { confirmAction, sendAndNotify, notify } from './dialogs.js';
import { h } from './dom.js';
import { clock, nameOf, plural, textOf, visibleLines } from './format.js';
import { inPath, problemOf, send } from './request.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {{message_id: string, key: Name, payload: Name, reason?: Name, deliveries: number, timestamp: number}} Letter */

/**
 * The list that is open. Only one consumer group's list is open at a time; `of` identifies the group.
 * @type {{of: string, letters: Letter[]} | null}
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
 */
async function read(topic, group) {
  const answer = await send({ method: 'GET', path: `/dlq?topic=${inPath(topic)}&group=${inPath(group)}&count=100` });
  if (answer.ok) {
    open = { of: keyOf(topic, group), letters: /** @type {Letter[]} */ (answer.body.messages) };
  } else {
    notify(problemOf(answer), true);
  }
}

on('letters', (topic, group) => read(/** @type {Name} */ (topic), /** @type {Name} */ (group)));
on('close-letters', forgetLetters);

on('redrive', async (topic, group) => {
  const [from, to] = /** @type {[Name, Name]} */ ([topic, group]);
  const sure = await confirmAction({
    title: 'Redrive the dead letters?',
    text: [h('span', null, 'All dead letters of ', nameOf(to), ' in ', nameOf(from), ' will be delivered again, oldest first. Those that fail again return to this list.')],
    button: 'Redrive',
  });
  if (sure !== null) {
    await sendAndNotify({ method: 'POST', path: '/redrive', body: { topic: from, consumer_group: to } }, ({ redriven }) => `${plural(Number(redriven), 'message')} redriven.`);
    forgetLetters();
  }
});

/** @param {Letter} letter */
const row = ({ message_id: id, key, payload, reason, deliveries, timestamp }) =>
  h(
    'li',
    { 'data-key': id },
    h('p', null, h('code', null, id), ' ', textOf(key) && ['key ', nameOf(key), ' '], h('small', null, `${clock(timestamp)}, delivered ${plural(deliveries, 'time')}`)),
    h('p', { class: 'reason' }, textOf(reason) ? nameOf(reason) : 'no reason was given'),
    h('pre', { tabindex: 0, 'aria-label': 'Payload' }, visibleLines(textOf(payload))),
  );

/**
 * Renders the consumer group's dead letters, or returns false if its list is not open.
 * @param {Name} topic
 * @param {Name} group
 * @param {boolean} counted whether the number of dead letters is known; redelivery is offered only then
 */
export const deadLetters = (topic, group, counted) =>
  open?.of === keyOf(topic, group) &&
  h(
    'div',
    { class: 'letters', 'data-key': 'letters' },
    h('p', { class: 'buttons' }, counted && h('button', { type: 'button', class: 'danger', ...act('redrive', topic, group) }, 'Redrive…'), h('button', { type: 'button', ...act('close-letters') }, 'Close')),
    h('ul', null, open.letters.map(row)),
  );
