"""Tests strings of more than 1 MiB that are changed in place, or used in scripts and transactions."""
import random
import threading
from concurrent.futures import ThreadPoolExecutor

from harness import CALM, Cluster, expect_error, needs_raft, wait_for, wait_raised
from resp import Client
from streams_compare import Redis
from support.large_values import MIB, pipeline, transaction
from test_cache_coherence import BACK
from traits import traits

TRAITS = traits(tier='full', pbft=True)

PART = MIB // 4
RUN_ALL = """
local replies, at = {}, 1
while at <= #ARGV do
    table.insert(replies, redis.pcall(unpack(ARGV, at + 1, at + ARGV[at])))
    at = at + 1 + ARGV[at]
end
return replies
"""


def prepare(cluster):
    wait_raised(cluster)


def script(client, commands):
    arguments = [word for command in commands for word in (len(command), *command)]
    return pipeline(client, [('EVAL', RUN_ALL, 2, 'a', 'b', *arguments)])[0]


def random_command(rng):
    """Offsets and lengths lie around the ends of parts, and around the size from which a string has parts."""
    def offset():
        return max(0, rng.choice((0, 1, 3, 4, 4, 5)) * PART + rng.randint(-3, 3))

    def bit():
        return offset() * 8 + rng.randrange(8)

    key, other = rng.sample('ab', 2)
    piece = rng.randbytes(rng.choice((1, 2, 7, 7, PART + 1)))
    if rng.random() < 0.08:
        value = rng.choice((b'\0', b'\xff', b'k')) * offset()
        return rng.choice((('SET', key, value), ('MSET', key, value, other, piece), ('GETSET', key, value)))
    start = offset()
    return rng.choice((
        ('APPEND', key, piece), ('SETRANGE', key, offset(), piece), ('SETRANGE', key, offset(), piece),
        ('SETBIT', key, bit(), rng.randrange(2)), ('GETBIT', key, bit()), ('STRLEN', key),
        ('GETRANGE', key, start, start + 9), ('BITCOUNT', key, bit(), bit(), 'BIT'), ('BITCOUNT', key),
        ('BITPOS', key, rng.randrange(2), bit(), bit(), 'BIT'), ('BITPOS', key, rng.randrange(2), offset()),
        ('BITFIELD', key, 'GET', 'u9', bit(), 'INCRBY', 'i64', bit(), rng.getrandbits(60), 'SET', 'u17', bit(), 77),
        ('BITFIELD_RO', key, 'GET', 'i64', bit()), ('COPY', key, other, 'REPLACE'),
        rng.choice((('GET', key), ('MGET', key, other), ('GETDEL', key), ('RENAME', key, other))),
        rng.choice((('BITOP', 'XOR', key, key, other), ('EXPIRE', key, 9999), ('PERSIST', key), ('DEL', key)))))


def compare_with_redis(env):
    rng = random.Random(1)
    with Redis() as redis, Client(redis.port) as reference, Cluster(env={**CALM, **env}) as cluster:
        prepare(cluster)
        for run in (pipeline, transaction, script) * 8:
            commands = [random_command(rng) for _ in range(25)] + [('GET', 'a'), ('GET', 'b')]
            with rng.choice(cluster.nodes).client(timeout=60) as client:
                replies = run(client, commands)
            assert isinstance(replies, list), replies
            for command, ours, expected in zip(commands, replies, run(reference, commands), strict=True):
                assert ours == expected, [str(item)[:80] for item in (run.__name__, command, ours, expected)]


def test_edits_match_redis():
    compare_with_redis({})


def test_edits_match_redis_with_write_back():
    needs_raft('PBFT has no cached copies')
    compare_with_redis(BACK)


@traits(tier='default')
def test_the_limit_of_an_edit_never_splits_a_unit():
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=60) as client:
        prepare(cluster)
        assert client.cmd('SETRANGE', 'a', 64 * MIB - 1, 'x') == 64 * MIB
        expect_error('ERR', client.cmd, 'APPEND', 'a', 'y')
        expect_error('ERR', client.cmd, 'SETBIT', 'a', 64 * MIB * 8, 1)
        assert script(client, [('SET', 'b', 1), ('APPEND', 'a', 'y')])[1] == 64 * MIB + 1
        assert transaction(client, [('APPEND', 'a', 'z'), ('DEL', 'b')]) == [64 * MIB + 2, 1]
        assert client.cmd('GETRANGE', 'a', -3, -1) == 'xyz'
        expect_error('LIMIT', client.cmd, 'SETBIT', 'a', 0, 1)
        assert 'exceeds maximum' in transaction(client, [('SETRANGE', 'a', 512 * MIB, 'x')])[0]


