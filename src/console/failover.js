/**
 * Finds a node to which the page can switch when the node in use fails (docs/internals/console.md, "Switching nodes").
 */
import { originInUse } from './request.js';

const PROBE_MS = 2000;

/**
 * The origin of each member's HTTP port, by name. It outlives the connection from which it was learned.
 * @type {Map<string, string>}
 */
let origins = new Map();

/**
 * The member that served the page, once the first cluster view has arrived.
 * @type {import('./types').Member | undefined}
 */
let home;

/**
 * Returns the origin at which the browser reaches a node. It uses this page's scheme, because either all nodes use TLS
 * or none does. Nodes on the machine that served the page are reached by the name in the address bar.
 * @param {import('./types').Member} node
 */
export function originOf({ name, host, http_port: port }) {
  if (name === home?.name) {
    return location.origin;
  }
  const literal = host.includes(':') ? `[${host}]` : host;
  return `${location.protocol}//${host === home?.host ? location.hostname : literal}:${port}`;
}

/** Returns the name of the node that served the page, or undefined if it is not known yet. */
export const homeName = () => home?.name;

/**
 * Records the members' addresses, and forgets those of removed members.
 * @param {import('./types').ClusterView} cluster
 */
export function rememberMembers({ nodes }) {
  home ??= nodes.find(({ self }) => self);
  // A node does not know the HTTP port of a member that it has not reached since it started.
  const found = nodes.map((node) => /** @type {[string, string]} */ ([node.name, node.http_port ? originOf(node) : (origins.get(node.name) ?? '')]));
  origins = new Map(found.filter(([, origin]) => origin));
}

/** Returns the name and origin of each member other than the one in use. */
export const otherNodes = () => [...origins].filter(([, origin]) => origin !== originInUse());

/**
 * Returns the status of a node's /readyz, or 0 if the node does not answer or does not accept this page's origin. The
 * request carries no password, so that the password only goes to a server that has recognized the page as a member's.
 * @param {string} origin
 */
async function readiness(origin) {
  try {
    return (await fetch(`${origin}/readyz`, { redirect: 'error', signal: AbortSignal.timeout(PROBE_MS) })).status;
  } catch {
    return 0;
  }
}

/**
 * Probes the candidates in parallel. Returns the first that is ready, and the first that answers at all.
 * @param {string[]} candidates origins, in order of preference
 * @returns {Promise<{ready?: string, answering?: string}>}
 */
export async function probeNodes(candidates) {
  const statuses = await Promise.all(candidates.map(readiness));
  return { ready: candidates[statuses.indexOf(200)], answering: candidates[statuses.indexOf(503)] };
}
