"""Nodes compare their script engines when they connect, and Raft replicas compare their states while they run."""
import os
import shutil

import harness
from harness import CALM, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from queue_help import spread
from support.divergence import SETTINGS, VALUE, diverge, wait_compared
from support.upgrades import replace_all, upgrade_cluster
from traits import traits

TRAITS = traits(tier='extended')


def start_comparing():
    needs_raft('PBFT compares whole states at its checkpoints')


def test_a_leader_that_differs_stops_until_it_has_an_empty_directory():
    start_comparing()
    with Cluster(3, env=SETTINGS) as cluster:
        wait_raised(cluster)
        odd = cluster.leader()
        others = [node for node in cluster.nodes if node is not odd]
        diverge(cluster, odd)
        wait_for('the leader to stop serving', lambda: odd.metric('synaxis_replica_diverged') == 1)
        assert not odd.ready() and 'state differs' in odd.request('GET', '/readyz?verbose')[1]
        assert 'state differs' in expect_error('NOREPLICAS', odd.client().cmd, 'GET', '{a}to')
        assert 'move its data directory away' in odd.log()
        assert retry(others[0].client().cmd, 'GET', '{a}to') == VALUE
        wait_compared(others)
        odd.terminate()
        shutil.rmtree(odd.data)
        cluster.start()
        assert retry(odd.client().cmd, 'GET', '{a}to') == VALUE
        wait_compared(cluster.nodes)


def test_without_a_majority_nobody_stops():
    start_comparing()
    with Cluster(3, env=SETTINGS) as cluster:
        wait_raised(cluster)
        first, odd, absent = cluster.nodes
        absent.terminate()
        diverge(cluster, odd)
        for node in (first, odd):
            wait_for('the dispute', lambda node=node: node.metric('synaxis_replica_disputed_groups') == 1)
            assert node.metric('synaxis_replica_diverged') == 0


def use_every_service(node, name):
    client = node.client()
    retry(client.cmd, 'QUEUE.CREATE', name, *spread(client.cmd))
    for i in range(12):
        retry(client.cmd, 'SET', f'{name}{i}', i, 'EX', 600)
        retry(client.cmd, 'QUEUE.PUBLISH', name, f'message {i}')
        retry(client.cmd, 'LOCK.ACQUIRE', f'{{{name}{i}}}', 'SHARED', 'OWNER', name, 'TTL', 1000)


@traits(tier='full')
def test_replicas_agree_after_an_upgrade_from_the_first_release():
    start_comparing()
    older = harness.released('3d04532')
    with Cluster(3, env=CALM, start=False) as cluster:
        for node in cluster.nodes:
            node.start(older)
        cluster.wait_ready()
        for node in cluster.nodes:
            use_every_service(node, f'before_{node.name}')
        replace_all(cluster)
        upgrade_cluster(cluster)
        use_every_service(cluster.nodes[0], 'after')
        wait_compared(cluster.nodes)
        wait_compared(cluster.nodes)


def test_a_node_with_another_script_engine_is_refused():
    with Cluster(3, env=SETTINGS) as cluster:
        odd = cluster.nodes[2]
        with open(harness.BINARY, 'rb') as stream:
            program = stream.read()
        other = os.path.join(cluster.base, 'other')
        with open(other, 'wb', opener=lambda path, flags: os.open(path, flags, 0o700)) as stream:
            stream.write(program.replace(b'%.14g\0', b'%.13g\0'))  # Change Lua's number format.
        odd.terminate()
        odd.start(other)
        for node in cluster.nodes:
            wait_for(f'{node.name} to refuse', lambda node=node: node.refused('peer_engine') > 0)
        wait_for('the reason in the log', lambda: 'its script engine computes different results' in odd.log())
        assert retry(cluster.nodes[0].client().cmd, 'EVAL', 'return tostring(1 / 3)', 0) == '0.33333333333333'
        assert not odd.ready()
        odd.terminate()
        cluster.start()
