/** Knows which commands the user may run on which names, so that the page offers only the buttons that would work. */
import { changed } from './actions.js';
import { link, onChange } from './event_stream.js';
import { send } from './request.js';

const REFRESH_MS = 5000;

/** @type {Map<string, boolean>} the node's answers, by the JSON of a command and a name */
let answers = new Map();
/** @type {Set<string>} the questions that the page has asked since the last request */
const questions = new Set();
let askedAt = 0;
let isAsking = false;

onChange(() => link.now === 'locked' && answers.clear()); // The next user to log in may have other rights.

async function ask() {
  const asked = [...questions].slice(-1000);
  questions.clear();
  const { ok, body } = await send({ method: 'POST', path: '/permissions', body: { commands: asked.map((one) => JSON.parse(one)) } });
  answers = new Map(asked.map((one, at) => [one, ok ? /** @type {boolean[]} */ (body.allowed)[at] : answers.get(one) === true]));
  [askedAt, isAsking] = [Date.now(), false];
  changed();
}

/**
 * Returns true if the user is known to have the right. Call it while drawing the page, which is redrawn with the answer.
 * @param {string} command
 * @param {import('./types').Name} stored a name with its database prefix
 */
export function may(command, stored) {
  const question = JSON.stringify([command, typeof stored === 'object' && 'base64' in stored ? { encoding: 'base64', data: stored.base64 } : stored]);
  questions.add(question);
  if (!isAsking && (!answers.has(question) || Date.now() - askedAt > REFRESH_MS)) {
    isAsking = true;
    queueMicrotask(ask); // The questions of one drawing share a request.
  }
  return answers.get(question) === true;
}
