"""Data below the floor version is raised only when all members run this release, and a mistake harms nobody."""
import os

from harness import CALM, FLOOR, RELEASE_VERSIONS, Cluster, cluster_version, expect_error, released, retry, wait_for
from support.compat_data import FOLDER, answer, open_stored
from support.status import run
from support.upgrades import start_as, stop
from traits import traits

TRAITS = traits(tier='extended')

DATA_BELOW_FLOOR = os.path.join(FOLDER, '5c298e9', 'engine')
IMPATIENT = {'REQUEST_TIMEOUT': '200ms'}


def old_cluster():
    """Returns three unstarted nodes with data of cluster version 11."""
    return open_stored(DATA_BELOW_FLOOR)[0]


def say(node, *command):
    with node.client() as client:
        return retry(client.cmd, *command)


def wait_refusing(node, *words):
    """Waits until the node's health report and its reply to a client both contain the words."""
    def refuses():
        with node.client() as client:
            text = expect_error('LOADING NOQUORUM NOREPLICAS', client.cmd, 'GET', 'k')
        return text.startswith('LOADING') and all(word in text for word in words)
    wait_for(f'{node.name} to say {words}', refuses)
    status, health = node.request('GET', '/health')
    assert status == 503 and len(health['reasons']) == 1 and all(word in health['reasons'][0] for word in words), health


def stored_metadata(node):
    with open(os.path.join(node.data, 'KNOWN'), 'rb') as stream:
        return stream.read()


def test_old_data_waits_for_every_member_and_stops_at_the_floor():
    with old_cluster() as cluster:
        first, second, third = cluster.nodes
        before = stored_metadata(first)
        for node in (first, second):
            node.env.update(IMPATIENT)
            node.start()
        wait_refusing(first, 'start n3 with it', 'UPGRADE_WITHOUT')
        assert first.request('GET', '/cache/k')[0] == 503
        assert stored_metadata(first) == before
        wait_for('the status', lambda: 'start n3 with it' in (shown := run([first], 'status').stdout) and 'empty' not in shown)
        wait_for('the cause', lambda: 'UPGRADE_WITHOUT' in run([first], 'cluster', 'remove', 'n3', '--timeout', '1s').stderr, 60)
        third.start()
        cluster.wait_ready()
        assert [cluster_version(node) for node in cluster.nodes] == [FLOOR] * 3
        assert say(third, 'SET', 'k', 'v') == 'OK'
        stop(second)
        second.start(released())
        cluster.wait_ready()
        assert say(second, 'GET', 'k') == 'v'


def test_a_lost_member_is_excused_and_follows_when_it_returns():
    with old_cluster() as cluster:
        first, second, third = cluster.nodes
        first.env.update(IMPATIENT, UPGRADE_WITHOUT='n2,n3')
        first.start()
        wait_refusing(first, 'needs 2 members')
        second.start()
        cluster.wait_ready([first, second])
        assert say(second, 'SET', 'k', 'v') == 'OK'
        stop(first)
        third.start()
        cluster.wait_ready([second, third])
        assert say(third, 'GET', 'k') == 'v'


def test_a_member_is_excused_only_once_its_older_release_has_stopped():
    with old_cluster() as cluster:
        first, second, third = cluster.nodes
        third.start(released())
        first.env.update(IMPATIENT, UPGRADE_WITHOUT='n3')
        first.start()
        wait_refusing(first, 'an older release runs on n3')
        stop(third)
        second.start()
        cluster.wait_ready([first, second])


def test_an_empty_node_replaces_a_lost_disk():
    with old_cluster() as cluster:
        os.rename(cluster.nodes[2].data, cluster.nodes[2].data + '.lost')
        cluster.start()
        assert cluster_version(cluster.nodes[2]) == FLOOR
        assert say(cluster.nodes[2], 'DBSIZE') > 0


def check_mistake_is_harmless(cluster, binary):
    """Upgrades each node of a running cluster alone, and then puts its former release back."""
    for number, node in enumerate(cluster.nodes):
        others = [other for other in cluster.nodes if other is not node]
        stop(node)
        before, settings = stored_metadata(node) if os.path.exists(os.path.join(node.data, 'KNOWN')) else None, dict(node.env)
        node.env.update(IMPATIENT, UPGRADE_WITHOUT=others[0].name)
        node.start()
        wait_refusing(node, f'an older release runs on {others[0].name}, {others[1].name}', 'Stop all nodes')
        for other in others:
            assert say(other, 'SET', f'beside {node.name}', number) == 'OK'
        wait_for('a verdict other than NOT SERVING', lambda: run(cluster.nodes, 'status').stdout.startswith(('DEGRADED', 'UNKNOWN')))
        stop(node)
        assert before is None or stored_metadata(node) == before
        node.env = settings
        node.start(binary)
        cluster.wait_ready()
        assert say(node, 'GET', f'beside {node.name}') == str(number)


def test_a_node_beside_the_last_release_at_an_older_version_changes_nothing():
    with old_cluster() as cluster:
        binary = released()
        start_as(cluster, binary)
        check_mistake_is_harmless(cluster, binary)
        assert [cluster_version(node) for node in cluster.nodes] == [FLOOR - 1] * 3


@traits(tier='full', long_timeout=True)
def test_a_node_beside_each_older_release_changes_nothing():
    for commit in (commit for commit, version in RELEASE_VERSIONS.items() if version < FLOOR):
        with Cluster(3, env=CALM, start=False) as cluster:
            binary = released(commit)
            start_as(cluster, binary)
            check_mistake_is_harmless(cluster, binary)
            for node in cluster.nodes:
                stop(node)
            cluster.start()
            assert say(cluster.nodes[0], 'GET', 'beside n3') == '2', commit


@traits(tier='full', long_timeout=True)
def test_the_raise_evicts_nothing():
    """Cluster version 6 does not count streams in CACHE_MEMORY, so a full cache exceeds it after the raise."""
    with Cluster(3, env={**CALM, 'CACHE_MEMORY': '16mb'}, start=False) as cluster:
        start_as(cluster, released('a027c02'))
        with cluster.nodes[0].client() as client:
            for number in range(900):
                retry(client.cmd, 'XADD', f'stream{number}', '*', 'field', 'x' * 400)
            stored = sum(answer(client, ['SET', f'key{number}', 'x' * 4000]) == 'OK' for number in range(5000))
        assert 3000 < stored < 5000
        for node in cluster.nodes:
            stop(node)
            node.env['MAXMEMORY_POLICY'] = 'allkeys-lru'
        cluster.start()
        wait_for('the excess to be noticed', lambda: any('They are kept' in node.log() for node in cluster.nodes))
        for node in cluster.nodes:
            wait_for('the raise to settle', lambda node=node: 'have all their replicas' in node.log(), 40)
        kept = say(cluster.nodes[0], 'DBSIZE')
        assert kept == stored + 900, (kept, stored)
