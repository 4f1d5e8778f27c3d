/** Evaluates the PromQL queries of the Grafana dashboards against the samples that the page has received. */
import { rateOf, seriesOf } from './metric_samples.js';

/** @typedef {import('./types').Expression} Expression */
/** @typedef {import('./types').Labelled} Labelled */

/**
 * Returns true if the labels satisfy every matcher. A matcher is [label, operator, value].
 * @param {Record<string, string>} labels
 * @param {[string, string, string][]} where
 */
const fits = (labels, where) =>
  where.every(([name, sign, wanted]) => {
    const value = labels[name] ?? '';
    const same = sign.endsWith('~') ? new RegExp(`^(?:${wanted})$`).test(value) : value === wanted;
    return same !== sign.startsWith('!');
  });

/**
 * Evaluates a selector. `read` extracts the value of each matching series, or returns undefined to skip it.
 * @param {Extract<Expression, {op: 'select'}>} wanted
 * @param {(series: import('./metric_samples.js').Series) => number | undefined} read
 */
function select({ name, where }, read) {
  /** @type {Labelled[]} */
  const found = [];
  for (const series of seriesOf(name)) {
    const value = fits(series.labels, where) ? read(series) : undefined;
    if (value !== undefined) {
      found.push({ labels: series.labels, value });
    }
  }
  return found;
}

/**
 * Returns only the labels with these names.
 * @param {Record<string, string>} labels
 * @param {string[]} names
 */
const only = (labels, names) => Object.fromEntries(names.filter((name) => name in labels).map((name) => [name, labels[name]]));

/**
 * Groups values by the labels in `by`, and calls `make` to produce one result for each group.
 * @template T
 * @param {Labelled[]} values
 * @param {string[]} by
 * @param {(labels: Record<string, string>, group: Labelled[]) => T} make
 */
function grouped(values, by, make) {
  /** @type {Map<string, Labelled[]>} */
  const groups = new Map();
  for (const value of values) {
    const key = JSON.stringify(by.map((name) => value.labels[name]));
    groups.set(key, [...(groups.get(key) ?? []), value]);
  }
  return [...groups.values()].map((group) => make(only(group[0].labels, by), group));
}

/** @type {Record<string, (values: number[]) => number>} */
const FOLDS = {
  sum: (values) => values.reduce((a, b) => a + b, 0),
  max: (values) => Math.max(...values),
  min: (values) => Math.min(...values),
  count: (values) => values.length,
};

/**
 * Evaluates an aggregation: sum, max, min, count or topk.
 * @param {Extract<Expression, {op: 'fold'}>} fold
 */
function evaluateAggregation({ name, by, args }) {
  if (name === 'topk') {
    const [most, of] = args;
    return evaluate(of)
      .sort((a, b) => b.value - a.value)
      .slice(0, most.op === 'number' ? most.value : 10);
  }
  const values = evaluate(args[0]);
  if (name === 'sum' && !by.length && !values.length) {
    return [{ labels: {}, value: 0 }]; // nodes omit counters that are still zero
  }
  return grouped(values, by, (labels, group) => ({ labels, value: FOLDS[name](group.map(({ value }) => value)) }));
}

/**
 * Estimates a quantile from cumulative histogram buckets by linear interpolation within a bucket, as Prometheus does.
 * Returns undefined for an empty histogram.
 * @param {number} share
 * @param {Labelled[]} buckets
 */
function quantile(share, buckets) {
  const sorted = buckets.map(({ labels, value }) => ({ to: labels.le === '+Inf' ? Infinity : Number(labels.le), value })).sort((a, b) => a.to - b.to);
  const all = sorted[sorted.length - 1].value;
  const at = sorted.findIndex(({ value }) => value >= all * share);
  const from = at > 0 ? sorted[at - 1] : { to: 0, value: 0 };
  if (all === 0 || at < 0) {
    return undefined;
  }
  return sorted[at].to === Infinity ? from.to : from.to + ((sorted[at].to - from.to) * (all * share - from.value)) / (sorted[at].value - from.value);
}

/**
 * Evaluates a function call. increase() ignores its range and returns the increase since the page was opened.
 * @param {Extract<Expression, {op: 'call'}>} call
 */
function evaluateCall({ name, args }) {
  const [first, second] = args;
  if (name === 'vector') {
    return [{ labels: {}, value: first.op === 'number' ? first.value : 0 }];
  }
  if (name === 'histogram_quantile') {
    const buckets = evaluate(second);
    const by = Object.keys(buckets[0]?.labels ?? {}).filter((label) => label !== 'le');
    return grouped(buckets, by, (labels, group) => ({ labels, value: quantile(first.op === 'number' ? first.value : 0, group) })).filter(
      /** @returns {made is Labelled} */ (made) => made.value !== undefined,
    );
  }
  return first.op === 'select' ? select(first, name === 'rate' ? rateOf : (series) => series.risen) : [];
}

/** @type {Record<string, (a: number, b: number) => number>} */
const ARITHMETIC = { '+': (a, b) => a + b, '-': (a, b) => a - b, '*': (a, b) => a * b, '/': (a, b) => a / b };
/** @type {Record<string, (a: number, b: number) => boolean>} */
const COMPARISONS = { '==': (a, b) => a === b, '!=': (a, b) => a !== b, '<': (a, b) => a < b, '>': (a, b) => a > b };

/**
 * Evaluates a binary operator. Arithmetic results that are not finite are dropped.
 * @param {Extract<Expression, {op: 'pair'}>} pair
 */
function evaluateBinary({ sign, on, left, right }) {
  const one = evaluate(left);
  if (sign === 'or') {
    return one.length ? one : evaluate(right);
  }
  if (sign in COMPARISONS && right.op === 'number') {
    return one.filter(({ value }) => COMPARISONS[sign](value, right.value));
  }
  /** @param {Labelled} of */
  const key = ({ labels }) => JSON.stringify(on ? on.map((name) => labels[name]) : Object.entries(labels).sort());
  const known = new Map(one.map((value) => [key(value), value.value]));
  /** @type {Labelled[]} */
  const made = [];
  for (const other of evaluate(right)) {
    const before = known.get(key(other));
    const value = before === undefined ? NaN : ARITHMETIC[sign](before, other.value);
    if (Number.isFinite(value)) {
      made.push({ labels: other.labels, value });
    }
  }
  return made;
}

/**
 * Evaluates an expression at the current time and returns an instant vector.
 * @param {Expression} expression
 * @returns {Labelled[]}
 */
export function evaluate(expression) {
  switch (expression.op) {
    case 'number':
      return [{ labels: {}, value: expression.value }];
    case 'select':
      return select(expression, (series) => series.last);
    case 'fold':
      return evaluateAggregation(expression);
    case 'call':
      return evaluateCall(expression);
    default:
      return evaluateBinary(expression);
  }
}
