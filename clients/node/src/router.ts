/**
 * Finds the leader of each Raft group among the given nodes, which saves a round trip between servers.
 *
 * Every node serves every command, so an outdated route costs only time. See docs/internals/libraries.md.
 */
import type { Cluster } from './cluster';
import { hashSlot } from './connection';
import { ignore, SynaxisError } from './errors';
import type { Node } from './node';
import { type Argument, asFields, asList, asNumber, asText, type Reply } from './protocol';
import { now } from './time';

const FIRST_SURVEY_DELAY = 1000;
const SURVEY_INTERVAL = 2000;
const UNSUPPORTED_INTERVAL = 60_000; // applies at a gateway and under PBFT
const SURVEY_TIMEOUT = 700;
const AVOID_TIME = 5000; // how long a node that has failed is not used as a leader
const SLOTS = 16384;
const KEY_COMMANDS = new Set(['GET', 'SET', 'DEL', 'DELEX', 'CACHE.LEASE']);
const TAGGED = /^[^{]*\{[^}]+\}/;

/** One node's reply to HELLO ROUTES. The groups in a list of names share the hash slots equally. */
interface Routes {
  cluster: string;
  keys: number[];
  topics: number[];
  locks: number[];
  untaggedLocks: number[];
  /** The groups that the node leads. */
  leads: number[];
}

/** Returns null if the node offers no routes. */
function asRoutes(reply: Reply): Routes | null {
  if (reply instanceof SynaxisError) return null;
  const fields = asFields(reply);
  if (!fields.leads) return null;
  const groups = (name: string): number[] => asList(fields[name]).map(asNumber);
  return {
    cluster: asText(fields.cluster), keys: groups('keys'), topics: groups('topics'), locks: groups('locks'),
    untaggedLocks: groups('untagged_locks'), leads: groups('leads'),
  };
}

/** Returns undefined if the node does not answer. */
const ask = (node: Node): Promise<Routes | null | undefined> =>
  node.routes(SURVEY_TIMEOUT).then(asRoutes).catch(ignore);

function candidates(routes: Routes, command: string, name: Argument): number[] {
  if (KEY_COMMANDS.has(command)) return routes.keys;
  if (command.startsWith('LOCK.')) return TAGGED.test(String(name)) ? routes.locks : routes.untaggedLocks;
  return command.startsWith('QUEUE.') ? routes.topics : [];
}

export class Router {
  /** This counts the surveys that have changed a route. */
  moves = 0;
  /** While this is set, new requests of the shared lane must wait for it, or they could overtake earlier ones. */
  drained: Promise<void> | undefined;
  private onDrained: (() => void) | undefined;
  private ordered = 0;
  private routes: Routes | undefined;
  private leaders = new Map<number | undefined, Node>();
  private readonly avoidedUntil = new Map<Node, number>();
  private nextSurvey = now() + FIRST_SURVEY_DELAY;

  constructor(private readonly cluster: Cluster) {}

  /** Returns the Raft group of a command's first argument, if it is known. */
  groupOf(command: readonly Argument[] | undefined): number | undefined {
    const name = command?.[1];
    if (!this.routes || name === undefined) return undefined;
    const groups = candidates(this.routes, String(command?.[0]), name);
    return groups[groups.length > 1 ? Math.floor((hashSlot(name) ?? 0) * groups.length / SLOTS) : 0];
  }

  nodeFor(command: readonly Argument[] | undefined): Node {
    return this.leaders.get(this.groupOf(command)) ?? this.cluster.current;
  }

  /** Stops using a node as a leader for a while. Returns whether it was one. */
  avoid(node: Node): boolean {
    const { size } = this.leaders;
    this.avoidedUntil.set(node, now() + AVOID_TIME);
    for (const [group, leader] of this.leaders) if (leader === node) this.leaders.delete(group);
    return this.leaders.size < size;
  }

  /** Starts a survey in the background if one is due. Only requests call this, so an idle client sends nothing. */
  refresh(time: number): void {
    if (time < this.nextSurvey || this.cluster.closed.aborted) return;
    this.nextSurvey = Infinity;
    void this.survey().then((interval) => (this.nextSurvey = now() + interval));
  }

  /** Registers an attempt that later requests must not overtake. The caller must call endOrdered(). */
  beginOrdered(): void {
    this.ordered++;
  }

  endOrdered(): void {
    // In a callback of their own, the waiting requests are sent before the application can make new ones.
    if (--this.ordered === 0 && this.onDrained) setImmediate(this.onDrained);
  }

  /** Asks the nodes which groups they lead, and returns the time until the next survey. It never rejects. */
  private async survey(): Promise<number> {
    const { current, nodes } = this.cluster;
    const own = await ask(current);
    if (own === null || nodes.length === 1) {
      this.routes = own ?? this.routes;
      this.adopt(new Map());
      return UNSUPPORTED_INTERVAL;
    }
    if (this.cluster.closed.aborted) return Infinity;
    if (!own) this.cluster.suspect(current, -Infinity); // If it leads no group, no request would notice its failure.
    const answers = await Promise.all(nodes.map(async (node) => (node === current ? own : ask(node))));
    this.routes = own ?? this.routes;
    const leaders = new Map<number, Node>();
    nodes.forEach((node, index) => {
      const answer = answers[index];
      if (!answer || answer.cluster !== this.routes?.cluster || now() < (this.avoidedUntil.get(node) ?? 0)) return;
      for (const group of answer.leads) if (leaders.get(group) !== current) leaders.set(group, node);
    });
    this.adopt(leaders);
    return SURVEY_INTERVAL;
  }

  private adopt(leaders: Map<number, Node>): void {
    const { leaders: former, routes, cluster: { current, nodes } } = this;
    this.leaders = leaders;
    const used = routes ? [...routes.keys, ...routes.topics, ...routes.locks, ...routes.untaggedLocks] : [];
    if (used.every((group) => (former.get(group) ?? current) === (leaders.get(group) ?? current))) return;
    this.moves++;
    for (const node of nodes) node.closeIdle(); // A node renews a consumer's membership while its connection is open.
    if (this.ordered === 0) return;
    this.drained ??= new Promise((resolve) => {
      this.onDrained = () => {
        this.drained = this.onDrained = undefined;
        resolve();
      };
    });
  }
}
