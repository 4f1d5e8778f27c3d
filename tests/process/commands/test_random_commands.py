"""Runs random sequences of all key and stream commands on Redis and on a cluster with the default layout.

Each sequence runs on four paths: one command at a time, in pipelines, in transactions and in scripts. The replies and
the final state must match those of Redis on the same path, and those of the other paths. Apart from clocks, only what
docs/commands.md lists under "What differs from Redis" is ignored. test_streams_random.py covers blocking reads.
"""
import functools
import os
import random
import shlex
import time

from harness import CALM, HEAVY, PBFT, Cluster, Skip, needs_raft, wait_raised
from resp import as_map
from streams_compare import Redis, consumer_creations
from support.comparison import LENGTH, SEED, Server, chunks, final_state, repeatable, report, same, without
from support.keyspace import HASHES, STRINGS
from support.random_commands import NAMES, Commands, templates
from support.random_geo_counters import GeoAndCounters
from support.random_hashes_zsets import HashesAndSortedSets, portable_scores
from support.random_lists import EDGE_CASES, ListCommands
from support.random_sizes import IN_ONE_PIPELINE, LONGEST, ON_ALL_PATHS, SizedCommands
from test_cache_coherence import BACK
from test_cache_ops import WORDS_THAT_ARE_WRONG
from traits import traits

TRAITS = traits(tier='full', pbft=True)

