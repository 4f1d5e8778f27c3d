/** Computes the UTC offsets that the schedule script needs (docs/internals/schedules.md). */
import { DAY } from './time';

const SPAN = 400 * DAY;

/** Returns a function that gives the zone's offset at a Unix time. Throws RangeError for an unknown zone. */
export function loadZone(name: string): (time: number) => number {
  const format = new Intl.DateTimeFormat('en-US', { timeZone: name, timeZoneName: 'longOffset' });
  const canonical = format.resolvedOptions().timeZone;
  // Intl also accepts offsets and any letter case, which the other clients of a schedule would refuse.
  if (!/^[A-Z]/.test(name) || (canonical !== name && canonical.toLowerCase() === name.toLowerCase())) {
    throw new RangeError(`unknown time zone '${name}': use a name such as Europe/Berlin or UTC`);
  }
  return (time) => {
    const [, sign = '+', hours = 0, minutes = 0] = /GMT(.)(\d+):(\d+)/.exec(format.format(time)) ?? [];
    return (sign === '+' ? 1 : -1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
  };
}

/** Returns the zone's offsets around a Unix time, alternating with the times at which they change. */
export function offsetsAround(name: string, time: number): number[] {
  const offsetAt = loadZone(name);
  const offsets = [offsetAt(time - SPAN)];
  for (let day = time - SPAN; day < time + SPAN; day += DAY) {
    let [before, after] = [day, day + DAY];
    if (offsetAt(after) === offsets.at(-1)) continue;
    while (after - before > 1) {
      const middle = Math.floor((before + after) / 2);
      if (offsetAt(middle) === offsets.at(-1)) before = middle;
      else after = middle;
    }
    offsets.push(after, offsetAt(after));
  }
  return offsets;
}
