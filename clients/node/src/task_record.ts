/** Reads the keys in which release 0.10.0 stored the outcomes of jobs (docs/internals/libraries.md). */
import type { Cluster } from './cluster';
import { hashTag } from './commit';
import { hasCode } from './errors';
import type { JobStatus } from './job';
import { asList, asText } from './protocol';
import { request } from './request';

interface JobRecord extends Pick<JobStatus, 'task' | 'state' | 'attempts' | 'progress' | 'result'> {
  enqueued_at?: number;
  started_at?: number;
  finished_at?: number;
}

export const dateOf = (time: unknown): Date | undefined => (typeof time === 'number' ? new Date(time) : undefined);

/** Completes the status of a job for which the queue has no result. */
export async function withRecord(
  cluster: Cluster, topic: string, status: JobStatus, signal: AbortSignal | undefined,
): Promise<JobStatus> {
  const key = `${hashTag(topic) ? topic : `{${topic}}`}:task:${status.id.slice(topic.length + 1)}`;
  const command = ['MGET', key, `${key}:cancel`];
  const [text, cancelled] = await request(cluster, 'read', command, { signal }).then(asList, (error: unknown) => {
    if (hasCode(error, 'NOPERM')) return [];
    throw error;
  });
  const record = text ? cluster.json.read('record', asText(text)) as JobRecord : undefined;
  // A deleted topic may have left a record under the same ID.
  if (record?.state !== 'succeeded' || (status.enqueuedAt && status.enqueuedAt.getTime() !== record.enqueued_at)) {
    return cancelled && status.state === 'unknown' ? { ...status, state: 'cancelled' } : status;
  }
  const { task, state, attempts, progress, result } = record;
  return {
    ...status, task, state, attempts, progress, result, enqueuedAt: dateOf(record.enqueued_at),
    startedAt: dateOf(record.started_at), finishedAt: dateOf(record.finished_at),
  };
}
