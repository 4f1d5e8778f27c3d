/** Turns a handler's result into options of QUEUE.ACK. docs/internals/libraries.md describes the format. */
import { Blob } from 'node:buffer';
import { types } from 'node:util';

import { describe } from './errors';
import { type Argument, encode, isBytes } from './protocol';

const RESULT_BYTES_MAX = 1 << 20;

/** Returns the options of QUEUE.ACK that store a result which is not plain bytes. */
export const typedResult = (type: 'json' | 'invalid' | 'error', text: string): Argument[] =>
  ['RESULT', text, 'TYPE', type];

/** Returns true if JSON would drop an object's contents, because they are not in its own properties. */
function isEmptiedByJson(value: object): boolean {
  if (types.isMap(value) || types.isSet(value)) return value.size > 0;
  if (value instanceof Blob) return true;
  if (Array.isArray(value) || types.isTypedArray(value) || types.isBoxedPrimitive(value)) return false;
  if (Object.keys(value).length > 0) return false;
  if (Object.prototype.toString.call(value) !== '[object Object]') return true;
  // The getters of a class show that it has hidden contents. That of Object.prototype does not.
  const members = Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(value) ?? {}));
  return members.some(([name, member]) => name !== '__proto__' && member.get !== undefined);
}

/** This replacer for JSON.stringify() sees each value after its toJSON(), so a Date or a Buffer passes. */
function refuseEmptied(key: string, value: unknown): unknown {
  // An error's name and message are not enumerable. Results such as those of Promise.allSettled() contain errors.
  if (types.isNativeError(value) || value instanceof Error) {
    return { ...value, name: value.name, message: value.message };
  }
  if (typeof value !== 'object' || value === null || !isEmptiedByJson(value)) return value;
  const kind = (value as { constructor?: { name: string } }).constructor?.name || 'object';
  throw new TypeError(`JSON would drop the contents of ${key ? `the ${kind} in '${key}'` : `this ${kind}`}`);
}

function checkSize(bytes: number): void {
  if (bytes > RESULT_BYTES_MAX) throw new RangeError(`a result has at most ${RESULT_BYTES_MAX} bytes`);
}

/** Returns the JSON text of a handler's result, or throws if it has none or is too large. */
export function resultAsJson(result: unknown, replacer?: typeof refuseEmptied): string {
  const text = JSON.stringify(result ?? null, replacer) as string | undefined;
  if (text === undefined) throw new TypeError(`this ${typeof result} has no JSON form`);
  checkSize(Buffer.byteLength(text));
  return text;
}

/** Returns the options of QUEUE.ACK that store a handler's result, or the reason why that is impossible. */
export async function resultOptions(result: unknown): Promise<Argument[]> {
  try {
    if (result instanceof Blob) {
      checkSize(result.size);
      return ['RESULT', encode(await result.arrayBuffer())];
    }
    if (!isBytes(result)) return typedResult('json', resultAsJson(result, refuseEmptied));
    checkSize(result.byteLength);
    return ['RESULT', encode(result)];
  } catch (error) {
    return typedResult('invalid', describe(error));
  }
}
