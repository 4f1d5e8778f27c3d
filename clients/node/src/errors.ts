/** The library's errors. A wrong argument is a TypeError or a RangeError instead, and nothing is sent. */
import { inspect } from 'node:util';

/** The base of all failures. `code` is the server's error code, such as 'DEADLOCK', or '' if there is none. */
export class SynaxisError extends Error {
  constructor(message: string, readonly code = '') {
    super(message);
    this.name = new.target.name;
  }
}

/** The lock was not granted within the wait. */
export class LockedError extends SynaxisError {}

/** The lock may have another holder. A fenced write was not done. */
export class LockLostError extends SynaxisError {}

/** No node could serve the request in time. It was not executed. */
export class UnavailableError extends SynaxisError {}

/** The request may have been executed, or may still be. */
export class UnknownOutcomeError extends SynaxisError {}

/** The password, the user's permissions or a certificate were refused. */
export class DeniedError extends SynaxisError {}

/** The server replied with another error, which `code` names. */
export class RefusedError extends SynaxisError {}

/** The client is closed. */
export class StoppedError extends SynaxisError {}

/** The connection has failed, or was abandoned. It says nothing about a command that was already sent. */
export class LinkError extends UnavailableError {}

/** The client or the node does not accept the other's TLS settings. */
export class TlsError extends LinkError {}

/** This process has no file descriptor left for a connection, which is not the node's fault. */
export class DescriptorError extends UnavailableError {}

const CLASS_OF_CODE = new Map([
  ['LOCKED', LockedError], ['TIMEOUT', LockedError],
  ['STALE', LockLostError], ['FENCED', LockLostError],
  ['LOADING', UnavailableError], ['NOQUORUM', UnavailableError], ['BUSY', UnavailableError],
  ['NOREPLICAS', UnavailableError],
  ['SEALED', UnavailableError],
  ['UNCERTAIN', UnknownOutcomeError],
  ['NOAUTH', DeniedError], ['WRONGPASS', DeniedError], ['NOPERM', DeniedError],
]);

// EXEC wraps its refusal like this.
const ABORTED_FOR_ROOM = /EXECABORT Transaction discarded because of: OOM /;
// No waiting can cure a refusal that says this.
const OVERSIZED = 'is larger than that whole limit';
// Release 0.10.0 does not know these names, and a later one refuses them until the cluster version is raised.
const NO_OUTCOMES = /^(ERR.* unknown (command|option) '|LOADING .*)(OUTCOME|QUEUE\.WAIT|QUEUE\.DESCRIBE)\b/i;

/** Returns the error for the text of an error reply. */
export function errorFromReply(text: string): SynaxisError {
  const [code = ''] = text.split(' ', 1);
  const Class = text.startsWith('ERR max number of clients') ? UnavailableError : CLASS_OF_CODE.get(code);
  return new (Class ?? RefusedError)(text, code);
}

/** Returns true if the failure can pass without any change to the request. */
export function isTransient(error: unknown): boolean {
  return error instanceof UnavailableError || error instanceof UnknownOutcomeError;
}

export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof SynaxisError && codes.includes(error.code);
}

/** Returns true if the server has replied with one of these errors, and no earlier attempt may have been executed. */
export function isRefusal(error: unknown, ...codes: string[]): boolean {
  return error instanceof RefusedError && codes.includes(error.code);
}

/** Returns true if the server refuses a request until its database has more memory or disk space. */
export function lacksRoom(error: unknown): boolean {
  if (!(error instanceof SynaxisError) || error.message.includes(OVERSIZED)) return false;
  return hasCode(error, 'OOM', 'FULL') || (hasCode(error, 'EXECABORT') && ABORTED_FOR_ROOM.test(describe(error)));
}

/** Returns true if the cluster is too old to keep outcomes. */
export function lacksOutcomes(error: unknown): boolean {
  return error instanceof SynaxisError && NO_OUTCOMES.test(error.message);
}

/** Returns a text for anything that can be thrown. */
export function describe(error: unknown, { withStack = false } = {}): string {
  try {
    return error instanceof Error && !withStack ? `${error.name}: ${error.message}` : inspect(error);
  } catch {
    return 'an error that cannot be printed';
  }
}

/** Escapes control characters, so that a job's data cannot forge a line of the log. Stack frames keep their lines. */
export const printable = (text: string): string =>
  text.replace(/(?!\n {4}at )[\p{Cc}\u2028\u2029]/gu, (character) =>
    (character === '\n' ? '\\n' : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`));

/** Handles the rejection of a promise whose failure does not matter, or is reported elsewhere. */
export const ignore = (): undefined => undefined;
