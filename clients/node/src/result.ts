/** Turns a handler's result into options of QUEUE.ACK. docs/internals/libraries.md describes the format. */
import { Blob } from 'node:buffer';

import { describe } from './errors';
import type { Json } from './json';
import { type Argument, encode, isBytes } from './protocol';

const RESULT_BYTES_MAX = 1 << 20;

/** Returns the options of QUEUE.ACK that store a result which is not plain bytes. */
export const typedResult = (type: 'json' | 'invalid' | 'error', text: string): Argument[] =>
  ['RESULT', text, 'TYPE', type];

function checkSize(bytes: number): void {
  if (bytes > RESULT_BYTES_MAX) throw new RangeError(`a result has at most ${RESULT_BYTES_MAX} bytes`);
}

/** Returns a result or a progress report as JSON. Undefined becomes null, so a handler may return Promise.all(). */
export function outcomeAsJson(json: Json, name: string, value: unknown): string {
  const text = json.write(name, value, true);
  checkSize(Buffer.byteLength(text));
  return text;
}

/** Returns the options of QUEUE.ACK that store a handler's result, or the reason why that is impossible. */
export async function resultOptions(json: Json, result: unknown): Promise<Argument[]> {
  try {
    if (result instanceof Blob) {
      checkSize(result.size);
      return ['RESULT', encode(await result.arrayBuffer())];
    }
    if (!isBytes(result)) return typedResult('json', outcomeAsJson(json, 'result', result));
    checkSize(result.byteLength);
    return ['RESULT', encode(result)];
  } catch (error) {
    return typedResult('invalid', describe(error));
  }
}
