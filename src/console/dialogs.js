/** Shows the confirmation dialog before a destructive action, and a notification with the action's result. */
import { h } from './dom.js';
import { problemOf, send } from './request.js';

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {import('./types').Child[]} text paragraphs that explain the consequences
 * @property {string} button the label of the confirming button
 * @property {{label: string, value: string}} [field] a text field that the user must fill in
 */

/**
 * Opens a modal confirmation dialog and waits until the user closes it.
 * @param {Question} question
 * @returns {Promise<string | null>} the field's text ('' if there is no field), or null if the user cancelled
 */
export function confirmAction({ title, text, button, field }) {
  const input = field && h('input', { name: 'field', value: field.value, required: true, maxlength: 256, autocomplete: 'off' });
  // Cancel must not be a submit button, because Enter in the text field activates the first submit button.
  const cancel = h('button', { type: 'button', autofocus: !field }, 'Go back');
  const dialog = /** @type {HTMLDialogElement} */ (
    h(
      'dialog',
      { class: 'ask', 'aria-labelledby': 'ask-title' },
      h(
        'form',
        { method: 'dialog' },
        h('h2', { id: 'ask-title' }, title),
        text.map((part) => h('p', null, part)),
        input && field && h('label', null, field.label, input),
        h('menu', null, cancel, h('button', { value: 'do', class: 'danger' }, button)),
      ),
    )
  );
  cancel.addEventListener('click', () => dialog.close(''));
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener('close', () => {
      dialog.remove();
      resolve(dialog.returnValue === 'do' ? (input instanceof HTMLInputElement ? input.value : '') : null);
    });
  });
}

/**
 * Shows a temporary notification at the bottom of the page, which screen readers announce. `bad` marks an error.
 * @param {import('./types').Child} text
 * @param {boolean} [bad]
 */
export function notify(text, bad = false) {
  const place = document.querySelector('#said');
  const line = h('p', { class: bad ? 'bad' : 'good' }, text);
  place?.replaceChildren(line);
  setTimeout(() => line.remove(), bad ? 15000 : 6000);
}

/**
 * Sends a request and shows its outcome as a notification. `done` builds the success message from the response body.
 * @param {import('./types').Request} request
 * @param {(body: Record<string, unknown>) => string} done
 */
export async function sendAndNotify(request, done) {
  const answer = await send(request);
  notify(answer.ok ? done(answer.body) : problemOf(answer), !answer.ok);
  return answer;
}
