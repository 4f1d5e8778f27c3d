"""Membership by command on live processes: a node is added, a leadership handed over, a node removed, all under load."""
import json

from harness import CALM, Cluster, Node, acquire, free_port, retry, wait_for
from history import Load
from resp import as_map
from test_cli import synaxis


def goes_on(load, what, by=100):
    begun = load.count()
    wait_for(f'clients to go on after {what}', lambda: load.moved_on(begun, by), 30)


def members_of(node):
    return {as_map(row).get('id', as_map(row).get('name')): as_map(row) for row in node.client().cmd('CLUSTER.NODES')}


def joining(cluster, name, env):
    """A further node of the cluster, not started yet."""
    peer = free_port()
    members = cluster.nodes[0].env['CLUSTER_NODES'] + f',{name}@127.0.0.1:{peer}'
    node = Node(name, cluster.base, {'NODE_ID': name, 'CLUSTER_NODES': members, 'RESP_PORT': str(free_port()), 'PEER_PORT': str(peer),
                                     'NODE_PORT': str(free_port()), **env})
    cluster.nodes.append(node)
    return node


def test_a_node_is_added_and_another_removed_under_load():
    with Cluster(3, env={'GROUPS': '6'}, sharded=True) as cluster, Load(cluster.nodes[:2], workers=8) as load:
        goes_on(load, 'the start')
        first = cluster.nodes[0]
        fourth = joining(cluster, 'n4', {'GROUPS': '6'})
        retry(first.client().cmd, 'CLUSTER.ADD', f'n4@127.0.0.1:{fourth.peer}')
        fourth.start()
        cluster.wait_ready([fourth])
        acquire(fourth.client(), 'from-the-new-node', 'OWNER', 'a')
        goes_on(load, 'the addition')
        retry(first.client().cmd, 'CLUSTER.REMOVE', 'n3')
        wait_for('n3 to be gone', lambda: 'n3' not in members_of(first), 30)
        cluster.nodes[2].kill()
        goes_on(load, 'the removal', 300)
        load.stop()
        load.check()


def test_who_had_replicas_that_moved_away_is_ready_and_counts_them_no_more():
    """One more node takes over replicas from each of the others: every lock is on three nodes before and after."""
    locks = 40
    with Cluster(3, env={'GROUPS': '8'}, sharded=True) as cluster:
        client = cluster.nodes[0].client()
        for i in range(locks):
            acquire(client, f'lock{{{i}}}', 'OWNER', 'a', 'TTL', 600000)
        fourth = joining(cluster, 'n4', {'GROUPS': '8'})
        retry(client.cmd, 'CLUSTER.ADD', f'n4@127.0.0.1:{fourth.peer}')
        fourth.start()

        def hosted():
            return [len([g for g in n.raft()['groups'] if g['role'] != 'NONE']) for n in cluster.nodes]
        wait_for('the fourth node to have its share and the others to have let go of it', lambda: hosted()[3] == 6 and sum(hosted()) == 24, 60)
        share = hosted()
        wait_for('all nodes to be ready', lambda: all(n.ready() for n in cluster.nodes))
        wait_for('each lock to be counted once', lambda: sum(n.metric('synaxis_active_locks') for n in cluster.nodes) == locks)
        grants = sum(n.metric('synaxis_lock_grants_total') for n in cluster.nodes)
        assert grants == locks, f'a count never falls: {grants}'
        for node in cluster.nodes[:3]:
            node.terminate()
            node.start()
            cluster.wait_ready([node])
        assert hosted() == share, 'what ended does not come back'
        assert all(retry(client_of.cmd, 'LOCK.INFO', 'lock{7}') for client_of in [n.client() for n in cluster.nodes])


def test_a_removed_leader_gives_way_to_a_new_node_that_does_not_know_it():
    """The new node starts after the removal and lists only the current members, so it refuses the removed node."""
    with Cluster(3, env={'GROUPS': '3'}, sharded=True) as cluster:
        first, _, removed = cluster.nodes
        fourth = joining(cluster, 'n4', {'GROUPS': '3'})
        listed = fourth.env['CLUSTER_NODES'].split(',')
        fourth.env['CLUSTER_NODES'] = ','.join(m for m in listed if not m.startswith('n3@'))

        def roles():
            return {group['role'] for group in removed.raft()['groups']}
        wait_for('n3 to lead a group', lambda: 'LEADER' in roles())
        retry(first.client().cmd, 'CLUSTER.ADD', f'n4@127.0.0.1:{fourth.peer}')
        retry(first.client().cmd, 'CLUSTER.REMOVE', 'n3')
        fourth.start()
        cluster.wait_ready([fourth])
        wait_for('n3 to have no replicas left', lambda: roles() == {'NONE'})


def test_a_leadership_is_handed_over_by_command():
    with Cluster(3) as cluster, Load(cluster.nodes, workers=8) as load:
        goes_on(load, 'the start')
        for target in cluster.nodes:
            retry(cluster.nodes[0].client().cmd, 'CLUSTER.TRANSFER', 0, target.name)
            wait_for(f'{target.name} to lead', lambda target=target: cluster.leader() is target)
            goes_on(load, 'the hand-over', 50)
        load.stop()
        load.check()


def test_a_removed_node_cannot_disturb():
    with Cluster(3, env=CALM) as cluster:
        outcast = cluster.followers()[0]
        others = [n for n in cluster.nodes if n is not outcast]
        outcast.kill()
        retry(others[0].client().cmd, 'CLUSTER.REMOVE', outcast.name)
        wait_for('it to be gone', lambda: outcast.name not in members_of(others[0]), 30)
        term = wait_for('a leader', lambda: next((n.raft()['term'] for n in others if n.raft()['role'] == 'LEADER'), None))
        for name in CALM:
            del outcast.env[name]
        outcast.start()
        client = others[0].client()
        for i in range(50):
            acquire(client, f'quiet{i}', 'OWNER', 'a')
        wait_for('it to stand again and again, or to hear that it was removed', lambda: outcast.metric('synaxis_consensus_elections_total') > 10 or
                 all(group['role'] == 'NONE' for group in outcast.raft()['groups']))
        assert outcast.request('GET', '/readyz')[0] == 503
        assert max(n.raft()['term'] for n in others) <= term + 1


def test_status_counts_groups_that_are_led():
    """Two of five nodes are gone, and with them the majority of some groups, whose last leaders are long dead."""
    with Cluster(5, env={'GROUPS': '10', 'REPLICATION_FACTOR': '3'}) as cluster:
        for node in cluster.nodes[:2]:
            node.kill()
        alive = cluster.nodes[2:]

        def led():
            rows = [group for node in alive for group in node.raft()['groups'] if group['role'] == 'LEADER']
            return len({row['group'] for row in rows})
        wait_for('fewer groups to be led', lambda: led() < 10)

        def told():
            status = json.loads(synaxis(cluster, 'status', '--json', node=2).stdout)
            return status['groups_led'], sum(node['groups_led'] for node in status['nodes'])
        wait_for('status to tell as many', lambda: told() == (led(), led()))
