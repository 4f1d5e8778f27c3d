/** Lists a topic's schedules, from the only message of their store (docs/internals/schedules.md). */
import { h } from './dom.js';
import { views } from './event_stream.js';
import { dateTime, duration, exactDuration, nameOf } from './format.js';
import { emptyNote, Pager, ReadError, table } from './pager.js';
import { readTopic, scheduleStore } from './topic_names.js';
import { bytesOf, valueCell, valueOf } from './values.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {{name: Name, every_ms: number, cron: string, tz: string, payload: string, last_ms?: number, next_ms?: number, skip_overlap?: boolean, lateMs: number}} Schedule */

const OVERDUE_MS = 60000; // The command line uses the same margin.
const REFRESH_MS = 10000;

/** @type {Pager<Name, Schedule[]>} */
export const schedules = new Pager('schedules', async (store) => {
  const { messages } = await readTopic('/peek', store).catch((error) => (error instanceof ReadError && error.code === 'NOTOPIC' ? { messages: [] } : Promise.reject(error)));
  const fields = /** @type {{payload: import('./values.js').Stored[]}[]} */ (messages)[0]?.payload ?? [];
  const now = views.metrics?.nodes[0]?.at_ms ?? Date.now(); // The browser's clock may be wrong.
  const content = [];
  for (let at = 2; at < fields.length; at += 2) {
    const stored = JSON.parse(new TextDecoder().decode(bytesOf(fields[at + 1])));
    content.push({ ...stored, payload: String(stored.payload), name: fields[at], lateMs: now - (stored.next_ms ?? now) });
  }
  return { content: content.sort((a, b) => Number(b.lateMs > OVERDUE_MS) - Number(a.lateMs > OVERDUE_MS)), next: null };
});

/** @param {Schedule} schedule */
const cells = ({ name, every_ms: every, cron, tz, payload, last_ms: last, next_ms: next, skip_overlap: skips, lateMs }) => [
  nameOf(name),
  [every ? `every ${exactDuration(every)}` : [h('code', null, cron), ` ${tz}`], skips && [' ', h('span', { class: 'tag' }, 'skips overlaps')]],
  last ? dateTime(last) : 'never',
  next ? [dateTime(next), lateMs > OVERDUE_MS && [' ', h('span', { class: 'tag bad' }, `overdue by ${duration(lateMs)}`)]] : h('span', { class: 'tag warn' }, 'not started'),
  valueCell(valueOf(payload)),
];

/**
 * Renders the schedules, with the overdue ones first.
 * @param {Name} topic
 */
export function scheduleList(topic) {
  if (schedules.positions.length === 0) {
    schedules.start(scheduleStore(topic));
  }
  schedules.keepFresh(REFRESH_MS);
  return schedules.body('the schedules', (rows) => [
    rows.length ? table('Schedules', ['Name', 'Rule', 'Last', 'Next', 'Payload'], rows.map(cells)) : emptyNote('This topic has no schedules.'),
    rows[0]?.lateMs > OVERDUE_MS && h('p', { class: 'hint' }, 'A schedule is overdue if no process runs it, or its messages are refused.'),
  ]);
}
