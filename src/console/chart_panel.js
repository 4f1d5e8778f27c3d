/** Renders one dashboard panel: a time-series chart with a legend, a single number, or a state timeline per node. */
import { h, s } from './dom.js';
import { clock, inUnit, partialValue, unknown } from './format.js';
import { isHealthy, metricsAreComplete } from './health.js';
import { latest, linesOf, spanOf } from './chart_history.js';

/** @typedef {import('./types').Panel} Panel */
/** @typedef {import('./chart_history.js').Line} Line */

const WIDTH = 300;
const HEIGHT = 72;
const GAP_MS = 10000; // a longer gap between points breaks the line
// The shortest time span shown, so that a newly opened page has a readable chart soon.
const MIN_SPAN_MS = 20000;
/** The maximum number of lines in one panel. */
const MAX_LINES = 8;

/**
 * Returns the displayed time range and the function that maps a time to x. The available history fills the width.
 * @param {Line[]} lines
 */
function timeScale(lines) {
  const [, until] = spanOf();
  const since = Math.min(until - MIN_SPAN_MS, ...lines.map(({ points }) => points[0][0]));
  /** @param {number} at */
  const x = (at) => ((at - since) / (until - since)) * WIDTH;
  return { since, until, x };
}

/**
 * Rounds a value up to a round number for the top of the y axis.
 * @param {number} value
 */
function roundUp(value) {
  const step = 10 ** Math.floor(Math.log10(value || 1));
  return [1, 1.5, 2, 3, 4, 5, 6, 8, 10].map((times) => times * step).find((bound) => bound >= value * 0.999) ?? value;
}

/**
 * Stacks the lines: each value becomes the sum of itself and the earlier lines' values at the same time.
 * @param {Line[]} lines
 * @returns {Line[]}
 */
function stack(lines) {
  /** @type {Map<number, number>} */
  const heights = new Map();
  return lines.map(({ name, points }) => ({
    name,
    points: points.map(([at, value]) => {
      const height = (heights.get(at) ?? 0) + value;
      heights.set(at, height);
      return /** @type {[number, number]} */ ([at, height]);
    }),
  }));
}

/**
 * Returns the SVG path data of a line and of the area below it, with breaks where points are missing.
 * @param {Line} line
 * @param {(at: number) => number} x
 * @param {(value: number) => number} y
 */
function curve({ points }, x, y) {
  /** @type {[number, number][][]} */
  const parts = [];
  points.forEach((point, place) => {
    if (!place || point[0] - points[place - 1][0] > GAP_MS) {
      parts.push([]);
    }
    parts[parts.length - 1].push(point);
  });
  const lines = parts.map((part) => `M${part.map(([at, value]) => `${x(at).toFixed(1)} ${y(value).toFixed(1)}`).join('L')}`);
  const areas = parts.map((part, place) => `${lines[place]}V${y(0)}H${x(part[0][0]).toFixed(1)}Z`);
  return { line: lines.join(''), area: areas.join('') };
}

/**
 * Formats a line's current value. A line without one has ended if all nodes report, and is unknown otherwise.
 * @param {Panel} panel
 * @param {Line} line
 */
function currentText(panel, line) {
  const reading = latest(line);
  return reading ? inUnit(reading.value, panel.unit) : isHealthy() ? '-' : 'unknown';
}

/**
 * Draws a time-series chart with its axis labels.
 * @param {Panel} panel
 * @param {Line[]} lines
 */
function plot(panel, lines) {
  const drawn = panel.stacked ? stack(lines) : lines;
  const top = roundUp(Math.max(...drawn.flatMap(({ points }) => points.map(([, value]) => value)), panel.unit === 'percentunit' ? 1 : 0));
  const { since, until, x } = timeScale(lines);
  /** @param {number} value */
  const y = (value) => HEIGHT - 1 - (value / top) * (HEIGHT - 4);
  const shapes = drawn.map((line) => curve(line, x, y));
  const label = lines.map((line) => `${line.name} ${currentText(panel, line)}`).join(', ');
  return h(
    'div',
    { class: 'plot' },
    h('span', { class: 'top' }, inUnit(top, panel.unit)),
    s(
      'svg',
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `${panel.title}: ${label}` },
      // Paint the top of a stack first, so that each lower area covers its share of the areas above.
      panel.stacked || lines.length === 1 ? shapes.map(({ area }, place) => s('path', { class: `area c${place}`, d: area })).reverse() : [],
      s('path', { class: 'grid', d: `M0 ${y(top / 2)}H${WIDTH}M0 ${y(0)}H${WIDTH}` }),
      shapes.map(({ line }, place) => s('path', { class: `curve c${place}`, d: line })),
    ),
    h('div', { class: 'times' }, h('span', null, clock(since)), h('span', null, clock(until))),
  );
}

/**
 * Renders the legend, with the current value of each line.
 * @param {Panel} panel
 * @param {Line[]} lines
 */
