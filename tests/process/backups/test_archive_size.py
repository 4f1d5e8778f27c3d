"""Tests the compression of an archive, also across the upgrade that begins it, and the memory of a replay."""
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from backups.test_archiver import MIB, check_restores, say, started
from backups.test_replay import Standby, iso
from harness import BINARY, SANITIZER, Cluster, Skip, released, wait_for, wait_raised
from support.archive_sizes import archive_jobs, sizes
from support.archiver import Archiver
from support.backups import flip, inspect, tool
from support.upgrades import replace_all, start_as, stop, upgrade_cluster
from traits import traits

TRAITS = traits(tier='extended')

# This runs a command, and prints its peak memory in KiB.
MEASURE = 'import os, sys; _, code, usage = os.wait4(os.spawnv(os.P_NOWAIT, sys.argv[1], sys.argv[1:]), 0); print(usage.ru_maxrss); exit(code != 0)'


def test_bullmq_jobs_take_a_third_or_less() -> None:
    with started(1) as cluster:
        archiver = Archiver(cluster)
        stored, plain = archive_jobs(cluster, archiver, 300, 1000)
        assert stored <= plain / 3, (stored, plain)
        check_restores(archiver, **{'bull:mail:id': '300'})


@traits(tier='default')
def test_the_messages_in_a_base_are_compressed_and_checked() -> None:
    with started(1) as cluster:
        for _ in range(20):
            say(cluster.nodes[0], 'XADD', 'events', '*', 'event', 'completed' * 10000)
        with Archiver(cluster) as archiver:
            archiver.catch_up()
            archiver.stop()
        [base] = archiver.files('base-*')
        stored, plain = sizes([base])
        assert stored <= plain / 3, (stored, plain)
        check_restores(archiver)
        record = re.search(rb'Z..\0\0\x28\xb5\x2f\xfd', Path(base).read_bytes(), re.S)
        assert record
        flip(base, record.end())
        assert 'checksum' in inspect(archiver.path, code=65)['problems'][0]['problem']


@traits(tier='full')
def test_an_archive_of_version_10_is_continued_and_restores_on_both_sides_of_the_upgrade() -> None:
    old = released('0f1b047')
    with Cluster(1, start=False) as cluster:
        [node], archiver, times = cluster.nodes, Archiver(cluster, binary=old), {}

        def write(stage: str) -> None:
            say(node, 'SET', 'stage', stage * 1000)
            times[stage] = archiver.catch_up()

        def add_base() -> None:
            archiver.catch_up()
            count = len(archiver.files('base-*'))
            archiver.proc.send_signal(signal.SIGUSR1)
            wait_for('a base', lambda: len(archiver.files('base-*')) > count, 60)

        def check(binary: str, stage: str) -> None:
            with Cluster(1, start=False) as new:
                said = subprocess.check_output([binary, 'restore', archiver.path, '--until', iso(times[stage])],
                                               env={**os.environ, **new.nodes[0].env}, stderr=subprocess.STDOUT)
                assert b'older base' not in said, said
                start_as(new, binary)
                assert say(new.nodes[0], 'GET', 'stage') == stage * 1000, stage

        start_as(cluster, old)
        wait_raised(cluster)
        with archiver:
            archiver.catch_up()
            write('old release')
            archiver.kill()
            replace_all(cluster)
            archiver.binary = BINARY
            archiver.start()
            add_base()
            write('new release')
            upgrade_cluster(cluster)
            add_base()
            write('new version')
            archiver.stop()
        stored, plain = sizes(archiver.files('log-*'))
        assert stored < plain and not inspect(archiver.path)['problems']
        check(released(), 'new release')
        check(BINARY, 'new version')
        for base in archiver.files('base-*')[1:]:
            os.remove(base)
        for stage in times:
            check(BINARY, stage)


def peak_mib(pid: int) -> float:
    return int(re.findall(r'VmHWM:\s+(\d+)', Path(f'/proc/{pid}/status').read_text('ascii'))[0]) / 1024


def test_the_memory_of_a_standby_and_of_a_replayed_log_follows_the_data() -> None:
    """Each kind of command leaves 120 MiB or more to be freed, with only a few bytes in the log."""
    if SANITIZER:
        raise Skip('a sanitizer keeps freed memory')
    with started(1) as cluster, Archiver(cluster) as archiver, Cluster(1, start=False) as new:
        [node] = cluster.nodes
        say(node, 'SET', '{a}page', 'x' * 2 * MIB)
        say(node, 'RPUSH', '{a}list', *['y' * 2048] * 1024)
        before = peak_mib(node.proc.pid)
        archiver.catch_up()
        with Standby(archiver.path, new.nodes[0]) as standby:
            for _ in range(60):
                say(node, 'BITOP', 'NOT', '{a}other', '{a}page')
                say(node, 'COPY', '{a}list', '{a}copy', 'REPLACE')
                say(node, 'EVAL', "redis.call('PUBLISH', 'news', redis.call('GET', KEYS[1]))", 1, '{a}page')
            standby.reach(archiver.catch_up())
            following = peak_mib(standby.proc.pid)
        stop(node)
        replaying = int(tool('inspect', node.data, wrapper=(sys.executable, '-c', MEASURE)).split()[-1]) / 1024
        # A node's own replay keeps the newest published messages, up to their limit.
        assert following < before + 30 and replaying < before + 100, (before, following, replaying)
