/** Implements Tasks.enqueueMany(), which stores many jobs in a few round trips, and may make them a batch. */
import { checkArray } from './arguments';
import type { Cluster } from './cluster';
import { describe, SynaxisError, UnknownOutcomeError } from './errors';
import type { Job } from './job';
import { type Argument, asList, encode, randomId, type Reply } from './protocol';
import { checkResults, idOf, publishCommand, split } from './publish';
import { exchange, request, transact } from './request';
import { type Application, type Outgoing, outgoing, type PreparedCall } from './task';

const BATCH_JOBS_MAX = 50_000; // The server must remember the IDEM of each, or a retry would store it again.
const PIPELINE_JOBS_MAX = 4000;
const PIPELINE_BYTES_MAX = 4 << 20;

/** Sends publishes together, and notes the IDs of those that are stored. Each has an IDEM, so all can be resent. */
function send(cluster: Cluster, part: Outgoing[], isAtomic: boolean): Promise<void> {
  const commands = part.map(({ call, payload, options }): Argument[] =>
    publishCommand(call.queue, payload, options, randomId()).map(encode));
  return exchange(cluster, 'idempotent', commands[0] ?? [], { lane: 'exclusive' }, async (link) => {
    const replies: Reply[] = isAtomic ? asList(await transact(link, commands)) : await link.send(commands);
    part.forEach(({ call, options }, i) => {
      if (!(replies[i] instanceof SynaxisError)) call.id = idOf(replies[i] ?? null, options);
    });
    checkResults(link, replies);
  });
}

async function store(cluster: Cluster, members: Outgoing[], last: Outgoing | undefined): Promise<void> {
  const sizeOf = ({ payload }: Outgoing): number => Buffer.byteLength(payload);
  // A batch is one transaction, so that this process's death cannot leave it incomplete.
  const parts = last ? [[last, ...members]] : split(members, sizeOf, PIPELINE_JOBS_MAX, PIPELINE_BYTES_MAX);
  try {
    for (const part of parts) await send(cluster, part, last !== undefined);
  } catch (error) {
    const stored = members.filter(({ call }) => call.id).length;
    const { id, queue = '' } = last?.call ?? {};
    if (!(error instanceof SynaxisError) || (stored === 0 && !id)) throw error;
    const fate = !id ? '' : await request(cluster, 'idempotent', ['QUEUE.CANCEL', queue, id], { outlivesClient: true })
      .then(() => ', and the last step is cancelled', (failure: unknown) =>
        `, and the last step ${id} must be cancelled, which has failed (${describe(failure)})`);
    throw new UnknownOutcomeError(`only ${stored} jobs are known to be stored${fate}: ${error.message}`, error.code);
  }
}

/** @internal */
export async function enqueueMany(
  app: Application, calls: readonly PreparedCall[], then: PreparedCall | undefined,
): Promise<Job[] & { last: Job | undefined }> {
  checkArray('calls', calls);
  const batch = then === undefined ? undefined : randomId() + randomId();
  if (batch && calls.length > BATCH_JOBS_MAX) {
    throw new RangeError(`a batch has at most ${BATCH_JOBS_MAX} jobs: give each job several items`);
  }
  const members = await Promise.all(Array.from(calls, (call) => outgoing(app, call, { batch })));
  const last = batch && then ? await outgoing(app, then, { after: { batch, count: calls.length } }) : undefined;
  if (last?.options.delay) throw new TypeError('the last step of a batch cannot have a delay');
  const all = last ? [...members, last] : members;
  if (app.captured) {
    for (const each of all) app.captured(each);
  } else {
    for (const queue of new Set(all.map(({ call }) => call.queue))) await app.queue(queue);
    await store(app.cluster(), members, last);
  }
  const jobOf = ({ call }: Outgoing): Job => app.enqueued(call.id ?? '');
  return Object.assign(members.map(jobOf), { last: last && jobOf(last) });
}
