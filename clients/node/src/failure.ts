/** The text that records a handler's failure: a reason, and then a stack trace in the format of V8. */
import { describe } from './errors';

const FRAME = '\n    at ';
const REASON_LENGTH_MAX = 1024; // A long message must leave room for the frames.

export interface FailureText {
  reason: string;
  /** The stack trace has a line for each frame, innermost first. It may be empty, or cut short. */
  trace: string;
}

/** Returns the frames of an error, without those of Node.js and those that led to the handler. */
function framesOf(error: unknown): string[] {
  try {
    const frames = error instanceof Error ? String(error.stack).split(FRAME).slice(1) : [];
    // File names cannot identify the library, because it may be bundled with the application.
    const end = frames.findIndex((frame) => /#(runHandler|checkLimit) /.test(frame));
    return frames.slice(0, end < 0 ? undefined : end).filter((frame) => !frame.includes('node:internal/'));
  } catch {
    return [];
  }
}

/** Returns the text for anything that a handler can throw. */
export function formatFailure(error: unknown): string {
  return [describe(error).slice(0, REASON_LENGTH_MAX), ...framesOf(error)].join(FRAME);
}

export function parseFailure(text: string): FailureText {
  const end = text.indexOf(FRAME);
  return end < 0 ? { reason: text, trace: '' } : { reason: text.slice(0, end), trace: text.slice(end + 1) };
}
