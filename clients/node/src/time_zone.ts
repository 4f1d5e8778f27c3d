/** Computes the UTC offsets that the schedule script needs (docs/internals/schedules.md). */
import { DAY } from './time';

const SPAN = 400 * DAY;

// Intl picks one meaning for each of these, such as Bangladesh for BST. They are not names in tzdata.
const AMBIGUOUS = /^(ACT|ART|AST|BST|CST|ECT|IST|MIT|NST|PST|SST)$/i;
// Intl reports these former names, which some systems install only with the package tzdata-legacy.
const CURRENT_NAMES: Partial<Record<string, string>> = {
  'Africa/Asmera': 'Africa/Asmara',
  'America/Buenos_Aires': 'America/Argentina/Buenos_Aires',
  'America/Catamarca': 'America/Argentina/Catamarca',
  'America/Coral_Harbour': 'America/Atikokan',
  'America/Cordoba': 'America/Argentina/Cordoba',
  'America/Godthab': 'America/Nuuk',
  'America/Indianapolis': 'America/Indiana/Indianapolis',
  'America/Jujuy': 'America/Argentina/Jujuy',
  'America/Louisville': 'America/Kentucky/Louisville',
  'America/Mendoza': 'America/Argentina/Mendoza',
  'Asia/Calcutta': 'Asia/Kolkata',
  'Asia/Katmandu': 'Asia/Kathmandu',
  'Asia/Rangoon': 'Asia/Yangon',
  'Asia/Saigon': 'Asia/Ho_Chi_Minh',
  'Atlantic/Faeroe': 'Atlantic/Faroe',
  'Europe/Kiev': 'Europe/Kyiv',
  'Pacific/Enderbury': 'Pacific/Kanton',
  'Pacific/Ponape': 'Pacific/Pohnpei',
  'Pacific/Truk': 'Pacific/Chuuk',
};

/** Returns the zone's name in tzdata, which the other clients read. Throws RangeError if it has none, or several. */
export function zoneName(name: string): string {
  const advice = 'use a name such as Europe/Berlin or UTC';
  if (AMBIGUOUS.test(name)) throw new RangeError(`'${name}' stands for several time zones: ${advice}`);
  const canonical = new Intl.DateTimeFormat('en-US', { timeZone: name }).resolvedOptions().timeZone;
  // Intl also accepts offsets and any letter case, which the other clients of a schedule would refuse.
  const hasWrongCase = canonical !== name && canonical.toLowerCase() === name.toLowerCase();
  if (!/^[A-Z]/.test(name) || hasWrongCase || canonical.startsWith('SystemV/')) {
    throw new RangeError(`unknown time zone '${name}': ${advice}`);
  }
  return CURRENT_NAMES[canonical] ?? canonical;
}

/** Returns a function that gives the zone's offset at a Unix time. A client of 0.8.0 may have stored any name. */
function loadZone(name: string): (time: number) => number {
  const format = new Intl.DateTimeFormat('en-US', { timeZone: name, timeZoneName: 'longOffset' });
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
