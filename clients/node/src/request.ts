/** Sends requests, with retries and failover, and decides what a failure says about the outcome. */
import type { Cluster } from './cluster';
import type { Connection } from './connection';
import {
  DeniedError, DescriptorError, hasCode, isTransient, lacksOutcomes, LinkError, RefusedError, StoppedError,
  SynaxisError, TlsError, UnavailableError, UnknownOutcomeError,
} from './errors';
import { type Lane, laneFor } from './lane';
import { isPooled, type Node } from './node';
import { expectReply, trackUpkeep, turnToResume } from './pacing';
import { type Argument, checked, type Command, encode, type Reply } from './protocol';
import { at, keepAlive, now, pause, RETRY_PAUSE, type Signals, watch } from './time';

// A node that has received a large command may be too busy with it to answer a health check.
const PROCESSED_BYTES_PER_MS = 32 << 10;
const RAISE_TIME = 10_000; // A cluster that was started just now raises its version within this time.
const UPGRADE_ADVICE = 'ERR tasks and call() need cluster version 13: upgrade the cluster. The server said: ';

/**
 * What is done with a request whose reply is lost.
 *
 * - `read`: it is resent, and whether it was executed does not matter.
 * - `idempotent`: it is resent.
 * - `once`: it is not resent.
 */
export type Kind = 'read' | 'idempotent' | 'once';

export interface RequestOptions {
  /** The default is `shared`. With `fitting`, the command decides. */
  lane?: Lane | 'fitting';
  /** How long to keep trying. The default is the client's timeout. */
  timeout?: number;
  /** The timeout restarts while earlier replies arrive, because resending would only add to a backlog. */
  isPatient?: boolean;
  signal?: AbortSignal;
  /** The request is sent even if the client is closed. */
  outlivesClient?: boolean;
}

/** The options of a request that maintains or gives up something that the client holds. */
export const UPKEEP: RequestOptions = { lane: 'upkeep', outlivesClient: true };

/** One attempt's use of a connection. */
export interface Link {
  /** Returns the replies to commands that affect only the connection. */
  prepare(commands: Argument[][]): Promise<Reply[]>;
  /** Returns the replies to commands that may have a lasting effect. */
  send(commands: Argument[][]): Promise<Reply[]>;
  /** Keeps others from using the connection, because its state is unknown. */
  discard(): void;
  /** Records that a part of the request may have been executed, even if the attempt ends with a refusal. */
  notePartialEffect(): void;
  /** An earlier attempt may have been executed. */
  readonly inDoubt: boolean;
  /** A refused MULTI makes its transaction abort, and EXEC always ends the transaction. */
  readonly hasSafeMulti: boolean;
}

/** Returns the reply to a command, or throws its error. */
export async function request(cluster: Cluster, kind: Kind, command: Command, options: RequestOptions): Promise<Reply> {
  const encoded = command.map(encode);
  return await exchange(cluster, kind, encoded, options, (link) => link.send([encoded]).then(onlyReply));
}

/** Returns the reply to a single command, or throws its error. */
export const onlyReply = (replies: Reply[]): Reply => checked(replies[0]);

/**
 * Runs a request that needs more than one command or reply. `attempt` is called again for each retry. `route` is the
 * command, or its name and first argument, by which the node is chosen.
 */
export function exchange<T>(
  cluster: Cluster, kind: Kind, route: readonly Argument[], options: RequestOptions,
  attempt: (link: Link) => Promise<T>,
): Promise<T> {
  const result = new Attempts(cluster, kind, route, options).run(attempt);
  if (cluster.exitsWhenIdle) void keepAlive(result);
  return options.lane === 'upkeep' ? trackUpkeep(result) : result;
}

/**
 * Runs commands in a transaction on the `exclusive` or `commits` lane. Returns their replies, or null if `watched` has
 * changed.
 */
