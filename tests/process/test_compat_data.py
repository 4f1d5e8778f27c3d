"""The data directories of earlier releases (tests/compat) open, give the recorded replies, and accept new work."""
from harness import Skip, wait_for, wait_raised
from compat_data import agree, converse, data_sets, make_snapshots, restart, speaker, tags_of, with_streams


def raise_version(cluster, stage):
    """Checks that the data is unchanged after raising the cluster version, and after snapshots in the new format."""
    say = speaker(cluster.nodes[0])
    if 'PEER_KEYS' not in cluster.nodes[0].env:  # Under PBFT the cluster raises its version by itself.
        wait_for('the cluster to be raised', lambda: say('CLUSTER.UPGRADE') == 'OK', 30)
    wait_raised(cluster)
    stage = with_streams(stage)
    agree(cluster, stage, 'after CLUSTER.UPGRADE')
    make_snapshots(say, cluster.nodes, tags_of(say, len(say('CLUSTER.GROUPS')))[:2])
    restart(cluster)
    agree(cluster, stage, 'after CLUSTER.UPGRADE, snapshots and a restart')


def hold_conversations(name):
    paths = data_sets(name)
    if not paths:
        raise Skip(f'no release left a data set {name!r}')
    for path in paths:
        converse(path, afterwards=raise_version)


def test_stored_by_one_node():
    hold_conversations('one')


def test_stored_by_three_nodes():
    hold_conversations('three')


def test_stored_by_a_cluster_whose_members_changed():
    hold_conversations('members')


def test_stored_under_pbft():
    hold_conversations('pbft')
