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
import { PIPELINED_LENGTH_MAX } from './lane';
import { type Argument, asList, asNumber, asText, checked, randomId, type Reply } from './protocol';
import { exchange, onlyReply, request, type RequestOptions, transact } from './request';
import { now } from './time';

const FIRST_MARK = '0';
const CONFLICTS_MAX = 2;
// After a refusal, the client waits this long to try whether the cluster version has been raised.
const VERSION_12_ASSUMED_TIME = 60_000;
const VERSION_12_REFUSALS_OF_DELEX = /the 'delex' command|DELEX has no SINCE/;
const UPGRADE_ADVICE = 'ERR this library needs cluster version 12: upgrade the cluster. The server said: ';

/** A name under which writes are numbered. Each write must end before the next begins. */
interface Series {
  readonly name: string;
  writes: number;
}

/** Says what to do if the server has refused the syntax of SINCE. Returns any other error as it is. */
function withAdvice(error: unknown): unknown {
  const isTooOld = error instanceof RefusedError && /^ERR (syntax error|the mark of SINCE)/.test(error.message);
  return isTooOld ? new RefusedError(UPGRADE_ADVICE + error.message, error.code) : error;
}

export class Writer {
  /** This holds the latest position in each Raft group's log that a write has returned. */
  private readonly marks = new Map<number | undefined, string>();
  private watchUntil = -Infinity;
  private omitEpochUntil = -Infinity;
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
    const deletes = command[0] !== 'SET';
    let watches = deletes && began < this.watchUntil;
    const series = this.idleSeries.pop() ?? { name: randomId(), writes: 0 };
    const conditional = deletes ? ['DELEX', ...command.slice(1)] : command;
    try {
      if (!watches && await this.writeSince(conditional, `/${++series.writes}/${series.name}`, began, signal)) return;
    } catch (error) {
      if (error instanceof UnknownOutcomeError || signal?.aborted) this.epoch++;
      // An unknown outcome can have the same text, and must not be followed by another attempt.
      watches = (error instanceof DeniedError || error instanceof RefusedError) &&
        VERSION_12_REFUSALS_OF_DELEX.test(error.message);
      if (!watches) throw withAdvice(error);
      this.watchUntil = now() + VERSION_12_ASSUMED_TIME;
    } finally {
      this.idleSeries.push(series);
    }
    const options = (): RequestOptions => ({ lane: 'exclusive', timeout: deadline - now(), signal });
    if (!watches || !await this.deleteWatched(command, options())) await request(cluster, 'once', command, options());
  }

  /** Returns false if nothing was done, because the key kept changing. */
  private async writeSince(
    command: Argument[], suffix: string, began: number, signal: AbortSignal | undefined,
  ): Promise<boolean> {
    const { cluster } = this;
    const group = cluster.router.groupOf(command);
    const lane = (command[2]?.length ?? 0) > PIPELINED_LENGTH_MAX ? 'exclusive' : 'second';
    let mark = this.marks.get(group) ?? this.marks.get(undefined) ?? FIRST_MARK; // Groups are unknown at first.
    let namesClient = began >= this.omitEpochUntil;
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
        const [first] = replies;
        if (namesClient && first instanceof RefusedError && first.message.startsWith('ERR the mark of SINCE')) {
          this.omitEpochUntil = now() + VERSION_12_ASSUMED_TIME;
          namesClient = false;
          replies = await send();
        }
        const [done, newMark, remembered, offered] = asList(onlyReply(replies));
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

  /** Uses WATCH, where cluster version 12 refuses DELEX. Returns false if nothing was done. */
  private async deleteWatched(command: Argument[], options: RequestOptions): Promise<boolean> {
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
