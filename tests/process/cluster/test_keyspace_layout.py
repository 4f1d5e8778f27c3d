"""KEYSPACE=single|sharded: where names are stored, and how a cluster chooses its layout, keeps it and passes it on."""
import json
import os
import re
import shutil

from harness import CALM, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from queue_help import spread
from resp import as_map
from support.backups import back_up, rescue, restore, tool
from support.compat_data import data_sets, open_stored, speaker
from support.growth import grow, newcomers
from traits import traits

TRAITS = traits(tier='full', pbft=True)

EXIT_USAGE, EXIT_DATA = 2, 65
NAMES = [f'name{i}' for i in range(20)] + [f'{{tag{i}}}name' for i in range(20)]
LAYOUTS = (('single', 'sharded'), ('sharded', 'single'))  # Each layout, and the one that contradicts it.


def layout_of(node):
    with node.client() as client:
        layout = re.search(r'keyspace_layout:(\w+)', client.cmd('INFO', 'synaxis'))[1]
        assert layout == 'pending' or as_map(retry(client.cmd, 'CONFIG', 'GET', 'keyspace')) == {'keyspace': layout}
    return layout


def layouts_of(cluster):
    return {layout_of(node) for node in cluster.all}


def groups_of_keys(say):
    return {say('CACHE.STATE', name)['group'] for name in NAMES}


def groups_of_topic(say, name, partitions):
    say('QUEUE.CREATE', name, 'PARTITIONS', partitions, *spread(say))
    rows = wait_for('all partitions', lambda: len(rows := say('QUEUE.INFO', name)['partition_list']) == partitions and rows)
    return [row['group'] for row in rows]


def contradiction(setting, layout):
    return f'KEYSPACE={setting} is set, but the cluster was created with {layout}'


def write(node):
    say = speaker(node)
    for name in NAMES:
        say('SET', name, name)


def check_written(node):
    assert speaker(node)('MGET', *NAMES) == NAMES


@traits(tier='default')
def test_any_names_of_a_new_cluster_go_together():
    with Cluster(3, env=CALM) as cluster:
        wait_raised(cluster)
        assert layouts_of(cluster) == {'single'}
        say = speaker(cluster.nodes[0])
        assert groups_of_keys(say) == {0}
        assert {row['keyspace'] for row in say('CLUSTER.GROUPS')} == {'single'}
        status = ('status', '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}')
        assert 'KEYSPACE=single' in tool(*status) and json.loads(tool(*status, '--json'))['keyspace'] == 'single'
        say('XADD', 'events', '1-1', 'f', 'v')
        with cluster.nodes[1].client() as client:
            client.cmd('MULTI')
            for name in NAMES:
                client.cmd('SET', name, name)
            client.cmd('LOCK.ACQUIRE', '{other}lock', 'EXCLUSIVE', 'OWNER', 'alice', 'TTL', 600000)
            client.cmd('XADD', 'events', '2-1', 'f', 'v')
            *sets, lock, entry = client.cmd('EXEC')
        assert sets == ['OK'] * len(NAMES) and entry == '2-1'
        assert say('LOCK.CHECK', '{other}lock', as_map(lock)['token']) == 1
        assert len(say('LOCK.ACQUIREALL', 'SHARED', len(NAMES), *NAMES)) == len(NAMES)
        assert sorted(say('KEYS', '*')) == sorted([*NAMES, 'events'])
        check_written(cluster.nodes[2])


def test_partitions_and_other_databases_still_spread():
    needs_raft('there is one group')
    found = {}
    for layout, _ in LAYOUTS:
        with Cluster(1, env={'GROUPS': '6', 'KEYSPACE': layout}) as cluster:
            wait_raised(cluster)
            say = speaker(cluster.nodes[0])
            assert groups_of_keys(say) == ({0} if layout == 'single' else set(range(6)))
            if layout == 'single':
                groups = groups_of_topic(say, 'orders', 12)
                assert groups[0] == 0 and sorted(groups) == sorted([*range(6)] * 2), groups
                assert groups_of_topic(say, '{eu}orders', 4) == [0] * 4
                assert {groups_of_topic(say, f'pair{i}', 2)[1] for i in range(30)} == {1, 2, 3, 4, 5}
            found[layout] = [say('SELECT', database) and groups_of_keys(say) for database in range(1, 16)]
    assert found['single'] == found['sharded'] and len(set().union(*found['single'])) > 1, found


