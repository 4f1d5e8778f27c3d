/** Sends the transactions that depend on a receipt, and describes their failures. */
import type { Cluster } from './cluster';
import { hasCode, RefusedError, SynaxisError } from './errors';
import { laneForCommit } from './lane';
import { type Argument, asList, type Reply } from './protocol';
import { exchange, type Link, transact } from './request';

const SHOWN_LENGTH_MAX = 100;

/** A command of a commit has failed. The others took effect, and the message has become a dead letter. */
export class CommitError extends SynaxisError {
  constructor(message: string, code: string, readonly replies: Reply[]) {
    super(message, code);
  }
}

const shown = (argument: Argument): string => String(argument).slice(0, SHOWN_LENGTH_MAX);
export const hashTag = (name: string): string | undefined => /^[^{]*(\{[^}]+\})/.exec(name)?.[1];

/**
 * Executes commands, and then an acknowledgement. If its receipt is stale, the transaction has no effect.
 *
 * `onSent` is called whenever MULTI is written. The rest goes with it, or follows a reply that needs no flush, so it is
 * normally written before a QUEUE.CONSUME that starts at the same time returns.
 */
export async function commitWith(
  cluster: Cluster, commands: Argument[][], settlement: Argument[], onSent?: () => void,
): Promise<Reply[]> {
  const attempt = (link: Link): Promise<Reply> => {
    const replies = transact(link, [...commands, settlement]);
    onSent?.();
    return replies;
  };
  const options = { lane: laneForCommit(commands, settlement), outlivesClient: true } as const;
  return asList(await exchange(cluster, 'idempotent', settlement, options, attempt));
}

/** Returns an error for the first command that has failed. It shows the key, but no values. */
export function failedCommand(id: string, commands: Argument[][], replies: Reply[]): CommitError | undefined {
  const index = replies.findIndex((reply) => reply instanceof SynaxisError);
  const [reply, command = []] = [replies[index], commands[index]];
  if (!(reply instanceof SynaxisError)) return undefined;
  const text = `the message ${id} is not delivered again, because command ${index + 1} of its commit ` +
    `(${command.slice(0, 2).map(shown).join(' ')}) failed: ${reply.message}`;
  return new CommitError(text, reply.code, replies);
}

/** Adds to a CROSSGROUP error how to name the topic, and returns any other error unchanged. */
export function withNamingAdvice(error: unknown, topic: string, commands: Argument[][]): unknown {
  if (!(error instanceof RefusedError) || !hasCode(error, 'CROSSGROUP')) return error;
  const key = shown(commands[0]?.[1] ?? 'key');
  const tag = hashTag(topic) ?? hashTag(key) ?? '{app}';
  const tagged = (name: string): string => (hashTag(name) === tag ? name : tag + name);
  return new RefusedError(
    'CROSSGROUP a commit or a chain needs all its topics and keys in one Raft group: give them one hash tag, as in ' +
    `the topic '${tagged(topic)}' and the key '${tagged(key)}'. The server said: ${error.message}`, error.code);
}

/** Returns true if a commit has left writes without the acknowledgement, as it can at cluster version 12. */
export function stoppedHalfway(error: unknown): error is SynaxisError {
  return error instanceof SynaxisError && error.code === 'LIMIT' && error.message.includes('earlier writes remain');
}
