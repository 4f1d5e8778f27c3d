"""Under PBFT, old data rises to the floor version by itself, and only the operator raises the version from there."""
from harness import BINARY, FLOOR, Cluster, cluster_version, expect_error, released, wait_for
from support.compat_data import data_sets, open_stored, speaker
from support.status import run
from support.upgrades import start_as, stop
from traits import traits

TRAITS = traits(tier='extended', on_disk=True)

NEWEST = FLOOR + 1


def wait_version(nodes, version):
    wait_for(f'version {version}', lambda: {cluster_version(node) for node in nodes} == {version}, 30)


def count(nodes):
    """Writes through every node, and checks that each one sees the writes of the others."""
    values = [speaker(node)('INCR', 'counted') for node in nodes]
    assert values == list(range(values[0], values[0] + len(nodes))), values


def replace(cluster, node, binary):
    stop(node)
    node.start(binary)
    cluster.wait_ready([node])


def assert_no_divergence(nodes):
    for node in nodes:
        with open(node.log_path, encoding='utf-8') as log:
            assert 'differs from the state' not in log.read(), node.name


def test_the_previous_release_runs_until_the_operator_raises_the_version():
    with Cluster(4, pbft=True, start=False) as cluster:
        nodes = cluster.nodes
        start_as(cluster, released())
        wait_version(nodes, FLOOR)
        for node in nodes:
            replace(cluster, node, BINARY)
        count(nodes)  # A node's report precedes its write in the log.
        wait_for('the check to pass', lambda: run(nodes, 'cluster', 'upgrade', '--check').returncode == 0)
        replace(cluster, nodes[3], released())
        count(nodes)
        assert 'does not yet support' in expect_error('ERR', speaker(nodes[0]), 'CLUSTER.UPGRADE')
        replace(cluster, nodes[3], BINARY)
        count(nodes)
        assert {cluster_version(node) for node in nodes} == {FLOOR}
        assert run(nodes, 'cluster', 'upgrade', '--wait').returncode == 0
        assert {cluster_version(node) for node in nodes} == {NEWEST}
        count(nodes)


def test_a_new_cluster_with_the_previous_release_takes_its_version():
    for new_nodes in 1, 3:
        with Cluster(4, pbft=True, start=False) as cluster:
            for number, node in enumerate(cluster.nodes):
                node.start(BINARY if number >= 4 - new_nodes else released())
            cluster.wait_ready()
            wait_version(cluster.nodes, FLOOR)
            for node in cluster.nodes[:4 - new_nodes]:
                replace(cluster, node, BINARY)
            count(cluster.nodes)
            assert {cluster_version(node) for node in cluster.nodes} == {FLOOR}


def keys_at(node):
    return sorted(speaker(node)('KEYS', '*'))


def go_back(cluster, nodes):
    """Checks that the previous release takes over the directories of `nodes`, and serves on all members."""
    count(nodes)
    keys = keys_at(nodes[0])
    assert len(keys) > 1 and {cluster_version(node) for node in nodes} == {FLOOR}
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start(released())
    cluster.wait_ready(nodes)
    count(nodes)
    assert all(keys_at(node) == keys for node in nodes)
    assert_no_divergence(nodes)


def test_old_data_rises_to_the_floor():
    cluster, _ = open_stored(data_sets('pbft')[0])
    with cluster:
        cluster.start()
        go_back(cluster, cluster.nodes)


def test_old_data_rises_without_a_lost_member():
    for path in data_sets('pbft')[0], data_sets('tenants_pbft', 11)[0]:
        cluster, _ = open_stored(path)
        with cluster:
            *nodes, lost = cluster.nodes
            for node in nodes:
                node.env['UPGRADE_WITHOUT'] = lost.name
                node.start()
            cluster.wait_ready(nodes)
            for node in nodes:
                del node.env['UPGRADE_WITHOUT']
            go_back(cluster, nodes)
            lost.start(released())
            wait_version([lost], FLOOR)
            count(cluster.nodes)
            assert keys_at(lost) == keys_at(nodes[0])
            assert_no_divergence(cluster.nodes)


@traits(tier='full')
def test_a_new_node_beside_an_older_cluster_changes_nothing():
    old = released('5c298e9')
    with Cluster(4, pbft=True, start=False) as cluster:
        *others, mistaken = cluster.nodes
        start_as(cluster, old)
        wait_version(cluster.nodes, FLOOR - 1)
        count(cluster.nodes)
        stop(mistaken)
        mistaken.start()
        wait_for('the new node to start', lambda: cluster_version(mistaken) == FLOOR - 1)
        for _ in range(50):
            count(others)
        assert not mistaken.ready()
        replace(cluster, mistaken, old)
        count(cluster.nodes)
        assert {cluster_version(node) for node in cluster.nodes} == {FLOOR - 1}
