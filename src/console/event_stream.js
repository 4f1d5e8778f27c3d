/**
 * Maintains the connection to GET /events and stores the latest value of each view. A view is one of the JSON documents
 * that the node sends. When the node fails or loses its quorum, this module connects to another one.
 */
import { otherNodes, probeNodes, rememberMembers } from './failover.js';
import { fetchFromNode, forgetPassword, hasPassword, originInUse, setPassword, switchTo } from './request.js';

const VIEWS = /** @type {const} */ (['nodes', 'cluster', 'locks', 'queues', 'jobs', 'cache', 'databases', 'metrics', 'protocol']);
const SILENT_MS = 5000; // metrics arrive every second, so this much silence means a dead connection
const SILENT_WITHOUT_METRICS_MS = 15000; // an idle stream carries a comment every 10 seconds
// All views arrive right after connecting. One that is missing after this delay is either forbidden or empty.
const LATE_MS = 3000;
const RETRY_MS = 2000;

/** @typedef {typeof VIEWS[number]} ViewName */

/**
 * The latest value of each view. While the connection is not live, only `cluster` and `metrics` are kept, for the list
 * of nodes and the charts' history.
 * @type {import('./types').Views}
 */
export const views = {};

/**
 * The node's error message for each view that this user may not see.
 * @type {Partial<Record<ViewName, string>>}
 */
export const refusals = {};

/**
 * The connection's state. 'locked' means that a login is required, and 'refused' that the user has no permission.
 * @typedef {'connecting' | 'live' | 'stale' | 'locked' | 'refused'} Link
 */

/**
 * The current state of the connection, the time at which a view last arrived, and the node's error message if it
 * refused the last attempt to connect.
 * @type {{now: Link, heardAt: number, error: string}}
 */
export const link = { now: 'connecting', heardAt: 0, error: '' };

/** True if the cluster requires a password. */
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

/**
 * @param {Exclude<Link, 'live'>} now
 * @param {string} [error]
 */
function setDisconnected(now, error = '') {
  for (const view of VIEWS.filter((one) => now === 'locked' || now === 'refused' || (one !== 'cluster' && one !== 'metrics'))) {
    delete views[view];
  }
  Object.assign(link, { now, error });
  emit('link');
}

/**
 * Stores a view that arrived on the stream, and notifies the listeners.
 * @param {ViewName} view
 * @param {string} data
 */
function storeView(view, data) {
  if (link.now !== 'live') {
    delete views.cluster;
    delete views.metrics;
    Object.assign(link, { now: 'live', error: '' });
    emit('link');
  }
  views[view] = JSON.parse(data);
  delete refusals[view];
  link.heardAt = Date.now();
  if (view === 'cluster' && views.cluster) {
    rememberMembers(views.cluster);
  }
  emit(view);
}

/**
 * Returns the body of an error response, or an empty object if it is not JSON.
 * @param {Response} response
 * @returns {Promise<{code?: string, error?: string}>}
 */
const errorOf = (response) => response.json().catch(() => ({}));

/**
 * Requests each view that has not arrived, to find out whether this user lacks permission for it.
 * @param {Set<string>} came
 */
async function probeMissingViews(came) {
  for (const view of VIEWS.filter((one) => !came.has(one))) {
    const response = await fetchFromNode(`/events?views=${view}`).catch(() => undefined);
    if (response?.status === 403) {
      refusals[view] = String((await errorOf(response)).error);
      delete views[view];
      emit(view);
    } else {
      response?.body?.cancel().catch(() => {});
    }
  }
}

/**
 * Returns true if the node asks for a password. The request omits the browser's own credentials, so that it cannot open
 * the browser's login prompt.
 */
async function wantsPassword() {
  const response = await fetchFromNode('/cluster', { credentials: 'omit', signal: AbortSignal.timeout(SILENT_MS) }).catch(() => undefined);
  return response !== undefined && (await errorOf(response)).code === 'NOAUTH';
}

