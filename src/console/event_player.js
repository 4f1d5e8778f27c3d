/** Queues protocol events and plays them live, slowed down or one at a time. A callback draws them. */

/** @typedef {import('./types').ProtocolEvent} ProtocolEvent */

/** The maximum length of the queue during live or paused playback. */
const MAX_QUEUED = 500;
// The maximum length of the queue during slow playback. Further events are dropped until the queue is empty, because a
// run of consecutive events is easier to follow than scattered samples.
const MAX_QUEUED_SLOW = 30;
/** The number of played events that the list keeps. */
const MAX_SHOWN = 60;
/** Arriving events are collected for this long and then sorted by time. */
const REORDER_MS = 300;
// Live playback draws at most this many events of a batch. The others appear only in the list.
const MAX_DRAWN = 12;

/** The playback speeds. `ms` is the time for each event; 0 plays events as they arrive. */
export const SPEEDS = /** @type {const} */ ([
  { name: 'Live', ms: 0 },
  { name: '1 per second', ms: 1000 },
  { name: '1 per 3 s', ms: 3000 },
]);

/** The state of the player. */
export const player = {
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
let accepting = true;
/** @type {import('./types').ProtocolView} */
let arriving = { events: [], lost: 0 };

/**
 * Plays the next queued event, if there is one.
 * @param {boolean} drawn
 */
function playNext(drawn) {
  const event = player.waiting.shift();
  if (event) {
    player.shown.unshift(event);
    player.shown.length = Math.min(player.shown.length, MAX_SHOWN);
    play(event, player.paused || SPEEDS[player.speed].ms > 0, drawn);
  }
}

/** Plays queued events at the selected speed, unless playback is paused. */
function playQueued() {
  clearTimeout(timer);
  timer = undefined;
  const { ms } = SPEEDS[player.speed];
  if (player.paused || !player.waiting.length) {
    return;
  }
  if (ms) {
    playNext(true);
    timer = setTimeout(playQueued, ms);
  } else {
    for (let left = player.waiting.length; left > 0; left -= 1) {
      playNext(left <= MAX_DRAWN);
    }
  }
}

/**
 * Accepts events from the stream. Events of other nodes arrive slightly later than this node's, so events are collected
 * for REORDER_MS and then ordered by their timestamps.
 * @param {import('./types').ProtocolView} view
 */
export function receiveEvents({ events, lost }) {
  if (!arriving.events.length && !arriving.lost) {
    setTimeout(() => {
      const { events: all, lost: missing } = arriving;
      arriving = { events: [], lost: 0 };
      enqueue(all.sort((a, b) => a.at_ms - b.at_ms), missing);
    }, REORDER_MS);
  }
  arriving.events.push(...events);
  arriving.lost += lost;
}

/**
 * Queues as many events as fit, counts the rest as lost, and sets `gap` on the first event after a loss.
 * @param {ProtocolEvent[]} events
 * @param {number} lost
 */
function enqueue(events, lost) {
  const wanted = events.filter(({ kind }) => !player.hidden.has(kind));
  const most = SPEEDS[player.speed].ms && !player.paused ? MAX_QUEUED_SLOW : MAX_QUEUED;
  accepting ||= !player.waiting.length;
  const kept = wanted.slice(0, accepting ? Math.max(0, most - player.waiting.length) : 0);
  accepting = kept.length === wanted.length;
  if (kept.length) {
    kept[0].gap = missed || lost > 0;
  }
  missed = !accepting || (!kept.length && (missed || lost > 0));
  player.waiting.push(...kept);
  player.lost += lost + wanted.length - kept.length;
  if (timer === undefined) {
    playQueued();
  }
}

/** Pauses or resumes playback. */
export function pause() {
  player.paused = !player.paused;
  playQueued();
}

/** Pauses playback and plays the next event. */
export function step() {
  player.paused = true;
  playNext(true);
}

/**
 * Selects a speed and resumes playback.
 * @param {number} speed index into SPEEDS
 */
export function setSpeed(speed) {
  player.speed = Math.min(SPEEDS.length - 1, Math.max(0, speed));
  player.paused = false;
  playQueued();
}

/**
 * Hides or shows one kind of event.
 * @param {string} kind
 */
export function toggle(kind) {
  if (player.hidden.delete(kind)) {
    missed = true;
  } else {
    player.hidden.add(kind);
    player.waiting = player.waiting.filter((event) => event.kind !== kind);
  }
}
