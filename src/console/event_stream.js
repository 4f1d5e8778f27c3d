/**
 * Maintains the connection to GET /events and stores the latest value of each view. A view is one of the JSON documents
 * that the node sends. This module also detects when the views have become stale.
 */

const VIEWS = /** @type {const} */ (['cluster', 'locks', 'queues', 'cache', 'metrics', 'protocol']);
const SILENT_MS = 5000; // metrics arrive every second, so this much silence means a dead connection
// All views arrive right after connecting. One that is missing after this delay is either forbidden or empty.
const LATE_MS = 3000;
const RETRY_MS = 2000;
const KNOWN = 'synaxis-known'; // sessionStorage key: the node accepted this browser's credentials

/**
 * The latest value of each view.
 * @type {import('./types').Views}
 */
export const views = {};

/**
 * The node's error message for each view that this user may not see.
 * @type {Partial<Record<typeof VIEWS[number], string>>}
 */
export const refusals = {};

/**
 * The connection's state. 'locked' means that a login is required, and 'refused' that the user has no permission.
 * @typedef {'connecting' | 'live' | 'stale' | 'locked' | 'refused'} Link
 */

/**
 * The current state of the connection, and the time at which data last arrived.
 * @type {{now: Link, heardAt: number}}
 */
export const link = { now: 'connecting', heardAt: 0 };

/** True if the cluster requires a password. After a login, the browser sends the password automatically. */
export let locked = false;

/** @type {Set<(view: string) => void>} */
const listeners = new Set();

/**
 * Registers a callback that receives the name of each view that changes, or 'link' if the connection's state changes.
 * @param {(view: string) => void} callback
 */
export const onChange = (callback) => listeners.add(callback);

/** @param {string} view */
const emit = (view) => listeners.forEach((callback) => callback(view));

/** @param {Link} now */
function setLinkState(now) {
  if (link.now !== now) {
    link.now = now;
    emit('link');
  }
}

/**
 * Stores a view that arrived on the stream, and notifies the listeners.
 * @param {typeof VIEWS[number]} view
 * @param {string} data
 */
function storeView(view, data) {
  views[view] = JSON.parse(data);
  link.heardAt = Date.now();
  if (link.now !== 'live' && locked) {
    sessionStorage.setItem(KNOWN, 'yes');
  }
  setLinkState('live');
  emit(view);
}

/**
 * Requests a path only to learn its HTTP status (0 on a network error) and, for 403, the error message. With
 * `credentials` set to 'omit', a 401 does not open the browser's login prompt.
 * @param {string} path
 * @param {RequestCredentials} credentials
 */
async function probe(path, credentials = 'same-origin') {
  const stop = new AbortController();
  try {
    const answer = await fetch(path, { credentials, signal: stop.signal });
    return { status: answer.status, error: answer.status === 403 ? String((await answer.json()).error) : '' };
  } catch {
    return { status: 0, error: '' };
  } finally {
    stop.abort();
  }
}

/**
 * Requests each view that has not arrived, to find out whether this user lacks permission for it.
 * @param {Set<string>} came
 */
async function probeMissingViews(came) {
  for (const view of VIEWS.filter((one) => !came.has(one))) {
    const { status, error } = await probe(`/events?views=${view}`);
    if (status === 403) {
      refusals[view] = error;
      delete views[view];
      emit(view);
    }
  }
}

const isKnown = () => sessionStorage.getItem(KNOWN) !== null;

/**
 * Connects to the event stream, unless a login is needed first. The browser's login prompt interrupts the user, so the
 * page sends no request that could open it until the user chooses to log in or has already done so.
 */
export async function begin() {
  locked = (await probe('/cluster', 'omit')).status === 401;
  if (locked && !location.search.startsWith('?cluster') && !isKnown()) {
    setLinkState('locked');
  } else {
    connect();
  }
}

/** Makes the browser prompt for a user name and password, and connects if the node accepts them. */
export async function logIn() {
  const { status } = await probe('/cluster');
  if (status && status !== 401) {
    sessionStorage.setItem(KNOWN, 'yes');
    connect();
  }
}

/** Opens the event stream, and reconnects after an error or a long silence. */
function connect() {
  const source = new EventSource('/events');
  const begunAt = Date.now();
  let awakeAt = begunAt;
  /** @type {Set<string>} */
  const came = new Set();
  for (const view of VIEWS) {
    source.addEventListener(view, (event) => {
      if (!came.size) {
        setTimeout(() => source.readyState === EventSource.OPEN && probeMissingViews(came), LATE_MS);
      }
      came.add(view);
      delete refusals[view];
      storeView(view, /** @type {MessageEvent} */ (event).data);
    });
  }
  const silence = setInterval(() => {
    if (link.now === 'live' && (came.has('metrics') || !came.size) && Date.now() - Math.max(begunAt, link.heardAt) > SILENT_MS) {
      restart(false);
    }
    awakeAt = Date.now();
  }, 1000);
  /** @param {boolean} refused */
  const restart = async (refused) => {
    clearInterval(silence);
    source.close();
    const { status } = refused ? await probe('/events', isKnown() ? 'same-origin' : 'omit') : { status: 0 };
    if (status === 401 || status === 403) {
      setLinkState(status === 401 ? 'locked' : 'refused'); // a retry would reopen the login prompt
    } else if (Date.now() - awakeAt > SILENT_MS) {
      connect(); // the computer or the browser tab was asleep, so the silence does not mean that the node is down
    } else {
      setLinkState('stale');
      setTimeout(connect, RETRY_MS);
    }
  };
  source.onerror = () => restart(source.readyState === EventSource.CLOSED);
}
