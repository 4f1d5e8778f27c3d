"""Tests that `synaxis backup --follow` keeps an unbroken archive through faults, and reports it when it cannot."""
import contextlib
import errno
import os
import pathlib
import shutil
import signal

from faults import Faults
from harness import CALM, HEAVY, Cluster, expect_error, retry, wait_for, wait_raised
from support.archiver import Archiver
from support.backups import Work, files_of, flip, inspect, restore, tool
from traits import traits

TRAITS = traits(tier='full')

LAST_MARK, LAST_GAP = (f'synaxis_archive_last_{what}_timestamp_seconds' for what in ('mark', 'gap'))
MIB = 1 << 20


@contextlib.contextmanager
def started(count, **options):
    with Cluster(count, {**CALM, **HEAVY}, **options) as cluster:
        wait_raised(cluster)
        yield cluster


def say(node, *command):
    with node.client(timeout=60) as client:
        return retry(client.cmd, *command)


def check_restores(archiver, **expected):
    """Restores the archive to its end, which compares all digests, and checks some keys."""
    with Cluster(1, start=False) as restored:
        restore(archiver.path, restored)
        restored.start()
        for key, value in expected.items():
            assert say(restored.nodes[0], 'GET', key) == value, key


def check_unbroken(archiver, **expected):
    archiver.catch_up()
    archiver.stop()
    assert len(archiver.files('base-*')) == 1 and not archiver.files('*.unfinished'), archiver.files('*')
    assert not inspect(archiver.path)['problems']
    check_restores(archiver, **expected)


