/** Handles keyboard shortcuts, and shows the dialog that lists them. */
import { on, run } from './actions.js';
import { h } from './dom.js';
import { setSpeed, player } from './event_player.js';

/**
 * A shortcut. If `tab` is set, the shortcut works only while that tab is open.
 * @typedef {{keys: string[], text: string, run: () => unknown, tab?: string}} Shortcut
 */

/** @type {Shortcut[]} */
const shortcuts = [];
let enabled = localStorage.getItem('synaxis-keys') !== 'off';

/** @param {Shortcut[]} more */
export const addShortcuts = (more) => shortcuts.push(...more);

/** @param {EventTarget | null} target */
const takesText = (target) => target instanceof Element && target.matches('input, select, textarea, [contenteditable]');

function help() {
  const box = /** @type {HTMLInputElement} */ (h('input', { type: 'checkbox', checked: enabled }));
  const dialog = /** @type {HTMLDialogElement} */ (
    h(
      'dialog',
      { class: 'ask help', 'aria-labelledby': 'help-title' },
      h('h2', { id: 'help-title' }, 'Keyboard'),
      h('dl', null, shortcuts.map(({ keys, text }) => h('div', null, h('dt', null, keys.map((key) => h('kbd', null, key === ' ' ? 'Space' : key))), h('dd', null, text))), h('div', null, h('dt', null, h('kbd', null, '←'), h('kbd', null, '→')), h('dd', null, 'previous or next tab, while a tab has the focus'))),
      h('label', { class: 'check' }, box, 'Enable keyboard shortcuts'),
      h('form', { method: 'dialog' }, h('menu', null, h('button', { autofocus: true }, 'Close'))),
    )
  );
  box.addEventListener('change', () => {
    enabled = box.checked;
    localStorage.setItem('synaxis-keys', enabled ? 'on' : 'off');
  });
  dialog.addEventListener('close', () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

on('help', help);

addShortcuts([
  { keys: ['?'], text: 'this list', run: () => run('help') },
  { keys: ['/'], text: 'find a name, a key or a connection', run: () => run('search') },
  { keys: ['t'], text: 'open or close the try-it box', run: () => run('try') },
  { keys: ['d'], text: 'switch between the light, dark and system themes', run: () => run('theme') },
  { keys: [' '], text: 'Protocol: pause or resume', tab: 'protocol', run: () => run('pause') },
  { keys: ['.'], text: 'Protocol: step to the next event', tab: 'protocol', run: () => run('step') },
  { keys: ['+', '-'], text: 'Protocol: faster, slower', tab: 'protocol', run: () => {} },
]);

/**
 * Starts handling shortcuts. `tabOf` returns the name of the open tab.
 * @param {() => string} tabOf
 */
export function listenToKeys(tabOf) {
  document.addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.altKey || event.metaKey || !enabled || takesText(event.target) || document.querySelector('dialog[open]')) {
      return;
    }
    // Space activates a focused button or link. Elsewhere, including on the tab bar, it pauses the Protocol tab.
    const pressed = event.key === ' ' && event.target instanceof Element && event.target.matches('button:not([role=tab]), summary, a');
    const found = shortcuts.find(({ keys, tab }) => keys.includes(event.key) && (!tab || tab === tabOf()));
    if (!found || pressed) {
      return;
    }
    event.preventDefault();
    if (event.key === '+' || event.key === '-') {
      setSpeed(player.speed + (event.key === '+' ? -1 : 1));
    }
    found.run();
  });
}
