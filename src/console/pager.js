/**
 * Loads and renders data one page at a time, for the tabs that query the node instead of watching its event stream. A
 * page that could not be read is shown as unknown, and never as empty.
 */
import { act, changed, on, run } from './actions.js';
import { h } from './dom.js';
import { absent } from './empty_states.js';
import { link, onChange, views } from './event_stream.js';
import { clock } from './format.js';
import { problemOf, send } from './request.js';

const RETRY_MS = 3000;

/** The failure of a request, or of one command in it. */
export class ReadError extends Error {
  /** @param {import('./types').Answer} answer */
  constructor(answer) {
    super(problemOf(answer));
    this.code = String(answer.body.code ?? '');
    /** True if the cause lies with the cluster or the network, so that the same request may succeed later. */
    this.temporary = ['', 'LOADING', 'NOQUORUM', 'BUSY', 'UNCERTAIN', 'TIMEOUT'].includes(this.code);
  }
}

/**
 * Sends a request and returns the body of its response. It throws a ReadError if the request fails.
 * @param {import('./types').Request} request
 */
export async function fetchBody(request) {
  const answer = await send(request);
  if (!answer.ok) {
    throw new ReadError(answer);
  }
  return answer.body;
}

/**
 * A list that is read in pages. A position says where a page begins, and only the `load` function interprets it.
 * @template Position, Content
 */
export class Pager {
  /**
   * @param {string} name identifies the pager in actions
   * @param {(position: Position, isWanted: () => boolean) => Promise<{content: Content, next: Position | null}>} load
   *   reads a page. One that needs many requests stops once isWanted() returns false.
   */
  constructor(name, load) {
    this.name = name;
    this.load = load;
    /** @type {Position[]} the positions of the pages up to the current one; empty until start() */
    this.positions = [];
    /** @type {{content: Content, next: Position | null} | null} */
    this.page = null;
    /** @type {ReadError | null} */
    this.error = null;
    this.loading = false;
    this.readAt = 0;
    this.reads = 0; // Numbers the reads, so that a slow one cannot overwrite the result of a later one.
    onChange(() => link.now === 'locked' && this.close()); // The next user to log in may have other rights.
    on(`${name}-refresh`, () => this.read());
    on(`${name}-next`, () => this.page?.next && this.go([...this.positions, this.page.next]));
    on(`${name}-previous`, () => this.positions.length > 1 && this.go(this.positions.slice(0, -1)));
  }

  /**
   * Shows the page at `position` as the first one.
   * @param {Position} position
   */
  start(position) {
    return this.go([position]);
  }

  /** Forgets the list, and abandons a read that is under way. */
  close() {
    this.positions = [];
    this.page = this.error = null;
    this.loading = false;
    this.reads += 1;
  }

  /** @param {Position[]} positions */
  go(positions) {
    this.close();
    this.positions = positions;
    return this.read();
  }

  /** Reads the current page again. What was read before stays visible meanwhile. */
  async read() {
    const number = ++this.reads;
    const isWanted = () => number === this.reads;
    this.loading = true;
    changed();
    let page = null;
    let error = null;
    try {
      page = await this.load(this.positions[this.positions.length - 1], isWanted);
    } catch (thrown) {
      error = thrown instanceof ReadError ? thrown : new ReadError({ ok: false, status: 0, body: { code: 'ERR', error: `unexpected response: ${thrown}` } });
    }
    if (isWanted()) {
      Object.assign(this, { page, error, loading: false, readAt: Date.now() });
      changed();
    }
  }

  /**
   * Reads the page again if it is older than `maxAgeMs`, or after a temporary failure. Call it while drawing the page.
   * @param {number} [maxAgeMs]
   */
  keepFresh(maxAgeMs = Infinity) {
    const dueMs = this.error ? (this.error.temporary ? RETRY_MS : Infinity) : maxAgeMs;
    if (this.positions.length > 0 && !this.loading && Date.now() - this.readAt >= dueMs) {
      this.read();
    }
  }

  /**
   * Renders the page with `render`, or else why there is none.
   * @param {string} what the subject of the page, such as "the keys"
   * @param {(content: Content) => import('./types').Child} render
   */
  body(what, render) {
    if (this.error) {
      const title = this.error.code === 'NOPERM' ? `No permission to read ${what}.` : `Cannot read ${what}${this.error.temporary ? ' now. The page keeps trying' : ''}.`;
      return h('div', { class: 'problem', role: 'alert', 'data-key': 'problem' }, h('p', { class: 'warn' }, title), h('p', { class: 'hint' }, this.error.message));
    }
    return this.page ? h('div', { 'data-key': 'page' }, render(this.page.content)) : h('p', { class: 'hint', 'data-key': 'loading' }, `Reading ${what}…`);
  }

