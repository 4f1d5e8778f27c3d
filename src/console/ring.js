/** Lays out the nodes of the cluster in a ring, and draws their boxes and the arrows between them. */
import { s } from './dom.js';
import { shorten } from './format.js';

/**
 * A rectangle in pixels. `x` and `y` are its centre.
 * @typedef {{x: number, y: number, width: number, height: number}} Box
 */

/**
 * In a tab at least WIDE pixels wide, a diagram and its table or list are side by side, GAP pixels apart. parts.css
 * uses the same numbers.
 */
export const WIDE = 900;
export const GAP = 20;

/**
 * Places a box for each name on an ellipse, with the first at the top. Narrow pages get narrower boxes.
 * @param {string[]} names
 * @param {number} width
 * @param {number} tall height of a box
 * @param {number} [between] pixels between two rows of boxes
 * @returns {{boxes: Map<string, Box>, height: number}}
 */
export function layout(names, width, tall, between = 64) {
  const box = { width: Math.min(176, Math.max(92, width / 3.4)), height: tall };
  const radius = { x: Math.min(width, 760) / 2 - box.width / 2 - 4, y: names.length > 1 ? Math.max((box.height + between) / 1.5, 26 * names.length) : 0 };
  const places = names.map((name, place) => {
    const angle = (place / names.length) * 2 * Math.PI - Math.PI / 2;
    return { name, x: names.length > 1 ? width / 2 + Math.cos(angle) * radius.x : width / 2, y: Math.sin(angle) * radius.y };
  });
  const top = Math.min(...places.map(({ y }) => y)) - box.height / 2 - 10;
  const height = Math.round(Math.max(...places.map(({ y }) => y)) + box.height / 2 + 34 - top);
  return { boxes: new Map(places.map(({ name, x, y }) => [name, { x, y: y - top, ...box }])), height };
}

/**
 * Returns the point at which the line from `from` (inside the box) towards `to` is `gap` pixels outside the box.
 * @param {Box} box
 * @param {{x: number, y: number}} from
 * @param {{x: number, y: number}} to
 * @param {number} gap
 */
function exitPoint(box, from, to, gap) {
  const [dx, dy] = [to.x - from.x, to.y - from.y];
  const right = (box.width / 2 + gap - Math.sign(dx) * (from.x - box.x)) / Math.abs(dx || 1e-9);
  const down = (box.height / 2 + gap - Math.sign(dy) * (from.y - box.y)) / Math.abs(dy || 1e-9);
  const share = Math.min(right, down, 1);
  return { x: from.x + dx * share, y: from.y + dy * share };
}

/**
 * Returns the end points of an arrow between two boxes. The arrow is shifted `shift` pixels to its right, so that
 * arrows in opposite directions do not overlap.
 * @param {Box} from
 * @param {Box} to
 * @param {number} [shift]
 */
export function arrowBetween(from, to, shift = 7) {
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  const aside = { x: (-(to.y - from.y) / length) * shift, y: ((to.x - from.x) / length) * shift };
  const [start, end] = [from, to].map(({ x, y }) => ({ x: x + aside.x, y: y + aside.y }));
  const [a, b] = [exitPoint(from, start, end, 2), exitPoint(to, end, start, 5)];
  return { x1: a.x, y1: a.y, x2: b.x, y2: b.y };
}

/** Creates the SVG marker `#head`, which all arrows use as their arrowhead. */
export const arrowHead = () =>
  s('marker', { id: 'head', viewBox: '0 0 8 8', refX: 6, refY: 4, markerWidth: 7, markerHeight: 7, orient: 'auto-start-reverse' }, s('path', { d: 'M0 0L8 4L0 8z' }));

/**
 * Draws a node's box with its name and, below it, `lines`. Each line is a string or an SVG element that positions
 * itself. `kind` holds additional CSS classes.
 * @param {string} name
 * @param {Box} box
 * @param {string} kind
 * @param {(string | SVGElement)[]} lines
 */
export function nodeBox(name, box, kind, lines) {
  const most = Math.floor(box.width / 7.4);
  return s(
    'g',
    { class: `node ${kind}`, transform: `translate(${(box.x - box.width / 2).toFixed(1)} ${(box.y - box.height / 2).toFixed(1)})`, 'data-key': name },
    s('title', null, name),
    s('rect', { width: box.width, height: box.height, rx: 6 }),
    s('circle', { cx: 14, cy: 16, r: 4 }),
    s('text', { x: 25, y: 20.5, class: 'title' }, shorten(name, most - 3)),
    lines.map((line, place) => (typeof line === 'string' ? s('text', { x: 10, y: 39 + place * 17 }, shorten(line, most)) : line)),
  );
}
