/**
 * Keeps the IP addresses of a node, so that a slow name server delays only the first connection.
 *
 * A lookup cannot be cancelled, and libuv runs only two at a time on its four threads. Each node therefore has at most
 * one under way, and those that only refresh known addresses take turns, which leaves a thread to the application.
 */
import dns from 'node:dns/promises';

import { ignore } from './errors';
import { now } from './time';

const REFRESH_AFTER = 1000;

let lastRefresh: Promise<void> = Promise.resolve();

export class Resolver {
  private known: string[] = [];
  private lookup: Promise<void> | undefined;
  private answeredAt = -Infinity;

  /** Starts the first lookup. After `closed` is aborted, known addresses are no longer refreshed. */
  constructor(private readonly host: string, private readonly closed: AbortSignal) {
    this.addresses().catch(ignore);
  }

  /** Returns the addresses in the order in which to try them. It waits only if none is known yet. */
  async addresses(): Promise<readonly string[]> {
    if (this.known.length === 0) {
      await (this.lookup ??= this.lookUp());
    } else if (!this.lookup && now() > this.answeredAt + REFRESH_AFTER) {
      lastRefresh = lastRefresh.then(() => (this.closed.aborted ? undefined : this.lookUp())).catch(ignore);
      this.lookup = lastRefresh;
    }
    return this.known;
  }

  /** Moves an address that has failed to the end. */
  demote(address: string): void {
    if (this.known.includes(address)) this.known = [...this.known.filter((other) => other !== address), address];
  }

  private async lookUp(): Promise<void> {
    try {
      const found = (await dns.lookup(this.host, { all: true })).map(({ address }) => address);
      this.known = [...new Set([...this.known.filter((address) => found.includes(address)), ...found])];
    } finally {
      this.lookup = undefined;
      this.answeredAt = now();
    }
  }
}
