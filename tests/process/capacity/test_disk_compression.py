"""The disk rule counts snapshots as they are written, and still leaves room for the next one."""
import contextlib
import os
import shutil
from collections.abc import Iterator
from typing import Any

from capacity.test_disk_sharing import assert_never_low, fill, is_refusal
from harness import CALM, Cluster, needs_raft, released, wait_for, wait_raised
from support.disks import MIB, give_small_disks, send_all
from support.upgrades import replace_all, upgrade_cluster
from traits import traits

TRAITS = traits(tier='extended')

VALUE_BYTES = MIB // 4


@contextlib.contextmanager
def small_node(binary: str | None = None) -> Iterator[Cluster]:
    """Yields a cluster of one node, whose disk has 200 MiB."""
    needs_raft('it runs a single node')
    env = {**CALM, 'REQUEST_TIMEOUT': '60s', 'CACHE_MEMORY': '1gb'}
    with contextlib.ExitStack() as stack, Cluster(1, env, start=False) as cluster:
        give_small_disks(stack, cluster)
        cluster.nodes[0].start(binary)
        cluster.wait_ready()
        yield cluster
        assert_never_low(cluster)
        assert 'could not be written' not in cluster.nodes[0].log()


@contextlib.contextmanager
def database(cluster: Cluster, number: int) -> Iterator[Any]:
    with cluster.nodes[0].client(timeout=60) as client:
        client.cmd('SELECT', number)
        yield client


def compressible_value() -> bytes:
    return os.urandom(VALUE_BYTES // 32) * 32


def store_compressible(client: Any, size: int) -> None:
    value = compressible_value()
    for first in range(0, size // VALUE_BYTES, 8):
        assert send_all(client, [('SET', i, value) for i in range(first, first + 8)]) == ['OK'] * 8, first


def check_that_a_snapshot_fits(cluster: Cluster) -> None:
    """Another database writes so much that the log must be replaced by snapshots of all groups."""
    with database(cluster, 4) as small:
        for i in range(1000):
            small.cmd('SET', i % 16, os.urandom(50000))


@traits(tier='full')
def test_keys_may_exceed_the_disk_until_they_stop_compressing() -> None:
    with small_node() as cluster, database(cluster, 3) as greedy:
        wait_raised(cluster)
        store_compressible(greedy, 250 * MIB)
        assert fill(greedy, lambda i: ('SET', i, os.urandom(VALUE_BYTES))) * VALUE_BYTES > 35 * MIB
        usage = shutil.disk_usage(cluster.nodes[0].data)
        assert usage.used > usage.total * 2 // 5, usage  # The snapshot of the only busy group must fit twice.
        check_that_a_snapshot_fits(cluster)


def test_short_commands_that_store_much_wait_for_the_first_snapshot() -> None:
    with small_node() as cluster, database(cluster, 3) as greedy:
        wait_raised(cluster)
        for i in range(220):
            assert greedy.cmd('SETRANGE', i, MIB - 1, 'x') == MIB


def test_copies_that_do_not_compress_are_refused_in_time() -> None:
    with small_node() as cluster, database(cluster, 3) as greedy:
        wait_raised(cluster)
        greedy.cmd('SET', 'original', os.urandom(MIB))
        assert any(is_refusal(send_all(greedy, [('COPY', 'original', i)])[0]) for i in range(200))
        check_that_a_snapshot_fits(cluster)


@traits(tier='full')
def test_what_fitted_at_version_10_fits_after_the_upgrade() -> None:
    with small_node(released('0f1b047')) as cluster:
        with database(cluster, 3) as greedy:
            # That release does not slow down a writer, and its disk becomes full if the log outruns its snapshots.
            value = compressible_value()
            for i in range(150 * MIB // VALUE_BYTES):
                wait_for('a shorter log', lambda: shutil.disk_usage(cluster.nodes[0].data).free > 80 * MIB)
                assert greedy.cmd('SET', i, value) == 'OK'
        replace_all(cluster)
        upgrade_cluster(cluster)
        with database(cluster, 3) as greedy, database(cluster, 4) as small:
            store_compressible(greedy, 20 * MIB)
            assert small.cmd('SET', 'key', 'value') == 'OK'
