/** Evaluates every dashboard query as metrics arrive, and keeps the last ten minutes of results for the charts. */
import { boards } from './dashboards.js';
import { views } from './event_stream.js';
import { isLive, metricsAreComplete, stateOf } from './health.js';
import { evaluate } from './promql_evaluate.js';
import { parse } from './promql_parse.js';
import { recordSamples } from './metric_samples.js';

const KEPT_MS = 10 * 60 * 1000;
const EACH_MS = 1900; // metrics arrive every second, so every second update is evaluated

/**
 * One line of a chart. Each point is [time in ms, value].
 * @typedef {{name: string, points: [number, number][], ofOneNode?: boolean}} Line
 */

/**
 * For each query text, its parsed expression and its results by label set.
 * @type {Map<string, {expression: import('./types').Expression, labelled: Map<string, {labels: Record<string, string>, points: [number, number][]}>}>}
 */
const results = new Map();
for (const board of boards) {
  for (const panel of board.panels) {
    for (const [query] of panel.row === undefined ? panel.queries : []) {
      results.set(query, { expression: parse(query), labelled: new Map() });
    }
  }
}
let lastAt = 0;

/**
 * Records a metrics update. If an evaluation is due, appends a point to each query's results and drops old points.
 * While metrics are missing, only results that describe a single node are kept, because totals would be too low.
 * @param {import('./types').MetricsView} view
 */
export function remember(view) {
  const now = Date.now();
  recordSamples(view, now, (views.cluster?.nodes ?? []).filter((node) => stateOf(node) === 'down').map(({ name }) => name));
  lastAt ||= now - EACH_MS + 1; // The first update is not evaluated, because a rate needs two samples.
  if (now - lastAt < EACH_MS) {
    return;
  }
  lastAt = now;
  const complete = metricsAreComplete();
  for (const { expression, labelled } of results.values()) {
    for (const { labels, value } of evaluate(expression).filter((result) => complete || 'instance' in result.labels)) {
      const key = JSON.stringify(labels);
      const line = labelled.get(key) ?? { labels, points: [] };
      labelled.set(key, line);
      line.points.push([lastAt, value]);
    }
    for (const [key, { points }] of labelled) {
      while (points.length && points[0][0] < lastAt - KEPT_MS) {
        points.shift();
      }
      if (!points.length) {
        labelled.delete(key);
      }
    }
  }
}

/**
 * Returns the lines of a panel, each named by its query's legend template.
 * @param {import('./types').Panel} panel
 * @returns {Line[]}
 */
export function linesOf(panel) {
  return panel.queries.flatMap(([query, legend]) =>
    [...(results.get(query)?.labelled.values() ?? [])].map(({ labels, points }) => ({
      name: legend.replace(/{{(\w+)}}/g, (_, label) => labels[label] ?? '') || panel.title,
      points,
      ofOneNode: 'instance' in labels,
    })),
  );
}

/**
 * Returns the line's value in the most recent evaluation, or undefined if that produced none or is out of date.
 * @param {Line} line
 */
export function latest({ points, ofOneNode }) {
  const [at, value] = points[points.length - 1];
  return at === lastAt && (ofOneNode ? isLive() : metricsAreComplete()) ? value : undefined;
}

/** Returns the start and the end of the retained history, in milliseconds. */
export const spanOf = () => /** @type {[number, number]} */ ([lastAt - KEPT_MS, lastAt]);