def test_the_layout_survives_restarts_and_a_lost_disk():
    for layout, other in LAYOUTS:
        # One node's setting decides for the nodes that have none.
        with Cluster(3, per_node={'n2': {'KEYSPACE': layout}}) as cluster:
            write(cluster.nodes[0])
            node = cluster.nodes[1]
            for each in cluster.all:
                each.kill()
            node.env['KEYSPACE'] = other
            assert contradiction(other, layout) in tool('server', '--check-config', code=EXIT_DATA, env=node.env)
            assert node.start().wait() == EXIT_DATA and contradiction(other, layout) in node.log()
            del node.env['KEYSPACE']
            cluster.start()
            assert layouts_of(cluster) == {layout}

            node.kill()
            shutil.rmtree(node.data)
            node.env['KEYSPACE'] = other
            assert node.start().wait(30) == EXIT_USAGE and node.log().count(contradiction(other, layout)) == 2
            del node.env['KEYSPACE']
            node.start()
            wait_for('the empty node to learn the layout', lambda node=node, layout=layout: layout_of(node) == layout)
            write(cluster.nodes[0])  # Under PBFT a node without its disk waits for the others to make progress.
            check_written(node)


def test_a_joining_node_learns_the_layout():
    needs_raft('the members are fixed')
    for layout, other in LAYOUTS:
        with Cluster(1, sharded=layout == 'sharded') as cluster:
            write(cluster.nodes[0])
            for node in grow(cluster, ['n2', 'n3']):
                assert layout_of(node) == layout
                check_written(node)
            members = cluster.nodes[-1].env['CLUSTER_NODES']
            cluster.nodes[0].env['CLUSTER_NODES'] = members
            late, = newcomers(cluster, ['n4'], {'KEYSPACE': other})
            speaker(cluster.nodes[0])('CLUSTER.ADD', f'n4@127.0.0.1:{late.peer}')
            assert late.start().wait(30) == EXIT_USAGE and contradiction(other, layout) in late.log()


@traits(tier='extended')
def test_nodes_that_disagree_create_no_cluster():
    needs_raft('two nodes are too few')
    with Cluster(2, env={'REQUEST_TIMEOUT': '200ms'}, per_node={'n1': {'KEYSPACE': 'single'}, 'n2': {'KEYSPACE': 'sharded'}}, start=False) as cluster:
        for node in cluster.nodes:
            node.start()
        wait_for('the reason in a log', lambda: any('its KEYSPACE differs' in node.log() for node in cluster.nodes))
        assert layouts_of(cluster) == {'pending'}
        with cluster.nodes[0].client() as client:
            expect_error('NOQUORUM LOADING', client.cmd, 'CACHE.STATE', 'key')
        cluster.nodes[1].kill()
        del cluster.nodes[1].env['KEYSPACE']
        cluster.start()
        assert layouts_of(cluster) == {'single'}


def test_restore_and_rescue_keep_the_layout():
    needs_raft('it restores one node only; test_backup_pbft covers PBFT')
    for layout, other in LAYOUTS:
        with Cluster(1, env={'KEYSPACE': layout}) as old:
            write(old.nodes[0])
            path = os.path.join(old.base, 'backup')
            back_up(old, path)
            old.nodes[0].kill()
            for reseed, refused in ((lambda new, code, path=path: restore(path, new, code=code), EXIT_USAGE),
                                    (lambda new, code, old=old: rescue(old.nodes[0].data, new, '--yes', code=code), EXIT_DATA)):
                with Cluster(2, per_node={'n1': {'KEYSPACE': other}}, start=False) as new:
                    assert contradiction(other, layout) in reseed(new, refused)
                    del new.nodes[0].env['KEYSPACE']
                    reseed(new, 0)
                    new.start()
                    assert layouts_of(new) == {layout}
                    check_written(new.nodes[1])


def test_directories_of_earlier_releases_stay_sharded():
    needs_raft('the data sets are of Raft')
    paths = data_sets('one')
    assert paths
    for path in paths:
        with open_stored(path)[0] as cluster:
            node = cluster.nodes[0]
            node.env['KEYSPACE'] = 'single'
            assert node.start().wait() == EXIT_DATA and contradiction('single', 'sharded') in node.log()
            del node.env['KEYSPACE']
            cluster.start()
            assert layout_of(node) == 'sharded' and len(groups_of_keys(speaker(node))) > 1
