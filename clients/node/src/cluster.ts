/**
 * The state that all calls of a client share, above all the node that they use.
 *
 * A node that is frozen, or cut off from its peers, looks like a healthy node at which a command blocks. While a
 * request waits, the client therefore checks the node, and leaves only if another gives a better answer.
 */
import type { Endpoint } from './endpoint';
import { printable, StoppedError } from './errors';
import type { Json } from './json';
import { Limiter } from './limiter';
import { Node, POOL_SIZE } from './node';
import { Registry } from './registry';
import { Router } from './router';
import { keepAlive, now, onAbort, pause } from './time';

const CHECK_INTERVAL = 200; // how long a request waits before its node is checked, and between checks
const OWN_NODE_TIMEOUT = 700; // how long that node may take to answer
const OTHER_NODE_TIMEOUT = 500; // how long another node may take
const RECHECK_DELAY = 100; // how much later than others a healthy node may learn of a new leader
const WARNING_INTERVAL = 60_000; // between warnings that TLS is refused

/** Receives failed handlers, and the errors that workers and schedules outlast. */
export interface Logger {
  warn(text: string): void;
}

export class Cluster {
  readonly nodes: Node[];
  /** New requests go to this node, unless the router knows their leader. */
  current: Node;
  readonly router: Router = new Router(this);
  readonly exclusiveLane = new Limiter(POOL_SIZE);
  /** This counts the calls that wait at the server for each lock. */
  readonly lockWaiters = new Map<string, number>();
  private readonly closing = new AbortController();
  readonly closed: AbortSignal = this.closing.signal;
  private readonly unfinished = new Registry<Promise<unknown>>();
  private nextWarning = -Infinity;

  constructor(
    endpoints: Endpoint[], readonly timeout: number, private readonly logger: Logger, readonly json: Json,
    readonly clientName?: string,
    /** Only requests keep the process alive, instead of the open client. */
    readonly exitsWhenIdle = false,
  ) {
    this.nodes = endpoints.map((endpoint) => new Node(endpoint, this.closed));
    this.current = this.nodes[0] as Node;
    // This subscription also saves each request from adding a listener to the signal.
    const closed = new Promise((resolve) => onAbort([this.closed], resolve));
    if (!exitsWhenIdle) void keepAlive(closed);
  }

  get hasConnected(): boolean {
    return this.nodes.some((node) => node.loginTime < Infinity);
  }

  warn(text: string): void {
    try {
      this.logger.warn(`synaxis: ${printable(text)}`);
    } catch {
      // A broken logger must not keep a delivery from being reported.
    }
  }

  /** Logs why a client that has connected before cannot do so again, because its calls may wait for ever. */
  warnOfTlsRefusal(error: Error): void {
    if (!this.hasConnected || now() < this.nextWarning) return;
    this.nextWarning = now() + WARNING_INTERVAL;
    this.warn(`cannot reconnect to ${error.message}`);
  }

  /** Makes close() wait for the promise, which must settle soon after `closed` is aborted. Its failure is ignored. */
  finishBeforeClose(promise: Promise<unknown>): void {
    const forget = this.unfinished.add(promise);
    promise.then(forget, forget);
  }

  async close(): Promise<void> {
    this.closing.abort(new StoppedError('the client is closed'));
    for (const node of this.nodes) node.retireConnections();
    while (!this.unfinished.isEmpty) await keepAlive(Promise.allSettled(this.unfinished));
  }

  /** Moves the client from `node` to `successor`, unless another request has already moved it. */
  leave(node: Node, successor = this.others(node)[0]): void {
    if (this.router.avoid(node)) node.retireConnections();
    if (this.current !== node || !successor) return;
    this.current = successor;
    node.retireConnections();
  }

  /** Notes that a request has made no progress since that time, and starts a check of its node if one is due. */
  suspect(node: Node, since: number): void {
    if (this.nodes.length === 1 || now() < Math.max(since + CHECK_INTERVAL, node.nextCheck)) return;
    node.nextCheck = Infinity;
    void this.findBetter(node).then((better) => {
      if (better) {
        this.leave(node, better);
        node.failedAt = now();
      }
      node.nextCheck = now() + CHECK_INTERVAL;
    });
  }

  private others(node: Node): Node[] {
    const index = this.nodes.indexOf(node);
    return [...this.nodes.slice(index + 1), ...this.nodes.slice(0, index)];
  }

  private async findBetter(node: Node): Promise<Node | undefined> {
    const { slack } = node;
    const own = await node.health(OWN_NODE_TIMEOUT + slack);
    if (own === 'ready' || own === 'refusing') return undefined;
    const checks = this.others(node).map((other) => ({ other, answer: other.health(OTHER_NODE_TIMEOUT + slack) }));
    let better: Node | undefined;
    for (const { other, answer } of checks) {
      const health = await answer;
      if (health === 'ready') {
        better = other;
        break;
      }
      // Any node that answers is better than a frozen one, even if it waits for an election.
      if (own === 'silent' && (health === 'not-ready' || health === 'refusing')) better ??= other;
    }
    if (!better || own === 'silent') return better;
    await pause(RECHECK_DELAY);
    return (await node.health(OWN_NODE_TIMEOUT + slack)) === 'ready' ? undefined : better;
  }
}
