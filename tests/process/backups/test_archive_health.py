"""Tests that an archive stays within its space, repairs a broken chain, and shows its health at every member."""
import json
import os
import re
import signal
from collections.abc import Callable

from backups.test_archiver import LAST_GAP, MIB, check_restores, check_unbroken, say, started
from faults import Faults
from harness import Node, expect_error, wait_for
from support.archiver import Archiver
from support.backups import flip, inspect, tool
from support.status import run
from traits import traits

TRAITS = traits(tier='extended')

RESTORABLE = 'synaxis_archive_restorable_timestamp_seconds'


def wait_states(node: Node, *expected: str) -> None:
    def states() -> list[str]:
        return sorted(re.findall(r'synaxis_archive_state\{.*state="(\w+)"', node.request('GET', '/metrics')[1]))
    wait_for(f'the states {expected} at {node.name}', lambda: states() == list(expected), timeout=60)


def wait_base(archiver: Archiver, cause: Callable[[], object]) -> None:
    before = set(archiver.files('base-*'))
    cause()
    wait_for('a new base', lambda: set(archiver.files('base-*')) - before, timeout=60)


def test_the_archiver_pauses_at_the_floor_and_resumes() -> None:
    with started(1) as cluster:
        [node], archiver = cluster.nodes, Archiver(cluster)
        faults = Faults(archiver)
        faults.set(free_mib=100)
        with archiver:
            wait_states(node, 'no_space')
            assert not archiver.files('base*') and node.metric(RESTORABLE) == 0
            faults.set(free_mib=5000)
            wait_states(node, 'ok')
            faults.set(free_mib=100)
            wait_states(node, 'no_space')
            say(node, 'SET', 'during', 'the pause')
            archiver.stop()
            check_restores(archiver, during=None)
            faults.set(free_mib=5000)
            check_unbroken(archiver.start(), during='the pause')


def test_a_base_stops_at_the_floor() -> None:
    with started(1) as cluster:
        [node], archiver = cluster.nodes, Archiver(cluster, '--min-free', '10mb')
        faults = Faults(archiver)
        faults.set(free_mib=34)
        with archiver:
            wait_for('the warning', lambda: 'stay above the floor' in archiver.log())
            wait_states(node, 'no_base')
            faults.set(free_mib=100)
            wait_states(node, 'ok')
            faults.set(free_mib=34)
            archiver.proc.send_signal(signal.SIGUSR1)
            wait_states(node, 'base_failed')
            check_unbroken(archiver)


def test_the_cap_deletes_history_but_not_the_newest_base() -> None:
    with started(1) as cluster, Archiver(cluster, '--max-size', '2mb') as archiver:
        [node] = cluster.nodes
        archiver.catch_up()
        [first] = archiver.files('base-*')
        say(node, 'SET', 'large', os.urandom(3 * MIB))
        wait_for('the first base to be deleted', lambda: not os.path.exists(first), timeout=60)
        wait_states(node, 'over_cap')
        say(node, 'SET', 'large', 'no longer')
        wait_base(archiver, lambda: archiver.proc.send_signal(signal.SIGUSR1))
        wait_states(node, 'ok')
        archiver.stop()
        assert sum(map(os.path.getsize, archiver.files('*'))) <= 2 * MIB
        assert not inspect(archiver.path)['problems'] and node.metric(LAST_GAP) == 0
        check_restores(archiver, large='no longer')


def check_repair(pattern: str, damage: Callable[[str], object]) -> None:
    """Damages the newest base or its first segment, first while the archiver runs, and then while it is stopped."""
    def victim() -> str:
        number = archiver.files('base-*')[-1].split('-')[-2]
        return str(archiver.files(pattern.format(number))[0])

    with started(1) as cluster, Archiver(cluster) as archiver:
        [node] = cluster.nodes
        say(node, 'SET', 'early', 'write')
        archiver.catch_up()
        wait_base(archiver, lambda: damage(victim()))
        wait_for('the alert', lambda: node.metric(LAST_GAP))
        archiver.stop()
        damage(victim())
        wait_base(archiver, archiver.start)
        archiver.stop()
        check_restores(archiver, early='write')


def test_a_deleted_file_causes_an_alert_and_a_base() -> None:
    for pattern in 'log-{}.segment', 'base-{}-*':
        check_repair(pattern, os.unlink)


@traits(tier='full')
def test_a_damaged_file_causes_an_alert_and_a_base() -> None:
    for pattern in 'log-{}.segment', 'base-{}-*':
        check_repair(pattern, lambda path: os.truncate(path, os.path.getsize(path) - 9))
        check_repair(pattern, lambda path: flip(path, 70))


def test_a_dead_archiver_is_remembered_until_it_is_retired() -> None:
    with started(3) as cluster, Archiver(cluster), Archiver(cluster, name='dead') as dead:
        first, _, absent = cluster.nodes
        nodes = ['--nodes', f'127.0.0.1:{first.resp}', *first.tls_options()]
        for node in cluster.nodes:
            wait_states(node, 'ok', 'ok')
        dead.kill()
        for node in cluster.nodes:
            node.terminate()
        cluster.start()
        for node in cluster.nodes:
            wait_states(node, 'ok', 'silent')
        status = json.loads(tool('status', '--json', *nodes))
        [silent] = [row for row in status['archives'] if row['state'] == 'silent']
        assert silent['location'].endswith('/dead')
        assert re.search(silent['archive'] + ' +silent', tool('status', *nodes))
        assert status['verdict'].startswith('DEGRADED') and f"the archive {silent['archive']} is unhealthy (silent)" in status['verdict']
        assert run([first], 'status', '--check').returncode == 1
        absent.terminate()
        for wrong in '', '0' * 16, silent['archive'] + '0':
            expect_error('ERR', say, first, 'CLUSTER.BACKUP', 'RETIRE', wrong)
        tool('backup', '--retire', silent['archive'], *nodes)
        cluster.start()
        for node in cluster.nodes:
            wait_states(node, 'ok')
        wait_for('a healthy verdict', lambda: run([first], 'status', '--check').returncode == 0)
        dead.start()
        wait_states(absent, 'ok', 'ok')


@traits(tier='default')
def test_reports_are_bounded() -> None:
    with started(1) as cluster:
        [node] = cluster.nodes
        for number in range(40):
            say(node, 'CLUSTER.BACKUP', 'REPORT', 'ok', '\r\nforged:1' * 100, number)
        wait_states(node, *['silent'] * 16)
        assert '\nforged' not in say(node, 'INFO', 'synaxis')
