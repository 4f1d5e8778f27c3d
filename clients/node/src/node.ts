/** One node: its connections, and its health. */
import { Connection, giveUpAfter } from './connection';
import type { Endpoint } from './endpoint';
import { DeniedError, DescriptorError, hasCode, isTransient, LinkError, RefusedError } from './errors';
import type { Lane } from './lane';
import { Limiter } from './limiter';
import { asFields, asText, checked, type Reply } from './protocol';
import { Resolver } from './resolver';
import { watch } from './time';

/** A node that is `refusing` is alive, but has refused the login. */
export type Health = 'ready' | 'not-ready' | 'silent' | 'unreachable' | 'refusing';

export const POOL_SIZE = 64;
const OPENING_MAX = 8;
const SLACK_MAX = 1000;

export const isPooled = (lane: Lane): boolean => lane === 'exclusive' || lane === 'waiting';

export class Node {
  /** This is infinite while a check runs. */
  nextCheck = -Infinity;
  /** This is when a check last found a better node. */
  failedAt = -Infinity;
  /** This is the shortest time that a login has taken. */
  loginTime = Infinity;
  /** This describes the connection that was last used. */
  hasSafeMulti = false;
  private asksRole = false;
  private readonly resolver: Resolver;
  private readonly lanes = new Map<Lane | number, Connection>(); // Those of `messages` and `commits` are numbered.
  private readonly idle: Connection[] = [];
  /** After a failover, the logins of a thousand waiters must not hold up renewals and health checks. */
  private readonly opening = new Limiter(OPENING_MAX);
  private users = 0;

  constructor(readonly endpoint: Endpoint, private readonly closed: AbortSignal) {
    this.resolver = new Resolver(endpoint.host, closed);
  }

  /** Returns a connection, which may not be ready yet. The caller must put() it back. */
  take(lane: Lane): Connection {
    while (this.idle.at(-1)?.isRetired) this.idle.pop();
    const key = lane === 'messages' ? this.leastBusy(0) : lane === 'commits' ? this.leastBusy(POOL_SIZE) : lane;
    let connection = isPooled(lane) ? this.idle.pop() : this.lanes.get(key);
    if (!connection || connection.isRetired) {
      const takesTurns = isPooled(lane) || (lane === 'commits' && this.endpoint.tls);
      connection = new Connection(this.endpoint, this.resolver, takesTurns ? this.opening : undefined);
      if (!isPooled(lane)) this.lanes.set(key, connection);
    }
    connection.addUser();
    this.users++;
    return connection;
  }

  private leastBusy(first: number): number {
    const loads = Array.from({ length: POOL_SIZE }, (_, index) => this.lanes.get(first + index)?.users ?? 0);
    return first + loads.indexOf(Math.min(...loads));
  }

  put(lane: Lane, connection: Connection): void {
    this.loginTime = Math.min(this.loginTime, connection.loginTime);
    if (connection.isReady) this.hasSafeMulti = connection.hasSafeMulti;
    connection.removeUser();
    if (isPooled(lane) && !connection.isRetired) {
      if (connection.isReady && this.idle.length < POOL_SIZE) this.idle.push(connection);
      else connection.retire();
    }
    if (--this.users === 0 && this.closed.aborted) this.retireConnections();
  }

  /** The extra time that a slow link gets. The bound is for a login that an election has delayed. */
  get slack(): number {
    return this.loginTime < Infinity ? Math.min(4 * this.loginTime, SLACK_MAX) : 0;
  }

  /** Opens the connection for renewals in advance, because waiters may later use up the file descriptors. */
  prepareUpkeep(): void {
    this.put('upkeep', this.take('upkeep'));
  }

  closeIdle(): void {
    for (const connection of this.idle.splice(0)) connection.retire();
  }

  retireConnections(): void {
    this.closeIdle();
    for (const connection of this.lanes.values()) connection.retire();
    this.lanes.clear();
  }

  /** Returns the reply to HELLO ROUTES, which may be an error. */
  async routes(timeout: number): Promise<Reply> {
    const connection = this.take('health');
    try {
      const replies = connection.ready.then(() => connection.send([['HELLO', '2', 'ROUTES']]));
      return (await watch(replies, [this.closed], giveUpAfter(timeout)))[0] ?? null;
    } catch (error) {
      connection.retire();
      throw error;
    } finally {
      this.put('health', connection);
    }
  }

  /** Asks the node whether it can serve requests. It never rejects. */
  async health(timeout: number): Promise<Health> {
    const connection = this.take('health');
    try {
      return await watch(this.ask(connection), [], giveUpAfter(timeout));
    } catch (error) {
      if (error instanceof DescriptorError) return 'unreachable';
      // ERR means that the node has too many clients, which does not affect those that are connected.
      if (!(error instanceof LinkError)) return isTransient(error) && !hasCode(error, 'ERR') ? 'not-ready' : 'refusing';
      if (connection.isClosed) return 'unreachable';
      connection.retire();
      return 'silent';
    } finally {
      this.put('health', connection);
    }
  }

  private async ask(connection: Connection): Promise<Health> {
    await connection.ready;
    if (!this.asksRole) {
      const [reply] = await connection.send([['SENTINEL', 'CKQUORUM', 'mymaster']]);
      this.asksRole = reply instanceof DeniedError || reply instanceof RefusedError;
      if (!this.asksRole) return reply instanceof Error ? 'not-ready' : 'ready';
    }
    // Every user may send HELLO, but the role in its reply changes a second later than the reply to CKQUORUM.
    const [hello] = await connection.send([['HELLO']]);
    return asText(asFields(checked(hello)).role) === 'master' ? 'ready' : 'not-ready';
  }
}
