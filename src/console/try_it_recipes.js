/**
 * Defines the operations of the try-it box, each as an HTTP request (for the page and curl) and a redis-cli command.
 */
import { inPath } from './request.js';

/** @typedef {Record<string, string>} Values */

/**
 * @typedef {object} Recipe
 * @property {string} title
 * @property {string} text a description of the effect
 * @property {[string, string, string, string[]?][]} fields name, label, initial value, choices
 * @property {(values: Values) => import('./types').Request} request
 * @property {(values: Values) => string[]} redis
 */

/** @param {string} seconds */
const ms = (seconds) => String(Math.round(Number(seconds) * 1000));

/**
 * Removes empty fields from a request body.
 * @param {Record<string, unknown>} body
 */
const filled = (body) => Object.fromEntries(Object.entries(body).filter(([, value]) => value !== '' && value !== undefined));

/** @type {Record<string, Recipe>} */
export const recipes = {
  lock: {
    title: 'Acquire a lock',
    text: 'It is held until it is released or its TTL expires.',
    fields: [['resource', 'Lock', 'report'], ['owner', 'Owner', 'alice'], ['mode', 'Mode', 'exclusive', ['exclusive', 'shared']], ['ttl', 'TTL (seconds)', '60'], ['wait', 'Wait (seconds)', '0']],
    request: ({ resource, owner, mode, ttl, wait }) => ({ method: 'POST', path: '/lock/acquire', body: { resource_id: resource, lock_type: mode, client_id: owner, ttl: Number(ttl), timeout: Number(wait) } }),
    redis: ({ resource, owner, mode, ttl, wait }) => ['LOCK.ACQUIRE', resource, mode.toUpperCase(), 'OWNER', owner, 'TTL', ms(ttl), 'WAIT', ms(wait)],
  },
  release: {
    title: 'Release a lock',
    text: 'Identify it by its fencing token. The next waiter acquires it immediately.',
    fields: [['resource', 'Lock', 'report'], ['token', 'Token', '']],
    request: ({ resource, token }) => ({ method: 'POST', path: '/lock/release', body: { resource_id: resource, fencing_token: token } }),
    redis: ({ resource, token }) => ['LOCK.RELEASE', resource, token],
  },
  publish: {
    title: 'Publish a message',
    text: 'Messages with the same key stay in order.',
    fields: [['topic', 'Topic', 'mail'], ['payload', 'Message', 'to berlin'], ['key', 'Key', 'ann']],
    request: ({ topic, payload, key }) => ({ method: 'POST', path: '/publish', body: filled({ topic, payload, key }) }),
    redis: ({ topic, payload, key }) => ['QUEUE.PUBLISH', topic, payload, ...(key ? ['KEY', key] : [])],
  },
  consume: {
    title: 'Consume a message',
    text: 'It is redelivered after 30 s unless it is acknowledged.',
    fields: [['topic', 'Topic', 'mail'], ['group', 'Consumer group', 'senders'], ['consumer', 'Consumer', 's1']],
    request: ({ topic, group, consumer }) => ({ method: 'POST', path: '/consume', body: { topic, consumer_group: group, consumer_id: consumer, shared: true, timeout: 2 } }),
    redis: ({ topic, group, consumer }) => ['QUEUE.CONSUME', topic, 'GROUP', group, 'CONSUMER', consumer, 'BLOCK', '2000', 'SHARED'],
  },
  ack: {
    title: 'Acknowledge a message',
    text: 'Identify it by the receipt of its delivery. The consumer group will not receive it again.',
    fields: [['topic', 'Topic', 'mail'], ['group', 'Consumer group', 'senders'], ['receipt', 'Receipt', '']],
    request: ({ topic, group, receipt }) => ({ method: 'POST', path: '/ack', body: { topic, consumer_group: group, receipt } }),
    redis: ({ topic, group, receipt }) => ['QUEUE.ACK', topic, 'GROUP', group, receipt],
  },
  set: {
    title: 'Set a key',
    text: 'Once it is acknowledged, no node serves the old value.',
    fields: [['key', 'Key', 'price'], ['value', 'Value', '10'], ['ttl', 'TTL (seconds)', '']],
    request: ({ key, value, ttl }) => ({ method: 'POST', path: '/cache', body: filled({ key, value, ttl: ttl && Number(ttl) }) }),
    redis: ({ key, value, ttl }) => ['SET', key, value, ...(ttl ? ['PX', ms(ttl)] : [])],
  },
  get: {
    title: 'Get a key',
    text: 'The node caches a copy, and serves later reads from it.',
    fields: [['key', 'Key', 'price']],
    request: ({ key }) => ({ method: 'GET', path: `/cache?key=${inPath(key)}` }),
    redis: ({ key }) => ['GET', key],
  },
  invalidate: {
    title: 'Invalidate cached copies',
    text: 'Every node drops its copy of the key. The stored value remains.',
    fields: [['key', 'Key', 'price']],
    request: ({ key }) => ({ method: 'POST', path: '/cache/invalidate', body: { key } }),
    redis: ({ key }) => ['CACHE.INVALIDATE', key],
  },
};

/**
 * Quotes an argument for a POSIX shell, unless it is safe without quotes.
 * @param {string} word
 */
export const quote = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replace(/'/g, `'\\''`)}'`);

/**
 * Returns the curl command line that sends the request to `origin`.
 * @param {string} program curl with its options
 * @param {import('./types').Request} request
 * @param {string} origin
 */
export const curl = (program, { method, path, body }, origin) =>
  [program, ...(method === 'DELETE' ? ['-X DELETE'] : []), quote(origin + path), ...(body ? ['-d', quote(JSON.stringify(body))] : [])].join(' ');
