/** Helps an application's tests: it starts a server, or runs tasks without one. This module is `synaxis/testing`. */
import { fork } from 'node:child_process';
import { basename, join, resolve } from 'node:path';

import { type Abortable, checkOptions, nonEmpty } from './arguments';
import { type Client, connect, type ConnectOptions, testServers } from './client';
import { StoppedError } from './errors';
import type { Listening, StartReply, StartRequest } from './testing_supervisor';

export { captured, runTask, type Situation, type TaskRun } from './testing_tasks';

export interface ServerOptions extends Abortable {
  /** The default is $SYNAXIS_BINARY, or else the program `synaxis` on the PATH. */
  binary?: string;
  /** The server's settings, such as `{ CACHE_MEMORY: '16mb' }`. Settings in the environment are ignored. */
  settings?: Readonly<Record<string, string | number>>;
}

/** One node on free loopback ports, with a temporary data directory. It does not keep the process alive. */
export class Server {
  /** The address for a Redis driver, or for connect(), which then ignores the environment's login and TLS settings. */
  readonly url: string;
  readonly port: number;
  /** The address of the HTTP API and the console. */
  readonly httpUrl: string;
  readonly httpPort: number;
  readonly #stop: () => Promise<void>;
  readonly #clients: Promise<Client>[] = [];
  #closed = false;

  /** @internal */
  constructor({ host, port, httpPort }: Listening, password: string | undefined, stop: () => Promise<void>) {
    this.url = `redis://${host}:${port}`;
    this.port = port;
    this.httpUrl = `http://${host}:${httpPort}`;
    this.httpPort = httpPort;
    testServers.set(this.url, { SYNAXIS_PASSWORD: password });
    this.#stop = stop;
  }

  /** Returns a client that is closed with the server. */
  async connect(options: ConnectOptions = {}): Promise<Client> {
    if (this.#closed) throw new StoppedError('the server is closed');
    const client = connect(this.url, options);
    this.#clients.push(client);
    return client;
  }

  /** Ends the server and deletes its data. That also happens when this process exits or is killed. */
  async close(): Promise<void> {
    if (!this.#closed) testServers.delete(this.url);
    this.#closed = true;
    await Promise.allSettled(this.#clients.splice(0).map(async (client) => (await client).close()));
    await this.#stop();
  }
}

function startRequest(options: ServerOptions): StartRequest {
  checkOptions(options, 'binary', 'settings');
  const binary = nonEmpty('binary', options.binary ?? (process.env.SYNAXIS_BINARY || 'synaxis'));
  const { settings = {} } = options;
  if (typeof settings !== 'object' || Array.isArray(settings)) throw new TypeError('settings must be a plain object');
  return {
    binary: basename(binary) === binary ? binary : resolve(binary),
    settings: Object.fromEntries(Object.entries(settings).map(([name, value]) => [name.toUpperCase(), String(value)])),
  };
}

/** Starts an empty server, and returns it when it is ready. If it does not start, the error has the end of its log. */
export async function startServer(options: ServerOptions = {}): Promise<Server> {
  const request = startRequest(options);
  options.signal?.throwIfAborted();
  // The supervisor is detached so that it can clean up after a signal to the tests' whole process group. It must not
  // inherit the test runner's loaders or debugger.
  const supervisor = fork(join(__dirname, 'testing_supervisor.js'), {
    detached: true, stdio: 'ignore', execArgv: [], env: { ...process.env, NODE_OPTIONS: '' },
  });
  const ended = new Promise<StartReply>((settle) => {
    supervisor.on('error', (error) => settle({ error: `the server's supervisor failed: ${error.message}` }));
    supervisor.on('exit', (code, signal) => settle({ error: `the server's supervisor ended with ${signal ?? code}` }));
  });
  const disconnect = (): void => {
    if (supervisor.connected) supervisor.disconnect();
  };
  const stop = async (): Promise<void> => {
    supervisor.ref();
    disconnect();
    await ended;
  };
  options.signal?.addEventListener('abort', disconnect);
  try {
    supervisor.send(request);
    const reply = await Promise.race([ended, new Promise<StartReply>((settle) => supervisor.once('message', settle))]);
    options.signal?.throwIfAborted();
    if ('error' in reply) throw new Error(reply.error);
    supervisor.unref();
    supervisor.channel?.unref();
    return new Server(reply, request.settings.REQUIREPASS, stop);
  } catch (error) {
    await stop();
    throw error;
  } finally {
    options.signal?.removeEventListener('abort', disconnect);
  }
}
