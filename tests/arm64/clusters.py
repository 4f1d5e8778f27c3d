"""Runs clusters, data directories and backups that cross between x86-64 and arm64."""
import os
import shutil
import subprocess

import edge_cases
from harness import BINARY, CALM, FLOOR, Cluster, acquire, cluster_version, released, retry, wait_for
from programs import NEWEST_VERSION, RELEASE, arm64, arm64_release
from support.backups import back_up
from support.divergence import wait_compared

SETTINGS = {**CALM, 'GROUPS': '3', 'REQUEST_TIMEOUT': '60s'}
# This script stores a value in which the processors differ below cluster version 9.
STORE = "local now, step = 1798443139623, 1000 / 3 return redis.call('SET', KEYS[1], now % step .. string.format(' %x', -1))"
ON_X86, ON_ARM = '289.66674804688 ffffffffffffffff', '289.66676889632 0'
MOVED = 'where scripts had other results'


def say(node, *words):
    with node.client(timeout=60) as client:
        return retry(client.cmd, *words)


def wait_version(cluster, version):
    wait_for(f'cluster version {version}', lambda: all(cluster_version(node) == version for node in cluster.all))


def start(cluster, programs, version):
    for node, program in zip(cluster.all, programs, strict=True):
        node.program = program
    cluster.start()
    wait_version(cluster, version)


def restart(node, program, empty=False):
    if node.alive():
        node.terminate()
    if empty:
        shutil.rmtree(node.data)
    node.program = program
    node.start()


def store(node, name):
    for i in range(6):
        say(node, 'EVAL', STORE, 1, f'{name}{i}')


def expect_stored(cluster, name, value):
    """Each node becomes the leader in turn, so that the values are those of its own replicas."""
    for node in cluster.all:
        if 'CONSENSUS_TYPE' not in node.env:
            for group in range(len(node.raft()['groups'])):
                wait_for(f'{node.name} to lead', lambda n=node, g=group: say(n, 'CLUSTER.TRANSFER', g, n.name) and n.raft()['groups'][g]['role'] == 'LEADER')
        assert [say(node, 'GET', f'{name}{i}') for i in range(6)] == [value] * 6, node.name
    if 'CONSENSUS_TYPE' not in cluster.all[0].env and len(cluster.all) > 1:
        wait_compared(cluster.all)


def store_edge_cases(node, share):
    """Stores the results, so that the comparison of replicas covers them."""
    for number, script in list(enumerate(edge_cases.scripts()))[share::12]:
        say(node, 'EVAL', f"redis.call('SET', KEYS[1], redis.sha1hex(cmsgpack.pack((function() {script} end)())))", 1, f'edge{number}')
        say(node, 'QUEUE.PUBLISH', 'jobs', 'x' * 4000)
        acquire(node.client(), f'lock{number}', 'OWNER', 'a', 'TTL', 600000)


def test_a_new_mixed_cluster_under_raft():
    with Cluster(3, env=SETTINGS, sharded=True, start=False) as cluster:
        start(cluster, (arm64(), BINARY, arm64()), NEWEST_VERSION)
        say(cluster.all[0], 'QUEUE.CREATE', 'jobs')
        store(cluster.all[0], 'first')
        for _ in range(70):
            say(cluster.all[1], 'SET', 'filler', 'x' * (1 << 20))
        wait_for('snapshots', lambda: all(node.metric('synaxis_snapshots_total') > 0 for node in cluster.all))
        for share, node in enumerate(cluster.all):
            store_edge_cases(node, share)
            expect_stored(cluster, 'first', ON_X86)
            node.kill()
            store(cluster.all[share - 1], f'without{share}')
            restart(node, BINARY if node.program != BINARY else arm64(), empty=share < 2)  # The last keeps its directory.
            cluster.wait_ready()
            expect_stored(cluster, f'without{share}', ON_X86)
            assert share == 2 or node.metric('synaxis_snapshot_installs_total') > 0


def test_a_new_mixed_cluster_under_pbft():
    """With a node of each kind down in turn, every quorum needs both kinds to agree."""
    with Cluster(4, env=SETTINGS, pbft=True, start=False) as cluster:
        start(cluster, (arm64(), BINARY, arm64(), BINARY), NEWEST_VERSION)
        say(cluster.all[0], 'QUEUE.CREATE', 'jobs')
        for share, node in enumerate(cluster.all[:2]):
            node.kill()
            store_edge_cases(cluster.all[3], share)
            store(cluster.all[2], f'without{share}')
            cluster.start()
            expect_stored(cluster, f'without{share}', ON_X86)


def upgrade_and_mix(release, program, other, old_value, pbft=False):
    with Cluster(4 if pbft else 3, env=SETTINGS, sharded=not pbft, pbft=pbft, start=False) as cluster:
        first, last = cluster.all[0], cluster.all[-1]
        start(cluster, [release] * len(cluster.all), 8)
        store(first, 'old')
        for node in cluster.all:
            node.terminate()
        start(cluster, [program] * len(cluster.all), FLOOR)
        wait_for('the upgrade', lambda: say(first, 'CLUSTER.UPGRADE'))
        wait_version(cluster, NEWEST_VERSION)
        store(first, 'new')
        restart(last, other, empty=True)
        cluster.wait_ready()
        assert last.metric('synaxis_snapshot_installs_total') > 0
        if pbft:
            cluster.all[1].kill()  # Now every reply needs the new node.
            assert say(last, 'EVAL', "return redis.call('GET', KEYS[1])", 1, 'old0') == old_value
            cluster.start()
        expect_stored(cluster, 'old', old_value)
        expect_stored(cluster, 'new', ON_X86)


def test_an_x86_64_cluster_is_upgraded_and_gets_an_arm64_node():
    upgrade_and_mix(released(RELEASE), BINARY, arm64(), ON_X86)


def test_an_arm64_cluster_is_upgraded_and_gets_an_x86_64_node():
    upgrade_and_mix(arm64_release(), arm64(), BINARY, ON_ARM)


def test_an_upgraded_pbft_cluster_gets_an_arm64_node():
    upgrade_and_mix(released(RELEASE), BINARY, arm64(), ON_X86, pbft=True)


def test_a_backup_moves_but_not_a_directory_with_older_entries():
    for release, program, other, value in ((arm64_release(), arm64(), BINARY, ON_ARM), (released(RELEASE), BINARY, arm64(), ON_X86)):
        with Cluster(1, env=SETTINGS, start=False) as cluster, Cluster(1, env=SETTINGS, start=False) as restored:
            node, target, backup = cluster.all[0], restored.all[0], os.path.join(cluster.base, 'backup')
            start(cluster, [release], 8)
            store(node, 'old')
            restart(node, program)
            cluster.wait_ready()
            for refusals in (1, 2):  # The second time, the cluster has the newest version but its log is older.
                restart(node, other)
                assert node.wait() != 0 and node.log().count(MOVED) == refusals
                rescue = subprocess.run([other, 'rescue', node.data, '--yes'], env={**os.environ, **target.env}, capture_output=True, text=True, check=False)
                assert rescue.returncode != 0 and MOVED in rescue.stderr, rescue.stderr
                restart(node, program)
                cluster.wait_ready()
                say(node, 'CLUSTER.UPGRADE')
            back_up(cluster, backup)
            subprocess.run([other, 'restore', backup], env={**os.environ, **target.env}, capture_output=True, check=True)
            start(restored, [other], NEWEST_VERSION)
            expect_stored(restored, 'old', value)
