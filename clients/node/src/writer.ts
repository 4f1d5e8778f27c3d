/**
 * Writes and deletes keys at most once.
 *
 * A write is conditional on its key being unchanged since before it was sent, so an attempt that was abandoned at a
 * failed node cannot undo a later write. A write that other writers could starve gets an overriding mark, which only a
 * later epoch of this client invalidates. The server recognises a resend by the write's number
 * (docs/internals/libraries.md, "Writing a key").
 */
import type { Cluster } from './cluster';
import { DeniedError, hasCode, RefusedError, SynaxisError, UnavailableError, UnknownOutcomeError } from './errors';
import { type Argument, asList, asNumber, asText, checked, randomId, type Reply } from './protocol';
import { exchange, onlyReply, request, type RequestOptions, transact } from './request';
import { now } from './time';

const FIRST_MARK = '0';
const CONFLICTS_MAX = 2;
const UNSUPPORTED_TIME = 60_000; // how long SINCE, or a part of it, is not tried again after it was refused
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
  private readonly unsupportedUntil = { SET: -Infinity, DELEX: -Infinity, client: -Infinity, writer: -Infinity };
  private readonly idleSeries: Series[] = [];
  private readonly name = randomId();
  /** This counts the writes that were given up while an attempt could still arrive. */
  private epoch = 0;

  constructor(private readonly cluster: Cluster) {}

  /** Executes a SET, or a DEL of one key. */
  async write(command: Argument[], signal: AbortSignal | undefined): Promise<void> {
    const { cluster } = this;
    const began = now();
    const deadline = began + cluster.timeout;
    const name = command[0] === 'SET' ? 'SET' : 'DELEX';
    let hasSince = began >= this.unsupportedUntil[name];
    const series = this.idleSeries.pop() ?? { name: randomId(), writes: 0 };
    const suffix = began >= this.unsupportedUntil.writer ? `/${++series.writes}/${series.name}` : '';
    try {
      if (hasSince && await this.writeSince([name, ...command.slice(1)], suffix, began, signal)) return;
    } catch (error) {
      if (error instanceof UnknownOutcomeError || signal?.aborted) this.epoch++;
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
    let namesClient = began >= this.unsupportedUntil.client && suffix !== '';
    let overridingMark: string | undefined;
    for (let conflicts = 0; conflicts < CONFLICTS_MAX || overridingMark !== undefined;) {
      if (conflicts > CONFLICTS_MAX && now() >= began + cluster.timeout) {
        throw new UnavailableError('the write was refused until its time ran out');
      }
      const chosen = conflicts < CONFLICTS_MAX ? mark : overridingMark;
      const options = { lane, timeout: began + cluster.timeout - now(), signal } as const;
      // Of all attempts with one mark, at most one can succeed.
      const isDone = await exchange(cluster, 'idempotent', command, options, async (link) => {
        const send = (): Promise<Reply[]> =>
          link.send([[...command, 'SINCE', `${namesClient ? `${this.name}:${this.epoch}:` : ''}${chosen}${suffix}`]]);
        let replies = await send();
        while (suffix && replies[0] instanceof RefusedError && replies[0].message.startsWith('ERR the mark of SINCE')) {
          this.unsupportedUntil[namesClient ? 'client' : 'writer'] = now() + UNSUPPORTED_TIME;
          if (!namesClient) suffix = '';
          namesClient = false;
          replies = await send();
        }
        const [done, newMark, remembered = 0, offered] = asList(onlyReply(replies));
        overridingMark = offered === undefined ? undefined : asText(offered);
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
