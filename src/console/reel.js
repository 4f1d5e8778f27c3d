/** Queues protocol events and plays them live, slowed down or one at a time. A callback draws them. */

/** @typedef {import('./types').ProtocolEvent} ProtocolEvent */

/** The maximum length of the queue during live or paused playback. */
const WAITING = 500;
// The maximum length of the queue during slow playback. Further events are dropped until the queue is empty, because a
// run of consecutive events is easier to follow than scattered samples.
const SCENE = 30;
/** The number of played events that the list keeps. */
const SHOWN = 60;
/** Arriving events are collected for this long and then sorted by time. */
const MOMENT_MS = 300;
// Live playback draws at most this many events of a batch. The others appear only in the list.
const AT_ONCE = 12;

/** The playback speeds. `ms` is the time for each event; 0 plays events as they arrive. */
export const SPEEDS = /** @type {const} */ ([
  { name: 'Live', ms: 0 },
  { name: '1 a second', ms: 1000 },
  { name: '1 in 3 s', ms: 3000 },
]);

/** The state of the player. */
export const reel = {
  paused: false,
  speed: 0,
  /** The number of events that were dropped, here or by the node, because they arrived too fast. */
  lost: 0,
  /** @type {ProtocolEvent[]} */
  waiting: [],
  /**
   * The events that were played, newest first.
   * @type {ProtocolEvent[]}
   */
  shown: [],
  /**
   * The kinds of event that the user has filtered out.
   * @type {Set<string>}
   */
  hidden: new Set(),
};

/** @type {(event: ProtocolEvent, stays: boolean, drawn: boolean) => void} */
let play = () => {};
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer;

/**
 * Sets the callback that plays an event. Its argument `stays` is true if the drawing should remain until the next
 * event, and `drawn` is false if the event should not be drawn at all.
 * @param {typeof play} callback
 */
export function playWith(callback) {
  play = callback;
}

let missed = false; // events were dropped before the next one that is queued
/** False from the time the queue overflows until it is empty again. */
let taking = true;
/** @type {import('./types').ProtocolView} */
let arriving = { events: [], lost: 0 };

/**
 * Plays the next queued event, if there is one.
 * @param {boolean} drawn
 */
function one(drawn) {
  const event = reel.waiting.shift();
  if (event) {
    reel.shown.unshift(event);
    reel.shown.length = Math.min(reel.shown.length, SHOWN);
    play(event, reel.paused || SPEEDS[reel.speed].ms > 0, drawn);
  }
}

/** Plays queued events at the selected speed, unless playback is paused. */
function go() {
  clearTimeout(timer);
  timer = undefined;
  const { ms } = SPEEDS[reel.speed];
  if (reel.paused || !reel.waiting.length) {
    return;
  }
  if (ms) {
    one(true);
    timer = setTimeout(go, ms);
  } else {
    for (let left = reel.waiting.length; left > 0; left -= 1) {
      one(left <= AT_ONCE);
    }
  }
}

/**
 * Accepts events from the stream. Events of other nodes arrive slightly later than this node's, so events are collected
 * for MOMENT_MS and then ordered by their timestamps.
 * @param {import('./types').ProtocolView} view
 */
export function takeEvents({ events, lost }) {
  if (!arriving.events.length && !arriving.lost) {
    setTimeout(() => {
      const { events: all, lost: missing } = arriving;
      arriving = { events: [], lost: 0 };
      lineUp(all.sort((a, b) => a.at_ms - b.at_ms), missing);
    }, MOMENT_MS);
  }
  arriving.events.push(...events);
  arriving.lost += lost;
}

/**
 * Queues as many events as fit, counts the rest as lost, and sets `gap` on the first event after a loss.
 * @param {ProtocolEvent[]} events
 * @param {number} lost
 */
function lineUp(events, lost) {
  const wanted = events.filter(({ kind }) => !reel.hidden.has(kind));
  const most = SPEEDS[reel.speed].ms && !reel.paused ? SCENE : WAITING;
  taking ||= !reel.waiting.length;
  const kept = wanted.slice(0, taking ? Math.max(0, most - reel.waiting.length) : 0);
  taking = kept.length === wanted.length;
  if (kept.length) {
    kept[0].gap = missed || lost > 0;
  }
  missed = !taking || (!kept.length && (missed || lost > 0));
  reel.waiting.push(...kept);
  reel.lost += lost + wanted.length - kept.length;
  if (timer === undefined) {
    go();
  }
}

/** Pauses or resumes playback. */
export function pause() {
  reel.paused = !reel.paused;
  go();
}

/** Pauses playback and plays the next event. */
export function step() {
  reel.paused = true;
  one(true);
}

/**
 * Selects a speed and resumes playback.
 * @param {number} speed index into SPEEDS
 */
export function setSpeed(speed) {
  reel.speed = Math.min(SPEEDS.length - 1, Math.max(0, speed));
  reel.paused = false;
  go();
}

/**
 * Hides or shows one kind of event.
 * @param {string} kind
 */
export function toggle(kind) {
  if (reel.hidden.delete(kind)) {
    missed = true;
  } else {
    reel.hidden.add(kind);
    reel.waiting = reel.waiting.filter((event) => event.kind !== kind);
  }
}
