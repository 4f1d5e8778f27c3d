/** The Protocol tab: the messages between nodes, shown live, slowed down or one at a time. */
import { act, changed, on } from './actions.js';
import { h } from './dom.js';
import { clock, count } from './format.js';
import { refusals, views } from './event_stream.js';
import { isHealthy, isLive } from './health.js';
import { explanationOf } from './event_explanations.js';
import { pause, playWith, player, setSpeed, SPEEDS, step, toggle } from './event_player.js';
import { describeEvent } from './event_descriptions.js';
import { GAP, WIDE } from './ring.js';
import { show, diagram } from './protocol_diagram.js';
import { absent, commandLine, redisCli } from './empty_states.js';

const STATES = { M: 'modified', E: 'exclusive', S: 'shared', I: 'invalid: no copy' };
const DIAGRAM_SHARE = 0.58; // the diagram's share of the width; parts.css uses the same ratio

const KINDS = /** @type {const} */ ({ line: 'Copies', lock: 'Locks', queue: 'Queues', election: 'Elections' });

const up = () => (views.cluster?.nodes ?? []).filter(({ state }) => state === 'up').map(({ name }) => name);

playWith((event, stays, drawn) => {
  show(event, up(), stays, drawn);
  changed();
});
on('pause', pause);
on('step', step);
on('speed', (speed) => setSpeed(Number(speed)));
on('kind', (kind) => toggle(String(kind)));

const controls = () =>
  h(
    'div',
    { class: 'bar', role: 'toolbar', 'aria-label': 'Playback' },
    h('button', { type: 'button', class: 'play', ...act('pause') }, player.paused ? 'Resume' : 'Pause'),
    h('button', { type: 'button', disabled: player.paused && !player.waiting.length, ...act('step') }, 'Step'),
    h('div', { class: 'choice', role: 'group', 'aria-label': 'Speed' }, SPEEDS.map(({ name }, speed) => h('button', { type: 'button', 'aria-pressed': String(speed === player.speed && !player.paused), ...act('speed', speed) }, name))),
    h('div', { class: 'choice', role: 'group', 'aria-label': 'Event types' }, Object.entries(KINDS).map(([kind, name]) => h('button', { type: 'button', 'aria-pressed': String(!player.hidden.has(kind)), ...act('kind', kind) }, name))),
    h('span', { class: 'hint', id: 'to-come' }, player.waiting.length ? `${count(player.waiting.length)} pending` : player.paused ? 'paused' : '', player.lost ? ` ${count(player.lost)} skipped` : ''),
  );

/**
 * Caches each event's list item, because items never change and hundreds of events can arrive per second.
 * @type {WeakMap<import('./types').ProtocolEvent, Node>}
 */
const lines = new WeakMap();

/** @param {import('./types').ProtocolEvent} event */
function line(event) {
  let made = lines.get(event);
  if (!made) {
    const { text, tag } = describeEvent(event, []);
    made = h('li', { 'data-key': `${event.node} ${event.seq}`, class: event.kind }, h('time', null, clock(event.at_ms)), h('span', null, text), h('span', { class: 'tag' }, tag));
    lines.set(event, made);
  }
  return made;
}

/**
 * Renders the caption below the diagram. It explains the last event during slow or paused playback, and gives a general
 * hint during live playback.
 */
function caption() {
  const [event] = player.shown;
  const slow = player.paused || SPEEDS[player.speed].ms > 0;
  if (!event) {
    return null;
  }
  return h(
    'div',
    { class: 'caption' },
    slow
      ? [h('p', null, describeEvent(event, up()).text), h('p', { class: 'hint' }, explanationOf(event))]
      : [h('p', null, 'Each arrow is a message that was just sent.'), h('p', { class: 'hint' }, 'Slow down, or pause and step, to see an explanation of each message here.')],
  );
}

/** Renders the legend of the MESI states. */
const letters = () => h('ul', { class: 'key' }, Object.entries(STATES).map(([state, text]) => h('li', null, h('i', { class: `state ${state}` }, state), ` ${text}`)));

/** Renders the buttons that start the demos. */
const demoButtons = () =>
  h(
    'div',
    { class: 'scenes', role: 'group', 'aria-label': 'Show me' },
    h('span', null, 'Show me'),
    [['copies', 'An invalidation'], ['handover', 'A handover'], ['deadlock', 'A deadlock'], ['dead', 'A dead letter']].map(([name, title]) => h('button', { type: 'button', class: 'small', ...act('scene', name) }, title)),
  );

/**
 * Renders the Protocol tab.
 * @param {import('./types').Views} now
 * @param {number} width
 */
export function protocol({ cluster }, width) {
  if (!cluster || refusals.protocol) {
    return [absent(cluster ? 'protocol' : 'cluster', cluster ? 'protocol events' : 'the nodes')];
  }
  return [
    controls(),
    h(
      'div',
      { class: 'split wings' },
      h('div', null, diagram(cluster, width < WIDE ? width : Math.floor((width - GAP) * DIAGRAM_SHARE)), caption(), player.shown.length > 0 && letters()),
      h('div', null, demoButtons(), player.shown.length
        ? h('ol', { class: 'events', 'data-key': 'events', tabindex: 0, 'aria-label': 'Events, newest first' }, player.shown.map(line))
        : h('section', { class: 'empty', 'data-key': 'quiet' }, h('h2', null, isHealthy() ? 'No events yet' : isLive() ? 'No events from the nodes that can be reached' : 'Events are unknown while no node answers'), h('p', null, 'Operations on locks, messages and keys appear here, and so do elections. Run a demonstration with the buttons above, or use any Redis client:'), commandLine(`${redisCli()} SET price 10`))),
    ),
  ];
}
