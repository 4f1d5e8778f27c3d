/** The tab bar. The URL fragment names the open tab, so that users can link to a tab. */
import { act, on } from './actions.js';
import { h } from './dom.js';

export const TABS = /** @type {const} */ ({ cluster: 'Cluster', locks: 'Locks', queues: 'Queues', cache: 'Cache', protocol: 'Protocol', charts: 'Charts', browser: 'Browser', messages: 'Messages', connections: 'Connections' });

/** @typedef {keyof typeof TABS} Tab */

const names = /** @type {Tab[]} */ (Object.keys(TABS));

/**
 * Returns the name of the tab that is open.
 * @returns {Tab}
 */
export function openTab() {
  const name = /** @type {Tab} */ (location.hash.slice(1).split('/')[0]);
  return names.includes(name) ? name : 'cluster';
}

on('tab', (name) => {
  location.hash = String(name);
});

/**
 * Renders the tab buttons.
 * @param {Partial<Record<Tab, number | string>>} marks counts to show as badges on the tabs
 */
export const tabs = (marks) =>
  names.map((name, place) =>
    h(
      'button',
      { type: 'button', role: 'tab', id: `tab-${name}`, 'aria-controls': 'panel', 'aria-selected': String(name === openTab()), tabindex: name === openTab() ? 0 : -1, title: `Key ${place + 1}`, ...act('tab', name) },
      TABS[name],
      marks[name] ? h('span', { class: 'mark' }, marks[name]) : null,
    ),
  );

/**
 * Lets the arrow keys, Home and End switch tabs while the tab bar has the focus.
 * @param {HTMLElement} list
 */
export function listenToArrows(list) {
  list.addEventListener('keydown', ({ key }) => {
    const now = names.indexOf(openTab());
    const next = { ArrowRight: now + 1, ArrowLeft: now - 1, Home: 0, End: names.length - 1 }[key];
    if (next !== undefined) {
      const name = names[(next + names.length) % names.length];
      location.hash = name;
      document.getElementById(`tab-${name}`)?.focus();
    }
  });
}
