"""`synaxis cluster upgrade` lists what a version changes, and stops if a database would be full."""
import contextlib
import json
import os
import re
from collections.abc import Iterator
from typing import Any

from backups.test_replay import Standby
from harness import CALM, SANITIZER, Cluster, Skip, cluster_version, expect_error, needs_one_program, needs_raft, released, retry, wait_for, wait_raised
from resp import Client, RespError, encode
from support.archiver import Archiver
from support.compat_data import data_sets, open_stored
from support.database_usage import is_full, usage_of
from support.status import run
from support.upgrades import start_as, stop
from test_disk import small_tmpfs
from traits import traits

TRAITS = traits(tier='extended')


@contextlib.contextmanager
def begun_by(commit: str, members: int = 1, **settings: str) -> Iterator[Cluster]:
    """Yields a cluster that runs an earlier release."""
    needs_raft('under PBFT the version rises by itself')
    needs_one_program('this test has its own')
    with Cluster(members, env={**CALM, 'GROUPS': '2', **settings}, start=False) as cluster:
        start_as(cluster, released(commit))
        wait_raised(cluster)
        yield cluster


def restart(cluster: Cluster, **settings: str) -> None:
    """Restarts all nodes with this program, which keeps the cluster version."""
    for node in cluster.nodes:
        stop(node)
        node.env.update(settings)
    cluster.start()


def check(cluster: Cluster, code: int, *states: tuple[int, str, str]) -> dict[str, Any]:
    """Waits until --check exits with `code` and finds these databases, resources and states. Returns its report."""
    report: dict[str, Any] = {}

    def matches() -> bool:
        done = run(cluster.nodes, 'cluster', 'upgrade', '--check', '--json')
        report.update(json.loads(done.stdout or '{}'), code=done.returncode)
        found = tuple((row['database'], row['resource'], row['state']) for row in report.get('databases', []))
        return (done.returncode, found) == (code, states) and 'is not ready' not in done.stderr
    try:
        wait_for('the findings', matches)
    except AssertionError as error:
        raise AssertionError(f'{error}: {report}') from None
    assert report['changed'] is False, report
    return report


def force(cluster: Cluster) -> None:
    done = run(cluster.nodes, 'cluster', 'upgrade', '--force', '--wait')
    assert done.returncode == 0 and 'would be full' in done.stderr, done
    wait_raised(cluster)


def fill(client: Client) -> None:
    """Stores keys until the memory is full."""
    for number in range(10000):
        try:
            retry(client.cmd, 'SET', f'key{number}', 'x' * 20000)
        except RespError as error:
            assert error.word == 'OOM', error
            return
    raise AssertionError('the memory has no limit')


@traits(tier='full')
def test_topics_that_fitted_version_10_stop_the_upgrade() -> None:
    with begun_by('0f1b047', 3, QUEUE_MEMORY='1mb') as cluster:
        first = cluster.nodes[0]
        with first.client() as client:
            client.cmd('SELECT', 3)
            for number in range(100):
                retry(client.cmd, 'QUEUE.CREATE', f'topic{number}', 'PARTITIONS', 6)
                retry(client.cmd, 'QUEUE.PUBLISH', f'topic{number}', 'job')
        report = check(cluster, 1)
        assert 'still running an older program' in report['message'], report
        assert {change['version'] for change in report['changes']} == {11, 12, 13}, report

        restart(cluster)
        found, = check(cluster, 1, (3, 'queues', 'full'))['databases']
        assert found['used_now'] < found['limit'] == 1 << 20 < found['used'], found
        for flags in ([], ['--wait']):
            done = run(cluster.nodes, 'cluster', 'upgrade', *flags)
            assert done.returncode == 1 and 'would make database 3 (queues) full' in done.stderr and done.stdout == '', done
        assert run(cluster.nodes, 'cluster', 'upgrade', '--check', '--force').returncode == 0

        # The smallest member decides, whichever node is asked.
        restart(cluster, QUEUE_MEMORY='8mb')
        check(cluster, 0)
        cluster.nodes[2].env['QUEUE_MEMORY'] = str(found['used'] + 4096)
        restart(cluster)
        check(cluster, 0, (3, 'queues', 'scarce'))
        cluster.nodes[2].env['QUEUE_MEMORY'] = '1mb'
        restart(cluster)
        found, = check(cluster, 1, (3, 'queues', 'full'))['databases']
        assert found['node'] == 'n3' and [cluster_version(node) for node in cluster.nodes] == [10] * 3, found

        force(cluster)
        with cluster.nodes[2].client() as client:
            for database in range(16):  # An idle group counts as before until its next entry.
                client.cmd('SELECT', database)
                retry(client.cmd, 'SET', 'wake', 1)
            client.cmd('SELECT', 3)
            wait_for('the refusal', lambda: is_full(client, 3, 'queues'))
            expect_error('OOM', retry, client.cmd, 'QUEUE.CREATE', 'another')
            wait_for('the use that was forecast', lambda: int(usage_of(client)[3, 'queues']['used']) == found['used'])


