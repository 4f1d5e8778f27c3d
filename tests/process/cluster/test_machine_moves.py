"""Follows docs/scaling.md, "Moving to other machines", and checks what CLUSTER_NODES must list afterwards."""
import shutil

from harness import CALM, PBFT, Cluster, acquire, needs_raft, retry, wait_for
from history import Load
from resp import as_map
from support.deployment import Hosts, host_cluster
from support.status import can_stop
from test_members import goes_on, joining, members_of
from traits import traits

TRAITS = traits(pbft=True)


def replicas(node):
    """Returns the names of all nodes that hold a replica of any group, as this node sees them."""
    with node.client() as client:
        return {as_map(row)['id'] for group in client.cmd('CLUSTER.GROUPS') for row in as_map(group)['replicas']}


@traits(tier='full')
def test_nodes_move_with_their_data_where_hosts_have_names():
    hosts, names = Hosts(), ['lock-1', 'lock-2', 'lock-3', 'lock-4'][:4 if PBFT else 3]
    with host_cluster(names, env=CALM) as cluster:
        hosts.place(cluster.all, names)
        cluster.start()
        held = acquire(cluster.all[0].client(), 'held', 'OWNER', 'a', 'TTL', '600000')
        with Load(cluster.all, workers=6) as load:
            goes_on(load, 'the start')
            for place, node in enumerate(cluster.all):
                wait_for('a yes', lambda node=node: can_stop(cluster, node.name)[0])
                assert node.terminate() == 0
                moved = node.data + '.moved'
                shutil.copytree(node.data, moved)
                shutil.rmtree(node.data)
                hosts.move(names[place], f'127.0.0.{place + 2}')
                node.data = node.env['DATA_DIR'] = moved
                node.host = node.env['NODE_HOST'] = f'127.0.0.{place + 2}'
                node.start()
                cluster.wait_ready()
                goes_on(load, f'the move of {node.name}')
            load.stop()
            load.check()
        again = acquire(cluster.all[-1].client(), 'held', 'OWNER', 'a', 'TTL', '600000')
        assert again['token'] == held['token']


@traits(tier='extended')
def test_new_nodes_take_the_place_of_old_ones():
    """Replaces all machines one by one, then restarts them with outdated member lists, and replaces a lost disk."""
    needs_raft('members are fixed')
    env = {**CALM, 'GROUPS': '4'}
    with Cluster(3, env=env) as cluster:
        old = list(cluster.nodes)
        held = acquire(old[0].client(), 'held', 'OWNER', 'a', 'TTL', '600000')
        for place, leaving in enumerate(old):
            there = [node for node in cluster.nodes if node.alive()]
            coming = joining(cluster, f'n{place + 4}', env)
            today = ','.join(f'{node.name}@127.0.0.1:{node.peer}' for node in [*there, coming])
            coming.env['CLUSTER_NODES'] = today
            assert retry(there[0].client().cmd, 'CLUSTER.ADD', today.rsplit(',', 1)[1]) == 'OK'
            coming.start()
            cluster.wait_ready([coming])
            assert retry(coming.client().cmd, 'CLUSTER.REMOVE', leaving.name) == 'OK'
            wait_for(f'{leaving.name} to be in no group', lambda coming=coming, leaving=leaving: leaving.name not in replicas(coming), 60)
            assert leaving.terminate() == 0
        news = cluster.nodes[3:]
        assert set(members_of(news[0])) == {'n4', 'n5', 'n6'}
        for node in news:  # Restart each node with its outdated CLUSTER_NODES.
            assert node.terminate() == 0
            node.start()
            cluster.wait_ready([node])
        today = ','.join(f'{node.name}@127.0.0.1:{node.peer}' for node in news)
        news[0].kill()
        shutil.rmtree(news[0].data)
        news[0].env['CLUSTER_NODES'] = today
        news[0].start()
        cluster.wait_ready(news)
        assert acquire(news[0].client(), 'held', 'OWNER', 'a', 'TTL', '600000')['token'] == held['token']
        assert set(members_of(news[0])) == {'n4', 'n5', 'n6'}
