/** Converts values to and from JSON, so that each arrives equal or is refused with an error that names its place. */
import { checkFunction } from './arguments';
import { describe } from './errors';
import type { Value } from './protocol';

const EXPONENT_FROM = 1e21; // From here on, JSON.stringify() writes an exponent, which other languages read as a float.
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const TOO_LARGE = 'an integer beyond 2^53 - 1, which JavaScript would round: send it as a string';

/** These hooks carry other types in the arguments, results and progress of tasks, and in the JSON of queues. */
export interface JsonHooks {
  /** Receives each value that JSON cannot carry, and returns one that it can. To refuse it, throw or return nothing. */
  encode?: (value: unknown) => unknown;
  /** Receives each JSON object, innermost first, and returns it or its replacement. */
  decode?: (object: Record<string, unknown>) => unknown;
}

/** Test runners such as Jest have an Object.prototype of their own, so the prototype is recognised by its depth. */
const isPlain = (value: unknown): value is object =>
  typeof value === 'object' && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;

const mapMembers = (object: object, map: (member: unknown, key: string) => unknown): Record<string, unknown> =>
  Object.fromEntries(Object.entries(object).map(([key, member]) => [key, map(member, key)]));

/** The hook `decode` has failed with the error in `cause`. */
export class DecodeError extends TypeError {}

export class Json {
  constructor(private readonly hooks: JsonHooks) {
    for (const name of ['encode', 'decode'] as const) if (hooks[name] !== undefined) checkFunction(name, hooks[name]);
  }

  /** Returns the text of a value. Only a property may be undefined, unless `mayBeVoid` lets that become null. */
  write(name: string, value: unknown, mayBeVoid = false): string {
    const carry = (each: unknown, path: string, parents: unknown[], encode?: JsonHooks['encode']): unknown => {
      if (each === undefined && mayBeVoid) return null;
      if (each === null || typeof each === 'string' || typeof each === 'boolean') return each;
      const size = typeof each === 'number' ? Math.abs(each) : NaN;
      if (size <= Number.MAX_SAFE_INTEGER || (size >= EXPONENT_FROM && size < Infinity)) return each;
      if (parents.includes(each)) throw new TypeError(`${path} contains itself, which JSON cannot express`);
      const lineage = [...parents, each];
      const inner = (member: unknown, step: string): unknown => carry(member, path + step, lineage, this.hooks.encode);
      if (Array.isArray(each)) return Array.from(each, (element, i) => inner(element, `[${i}]`));
      if (isPlain(each)) return mapMembers(each, (item, key) => (item === undefined ? item : inner(item, `.${key}`)));
      let encoded: unknown;
      try {
        encoded = encode?.(each);
      } catch (cause) {
        throw new TypeError(`${path} cannot be encoded: ${describe(cause)}`, { cause });
      }
      if (encoded !== undefined && !Object.is(encoded, each)) return carry(encoded, path, lineage);
      if (size < Infinity) throw new RangeError(`${path} is ${TOO_LARGE}`);
      const kind = each === undefined || typeof each === 'number' ? `${each}` : `of type ${each.constructor?.name}`;
      throw new TypeError(`${path} is ${kind}, which JSON would not restore: ` +
        'use only strings, finite numbers, booleans, null, arrays and plain objects, or the option encode');
    };
    return JSON.stringify(carry(value, name, [], this.hooks.encode));
  }

  /** Returns the value of a text, or the part of it that `select` returns. Only malformed JSON is a SyntaxError. */
  read(name: string, text: string, select = (whole: unknown): unknown => whole): unknown {
    const { decode } = this.hooks;
    const value: unknown = JSON.parse(text);
    if (!/\d{16}/.test(text) && !decode) return select(value);
    const restore = (each: unknown, path: string): unknown => {
      if (each === Infinity) throw new RangeError(`${path} is ${TOO_LARGE}`);
      if (typeof each !== 'object' || each === null) return each;
      if (Array.isArray(each)) return each.map((element, i) => restore(element, `${path}[${i}]`));
      const object = mapMembers(each, (member, key) => restore(member, `${path}.${key}`));
      try {
        const decoded = decode ? decode(object) : object;
        if (decoded === undefined) throw new TypeError('decode must return the object or its replacement');
        return decoded;
      } catch (cause) {
        throw new DecodeError(`${path} cannot be decoded: ${describe(cause)}`, { cause });
      }
    };
    // Only the text tells a rounded integer from a float. Such an integer becomes Infinity, which restore() finds.
    const marked = text.replace(STRING_OR_NUMBER, (token) =>
      (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? '1e999' : token));
    return restore(select(marked === text ? value : JSON.parse(marked)), name);
  }

  /** Returns the text for `{ json: value }`, and any other payload as it is. */
  payload<T extends Value | undefined>(given: T): T | string {
    const isJson = given && isPlain(given) && Object.keys(given).join() === 'json';
    return isJson ? this.write('json', (given as { json: unknown }).json) : given;
  }
}
