/** The buttons that change a topic, a consumer group or a message. Those that cannot be undone ask first. */
import { change, on, run } from './actions.js';
import { confirmAction, notify, sendAndNotify } from './dialogs.js';
import { h } from './dom.js';
import { nameOf, plural, textOf } from './format.js';
import { fetchBody } from './pager.js';
import { may } from './permissions.js';
import { send } from './request.js';
import { readTopic, topicRequest } from './topic_names.js';

/** @typedef {import('./types').Name} Name */

/**
 * What a button acts on. `seen` has the fields of the request that limit it to what the page showed.
 * @typedef {{topic: Name, group?: Name, id?: Name, count?: string, isStream?: boolean, seen?: Record<string, unknown>}} Target
 */

const IDS_MAX = 500; // The IDs of one request must fit into its body.

/**
 * `name` is the button's accessible name. `ask` has the dialog's title, text and button. In `name` and that text, $topic,
 * $group, $id and $count stand for the members of the target. `done` receives the number in the reply.
 * @type {Record<string, {label: string, name: string, ask?: string[], command: string, force?: true, done: (number: number) => string}>}
 */
const ACTIONS = {
  deleteTopic: { label: 'Delete…', name: 'Delete $topic', command: 'DELETE', done: () => 'Deleted.',
    ask: ['Delete this topic?', '$topic will be deleted with all its messages, consumer groups and dead letters. This cannot be undone. A worker or publisher that is still running creates it again, with the same options. Its schedules remain.', 'Delete topic'] },
  purge: { label: 'Purge…', name: 'Purge $topic', command: 'PURGE', done: (number) => `${plural(number, 'message')} purged.`,
    ask: ['Purge this topic?', 'The messages of $topic will be deleted, including delayed, running and dead ones. Those published after this page was drawn remain. This cannot be undone.', 'Purge'] },
  pause: { label: 'Pause…', name: 'Pause $group', command: 'PAUSE', done: () => 'Paused.',
    ask: ['Pause this consumer group?', '$group will receive no messages from $topic until it is resumed. Messages in flight can still be acknowledged.', 'Pause'] },
  pauseNew: { label: 'Pause…', name: 'Pause $topic', command: 'PAUSE', done: () => 'Paused.',
    ask: ['Pause this topic?', 'Name the consumer group that its workers will use, by default "tasks" for tasks and "workers" otherwise. It is created, and receives no messages from $topic until it is resumed.', 'Pause'] },
  resume: { label: 'Resume', name: 'Resume $group', command: 'RESUME', done: () => 'Resumed.' },
  redriveAll: { label: 'Redrive all…', name: 'Redrive all', command: 'REDRIVE', done: (number) => `${plural(number, 'message')} redriven.`,
    ask: ['Redrive the dead letters?', '$count of $group in $topic will be delivered again. Those that fail again return to this list.', 'Redrive'] },
  discardAll: { label: 'Discard all…', name: 'Discard all', command: 'DISCARD', done: (number) => `${plural(number, 'dead letter')} discarded.`,
    ask: ['Discard the dead letters?', '$count of $group in $topic will be deleted. Any that die from now on remain. This cannot be undone.', 'Discard'] },
  retry: { label: 'Retry', name: 'Retry $id', command: 'REDRIVE', done: (number) => (number ? 'It will be delivered again.' : 'It is no longer a dead letter.') },
  retryNow: { label: 'Retry now', name: 'Retry $id now', command: 'PROMOTE', done: (number) => (number ? 'It is ready again.' : 'It is no longer waiting for a retry.') },
  runNow: { label: 'Run now', name: 'Run $id now', command: 'PROMOTE', done: (number) => (number ? 'It is ready.' : 'It is no longer delayed.') },
  discard: { label: 'Discard…', name: 'Discard $id', command: 'DISCARD', done: (number) => (number ? 'It was discarded.' : 'It is no longer a dead letter.'),
    ask: ['Discard this dead letter?', '$id will be deleted for $group only. This cannot be undone.', 'Discard'] },
  cancel: { label: 'Cancel…', name: 'Cancel $id', command: 'CANCEL', done: (number) => (number ? 'Job cancelled.' : 'Not cancelled: it is running, or has already ended.'),
    ask: ['Cancel this job?', '$id will be deleted for all consumer groups. This cannot be undone.', 'Cancel job'] },
  cancelBatch: { label: 'Cancel…', name: 'Cancel the batch of $id', command: 'CANCEL', done: (number) => (number ? 'Batch cancelled.' : 'Not cancelled: its last step is running, or has already ended.'),
    ask: ['Cancel this batch?', 'Its last step, $id, will never run. Its members continue. This cannot be undone.', 'Cancel batch'] },
  stop: { label: 'Stop…', name: 'Stop $id', command: 'CANCEL', force: true, done: (number) => (number ? 'Job cancelled.' : 'It has already ended.'),
    ask: ['Stop this running job?', '$id will be deleted for all consumer groups. Its handler is signalled when its worker next extends the delivery, and runs until then. This cannot be undone.', 'Stop job'] },
};