@traits(tier='default')
def test_large_strings_are_compared_and_joined():
    value = 'v' * MIB + 'end'
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=60) as client:
        prepare(cluster)
        client.cmd('MSET', 'a', value, 'b', 'and', 'c', 'ab' * 600, 'd', 'ba' * 600)
        client.cmd('RPUSH', 'names', 'a')
        assert client.cmd('SORT', 'names', 'ALPHA', 'GET', '*') == [value]
        assert client.cmd('LCS', 'a', 'b') == 'nd' and client.cmd('LCS', 'c', 'd', 'LEN') == 1199
        expect_error('ERR', client.cmd, 'LCS', 'a', 'c')
        assert client.cmd('DELEX', 'a', 'IFEQ', value[:-1] + 'x') == 0
        assert client.cmd('DELEX', 'a', 'IFEQ', value) == 1


def test_repeated_edits_copy_nothing_and_leave_nothing_behind():
    """Copying the string for each edit would reach the work ceiling."""
    loop = "for i = 1, ARGV[1] do redis.call('SETBIT', KEYS[1], i * 7, 1) end return redis.call('BITCOUNT', KEYS[1])"
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=120) as client:
        prepare(cluster)
        for key, size, edits in ('a', 16 * MIB, 20000), ('b', MIB, 250000):
            client.cmd('SETRANGE', key, size - 1, '\0')
            assert client.cmd('EVAL', loop, 1, key, edits) == edits
        assert pipeline(client, [('APPEND', 'a', 'x')] * 100)[-1] == 16 * MIB + 100
        client.cmd('EVAL', "for i = 1, 50 do redis.call('SET', KEYS[1], ARGV[1]) end", 1, 'c', 'x' * 2 * MIB)
        rename = "for i = 1, 30000 do redis.call('RENAME', 'b', 'd') redis.call('RENAME', 'd', 'b') end return 1"
        assert client.cmd('EVAL', rename, 0) == 1 and client.cmd('BITCOUNT', 'b') == edits
        wait_for('only the three values to use memory',
                 lambda: 19 * MIB < cluster.nodes[0].metric('synaxis_cache_memory_bytes') < 20 * MIB)
        client.cmd('CACHE.LEASE', 'b')  # This command refuses a string that is in parts.


@traits(tier='default')
def test_an_edit_in_place_respects_the_memory_limit():
    with Cluster(1, {**CALM, 'CACHE_MEMORY': str(MIB)}) as cluster, cluster.nodes[0].client(timeout=60) as client:
        prepare(cluster)
        client.cmd('SET', 'a', 'x' * (MIB // 2))
        assert pipeline(client, [('SETRANGE', 'a', MIB - 1, 'y')])[0].startswith('OOM')
        assert pipeline(client, [('SETRANGE', 'a', 1, 'y'), ('APPEND', 'a', 'z'), ('GETRANGE', 'a', 0, 2)]) == \
            [MIB // 2, MIB // 2 + 1, b'xyx']


def test_a_reader_never_sees_half_an_edit():
    def write():
        with cluster.nodes[0].client(timeout=60) as writer:
            for number in range(100000):
                if done.is_set():
                    return
                writer.cmd('BITFIELD', 'a', 'SET', 'u32', 0, number, 'SET', 'u32', 2 * MIB * 8, number)

    with Cluster(env=CALM) as cluster, ThreadPoolExecutor(1) as pool, cluster.nodes[1].client(timeout=60) as client:
        prepare(cluster)
        client.cmd('SET', 'a', bytes(2 * MIB + 4))
        done = threading.Event()
        writing = pool.submit(write)
        try:
            for _ in range(20):
                value, = pipeline(client, [('GET', 'a')])
                assert len(value) == 2 * MIB + 4 and value[:4] == value[-4:], value[:80]
        finally:
            done.set()
        writing.result()
