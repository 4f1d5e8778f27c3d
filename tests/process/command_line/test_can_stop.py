"""`synaxis status` tells an operator whether a node can be stopped safely, and which version each node runs."""
import json
import re
import shutil
import signal

from harness import CALM, PBFT, RETRY_WORDS, Cluster, needs_one_program, needs_raft, released, retry, wait_for, wait_raised
from support.growth import grow
from support.status import can_stop, status
from traits import traits

TRAITS = traits(pbft=True)


@traits(tier='extended')
def test_a_node_may_stop_while_the_others_are_enough():
    with Cluster(3, env=CALM) as cluster:
        for node in cluster.all:
            assert wait_for('a yes', lambda node=node: can_stop(cluster, node.name)[0])
        first, *_, last = cluster.all
        last.kill()
        wait_for('the death to be seen', lambda: not can_stop(cluster, first.name)[0])
        line = can_stop(cluster, first.name)[1]
        assert f'{last.name} is down' in line and re.search(r'\d of \d groups would have no majority \(0', line), line
        assert can_stop(cluster, last.name) == (True, f'yes: {last.name} is already down\n')
        assert status(cluster, '--can-stop', 'nobody')[0] == 2


@traits(tier='full')
def test_can_stop_waits_for_a_replica_to_catch_up():
    """A node that lost its disk counts only once it has caught up, so acting on the first "yes" keeps a quorum."""
    with Cluster(3, env=CALM, sharded=True) as cluster:
        first, *others, last = cluster.all
        with first.client(timeout=60) as client:
            for i in range(60):
                retry(client.cmd, 'SET', f'{{k{i % 12}}}{i}', b'x' * 500000)
        last.kill()
        shutil.rmtree(last.data)
        last.start()
        wait_for('a yes', lambda: can_stop(cluster, first.name)[0], 60)
        first.kill()
        with last.client(timeout=30) as client:
            # The killed node may have been the PBFT primary, and replacing it can take longer than the request timeout.
            again = (*RETRY_WORDS, 'UNCERTAIN')
            retry(client.cmd, 'LOCK.ACQUIRE', 'after', 'EXCLUSIVE', 'OWNER', 'a', words=again, timeout=60)
            assert retry(client.cmd, 'SET', '{k3}after', '1', words=again, timeout=60) == 'OK'
            assert len(retry(client.cmd, 'GET', '{k3}3')) == 500000
        assert not can_stop(cluster, others[0].name)[0]


def test_a_single_node_may_not_stop():
    if not PBFT:
        with Cluster(1) as cluster:
            answer, line = can_stop(cluster, 'n1')
            assert not answer and 'too few nodes' in line, line


@traits(tier='full')
def test_versions_of_all_nodes():
    needs_one_program('this test has its own')
    old = released()
    with Cluster(3, start=False) as cluster:
        for node in cluster.all:
            node.start(old)
        cluster.wait_ready()
        wait_raised(cluster)  # A new PBFT cluster serves before it has reached the version that an upgrade requires.
        for node in (cluster.nodes[0], cluster.nodes[2]):
            assert node.terminate() == 0
            node.start()
            cluster.wait_ready()
        with cluster.nodes[1].client() as client:
            older = re.search(r'synaxis_version:(\S+)', client.cmd('INFO', 'server'))[1]
        nodes = {node['id']: node['version'] for node in json.loads(status(cluster, '--json')[1])['nodes']}
        assert nodes['n2'] == older != nodes['n1'] == nodes['n3'] != '', nodes
        assert len(re.findall(re.escape(older), status(cluster)[1])) >= 1


@traits(tier='full')
def test_a_removed_node_serves_until_its_groups_have_moved():
    needs_raft('its members are fixed')
    with Cluster(3, sharded=True) as cluster:
        grow(cluster, ['n4'])
        first, *others = cluster.all
        with first.client(timeout=60) as client:
            for i in range(60):
                retry(client.cmd, 'SET', f'{{k{i % 12}}}{i}', b'x' * 200000)
        wait_for('four good nodes', lambda: status(cluster)[1].startswith('OK: 4 of 4'))
        retry(others[0].client().cmd, 'CLUSTER.REMOVE', first.name)
        refused = 0
        while True:
            code, line = status(cluster, '--can-stop', first.name)
            shown = status(cluster)[1]
            assert f'{first.name} is down' not in shown, shown
            if code == 0:
                break
            assert code == 1 and 'was removed, but' in line, line
            refused += 1
        assert refused, 'the groups were gone before anybody could ask'


def test_status_works_while_the_first_node_is_frozen():
    with Cluster(3) as cluster:
        cluster.all[0].signal(signal.SIGSTOP)
        try:
            code, shown = status(cluster)
            assert code in (0, 3) and f'of {len(cluster.all)} nodes up' in shown, shown
        finally:
            cluster.all[0].signal(signal.SIGCONT)
