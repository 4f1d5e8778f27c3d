"""Tests the cache at a node whose disk was replaced, and which therefore counts its starts from one again."""

import shutil

from harness import Cluster, retry, wait_for
from test_cache_bcast import drain, tracks
from test_cache_coherence import LONG, settled

KEYS = [f'k{i}' for i in range(30)]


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
        listener = tracks(node)
        for key in KEYS:
            retry(writer.cmd, 'SET', key, 'v')
            told = drain(listener)
            assert ['invalidate', [key]] in told or ['invalidate', None] in told, (key, told)
