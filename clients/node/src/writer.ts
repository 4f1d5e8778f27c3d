/**
 * Writes and deletes keys at most once.
 *
 * A write is conditional on its key being unchanged since before it was sent, so an attempt that was abandoned at a
 * failed node cannot undo a later write. It is sent without a condition only if other writers could starve it, or if
 * the cluster has no condition that the user may use.
 */
import type { Cluster } from './cluster';
import { DeniedError, hasCode, RefusedError, SynaxisError } from './errors';
import { type Argument, asList, asNumber, asText, checked } from './protocol';
import { exchange, onlyReply, request, type RequestOptions, transact } from './request';
import { now } from './time';

const FIRST_MARK = '0';
const MARKED_ATTEMPTS = 2;
const UNSUPPORTED_TIME = 60_000; // how long SINCE is not tried again after it was refused
const PIPELINED_LENGTH_MAX = 1 << 20; // A larger value would hold up the writes behind it.
const WATCHED_BYTES_MAX = 16 << 20; // A transaction needs copies of its value in the server.

/** As with any refusal, exchange() reports an unknown outcome instead if an earlier attempt may have been executed. */
class KeyChanged extends SynaxisError {}

export class Writer {
  /** This holds the latest position in each Raft group's log that a write has returned. */
  private readonly marks = new Map<number | undefined, string>();
  private readonly unsupportedUntil = { SET: -Infinity, DELEX: -Infinity };

  constructor(private readonly cluster: Cluster) {}

  /** Executes a SET, or a DEL of one key. */
  async write(command: Argument[], signal: AbortSignal | undefined): Promise<void> {
    const { cluster } = this;
    const began = now();
    const deadline = began + cluster.timeout;
    const name = command[0] === 'SET' ? 'SET' : 'DELEX';
    let hasSince = began >= this.unsupportedUntil[name];
    try {
      if (hasSince && await this.writeSince(name, command, deadline, signal)) return;
    } catch (error) {
      const isOldCluster = error instanceof RefusedError && error.message.startsWith('ERR syntax error');
      // An unknown outcome can have the same code, and must not be followed by another attempt.
      const lacksDelex = name === 'DELEX' && error instanceof DeniedError && error.code === 'NOPERM';
      if (!isOldCluster && !lacksDelex) throw error;
      this.unsupportedUntil[name] = now() + UNSUPPORTED_TIME;
      hasSince = false;
    }
    const options = (): RequestOptions => ({ lane: 'exclusive', timeout: deadline - now(), signal });
    if (!hasSince && await this.writeWatched(command, options())) return;
    await request(cluster, 'once', command, options());
  }

  /** Returns false if nothing was done, because the key kept changing. */
  private async writeSince(
    name: string, command: Argument[], deadline: number, signal: AbortSignal | undefined,
  ): Promise<boolean> {
    const group = this.cluster.router.groupOf(command);
    const lane = (command[2]?.length ?? 0) > PIPELINED_LENGTH_MAX ? 'exclusive' : 'writes';
    let mark = this.marks.get(group) ?? this.marks.get(undefined) ?? FIRST_MARK; // Groups are unknown at first.
    for (let count = 0; count < MARKED_ATTEMPTS; count++) {
      const marked = [...command, 'SINCE', mark];
      marked[0] = name;
      const options = { lane, timeout: deadline - now(), signal } as const;
      try {
        // Of all attempts with one mark, at most one can succeed.
        return await exchange(this.cluster, 'idempotent', marked, options, async (link) => {
          const reply = asList(onlyReply(await link.send([marked])));
          this.marks.set(group, (mark = asText(reply[1])));
          if (asNumber(reply[0]) !== 1) throw new KeyChanged('the key has changed');
          return true;
        });
      } catch (error) {
        if (!(error instanceof KeyChanged)) throw error;
      }
    }
    return false;
  }

  /** Uses WATCH, for a cluster at version 10. Returns false if nothing was done. */
  private async writeWatched(command: Argument[], options: RequestOptions): Promise<boolean> {
    if (command.some((argument) => Buffer.byteLength(argument) > WATCHED_BYTES_MAX)) return false;
    return exchange(this.cluster, 'once', command, options, async (link) => {
      const replies = await transact(link, [command], command[1]).catch((error: unknown) => {
        if (hasCode(error, 'NOPERM', 'EXECABORT')) return null;
        throw error;
      });
      asList(replies ?? []).forEach(checked);
      return replies !== null;
    });
  }
}
