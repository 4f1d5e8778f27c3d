"""Key memory by database: the largest is refused first, and quotas hold on every path, evict, and are durable."""
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from harness import CALM, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, as_map, encode
from support.archiver import Archiver
from support.backups import back_up, restore
from support.compat_data import make_snapshots, speaker
from support.database_usage import is_full, usage_of
from support.layouts import typed
from support.memory import connect
from support.transactions import pipeline
from traits import traits

TRAITS = traits(pbft=True)

VALUE = 'x' * 10000
QUOTAS = {'maxmemory-db3': 5000, 'queue-memory-db0': 1 << 30, 'lock-memory-db7': 1 << 20, 'disk-db15': 1 << 40}


@contextmanager
def running(count: int = 1, **env: str) -> Iterator[Cluster]:
    with Cluster(count, env={**CALM, 'REQUEST_TIMEOUT': '60s', **env}) as cluster:
        wait_raised(cluster)
        yield cluster


def succeeds(client: Any, *command: object) -> bool:
    try:
        retry(client.cmd, *command)
    except RespError as error:
        assert error.word == ('EXECABORT' if command == ('EXEC',) else 'OOM') and 'OOM ' in error.text, error.text
        return False
    return True


def fill(client: Any, value: str = VALUE) -> int:
    """Writes keys until one is refused, and returns their number."""
    return next(i for i in range(2000) if not succeeds(client, 'SET', f'{len(value)}:{i}', value))


def used_by(client: Any, database: int) -> int:
    return int(usage_of(client).get((database, 'keys'), {'used': 0})['used'])


@traits(tier='extended')
def test_the_largest_database_is_refused_first() -> None:
    with running(3, CACHE_MEMORY='2mb') as cluster:
        large, medium = connect(cluster.nodes[0], 1), connect(cluster.nodes[1], 2)
        assert 195 <= fill(large) <= 209
        assert '(database 1, keys)' in expect_error('OOM', large.cmd, 'SET', 'more', VALUE)
        wait_for('INFO to show it', lambda: is_full(medium, 1, 'keys'))
        assert all(succeeds(medium, 'SET', i, VALUE) for i in range(10))
        wait_for('the end of the reserve', lambda: not succeeds(medium, 'SET', 'probe', VALUE * 5) or not medium.cmd('DEL', 'probe'))
        # A script carries the largest database far beyond the reserve.
        large.cmd('EVAL', "redis.call('DEL', 'none') redis.call('SETRANGE', 'huge', 900000, 'x')", 0)
        for database in (0, *range(3, 16)):
            assert succeeds(connect(cluster.nodes[2], database), 'HSET', 'h', 'f', 'v')
        large.cmd('FLUSHDB')
        wait_for('room', lambda: succeeds(medium, 'SET', 'probe', VALUE * 50))


def test_a_quota_holds_on_every_path() -> None:
    with running(GROUPS='1') as cluster:
        other, full = connect(cluster.nodes[0], 0), connect(cluster.nodes[0], 3)
        other.cmd('SET', 'a', 'v')
        other.cmd('SADD', 'set', 'm')
        other.send(encode('DUMP', 'set'))
        dump = other.read()
        other.cmd('XADD', 'stream', '*', 'f', 'v')
        other.cmd('CONFIG', 'SET', 'maxmemory-db3', 55000)
        assert fill(full) == 5
        other.cmd('CONFIG', 'SET', 'maxmemory-db3', '1b')
        for command in (('SET', 'k', 'v'), ('SET', 'k', VALUE * 200), ('APPEND', '10000:0', 'v'), ('SETRANGE', 'k', 1 << 22, 'v'),
                        ('RPUSH', 'k', 'v'), ('XADD', 'k', '*', 'f', 'v'), ('CACHE.LEASE', 'k'),
                        ('RESTORE', 'k', 0, dump), ('EVAL', "return redis.call('INCR', 'k')", 0)):
            assert '(database 3, keys)' in expect_error('OOM', full.cmd, *command), command[0]
        for crossing in (('MOVE', 'a', 3), ('RENAME', 'set', '{db#3}k'), ('SMOVE', 'set', '{db#3}k', 'm'),
                         ('MSET', 'b', 'v', '{db#3}k', 'v'), ('SUNIONSTORE', '{db#3}k', 'set'),
                         *(('COPY', key, 'k', 'DB', 3) for key in ('a', 'set', 'stream'))):
            assert '(database 3, keys)' in expect_error('OOM', other.cmd, *crossing), crossing
        replies = pipeline(other, [('MULTI',), ('SET', 'b', 'v'), ('SET', '{db#3}k', 'v'), ('EXEC',)])
        assert replies[-1].word == 'EXECABORT' and any('(database 3, keys)' in str(reply) for reply in replies), replies
        assert (other.cmd('DBSIZE'), full.cmd('DBSIZE')) == (3, 5)
        assert full.cmd('EVAL', "redis.call('DEL', '10000:0') return redis.call('INCR', 'done')", 0) == 1
        assert full.cmd('MOVE', 'done', 0) == 1
        other.cmd('CONFIG', 'SET', 'maxmemory-db3', 0)
        assert succeeds(full, 'SET', 'k', VALUE)


