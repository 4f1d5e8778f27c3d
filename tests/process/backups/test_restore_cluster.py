"""Tests how a restored cluster starts: on one node or on all of them, without eviction, and exactly once."""
import os
import shutil
import time

from harness import Cluster, acquire, expect_error, needs_raft, retry, wait_for
from resp import encode
from support.archiver import Archiver
from support.backups import back_up, consume_all, files_of, fill, rescue, restore, tool
from support.compat_data import speaker
from support.layouts import check as check_services, fill as fill_services, typed, types_of
from traits import traits

TRAITS = traits(tier='full')

# Each of four nodes holds half of the keys, and is then about 70 % full.
CACHE = {'CACHE_MEMORY': '8mb', 'MAXMEMORY_POLICY': 'allkeys-lru', 'REPLICATION_FACTOR': '2', 'GROUPS': '8'}
KEYS = 700


def backup_of(cluster, name='backup'):
    needs_raft('test_backup_pbft covers PBFT')
    path = os.path.join(cluster.base, name)
    back_up(cluster, path)
    return path


def restore_shares(path, nodes, cluster_time):
    for node in nodes:
        assert 'restore the other nodes' in tool('restore', path, '--cluster-time', str(cluster_time), '--lock-pause', '0', env=node.env)


def wipe(node):
    node.kill()
    shutil.rmtree(node.data)


def fill_cache(node, prefix='key'):
    say = speaker(node)
    for i in range(KEYS):
        say('SET', f'{prefix}{i}', 'x' * 15000)


def wait_spread(cluster):
    for node in cluster.nodes:
        wait_for('the groups to spread', lambda node=node: 'have all their replicas' in node.log(), 60)


def test_the_first_node_evicts_nothing_while_it_holds_every_group():
    with Cluster(4, env=CACHE, sharded=True) as old, Cluster(4, env=CACHE, start=False) as new:
        old.wait_placed(2)
        fill_cache(old.nodes[0])
        restore(backup_of(old), new)
        first = new.nodes[0]
        first.start()
        wait_for('a leader', lambda: 'once more replicas have joined' in str(first.request('GET', '/health')))
        say = speaker(first)
        assert say('DBSIZE') == KEYS
        for node in new.nodes[1:]:
            node.start()
        for i in range(50):
            say('SET', f'small{i}', i)
        wait_spread(new)
        assert say('DBSIZE') == KEYS + 50
        fill_cache(first, 'more')
        wait_for('new writes to evict', lambda: say('DBSIZE') < 2 * KEYS)


def test_keys_that_do_not_fit_are_kept_until_the_limit_is_lowered():
    needs_raft('a PBFT node cannot be rescued')
    with Cluster(1, env={**CACHE, 'CACHE_MEMORY': '64mb'}, sharded=True) as old, Cluster(2, env=CACHE, start=False) as new:
        fill_cache(old.nodes[0])
        old.nodes[0].terminate()
        rescue(old.nodes[0].data, new, '--yes')
        new.start()
        wait_spread(new)
        say = speaker(new.nodes[1])
        assert say('DBSIZE') == KEYS
        assert all('raise CACHE_MEMORY' in node.log() for node in new.nodes)
        say('CONFIG', 'SET', 'maxmemory', '4mb')
        wait_for('eviction', lambda: say('DBSIZE') < KEYS / 2)


@traits(tier='extended')
def test_each_node_restores_its_own_share():
    with Cluster(1, env={'GROUPS': '4'}, sharded=True) as old, Cluster(5, start=False) as new:
        say = speaker(old.nodes[0])
        ids, _, _ = fill(say)
        say('ACL', 'SETUSER', 'alice', 'on', '>secret', '~*', '+@all')
        session = say('SESSION.CREATE', 'TTL', 600000)
        tokens = [int(acquire(old.nodes[0].client(), f'{{{i}}}', 'SESSION', session)['token']) for i in range(12)]
        restore_shares(backup_of(old), new.nodes, int(time.time()))
        assert sorted(len(files_of(node, 'snap-')) for node in new.nodes) == [0, 1, 1, 1, 1]
        new.start()
        for node in new.nodes:
            assert retry(node.client().cmd, 'AUTH', 'alice', 'secret') == 'OK'
            assert 'deleting its data' not in node.log(), 'a group was seeded on a node that does not keep it'
        say = speaker(new.nodes[-1])
        assert [say('GET', f'key{i}') for i in range(200)] == [f'value{i}' for i in range(200)]
        assert say('XLEN', 'stream') == 1
        rest = {message['id'] for message in consume_all(say, 'jobs', 'billing')}
        assert len(rest) >= 35 and rest <= set(ids)
        expect_error('LOCKED', acquire, new.nodes[0].client(), '{3}')
        say('SESSION.END', session)
        for i in range(12):
            assert int(acquire(new.nodes[0].client(), f'{{{i}}}', 'WAIT', 9000)['token']) > max(tokens)


def assert_dormant(node):
    assert not node.ready() and 'leading in term' not in node.log()