REDIS_7_4 = os.environ.get('SYN_TEST_REDIS_7_4')  # the path of a redis-server that is newer than Debian's
# The numbers of sequences. Under PBFT a command costs about three times as much.
SHORT_RUN = 12
LONG_RUN = int(os.environ.get('SYN_TEST_SEQUENCES', (100 if os.environ.get('SYN_FULL') else 40) // (3 if PBFT else 1)))
SIZES_RUN = 1 if PBFT else 2

# The cluster refuses these in transactions and scripts, so those paths send them by themselves.
NOT_NESTED = ('FLUSHALL', 'SWAPDB')
# Redis 7.0 refuses these in scripts. Later versions run them without blocking, as the cluster does.
BLOCKING_POPS = ('BLPOP', 'BRPOP', 'BLMPOP', 'BLMOVE', 'BRPOPLPUSH', 'BZPOPMIN', 'BZPOPMAX', 'BZMPOP')
# With write-back these do not see the strings that have not been flushed.
LISTING = ('KEYS', 'SCAN', 'DBSIZE', 'RANDOMKEY', 'FLUSHDB')
STREAM_READS = ('XLEN', 'XRANGE', 'XREVRANGE', 'XREAD', 'XREADGROUP', 'XPENDING', 'XINFO')
# These errors go on in other words than those of Redis 7.0.
REWORDED_ERRORS = ('-ERR Unknown Redis command called from script', '-ERR Unbalanced ')
# Lua cannot pass many more arguments than this to a function.
UNPACKED_MAX = 7000

RUN_ALL = """
redis.setresp(tonumber(ARGV[1]))
local replies, at = {}, 2
while at <= #ARGV do
  local count = tonumber(ARGV[at])
  replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + count)) or false
  at = at + count + 1
end
return replies"""


# The four paths. Each returns one reply for each command, and appends (command, reply) to `extra` for what else it sent.


def alone(server, commands, _rng, _extra):
    return [server.client().one(*words) for words in commands]


def pipelined(server, commands, rng, _extra):
    return [reply for run, _ in chunks(commands, rng) for reply in server.client().pipeline(run)]


def transaction(client, commands, extra):
    """Repeats a transaction until it commits, without its WATCH and without the commands that could not be queued."""
    _, *queued, result = client.pipeline([['MULTI'], *commands, ['EXEC']])
    if isinstance(result, list):
        extra.append((['EXEC'], 'committed'))
        return result[1:]
    extra.append((['EXEC', *map(' '.join, commands)], result))
    accepted = [words for words, reply in zip(commands, queued) if reply == '+QUEUED']
    assert len(accepted) < len(commands) or result[0] == '_', f'EXEC of {commands!r:.900} failed: {result}'
    replies = iter(transaction(client, accepted, extra))
    return [next(replies) if reply == '+QUEUED' else reply for reply in queued]


def in_transactions(server, commands, rng, extra):
    """Half of the transactions watch some keys, and their first command is sent by another client after the WATCH."""
    replies = []
    for run, nested in chunks(commands, rng, lambda words: words[0] in NOT_NESTED):
        client = server.client()
        # Redis 7.0 stores a key whose expiry has passed, and removes it later. The cluster never creates it.
        # When a BITFIELD write fails, Redis lengthens the string without aborting a WATCH.
        if nested and rng.random() < 0.5 and not {'EXAT', 'PXAT', 'FAIL'} & {word.upper() for word in run[0]}:
            watched = [name for name in NAMES if rng.random() < (0.8 if name in run[0][1:3] else 0.3)]
            extra.append((['WATCH', *watched, 'and then', *run[0]], client.one('WATCH', *watched)))
            replies.append(server.client().one(*run.pop(0)))
        replies += transaction(client, run, extra) if nested else client.pipeline(run)
    return replies


def in_scripts(server, commands, rng, _extra):
    def sends_alone(words):
        return words[0] in NOT_NESTED + BLOCKING_POPS or words[0] == 'MOVE' or (words[0] == 'COPY' and 'DB' in words) or len(words) > UNPACKED_MAX

    replies = []
    for run, nested in chunks(commands, rng, sends_alone):
        if nested:
            # With write-back a script must declare its keys, and a corrupted command may take any argument for one.
            keys = sorted({word for words in run for word in words[1:] if len(word) < 1000}) if server.declares_keys else []
            arguments = [word for words in run for word in (str(len(words)), *words)]
            result = server.client().one('EVAL', RUN_ALL, str(len(keys)), *keys, str(server.proto), *arguments)
            assert isinstance(result, list) and len(result) == len(run) + 1, f'the script of {run!r:.900} failed: {result!r:.900}'
            replies += result[1:]
        else:
            replies += server.client().pipeline(run)
    return replies


PATHS = (alone, pipelined, in_transactions, in_scripts)


def in_one_pipeline(server, commands, _rng, _extra):
    return server.client().pipeline(commands)


# Comparing replies


def portable(words, reply, newer_redis=False):
    """Removes the documented differences from Redis from a repeatable reply."""
    command = ' '.join(words[:2]).upper()
    if isinstance(reply, str) and reply[0] in '-_':
        return next((start for start in REWORDED_ERRORS if reply.startswith(start)), reply)
    if command.startswith(('Z', 'BZ')):
        return portable_scores(reply, exact=newer_redis and words[0] != 'ZSCAN')
    if command == 'OBJECT ENCODING':
        return 'a string' if reply in ('$int', '$embstr', '$raw') else reply
    if command in ('OBJECT REFCOUNT', 'MEMORY USAGE') or words[:2] == ['XGROUP', 'createconsumer']:
        return reply[0]
    if words[0] == 'XINFO':
        return without(reply, ('$radix-tree-keys', '$radix-tree-nodes', '$entries-read', '$lag', '$active-time'))
    return reply


class Comparison:
    """Redis and a cluster that receive the same sequences; a context manager."""

    def __init__(self, redis, cluster, write_back=False):
        wait_raised(cluster)
        self.write_back, self.newer_redis = write_back, redis.version != '7.0'
        self.servers = {proto: (Server([redis.port] * 2, proto, True), Server([node.resp for node in cluster.nodes], proto, False))
                        for proto in (2, 3)}
        with cluster.nodes[0].client() as client:
            groups = [client.cmd('SELECT', number) and as_map(client.cmd('CACHE.STATE', 'a'))['group'] for number in range(16)]
        # MOVE and COPY reach only the databases that are in the same group.
        self.other_database = groups.index(groups[0], 1)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for pair in self.servers.values():
            for server in pair:
                server.close()

    def run(self, server, path, commands, seed):
        """Returns the (command, repeatable reply) pairs of the sequence and the final state, and those of the path."""
        server.declares_keys, extra = self.write_back or seed % 3 == 0, []
        assert server.client().one('FLUSHALL') == '+OK'
        replies = path(server, commands, random.Random(seed), extra)
        pairs = [*zip(commands, replies), *final_state(server, (0, self.other_database), not self.write_back)]
        return [(words, repeatable(words, reply)) for words, reply in pairs], extra

    def may_miss_a_string(self, words, *replies):
        return self.write_back and words[0] in STREAM_READS and any(reply[0] == '-' and 'WRONGTYPE' in reply for reply in replies if reply)

    def check(self, commands, seed, proto, paths=PATHS):
        began, first = time.monotonic(), None
        for path in paths:
            (theirs, their_extra), (ours, our_extra) = (self.run(server, path, commands, seed) for server in self.servers[proto])
            seconds, where = time.monotonic() - began + 2, f'seed {seed}, RESP{proto}, {path.__name__}'
            first = first or (theirs, ours)
            for expected, actual in ((theirs, ours), (their_extra, our_extra)):
                for at, ((words, one), (_, other)) in enumerate(zip(expected, actual)):
                    if not self.may_miss_a_string(words, one, other):
                        replies = (portable(words, reply, self.newer_redis) for reply in (one, other))
                        assert same(words, *replies, seconds), report(where, expected, at, 'Redis', one, other)
                assert len(expected) == len(actual), where
            # A path changes some replies in Redis too, for example the errors and large integers of a script.
            for at, ((words, one), (_, other)) in enumerate(zip(first[1], ours)):
                if same(words, first[0][at][1], theirs[at][1], seconds) and not self.may_miss_a_string(words, theirs[at][1], one, other):
                    assert same(words, one, other, seconds), report(where, theirs, at, 'Alone', one, other)


def compare(seeds, env, generator=Commands, redis_server=Redis):
    with redis_server() as redis, Cluster(3, env=env) as cluster, Comparison(redis, cluster, env.get('CACHE_WRITE_POLICY') == 'back') as both:
        for seed in seeds:
            commands = generator(seed, both.other_database).sequence(LENGTH)
            commands = [each for words in commands for each in (words, *consumer_creations(words))]
            both.check([words for words in commands if not (both.write_back and words[0] in LISTING)], seed, 2 + seed % 2)


def test_short_run():
    compare(range(SEED, SEED + SHORT_RUN), CALM)


def test_long_run():
    compare(range(SEED + 1000, SEED + 1000 + LONG_RUN), CALM)


def test_long_run_with_write_back():
    needs_raft('there is no write-back')
    compare(range(SEED + 2000, SEED + 2000 + LONG_RUN), BACK)


def test_long_run_with_write_back_and_three_cached_copies():
    needs_raft('there is no write-back')
    compare(range(SEED + 3000, SEED + 3000 + LONG_RUN), {**BACK, 'CACHE_SIZE': '3', 'CACHE_POLICY': 's3fifo'})


@traits(tier='extended')
def test_short_run_of_lists():
    compare(range(SEED, SEED + SHORT_RUN // 2), CALM, ListCommands)


def test_long_run_of_lists():
    compare(range(SEED + 4000, SEED + 4000 + LONG_RUN), CALM, ListCommands)


def test_long_run_of_lists_with_write_back():
    needs_raft('there is no write-back')
    compare(range(SEED + 5000, SEED + 5000 + LONG_RUN // 2), BACK, functools.partial(ListCommands, reads_strings=False))


def test_short_run_of_hashes():
    compare(range(SEED, SEED + SHORT_RUN // 2), CALM, HashesAndSortedSets)


def test_long_run_of_hashes():
    compare(range(SEED + 6000, SEED + 6000 + LONG_RUN), CALM, HashesAndSortedSets)


def test_long_run_of_hashes_with_write_back():
    needs_raft('there is no write-back')
    compare(range(SEED + 7000, SEED + 7000 + LONG_RUN // 2), BACK, HashesAndSortedSets)


def test_long_run_of_hashes_beside_redis_7_4():
    """Adds field expiry and the newer options, and compares the text of scores."""
    if not REDIS_7_4:
        raise Skip('SYN_TEST_REDIS_7_4 does not name a redis-server')
    compare(range(SEED + 8000, SEED + 8000 + LONG_RUN), CALM, functools.partial(HashesAndSortedSets, newer_redis=True),
            functools.partial(Redis, program=REDIS_7_4, version='7.4'))


def test_short_run_of_geo_and_counters():
    compare(range(SEED, SEED + SHORT_RUN // 3), CALM, GeoAndCounters)


def test_long_run_of_geo_and_counters():
    compare(range(SEED + 9000, SEED + 9000 + LONG_RUN // 4), CALM if PBFT else BACK, GeoAndCounters)


def compare_sizes(seeds, rows, paths):
    with Redis() as redis, Cluster(3, env={**CALM, **HEAVY, 'REQUEST_TIMEOUT': '60s'}) as cluster, Comparison(redis, cluster) as both:
        for seed in seeds:
            generator = SizedCommands(seed, both.other_database)
            for template, thresholds in rows:
                for threshold in thresholds:
                    both.check(generator.around(template, threshold), seed, generator.pick(2, 3), paths)


@traits(long_timeout=True)
def test_sizes_on_all_paths():
    compare_sizes(range(SEED, SEED + SIZES_RUN), ON_ALL_PATHS, PATHS)


@traits(long_timeout=True)
def test_sizes_in_one_pipeline():
    compare_sizes(range(SEED, SEED + SIZES_RUN), IN_ONE_PIPELINE, [in_one_pipeline])
    if not PBFT:
        compare_sizes([SEED | 1], LONGEST, [in_one_pipeline])


def test_invalid_arguments():
    """Checks the text of each error, and which of two errors is reported."""
    with Redis() as redis, Cluster(3, env=CALM) as cluster, Comparison(redis, cluster) as both:
        both.check([shlex.split(line) for line in WORDS_THAT_ARE_WRONG], 1, 3)
        both.check([line.split() for line in templates(EDGE_CASES)], 1, 2)


@traits(tier='default')
def test_the_short_run_has_every_command():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        listed = {name for category in ('string', 'bitmap', 'keyspace', 'stream', 'list', 'set', 'hash', 'sortedset', 'geo', 'hyperloglog')
                  for name in client.cmd('COMMAND', 'LIST', 'FILTERBY', 'ACLCAT', category)}
    assert {'get', 'setbit', 'del', 'xadd', 'xgroup|setid'} <= listed
    commands = [words for seed in range(1, 1 + SHORT_RUN) for words in Commands(seed, 1).sequence(LENGTH)]
    commands += [words for seed in range(1, 1 + SHORT_RUN // 2) for words in ListCommands(seed, 1).sequence(LENGTH)]
    commands += [words for seed in range(1, 1 + SHORT_RUN // 2) for words in HashesAndSortedSets(seed, 1, True).sequence(LENGTH)]
    commands += [words for seed in range(1, 1 + SHORT_RUN // 3) for words in GeoAndCounters(seed, 1).sequence(LENGTH)]
    commands += [line.split() for line, _, _ in HASHES + STRINGS]  # Redis 7.0 lacks these.
    generated = {'|'.join(words[:length]).lower() for words in commands for length in (1, 2)}
    generated |= {'xackdel', 'xdelex'}  # Redis 7.0 lacks these; see test_stream_references.py.
    generated |= {'dump', 'restore'}  # Payloads differ from those of Redis; see test_dump.py.
    assert not listed - generated, f'add templates to random_commands.py for {sorted(listed - generated)}'
