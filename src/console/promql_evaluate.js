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

/** The labels that Prometheus attaches to all series of a node. */
const TARGET_LABELS = ['cluster', 'namespace', 'job', 'instance'];

/**
 * Evaluates a selector. `read` extracts the value of each matching series, or returns undefined to skip it.
 *
 * Nodes omit counters of value 0. If `zeros` is true, a node that reports but has no matching counter therefore yields
 * 0. A gauge that is missing is unknown.
 * @param {Extract<Expression, {op: 'select'}>} wanted
 * @param {(series: import('./metric_samples.js').Series) => number | undefined} read
 * @param {boolean} zeros
 */
function select({ name, where }, read, zeros) {
  const matching = [...seriesOf(name)].filter(({ labels }) => fits(labels, where));
  /** @type {Labelled[]} */
  const found = matching.flatMap((series) => {
    const value = read(series);
    return value === undefined ? [] : [{ labels: series.labels, value }];
  });
  if (zeros && name.endsWith('_total')) {
    const present = new Set(matching.map(({ labels }) => labels.instance));
    for (const { labels } of seriesOf('synaxis_build_info')) {
      if (!present.has(labels.instance)) {
        found.push({ labels: only(labels, TARGET_LABELS), value: 0 });
      }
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
  // The labels of an omitted sample are unknown, so it cannot be assigned to a topic or a status, for example.
  const values = evaluate(args[0], by.every((label) => TARGET_LABELS.includes(label)));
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
 * @param {boolean} zeros
 * @returns {Labelled[]}
 */
function evaluateCall({ name, args }, zeros) {
  const [first, second] = args;
  if (name === 'time') {
    return [{ labels: {}, value: Date.now() / 1000 }];
  }
  if (name === 'clamp_min') {
    const [{ value: least }] = evaluate(second);
    return evaluate(first, zeros).map(({ labels, value }) => ({ labels, value: Math.max(value, least) }));
  }
  if (name === 'histogram_quantile') {
    const buckets = evaluate(second);
    const by = Object.keys(buckets[0]?.labels ?? {}).filter((label) => label !== 'le');
    return grouped(buckets, by, (labels, group) => ({ labels, value: quantile(first.op === 'number' ? first.value : 0, group) })).filter(
      /** @returns {made is Labelled} */ (made) => made.value !== undefined,
    );
  }
  return first.op === 'select' ? select(first, name === 'rate' ? rateOf : (series) => series.risen, zeros) : [];
}

/** @type {Record<string, (a: number, b: number) => number>} */
const ARITHMETIC = { '+': (a, b) => a + b, '-': (a, b) => a - b, '*': (a, b) => a * b, '/': (a, b) => a / b };
/** @type {Record<string, (a: number, b: number) => boolean>} */
const COMPARISONS = {
  '==': (a, b) => a === b,
  '!=': (a, b) => a !== b,
  '<': (a, b) => a < b,
  '>': (a, b) => a > b,
  '<=': (a, b) => a <= b,
  '>=': (a, b) => a >= b,
};

/**
 * Returns true if the expression yields a scalar, which a binary operator combines with every series on its other side.
 * @param {Expression} expression
 * @returns {boolean}
 */
const isScalar = (expression) =>
  expression.op === 'pair' ? isScalar(expression.left) && isScalar(expression.right) : expression.op === 'number' || (expression.op === 'call' && expression.name === 'time');

/**
 * Evaluates a binary operator. Arithmetic results that are not finite are dropped.
 * @param {Extract<Expression, {op: 'pair'}>} pair
 * @param {boolean} zeros
 * @returns {Labelled[]}
 */
function evaluateBinary({ sign, bool, on, left, right }, zeros) {
  const [lefts, rights] = [evaluate(left, zeros), evaluate(right, zeros)];
  const scalar = isScalar(left) || isScalar(right);
  /** @param {Labelled} of */
  const key = ({ labels }) => (scalar ? '' : JSON.stringify(on ? on.map((name) => labels[name]) : Object.entries(labels).sort()));
  if (sign === 'or') {
    const taken = new Set(lefts.map(key));
    return [...lefts, ...rights.filter((sample) => !taken.has(key(sample)))];
  }
  const swapped = isScalar(left);
  const partners = new Map((swapped ? lefts : rights).map((sample) => [key(sample), sample.value]));
  return (swapped ? rights : lefts).flatMap((sample) => {
    const partner = partners.get(key(sample));
    if (partner === undefined) {
      return [];
    }
    if (sign === 'and') {
      return [sample];
    }
    const [a, b] = swapped ? [partner, sample.value] : [sample.value, partner];
    if (sign in COMPARISONS && !bool) {
      return COMPARISONS[sign](a, b) ? [sample] : [];
    }
    const value = Number((COMPARISONS[sign] ?? ARITHMETIC[sign])(a, b));
    return Number.isFinite(value) ? [{ labels: sample.labels, value }] : [];
  });
}

/**
 * Evaluates an expression at the current time and returns an instant vector. An empty result means unknown.
 * @param {Expression} expression
 * @param {boolean} zeros whether selectors supply the counters of value 0 that nodes omit
 * @returns {Labelled[]}
 */
export function evaluate(expression, zeros = true) {
  switch (expression.op) {
    case 'number':
      return [{ labels: {}, value: expression.value }];
    case 'select':
      return select(expression, (series) => series.last, zeros);
    case 'fold':
      return evaluateAggregation(expression);
    case 'call':
      return evaluateCall(expression, zeros);
    default:
      return evaluateBinary(expression, zeros);
  }
}
