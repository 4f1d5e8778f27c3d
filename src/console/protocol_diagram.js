/**
 * Draws the protocol diagram: the nodes with their recently used keys and locks, and animated messages between them.
 */
import { copiesOf, forgetCopies, noteCopy, rowOf, ROWS } from './cache_copies.js';
import { s } from './dom.js';
import { shorten, textOf } from './format.js';
import { boxClassOf, isCurrent, stateOf } from './health.js';
import { heldAt, noteHolder } from './lock_holders.js';
import { arrowHead, layout, nodeBox, arrowBetween } from './ring.js';
import { describeEvent } from './event_descriptions.js';

/** How long a message stays visible during live playback. */
const LASTS_MS = 1600;
const MAX_IN_FLIGHT = 6; // more simultaneous messages would be unreadable
/** The height of one key's or lock's row, in pixels. */
const ROW = 22;
const FIRST = 46; // y offset of the first row in a node's box
const BETWEEN = 108; // pixels between rows of nodes, which leaves room for labels

/** @type {Map<string, import('./ring.js').Box>} */
let boxes = new Map();
let drawnFor = 0;
const flights = s('g');
const labels = s('g'); // a separate layer, so that labels cover all arrows
/** The layer with the messages in flight. It persists across redraws, so that animations continue. */
const messageLayer = s('g', { class: 'air', 'data-keep': true, 'data-key': 'air' }, flights, labels);

function clear() {
  flights.replaceChildren();
  labels.replaceChildren();
}

/**
 * Draws the tracked keys in a node's box, each with its MESI state on that node.
 * @param {string} node
 * @param {import('./ring.js').Box} box
 */
const copies = (node, box) =>
  copiesOf(node).map(({ key, state }, place) =>
    s(
      'g',
      { class: `copy ${state === '?' ? 'unknown' : state}`, transform: `translate(10 ${FIRST + place * ROW})` },
      s('rect', { width: 18, height: 18, rx: 4 }),
      s('text', { x: 9, y: 13.5, class: 'letter' }, state),
      s('text', { x: 25, y: 13.5 }, shorten(key, Math.floor((box.width - 38) / 7.2))),
    ),
  );

/**
 * Draws the locks that a node granted, in the rows of its box that keys do not use.
 * @param {string} node
 * @param {import('./ring.js').Box} box
 */
function locks(node, box) {
  const used = copiesOf(node).length;
  return heldAt(node, ROWS - used).map(({ lock, owner }, place) =>
    s(
      'g',
      { class: 'held', transform: `translate(10 ${FIRST + (used + place) * ROW})` },
      s('title', null, `${owner} holds ${lock}`),
      s('path', { d: 'M5.5 8V5.5a3.5 3.5 0 017 0V8' }),
      s('rect', { x: 3, y: 8, width: 12, height: 8, rx: 2 }),
      s('text', { x: 25, y: 13.5 }, shorten(`${lock}: ${owner}`, Math.floor((box.width - 38) / 7.2))),
    ),
  );
}

/**
 * Draws the nodes, with an empty placeholder for the layer of messages in flight.
 * @param {import('./types').ClusterView} cluster
 * @param {number} width
 */
export function diagram({ nodes, groups }, width) {
  const made = layout(nodes.map(({ name }) => name), width, FIRST + ROWS * ROW + 4, BETWEEN);
  ({ boxes } = made);
  if (drawnFor !== width) {
    clear(); // the boxes have moved, so the existing arrows are misplaced
    drawnFor = width;
  }
  return s(
    'svg',
    { class: 'ring stage', width, height: made.height, role: 'img', 'aria-label': 'Messages between the nodes; the list of events describes them' },
    s('defs', null, arrowHead()),
    nodes.map((node) => {
      const [name, state] = [node.name, stateOf(node)];
      const box = boxes.get(name);
      const led = groups.filter((group) => isCurrent(group) && group.leader === name).map(({ group }) => group);
      return box && nodeBox(name, box, `${boxClassOf(state)}${led.length ? ' leads' : ''}`, state === 'up' ? [led.length ? `leads ${led.join(', ')}` : groups.some(isCurrent) ? 'follows' : 'role unknown', ...copies(name, box), ...locks(name, box)] : [state]);
    }),
    s('g', { class: 'air', 'data-keep': true, 'data-key': 'air' }),
  );
}

/**
 * Replaces the placeholder in a newly inserted diagram by the persistent layer of messages in flight.
 * @param {Element} parent
 */
export function attachMessageLayer(parent) {
  const place = parent.querySelector('.stage .air');
  if (place && place !== messageLayer) {
    place.replaceWith(messageLayer);
  }
}