def test_a_node_that_is_restored_again_does_no_harm():
    with Cluster(1, env={'GROUPS': '3'}, sharded=True) as old, Cluster(3, start=False) as new:
        path, other = backup_of(old), backup_of(old, 'other')
        now = int(time.time())
        restore_shares(path, new.nodes, now)
        new.start()
        say, again = speaker(new.nodes[0]), new.nodes[2]
        for i in range(30):
            say('SET', f'key{i}', i)
        for source, cluster_time in ((other, now), (path, now + 1), (path, now)):
            wipe(again)
            os.truncate(again.log_path, 0)
            restore_shares(source, [again], cluster_time)
            again.start()
            if (source, cluster_time) != (path, now):
                wait_for('its links to be refused', lambda: again.refused('peer') > 0)
                assert_dormant(again)
        assert again.wait() == 65
        assert 'has already started without' in again.log() and 'leading in term' not in again.log()
        wipe(again)
        again.start()
        new.wait_ready()
        say = speaker(again)
        assert [say('GET', f'key{i}') for i in range(30)] == [str(i) for i in range(30)]


def test_nodes_with_different_lock_pauses_name_the_cause():
    with Cluster(1) as old, Cluster(2, start=False) as new:
        path, now = backup_of(old), str(int(time.time()))
        for node, ttl in zip(new.nodes, ('1000ms', '2000ms')):
            node.env['LOCK_TTL'] = ttl
            assert f'--cluster-time {now} --lock-pause {ttl}' in tool('restore', path, '--cluster-time', now, env=node.env)
            node.start()
        wait_for('the cause', lambda: '--lock-pause (by default LOCK_TTL)' in new.nodes[0].log(), 40)
        for node in new.nodes:
            wipe(node)
            tool('restore', path, '--cluster-time', now, '--lock-pause', '1000ms', env=node.env)
        new.start()


def test_the_cluster_waits_for_a_node_that_was_not_restored():
    with Cluster(1, env={'GROUPS': '6'}) as old, Cluster(3, start=False) as new:
        speaker(old.nodes[0])('SET', 'key', 'value')
        path, now = backup_of(old), int(time.time())
        restore_shares(path, new.nodes[:2], now)
        for node in new.nodes:
            node.start()
        for node in new.nodes[:2]:
            wait_for('a warning', lambda node=node: 'waiting for n3: every member must be restored' in node.log(), 40)
            assert_dormant(node)
        for node in new.nodes:
            node.kill()
        wipe(new.nodes[2])
        restore_shares(path, new.nodes[2:], now)
        new.start()
        assert speaker(new.nodes[2])('GET', 'key') == 'value'


def test_shares_of_a_cluster_that_is_divided_by_node_type():
    types = {'lock1': 'lock_manager', 'queue2': 'queue_node', 'cache3': 'cache_node'}
    needs_raft('test_backup_pbft covers PBFT')
    with typed(types) as old, typed(types, start=False) as new:
        token = fill_services(old.nodes[0])
        restore_shares(backup_of(old), new.nodes, int(time.time()))
        new.start()
        wait_for('each node to serve its own', lambda: types_of(new.nodes[0]) == types, 60)
        check_services(new.nodes[1], token)


def check_waits_for_replicas(new):
    first = new.nodes[0]
    first.start()
    wait_for('a leader', lambda: 'once more replicas have joined' in str(first.request('GET', '/health')))
    writes = [('SET', 'key', 'new'), ('LOCK.ACQUIRE', 'lock', 'EXCLUSIVE'), ('QUEUE.CREATE', 'jobs')]
    clients = [first.client(timeout=30) for _ in writes]
    for client, write in zip(clients, writes):
        client.send(encode(*write))
    for client in clients:
        assert 'just restored' in expect_error('NOQUORUM NOREPLICAS', client.cmd_reply)
    new.nodes[1].start()
    new.wait_ready(new.nodes[:2])
    assert speaker(first)('SET', 'key', 'new', 'GET') == 'old'


def test_a_restored_archive_accepts_no_write_on_one_disk():
    needs_raft('PBFT has no archive')
    with Cluster(1) as old, Cluster(3, start=False) as new, Archiver(old) as archiver:
        speaker(old.nodes[0])('SET', 'key', 'old')
        archiver.catch_up()
        restore(archiver.path, new)
        check_waits_for_replicas(new)


@traits(tier='extended')
def test_a_restored_backup_accepts_no_write_on_one_disk():
    with Cluster(1) as old, Cluster(3, start=False) as new:
        speaker(old.nodes[0])('SET', 'key', 'old')
        tool('restore', backup_of(old), env=new.nodes[0].env)
        check_waits_for_replicas(new)


def test_a_rescued_cluster_accepts_no_write_on_one_disk():
    needs_raft('one node alone proves nothing')
    with Cluster(1) as old, Cluster(3, start=False) as new:
        speaker(old.nodes[0])('SET', 'key', 'old')
        old.nodes[0].kill()
        tool('rescue', old.nodes[0].data, '--yes', env=new.nodes[0].env)
        check_waits_for_replicas(new)
