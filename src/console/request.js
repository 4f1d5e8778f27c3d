/** Sends HTTP requests to the node that served the page. */

/**
 * Sends a request and parses its JSON response. It never rejects: a network or parse error gives status 0.
 * @param {import('./types').Request} request
 * @returns {Promise<import('./types').Answer>}
 */
export async function send({ method, path, body }) {
  try {
    const answer = await fetch(path, { method, headers: body && { 'Content-Type': 'application/json' }, body: body && JSON.stringify(body) });
    const text = await answer.text();
    return { ok: answer.ok, status: answer.status, body: text ? JSON.parse(text) : {} };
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
 * Percent-encodes a name for a URL path or query. A name that is not valid UTF-8 is encoded byte by byte.
 * @param {import('./types').Name} name
 */
export const inPath = (name) => {
  if (typeof name === 'string') {
    return encodeURIComponent(name);
  }
  const bytes = atob('base64' in name ? name.base64 : name.data);
  return [...bytes].map((byte) => '%' + byte.charCodeAt(0).toString(16).padStart(2, '0')).join('');
};
