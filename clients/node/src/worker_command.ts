#!/usr/bin/env node
/** The command `synaxis-worker`, which loads a module and runs the jobs of its tasks. */
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';

import { describe } from './errors';
import { killSubprocesses, restartUnderShell, trackSubprocesses } from './subprocesses';
import { queueName } from './task_options';
import { Tasks } from './tasks';
import { at, DAY, now } from './time';

const USAGE = `Usage: synaxis-worker FILE[:EXPORT] [OPTION...]

Runs the jobs of the Tasks that FILE exports, on the cluster in $SYNAXIS_NODES unless FILE names one.
FILE is an ES module, CommonJS or TypeScript. TypeScript needs the package tsx, or Node.js 22.18.

  --queues A,B          the queues to serve (default: those of all tasks and schedules)
  --concurrency N       how many jobs of each queue may run at a time (default: 1)
  --grace SECONDS       how long jobs may finish after SIGINT, SIGTERM or SIGHUP (default: 25)
  --visibility SECONDS  how soon jobs run again if this process dies (default: the topic's visibility timeout)
  --until-empty         exit when no job is ready, running or waiting for a retry`;
const FLAGS = {
  queues: { type: 'string' }, concurrency: { type: 'string' }, grace: { type: 'string' },
  visibility: { type: 'string' }, 'until-empty': { type: 'boolean' }, help: { type: 'boolean', short: 'h' },
} as const;
const DECIMAL = /^\d+(\.\d+)?$/;
const REPEAT_TIME = 1000; // A launcher such as npx forwards the signal that this process has already received.
const FLUSH_TIME = 10_000;
const LINGER_TIME = 1000; // Writes that are under way at the end may take this long.
const HAND_BACK_TIME = 10_000;

class UsageError extends Error {}

const log = (text: string): void => console.error(`synaxis: ${text}`);

function numberOf(flag: string, text: string, pattern: RegExp, min = 0, max = Infinity): number {
  if (pattern.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
  throw new UsageError(`'${text}' is not a valid number for --${flag}${min ? `: use ${min} to ${max}` : ''}`);
}

function queueOf(name: string): string {
  try {
    return queueName('each name in --queues', name);
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

/** Makes the application's own tsx compile TypeScript, if it has one. */
async function registerTypeScript(path: string): Promise<void> {
  let loader: string;
  try {
    loader = createRequire(path).resolve('tsx');
  } catch {
    if ('typescript' in process.features && process.features.typescript) return;
    if (/--(import|loader|require)|-r /.test(`${process.execArgv.join(' ')} ${process.env.NODE_OPTIONS}`)) return;
    throw new UsageError('this Node.js cannot load TypeScript: run `npm install tsx`, or name the compiled file');
  }
  await import(pathToFileURL(loader).href);
}

async function load(target: string): Promise<Tasks> {
  const [, file = target, name] = /^(.+):([\w$]+)$/.exec(target) ?? [];
  const path = resolve(file);
  if (/\.[cm]?tsx?$/.test(path)) await registerTypeScript(path);
  const loaded = await import(pathToFileURL(path).href) as Record<string, unknown>;
  // The exports of CommonJS are the default, and contain the default export of a module that was compiled to it.
  const common = loaded.default as Record<string, unknown> | undefined;
  const all: Record<string, unknown> = { ...common, ...loaded, default: common?.default ?? common };
  const apps = new Set((name ? [all[name]] : Object.values(all)).filter((value) => value instanceof Tasks));
  const [app] = apps;
  if (!app) throw new UsageError(`${file} exports no Tasks${name ? ` as '${name}'` : ''}`);
  if (apps.size > 1) throw new UsageError(`${file} exports several Tasks: choose one, as in ${file}:app`);
  return app;
}

/** Returns a signal for the first request to stop, and one for the second or for the end of the grace period. */
function stopSignals(grace: number): { signal: AbortSignal; interrupt: AbortSignal } {
  const [stop, interrupt] = [new AbortController(), new AbortController()];
  let isRepeatNew = false;
  const giveUp = (): void => {
    if (interrupt.signal.aborted) return;
    log('returning the unfinished jobs to their queues');
    process.exitCode = 1;
    interrupt.abort();
    killSubprocesses();
    at(now() + HAND_BACK_TIME, () => process.exit());
  };
  const onSignal = (): void => {
    if (isRepeatNew) giveUp();
    if (stop.signal.aborted) return;
    log(`stopping; running jobs have ${grace / 1000} s to finish`);
    stop.abort();
    // The immediate runs after any signal that has arrived while a job was blocking the event loop.
    at(now() + REPEAT_TIME, () => setImmediate(() => (isRepeatNew = true)));
    at(now() + grace, giveUp);
  };
  process.on('SIGINT', onSignal).on('SIGTERM', onSignal).on('SIGHUP', onSignal);
  return { signal: stop.signal, interrupt: interrupt.signal };
}

async function main(): Promise<void> {
  const { values, positionals: [target, ...others] } = parseArgs({ options: FLAGS, allowPositionals: true });
  if (values.help) return console.log(USAGE);
  if (!target || others.length > 0) throw new UsageError(`give exactly one file\n\n${USAGE}`);
  const concurrency = numberOf('concurrency', values.concurrency ?? '1', /^[1-9]\d*$/);
  const grace = numberOf('grace', values.grace ?? '25', DECIMAL) * 1000;
  const visibility = values.visibility === undefined ? undefined
    : Math.round(numberOf('visibility', values.visibility, DECIMAL, 0.1, DAY / 1000) * 1000);
  const chosen = values.queues?.split(',').map((name) => queueOf(name.trim()));
  if (process.pid === 1) {
    restartUnderShell();
    log('as PID 1, this worker cannot collect zombies: use `docker run --init`, or Node.js 22.15 with /bin/sh');
  }
  const app = await load(target);
  const queues = chosen ?? app.queues;
  trackSubprocesses();
  process.on('exit', (code) => code !== 0 && killSubprocesses());
  const signals = stopSignals(grace);
  log(`serving ${queues.join(', ')} with a concurrency of ${concurrency}`);
  await app.work({ queues, concurrency, visibility, untilEmpty: values['until-empty'], ...signals });
}

/** Lets logs and spans flush, and ends the process although the application may have open connections of its own. */
async function exit(): Promise<void> {
  const deadline = setTimeout(() => process.exit(), FLUSH_TIME);
  const listeners = process.listeners('beforeExit');
  process.removeAllListeners('beforeExit');
  await Promise.all(listeners.map((listener) => Promise.resolve(Number(process.exitCode ?? 0)).then(listener)
    .catch((error: unknown) => log(`a listener of beforeExit failed: ${describe(error)}`))));
  await Promise.all([process.stdout, process.stderr].map((stream) => new Promise((done) => stream.write('', done))));
  deadline.unref();
  // Jobs that were returned to their queues must not run on.
  at(now() + (process.exitCode ? 0 : LINGER_TIME), () => process.exit());
}

void main().catch((error: unknown) => {
  const isUsage = error instanceof UsageError || /^ERR_PARSE_ARGS/.test(String((error as { code?: string })?.code));
  log(isUsage ? (error as Error).message : describe(error, { withStack: true }));
  process.exitCode = isUsage ? 2 : 1;
}).then(exit);
