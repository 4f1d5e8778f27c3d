/**
 * The process that owns a server of testing.ts and its directory. It removes both when its parent disconnects,
 * which also happens if the parent is killed. It does all the waiting, so fake timers cannot stall a start.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, open, readFile, rm } from 'node:fs/promises';
import { get } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

export interface StartRequest {
  /** An absolute path, or a name to look up on the PATH. */
  binary: string;
  settings: Record<string, string>;
}

export interface Listening {
  host: string;
  port: number;
  httpPort: number;
}

export type StartReply = Listening | { error: string };

const HOST = '127.0.0.1';
const START_TIMEOUT = 60_000;
const START_ATTEMPTS = 5;
const POLL_INTERVAL = 20;
const PROBE_TIMEOUT = 1000;
const LOG_CHARACTERS_SHOWN = 2000;

const stopping = new AbortController();
const stopped = once(stopping.signal, 'abort');

function reply(message: StartReply): void {
  process.send?.(message, () => undefined); // A failure means that the parent has gone, which 'disconnect' handles.
}

/** Chooses free ports. Those in the settings must be free too, or another server could answer the readiness probe. */
async function choosePorts(settings: Record<string, string>): Promise<Record<string, string>> {
  const listeners = Object.entries({ RESP_PORT: createServer(), NODE_PORT: createServer(), PEER_PORT: createServer() });
  const ports: Record<string, string> = {};
  try {
    for (const [name, listener] of listeners) {
      await once(listener.listen(Number(settings[name] ?? 0), HOST), 'listening');
      ports[name] = String((listener.address() as AddressInfo).port);
    }
    return ports;
  } finally {
    for (const [, listener] of listeners) listener.close();
  }
}

async function launch({ binary, settings }: StartRequest, folder: string): Promise<ChildProcess> {
  const variables = Object.entries({ NODE_HOST: HOST, DATA_DIR: join(folder, 'data'), ...settings });
  const env = Object.fromEntries(variables.map(([name, value]) => [`SYNAXIS_${name}`, value]));
  const log = await open(join(folder, 'log'), 'w');
  try {
    const server = spawn(binary, ['server'], {
      cwd: folder, env: { ...env, PATH: process.env.PATH }, stdio: ['ignore', log.fd, log.fd],
    });
    await once(server, 'spawn');
    return server;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const problem = code === 'ENOENT' ? 'was not found' : `cannot be run (${code})`;
    throw new Error(`the program '${binary}' ${problem}: install Synaxis, or set SYNAXIS_BINARY`, { cause: error });
  } finally {
    await log.close();
  }
}

function isRunning(server: ChildProcess): boolean {
  return server.exitCode === null && server.signalCode === null;
}

function failureOf(server: ChildProcess): string {
  if (isRunning(server)) return `not ready after ${START_TIMEOUT / 1000} s`;
  return server.signalCode ? `signal ${server.signalCode}` : `exit code ${server.exitCode}`;
}

function isReady(port: number): Promise<boolean> {
  return new Promise((settle) => {
    get({ host: HOST, port, path: '/readyz', agent: false, signal: AbortSignal.timeout(PROBE_TIMEOUT) })
      .on('response', (response) => settle(response.resume().statusCode === 200))
      .on('error', () => settle(false));
  });
}

async function becomesReady(server: ChildProcess, httpPort: number): Promise<boolean> {
  const deadline = performance.now() + START_TIMEOUT;
  while (isRunning(server) && performance.now() < deadline) {
    if (await isReady(httpPort)) return true;
    await sleep(POLL_INTERVAL, undefined, { signal: stopping.signal });
  }
  return false;
}

/** Runs one server until the supervisor is stopped. Nothing of it remains when this returns or throws. */
async function serve({ binary, settings }: StartRequest): Promise<void> {
  const ports = await choosePorts(settings);
  const folder = await mkdtemp(resolve(tmpdir(), 'synaxis-'));
  let server: ChildProcess | undefined;
  try {
    server = await launch({ binary, settings: { ...settings, ...ports } }, folder);
    if (!(await becomesReady(server, Number(ports.NODE_PORT)))) {
      const log = await readFile(join(folder, 'log'), 'utf8');
      throw new Error(`the server did not start (${failureOf(server)}):\n${log.slice(-LOG_CHARACTERS_SHOWN)}`);
    }
    reply({ host: HOST, port: Number(ports.RESP_PORT), httpPort: Number(ports.NODE_PORT) });
    await stopped;
  } finally {
    if (server && isRunning(server)) {
      server.kill('SIGKILL');
      await once(server, 'exit');
    }
    await rm(folder, { recursive: true, force: true });
  }
}

async function supervise(request: StartRequest, attempts: number): Promise<void> {
  try {
    await serve(request);
  } catch (error) {
    const { message } = error as Error;
    // Another process may have taken a port before the server could.
    if (attempts > 1 && message.includes('in use')) return supervise(request, attempts - 1);
    reply({ error: message });
  }
}

for (const event of ['disconnect', 'SIGHUP', 'SIGINT', 'SIGTERM']) process.on(event, () => stopping.abort());
if (process.connected) process.once('message', (request: StartRequest) => void supervise(request, START_ATTEMPTS));
