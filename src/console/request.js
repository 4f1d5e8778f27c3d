/**
 * Sends HTTP requests to the node in use, with the user's password. That node is the one that served the page, until
 * event_stream.js switches to another. All requests of the page must therefore go through this module.
 */

const AUTHORIZATION = 'synaxis-authorization'; // sessionStorage key, so that a login survives a reload of this tab

let origin = location.origin;
/** Aborts the pending requests to the node in use when the page leaves that node. */
let leaving = new AbortController();

/** Returns the origin of the node in use. */
export const originInUse = () => origin;

/**
 * Sends all later requests to another node. Pending requests fail and are not repeated, because they may have taken
 * effect.
 * @param {string} next the node's origin
 */
export function switchTo(next) {
  if (next !== origin) {
    const left = leaving;
    [origin, leaving] = [next, new AbortController()];
    left.abort(new DOMException('the console switched to another node, and the request may have taken effect', 'AbortError'));
  }
}

/** Returns true if the user has logged in. */
export const hasPassword = () => sessionStorage.getItem(AUTHORIZATION) !== null;

/** Logs the user out. */
export const forgetPassword = () => sessionStorage.removeItem(AUTHORIZATION);

/**
 * Sets the credentials of all later requests.
 * @param {string} user
 * @param {string} password
 */
export function setPassword(user, password) {
  const utf8 = new TextEncoder().encode(`${user}:${password}`);
  sessionStorage.setItem(AUTHORIZATION, `Basic ${btoa(String.fromCharCode(...utf8))}`);
}

/**
 * Calls fetch() for a path on the node in use. With a password it omits the browser's own credentials, so that a 401
 * does not open the browser's login prompt.
 * @param {string} path
 * @param {Omit<RequestInit, 'headers'> & {headers?: Record<string, string>}} [options]
 */
export function fetchFromNode(path, { headers, signal, ...options } = {}) {
  const authorization = sessionStorage.getItem(AUTHORIZATION);
  return fetch(origin + path, {
    credentials: authorization ? 'omit' : 'same-origin',
    headers: { ...headers, ...(authorization && { Authorization: authorization }) },
    signal: signal ? AbortSignal.any([signal, leaving.signal]) : leaving.signal,
    ...options,
  });
}

/**
 * Keeps the digits of an integer that JavaScript would round, in browsers that can.
 * @type {(key: string, value: unknown, context?: {source?: string}) => unknown}
 */
const keepDigits = (_, value, context) => (Number.isInteger(value) && !Number.isSafeInteger(value) && context?.source ? Reflect.get(JSON, 'rawJSON')(context.source) : value);

/**
 * Sends a request and parses its JSON response. It never rejects: a network or parse error gives status 0.
 * @param {import('./types').Request} request
 * @returns {Promise<import('./types').Answer>}
 */
export async function send({ method, path, body, binary, exact }) {
  try {
    const answer = await fetchFromNode(path, { method, headers: method === 'POST' ? { 'Content-Type': 'application/json' } : {}, body: body && JSON.stringify(body) });
    if (binary && answer.ok) {
      return { ok: true, status: answer.status, body: { bytes: new Uint8Array(await answer.arrayBuffer()) } };
    }
    const text = await answer.text();
    return { ok: answer.ok, status: answer.status, body: text ? JSON.parse(text, exact ? keepDigits : undefined) : {} };
  } catch (error) {
    return { ok: false, status: 0, body: { error: `no answer: ${error instanceof Error ? error.message : error}` } };
  }
}

/**
 * Returns the error message of a failed request, for display.
 * @param {import('./types').Answer} answer
 */
export const problemOf = ({ body }) => [body.code, body.error, body.detail].filter(Boolean).join(' · ');

/**
 * Percent-encodes a name as the value of a query parameter. A name that is not valid UTF-8 is encoded byte by byte, and
 * is followed by the parameter that makes the node accept it.
 * @param {import('./types').Name} name
 */
export const inPath = (name) => {
  if (typeof name === 'string') {
    return encodeURIComponent(name);
  }
  const bytes = atob('base64' in name ? name.base64 : name.data);
  return [...bytes].map((byte) => '%' + byte.charCodeAt(0).toString(16).padStart(2, '0')).join('') + '&encoding=binary';
};
