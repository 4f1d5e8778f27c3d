/** The search field that filters long lists by name. */
import { on } from './actions.js';
import { h } from './dom.js';

const MIN_ROWS = 8; // a list with fewer rows gets no search field

let typed = '';
let wanted = ''; // `typed` in lower case

/**
 * Renders the search field for a list of `rows` rows. Returns a falsy value if the list is short and not filtered.
 * @param {string} what
 * @param {number} rows
 */
export const searchField = (what, rows) =>
  (rows >= MIN_ROWS || wanted) && h('input', { type: 'search', id: 'search', 'data-key': 'search', placeholder: `Find ${what}`, 'aria-label': `Find ${what}`, value: typed, autocomplete: 'off', spellcheck: 'false' });

/**
 * Returns true if the search field is empty or one of the names contains its text, ignoring case.
 * @param {string[]} names
 */
export const isWanted = (names) => !wanted || names.some((name) => name.toLowerCase().includes(wanted));

/** Returns the search text as the user typed it. */
export const wantedText = () => typed;

/** Clears the search text. It is called when the user switches tabs. */
export function forgetSearch() {
  typed = wanted = '';
}

on('search', () => document.getElementById('search')?.focus());

/** @param {() => void} refresh */
export function listenToSearch(refresh) {
  document.addEventListener('input', ({ target }) => {
    if (target instanceof HTMLInputElement && target.id === 'search') {
      typed = target.value;
      wanted = typed.toLowerCase();
      refresh();
    }
  });
}
