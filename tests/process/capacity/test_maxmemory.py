"""CONFIG SET maxmemory: its effect on every node, its special values, and that it is durable."""
import os
import shutil

from harness import CALM, RETRY_WORDS, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError
from support.backups import back_up, restore
from support.compat_data import make_snapshots, speaker
from support.memory import connect, info, used
from traits import traits

TRAITS = traits(pbft=True)

SETTING = 2 << 20


def new_cluster(count, **options):
    return Cluster(count, env={**CALM, 'REQUEST_TIMEOUT': '60s', 'CACHE_MEMORY': str(SETTING)}, **options)


def repeat(node, *words, database=0):
    """Runs a command that is safe to repeat."""
    with connect(node, database) as client:
        return retry(lambda: client.cmd(*words), words=(*RETRY_WORDS, 'UNCERTAIN'))


def set_limit(node, value):
    assert repeat(node, 'CONFIG', 'SET', 'maxmemory', value) == 'OK'


def await_shown(nodes, value):
    for node in nodes:
        wait_for(f'{node.name} to show {value}', lambda node=node: repeat(node, 'CONFIG', 'GET', 'maxmemory')[1] == str(value))


def fits(node, size, database=0):
    try:
        repeat(node, 'SETRANGE', 'probe', size, 'x', database=database)
    except RespError as error:
        assert error.word == 'OOM', error.text
        return False
    repeat(node, 'DEL', 'probe', database=database)
    return True


def test_the_limit_holds_on_every_node_and_in_every_database():
    with new_cluster(3) as cluster:
        wait_raised(cluster)
        for value, shown, size, expected in ((1, 1, 1, False), ('16mb', 16 << 20, 2 * SETTING, True), ('3m', 3000000, 2 * SETTING, False),
                                             (0, 0, 2 * SETTING, True), ('default', SETTING, 2 * SETTING, False)):
            set_limit(cluster.nodes[1], value)
            await_shown(cluster.nodes, shown)
            for database, node in enumerate(cluster.nodes):
                wait_for(f'the limit {value}', lambda args=(node, size, database), expected=expected: fits(*args) == expected)


def test_a_lower_limit_evicts():
    with new_cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        repeat(node, 'MSET', *(word for i in range(100) for word in (i, 'x' * 10000)))
        repeat(node, 'CONFIG', 'SET', 'maxmemory', 500000, 'maxmemory-policy', 'allkeys-random')
        wait_for('the eviction', lambda: used(node) <= 500000)
        assert 20 < repeat(node, 'DBSIZE') <= 50


def test_a_node_keeps_to_what_it_can_hold():
    with new_cluster(3, start=False) as cluster:
        large, small = cluster.nodes[:2]
        large.env['CACHE_MEMORY'] = '1024gb'
        cluster.start()
        wait_raised(cluster)
        with small.client() as client:
            capacity = int(info(client, 'total_system_memory')) // 2
            for value in ('-1', 'much', '', '99999999999999g'):
                assert 'must be a memory value' in expect_error('ERR', set_limit, small, value)
            assert f'at most {capacity} bytes' in expect_error('ERR', set_limit, small, capacity + 1)
            set_limit(small, capacity)
            set_limit(large, capacity + 1)
            await_shown(cluster.nodes, capacity + 1)
            assert info(client, 'maxmemory') == str(capacity)


@traits(tier='full')
def test_the_limit_survives_restarts_a_lost_disk_and_a_restore():
    needs_raft('backups are made differently')
    with new_cluster(3) as old, new_cluster(1, start=False) as new:
        wait_raised(old)
        set_limit(old.nodes[0], '16mb')
        make_snapshots(speaker(old.nodes[0]), old.all, ['a'])
        for node in old.all:
            node.kill()
        shutil.rmtree(old.nodes[2].data)
        old.start()
        path = os.path.join(old.base, 'file.backup')
        back_up(old, path)
        restore(path, new)
        new.nodes[0].start()  # Only the release that has restored a directory can start on it, even with --beside.
        new.wait_ready()
        await_shown(old.nodes + new.nodes, 16 << 20)
        wait_for('room', lambda: fits(new.nodes[0], 2 * SETTING))