def test_every_type_counts_in_the_database_of_its_key() -> None:
    with running(GROUPS='1') as cluster:
        first, second = connect(cluster.nodes[0], 1), connect(cluster.nodes[0], 2)
        for size, *commands in ((2000000, ('SET', 'k', VALUE * 200)), (200000, ('RPUSH', 'k', *[VALUE] * 20)),
                                (10000, ('XADD', 'k', '*', 'f', VALUE), ('XGROUP', 'CREATE', 'k', 'g', 0))):
            for command in commands:
                first.cmd(*command)
            first.cmd('MOVE', 'k', 2)
            wait_for('the move', lambda size=size: used_by(first, 1) == 0 and size < used_by(first, 2) < size * 1.5)
            second.cmd('FLUSHDB')
            wait_for('the flush', lambda: used_by(first, 2) == 0)


def count_commits(client: Any) -> int:
    """Stores 100,000 bytes for each message of a topic, exactly once, and returns how often that succeeds."""
    def commit() -> bool:
        message, = retry(client.cmd, 'QUEUE.CONSUME', 'in', 'GROUP', 'g', 'CONSUMER', 'w', 'BLOCK', 20000, 'SHARED')
        client.cmd('MULTI')
        client.cmd('HSET', 'results', os.urandom(4).hex(), 'x' * 100000)
        client.cmd('QUEUE.ACK', 'in', 'GROUP', 'g', as_map(message)['receipt'])
        return succeeds(client, 'EXEC')

    return next(i for i in range(20) if not commit())


def test_workers_drain_a_full_database_within_a_bound() -> None:
    with running() as cluster:
        client = connect(cluster.nodes[0], 3)
        client.cmd('CONFIG', 'SET', 'maxmemory-db3', 320000)
        client.cmd('QUEUE.CREATE', 'in')
        client.cmd('QUEUE.PUBLISHBATCH', 'in', 20, *['x'] * 20)
        fill(client)
        fill(client, 'x' * 500)
        assert count_commits(client) == 10


@traits(tier='full')
def test_workers_drain_a_database_far_above_its_quota() -> None:
    with running(GROUPS='1') as cluster:
        client = connect(cluster.nodes[0], 3)
        client.cmd('QUEUE.PUBLISHBATCH', 'in', 40, *['x'] * 40)
        for key in ('first', 'second'):
            client.cmd('CONFIG', 'SET', 'maxmemory-db3', 0)
            client.cmd('SET', key, VALUE * 30)
            client.cmd('CONFIG', 'SET', 'maxmemory-db3', 1000)
            assert count_commits(client) == 10
        make_snapshots(speaker(cluster.nodes[0]), cluster.all, ['a'])
        for node in cluster.all:
            node.kill()
        cluster.start()
        assert count_commits(connect(cluster.nodes[0], 3)) == 0


