/** Switches between the light, dark and system colour themes, and remembers the choice. */
import { on } from './actions.js';
import { notify } from './dialogs.js';

const THEMES = ['auto', 'light', 'dark'];

/** @param {string} theme */
function use(theme) {
  document.documentElement.dataset.theme = theme;
  localStorage.setItem('synaxis-theme', theme);
}

use(localStorage.getItem('synaxis-theme') ?? 'auto');

on('theme', () => {
  const next = THEMES[(THEMES.indexOf(document.documentElement.dataset.theme ?? 'auto') + 1) % THEMES.length];
  use(next);
  notify(next === 'auto' ? 'Using the system theme.' : `Using the ${next} theme.`);
});