/**
 * @template Part
 * @param {string} text
 * @param {Target} target
 * @param {(name: Name | undefined) => Part} render
 */
const withNames = (text, target, render) => text.split(/\$(\w+)/).map((part, at) => (at % 2 ? render(target[/** @type {'topic'} */ (part)]) : part));

/**
 * Returns the IDs of the dead letters, so that an action on all of them spares those that die during its dialog.
 * @param {Target} target
 */
async function deadLetters({ topic, group }) {
  /** @type {Name[]} */
  const ids = [];
  for (let cursor = ''; cursor !== '0';) {
    const page = await readTopic('/scan', topic, { group, state: 'dead', cursor: cursor || '0', count: String(IDS_MAX) });
    ids.push(.../** @type {{message_id: Name}[]} */ (page.messages).map((one) => one.message_id));
    cursor = String(page.cursor);
  }
  return ids;
}

/** @type {(action: string, target: Target, refresh: string) => Promise<unknown>} */
async function perform(action, target, refresh) {
  const { ask, command, force, done } = ACTIONS[action];
  const ids = action.endsWith('All') && !target.isStream ? await deadLetters(target) : target.id && [target.id];
  const count = plural(Array.isArray(ids) ? ids.length : Number(target.seen?.count), 'dead letter');
  const field = action === 'pauseNew' ? { label: 'Consumer group', value: '' } : undefined;
  const answer = ask ? await confirmAction({ title: ask[0], text: [withNames(ask[1], { ...target, count }, nameOf)], button: ask[2], field }) : '';
  if (answer === null) {
    return;
  }
  const fields = { consumer_group: answer || target.group, force, ...target.seen };
  const request = (/** @type {object} */ more, path = `/${command.toLowerCase()}`) => topicRequest('POST', path, target.topic, { ...fields, ...more });
  if (command === 'DELETE') {
    return run((await sendAndNotify(topicRequest('DELETE', '/topic', target.topic, fields), () => done(0))).ok ? 'tab' : refresh, 'queues');
  }
  if (command === 'PAUSE' && (await send(request({}))).body.code === 'NOGROUP') {
    await fetchBody(request({ concurrency: 0 }, '/limit')); // This creates the consumer group, which had no limit.
  }
  let total = 0;
  for (let at = 0; at < (Array.isArray(ids) ? ids.length : 1); at += IDS_MAX) {
    total += Number(Object.values(await fetchBody(request({ message_ids: ids?.slice(at, at + IDS_MAX) })))[0]);
  }
  notify(done(total));
  return run(refresh);
}

on('change-topic', (action, target, refresh) =>
  perform(String(action), /** @type {Target} */ (target), String(refresh)).catch((error) => {
    notify(error.message, true);
    return run(String(refresh));
  }));

/**
 * Renders the button of one of the ACTIONS, if the user may run its command.
 * @param {string} action
 * @param {Target} target
 * @param {string} [refresh] the action that reads the changed data again
 */
export function actionButton(action, target, refresh = 'topic-changed') {
  const { label, name, ask, command } = ACTIONS[action];
  const attributes = { class: ask && command !== 'PAUSE' ? 'small danger' : 'small', 'aria-label': withNames(name, target, textOf).join(''), 'aria-haspopup': ask && 'dialog' };
  return may(`QUEUE.${command}`, target.topic) && (action !== 'pauseNew' || may('QUEUE.LIMIT', target.topic)) && h('button', { type: 'button', ...attributes, ...change('change-topic', action, target, refresh) }, label);
}
