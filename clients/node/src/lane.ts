/** Chooses the connection for a request, so that it shares one only with requests that the server can overlap. */
import { hasRedisKeys } from './connection';
import type { Argument } from './protocol';

/**
 * The connection that a request uses. Replies arrive in order, so only requests that never block may share one.
 *
 * - `shared`: one for reads of keys, publishes and locks.
 * - `second`: one for writes of keys and the application's own commands, so that reads do not wait for their flushes.
 * - `leases`, `locks`, `topics`: one each for CACHE.LEASE, for semaphores and queries of locks, and for queries of
 *   topics. The server pauses a connection that alternates between one of these kinds and any other.
 * - `messages`: the least busy of several, for commands that change messages by their IDs. Under PBFT or for a spread
 *   topic, the server runs these one at a time on each connection.
 * - `commits`: likewise, for handlers' commits. At a node that lacks SAFEMULTI, it means `exclusive`.
 * - `upkeep`: one for renewals, releases and acknowledgements, which must not queue behind those.
 * - `health`: one for health checks and the router's surveys.
 * - `exclusive`: a connection of its own for a short time, as for a transaction. Their number is limited.
 * - `waiting`: a connection of its own for a command that blocks.
 */
export type Lane =
  | 'shared' | 'second' | 'leases' | 'locks' | 'topics' | 'messages' | 'commits' | 'upkeep' | 'health' | 'exclusive'
  | 'waiting';

export const PIPELINED_LENGTH_MAX = 1 << 20; // A longer command would hold up those behind it.
const mayTieUp = (each: Argument): boolean => each.length <= 10 && /^(WAIT|BLOCK|CONNECTION)$/i.test(String(each));

/** Returns the lane for a command. It is `exclusive` unless the command is known to neither block nor leave state. */
export function laneFor(command: readonly Argument[]): Lane {
  const [name, length] = [String(command[0]), command.reduce((sum, each) => sum + each.length, 0)];
  if (length > PIPELINED_LENGTH_MAX || /^B.+(POP|MOVE)/.test(name) || command.some(mayTieUp)) return 'exclusive';
  if (/^QUEUE\.(DESCRIBE|STATE|LAG|INFO|GROUPS|SCAN|DLQ|PEEK)$/.test(name)) return 'topics';
  if (/^QUEUE\.(CANCEL|PROMOTE)$/.test(name)) return 'messages';
  if (/^QUEUE\.(REDRIVE|DISCARD)$/.test(name) && command.includes('ID')) return 'messages';
  if (/^LOCK\.(ACQUIRE|RELEASE|RENEW|CHECK|INFO|OBSERVE)$/.test(name)) return 'locks';
  const isListed = /^(PING|ECHO|TIME|PUBLISH|DELEX|EVAL(SHA)?(_RO)?|QUEUE\.PUBLISH(BATCH)?)$/.test(name);
  return isListed || hasRedisKeys(command) ? 'second' : 'exclusive';
}

const SHARED_COMMIT_LENGTH_MAX = 1 << 16;

/** Returns the lane for a commit. It is `exclusive` if the commit is large, or has a script or an unusual command. */
export function laneForCommit(commands: readonly Argument[][], settlement: readonly Argument[]): Lane {
  const length = [...commands, settlement].flat().reduce((sum, each) => sum + each.length, 0);
  const isQuick = (command: Argument[]): boolean =>
    !/^(EVAL|FCALL)/i.test(String(command[0])) && laneFor(command) === 'second';
  return length <= SHARED_COMMIT_LENGTH_MAX && commands.every(isQuick) ? 'commits' : 'exclusive';
}
