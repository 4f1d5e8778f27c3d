"""NODE_ZONE spreads the groups, and `status`, the console and the metrics say how many failures the cluster survives."""
import json
import pathlib
import re
import shutil

from harness import Cluster, needs_raft, retry, wait_for, wait_raised
from history import Load
from resp import as_map
from support.events import Events
from support.growth import newcomers
from support.status import check, run, wait_verdict
from test_members import goes_on
from traits import traits

TRAITS = traits(tier='full')


def zones_of(*zones):
    return {f'n{number}': {'NODE_ZONE': zone} for number, zone in enumerate(zones, 1)}


def wait_survives(nodes, node_failures, zone_failures, verdict='OK'):
    """Waits until `status` reports this verdict and these figures, and returns its report."""
    def reported():
        status = json.loads(run(nodes, 'status', '--json').stdout or '{}')
        return (status.get('verdict', '').startswith(verdict) and
                (status['node_failures_tolerated'], status['zone_failures_tolerated']) == (node_failures, zone_failures) and status)
    return wait_for(f'{verdict}, with a tolerance of {node_failures} nodes and {zone_failures} zones', reported, 60)


def wait_spread(nodes):
    """Waits until every group's leader has one voter in each of three zones, and no replica is about to move."""
    zone = {node.name: node.env['NODE_ZONE'] for node in nodes}

    def spread():
        rows = [as_map(row) for node in nodes for row in node.client().cmd('CLUSTER.GROUPS')]
        led = {row['group']: [as_map(replica) for replica in row['replicas']] for row in rows if row['role'] == 'LEADER'}
        return len(led) == len(rows) // len(nodes) and all(
            len(replicas) == len({zone[replica['id']] for replica in replicas if replica['kind'] == 'voter'}) == 3 for replicas in led.values()
        ) and all('groups_moving:0' in node.client().cmd('INFO', 'synaxis') for node in nodes)
    wait_for('the groups to be spread', spread, 60)


def lowest(nodes, metric):
    """Returns the minimum of a gauge over the nodes that export it, or None."""
    found = [re.search(rf'^{metric}\S* (\d+)', node.request('GET', '/metrics')[1], re.M) for node in nodes]
    return min((int(match[1]) for match in found if match), default=None)


def lacking(nodes):
    return sum(node.metric('synaxis_consensus_groups_lacking_redundancy') for node in nodes)


def restart(cluster, node, **settings):
    node.terminate()
    node.env.update(settings)
    node.start()
    cluster.wait_ready([node])


def remove(nodes, node):
    """Removes and stops a node, and returns the command's warnings."""
    done = run(nodes, 'cluster', 'remove', node.name, '--wait', '--quiet')
    assert done.returncode == 0, done
    node.kill()
    return done.stderr


def needs_changing_members():
    needs_raft('the members are fixed')


def test_a_running_cluster_is_spread_over_zones_and_survives_the_loss_of_one():
    needs_changing_members()
    with Cluster(6, env={'GROUPS': '6'}, sharded=True) as cluster:
        nodes = cluster.nodes
        cluster.wait_placed()
        wait_survives(nodes, 1, None)
        assert 'survives 1 node failure. No zones are set.' in run(nodes, 'status').stdout
        with Load(nodes, workers=2) as load:
            for node, zone in zip(nodes, 'aabbcc'):
                restart(cluster, node, NODE_ZONE=f'eu-1{zone}')
            wait_for('n3 to store every zone', lambda: pathlib.Path(nodes[2].data, 'KNOWN').read_bytes().count(b'eu-1') == len(nodes))
            wait_spread(nodes)
            assert [node['zone'] for node in wait_survives(nodes, 1, 1)['nodes']] == [f'eu-1{zone}' for zone in 'aabbcc']
            assert 'survives 1 node failure and 1 zone failure.' in run(nodes, 'status').stdout
            for node in nodes[:2]:
                node.kill()
            assert wait_survives(nodes[2:], 0, 0, 'DEGRADED')['groups_led'] == 6
            goes_on(load, 'the loss of a zone')
            load.stop()
            load.check()

        # The zones of the members that are down are on the disks of the others.
        for node in nodes[2:]:
            node.kill()
        nodes[2].start()
        assert [as_map(row)['zone'] for row in wait_for('n3', lambda: nodes[2].client().cmd('CLUSTER.NODES'))] == [f'eu-1{zone}' for zone in 'aabbcc']


