/** Checks the arguments of calls, because JavaScript callers have no compiler that does. */

export interface Abortable {
  /** When this is aborted, the call rejects with its reason. A write may still be executed. */
  signal?: AbortSignal;
}

/** Refuses options other than `signal` and those named, so that a misspelt `fence` or `ttl` is not ignored. */
export function checkOptions<T extends Abortable>(options: T, ...names: (keyof T)[]): void {
  if (typeof options !== 'object' || options === null || Array.isArray(options) || options instanceof AbortSignal) {
    throw new TypeError('the options must be a plain object');
  }
  for (const name of Object.keys(options)) {
    if (name === 'signal' || names.includes(name as keyof T)) continue;
    throw new TypeError(`unknown option '${name}': the options are ${[...names, 'signal'].join(', ')}`);
  }
  if (options.signal !== undefined && typeof options.signal?.throwIfAborted !== 'function') {
    throw new TypeError('signal must be an AbortSignal');
  }
}

export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== 'function') throw new TypeError(`${name} must be a function`);
}

export function checkArray(name: string, value: unknown): void {
  if (!Array.isArray(value)) throw new TypeError(`${name} must be an array`);
}

export function nonEmpty(name: string, value: unknown): string {
  if (typeof value !== 'string' || !value) throw new TypeError(`${name} must be a string that is not empty`);
  return value;
}

export function integer(name: string, value: unknown, least = 0, most = Number.MAX_SAFE_INTEGER): number {
  if (typeof value !== 'number') throw new TypeError(`${name} must be a number`);
  if (!Number.isInteger(value) || value < least || value > most) {
    throw new RangeError(`${name} must be an integer from ${least} to ${most}, not ${value}`);
  }
  return value;
}

/** Returns a duration, rounded up to whole milliseconds. */
export function duration(name: string, value: unknown, least?: number, most?: number): number {
  return integer(`${name} in milliseconds`, typeof value === 'number' ? Math.ceil(value) : value, least, most);
}
