/** Lets the worker command kill the subprocesses of the jobs that it gives up, and collect orphans as PID 1. */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { existsSync, readdirSync, readFileSync } from 'node:fs';

// A shell collects every child while it waits. A signal ends its wait, which it then repeats.
const INIT_SCRIPT = `trap 'again=1; kill -TERM $child' TERM INT HUP; "$@" & child=$!
while again=; wait $child; status=$?; [ "$again" ]; do :; done; exit $status`;

const currentOwner = new AsyncLocalStorage<object>();
const owners = new Map<ChildProcess, object | undefined>();
let isTracking = false;

/** Notes every subprocess that is started from now on. */
export function trackSubprocesses(): void {
  isTracking = true;
  subscribe('child_process', (message) => {
    const { process: child } = message as { process: ChildProcess };
    owners.set(child, currentOwner.getStore());
    for (const event of ['exit', 'close']) child.once(event, () => owners.delete(child));
  });
}

/** Runs an action whose subprocesses belong to `owner`. */
export const owning = <T>(owner: object, action: () => T): T =>
  (isTracking ? currentOwner.run(owner, action) : action());

/** Returns the children of a process, or none if it has ended or the system has no /proc. */
function childrenOf(pid: number): number[] {
  try {
    const lists = readdirSync(`/proc/${pid}/task`).map((task) => readFileSync(`/proc/${pid}/task/${task}/children`));
    return (lists.join(' ').match(/\d+/g) ?? []).map(Number);
  } catch {
    return [];
  }
}

function killTree(pid: number): void {
  try {
    if (process.platform === 'linux') process.kill(pid, 'SIGSTOP'); // It must not start further children meanwhile.
    childrenOf(pid).forEach(killTree);
    process.kill(pid, 'SIGKILL');
  } catch {
    // The process has ended, or belongs to another user.
  }
}

/** Kills the subprocesses of an owner, or all of them, with their descendants. */
export function killSubprocesses(owner?: object): void {
  for (const [{ pid }, its] of owners) if (pid && (!owner || its === owner)) killTree(pid);
}

/** Node.js cannot collect orphans, so a shell takes its place and runs it again. This returns if it cannot. */
export function restartUnderShell(): void {
  const { execve } = process as { execve?: (file: string, args: string[], env: NodeJS.ProcessEnv) => never };
  const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  if (existsSync('/bin/sh')) execve?.('/bin/sh', ['sh', '-c', INIT_SCRIPT, 'sh', ...command], process.env);
}