const legend = (panel, lines) =>
  h(
    'ul',
    { class: 'legend' },
    lines.map((line, place) => h('li', null, h('i', { class: `c${place}` }), h('bdi', null, line.name), ' ', h('b', null, currentText(panel, line)))),
  );

/**
 * Returns the text and the CSS class for a value, from the panel's value mappings or else from its thresholds.
 * @param {Panel} panel
 * @param {number} value
 */
function verdict({ bounds, words }, value) {
  for (const [wanted, [text, color]] of Object.entries(words)) {
    if (wanted.endsWith('+') ? value >= parseFloat(wanted) : value === Number(wanted)) {
      return { text, state: color === 'green' ? 'good' : 'bad' };
    }
  }
  const over = bounds.filter((bound) => value >= bound).length;
  return { text: '', state: over === 0 ? '' : over === bounds.length ? 'bad' : 'warn' };
}

/**
 * Renders a panel that shows a single number. It is never green unless the status line is, because the page has no alerts
 * on which a dashboard's verdict could rely.
 * @param {Panel} panel
 * @param {Line[]} lines
 */
function number(panel, lines) {
  const reading = lines.length ? latest(lines[0]) : undefined;
  if (!reading) {
    return h('p', { class: 'figure' }, metricsAreComplete() && isHealthy() ? '-' : unknown());
  }
  const { text, state } = verdict(panel, reading.value);
  return state === 'good' && !isHealthy() ? h('p', { class: 'figure bad' }, 'See the status line') : h('p', { class: `figure ${state}` }, partialValue(text || inUnit(reading.value, panel.unit), reading.complete));
}

/**
 * Renders a state timeline: one coloured band for each line.
 * @param {Panel} panel
 * @param {Line[]} lines
 */
function bands(panel, lines) {
  const { x } = timeScale(lines);
  return h(
    'div',
    { class: 'bands' },
    lines.map((line) => {
      const value = latest(line)?.value;
      const { text, state } = value === undefined ? { text: 'unknown', state: 'unknown' } : verdict(panel, value);
      const parts = line.points.map(([at, was], place) => {
        const before = place && at - line.points[place - 1][0] < GAP_MS ? line.points[place - 1][0] : at - 1000;
        return s('rect', { class: verdict(panel, was).state, x: x(before), y: 0, width: x(at) - x(before) + 0.5, height: 8 });
      });
      return h('div', null, h('span', null, `${line.name} `, h('b', { class: state }, text)), s('svg', { viewBox: `0 0 ${WIDTH} 8`, preserveAspectRatio: 'none', 'aria-hidden': 'true' }, parts));
    }),
  );
}

/**
 * Selects the lines with the largest current values, sorted by name. A time-series panel with more than three lines
 * omits those that were always zero.
 * @param {Panel} panel
 */
function selectLines(panel) {
  const all = linesOf(panel);
  const moved = all.length > 3 && panel.kind === 'timeseries' ? all.filter(({ points }) => points.some(([, value]) => value !== 0)) : all;
  return (moved.length ? moved : all.slice(0, 1).map((line) => ({ ...line, name: 'all' })))
    .sort((a, b) => (latest(b)?.value ?? -1) - (latest(a)?.value ?? -1))
    .slice(0, MAX_LINES)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Returns the note that a chart's totals lack some nodes now, or did so during the time that it shows.
 * @param {Line[]} lines
 */
function partialNote(lines) {
  const lastPartial = Math.max(0, ...lines.map(({ partialAt = 0 }) => partialAt));
  if (lines.some((line) => latest(line)?.complete === false)) {
    return h('p', { class: 'hint partial' }, partialValue('', false), ' Some nodes are not reporting.');
  }
  return lastPartial >= spanOf()[0] && lastPartial > 0 && h('p', { class: 'hint' }, `Some values until ${clock(lastPartial)} are partial.`);
}

/**
 * Renders a panel with its title and description.
 * @param {Panel} panel
 */
export function chart(panel) {
  const lines = selectLines(panel);
  /** @type {import('./types').Child} */
  let shown;
  if (panel.kind === 'table') {
    shown = h('p', { class: 'hint' }, 'Prometheus evaluates the alert rules. See its Alerts page.');
  } else if (panel.kind === 'stat') {
    shown = number(panel, lines);
  } else if (!lines.length) {
    shown = h('p', { class: 'hint' }, metricsAreComplete() ? 'No data yet' : unknown());
  } else {
    shown = panel.kind === 'timeseries' ? [plot(panel, lines), legend(panel, lines), partialNote(lines)] : bands(panel, lines);
  }
  const about = panel.text && h('details', null, h('summary', { 'aria-label': `What ${panel.title} means` }, '?'), h('p', null, panel.text));
  return h('section', { class: `panel ${panel.kind}`, 'data-key': `${panel.kind} ${panel.title}` }, h('h3', null, panel.title), about, shown);
}
