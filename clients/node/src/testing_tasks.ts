/** Runs and captures tasks in an application's tests, without a server. */
import { checkOptions } from './arguments';
import { outcomeAsJson } from './result';
import {
  around, definitionNamed, type NoInference, type Outgoing, outgoing, PreparedCall, type RunningJob, Task,
} from './task';
import { argumentsOf } from './task_options';
import type { Tasks } from './tasks';

/** The situation in which a job runs. */
export interface Situation extends Partial<Pick<RunningJob, 'attempt' | 'batch' | 'stopping' | 'signal'>> {
  /** The job appends its reports, and lastProgress() returns the last. One list thus carries it to its next run. */
  progress?: unknown[];
}

export interface TaskRun<R> {
  result: R;
  progress: unknown[];
  chained: PreparedCall[];
}

/** Returns a call as a worker would receive it. */
function received({ prepared, call, options: { after } }: Outgoing): PreparedCall {
  const { app, task, payload, settings } = prepared;
  const copy = new PreparedCall(app, task, argumentsOf(app.json(), payload), payload, settings, call.headers);
  copy.batch = after && { size: after.count, failed: 0 };
  return copy;
}

/** Runs one attempt inside the hooks, with all values passed through JSON. It rejects with the task's error. */
export function runTask<A extends unknown[], R>(task: Task<A, R>, ...args: NoInference<A>): Promise<TaskRun<R>>;
export function runTask<R>(call: PreparedCall<R>, situation?: Situation): Promise<TaskRun<R>>;
export async function runTask(given: Task<unknown[]> | PreparedCall, ...rest: unknown[]): Promise<TaskRun<unknown>> {
  const [call, situation = {}] = given instanceof Task ? [given.prepare(...rest)] : [given, rest[0] as Situation];
  if (!(call instanceof PreparedCall)) throw new TypeError('runTask() takes a task or a prepared call');
  checkOptions(situation, 'attempt', 'batch', 'stopping', 'progress');
  const { attempt = 1, batch = call.batch, progress = [], signal = new AbortController().signal } = situation;
  const { app, queue, headers } = call;
  const { name: task, handler, settings } = definitionNamed(app, call.task);
  const json = app.json();
  const copy = (name: string, value: unknown): unknown => json.read(name, outcomeAsJson(json, name, value));
  const chaining: Promise<Outgoing>[] = [];
  const args = argumentsOf(json, call.payload);
  const job: RunningJob = {
    id: `${queue}:0:0`, task, queue, args, headers, attempt, batch, signal,
    get lost() { return signal.aborted; },
    get stopping() { return situation.stopping ?? false; },
    progress: (value) => Promise.resolve(void progress.push(copy('progress', value))),
    lastProgress: <P>() => Promise.resolve(progress.at(-1) as P | undefined),
    chain: (next, ...nextArgs) => void chaining.push(outgoing(app, next.prepare(...nextArgs))),
  };
  const result = await around(app.runHooks, job, () => handler.apply(job, args));
  const chained = (await Promise.all(chaining)).map(received);
  return { result: settings.resultTtl === 0 ? undefined : copy('result', result), progress, chained };
}

/** Returns the calls that are enqueued while `action` runs. None is sent, so their jobs have no status. */
export async function captured(tasks: Tasks, action: () => unknown): Promise<PreparedCall[]> {
  const [app, calls] = [tasks.application, [] as PreparedCall[]];
  const outer = app.captured;
  app.captured = (each) => (each.call.id = `${each.call.queue}:0:${calls.push(received(each)) - 1}`);
  try {
    await action();
  } finally {
    app.captured = outer;
  }
  return calls;
}
