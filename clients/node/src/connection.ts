/**
 * One connection to one node. No other module uses ioredis.
 *
 * ioredis encodes commands and parses replies. It gets an open socket, and neither reconnects nor resends, because only
 * the caller knows whether a command may be repeated.
 */
import { once } from 'node:events';
import net from 'node:net';
import tls from 'node:tls';

import { AbstractConnector, Command, Redis } from 'ioredis';

import type { Endpoint } from './endpoint';
import { describe, DescriptorError, errorFromReply, ignore, LinkError, SynaxisError, TlsError } from './errors';
import type { Limiter } from './limiter';
import { type Argument, checked, type Reply } from './protocol';
import type { Resolver } from './resolver';
import { now, TICK, watch } from './time';

const CONNECT_TIMEOUT = 1000;
const ADDRESS_TIMEOUT_MIN = 250;
const LOGIN_TIMEOUT = 5000;
const KEEPALIVE_DELAY = 5000;

/** Returns the hash slot of a key or topic. */
export function hashSlot(name: Argument): number | null {
  return new Command('get', [name]).getSlot();
}

/** Returns true if Redis has this command, and it names a key. */
export const hasRedisKeys = ([name, ...rest]: readonly Argument[]): boolean =>
  new Command(String(name).toLowerCase(), rest).getKeys().length > 0;

/** Returns an `onStall` for watch() that gives up after `timeout`. Time with a blocked event loop does not count. */
export function giveUpAfter(timeout: number): () => LinkError | undefined {
  let left = timeout;
  let checkedAt = now();
  return () => {
    left -= Math.min(now() - checkedAt, 3 * TICK);
    checkedAt = now();
    return left > 0 ? undefined : new LinkError('no answer in time');
  };
}

/** Replaces the errors of ioredis, which lack a code and carry the command's arguments, including any password. */
function converted(reply: unknown): Reply {
  if (Array.isArray(reply)) return reply.map(converted);
  // Only integers arrive as strings, so that large ones keep their precision.
  if (typeof reply === 'string') return Number.isSafeInteger(Number(reply)) ? Number(reply) : BigInt(reply);
  return reply instanceof Error ? errorFromReply(reply.message) : (reply as Reply);
}

function redisOn(socket: net.Socket): Redis {
  class Connector extends AbstractConnector {
    constructor() {
      super(0);
    }

    connect(): Promise<net.Socket> {
      return Promise.resolve(socket);
    }
  }
  return new Redis({
    Connector,
    lazyConnect: true,
    stringNumbers: true,
    retryStrategy: null,
    enableOfflineQueue: false,
    enableReadyCheck: false,
    disableClientInfo: true,
    keepAlive: KEEPALIVE_DELAY,
  });
}

export class Connection {
  /** This is fulfilled once the connection is logged in. */
  readonly ready: Promise<void>;
  isReady = false;
  /** A retired connection gets no new users, and is closed when the last one has left. */
  isRetired = false;
  /** The node has accepted SAFEMULTI, so commands need not wait for the reply to MULTI. */
  hasSafeMulti = false;
  receivedAt = -Infinity;
  /** How long the handshake and the login have taken. */
  loginTime = Infinity;
  users = 0;
  private unanswered = 0;
  private tcp: net.Socket | undefined;
  private stream: net.Socket | undefined;
  private redis: Redis | undefined;
  private readonly closed = new AbortController();

  /** Starts to connect, as soon as `limiter` admits it. */
  constructor(private readonly endpoint: Endpoint, private readonly resolver: Resolver, limiter?: Limiter) {
    const turn = limiter?.enter();
    const admitted = watch(Promise.resolve(turn?.admitted), [this.closed.signal]);
    this.ready = admitted.then(() => this.open()).finally(turn?.leave).catch((error: unknown) => {
      throw this.close(error);
    });
    this.ready.catch(ignore);
  }

  get isClosed(): boolean {
    return this.closed.signal.aborted;
  }

  /** Returns the replies to commands, including error replies. The connection must be ready. */
  send(commands: readonly Argument[][]): Promise<Reply[]> {
    const { redis, stream } = this;
    if (!redis || !stream) throw new Error('the connection is not ready');
    if (!stream.writableCorked) { // Concurrent requests share one write.
      stream.cork();
      process.nextTick(() => stream.uncork());
    }
    this.unanswered++;
    return new Promise((resolve, reject) => {
      const replies: Reply[] = [];
      const onReply = (reply: unknown): void => {
        if (replies.push(converted(reply)) < commands.length) return;
        this.unanswered--;
        resolve(replies);
      };
      const onError = (error: unknown): void =>
        (error instanceof Error && error.name === 'ReplyError' ? onReply(error) : reject(this.close(error)));
      for (const command of commands) {
        const reply = redis.sendCommand(new Command(String(command[0]), command.slice(1))) as Promise<unknown>;
        reply.then(onReply, onError).catch(reject);
      }
    });
  }