export async function transact(link: Link, commands: Argument[][], watched?: Argument): Promise<Reply> {
  // In capitals, a node could take this client for phpredis, and report an error as each command's result.
  const run = async (head: Argument[][]): Promise<Reply> =>
    (await link.send([...head, ...commands, ['exec']])).map(checked).at(-1) ?? null;
  if (link.hasSafeMulti && watched === undefined) return await run([['MULTI']]);
  // The commands wait for these replies, or a refusal would let them run unguarded.
  const opened = await link.prepare(watched === undefined ? [['MULTI']] : [['WATCH', watched], ['MULTI']]);
  try {
    opened.forEach(checked);
    return await run([]);
  } catch (error) {
    if (link.hasSafeMulti || !opened.every((reply) => reply instanceof Error)) link.discard();
    throw error;
  }
}

/** The attempts to execute one request. */
class Attempts {
  private readonly began = now();
  private readonly deadline: number;
  private readonly signals: Signals;
  /** The latest attempt has got as far as sending the command. */
  private sent = false;
  private isConnecting = false;
  private maybeExecuted = false;
  /** This explains a failure better than another node that is down. */
  private refusal: SynaxisError | undefined;

  constructor(
    private readonly cluster: Cluster, private readonly kind: Kind, private readonly route: readonly Argument[],
    private readonly options: RequestOptions,
  ) {
    this.deadline = this.began + (options.timeout ?? cluster.timeout);
    this.signals = [options.signal, options.outlivesClient ? undefined : cluster.closed];
  }

  private async waitForTurn(admitted: Promise<void>): Promise<void> {
    const late = new AbortController();
    const cancel = at(this.deadline, () => late.abort(new UnavailableError('no connection became free in time')));
    await watch(admitted, [...this.signals, late.signal]).finally(cancel);
  }

  async run<T>(attempt: (link: Link) => Promise<T>): Promise<T> {
    const { router, exclusiveLane } = this.cluster;
    let lane = this.options.lane === 'fitting' ? laneFor(this.route) : this.options.lane ?? 'shared';
    const isPaced = lane !== 'upkeep' && lane !== 'commits' && !isPooled(lane);
    if (isPaced) expectReply();
    router.refresh(this.began);
    let turn = lane === 'exclusive' ? exclusiveLane.enter() : undefined;
    try {
      const admitted = lane === 'shared' ? router.drained : turn?.admitted;
      if (admitted) await this.waitForTurn(admitted);
      for (let count = 1; ; count++) {
        if (lane === 'commits' && !router.nodeFor(this.route).hasSafeMulti) {
          [lane, turn] = ['exclusive', exclusiveLane.enter()];
          await this.waitForTurn(turn.admitted);
        }
        const node = router.nodeFor(this.route);
        try {
          return await this.tryAt(node, lane, lane === 'shared' && count === 1, attempt);
        } catch (error) {
          await this.prepareRetry(node, error, count);
        }
      }
    } finally {
      turn?.leave();
      const resumed = isPaced ? turnToResume() : undefined;
      if (resumed) await resumed;
    }
  }

  /** Waits until the next attempt is due after `count` have failed, or throws the request's error. */
  private async prepareRetry(node: Node, error: unknown, count: number): Promise<void> {
    const { cluster } = this;
    this.options.signal?.throwIfAborted();
    if (!(error instanceof SynaxisError)) throw error;
    // Open connections to the current node still work without descriptors, and after a change of the password.
    const isRefused = this.isConnecting && !(error instanceof LinkError);
    if (isRefused && node !== cluster.current && now() < this.deadline) return void cluster.router.avoid(node);
    this.note(node, error);
    const triedAll = count % cluster.nodes.length === 0;
    if (triedAll && this.refusal instanceof TlsError && !cluster.hasConnected) {
      throw new DeniedError(this.refusal.message);
    }
    if (triedAll || !(error instanceof LinkError)) {
      if (this.mayRetry(error)) await pause(RETRY_PAUSE, this.signals);
    }
    // This follows the pause, in which the process may have stood still until the server forgot the request's ID.
    if (!this.mayRetry(error)) throw this.outcome(error);
  }

