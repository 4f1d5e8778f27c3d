"""The data directories of every NODE_TYPE layout (tests/compat) open, give the recorded replies, and reach the command engine."""
import os

from harness import Cluster, released
from support.backups import back_up, check_restored, rescue, restore
from support.compat_data import data_sets, open_stored, services_of, speaker
from support.compat_engine import LAYOUTS, QUEUE, check_engine_is_used
from support.upgrades import converse, raise_version, start_as
from traits import traits

TRAITS = traits(tier='full', long_timeout=True)

STREAM = '{keys}stream'


def paths_of(is_wanted):
    paths = [path for name, layout in LAYOUTS.items() if is_wanted(layout) for path in data_sets(name)]
    assert paths
    return paths


def upgrade(cluster, stage):
    raise_version(cluster, stage)
    check_engine_is_used(speaker(cluster.nodes[0]), services_of(*cluster.nodes), STREAM)


def test_clusters_with_one_node_type():
    for path in paths_of(lambda layout: len(layout) == 1):
        converse(path, afterwards=upgrade)


def test_clusters_with_several_node_types():
    for path in paths_of(lambda layout: len(layout) > 1):
        converse(path, afterwards=upgrade)


def test_backups_of_the_earlier_release_are_restored():
    binaries = {commit: released(commit) for commit in ('68e3423', 'f38ca02', '0f1b047', '5c298e9', 'd033241')}
    for path in paths_of(lambda layout: True):
        old, stages = open_stored(path)
        with old, Cluster(1, start=False) as new:
            start_as(old, release := binaries[os.path.basename(os.path.dirname(path))])
            backup = os.path.join(old.base, 'backup')
            back_up(old, backup, binary=release)
            restore(backup, new)
            check_restored(path, new, stages[0])
            check_engine_is_used(speaker(new.nodes[0]), services_of(*old.nodes), STREAM)


def test_one_directory_is_rescued():
    """The survivor is the node that has the streams, if there is one."""
    for path in paths_of(lambda layout: True):
        old, (stage, *_) = open_stored(path)
        with old, Cluster(1, start=False) as new:
            rescue(max(old.nodes, key=lambda node: QUEUE in services_of(node)).data, new, '--yes')
            kept = [(command, reply) for command, reply in stage['ask'] if len(old.nodes) == 1 or command[0].startswith(('X', 'QUEUE.', 'SELECT'))]
            check_restored(path, new, {'ask': kept})
            check_engine_is_used(speaker(new.nodes[0]), services_of(*old.nodes), STREAM)
