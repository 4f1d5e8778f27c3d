"""A node that is added or rebuilt learns the members' names and numbers, however its CLUSTER_NODES is spelled."""
import shutil
import subprocess

from harness import BINARY, Cluster, Node, free_port, needs_raft, retry, wait_for
from resp import as_map
from support.deployment import Hosts
from traits import traits

TRAITS = traits(tier='extended')

NAMES = ['n1', 'n2', 'n3', 'n4']


def by_address(nodes: list[Node]) -> str:
    return ','.join(f'127.0.0.1:{node.peer}' for node in nodes)


def by_host(nodes: list[Node], ids: bool = False) -> str:
    return ','.join(f'{node.name}@' * ids + f'{node.name}:{node.peer}' for node in nodes)


def start(node: Node, members: str) -> None:
    """Starts the node without PEER_PORT, so that it has to find its own entry in the list."""
    node.env['CLUSTER_NODES'] = members
    node.env.pop('PEER_PORT', None)
    node.start()


def restart(node: Node, members: str, empty: bool = False) -> None:
    node.kill()
    if empty:
        shutil.rmtree(node.data)
    start(node, members)


def expect_members(cluster: Cluster, nodes: list[Node]) -> None:
    """Waits until each node has a link to each of the others, and can write."""
    cluster.wait_ready(nodes)
    for node in nodes:
        wait_for(f'the links of {node.name}', lambda node=node: node.metric('synaxis_cluster_nodes_alive') == len(nodes))
        with node.client() as client:
            listed = sorted(as_map(row)['id'] for row in retry(client.cmd, 'CLUSTER.NODES'))
            assert listed == sorted(other.name for other in nodes), listed
            assert retry(client.cmd, 'SET', 'written-by', node.name) == 'OK'


def run_cli(node: Node, *words: str) -> None:
    """Runs the command where the node's host names resolve."""
    command = [*node.wrapper, BINARY, *words, '--nodes', f'127.0.0.1:{node.resp}']
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True, timeout=60)


def replace_n3(cluster: Cluster, members: str, host: str) -> list[Node]:
    """Creates a cluster of three with that list, and announces n4 in place of n3. Returns the new members."""
    n1, n2, n3, n4 = cluster.nodes
    for node in n1, n2, n3:
        start(node, members)
    expect_members(cluster, [n1, n2, n3])
    n3.kill()
    run_cli(n1, 'cluster', 'remove', 'n3', '--wait')
    run_cli(n1, 'cluster', 'add', f'n4@{host}:{n4.peer}')
    return [n1, n2, n4]


def test_a_replacement_joins_with_the_host_names_of_the_manual() -> None:
    needs_raft('members are fixed')
    with Cluster(4, start=False, env={'PEER_SECRET': 'a secret of the members'}) as cluster:
        hosts = Hosts()
        hosts.place(cluster.nodes, NAMES)
        for node in cluster.nodes:
            del node.env['NODE_ID']
        nodes = replace_n3(cluster, by_host(cluster.nodes[:3]), 'n4')
        start(nodes[2], by_host(nodes))
        expect_members(cluster, nodes)
        run_cli(nodes[0], 'cluster', 'add', f'n4@n4:{nodes[2].peer}', '--wait')
        for node in nodes:
            node.kill()
        for node in reversed(nodes):  # No member can answer n4, so its directory must suffice.
            start(node, by_host(nodes))
        expect_members(cluster, nodes)


def replaces_by_address(cluster: Cluster) -> None:
    n1, n2, n4 = nodes = replace_n3(cluster, by_address(cluster.nodes[:3]), '127.0.0.1')
    start(n4, by_address([n4, n1, n2]))
    expect_members(cluster, nodes)
    run_cli(n1, 'cluster', 'add', f'n4@127.0.0.1:{n4.peer}', '--wait')
    for node in nodes:
        restart(node, by_address([n4, n1, n2]))
        expect_members(cluster, nodes)
    restart(n1, by_address([n4, n1]), empty=True)  # Only n4 can answer, whose name no position gives.
    expect_members(cluster, nodes)


def test_a_list_of_addresses_need_not_show_the_new_name() -> None:
    needs_raft('members are fixed')
    with Cluster(4, start=False) as cluster:
        replaces_by_address(cluster)


def test_a_replacement_learns_over_tls() -> None:
    needs_raft('members are fixed')
    with Cluster(4, start=False, tls=True, env={'TLS_PLAIN': 'clients'}) as cluster:
        replaces_by_address(cluster)


def test_a_replacement_learns_with_keys() -> None:
    needs_raft('members are fixed')
    with Cluster(4, start=False, pbft=True) as cluster:
        for node in cluster.nodes:
            del node.env['CONSENSUS_TYPE']
        replaces_by_address(cluster)