def test_a_database_with_a_policy_evicts_only_its_own_keys() -> None:
    with running(MAXMEMORY_POLICY='allkeys-lru', KEYSPACE='sharded') as cluster:
        clients = [connect(cluster.nodes[0], database) for database in range(3)]
        wait_for('the policy', lambda: clients[0].cmd('CONFIG', 'GET', 'maxmemory-policy')[1] == 'allkeys-lru')
        clients[0].cmd('CONFIG', 'SET', 'maxmemory-db0', 300000, 'maxmemory-db1', 300000)
        for client in reversed(clients):
            assert all(succeeds(client, 'SET', i, VALUE) for i in range(60))
        wait_for('the eviction', lambda: 0 < clients[0].cmd('DBSIZE') < 30 and clients[1].cmd('DBSIZE') == 29)
        assert clients[2].cmd('DBSIZE') == 60


def test_a_quota_holds_with_write_back() -> None:
    needs_raft('there is no write-back')
    with running(CACHE_WRITE_POLICY='back') as cluster:
        client = connect(cluster.nodes[0], 3)
        client.cmd('CONFIG', 'SET', 'maxmemory-db3', 5000)
        wait_for('a refusal', lambda: not succeeds(client, 'APPEND', 'k', 'x' * 1000))


def test_only_administrators_set_quotas() -> None:
    with running() as cluster:
        admin, tenant = connect(cluster.nodes[0], 0), connect(cluster.nodes[0], 3)
        for value in ('-1', 'much', '', 1 << 63):
            assert 'memory value' in expect_error('ERR', admin.cmd, 'CONFIG', 'SET', 'disk-db3', '1b', 'disk-db4', value)
        expect_error('ERR', admin.cmd, 'CONFIG', 'SET', 'disk-db16', '1b')
        admin.cmd('ACL', 'SETUSER', 'app', 'on', '>a-long-enough-password', '~*', '+@all', 'db=3')
        tenant.cmd('AUTH', 'app', 'a-long-enough-password')
        expect_error('NOPERM', tenant.cmd, 'CONFIG', 'SET', 'disk-db3', 0)
        assert tenant.cmd('CONFIG', 'GET', 'disk-db*') == ['disk-db3', '0']


@traits(tier='full')
def test_quotas_survive_restarts_and_a_restore() -> None:
    needs_raft('backups are made differently')
    with running(3) as old, Cluster(1, start=False) as new:
        client = connect(old.nodes[0], 3)
        client.cmd('XADD', 'stream', '*', 'f', VALUE)
        settings = {'maxmemory': 1 << 28, **QUOTAS}
        for name, value in settings.items():
            client.cmd('CONFIG', 'SET', name, value)
        make_snapshots(speaker(old.nodes[0]), old.all, ['a'])
        for node in old.all:
            node.kill()
        old.start()
        path = os.path.join(old.base, 'file.backup')
        back_up(old, path)
        restore(path, new)
        new.start()
        for node in old.nodes + new.nodes:
            client = connect(node, 3)
            assert not succeeds(client, 'SET', 'k', 'v')
            assert client.cmd('XLEN', 'stream') == 1
            assert as_map(client.cmd('CONFIG', 'GET', *settings)) == {name: str(value) for name, value in settings.items()}


def test_an_archive_replays_a_quota() -> None:
    needs_raft('archives are made differently')
    with running() as old, Archiver(old) as archive, Cluster(1, start=False) as new:
        archive.catch_up()
        client = connect(old.nodes[0], 3)
        client.cmd('CONFIG', 'SET', 'maxmemory-db3', 25000)
        assert fill(client) == 2
        archive.catch_up()
        archive.stop()
        restore(archive.path, new)
        new.start()
        assert not succeeds(connect(new.nodes[0], 3), 'SET', 'k', VALUE)


def test_a_quota_is_refused_for_nodes_that_do_not_store_it() -> None:
    needs_raft('all nodes serve the same')
    with typed({'n1': 'lock_manager', 'n2': 'queue_node,cache_node'}) as cluster:
        wait_raised(cluster)
        client = connect(cluster.nodes[0], 3)
        assert 'NODE_TYPE' in expect_error('ERR', client.cmd, 'CONFIG', 'SET', 'lock-memory-db3', '1b')
        retry(client.cmd, 'CONFIG', 'SET', 'maxmemory-db3', '1b', 'queue-memory-db3', '1gb', 'disk-db3', '1gb')
        assert not succeeds(client, 'SET', 'k', 'v')