const prefersReducedMotion = () => matchMedia('(prefers-reduced-motion: reduce)').matches;

/**
 * Creates a dot that moves along the line. It is not used if the user prefers reduced motion.
 * @param {{x1: number, y1: number, x2: number, y2: number}} line
 */
function dot({ x1, y1, x2, y2 }) {
  const circle = s('circle', { r: 5 });
  const [from, to] = [`translate(${x1}px, ${y1}px)`, `translate(${x2}px, ${y2}px)`];
  circle.animate([{ transform: from }, { transform: to }], { duration: 900, easing: 'ease-in-out', fill: 'forwards' });
  return circle;
}

const pen = /** @type {CanvasRenderingContext2D} */ (document.createElement('canvas').getContext('2d'));

/**
 * Draws a message's label on a coloured background. Returns null if it would overlap another label.
 * @param {string} text
 * @param {number} x
 * @param {number} y
 * @param {string} ink the CSS classes that select the colour
 */
function label(text, x, y, ink) {
  if ([...labels.children].some((other) => Math.abs(Number(other.getAttribute('data-x')) - x) < 90 && Math.abs(Number(other.getAttribute('data-y')) - y) < 24)) {
    return null;
  }
  pen.font = '600 12px system-ui, sans-serif';
  const width = pen.measureText(text).width + 20;
  const inside = Math.max(width / 2, Math.min(drawnFor - width / 2, x));
  return s('g', { class: `label ${ink}`, 'data-x': x, 'data-y': y }, s('rect', { x: inside - width / 2, y: y - 11, width, height: 22, rx: 11 }), s('text', { x: inside, y: y + 4.5 }, text));
}

/**
 * Highlights the row of the cached copy that the event changes, if there is one.
 * @param {import('./types').ProtocolEvent} event
 */
function changed({ kind, key, node }) {
  const [box, row] = [boxes.get(node), kind === 'line' ? rowOf(textOf(key)) : -1];
  return box && row >= 0 && s('rect', { class: 'changed', x: box.x - box.width / 2 + 7, y: box.y - box.height / 2 + FIRST + row * ROW - 2, width: box.width - 14, height: ROW, rx: 6 });
}

/**
 * Draws the arrows of one event. `up` names the nodes that are up.
 * @param {import('./types').ProtocolEvent} event
 * @param {string[]} up
 * @returns {(SVGElement | null)[]} the group of arrows, and its label
 */
function draw(event, up) {
  const { from, to, label: text } = describeEvent(event, up);
  const source = boxes.get(from);
  if (!source) {
    return [];
  }
  const lines = to.flatMap((name) => {
    const target = boxes.get(name);
    const line = target && arrowBetween(source, target);
    return line ? [s('line', { ...line, 'marker-end': 'url(#head)' }), prefersReducedMotion() ? null : dot(line)] : [];
  });
  const one = to.length === 1 ? boxes.get(to[0]) : undefined;
  const [x, y] = one ? [(source.x + one.x) / 2, (source.y + one.y) / 2] : [source.x, source.y + source.height / 2 + 18];
  const ink = `ink ${event.kind} ${event.bus ?? event.what ?? ''}`;
  const flight = s(
    'g',
    { class: `flight ${ink}` },
    s('rect', { class: 'sender', x: source.x - source.width / 2 - 3, y: source.y - source.height / 2 - 3, width: source.width + 6, height: source.height + 6, rx: 11 }),
    lines,
    changed(event),
  );
  return [flight, label(text, x, y, ink)];
}

/**
 * Applies an event to the tracked keys and locks, and draws it if `drawn` is true. The drawing remains until the next
 * event if `stays` is true, and otherwise for LASTS_MS.
 * @param {import('./types').ProtocolEvent} event
 * @param {string[]} up
 * @param {boolean} stays
 * @param {boolean} drawn
 */
export function show(event, up, stays, drawn) {
  if (event.gap) {
    forgetCopies();
  }
  if (event.kind === 'line') {
    noteCopy(event, up.filter((name) => name !== event.node));
  }
  if (event.kind === 'lock') {
    noteHolder(event);
  }
  if (stays) {
    clear();
  }
  if (drawn && flights.childElementCount < MAX_IN_FLIGHT) {
    const [flight, text] = draw(event, up);
    flights.append(...(flight ? [flight] : []));
    labels.append(...(text ? [text] : []));
    if (!stays) {
      setTimeout(() => [flight, text].forEach((part) => part?.remove()), LASTS_MS);
    }
  }
}