/**
 * Stores the views of an event stream until it ends. EventSource cannot be used, because it cannot send a password.
 * @param {ReadableStream<Uint8Array>} body
 * @param {Set<string>} came receives the name of each view that arrives
 * @param {() => void} onData called after each chunk
 */
async function readEvents(body, came, onData) {
  const [reader, decoder] = [body.getReader(), new TextDecoder()];
  let rest = '';
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const events = (rest + decoder.decode(chunk.value, { stream: true })).split('\n\n');
    rest = events.pop() ?? '';
    for (const event of events) {
      const view = VIEWS.find((one) => event.startsWith(`event: ${one}\n`));
      if (view) {
        came.add(view);
        storeView(view, event.slice(event.indexOf('\ndata: ') + '\ndata: '.length));
      }
    }
    onData();
  }
}

/**
 * Reads the event stream of the node in use until it fails, falls silent, or the page switches nodes. Returns the HTTP
 * status (0 without a response) and the node's error message.
 */
async function watchNode() {
  const stop = new AbortController();
  /** @type {Set<string>} */
  const came = new Set();
  let silence = setTimeout(() => stop.abort(), SILENT_MS);
  const late = setTimeout(() => came.size && probeMissingViews(came), LATE_MS);
  try {
    const response = await fetchFromNode('/events', { signal: stop.signal });
    if (!response.ok || !response.body) {
      return { status: response.status, error: (await errorOf(response)).error ?? `HTTP ${response.status}` };
    }
    await readEvents(response.body, came, () => {
      clearTimeout(silence);
      silence = setTimeout(() => stop.abort(), came.has('metrics') || !came.size ? SILENT_MS : SILENT_WITHOUT_METRICS_MS);
    });
  } catch (error) {
    if (!(error instanceof DOMException) && !(error instanceof TypeError && /fetch|network|load|stream/i.test(error.message))) {
      reportError(error); // A failed connection is expected, but any other exception is a bug.
    }
  } finally {
    clearTimeout(silence);
    clearTimeout(late);
    stop.abort();
  }
  return { status: came.size ? 200 : 0, error: '' };
}

const otherOrigins = () => otherNodes().map(([, origin]) => origin);

/** @param {number} ms */
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Keeps the page connected to some node. It returns when the user has to log in, because a retry cannot succeed. */
async function stayConnected() {
  for (;;) {
    const [origin, begunAt] = [originInUse(), Date.now()];
    locked = hasPassword() || (await wantsPassword());
    const { status, error } = locked && !hasPassword() ? { status: 401, error: '' } : await watchNode();
    if (status === 401) {
      setDisconnected('locked', hasPassword() ? `The login failed: ${error}.` : '');
      forgetPassword();
      return;
    }
    if (status === 403) {
      setDisconnected('refused');
      return;
    }
    if (origin !== originInUse()) {
      setDisconnected('connecting');
      continue;
    }
    setDisconnected('stale', error);
    await pause(begunAt + RETRY_MS - Date.now());
    // A stream that worked may have ended only because this computer slept, so its node gets the first chance.
    const { ready, answering } = await probeNodes(status === 200 ? [origin, ...otherOrigins()] : [...otherOrigins(), origin]);
    switchTo(ready ?? answering ?? origin);
  }
}

/** Switches to a ready node whenever the node in use answers but has no quorum. */
async function leaveMinority() {
  const isCutOff = () => link.now === 'live' && views.cluster?.quorum === false;
  for (;;) {
    await pause(RETRY_MS);
    const { ready } = await probeNodes(isCutOff() ? otherOrigins() : []);
    if (ready && isCutOff()) {
      switchTo(ready);
    }
  }
}

/** Connects to the node that served the page, or asks for a login first. */
export function begin() {
  stayConnected();
  leaveMinority();
}

/**
 * Connects with these credentials. If the node refuses them, the state returns to 'locked' with its error message.
 * @param {string} user
 * @param {string} password
 */
export function logIn(user, password) {
  if (link.now === 'locked') {
    setPassword(user, password);
    setDisconnected('connecting');
    stayConnected();
  }
}
