"""Clusters that a release left in an unusual state (compat_states.py) open with all their data."""
import os
import shutil

from harness import BINARY, FLOOR, cluster_version, expect_error, released, wait_for
from support.compat_data import agree, data_sets, open_stored, replay_stages, speaker, upgraded
from support.compat_states import DISK, ballast, is_refused, switch
from support.upgrades import converse, lead_all, start_at_the_floor, upgrade_cluster
from test_disk import small_tmpfs
from traits import traits

TRAITS = traits(tier='full', on_disk=True)


def paths_of(name):
    paths = data_sets(name)
    assert paths
    return paths


def read(cluster, stage, when):
    agree(cluster, {**upgraded(stage), 'do': []}, when)


def read_after_the_upgrade(cluster, stage):
    upgrade_cluster(cluster)
    read(cluster, stage, 'after CLUSTER.UPGRADE')


def continue_to_work(cluster, stages, path):
    replay_stages(cluster, map(upgraded, stages), path)
    read_after_the_upgrade(cluster, stages[-1])


def test_groups_that_were_idle_during_an_upgrade():
    for path in paths_of('idle_groups'):
        converse(path)


@traits(tier='extended')
def test_idle_groups_under_leaders_of_both_releases():
    for path in paths_of('idle_groups'):
        for leader in range(2):
            cluster, (stored, continued) = open_stored(path)
            with cluster:
                for node in cluster.nodes[1:]:
                    node.program = released()
                start_at_the_floor(cluster)
                lead_all(cluster.nodes[leader])
                agree(cluster, stored, path)
                agree(cluster, continued, path)


@traits(tier='extended')
def test_entries_that_no_node_has_applied():
    for path in paths_of('unapplied'):
        converse(path, read_after_the_upgrade)


def test_a_lagging_node_catches_up():
    for path in paths_of('lagging'):
        cluster, stages = open_stored(path)
        with cluster:
            start_at_the_floor(cluster)
            lead_all(cluster.nodes[-1])
            assert cluster.nodes[-1].metric('synaxis_snapshot_installs_total') > 0
            continue_to_work(cluster, stages, path)


def test_a_lagging_node_catches_up_under_pbft():
    for path in paths_of('lagging_pbft'):
        cluster, (stored, continued) = open_stored(path)
        with cluster:
            start_at_the_floor(cluster)
            cluster.nodes.pop(1).kill()  # Every quorum now needs the node that lagged.
            agree(cluster, stored, path)
            agree(cluster, continued, path)


def test_a_lagging_node_returns_after_the_others_were_raised():
    for path in paths_of('lagging'):
        cluster, (stored, continued) = open_stored(path)
        with cluster:
            *others, late = cluster.nodes
            for node in others:
                node.env['UPGRADE_WITHOUT'] = late.name
                node.start()
            cluster.wait_ready(others)
            start_at_the_floor(cluster)
            lead_all(late)
            continue_to_work(cluster, [stored, continued], path)


def test_a_sealed_cluster_stays_sealed():
    for path in paths_of('sealed'):
        cluster, stages = open_stored(path)
        with cluster:
            start_at_the_floor(cluster)
            for node in cluster.nodes:
                wait_for('the seal', lambda node=node: node.metric('synaxis_switch_sealed') == 1)
                expect_error('SEALED', speaker(node), 'SET', 'key', 'value')
            switch(cluster, BINARY, '--abandon')
            continue_to_work(cluster, stages, path)


def test_keys_whose_owners_died_under_write_back():
    for path in paths_of('write_back'):
        converse(path, read_after_the_upgrade)


def test_a_full_disk():
    """The disk has as little room as when the release refused messages."""
    for path in paths_of('full_disk'):
        cluster, stages = open_stored(path)
        with small_tmpfs(DISK) as place, cluster:
            [node] = cluster.nodes
            node.env['DATA_DIR'] = node.data = shutil.move(node.data, os.path.join(place, 'data'))
            with ballast(place, 1 << 20):
                node.start()
                wait_for('the raise', lambda node=node: cluster_version(node) == FLOOR)
                read(cluster, stages[0], f'{path}, on the full disk')
                say = speaker(node)
                wait_for('the refusal', lambda say=say: is_refused(say))
            wait_for('room for a message', lambda say=say: not is_refused(say), 60)
            continue_to_work(cluster, stages, path)


def test_a_disk_that_refuses_the_raise():
    """No byte is free, so the node cannot store the new version. It must keep its data for a later start."""
    for path in paths_of('full_disk'):
        cluster, stages = open_stored(path)
        with small_tmpfs(DISK) as place, cluster:
            [node] = cluster.nodes
            node.env['DATA_DIR'] = node.data = shutil.move(node.data, os.path.join(place, 'data'))
            with ballast(place, 0):
                node.start()
                wait_for('the failure', lambda node=node: 'No space left on device' in node.log())
                node.kill()
            start_at_the_floor(cluster)
            read(cluster, stages[0], path)
