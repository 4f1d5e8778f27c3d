"""Tests elements of up to 64 MiB, and commands on very many elements."""
import os
import shutil

from harness import CALM, HEAVY, Cluster, blocked, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import encode
from support.backups import back_up, restore
from support.compat_data import make_snapshots, restart, speaker
from traits import traits

TRAITS = traits(tier='full', pbft=True)

MIB = 1 << 20
LONG = 'abcdefg' * (5 * MIB // 7)  # This exceeds a frame, a piece of a snapshot and a part of a checkpoint.


def prepare(cluster):
    wait_raised(cluster)


def fill(node):
    with node.client(timeout=120) as client:
        retry(client.cmd, 'SET', 'edited', LONG)
        for command in (('RPUSH', 'list', 'first', LONG, 'last'), ('SADD', 'set', LONG), ('HSET', 'hash', 'f', LONG),
                        ('ZADD', 'zset', 1, LONG), ('MSETNX', 'stored', LONG), ('APPEND', 'edited', 'x')):
            client.cmd(*command)


def check(node):
    with node.client(timeout=120) as client:
        assert retry(client.cmd, 'LRANGE', 'list', 0, -1) == ['first', LONG, 'last']
        assert client.cmd('SMEMBERS', 'set') == client.cmd('HVALS', 'hash') == client.cmd('ZRANGE', 'zset', 0, -1) == [LONG]
        assert client.cmd('SETRANGE', 'edited', len(LONG), 'y') == len(LONG) + 1
        assert client.cmd('MGET', 'stored', 'edited') == [LONG, LONG + 'y']


def test_long_elements_survive_snapshots_and_restarts():
    with Cluster(env={**CALM, **HEAVY}) as cluster:
        prepare(cluster)
        fill(cluster.nodes[0])
        make_snapshots(speaker(cluster.nodes[0]), cluster.all, ['a', 'b'])
        lost = cluster.nodes[2]
        lost.kill()
        shutil.rmtree(lost.data)
        lost.start()
        wait_for('the snapshot to arrive', lambda: 'caught up by a snapshot' in lost.log(), 120)
        check(lost)
        restart(cluster)
        check(cluster.nodes[1])


def test_long_elements_survive_a_backup():
    needs_raft('it restores one node only')
    with Cluster(1, CALM) as cluster, Cluster(1, start=False) as restored:
        prepare(cluster)
        fill(cluster.nodes[0])
        path = os.path.join(cluster.base, 'backup')
        back_up(cluster, path)
        restore(path, restored)
        restored.start()
        check(restored.nodes[0])


def pop_while_blocked(cluster, element):
    node = cluster.followers()[0]
    with cluster.nodes[0].client(timeout=120) as client, node.client(timeout=120) as worker:
        worker.send(encode('BLPOP', 'jobs', 0))
        wait_for('the worker to block', lambda: blocked(node) == 1)
        client.cmd('RPUSH', 'jobs', element, 'next')
        assert worker.cmd_reply() == ['jobs', element]
        assert worker.cmd('BRPOP', 'jobs', 0) == ['jobs', 'next']


@traits(tier='extended')
def test_a_blocking_pop_delivers_a_long_element():
    with Cluster(env=CALM) as cluster:
        prepare(cluster)
        pop_while_blocked(cluster, LONG)


def test_the_longest_element():
    with Cluster(env={**CALM, **HEAVY}) as cluster, cluster.nodes[0].client(timeout=120) as client:
        prepare(cluster)
        pop_while_blocked(cluster, 'x' * 64 * MIB)
        expect_error('LIMIT', client.cmd, 'RPUSH', 'other', 'x' * (64 * MIB + 1))


def test_a_pop_whose_reply_is_too_long_removes_nothing():
    push = "local item = string.rep(ARGV[1], 1024) for i = 1, 300 do redis.call('RPUSH', 'list', item) end"
    with Cluster(1, {**CALM, **HEAVY}) as cluster, cluster.nodes[0].client(timeout=120) as client:
        prepare(cluster)
        client.cmd('EVAL', push, 0, 'x' * 1024)
        expect_error('LIMIT', client.cmd, 'LPOP', 'list', 300)
        expect_error('LIMIT', client.cmd, 'BLMPOP', 0, 1, 'list', 'LEFT', 'COUNT', 300)
        assert client.cmd('LLEN', 'list') == 300


def test_a_script_that_has_written_may_store_a_longer_element():
    push = "return redis.call('RPUSH', 'list', string.rep(string.rep('x', 1024), 65537))"
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=120) as client:
        prepare(cluster)
        expect_error('LIMIT', client.cmd, 'EVAL', push, 0)
        assert client.cmd('EVAL', "redis.call('INCR', 'count') " + push, 0) == 1


@traits(tier='default')
def test_a_difference_with_many_operands_takes_linear_work():
    """Looking up each member in each operand would reach the work ceiling."""
    names = [f'small{i}' for i in range(20000)]
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=120) as client:
        prepare(cluster)
        client.cmd('SADD', 'big', *range(30000))
        client.cmd('EVAL', "for i, key in ipairs(KEYS) do redis.call('SADD', key, i) end", len(names), *names)
        assert sorted(map(int, client.cmd('SDIFF', 'big', *names))) == [0, *range(20001, 30000)]
        assert client.cmd('ZDIFFSTORE', 'rest', 1 + len(names), 'big', *names) == 10000
        expect_error('LIMIT', client.cmd, 'SRANDMEMBER', 'big', -2 ** 62)


def test_commands_on_a_million_elements():
    count = 1000000
    with Cluster(1, {**CALM, **HEAVY}) as cluster, cluster.nodes[0].client(timeout=300) as client:
        prepare(cluster)
        assert client.cmd('ZADD', 'zset', *(i // 2 for i in range(2 * count))) == count
        assert client.cmd('SORT', 'zset', 'DESC', 'STORE', 'list') == count
        assert client.cmd('COPY', 'zset', 'copy') == client.cmd('ZADD', 'copy', -1, 'kept') == 1
        assert client.cmd('ZREMRANGEBYSCORE', 'copy', 0, count) == count
        assert client.cmd('ZREMRANGEBYSCORE', 'zset', 0, f'({count // 2}') == count // 2
        assert client.cmd('RPUSH', 'list', *['same'] * count) == 2 * count
        assert client.cmd('LREM', 'list', 0, 'same') == count
        assert client.cmd('LINDEX', 'list', 0) == str(count - 1)
        assert client.cmd('BITFIELD', 'bits', *['INCRBY', 'u32', 0, 1] * (count // 4))[-1] == count // 4
