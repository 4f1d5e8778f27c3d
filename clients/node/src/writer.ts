/**
 * Writes and deletes keys at most once.
 *
 * A write is conditional on its key being unchanged since before it was sent, so an attempt that was abandoned at a
 * failed node cannot undo a later write. It is sent without a condition only if other writers could starve it, or if
 * the cluster has no condition that the user may use. The server recognises a resend by the write's number
 * (docs/internals/libraries.md, "Writing a key").
 */
import type { Cluster } from './cluster';
import { DeniedError, hasCode, RefusedError, SynaxisError } from './errors';
import { type Argument, asList, asNumber, asText, checked, randomId } from './protocol';
import { exchange, onlyReply, request, type RequestOptions, transact } from './request';
import { now } from './time';

const FIRST_MARK = '0';
const CONFLICTS_MAX = 2;
const UNSUPPORTED_TIME = 60_000; // how long SINCE, or a write's number, is not tried again after it was refused
const PIPELINED_LENGTH_MAX = 1 << 20; // A larger value would hold up the writes behind it.
const WATCHED_BYTES_MAX = 16 << 20; // A transaction needs copies of its value in the server.

/** A name under which writes are numbered. Each write must end before the next begins. */
interface Series {
  readonly name: string;
  writes: number;
}

export class Writer {
  /** This holds the latest position in each Raft group's log that a write has returned. */
  private readonly marks = new Map<number | undefined, string>();
  private readonly unsupportedUntil = { SET: -Infinity, DELEX: -Infinity, numbers: -Infinity };
  private readonly idleSeries: Series[] = [];

  constructor(private readonly cluster: Cluster) {}

  /** Executes a SET, or a DEL of one key. */
  async write(command: Argument[], signal: AbortSignal | undefined): Promise<void> {
    const { cluster } = this;
    const began = now();
    const deadline = began + cluster.timeout;
    const name = command[0] === 'SET' ? 'SET' : 'DELEX';
    let hasSince = began >= this.unsupportedUntil[name];
    const series = this.idleSeries.pop() ?? { name: randomId(), writes: 0 };
    const suffix = began >= this.unsupportedUntil.numbers ? `/${++series.writes}/${series.name}` : '';
    try {
      if (hasSince && await this.writeSince([name, ...command.slice(1)], suffix, began, signal)) return;
    } catch (error) {
      const isOldCluster = error instanceof RefusedError && error.message.startsWith('ERR syntax error');
      // An unknown outcome can have the same code, and must not be followed by another attempt.
      const lacksDelex = name === 'DELEX' && error instanceof DeniedError && error.code === 'NOPERM';
      if (!isOldCluster && !lacksDelex) throw error;
      this.unsupportedUntil[name] = now() + UNSUPPORTED_TIME;
      hasSince = false;
    } finally {
      this.idleSeries.push(series);
    }
    const options = (): RequestOptions => ({ lane: 'exclusive', timeout: deadline - now(), signal });
    if (!hasSince && await this.writeWatched(command, options())) return;
    await request(cluster, 'once', command, options());
  }

  /** Returns false if nothing was done, because the key kept changing. */
  private async writeSince(
    command: Argument[], suffix: string, began: number, signal: AbortSignal | undefined,
  ): Promise<boolean> {
    const { cluster } = this;
    const group = cluster.router.groupOf(command);
    const lane = (command[2]?.length ?? 0) > PIPELINED_LENGTH_MAX ? 'exclusive' : 'writes';
    let mark = this.marks.get(group) ?? this.marks.get(undefined) ?? FIRST_MARK; // Groups are unknown at first.
    for (let conflicts = 0; conflicts < CONFLICTS_MAX;) {
      const options = { lane, timeout: began + cluster.timeout - now(), signal } as const;
      // Of all attempts with one mark, at most one can succeed.
      const isDone = await exchange(cluster, 'idempotent', command, options, async (link) => {
        let replies = await link.send([[...command, 'SINCE', mark + suffix]]);
        if (suffix && replies[0] instanceof RefusedError && replies[0].message.startsWith('ERR the mark of SINCE')) {
          this.unsupportedUntil.numbers = now() + UNSUPPORTED_TIME;
          suffix = '';
          replies = await link.send([[...command, 'SINCE', mark]]);
        }
        const [done, newMark, remembered = 0] = asList(onlyReply(replies));
        this.marks.set(group, (mark = asText(newMark)));
        if (asNumber(done) === 1) return true;
        if (!link.inDoubt) conflicts++;
        // The write was not done within the remembered period. exchange() reports this error as an unknown outcome.
        else if (now() - began >= asNumber(remembered)) throw new SynaxisError('the key has changed');
        return false;
      });
      if (isDone) return true;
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
