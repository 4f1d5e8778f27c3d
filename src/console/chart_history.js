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
 * One line of a chart. Each point is [time in ms, value]. `partialAt` is the last time at which a value lacked the
 * share of some nodes.
 * @typedef {{name: string, points: [number, number][], ofOneNode?: boolean, partialAt?: number}} Line
 */

/** @typedef {{value: number, complete: boolean}} Reading */
/** @typedef {import('./types').Expression} Expression */

/**
 * Splits a dashboard's query into its value and the condition under which that value is complete. Grafana shows nothing
 * without the condition, whereas the console shows the value as partial. dashboards_panels.py builds these queries in
 * when() and number().
 * @param {Expression} query
 * @returns {{expression: Expression, condition?: Expression}}
 */
function splitCondition(query) {
  const guarded = query.op === 'pair' && query.sign === 'or' ? query.right : query;
  return guarded.op === 'pair' && guarded.sign === 'and' && guarded.on?.length === 0 ? { expression: guarded.left, condition: guarded.right } : { expression: query };
}

/**
 * For each query text, its parsed expression and its results by label set. A verdict is a single number without a
 * condition, such as the cluster's health, which already accounts for the nodes that are down.
 * @type {Map<string, {expression: Expression, condition?: Expression, isVerdict: boolean, labelled: Map<string, {labels: Record<string, string>, points: [number, number][], partialAt?: number}>}>}
 */
const results = new Map();
for (const board of boards) {
  for (const panel of board.panels) {
    for (const [query] of panel.row === undefined ? panel.queries : []) {
      const parts = splitCondition(parse(query));
      results.set(query, { ...parts, isVerdict: panel.row === undefined && panel.kind === 'stat' && !parts.condition, labelled: new Map() });
    }
  }
}
let lastAt = 0;

/**
 * Records a metrics update. If an evaluation is due, appends a point to each query's results and drops old points.
 * A total is partial while a node does not report. If that node may be running, a total of 0 says nothing and is dropped.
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
  const runningNodesReport = metricsAreComplete();
  const allNodesReport = runningNodesReport && view.nodes.length >= (views.cluster?.nodes.length ?? 0);
  for (const { expression, condition, isVerdict, labelled } of results.values()) {
    const complete = condition ? runningNodesReport && evaluate(condition).length > 0 : isVerdict ? runningNodesReport : allNodesReport;
    for (const { labels, value } of evaluate(expression)) {
      const ofOneNode = 'instance' in labels;
      if (ofOneNode || runningNodesReport || (value !== 0 && !isVerdict)) {
        const key = JSON.stringify(labels);
        const line = labelled.get(key) ?? { labels, points: [] };
        labelled.set(key, line);
        line.points.push([lastAt, value]);
        line.partialAt = ofOneNode || complete ? line.partialAt : lastAt;
      }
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
    [...(results.get(query)?.labelled.values() ?? [])].map(({ labels, points, partialAt }) => ({
      name: legend.replace(/{{(\w+)}}/g, (_, label) => labels[label] ?? '') || panel.title,
      points,
      partialAt,
      ofOneNode: 'instance' in labels,
    })),
  );
}

/**
 * Returns the line's value in the most recent evaluation, or undefined if that produced none or is out of date.
 * @param {Line} line
 * @returns {Reading | undefined}
 */
export function latest({ points, ofOneNode, partialAt }) {
  const [at, value] = points[points.length - 1];
  const isCovered = ofOneNode || metricsAreComplete();
  return at === lastAt && isLive() && (isCovered || value !== 0) ? { value, complete: isCovered && partialAt !== at } : undefined;
}

/** Returns the start and the end of the retained history, in milliseconds. */
export const spanOf = () => /** @type {[number, number]} */ ([lastAt - KEPT_MS, lastAt]);