def outdate_log(nodes):
    """Fills several segments of the nodes' logs, and replaces those entries with snapshots."""
    before = {node: set(files_of(node, 'snap-00000000')) for node in nodes}

    def replaced(node):
        return any(not path.endswith('.tmp') for path in set(files_of(node, 'snap-00000000')) - before[node])
    for i in range(140):
        say(nodes[0], 'SET', 'filler', str(i % 10) * (MIB // 2))
    wait_for('the snapshots', lambda: all(map(replaced, nodes)))


@traits(tier='extended')
def test_two_archives_outlast_their_archivers_and_a_leader():
    with started(3, sharded=True) as cluster, Archiver(cluster) as first, Archiver(cluster, name='second') as second:
        first.catch_up()
        assert 'another archiver' in tool(*first.words, code=74)
        leader, survivor = cluster.leader(), cluster.followers()[0]
        work = Work(survivor, 'w')
        work.start()
        wait_for('some work', lambda: len(work.tokens) > 20)
        work.stop()
        first.kill()
        closed = {path: pathlib.Path(path).read_bytes() for path in first.files('*.segment')}
        for path in first.files('log-*.unfinished'):
            os.truncate(path, os.path.getsize(path) + 100)
        leader.kill()
        say(survivor, 'SET', 'after', 'the crashes')
        for archiver in first.start(), second:
            check_unbroken(archiver, after='the crashes')
        assert closed and closed == {path: pathlib.Path(path).read_bytes() for path in closed}
        for node in set(cluster.nodes) - {leader}:
            assert node.metric(LAST_MARK) > 0 and node.metric(LAST_GAP) == 0


def test_all_replicas_hold_the_log_through_restarts_and_then_release_it():
    with started(3) as cluster, Archiver(cluster) as archiver:
        archiver.catch_up()
        wait_for('the holds', lambda: all(node.metric(LAST_MARK) for node in cluster.nodes))
        archiver.kill()
        oldest = [path for node in cluster.nodes for path in files_of(node, 'log-')[:1]]
        outdate_log(cluster.nodes)
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        say(cluster.nodes[0], 'SET', 'long', 'x' * 9 * MIB)
        say(cluster.nodes[0], 'RPUSH', 'list', *['y' * 1000] * 2000)
        outdate_log(cluster.nodes)
        assert all(map(os.path.exists, oldest))
        check_unbroken(archiver.start(), long='x' * 9 * MIB)
        wait_for('the logs to be trimmed', lambda: not any(map(os.path.exists, oldest)), timeout=60)


def test_entries_that_the_leader_lacks_come_from_another_replica():
    with started(3) as cluster, Archiver(cluster) as archiver:
        archiver.catch_up()
        wait_for('the holds', lambda: all(node.metric(LAST_MARK) for node in cluster.nodes))
        archiver.kill()
        late = cluster.preferred_leader()
        others = [node for node in cluster.nodes if node is not late]
        late.kill()
        outdate_log(others)
        for node in others:  # A restart drops the entries in memory, and the follower's own hold.
            node.kill()
        cluster.start()
        wait_for('the late node to lead', lambda: cluster.leader() is late, timeout=60)
        say(late, 'SET', 'after', 'a snapshot')
        archiver.words[archiver.words.index('--nodes') + 1] = f'127.0.0.1:{late.resp}'
        check_unbroken(archiver.start(), after='a snapshot')


def test_a_gap_is_reported_and_followed_by_a_base():
    with started(1) as cluster, Archiver(cluster) as archiver:
        [node] = cluster.nodes
        archiver.catch_up()
        archiver.stop()
        shutil.copytree(archiver.path, archiver.path + '.old')
        oldest = files_of(node, 'log-')[:1]
        outdate_log([node])
        archiver.start().catch_up()
        archiver.stop()
        wait_for('the log to be trimmed', lambda: not any(map(os.path.exists, oldest)))
        shutil.rmtree(archiver.path)
        os.rename(archiver.path + '.old', archiver.path)
        say(node, 'SET', 'within', 'the gap')
        archiver.start()
        wait_for('the alert and a base', lambda: node.metric(LAST_GAP) and len(archiver.files('base-*')) == 2, timeout=60)
        archiver.stop()
        assert 'has a gap' in archiver.log()
        assert len(inspect(archiver.path, code=65)['restorable']) == 2
        flip(archiver.files('*.segment')[-1], 10)
        archiver.start()
        wait_for('a base after the damage', lambda: len(archiver.files('base-*')) == 3)
        check_restores(archiver, within='the gap')


@traits(tier='extended')
def test_a_cluster_that_was_set_back_causes_a_gap_and_a_signal_a_base():
    with started(1) as cluster:
        [node], archiver = cluster.nodes, Archiver(cluster)
        node.terminate()
        shutil.copytree(node.data, node.data + '.old')
        cluster.start()
        with archiver:
            archiver.catch_up()
            say(node, 'SET', 'history', 'first')
            archiver.stop()
            node.terminate()
            shutil.rmtree(node.data)
            os.rename(node.data + '.old', node.data)
            cluster.start()
            for i in range(200):
                say(node, 'SET', 'history', i)
            archiver.start()
            wait_for('the alert and a base', lambda: node.metric(LAST_GAP) and len(archiver.files('base-*')) == 2)
            archiver.proc.send_signal(signal.SIGUSR1)
            wait_for('the requested base', lambda: len(archiver.files('base-*')) == 3)
            check_restores(archiver, history='199')


def test_a_failing_disk_only_delays_the_archive():
    with started(1) as cluster:
        archiver = Archiver(cluster)
        faults = Faults(archiver)
        with archiver:
            for fault, code in ('write_errno', errno.ENOSPC), ('sync_errno', errno.EIO):
                archiver.catch_up()
                faults.set(**{fault: code})
                say(cluster.nodes[0], 'SET', fault, 'kept')
                wait_for('the warning', lambda code=code: os.strerror(code) in archiver.log())
                faults.set(**{fault: 0})
            check_unbroken(archiver, write_errno='kept', sync_errno='kept')


def test_retention_deletes_only_what_a_newer_base_replaces():
    with started(1) as cluster, Archiver(cluster, '--retain', '1s') as archiver:
        say(cluster.nodes[0], 'SET', 'old', 'value')
        archiver.catch_up()
        foreign = pathlib.Path(archiver.path, 'log-1.segment')
        foreign.touch()
        first = archiver.files('base-*')[0], min(set(archiver.files('*.segment')) - {str(foreign)})
        wait_for('the first files to be deleted', lambda: not any(map(os.path.exists, first)))
        say(cluster.nodes[0], 'SET', 'last', 'write')
        archiver.stop()
        assert foreign.exists() and not inspect(archiver.path)['problems']
        check_restores(archiver, old='value', last='write')


@traits(tier='default')
def test_rights_and_refusals():
    with started(1) as cluster, started(1) as other:
        [node] = cluster.nodes
        say(node, 'ACL', 'SETUSER', 'backup', 'on', '>secret', '%R~*', '+cluster.backup')
        say(node, 'ACL', 'SETUSER', 'narrow', 'on', '>secret', '%R~a*', '+cluster.backup')
        assert 'NOPERM' in tool(*Archiver(cluster, '--user', 'narrow', '--password', 'secret').words, code=1)
        with Archiver(cluster, '--user', 'backup', '--password', 'secret') as archiver:
            archiver.catch_up()
            stranger = Archiver(other)
            os.rename(archiver.path, stranger.path)
            assert archiver.proc.wait(60) == 74 and 'moved or deleted' in archiver.log()
        before = stranger.files('*')
        assert 'archive of another cluster' in tool(*stranger.words, code=65)
        assert stranger.files('*') == before
        assert 'needs --follow' in tool('backup', archiver.path, '--retain', '1d', code=2)
        expect_error('ERR', say, node, 'CLUSTER.BACKUP', 'LOG', 1, 0, 1, 1)
        expect_error('ERR', say, node, 'CLUSTER.BACKUP', 'HOLD', 1, 0, 0, 'no mark')


@traits(tier='default')
def test_pbft_is_refused():
    with started(4, pbft=True) as cluster:
        assert 'needs Raft' in tool(*Archiver(cluster).words, code=1)