def test_each_node_type_is_spread_over_the_zones():
    needs_changing_members()
    settings = zones_of(*'aabc', *'abcc')
    for name, node in settings.items():
        node['NODE_TYPE'] = 'lock_manager' if name <= 'n4' else 'queue_node,cache_node'
    with Cluster(8, env={'GROUPS': '8'}, per_node=settings) as cluster:
        nodes = cluster.nodes
        wait_spread(nodes)
        wait_survives(nodes, 1, 1)
        assert remove(nodes, nodes[0]) == ''
        assert 'will survive 1 node failure and 0 zone failures instead of 1 node failure and 1 zone failure' in remove(nodes[1:], nodes[4])
        assert '4 of 8 groups have lost redundancy' in wait_survives(nodes[1:4], 1, 0, 'DEGRADED')['verdict']


def test_a_new_member_gets_replicas_once_its_zone_is_known():
    needs_changing_members()
    with Cluster(3, env={'GROUPS': '6'}, per_node=zones_of(*'abc')) as cluster:
        old = list(cluster.nodes)
        wait_for('the zones to be recorded', lambda: all(any(f'{member.name} is in zone' in node.log() for node in old) for member in old))
        [new] = newcomers(cluster, ['n4'], {'GROUPS': '6', 'NODE_ZONE': 'a'})
        assert run(old, 'cluster', 'add', f'n4@127.0.0.1:{new.peer}').returncode == 0
        wait_for('n4 to be a member', lambda: [as_map(row)['zone'] for row in old[0].client().cmd('CLUSTER.NODES')] == [*'abc', None])
        new.start()
        assert 'has a replica of 3 of 6 groups' in run(old, 'cluster', 'add', f'n4@127.0.0.1:{new.peer}', '--wait').stdout
        wait_spread(cluster.nodes)
        assert not any(re.search('removing n[23]', node.log()) for node in cluster.nodes)


def test_a_cluster_that_has_shrunk_warns_until_its_factor_is_lowered():
    needs_changing_members()
    with Cluster(1) as cluster:
        first = cluster.nodes[0]
        wait_raised(cluster)
        wait_survives([first], 0, None)
        assert lacking([first]) == 0
        for node in newcomers(cluster, ['n2', 'n3']):
            assert run([first], 'cluster', 'add', f'{node.name}@127.0.0.1:{node.peer}').returncode == 0
            node.start()
        wait_survives([first], 1, None)
        assert lowest(cluster.nodes, 'synaxis_cluster_zone_failures_tolerated') is None

        assert 'warning: removing n3 reduces redundancy: the cluster will survive 0 node failures instead of 1' in remove([first], cluster.nodes[2])
        assert 'only one copy' in remove([first], cluster.nodes[1])
        restart(cluster, first)
        wait_verdict([first], 'DEGRADED: 1 of 1 nodes up.*lost redundancy: group 0 survives 0 node failures instead of 1 node failure')
        assert check([first])[0] == 'WARNING' and lacking([first]) > 0 and lowest([first], 'synaxis_cluster_node_failures_tolerated') == 0
        with Events(first, 'cluster') as seen:
            view = seen.view('cluster', lambda view: all(group['reported'] for group in view['groups']))
        assert not view['ok'] and view['groups'][0]['survives'] == {'nodes': 0, 'zones': 0, 'expected_nodes': 1, 'expected_zones': 0, 'lacking': 1}

        restart(cluster, first, REPLICATION_FACTOR='1')
        wait_survives([first], 0, None)
        assert lacking([first]) == 0


def test_a_pbft_cluster_says_what_it_survives():
    with Cluster(4, pbft=True, per_node=zones_of(*'abcd')) as cluster:
        nodes = cluster.all
        wait_survives(nodes, 1, 1)
        wait_for('the metric', lambda: lowest(nodes, 'synaxis_cluster_zone_failures_tolerated') == 1)
        restart(cluster, nodes[3], NODE_ZONE='a')
        wait_survives(nodes, 1, 0)
        nodes[3].kill()
        wait_survives(nodes[:3], 0, 0, 'DEGRADED')
        wait_for('the metric', lambda: lacking(nodes[:3]) == 1)


def test_a_cluster_that_has_shrunk_to_two_nodes_survives_the_loss_of_a_disk():
    needs_changing_members()
    with Cluster(3, env={'GROUPS': '4'}, sharded=True) as cluster:
        wait_raised(cluster)
        survivor, victim, leaving = cluster.nodes
        keys = {f'key:{number}': str(number) for number in range(40)}
        for key, value in keys.items():
            retry(survivor.client().cmd, 'SET', key, value)
        remove([survivor], leaving)
        victim.kill()
        shutil.rmtree(victim.data)
        wait_for('the leaders to step down', lambda: survivor.metric('synaxis_consensus_groups_led') == 0)
        victim.start()
        cluster.wait_ready([survivor, victim])
        assert {key: retry(victim.client().cmd, 'GET', key) for key in keys} == keys