def test_a_database_that_is_full_already_stops_the_upgrade() -> None:
    with begun_by('5c298e9', CACHE_MEMORY='2mb') as cluster:
        restart(cluster)
        node = cluster.nodes[0]
        with node.client() as client:
            fill(client)
        check(cluster, 1, (0, 'keys', 'already_full'))
        done = run([node], 'cluster', 'upgrade', '--check')
        assert 'access rule `worker`' in done.stdout and 'version 11:' not in done.stdout and cluster_version(node) == 11, done
        done = run([node], 'cluster', 'upgrade', '--wait', '--force')
        assert done.stdout == 'the cluster runs at version 13\n', done
        assert done.stderr.count('access rule `worker`') == done.stderr.count('database 0 (keys) is full already') == 1, done
        assert check(cluster, 0) == {'changed': False, 'done': True, 'message': 'the cluster runs at version 13', 'changes': [],
                                     'databases': [], 'code': 0}


def test_the_lower_defaults_of_version_13_wait_for_the_upgrade() -> None:
    """With 512 MiB, locks had 64 MiB and queues 128 MiB by default. They now have 8 MiB and 32 MiB."""
    if SANITIZER:
        raise Skip('a sanitizer needs more memory than the cap allows')
    with begun_by('d033241') as cluster:
        node = cluster.nodes[0]
        with node.client() as client:
            for batch in range(30):
                client.send(b''.join(encode('LOCK.ACQUIRE', f'lock{batch}-{i}', 'EXCLUSIVE', 'TTL', 3600000, 'META', 'x' * 1000) for i in range(300)))
                assert not [reply for reply in (client.read() for _ in range(300)) if isinstance(reply, RespError)]
        node.wrapper = ['prlimit', f'--data={512 << 20}']
        restart(cluster)
        found, = check(cluster, 1, (0, 'locks', 'full'))['databases']
        assert found['limit'] == 8 << 20 < found['used'] and node.metric('synaxis_queue_memory_bound_bytes') == 128 << 20, found
        with node.client() as client:
            retry(client.cmd, 'LOCK.ACQUIRE', 'before', 'EXCLUSIVE')
            force(cluster)
            wait_for('the refusal', lambda: is_full(client, 0, 'locks'))
        assert node.metric('synaxis_queue_memory_bound_bytes') == 32 << 20


def test_a_standby_checks_topics_against_the_limit_of_the_clusters_version() -> None:
    if SANITIZER:
        raise Skip('a sanitizer needs more memory than the cap allows')
    with begun_by('d033241') as cluster, Cluster(1, start=False) as new:
        restart(cluster)
        with Archiver(cluster) as archive:
            before = archive.catch_up()
            with Standby(archive.path, new.nodes[0], wrapper=['prlimit', f'--data={1 << 30}']) as standby:
                assert standby.reach(before)['topic_limit_bytes'] == 256 << 20
                assert run(cluster.nodes, 'cluster', 'upgrade', '--wait').returncode == 0
                standby.wait(lambda status: status['topic_limit_bytes'] == 96 << 20)


def test_missing_figures_stop_the_upgrade() -> None:
    with begun_by('d033241', 3) as cluster:
        first, _, last = cluster.nodes
        restart(cluster)
        changes = check(cluster, 0)['changes']
        assert {change['version'] for change in changes} == {13} and 'too old' not in str(changes), changes
        with first.client() as client:
            retry(client.cmd, 'ACL', 'SETUSER', 'confined', 'on', 'nopass', '~*', '+@all', 'db=0')
        done = run(cluster.nodes, 'cluster', 'upgrade', '--user', 'confined', '--password', 'any')
        assert done.returncode == 1 and 'n1 gives no forecast' in done.stderr, done

        # The last node keeps its links, but refuses the command's login.
        stop(last)
        last.env['REQUIREPASS'] = 'another'
        cluster.start()
        wait_for('the link', lambda: 'n3 does not answer' in run([first], 'cluster', 'upgrade', '--check').stderr)
        done = run([first], 'cluster', 'upgrade')
        assert done.returncode == 1 and 'n3 does not answer' in done.stderr, done
        assert run([first], 'cluster', 'upgrade', '--check', '--force').returncode == 0

        stop(last)
        done = run(cluster.nodes, 'cluster', 'upgrade', '--force')
        assert done.returncode != 0 and cluster_version(first) == 12, done


