"""CLUSTER.UPGRADE: when it is refused, and what happens to a node that runs an older release afterwards."""
from harness import BINARY, CALM, FLOOR, Cluster, acquire, cluster_version, expect_error, released, retry, wait_for, wait_raised
from resp import as_map
from support.status import wait_verdict
from traits import traits

TRAITS = traits(tier='full')

TOO_OLD = 65


def replace(cluster, node, binary):
    assert node.terminate() == 0
    node.start(binary)
    cluster.wait_ready([node])


def upgrade_but_one(old, cluster):
    """Starts all nodes with the binary `old`, and upgrades all but the last."""
    for node in cluster.nodes:
        node.start(old)
    cluster.wait_ready()
    wait_raised(cluster)
    for node in cluster.nodes[:-1]:
        replace(cluster, node, BINARY)


def test_upgrade_is_refused_while_a_member_is_older_or_away():
    old = released()
    with Cluster(3, env=CALM, start=False) as cluster:
        upgrade_but_one(old, cluster)
        first, last = cluster.nodes[0], cluster.nodes[-1]
        with first.client(timeout=20) as client:
            text = expect_error('ERR', retry, client.cmd, 'CLUSTER.UPGRADE')
            assert last.name in text and 'upgrade that node first' in text, text
            assert cluster_version(first) == FLOOR
            assert last.terminate() == 0
            text = wait_for('the node to be missed', lambda: expect_error('BUSY', client.cmd, 'CLUSTER.UPGRADE'))
            assert last.name in text and 'cannot be reached' in text, text
            assert cluster_version(first) == FLOOR
            last.start(old)  # The refused upgrade changed nothing, so the old binary still starts.
            cluster.wait_ready()
            replace(cluster, last, BINARY)
            wait_verdict([first], rf'OK: .*; cluster version {FLOOR} can be raised to \d+ ')
            wait_for('the metric', lambda: first.metric('synaxis_cluster_version_supported') > FLOOR)
            assert first.metric('synaxis_cluster_version{') == FLOOR
            wait_for('the cluster to be raised', lambda: client.cmd('CLUSTER.UPGRADE') == 'OK')
        wait_raised(cluster)
        assert 'can be raised' not in wait_verdict([first], 'OK')
        assert first.metric('synaxis_cluster_version{') == first.metric('synaxis_cluster_version_supported')


def test_upgrade_keeps_older_programs_out_and_loses_nothing():
    old = released()
    with Cluster(3, env=CALM, start=False) as cluster:
        upgrade_but_one(old, cluster)
        first, last = cluster.nodes[0], cluster.nodes[-1]
        client = first.client(timeout=20)
        held = acquire(client, 'held', 'OWNER', 'a', 'TTL', 3600000)
        retry(client.cmd, 'SET', 'key', 'before')
        replace(cluster, last, BINARY)
        wait_for('the cluster to be raised', lambda: client.cmd('CLUSTER.UPGRADE') == 'OK')
        wait_raised(cluster)
        retry(client.cmd, 'SET', 'key', 'after')
        assert last.terminate() == 0
        last.start(old)
        assert last.wait(20) == TOO_OLD
        assert 'written by a newer program' in last.log().splitlines()[-1], last.log()[-400:]
        last.start(BINARY)
        cluster.wait_ready()
        with last.client() as other:
            assert retry(other.cmd, 'GET', 'key') == 'after'
            assert as_map(retry(other.cmd, 'LOCK.INFO', 'held'))['token'] == held['token']
        client.close()