  addUser(): void {
    this.users++;
  }

  removeUser(): void {
    this.users--;
    if (this.isRetired) this.retire();
  }

  retire(): void {
    this.isRetired = true;
    if (this.users === 0) this.close(new LinkError('the connection was abandoned'));
  }

  private async open(): Promise<void> {
    const { socket, address } = await this.dial();
    const began = now();
    try {
      await watch(this.logIn(socket), [this.closed.signal], giveUpAfter(LOGIN_TIMEOUT));
    } catch (error) {
      this.resolver.demote(address);
      throw error;
    }
    this.loginTime = now() - began;
    this.isReady = true;
  }

  /** Connects to the first address of the host that accepts. */
  private async dial(): Promise<{ socket: net.Socket; address: string }> {
    const signals = [this.closed.signal];
    const addresses = await watch(this.resolver.addresses(), signals);
    const timeout = Math.max(CONNECT_TIMEOUT / addresses.length, ADDRESS_TIMEOUT_MIN);
    let failure: unknown = new LinkError('the host has no address');
    for (const address of addresses) {
      this.closed.signal.throwIfAborted();
      const socket = (this.tcp = net.connect(this.endpoint.port, address).unref().on('error', ignore));
      try {
        await watch(once(socket, 'connect'), signals, giveUpAfter(timeout));
        return { socket, address };
      } catch (error) {
        failure = error;
        socket.destroy();
        this.resolver.demote(address);
      }
    }
    throw failure;
  }

  private async logIn(socket: net.Socket): Promise<void> {
    this.closed.signal.throwIfAborted();
    const { files, options } = this.endpoint.tls ?? {};
    const stream = (this.stream = files ? tls.connect({ ...options, secureContext: files.context(), socket }) : socket);
    const onEnd = (): unknown => this.close(new LinkError('the node has closed the connection'));
    stream.on('error', (error) => this.close(error)).on('end', onEnd).on('close', onEnd);
    if (this.endpoint.tls) await once(stream, 'secureConnect');
    this.redis = redisOn(stream).on('error', (error) => this.close(error));
    await this.redis.connect();
    stream.on('data', () => (this.receivedAt = now()));
    const [hello = [], ...rest] = this.endpoint.login();
    const [reply] = await this.send([[...hello, 'SAFEMULTI']]);
    // A node of release 0.10.0 does not know the option.
    this.hasSafeMulti = !(reply instanceof Error && reply.message.includes('SAFEMULTI'));
    checked(this.hasSafeMulti ? reply : (await this.send([hello]))[0]);
    for (const command of rest) checked((await this.send([command]))[0]);
  }

  /** Closes the connection, and returns the first reason for which that was done. */
  private close(cause: unknown): SynaxisError {
    if (!this.closed.signal.aborted) {
      this.isRetired = true;
      this.closed.abort(this.explain(cause));
      // After an ordinary close, the kernel would still deliver a request when the network recovers.
      if (this.unanswered > 0 && this.stream?.writable && this.tcp?.writable) this.tcp.resetAndDestroy();
      this.stream?.destroy();
      this.tcp?.destroy();
    }
    return this.closed.signal.reason as SynaxisError;
  }

  private explain(cause: unknown): SynaxisError {
    if (cause instanceof SynaxisError && !(cause instanceof LinkError)) return cause;
    const text = cause instanceof Error ? cause.message : describe(cause);
    const code = String((cause as NodeJS.ErrnoException).code);
    if (code === 'EMFILE' || code === 'ENFILE') return new DescriptorError(text);
    const isTls = code.startsWith('ERR_SSL_') ||
      (this.stream instanceof tls.TLSSocket && this.stream.authorizationError);
    const { label } = this.endpoint;
    const note = this.endpoint.tls?.files.error ? `; reloading failed: ${this.endpoint.tls.files.error}` : '';
    return isTls ? new TlsError(`${label}: TLS: ${text}${note}`) : new LinkError(`${label}: ${text}`);
  }
}
