"""Tests that replicas, leaders and memory spread evenly as a cluster grows and shrinks, and that little data moves."""
import subprocess
from collections import Counter

from harness import BINARY, Cluster, free_port, needs_raft, retry, wait_for, wait_raised
from resp import RespError, as_map, encode
from support.growth import grow
from traits import traits

TRAITS = traits(tier='full')

GROUPS = 18
LIMIT = 8 << 20
VALUE = 'x' * 20000


def placement_at(node):
    """Returns each group's leader and set of replicas, as the node sees them."""
    with node.client() as client:
        rows = [as_map(row) for row in client.cmd('CLUSTER.GROUPS')]
    return [(row['leader'], frozenset(as_map(replica)['id'] for replica in row['replicas'])) for row in rows]


def is_even(names, nodes):
    counts = Counter(names)
    loads = [counts[node.name] for node in nodes]
    return sum(loads) == len(names) and max(loads) - min(loads) <= 1


def balanced(nodes, factor=3):
    """Waits until all nodes report the same balanced placement. Returns it as a set of (group, node) pairs."""
    def check():
        first, *others = [placement_at(node) for node in nodes]
        replicas = {(group, name) for group, (_, names) in enumerate(first) for name in names}
        return (all(other == first for other in others) and all(len(names) == factor for _, names in first)
                and is_even([leader for leader, _ in first], nodes) and is_even([name for _, name in replicas], nodes)
                and replicas)
    return wait_for(f'a balanced placement on {len(nodes)} nodes', check, 120)


def fill(node, stored):
    """Writes further keys until a whole pipeline is refused, and adds their names to `stored`."""
    with node.client(timeout=60) as client:
        for first in range(len(stored) * 100, len(stored) * 100 + 10 * LIMIT // len(VALUE), 20):
            keys = [f'page:{first + i}' for i in range(20)]
            client.send(b''.join(encode('SET', key, VALUE) for key in keys))
            replies = [client.read() for _ in keys]
            stored += [key for key, reply in zip(keys, replies) if not isinstance(reply, RespError)]
            if all(isinstance(reply, RespError) and reply.text.startswith('OOM') for reply in replies):
                return
    raise AssertionError('the cluster took ten times CACHE_MEMORY')


def add_nodes(cluster, count, env=None):
    return grow(cluster, [f'n{len(cluster.nodes) + 1 + i}' for i in range(count)], env)


def start(env):
    needs_raft('the members are fixed under PBFT')
    return Cluster(3, env=env)


def test_three_nodes_grow_to_nine_and_shrink_again():
    with start({'GROUPS': str(GROUPS), 'KEYSPACE': 'sharded'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            for i in range(200):
                retry(client.cmd, 'SET', f'key:{i}', i)
        before = balanced(cluster.nodes)
        new = add_nodes(cluster, 6)
        now = balanced(cluster.nodes)
        assert {name for _, name in now - before} == {node.name for node in new}, 'only the new nodes receive data'

        for node in cluster.nodes:
            node.terminate()
        for node in cluster.nodes:
            node.start()
        cluster.wait_ready()
        assert balanced(cluster.nodes) == now

        members = list(cluster.nodes)
        for name in ('n2', 'n7', 'n1', 'n5', 'n9', 'n4'):
            leaving = next(node for node in members if node.name == name)
            members.remove(leaving)
            retry(members[0].client().cmd, 'CLUSTER.REMOVE', name)
            before, now = now, balanced(members)
            assert {holder for _, holder in before - now} == {name}, 'only the replicas of the removed node move'
            leaving.terminate()
        with members[0].client() as client:
            assert [retry(client.cmd, 'GET', f'key:{i}') for i in range(200)] == [str(i) for i in range(200)]


def test_the_memory_bound_grows_with_the_nodes():
    with start({'GROUPS': str(GROUPS), 'KEYSPACE': 'sharded', 'CACHE_MEMORY': str(LIMIT)}) as cluster:
        wait_raised(cluster)
        stored = []
        fill(cluster.nodes[0], stored)
        on_three = len(stored)
        assert 0.8 * LIMIT < on_three * len(VALUE) < 1.2 * LIMIT, on_three
        add_nodes(cluster, 6, {'CACHE_MEMORY': str(LIMIT)})
        balanced(cluster.nodes)

        def has_grown():
            fill(cluster.nodes[0], stored)
            return len(stored) > 2.5 * on_three
        wait_for('room for 2.5 times as many keys', has_grown, 60)
        assert len(stored) * len(VALUE) < 3 * 1.2 * LIMIT


def test_a_lower_replication_factor_copies_nothing():
    with start({}) as cluster:
        wait_raised(cluster)
        add_nodes(cluster, 3)
        before = balanced(cluster.nodes)
        for node in cluster.nodes:
            node.terminate()
            node.env['REPLICATION_FACTOR'] = '2'
            node.start()
            cluster.wait_ready()
        assert balanced(cluster.nodes, 2) < before


def test_adding_more_nodes_than_groups_prints_a_note():
    with start({'GROUPS': '4'}) as cluster:
        def add(name):
            address = f'{name}@127.0.0.1:{free_port()}'
            command = [BINARY, 'cluster', 'add', address, '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}']
            return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stderr
        assert add('n4') == ''
        assert 'has 5 members but only 4 groups' in add('n5')