  private async tryAt<T>(node: Node, lane: Lane, isOrdered: boolean, attempt: (link: Link) => Promise<T>): Promise<T> {
    this.sent = this.isConnecting = false;
    for (const signal of this.signals) signal?.throwIfAborted();
    const { router } = this.cluster;
    const { moves } = router;
    const connection = node.take(lane);
    if (isOrdered) router.beginOrdered();
    try {
      this.isConnecting = !connection.isReady;
      if (this.isConnecting) await this.waitFor(connection.ready, node, connection, now());
      this.isConnecting = false;
      if (lane === 'commits' && !connection.hasSafeMulti) {
        connection.retire();
        throw new LinkError(`${node.endpoint.label}: the node no longer accepts pipelined transactions`);
      }
      return await attempt({
        prepare: (commands) => this.send(node, connection, commands),
        send: (commands) => {
          this.sent = true;
          return this.send(node, connection, commands);
        },
        discard: () => connection.retire(),
        notePartialEffect: () => (this.maybeExecuted = true),
        inDoubt: this.maybeExecuted,
        hasSafeMulti: connection.hasSafeMulti,
      });
    } finally {
      if (isOrdered) router.endOrdered();
      if (lane === 'waiting' && router.moves !== moves) connection.retire(); // It may keep a membership alive.
      node.put(lane, connection);
    }
  }

  private send(node: Node, connection: Connection, commands: Argument[][]): Promise<Reply[]> {
    let size = 0;
    for (const command of commands) for (const argument of command) size += argument.length;
    const abandon = (): void => connection.retire(); // Later requests would wait behind a reply that may never come.
    return this.waitFor(connection.send(commands), node, connection, now() + size / PROCESSED_BYTES_PER_MS, abandon);
  }

  private waitFor<T>(
    answer: Promise<T>, node: Node, connection: Connection, expectedAt: number, onFailure?: () => void,
  ): Promise<T> {
    return watch(answer, this.signals, () => {
      const since = Math.max(expectedAt, connection.receivedAt);
      if (node.failedAt > since) return new LinkError(`${node.endpoint.label}: the node is frozen or cut off`);
      const extension = this.options.isPatient ? since - this.began : 0;
      if (now() >= this.deadline + extension) return new LinkError(`${node.endpoint.label}: no answer in time`);
      this.cluster.suspect(node, since);
      return undefined;
    }, onFailure);
  }

  /** Records what a failed attempt says about the request and about its node. */
  private note(node: Node, error: SynaxisError): void {
    this.maybeExecuted ||= this.sent && [LinkError, UnknownOutcomeError, StoppedError].some((c) => error instanceof c);
    if (!isTransient(error) || error instanceof DescriptorError) return;
    if (error.code || error instanceof TlsError) this.refusal = error;
    if (error instanceof TlsError) this.cluster.warnOfTlsRefusal(error);
    if (!this.sent || error instanceof LinkError || hasCode(error, 'NOQUORUM', 'NOREPLICAS', 'SEALED')) {
      this.cluster.leave(node);
    }
    else this.cluster.suspect(node, this.began); // A node that keeps refusing is checked like one that does not reply.
  }

  private mayRetry(error: SynaxisError): boolean {
    if (lacksOutcomes(error) && now() >= this.began + RAISE_TIME) return false;
    return isTransient(error) && !(this.maybeExecuted && this.kind === 'once') && now() < this.deadline;
  }

  /** Returns the error for the caller, given that of the last attempt. */
  private outcome(error: SynaxisError): SynaxisError {
    if (lacksOutcomes(error)) return new RefusedError(UPGRADE_ADVICE + error.message, 'ERR');
    // The refusal of a retry does not show that an earlier attempt had no effect.
    if (this.maybeExecuted && this.kind !== 'read') {
      return new UnknownOutcomeError(`the request may or may not have been executed: ${error.message}`, error.code);
    }
    if (!isTransient(error)) return error;
    const cause = this.refusal ?? error;
    return new UnavailableError(`no node served the request in time: ${cause.message}`, cause.code);
  }
}
