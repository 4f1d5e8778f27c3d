/** Interprets what a handler has thrown, and records it as a reason followed by a stack trace in the format of V8. */
import { types } from 'node:util';

import { describe, lacksRoom } from './errors';
import { DeadLetter, Postpone, Retry } from './message';

const FRAME = '\n    at ';
const TEXT_LENGTH_MAX = 1024; // A long message must leave room for its causes.
const REASON_LENGTH_MAX = 2048; // The reason must leave room for the frames.
const DESCRIBED_MAX = 8;
const MEMBERS_MAX = 100_000;

export interface FailureText {
  reason: string;
  /** The stack trace has a line for each frame, innermost first. It may be empty, or cut short. */
  trace: string;
}

/** Why an attempt at a job has failed. */
export interface JobFailure {
  /** The name of the error's class, or '' if it is not known. */
  type: string;
  message: string;
  /** The whole reason, with the error's causes and its stack trace. */
  traceback: string;
}

/** Returns a property of an error. It is undefined if its getter throws, or if something else was thrown. */
function property(error: unknown, name: 'stack' | 'cause' | 'name'): unknown {
  try {
    return error instanceof Error || types.isNativeError(error) ? error[name] : undefined;
  } catch {
    return undefined;
  }
}

/** Returns up to `count` of the errors inside an AggregateError. */
function membersOf(error: unknown, count: number): unknown[] {
  try {
    const isAggregate = error instanceof AggregateError || property(error, 'name') === 'AggregateError';
    const errors: unknown = isAggregate && (error as AggregateError).errors;
    return Array.isArray(errors) ? errors.slice(0, count) : [];
  } catch {
    return [];
  }
}

/** Returns the errors in an AggregateError and in those inside it. Any other error is its own only leaf. */
export function leavesOf(error: unknown): unknown[] {
  const found = new Set([error]);
  const leaves = [];
  for (const each of found) {
    const members = membersOf(each, MEMBERS_MAX);
    if (members.length === 0) leaves.push(each);
    for (const member of members) found.add(member);
    if (found.size > MEMBERS_MAX) return [error];
  }
  return leaves.length > 0 ? leaves : [error];
}

/** Returns the most severe member of an AggregateError, or the error itself if that member is an ordinary one. */
export function decisive(error: unknown): unknown {
  const leaves = leavesOf(error);
  const longest = (kind: typeof Retry | typeof Postpone): unknown =>
    leaves.filter((leaf): leaf is Retry | Postpone => leaf instanceof kind).sort((a, b) => b.delay - a.delay)[0];
  const hasOrdinary = leaves.some((leaf) => !(leaf instanceof Retry || leaf instanceof Postpone || lacksRoom(leaf)));
  return leaves.find((leaf) => leaf instanceof DeadLetter) ??
    (hasOrdinary ? error : longest(Retry) ?? leaves.find(lacksRoom) ?? longest(Postpone));
}

/** Describes an error, the errors inside it, and their causes. */
function reasonOf(error: unknown): string {
  const seen = new Set<unknown>();
  const visit = (relation: string, each: unknown): string => {
    if (seen.has(each) || seen.size === DESCRIBED_MAX) return '';
    seen.add(each);
    // A message that quotes a stack trace would otherwise end the reason before the causes.
    const text = relation + parseFailure(describe(each)).reason.slice(0, TEXT_LENGTH_MAX);
    const members = membersOf(each, DESCRIBED_MAX).map((member) => visit('; including ', member));
    const cause = property(each, 'cause');
    return text + members.join('') + (cause === undefined || cause === null ? '' : visit('; caused by ', cause));
  };
  return visit('', error).slice(0, REASON_LENGTH_MAX);
}

/** Returns the frames of an error, without those of Node.js and those that led to the handler. */
function framesOf(error: unknown): string[] {
  const stack = property(error, 'stack');
  const frames = typeof stack === 'string' ? stack.split(FRAME).slice(1) : [];
  // File names cannot identify the library, because it may be bundled with the application.
  const end = frames.findIndex((frame) => /#(runHandler|checkClock) /.test(frame));
  return frames.slice(0, end < 0 ? undefined : end).filter((frame) => !frame.includes('node:internal/'));
}

/** Returns the text for anything that a handler can throw. */
export function formatFailure(error: unknown): string {
  return [reasonOf(error), ...framesOf(error)].join(FRAME);
}

export function parseFailure(text: string): FailureText {
  const end = text.indexOf(FRAME);
  return end < 0 ? { reason: text, trace: '' } : { reason: text.slice(0, end), trace: text.slice(end + 1) };
}

/** Reads the reason of a job's message, as Python does (docs/internals/libraries.md, "Failures"). */
export function jobFailureOf(traceback: string): JobFailure {
  const [first = ''] = parseFailure(traceback).reason.split(/; (?:caused by|while handling|including) /, 1);
  const [prefix = '', name = ''] = /^([\w$.<>]+): /.exec(first) ?? [];
  return { type: name.slice(name.lastIndexOf('.') + 1), message: first.slice(prefix.length), traceback };
}