def test_a_node_that_starts_before_it_is_added_is_renamed() -> None:
    """Its position makes it n3 at first. A gateway can use the same list."""
    needs_raft('members are fixed')
    with Cluster(4, start=False) as cluster:
        n1, n2, _, n4 = cluster.nodes
        for node in n1, n2:
            start(node, by_address([n1, n2]))
        expect_members(cluster, [n1, n2])
        n4.env['NODE_ID'] = 'n3'
        start(n4, by_address([n1, n2, n4]))
        wait_for('the first start', lambda: 'node n3 of 3' in n4.log())
        with n1.client(timeout=30) as client:
            assert retry(client.cmd, 'CLUSTER.ADD', f'n4@127.0.0.1:{n4.peer}') == 'OK'
        expect_members(cluster, [n1, n2, n4])
        restart(n4, by_address([n1, n2, n4]))
        expect_members(cluster, [n1, n2, n4])
        gateway = Node('gateway', cluster.base, {name: str(free_port()) for name in ('RESP_PORT', 'PEER_PORT', 'NODE_PORT')})
        gateway.subcommand = 'gateway'
        del gateway.env['DATA_DIR']
        cluster.all = [*cluster.all, gateway]
        start(gateway, by_address([n4, n2, n1]))
        cluster.wait_ready([gateway])
        with gateway.client() as client:
            assert retry(client.cmd, 'GET', 'written-by') == 'n4'


def rebuilds_in_another_order(cluster: Cluster) -> None:
    nodes = cluster.nodes
    for node in nodes:
        start(node, by_address(nodes))
    expect_members(cluster, nodes)
    for empty in True, False:
        restart(nodes[1], by_address(nodes[2:] + nodes[:2]), empty)
        expect_members(cluster, nodes)


def test_a_rebuilt_node_may_list_the_members_in_another_order() -> None:
    with Cluster(4, start=False) as cluster:
        rebuilds_in_another_order(cluster)


@traits(tier='full')
def test_a_rebuilt_pbft_replica_may_list_them_in_another_order() -> None:
    with Cluster(4, start=False, pbft=True) as cluster:
        rebuilds_in_another_order(cluster)


@traits(tier='full')
def test_ids_are_renumbered_for_a_cluster_of_hosts() -> None:
    needs_raft('the other tests cover PBFT')
    names = ['lock-1', 'lock-2', 'lock-3']
    with Cluster(3, start=False, names=names) as cluster:
        hosts, nodes = Hosts(), cluster.nodes
        hosts.place(nodes, names)
        for node in nodes:
            start(node, by_host(nodes))
        expect_members(cluster, nodes)
        for empty in True, False:
            restart(nodes[0], by_host(nodes[::-1], ids=True), empty)
            expect_members(cluster, nodes)


def test_a_replacement_with_ids_may_start_at_the_dead_members_address_before_it_is_added() -> None:
    needs_raft('members are fixed')
    with Cluster(4, start=False) as cluster:
        n1, n2, n3, n4 = cluster.nodes
        for node in n1, n2, n3:
            start(node, ','.join(f'{member.name}@127.0.0.1:{member.peer}' for member in (n1, n2, n3)))
        expect_members(cluster, [n1, n2, n3])
        n3.kill()
        start(n4, f'n1@127.0.0.1:{n1.peer},n2@127.0.0.1:{n2.peer},n4@127.0.0.1:{n3.peer}')
        wait_for('the answer, which restarts the node', lambda: n4.log().count('"event":"settings"') >= 2)
        run_cli(n1, 'cluster', 'remove', 'n3', '--wait')
        run_cli(n1, 'cluster', 'add', f'n4@127.0.0.1:{n3.peer}', '--wait')
        expect_members(cluster, [n1, n2, n4])


def expect_exit(node: Node, members: str, code: int, words: str) -> None:
    start(node, members)
    assert node.wait(30) == code and words in node.log(), node.log()


def test_only_a_member_gets_an_answer_and_a_name() -> None:
    needs_raft('members are fixed')
    with Cluster(4, start=False, env={'PEER_SECRET': 'a secret of the members'}) as cluster:
        n1, n2, n4 = nodes = replace_n3(cluster, by_address(cluster.nodes[:3]), '127.0.0.1')
        n4.env['PEER_SECRET'] = 'the secret of another cluster'
        expect_exit(n4, by_address(nodes), 2, 'NODE_ID=n4 is not in CLUSTER_NODES')
        assert 'PEER_SECRET differs' in n4.log(), n4.log()
        n4.env.update(PEER_SECRET=n1.env['PEER_SECRET'], NODE_ID='n5')
        expect_exit(n4, by_address(nodes), 2, f'n4@127.0.0.1:{n4.peer}')
        n2.kill()
        n4.env.update(NODE_ID='n4', DATA_DIR=n2.data)
        expect_exit(n4, by_address(nodes), 2, 'NODE_ID=n4 is not in CLUSTER_NODES')
        n4.env['NODE_ID'] = 'n3'
        expect_exit(n4, by_address(nodes), 65, 'it belongs to another node')
