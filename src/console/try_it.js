/** The try-it box: runs an operation on the cluster, and shows the equivalent redis-cli and curl commands. */
import { act, on } from './actions.js';
import { h, refill } from './dom.js';
import { views } from './event_stream.js';
import { originOf } from './failover.js';
import { curl, quote, recipes } from './try_it_recipes.js';
import { originInUse, problemOf, send } from './request.js';
import { commandLine, curlCommand, redisCli } from './empty_states.js';

let chosen = 'lock';
/**
 * The entered values by field name. They carry over to other recipes that have the same field.
 * @type {Record<string, string>}
 */
const typed = {};
/** @type {{good: boolean, text: string} | null} */
let answer = null;
/** The name of the selected node, or '' for the node in use. */
let at = '';

const box = () => /** @type {HTMLElement} */ (document.querySelector('#try'));

/** @returns {Record<string, string>} */
const values = () => Object.fromEntries(recipes[chosen].fields.map(([name, , first]) => [name, typed[name] ?? first]));

const nodeOf = () => views.cluster?.nodes.find(({ name, self }) => (at ? name === at : self));

/**
 * Copies the fencing token or receipt from a response into the fields of the release and acknowledge recipes.
 * @param {Record<string, unknown>} body
 */
function learn(body) {
  const [message] = /** @type {Record<string, unknown>[]} */ (body.messages ?? []);
  typed.token = String(body.fencing_token ?? typed.token ?? '');
  typed.receipt = String(message?.receipt ?? typed.receipt ?? '');
}

async function run() {
  const got = await send(recipes[chosen].request(values()));
  learn(got.body);
  answer = { good: got.ok, text: got.ok ? JSON.stringify(got.body, null, 2) : problemOf(got) };
}

/**
 * @param {string} name
 * @param {string} label
 * @param {import('./types').Child} control the form control, which must have the id try-NAME
 */
const field = (name, label, control) => h('div', { class: 'field', 'data-key': name }, h('label', { for: `try-${name}` }, label), control);

/**
 * @param {string} name
 * @param {string} label
 * @param {[string, string][]} choices value and text
 * @param {string | undefined} value
 */
const choice = (name, label, choices, value) =>
  field(name, label, h('select', { name, id: `try-${name}` }, choices.map(([one, text]) => h('option', { value: one, selected: one === value }, text))));

/** @param {[string, string, string, string[]?]} field */
function input([name, label, , choices]) {
  const value = values()[name];
  return choices ? choice(name, label, choices.map((one) => [one, one]), value) : field(name, label, h('input', { name, id: `try-${name}`, value, autocomplete: 'off', spellcheck: 'false' }));
}

/** Renders the node selector. The displayed commands can address any node, but the page sends only to the one in use. */
const nodes = () => choice('at', 'On node', (views.cluster?.nodes ?? []).filter(({ state }) => state === 'up').map(({ name }) => [name, name]), nodeOf()?.name);

/** Redraws the try-it box. */
export function tryIt() {
  const recipe = recipes[chosen];
  const node = nodeOf();
  const here = !node || node.self;
  const origin = here ? originInUse() : originOf(node);
  refill(box(), [
    h('header', null, h('h2', { id: 'try-title' }, 'Try it'), h('button', { type: 'button', class: 'small', 'aria-label': 'Close the try-it box', ...act('try') }, 'Close')),
    h(
      'form',
      { id: 'recipe' },
      choice('what', 'Action', Object.entries(recipes).map(([name, { title }]) => [name, title]), chosen),
      recipe.fields.map(input),
      nodes(),
      h('p', { class: 'hint' }, recipe.text),
      here ? h('button', { class: 'main', 'data-key': 'do' }, recipe.title) : h('a', { class: 'button', href: `${origin}/#try`, 'data-key': 'go' }, `Open the console of ${node.name}`),
    ),
    h('div', { 'aria-live': 'polite', class: 'answer' }, answer && h('pre', { class: answer.good ? 'good' : 'bad', tabindex: 0, 'aria-label': 'Answer' }, answer.text)),
    h('h3', null, 'Equivalent redis-cli command'),
    commandLine([redisCli(node), ...recipe.redis(values()).map(quote)].join(' '), 'Copy the command for redis-cli'),
    h('h3', null, 'Equivalent curl command'),
    commandLine(curl(curlCommand(), recipe.request(values()), origin), 'Copy the command for curl'),
  ]);
}

/** @param {string} name */
function choose(name) {
  chosen = name;
  answer = null;
}

/** @param {boolean} open */
export function openTryIt(open) {
  box().hidden = !open;
  document.body.classList.toggle('trying', open);
  document.querySelector('#try-button')?.setAttribute('aria-expanded', String(open));
  if (open) {
    tryIt();
    box().querySelector('select')?.focus();
  } else {
    /** @type {HTMLElement | null} */ (document.querySelector('#try-button'))?.focus();
  }
}

on('try', () => openTryIt(box().hidden));
on('recipe', (name) => {
  choose(String(name));
  openTryIt(true);
});

/** @param {() => void} refresh */
export function listenToTryIt(refresh) {
  document.addEventListener('keydown', ({ key }) => {
    if (key === 'Escape' && !box().hidden && !document.querySelector('dialog[open]')) {
      openTryIt(false);
    }
  });
  box().addEventListener('input', (event) => {
    const { name, value } = /** @type {HTMLInputElement | HTMLSelectElement} */ (event.target);
    if (name === 'what') {
      choose(value);
    } else if (name === 'at') {
      at = value;
    } else {
      typed[name] = value;
    }
    tryIt();
  });
  box().addEventListener('submit', async (event) => {
    event.preventDefault();
    await run();
    tryIt();
    refresh();
  });
}
