"""Runs the same random transactions on Redis and on a three-node cluster, and compares the replies.

The transactions use a few keys, and a second client changes the watched ones.
"""
import os

from harness import SLOW, Cluster, needs_raft, wait_raised
from resp import encode
from streams_compare import Redis
from test_cache import VALUE_BYTES_MAX, Bytes
from test_cache_coherence import BACK
from test_cache_ops import TEMPLATES, shown
from test_cache_random import SEVERAL, MoreWords, alike, as_bytes

SEED = int(os.environ.get('SYN_TEST_SEED', '1'))
TRANSACTIONS = int(os.environ.get('SYN_TEST_TRANSACTIONS', '400'))
NOT_TOGETHER = ('FLUSHDB', 'FLUSHALL', 'LCS', 'OBJECT', 'MEMORY', 'EXPIRETIME', 'PEXPIRETIME')


# The second client avoids EX, because Synaxis treats a key that is set with a past expiry as never having existed.
TIMELESS = [words for words in TEMPLATES + SEVERAL if 'EX' not in words]


class TiedWords(MoreWords):
    """A command generator whose keys all belong to one group."""

    def key(self):
        return self.tied()

    def one(self, templates):
        """Returns a random command that both servers accept inside MULTI."""
        while True:
            words = self.command(templates)
            if words[0].upper() not in NOT_TOGETHER:
                return words

    def transaction(self, templates):
        """Returns three command lists: an optional WATCH, a second client's optional command, and the transaction."""
        watched = [['WATCH'] + self.keys()] if self.random.random() < 0.5 else []
        between = [self.one(TIMELESS)] if self.random.random() < 0.3 else []
        end = ['DISCARD'] if self.random.random() < 0.1 else ['EXEC']
        return watched, between, [['MULTI']] + [self.one(templates) for _ in range(self.random.randint(0, 8))] + [end, ['PING']]


def replies(client, commands):
    """Pipelines the commands and returns each raw reply. The reply to EXEC is a list with one item per command."""
    client.send(b''.join(encode(*as_bytes(words)) for words in commands))
    return [elements(client) if words == ['EXEC'] else client.raw_value() for words in commands]


def elements(client):
    head = client._line(None)
    if not head.startswith(b'*') or head == b'*-1':
        return [head]
    return [client.raw_value() for _ in range(int(head[1:]))]


def all_alike(kept, theirs, ours):
    return theirs == ours or (len(theirs) == len(ours) == len(kept) and all(alike(*three) for three in zip(kept, theirs, ours)))


def run(env, seed):
    words = TiedWords(seed)
    templates = TEMPLATES + SEVERAL * 2
    with Redis() as redis, Cluster(3, env={**env, 'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        theirs = [Bytes(redis.port, timeout=20 * SLOW) for _ in range(2)]
        theirs[0].cmd('CONFIG', 'SET', 'proto-max-bulk-len', VALUE_BYTES_MAX)
        ours = [Bytes(node.resp, timeout=20 * SLOW) for node in cluster.nodes]
        told = []
        for at in range(TRANSACTIONS):
            steps = words.transaction(templates)
            mine, other = ours[at % 3], ours[(at + 1) % 3]
            for commands, pair in zip(steps, ((theirs[0], mine), (theirs[1], other), (theirs[0], mine))):
                one, two = (replies(client, commands) for client in pair)
                for command, theirs_said, ours_said in zip(commands, one, two):
                    is_exec = command == ['EXEC']
                    same = all_alike(commands[1:-2], theirs_said, ours_said) if is_exec else alike(command, theirs_said, ours_said)
                    told.append(f'{command} -> {theirs_said if is_exec else shown(theirs_said)}')
                    assert same, f'seed {seed}: {command}\n  Redis:   {theirs_said}\n  Synaxis: {ours_said}\n  before:\n  ' + '\n  '.join(told[-30:])


def test_random_transactions_through():
    run({}, SEED)


def test_random_transactions_back():
    needs_raft('CACHE_WRITE_POLICY=back')
    run(BACK, SEED + 1)