@traits(tier='full')
def test_locks_that_version_10_did_not_limit_stop_the_upgrade() -> None:
    with begun_by('0f1b047') as cluster:
        restart(cluster, LOCK_MEMORY='1mb')
        with cluster.nodes[0].client() as client:
            for number in range(1200):
                retry(client.cmd, 'LOCK.ACQUIRE', f'lock{number}', 'EXCLUSIVE', 'TTL', 600000, 'META', 'x' * 1000)
            check(cluster, 1, (0, 'locks', 'full'))
            assert retry(client.cmd, 'CLUSTER.UPGRADE') == 'OK'  # The command itself checks nothing.
            wait_for('the refusal', lambda: is_full(client, 0, 'locks'))


@traits(tier='full')
def test_the_consumer_groups_of_streams_stop_the_upgrade_from_version_8() -> None:
    with begun_by('68e3423', CACHE_MEMORY='1mb') as cluster:
        restart(cluster)
        with cluster.nodes[0].client() as client:
            for number in range(1000):
                retry(client.cmd, 'XADD', 'events', '*', 'number', number)
            check(cluster, 0)
            for number in range(20):
                retry(client.cmd, 'XGROUP', 'CREATE', 'events', f'group{number}', 0)
                retry(client.cmd, 'XREADGROUP', 'GROUP', f'group{number}', 'reader', 'COUNT', 1000, 'STREAMS', 'events', '>')
            assert retry(client.cmd, 'SET', 'key', 'fits') == 'OK'
            check(cluster, 1, (0, 'keys', 'full'))
            force(cluster)
            wait_for('the refusal', lambda: is_full(client, 0, 'keys'))


def test_the_forecast_holds_for_the_streams_of_version_6() -> None:
    needs_raft('under PBFT the version rises by itself')
    needs_one_program('this test has its own')
    cluster, _ = open_stored(data_sets('streams', 6)[-1])
    with cluster:
        cluster.start()
        check(cluster, 0)
        with cluster.nodes[0].client() as client:
            # A node measures its keys ten times a second, so its figures may date from before it had replayed its log.
            # They are current once they include a new key, which goes into a database that the data set does not use.
            with cluster.nodes[0].client() as marker:
                marker.cmd('SELECT', 2)
                assert 'upgrade2_keys' not in client.cmd('INFO', 'upgrade')
                retry(marker.cmd, 'SET', 'marker', 'value')
            wait_for('a new measurement', lambda: 'upgrade2_keys' in client.cmd('INFO', 'upgrade'))
            lines = re.findall(r'^upgrade([01])_keys:used=(\d+),.*used_now=(\d+)', client.cmd('INFO', 'upgrade'), re.M)
            assert any(int(used) > int(now) for _, used, now in lines), lines
            assert run(cluster.nodes, 'cluster', 'upgrade', '--wait').returncode == 0
            # An unattached stream gets no key, and a key with a TTL takes a few bytes more.
            for database, used, _ in lines:
                wait_for('the use that was forecast', lambda database=int(database), used=int(used):
                         abs(int(usage_of(client)[database, 'keys']['used']) - used) < used / 100)


@traits(tier='full')
def test_a_disk_that_version_10_did_not_share_stops_the_upgrade() -> None:
    with small_tmpfs('200m') as place, begun_by('0f1b047', DATA_DIR=os.path.join(place, 'data')) as cluster:
        restart(cluster)
        check(cluster, 0)
        with cluster.nodes[0].client(timeout=30) as client:
            for _ in range(200):
                retry(client.cmd, 'QUEUE.PUBLISH', 'backlog', os.urandom(1 << 20))
                if re.search(r'upgrade0_disk:.*,full=1', client.cmd('INFO', 'upgrade')):
                    break
            for _ in range(4):
                retry(client.cmd, 'QUEUE.PUBLISH', 'backlog', os.urandom(1 << 20))
            check(cluster, 1, (0, 'disk', 'full'))
            force(cluster)
            wait_for('the refusal', lambda: is_full(client, 0, 'disk'))
