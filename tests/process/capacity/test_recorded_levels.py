"""Tests that a database's level holds on real processes, through a restart and a restore."""
import os

from harness import CALM, Cluster, Node, expect_error, needs_raft, retry, wait_for, wait_raised
from support.backups import back_up, restore
from support.database_usage import is_full
from traits import traits

TRAITS = traits(tier='extended')

SMALL = {**CALM, 'LOCK_MEMORY': '1mb', 'REQUEST_TIMEOUT': '30000'}


def acquire(node: Node, database: int, name: str) -> None:
    with node.client(timeout=60) as client:
        client.cmd('SELECT', database)
        retry(client.cmd, 'LOCK.ACQUIRE', name, 'EXCLUSIVE', 'OWNER', 'ann', 'TTL', 3600000)


def check_refusals(cluster: Cluster, stage: str) -> None:
    for node in cluster.nodes:
        expect_error('OOM', acquire, node, 3, stage + node.name)
        acquire(node, 4, stage + node.name)


def test_a_level_outlives_a_restart_and_is_measured_anew_after_a_restore() -> None:
    needs_raft('the nodes host different groups')
    with Cluster(4, SMALL) as old, Cluster(1, SMALL, start=False) as small, Cluster(1, CALM, start=False) as large:
        wait_raised(old)
        old.wait_placed()
        with old.nodes[0].client(timeout=60) as client:
            client.cmd('SELECT', 3)
            client.send(b''.join(b'LOCK.ACQUIRE l%d EXCLUSIVE OWNER ann TTL 3600000 META %s\r\n' % (i, b'm' * 1000) for i in range(2000)))
            for _ in range(2000):
                client.read()
            wait_for('the level', lambda: is_full(client, 3, 'locks'))
        path = os.path.join(old.base, 'backup')
        back_up(old, path)
        check_refusals(old, 'full')
        for node in old.nodes:
            node.kill()
        old.start()
        check_refusals(old, 'restarted')
        for new in (small, large):
            restore(path, new)
            new.start()
        check_refusals(small, 'restored')
        acquire(large.nodes[0], 3, 'restored')