  /**
   * Renders the buttons that turn and refresh the page. They are never disabled, because that would take their focus.
   * @param {string} what the subject of the list, such as "keys"
   */
  buttons(what) {
    /** @type {(label: string, usable: boolean) => HTMLElement} */
    const button = (label, usable) => h('button', { type: 'button', class: 'small', 'aria-label': `${label} ${what}`, 'aria-disabled': !usable && 'true', ...act(`${this.name}-${label.toLowerCase()}`) }, label);
    return h(
      'p',
      { class: 'pager', 'data-key': 'pager' },
      button('Previous', this.positions.length > 1),
      button('Next', Boolean(this.page?.next)),
      button('Refresh', true),
      h('small', null, `Page ${this.positions.length}`, this.loading ? ', reading…' : this.page && `, read at ${clock(this.readAt)}`),
    );
  }
}

/** Returns true if the page knows that its node has no quorum, or that a group has no leader. */
export const isClusterInDoubt = () => views.cluster?.quorum === false || Boolean(views.cluster?.groups.some(({ leader }) => leader === null));

/**
 * Renders `text`, which says that a list is empty. While the cluster is in doubt, that may no longer be true.
 * @param {string} text
 */
export const emptyNote = (text) => (isClusterInDoubt() ? h('p', { class: 'warn' }, 'Unknown: the cluster is not fully reachable now.') : h('p', { class: 'hint' }, text));

/**
 * Returns what a tab shows while the page has no node or the user has not logged in, and otherwise null.
 * @param {string} what
 */
export const whileDisconnected = (what) => (link.now === 'live' || link.now === 'refused' ? null : [absent('cluster', what)]);

/**
 * Renders a table, which scrolls sideways if it is too wide.
 * @param {string} label
 * @param {string[]} headings
 * @param {import('./types').Child[][]} rows the cells of each row
 */
export const table = (label, headings, rows) =>
  h(
    'div',
    { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': label },
    h('table', { class: 'stack' }, h('thead', null, h('tr', null, headings.map((heading) => h('th', null, heading)))), h('tbody', null, rows.map((cells) => h('tr', null, cells.map((cell, at) => h('td', { 'data-of': headings[at] }, cell)))))),
  );

/**
 * The current text of each form field that has a `data-field` attribute. The page is redrawn from it.
 * @type {Record<string, string>}
 */
export const fields = {};

/**
 * Renders a labelled text field, whose text is fields[name].
 * @param {string} name
 * @param {string} label
 * @param {import('./types').Attributes} attributes
 */
export const textField = (name, label, attributes) =>
  h('label', { class: 'grow' }, h('small', null, label), h('input', { 'data-field': name, value: fields[name] ?? '', autocomplete: 'off', spellcheck: 'false', ...attributes }));

/**
 * Renders a labelled menu, whose choice is fields[name]. A new choice submits its form.
 * @param {string} name
 * @param {string} label
 * @param {[string, string][]} options the value and the text of each option
 */
export const menuField = (name, label, options) =>
  h('label', null, h('small', null, label), h('select', { 'data-field': name, 'aria-label': label }, options.map(([value, text]) => h('option', { value, selected: value === fields[name] }, text))));

/**
 * Renders a form that runs the action `name` when it is submitted.
 * @param {string} name
 * @param {string} button the label of its button
 * @param {import('./types').Child[]} children
 */
export const form = (name, button, ...children) => h('form', { class: 'query', 'data-submit': name, 'data-key': name }, children, h('button', null, button));

document.addEventListener('input', ({ target }) => {
  if ((target instanceof HTMLInputElement || target instanceof HTMLSelectElement) && target.dataset.field) {
    fields[target.dataset.field] = target.value;
    if (target instanceof HTMLSelectElement) {
      target.form?.requestSubmit();
    }
  }
});

document.addEventListener('submit', (event) => {
  if (event.target instanceof HTMLFormElement && event.target.dataset.submit) {
    event.preventDefault();
    run(event.target.dataset.submit);
  }
});
