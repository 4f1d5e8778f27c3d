/**
 * Renders empty states: what a tab shows when it has no data or the user lacks permission. An empty state suggests
 * commands to copy, and buttons that run an example.
 */
import { act, on } from './actions.js';
import { notify } from './dialogs.js';
import { h } from './dom.js';
import { plural } from './format.js';
import { link, locked, refusals, views } from './event_stream.js';
import { loginForm } from './login.js';

/** @param {string} text */
async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // The Clipboard API is available only over HTTPS and on localhost, so fall back to execCommand.
    const area = /** @type {HTMLTextAreaElement} */ (h('textarea', { class: 'aside' }, text));
    document.body.append(area);
    area.select();
    document.execCommand('copy');
    area.remove();
  }
  notify('Copied.');
}

on('copy', (text) => copy(String(text)));

/**
 * Renders a command line with a button that copies it.
 * @param {string} line
 * @param {string} [label]
 */
export const commandLine = (line, label = `Copy ${line}`) =>
  h('div', { class: 'command' }, h('pre', { tabindex: 0, 'aria-label': 'Command' }, line), h('button', { type: 'button', class: 'small', 'aria-label': label, ...act('copy', line) }, 'Copy'));

/**
 * Returns the redis-cli invocation for a node (by default this one), with the TLS and password options that it needs.
 */
export function redisCli(node = views.cluster?.nodes.find(({ self }) => self)) {
  const local = !node || ['127.0.0.1', 'localhost', '::1'].includes(node.host);
  const safe = location.protocol === 'https:' ? ' --tls --cacert ca.crt' : '';
  return `redis-cli${safe}${locked ? ' --askpass' : ''}${local ? '' : ` -h ${node.host}`} -p ${node?.resp_port || 7379}`;
}

/**
 * Picks a live node for the example command with this index. Examples rotate through the nodes, since any node works.
 * @param {number} place
 */
function nodeAt(place) {
  const up = (views.cluster?.nodes ?? []).filter(({ state }) => state === 'up').sort((a, b) => Number(b.self) - Number(a.self));
  return up[place % (up.length || 1)];
}

/** Returns the curl invocation with the TLS and password options that this cluster needs. */
export const curlCommand = () => `curl -s${location.protocol === 'https:' ? ' --cacert ca.crt' : ''}${locked ? ' -u default' : ''}`;

/**
 * Renders the placeholder for a view that has not arrived: the login form, a permission error, or a note that the
 * data is unknown or on its way.
 * @param {keyof typeof refusals} view
 * @param {string} what
 */
export function absent(view, what) {
  const reason = refusals[view];
  if (link.now === 'refused') {
    return h(
      'section',
      { class: 'empty' },
      h('h2', null, 'No permission to view this cluster'),
      h('p', null, 'An administrator can grant permission with ACL SETUSER. Log out to try another user.'),
    );
  }
  if (link.now === 'locked') {
    return loginForm();
  }
  if (link.now === 'stale') {
    return h('section', { class: 'empty' }, h('h2', null, `The state of ${what} is unknown`), h('p', null, 'The console is not connected to any node. It keeps trying.'));
  }
  return reason
    ? h('section', { class: 'empty' }, h('h2', null, `No permission to view ${what}`), h('p', null, `The node replied: ${reason}. An administrator can grant permission with ACL SETUSER.`))
    : h('p', { class: 'hint' }, `Waiting for ${what}.`);
}

/**
 * Renders a warning in place of an empty list when some groups are unreachable, so that the list may not really be
 * empty.
 * @param {string} what
 * @param {number} unseen the number of unreachable groups
 */
export const unseenAll = (what, unseen) => h('section', { class: 'empty' }, h('h2', null, `${what} are unavailable`), unseenGroups(unseen), h('p', null, 'The Cluster tab shows which nodes and links are down.'));

/**
 * Renders the warning above a list that is incomplete because some groups are unreachable.
 * @param {number} unseen the number of unreachable groups
 */
export const unseenGroups = (unseen) =>
  unseen > 0 ? [h('p', { class: 'warn', 'data-key': 'unseen' }, `${plural(unseen, 'group')} ${unseen === 1 ? 'is unreachable. Its' : 'are unreachable. Their'} data is not shown, but is not lost.`)] : [];

/**
 * Renders an empty state with example commands and buttons.
 * @param {string} title
 * @param {string} text
 * @param {string[]} commands the arguments of redis-cli for each example
 * @param {[string, ...unknown[]][]} buttons label, then the action with its arguments
 */
export const empty = (title, text, commands, buttons) =>
  h(
    'section',
    { class: 'empty' },
    h('h2', null, title),
    h('p', null, text),
    commands.map((command, place) => commandLine(`${redisCli(nodeAt(place))} ${command}`)),
    h('p', { class: 'buttons' }, buttons.map(([label, name, ...args]) => h('button', { type: 'button', ...act(String(name), ...args) }, label))),
  );
