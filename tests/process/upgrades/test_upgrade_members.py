"""Membership changes in a cluster that runs two releases. An added node may run either release."""
from harness import BINARY, CALM, Cluster, Node, acquire, expect_error, free_port, released, retry, wait_for
from history import Load
from resp import as_map
from support.upgrades import replace_all
from traits import traits

TRAITS = traits(tier='full')


def goes_on(load, what, by=100):
    begun = load.count()
    wait_for(f'clients to go on after {what}', lambda: load.moved_on(begun, by), 30)


def add(cluster, name, binary):
    """Adds an empty node as the manual describes: CLUSTER.ADD, then a start with the full member list."""
    first, peer = cluster.nodes[0], free_port()
    members = f'{first.env["CLUSTER_NODES"]},{name}@127.0.0.1:{peer}'
    node = Node(name, cluster.base, {**CALM, 'NODE_ID': name, 'CLUSTER_NODES': members, 'GROUPS': '6', 'RESP_PORT': str(free_port()),
                                     'PEER_PORT': str(peer), 'NODE_PORT': str(free_port())})
    cluster.nodes.append(node)
    retry(first.client().cmd, 'CLUSTER.ADD', f'{name}@127.0.0.1:{peer}')
    node.start(binary)
    cluster.wait_ready([node])


def grow_and_shrink(began_as, added_as):
    """Adds a node that runs `added_as` and removes another, under load. `began_as` lists the first three binaries."""
    with Cluster(3, env={'GROUPS': '6', **CALM}, start=False) as cluster:
        for node in cluster.nodes:
            node.start(released())
        cluster.wait_ready()
        for node, binary in zip(cluster.nodes, began_as):
            if binary != released():
                assert node.terminate() == 0
                node.start(binary)
                cluster.wait_ready()
        with Load(cluster.nodes[:2], workers=8) as load:
            goes_on(load, 'the start')
            add(cluster, 'n4', added_as)
            goes_on(load, 'the addition')
            with cluster.nodes[0].client(timeout=30) as client:
                retry(client.cmd, 'CLUSTER.REMOVE', 'n3')
                wait_for('n3 to have no group', lambda: all('n3' not in str(row) for row in client.cmd('CLUSTER.GROUPS')), 60)
            cluster.nodes[2].kill()
            goes_on(load, 'the removal', 300)
            load.stop()
            load.check()


def test_upgrade_by_adding_a_newer_node():
    old = released()
    grow_and_shrink([old, old, old], BINARY)


def test_upgrade_and_adding_an_older_node():
    grow_and_shrink([BINARY, BINARY, released()], released())


def test_changing_the_replication_factor_after_an_upgrade():
    """Release 0.3.0 did not store group membership.

    After the upgrade it is in each group's log, so a new REPLICATION_FACTOR moves replicas one step at a time.
    """
    with Cluster(3, env={'GROUPS': '6', **CALM}, start=False) as cluster:
        for node in cluster.nodes:
            node.start(released('3d04532'))
        cluster.wait_ready()
        acquire(cluster.nodes[0].client(), 'payroll', 'OWNER', 'alice', 'TTL', 600000)
        replace_all(cluster)
        for node in cluster.nodes:
            assert node.terminate() == 0
            node.env['REPLICATION_FACTOR'] = '1'
            node.start()
            cluster.wait_ready()
            for asked in cluster.nodes:
                expect_error('LOCKED', retry, asked.client().cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')
        with cluster.nodes[0].client() as client:
            wait_for('one replica of each group', lambda: all(len(as_map(row)['replicas']) == 1 for row in client.cmd('CLUSTER.GROUPS')), 20)
        expect_error('LOCKED', retry, cluster.nodes[0].client().cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')
