"""`synaxis cluster upgrade` lists what a version changes, and stops if a database would be full."""
import contextlib
import json
from collections.abc import Iterator
from typing import Any

from backups.test_replay import Standby
from harness import CALM, SANITIZER, Cluster, Skip, cluster_version, needs_one_program, needs_raft, released, retry, wait_for, wait_raised
from resp import Client, RespError, encode
from support.archiver import Archiver
from support.backups import tool
from support.database_usage import is_full
from support.status import run
from support.upgrades import start_as, stop
from traits import traits

TRAITS = traits(tier='extended')


@contextlib.contextmanager
def begun_by_the_last_release(members: int = 1, **settings: str) -> Iterator[Cluster]:
    """Yields a cluster that runs the last release."""
    needs_raft('the tests count on the number of nodes')
    needs_one_program('this test has its own')
    with Cluster(members, env={**CALM, 'GROUPS': '2', **settings}, start=False) as cluster:
        start_as(cluster, released())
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
def test_the_smallest_member_decides() -> None:
    with begun_by_the_last_release(3, QUEUE_MEMORY='8mb') as cluster:
        first, _, last = cluster.nodes
        with first.client() as client:
            client.cmd('SELECT', 3)
            for number in range(100):
                retry(client.cmd, 'QUEUE.CREATE', f'topic{number}', 'PARTITIONS', 6)
                retry(client.cmd, 'QUEUE.PUBLISH', f'topic{number}', 'job')
        assert 'still running an older program' in check(cluster, 1)['message']
        restart(cluster)
        check(cluster, 0)

        last.env['QUEUE_MEMORY'] = '1mb'
        restart(cluster)
        found, = check(cluster, 1, (3, 'queues', 'already_full'))['databases']
        assert found['node'] == last.name and found['limit'] == 1 << 20 < found['used'], found
        for flags in ([], ['--wait']):
            done = run(cluster.nodes, 'cluster', 'upgrade', *flags)
            assert done.returncode == 1 and 'database 3 (queues)' in done.stderr and done.stdout == '', done
        assert run(cluster.nodes, 'cluster', 'upgrade', '--check', '--force').returncode == 0

        last.env['QUEUE_MEMORY'] = str(found['used'] + 4096)
        restart(cluster)
        check(cluster, 0, (3, 'queues', 'scarce'))
        assert {cluster_version(node) for node in cluster.nodes} == {12}


def test_a_database_that_is_full_already_stops_the_upgrade() -> None:
    with begun_by_the_last_release(CACHE_MEMORY='2mb') as cluster:
        restart(cluster)
        node = cluster.nodes[0]
        with node.client() as client:
            fill(client)
        check(cluster, 1, (0, 'keys', 'already_full'))
        done = run([node], 'cluster', 'upgrade', '--check')
        assert 'version 13:' in done.stdout and 'version 12:' not in done.stdout and cluster_version(node) == 12, done
        done = run([node], 'cluster', 'upgrade', '--wait', '--force')
        assert done.stdout == 'the cluster runs at version 13\n', done
        assert done.stderr.count('database 0 (keys) is full already') == 1, done
        assert check(cluster, 0) == {'changed': False, 'done': True, 'message': 'the cluster runs at version 13', 'changes': [],
                                     'databases': [], 'code': 0}


def take_many_locks(cluster: Cluster) -> None:
    """Takes about 10 MiB of locks."""
    with cluster.nodes[0].client() as client:
        for batch in range(30):
            client.send(b''.join(encode('LOCK.ACQUIRE', f'lock{batch}-{i}', 'EXCLUSIVE', 'TTL', 3600000, 'META', 'x' * 1000) for i in range(300)))
            assert not [reply for reply in (client.read() for _ in range(300)) if isinstance(reply, RespError)]


def test_the_lower_defaults_of_version_13_wait_for_the_upgrade() -> None:
    """With 512 MiB, locks had 64 MiB and queues 128 MiB by default. They now have 8 MiB and 32 MiB."""
    if SANITIZER:
        raise Skip('a sanitizer needs more memory than the cap allows')
    with begun_by_the_last_release() as cluster:
        node = cluster.nodes[0]
        take_many_locks(cluster)
        node.wrapper = ['prlimit', f'--data={512 << 20}']
        restart(cluster)
        found, = check(cluster, 1, (0, 'locks', 'full'))['databases']
        assert found['limit'] == 8 << 20 < found['used'] and node.metric('synaxis_queue_memory_bound_bytes') == 128 << 20, found
        with node.client() as client:
            retry(client.cmd, 'LOCK.ACQUIRE', 'before', 'EXCLUSIVE')
            force(cluster)
            wait_for('the refusal', lambda: is_full(client, 0, 'locks'))
        assert node.metric('synaxis_queue_memory_bound_bytes') == 32 << 20


def test_a_promotion_and_a_restore_apply_the_limits_of_the_cluster_that_they_create() -> None:
    """The source is at version 12, where these locks fit. The new cluster starts at 13, with 8 MiB for locks."""
    if SANITIZER:
        raise Skip('a sanitizer needs more memory than the cap allows')
    small = ['prlimit', f'--data={512 << 20}']
    with begun_by_the_last_release() as cluster, Cluster(1, start=False) as new:
        take_many_locks(cluster)
        restart(cluster)
        with Archiver(cluster) as archive:
            before = archive.catch_up()
            said = tool('restore', archive.path, '--check', env=new.nodes[0].env, wrapper=small)
            assert 'LOCK_MEMORY is 8.0 MiB' in said and 'QUEUE_MEMORY' not in said, said
            with Standby(archive.path, new.nodes[0], wrapper=small) as standby:
                assert standby.reach(before)['topic_limit_bytes'] == 32 << 20
                said = tool('promote', '--check', '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}', env=new.nodes[0].env, code=1)
                assert 'memory for locks (LOCK_MEMORY), but has 8.0 MiB' in said, said


def test_missing_figures_stop_the_upgrade() -> None:
    with begun_by_the_last_release(3) as cluster:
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
