"""Tests the cache at a node whose disk was replaced, and which therefore counts its starts from one again."""

import shutil

from faults import Faults
from harness import Cluster, needs_one_program, needs_raft, retry, wait_for
from test_cache_bcast import drain, tracks
from test_cache_coherence import LONG, settled
from traits import traits

KEYS = [f'k{i}' for i in range(30)]


def check_bcast(writer, node):
    listener = tracks(node)
    for key in KEYS:
        retry(writer.cmd, 'SET', key, 'v')
        told = drain(listener)
        assert ['invalidate', [key]] in told or ['invalidate', None] in told, (key, told)


@traits(tier='full')
def test_bcast_reaches_a_node_whose_disk_was_replaced():
    with Cluster(3, env=LONG, sharded=True) as cluster:
        node = cluster.nodes[2]
        for loses_disk in (False, True):
            node.kill()
            if loses_disk:
                shutil.rmtree(node.data)
            node.start()
            wait_for('n3 to be ready', node.ready, 60)
            writer, _, reader = settled(cluster)
            for key in KEYS:
                retry(reader.cmd, 'GET', key)
        check_bcast(writer, node)


@traits(tier='extended')
def test_bcast_reaches_a_new_node_with_the_name_of_one_that_was_removed_long_ago():
    """The remaining node leads throughout. Its clock is advanced, so that it drops the removed node as a peer."""
    needs_raft('PBFT has no tracking')
    needs_one_program('it restarts the nodes before the test')
    with Cluster(2, env={'GROUPS': '1'}, start=False) as cluster:
        leader, node = cluster.nodes
        clock = Faults(leader)
        cluster.start()
        node.kill()
        node.start()
        cluster.wait_ready()
        writer = leader.client()
        retry(writer.cmd, 'CLUSTER.TRANSFER', 0, leader.name)
        wait_for('n1 to lead', lambda: cluster.leader() is leader)
        retry(node.client().cmd, 'GET', KEYS[0])
        retry(writer.cmd, 'CLUSTER.REMOVE', node.name)
        wait_for('n2 to have no replica', lambda: len(leader.raft()['groups'][0]['replicas']) == 1)
        for minutes in range(10, 60, 10):
            clock.set(monotonic_ms=60_000 * minutes)
            retry(leader.client().cmd, 'SET', 'minutes', minutes)
        node.kill()
        shutil.rmtree(node.data)
        retry(leader.client().cmd, 'CLUSTER.ADD', f'{node.name}@127.0.0.1:{node.peer}')
        node.start()
        cluster.wait_ready()
        check_bcast(leader.client(), node)
