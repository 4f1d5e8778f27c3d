"""Rolling upgrades from the last release, and rollbacks, with clients of every service running throughout.

tools/testing/released.py builds that release from the repository's history. Clients may see only lost
connections, UNCERTAIN, and errors that mean nothing was done. The history checkers of the fault tests verify their
guarantees.
"""
import shutil

from harness import BINARY, Cluster, released, wait_for, wait_raised
from support.all_clients import Clients
from support.archiver import Archiver
from support.backups import restore
from support.compat_data import speaker
from support.gateways import GatewayCluster
from support.upgrades import fill_logs, start_as, stop, upgrade_cluster
from traits import traits

TRAITS = traits(tier='full', long_timeout=True, starts_first=True)


def change(cluster, clients, binary, what, end):
    """Stops each node in turn with `end` and restarts it as `binary`. Forces snapshots while versions are mixed."""
    for number, node in enumerate(cluster.nodes):
        end(node)
        clients.go_on(f'{what}, the end of {node.name}', 30)
        node.start(binary)
        cluster.wait_ready([node])
        clients.go_on(f'{what} of {node.name}')
        if number == 1:
            fill_logs(cluster)


def kill(node):
    node.kill()


def there_and_back(env, end):
    old = released()
    with Cluster(3, env=env, start=False) as cluster:
        start_as(cluster, old)
        with Clients(cluster.nodes) as clients:
            clients.go_on('the start')
            change(cluster, clients, BINARY, 'the upgrade', stop)
            change(cluster, clients, old, 'the way back', end)
            change(cluster, clients, BINARY, 'the second upgrade', stop)
            with cluster.nodes[0].client() as client:
                wait_for('the cluster to be raised', lambda: client.cmd('CLUSTER.UPGRADE') == 'OK')
            clients.go_on('CLUSTER.UPGRADE')
            fill_logs(cluster)
            stop(cluster.nodes[1])
            cluster.nodes[1].start()
            cluster.wait_ready()
            clients.go_on('a restart after it')
            clients.check()


def test_upgrade_node_by_node_and_back():
    there_and_back({}, kill)


def test_upgrade_with_secrets_and_write_back():
    there_and_back({'PEER_SECRET': 'a secret of all nodes', 'REQUIREPASS': 'of clients', 'CACHE_WRITE_POLICY': 'back'}, stop)


@traits(tier='extended')
def test_upgrade_from_version_12():
    there_and_back({'GROUPS': '2'}, kill)


@traits(tier='extended')
def test_upgrade_behind_gateways_and_with_an_archive():
    """Gateways of both releases serve throughout, and the new archiver continues the old one's archive."""
    old = released()
    with GatewayCluster(3, {'GROUPS': '2', 'REQUEST_TIMEOUT': '30s'}, start=False) as cluster, Cluster(1, start=False) as restored:
        start_as(cluster, old)
        wait_raised(cluster)
        gateways = [cluster.gateway(binary, GATEWAY_GRACE_PERIOD='1s') for binary in (old, BINARY)]
        with Archiver(cluster, binary=old) as archiver:
            with Clients(gateways, light=True) as clients:
                archiver.catch_up()
                for node in [*cluster.nodes, gateways[0]]:
                    clients.go_on(f'the steps before the upgrade of {node.name}', 20)
                    stop(node)
                    cluster.wait_ready([node.start(BINARY)])
                archiver.stop()
                archiver.binary = BINARY
                archiver.start()
                say = speaker(cluster.nodes[0])
                wait_for('the cluster to be raised', lambda: say('CLUSTER.UPGRADE') == 'OK', 60)
                wait_raised(cluster)
                clients.go_on('CLUSTER.UPGRADE', 20)
                clients.check()
            say('SET', 'last', 'write')
            archiver.catch_up()
            archiver.stop()
        restore(archiver.path, restored)
        restored.start()
        assert speaker(restored.nodes[0])('GET', 'last') == 'write'


def test_upgrade_under_pbft():
    old = released()
    with Cluster(4, start=False, pbft=True) as cluster:
        start_as(cluster, old)
        with Clients(cluster.nodes) as clients:
            clients.go_on('the start')
            change(cluster, clients, BINARY, 'the upgrade', stop)
            upgrade_cluster(cluster)
            clients.go_on('the new version')
            clients.check()


def replace_disks(cluster, clients, binary, what):
    """Restarts each node in turn as `binary` with an empty disk, so that it must install its peers' snapshots."""
    for node in cluster.nodes:
        fill_logs(cluster)
        stop(node)
        shutil.rmtree(node.data)
        node.start(binary)
        cluster.wait_ready([node])
        installed = node.metric('synaxis_snapshot_installs_total')
        assert installed > 0, f'{what}: {node.name} was caught up without a snapshot'
        clients.go_on(f'{what} of {node.name}')


def test_upgrade_by_snapshots_from_the_others():
    old = released()
    with Cluster(3, env={'GROUPS': '2'}, start=False) as cluster:
        start_as(cluster, old)
        with Clients(cluster.nodes) as clients:
            clients.go_on('the start')
            replace_disks(cluster, clients, BINARY, 'the upgrade')
            replace_disks(cluster, clients, old, 'the way back')
            clients.check()
