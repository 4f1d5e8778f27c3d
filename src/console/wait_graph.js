/**
 * Draws the wait-for graph of locks, with an arrow from each waiting owner to the owner that blocks it. Owners on a
 * cycle (a deadlock) are red.
 */
import { s } from './dom.js';
import { shorten, textOf } from './format.js';
import { arrowHead, layout, arrowBetween } from './ring.js';

/** The maximum number of owners in the layered layout. */
const MAX_OWNERS = 24;

/**
 * An edge of the graph: the owner `from` waits for the owner `to` on the lock `over`.
 * @typedef {{from: string, to: string, over: string, refused?: boolean}} Wait
 */

/**
 * Converts the server's edges to waits, omitting those that two other edges on the same lock imply.
 * @param {import('./types').Edge[]} edges
 * @returns {Wait[]}
 */
export function waitsOf(edges) {
  const all = edges.map(({ owner, resource, held_by: holder }) => ({ from: textOf(owner), to: textOf(holder), over: textOf(resource) }));
  /** @param {Wait} wait */
  const key = ({ from, to, over }) => JSON.stringify([over, from, to]);
  const known = new Set(all.map(key));
  // If A waits for B and B waits for C on the same lock, the edge from A to C adds no information.
  return all.filter((wait) => !all.some((next) => next.over === wait.over && next.from === wait.from && next.to !== wait.to && known.has(key({ ...wait, from: next.to }))));
}

/**
 * Returns the owners that are on a cycle of waits.
 * @param {Wait[]} waits
 */
export function onCycle(waits) {
  /** @type {Map<string, string[]>} */
  const next = new Map();
  waits.forEach(({ from, to }) => next.set(from, [...(next.get(from) ?? []), to]));
  return new Set(
    [...next.keys()].filter((start) => {
      const seen = new Set(next.get(start));
      for (const owner of seen) {
        next.get(owner)?.forEach((other) => seen.add(other));
      }
      return seen.has(start);
    }),
  );
}

/**
 * Assigns each owner a layer: the length of its longest chain of waits to an owner that is not waiting. A cycle has no
 * such end, so its owners alternate between layers 0 and 1.
 * @param {Wait[]} waits
 * @param {Set<string>} cycle
 */
function ranks(waits, cycle) {
  const owners = [...new Set(waits.flatMap(({ from, to }) => [from, to]))].slice(0, MAX_OWNERS);
  /** @type {Map<string, number>} */
  const rank = new Map(owners.map((owner) => [owner, 0]));
  owners.filter((owner) => cycle.has(owner)).forEach((owner, place) => rank.set(owner, place % 2));
  for (let round = 0; round < owners.length; round += 1) {
    for (const { from, to } of waits) {
      if (rank.has(from) && rank.has(to) && !cycle.has(from)) {
        rank.set(from, Math.max(rank.get(from) ?? 0, (rank.get(to) ?? 0) + 1));
      }
    }
  }
  return rank;
}

/**
 * Lays out the graph as a ring if it is exactly one cycle of three or more owners. Returns null otherwise.
 * @param {Wait[]} waits
 * @param {Set<string>} cycle
 * @param {number} width
 */
function circle(waits, cycle, width) {
  const [start] = cycle;
  const order = [start];
  for (let next = waits.find(({ from }) => from === start)?.to; next !== undefined && !order.includes(next); next = waits.find(({ from }) => from === order[order.length - 1])?.to) {
    order.push(next);
  }
  if (order.length < 3 || waits.length !== order.length) {
    return null;
  }
  const size = Math.min(width, 560);
  const { boxes, height } = layout(order, size, 34);
  return { boxes, size: { width: size, height } };
}

/**
 * Lays out the owners by layer. Arrows point from left to right, or downwards on narrow pages.
 * @param {Map<string, number>} rank
 * @param {number} width
 */
