"""Grows a cluster as an operator would: with default settings, and a longer CLUSTER_NODES on the new nodes only."""
from harness import Cluster, acquire, expect_error, retry, wait_for
from resp import as_map
from support.growth import groups_of, grow, newcomers
from traits import traits

TRAITS = traits(tier='full', redis_store=True, tls=True)


def test_three_nodes_become_six_at_once_with_default_settings():
    with Cluster(3) as cluster:
        held = as_map(acquire(cluster.nodes[0].client(), 'payroll', 'OWNER', 'alice', 'TTL', 600000))
        new = grow(cluster, ['n4', 'n5', 'n6'])
        for node in new:
            assert len(groups_of(node)) == 6, 'it keeps the GROUPS that the cluster was created with'
            text = expect_error('LOCKED', retry, node.client().cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')
            assert f"token {held['token']}" in text
        for node in cluster.nodes:  # Give the old nodes the longer list too, as the next rolling restart would.
            node.terminate()
            node.env['CLUSTER_NODES'] = new[0].env['CLUSTER_NODES']
            node.start()
            cluster.wait_ready()
        expect_error('LOCKED', retry, new[0].client().cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')


@traits(tier='default')
def test_one_node_becomes_three():
    with Cluster(1) as cluster:
        retry(cluster.nodes[0].client().cmd, 'SET', 'price', '10')
        new = grow(cluster, ['n2', 'n3'])
        wait_for('three replicas of each group', lambda: all(len(g['replicas']) == 3 for g in groups_of(cluster.nodes[0])), 60)
        assert retry(new[1].client().cmd, 'GET', 'price') == '10'


@traits(tier='default')
def test_a_joining_node_reports_a_conflict_with_a_fixed_setting():
    with Cluster(3) as cluster:
        late, = newcomers(cluster, ['n4'], {'GROUPS': '12'})
        retry(cluster.nodes[0].client().cmd, 'CLUSTER.ADD', f'n4@127.0.0.1:{late.peer}')
        late.start()
        assert late.wait(30) == 2
        assert 'GROUPS=12 is set, but the cluster was created with 6' in late.log()


def test_another_replication_factor_on_one_node_makes_no_second_owner():
    with Cluster(3) as cluster:
        acquire(cluster.nodes[0].client(), 'payroll', 'OWNER', 'alice', 'TTL', 600000)
        for factor in ('1', '3'):
            for node in cluster.nodes:
                node.terminate()
                node.env['REPLICATION_FACTOR'] = factor
                node.start()
                cluster.wait_ready()
                for asked in cluster.nodes:
                    expect_error('LOCKED', retry, asked.client().cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')


def test_clients_are_told_that_a_new_cluster_waits_for_a_member():
    with Cluster(3, env={'REQUEST_TIMEOUT': '200ms'}, start=False) as cluster:
        first, second = (node.start() for node in cluster.nodes[:2])
        wait_for('the two nodes to connect', lambda: 'linked with' in first.log() and 'linked with' in second.log())
        with first.client() as client:
            assert 'waits for all members of a new cluster' in expect_error('LOADING', client.cmd, 'GET', 'k')
        status, body = first.request('GET', '/cache/k')
        assert status == 503 and body['code'] == 'LOADING' and 'waits for all members' in str(body), body
