/** The Charts tab: the panels of the Grafana dashboards, drawn from the metrics that the nodes report every second. */
import { act, on } from './actions.js';
import { chart } from './chart_panel.js';
import { boards } from './dashboards.js';
import { h } from './dom.js';
import { latest, linesOf } from './chart_history.js';
import { views } from './event_stream.js';
import { absent } from './empty_states.js';

let chosen = boards[0].name;

on('board', (name) => {
  chosen = String(name);
});

/**
 * Renders the time-series panels with these titles from one dashboard, for embedding in another tab.
 * @param {string} board
 * @param {string[]} titles
 */
export function chartsOf(board, titles) {
  if (!views.metrics) {
    return absent('metrics', 'the charts');
  }
  const panels = boards.find(({ name }) => name === board)?.panels ?? [];
  return h('div', { class: 'panels', 'data-key': 'charts' }, titles.map((title) => panels.flatMap((panel) => (panel.row === undefined && panel.title === title && panel.kind === 'timeseries' ? chart(panel) : []))));
}

/**
 * Returns the current reading of a single-number panel, or undefined if it has none.
 * @param {string} board
 * @param {string} title
 */
export function readingOf(board, title) {
  const panel = boards.find(({ name }) => name === board)?.panels.find((one) => one.row === undefined && one.kind === 'stat' && one.title === title);
  const [line] = panel?.row === undefined && panel ? linesOf(panel) : [];
  return line && latest(line);
}

/** @typedef {import('./chart_history.js').Reading} Total */

/**
 * Returns the count of a single-number panel. One that is not known is an incomplete 0.
 * @param {string} board
 * @param {string} title
 * @returns {Total}
 */
export const totalOf = (board, title) => readingOf(board, title) ?? { value: 0, complete: false };

/**
 * Renders each row of a dashboard as its own grid, so that the panels of every row fill the width.
 * @param {import('./types').Dashboard} board
 */
function rows({ panels }) {
  /** @type {{title: string, panels: import('./types').Panel[]}[]} */
  const found = [{ title: '', panels: [] }];
  for (const panel of panels) {
    if (panel.row !== undefined) {
      found.push({ title: panel.row, panels: [] });
    } else {
      found[found.length - 1].panels.push(panel);
    }
  }
  return found.flatMap(({ title, panels: all }) => {
    const [numbers, others] = [all.filter(({ kind }) => kind === 'stat'), all.filter(({ kind }) => kind !== 'stat')];
    return [...(title ? [h('h2', null, title)] : []), ...(numbers.length ? [h('div', { class: 'panels numbers' }, numbers.map(chart))] : []), h('div', { class: 'panels' }, others.map(chart))];
  });
}

/**
 * Renders the Charts tab.
 * @param {import('./types').Views} now
 */
export function charts({ metrics }) {
  if (!metrics) {
    return [absent('metrics', 'the charts')];
  }
  const board = boards.find(({ name }) => name === chosen) ?? boards[0];
  return [
    h(
      'div',
      { class: 'bar' },
      h('div', { class: 'choice', role: 'group', 'aria-label': 'Dashboard' },
        boards.map(({ name, title }) => h('button', { type: 'button', 'aria-pressed': String(name === chosen), ...act('board', name) }, title.replace('Synaxis: ', '')))),
      h('span', { class: 'hint' }, board.text, ' The charts begin when this page was opened, and cover up to ten minutes.'),
    ),
    h('div', { 'data-key': board.name }, rows(board)),
  ];
}
