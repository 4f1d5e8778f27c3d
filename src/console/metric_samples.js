/** Stores the last few samples of every metric, for computing rates and the increase since the page was opened. */

/** The number of samples that each series keeps. */
const KEPT = 10;

/**
 * One time series of one node. `risen` is the counter's increase since the page was opened; a decrease is treated as a
 * restart from 0. Each point is [time in ms, `risen` at that time].
 * @typedef {{labels: Record<string, string>, last: number, risen: number, points: [number, number][]}} Series
 */

/**
 * All series, by metric name and then by node and labels.
 * @type {Map<string, Map<string, Series>>}
 */
const metrics = new Map();
/**
 * The nodes that were part of the previous update. The counters of a node that returns did not start at 0.
 * @type {Set<string>}
 */
let known = new Set();

/**
 * Parses the labels of a series, and adds the `job` and `instance` labels that Prometheus would add.
 * @param {string} text as in name{a="b",c="d"}
 * @param {string} node
 */
function labelsOf(text, node) {
  /** @type {Record<string, string>} */
  const labels = { job: 'synaxis', instance: node };
  for (const [, name, value] of text.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)) {
    labels[name] = value.replace(/\\(.)/g, (_, letter) => (letter === 'n' ? '\n' : letter));
  }
  return labels;
}

/**
 * Appends a sample to the series named by `text`, creating the series if necessary.
 * @param {string} text
 * @param {string} node
 * @param {number} value
 * @param {number} atMs
 */
function put(text, node, value, atMs) {
  const name = text.split('{', 1)[0];
  const key = `${node} ${text}`;
  const all = metrics.get(name) ?? new Map();
  metrics.set(name, all);
  let series = all.get(key);
  if (!series) {
    // Nodes omit counters that are zero, so a new series of a node that has reported before started at 0.
    series = { labels: labelsOf(text.slice(name.length), node), last: known.has(node) ? 0 : value, risen: 0, points: [] };
    if (known.has(node)) {
      series.points.push([atMs - 1000, 0]);
    }
    all.set(key, series);
  }
  series.risen += value >= series.last ? value - series.last : value;
  series.last = value;
  series.points.push([atMs, series.risen]);
  if (series.points.length > KEPT) {
    series.points.shift();
  }
}

/**
 * Deletes the series that were missing from the update at `atMs`, such as those of a deleted topic or a failed node.
 * @param {number} atMs
 */
function forget(atMs) {
  for (const all of metrics.values()) {
    for (const [key, series] of all) {
      if (series.points[series.points.length - 1][0] !== atMs) {
        all.delete(key);
      }
    }
  }
}

/**
 * Records one metrics update, with the series `up` that Prometheus would add.
 * @param {import('./types').MetricsView} view
 * @param {number} atMs the arrival time by the browser's clock, because the nodes' clocks may differ
 * @param {string[]} down the members that are known to be down, which count as not ready
 */
export function recordSamples(view, atMs, down) {
  for (const { node, values, zeros = [] } of view.nodes) {
    for (const [text, value] of Object.entries(values)) {
      put(text, node, value, atMs);
    }
    zeros.forEach((text) => put(text, node, 0, atMs));
    put('up', node, 1, atMs);
  }
  known = new Set(view.nodes.map(({ node }) => node));
  for (const node of down.filter((one) => !known.has(one))) {
    put('up', node, 0, atMs);
    put('synaxis_ready', node, 0, atMs);
  }
  forget(atMs);
}

/**
 * @param {string} name
 * @returns {Iterable<Series>}
 */
export const seriesOf = (name) => metrics.get(name)?.values() ?? [];

/**
 * Returns a counter's increase per second over the stored samples, or undefined if there is only one sample.
 * @param {Series} series
 */
export function rateOf({ points }) {
  const [[since, from], [until, to]] = [points[0], points[points.length - 1]];
  return until > since ? ((to - from) * 1000) / (until - since) : undefined;
}
