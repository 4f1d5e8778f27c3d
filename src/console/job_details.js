/** Reads and renders what QUEUE.DESCRIBE knows about a job: its times, progress, result and batch. */
import { h } from './dom.js';
import { count, dateTime, duration, levelBar, visibleLines } from './format.js';
import { prepare } from './message_peek.js';
import { fetchBody, ReadError } from './pager.js';
import { inPath } from './request.js';
import { withoutPrefix } from './topic_names.js';
import { bytesOf, valueCell, valueOf } from './values.js';

/** @typedef {import('./types').Name} Name */
/** @typedef {import('./values.js').Stored} Stored */

/**
 * @typedef {{deliveries: number, result_type: string | null, batch: Record<'size' | 'published' | 'ended' | 'failed', number> | null, body?: ReturnType<typeof prepare>}
 *   & Record<'published' | 'started' | 'ended', number | null> & Record<'reason' | 'result' | 'progress', Stored | null>} Job
 */

/**
 * Describes a message. It returns undefined for a stream's entry, and before the cluster is upgraded.
 * @type {(topic: Name, group: Name | undefined, id: Name, withBody: boolean) => Promise<Job | undefined>}
 */
export async function describe(topic, group, id, withBody) {
  const path = `/message?db=${withoutPrefix(topic).db}&payload=${withBody}&id=${inPath(id)}${group ? `&group=${inPath(group)}` : ''}`;
  try {
    const job = /** @type {Job & import('./message_peek.js').Message} */ (await fetchBody({ method: 'GET', path, exact: true }));
    return { ...job, result: job.result_type === 'json' ? JSON.stringify(job.result) : job.result, body: withBody && job.payload !== null ? prepare({ ...job, timestamp: Number(job.published) }) : undefined };
  } catch (error) {
    if (error instanceof ReadError && ['ERR', 'WRONGTYPE', 'NOPERM'].includes(error.code)) {
      return undefined;
    }
    throw error;
  }
}

/**
 * Renders why a message failed. The libraries put a stack trace after the error, and only that trace is collapsed.
 * @param {Stored | null | undefined} reason
 */
export function failure(reason) {
  // The reason may have been cut inside a character, which must not turn all of it into binary data.
  const [first, ...trace] = visibleLines(new TextDecoder().decode(bytesOf(reason || 'no reason was given'))).split('\n');
  const error = h('bdi', { class: 'name bad' }, first);
  return trace.length ? h('details', null, h('summary', null, error), h('pre', { class: 'value', tabindex: 0 }, trace.join('\n').replace(/^ {4}/gm, ''))) : error;
}

/**
 * Draws a progress such as {"done": 3, "total": 4} as a bar.
 * @param {string} text
 */
function progressBar(text) {
  try {
    const { done, total } = JSON.parse(text);
    return typeof done === 'number' && typeof total === 'number' && done >= 0 && done <= total && levelBar(done, total);
  } catch {
    return false; // A progress need not be JSON.
  }
}

/**
 * Returns the titles and contents of the rows that a job adds to its message.
 * @param {Job} job
 * @returns {[string, import('./types').Child][]}
 */
export function jobFacts({ started, ended, progress, result, result_type: type, batch }) {
  const problem = { invalid: 'Invalid result', error: 'Error after commit' }[String(type)];
  return [
    ['Batch', batch && [`${count(batch.ended)} of ${count(batch.size)} ended, ${count(batch.failed)} without success`, batch.published < batch.size && `, ${count(batch.size - batch.published)} not yet published`, levelBar(batch.ended, batch.size)]],
    ['Ended', ended && `${dateTime(ended)}${started ? `, ${duration(ended - started)} after its first start` : ''}`],
    ['Progress', progress !== null && [valueCell(valueOf(progress)), progressBar(valueOf(progress).text)]],
    [problem ?? 'Result', result !== null && (problem ? failure(result) : valueCell(valueOf(result)))],
  ];
}