function arrange(rank, width) {
  const steps = Math.max(...rank.values()) + 1;
  /** @type {number[]} */
  const rows = new Array(steps).fill(0);
  const spots = [...rank].map(([owner, step]) => {
    rows[step] += 1;
    return { owner, along: steps - 1 - step, across: rows[step] - 1 };
  });
  const most = Math.max(...rows);
  const down = width / steps < 170;
  const box = { width: down ? Math.min(150, width / most - 12) : 150, height: 28 };
  const step = down ? 66 : Math.min(340, (width - box.width - 8) / Math.max(1, steps - 1));
  const gap = down ? box.width + 12 : 52;
  /** @type {Map<string, import('./ring.js').Box>} */
  const boxes = new Map(
    spots.map(({ owner, along, across }) => {
      const [x, y] = down ? [across * gap, along * step] : [along * step, across * gap];
      return [owner, { x: x + box.width / 2 + 4, y: y + box.height / 2 + 10, ...box }];
    }),
  );
  const size = down ? { width: most * gap, height: (steps - 1) * step + 50 } : { width: (steps - 1) * step + box.width + 8, height: (most - 1) * gap + 50 };
  return { boxes, size };
}

/**
 * Draws one edge with the name of its lock. `beside.back` is true if the opposite edge exists too. `beside.named` is
 * true if another edge from this owner already shows the lock's name.
 * @param {Wait} wait
 * @param {Map<string, import('./ring.js').Box>} boxes
 * @param {Set<string>} cycle
 * @param {{back: boolean, named: boolean}} beside
 */
function arrow({ from, to, over, refused }, boxes, cycle, { back, named }) {
  const [a, b] = [boxes.get(from), boxes.get(to)];
  if (!a || !b) {
    return null;
  }
  const line = arrowBetween(a, b, back ? 7 : 0);
  const down = Math.abs(line.x2 - line.x1) < 30;
  const above = line.x2 > line.x1 ? (back ? 14 : -6) : -6; // opposite edges get their labels on opposite sides
  const at = down ? { x: line.x1 + (back && line.y2 > line.y1 ? -8 : 8), y: (line.y1 + line.y2) / 2 + 4 } : { x: (line.x1 + line.x2) / 2, y: (line.y1 + line.y2) / 2 + above };
  const room = down ? 24 : Math.max(10, Math.floor(Math.abs(line.x2 - line.x1) / 7.5));
  return s(
    'g',
    { class: `wait${cycle.has(from) && cycle.has(to) ? ' stuck' : ''}${refused ? ' refused' : ''}` },
    s('title', null, `${from} waits for ${to} to release ${over}`),
    s('line', { ...line, 'marker-end': 'url(#head)' }),
    !named && s('text', { ...at, class: !down ? '' : at.x < line.x1 ? 'left' : 'right' }, shorten(over, room)),
  );
}

/**
 * Draws the wait-for graph as an SVG element at most about `width` pixels wide.
 * @param {Wait[]} waits
 * @param {number} width
 */
export function graph(waits, width) {
  const cycle = onCycle(waits);
  const { boxes, size } = circle(waits, cycle, width) ?? arrange(ranks(waits, cycle), width);
  return s(
    'svg',
    { class: 'waits', ...size, role: 'img', 'aria-label': waits.map(({ from, to, over }) => `${from} waits for ${to} to release ${over}`).join('; ') },
    s('defs', null, arrowHead()),
    waits.map((wait, place) => arrow(wait, boxes, cycle, { back: waits.some(({ from, to }) => from === wait.to && to === wait.from), named: waits.slice(0, place).some(({ from, over }) => from === wait.from && over === wait.over) })),
    [...boxes].map(([owner, { x, y, width: wide, height }]) =>
      s(
        'g',
        { class: cycle.has(owner) ? 'owner stuck' : 'owner', transform: `translate(${(x - wide / 2).toFixed(1)} ${y - height / 2})` },
        s('title', null, owner),
        s('rect', { width: wide, height, rx: 14 }),
        s('text', { x: wide / 2, y: height / 2 + 4.5 }, shorten(owner, Math.floor(wide / 8))),
      ),
    ),
  );
}
