/** Parses the subset of PromQL that tools/codegen/dashboards_panels.py uses. */

/** @typedef {import('./types').Expression} Expression */

const TOKEN = /\s*(\d+(?:\.\d+)?[smh]?|[A-Za-z_][\w:]*|"[^"]*"|=~|!~|[=!<>]=|[-+*/(){}[\],=<>])/y;
const FOLDS = ['sum', 'max', 'min', 'count', 'topk'];
const CALLS = ['rate', 'increase', 'histogram_quantile', 'clamp_min', 'time'];
/** The binary operators, from the lowest precedence to the highest. */
const SIGNS = [['or'], ['and'], ['==', '!=', '<', '>', '<=', '>='], ['+', '-'], ['*', '/']];

/** A recursive-descent parser over the tokens of one query. */
class Reader {
  /** @param {string} text */
  constructor(text) {
    /** @type {string[]} */
    this.tokens = [];
    TOKEN.lastIndex = 0;
    for (let at = 0; text.slice(at).trim(); at = TOKEN.lastIndex) {
      const match = TOKEN.exec(text);
      if (!match) {
        throw new Error(`a query that the console cannot read at ${at}: ${text}`);
      }
      this.tokens.push(match[1]);
    }
    this.at = 0;
  }

  peek() {
    return this.tokens[this.at] ?? '';
  }

  next() {
    this.at += 1;
    return this.tokens[this.at - 1] ?? '';
  }

  /**
   * Consumes the next token and returns true if it equals `token`.
   * @param {string} token
   */
  has(token) {
    const found = this.peek() === token;
    this.at += found ? 1 : 0;
    return found;
  }

  /**
   * Consumes the next token, and throws unless it equals `token`.
   * @param {string} token
   */
  need(token) {
    const found = this.next();
    if (found !== token) {
      throw new Error(`${token} expected in a query, not ${found || 'its end'}`);
    }
  }

  /** Parses a parenthesised list of label names. */
  names() {
    const names = [];
    this.need('(');
    while (!this.has(')')) {
      names.push(this.next());
      this.has(',');
    }
    return names;
  }

  /**
   * Parses binary operators of precedence `level` and higher.
   * @param {number} level an index into SIGNS
   * @returns {Expression}
   */
  pair(level = 0) {
    if (level === SIGNS.length) {
      return this.single();
    }
    let left = this.pair(level + 1);
    while (SIGNS[level].includes(this.peek())) {
      const sign = this.next();
      const bool = this.has('bool');
      const on = this.has('on') ? this.names() : null;
      left = { op: 'pair', sign, bool, on, left, right: this.pair(level + 1) };
    }
    return left;
  }

  /** @returns {Expression[]} */
  args() {
    const args = [];
    this.need('(');
    while (!this.has(')')) {
      args.push(this.pair());
      this.has(',');
    }
    return args;
  }

  /**
   * Parses an operand: a parenthesised expression, a number, an aggregation, a call or a selector.
   * @returns {Expression}
   */
  single() {
    if (this.has('(')) {
      const inner = this.pair();
      this.need(')');
      return inner;
    }
    const word = this.next();
    if (/^\d/.test(word)) {
      return { op: 'number', value: Number(word) };
    }
    if (FOLDS.includes(word)) {
      const by = this.has('by') ? this.names() : [];
      return { op: 'fold', name: word, by, args: this.args() };
    }
    if (CALLS.includes(word)) {
      return { op: 'call', name: word, args: this.args() };
    }
    return this.selector(word);
  }

  /**
   * @param {string} name
   * @returns {Expression}
   */
  selector(name) {
    /** @type {[string, string, string][]} */
    const where = [];
    if (this.has('{')) {
      while (!this.has('}')) {
        where.push([this.next(), this.next(), this.next().slice(1, -1)]);
        this.has(',');
      }
    }
    while (this.has('[')) {
      while (!this.has(']')) {
        this.next(); // skip the range, because the console uses its own window for rates
      }
    }
    return { op: 'select', name, where };
  }
}

/**
 * Parses a query. Throws an Error if it is outside the supported subset.
 * @param {string} text
 * @returns {Expression}
 */
export function parse(text) {
  const reader = new Reader(text);
  const expression = reader.pair();
  if (reader.peek()) {
    throw new Error(`more than a query: ${reader.peek()}`);
  }
  return expression;
}
