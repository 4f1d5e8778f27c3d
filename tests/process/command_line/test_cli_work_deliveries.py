"""Tests that `synaxis queue work` follows the libraries' rules for workers (docs/internals/libraries.md)."""
import contextlib
import pathlib
from collections.abc import Iterator

from command_line.test_cli_work import background, dead_letters, fill, has_ended
from harness import SLOW, Cluster, wait_for
from libraries.scenarios.relay import Relay
from libraries.scenarios.stage import happens
from resp import as_map
from support.programs import Process
from traits import traits

HOUR_MS = 3_600_000
LONG_JOB = 'echo ran $$; until test -e "$HOME/gate"; do sleep 0.05; done'


@contextlib.contextmanager
def worker_behind(relay: Relay, cluster: Cluster, *options: str) -> Iterator[Process]:
    with background(cluster, 'queue', 'work', 'jobs', '--nodes', f'127.0.0.1:{relay.port}', *options, 'sh') as worker:
        yield worker


def take(cluster: Cluster) -> dict[str, object]:
    """Waits for a message as a rival worker."""
    command = 'QUEUE.CONSUME', 'jobs', 'GROUP', 'workers', 'CONSUMER', 'rival', 'BLOCK', 1000, 'VISIBILITY', HOUR_MS, 'SHARED'
    with cluster.nodes[0].client(3) as client:
        return as_map(wait_for('a message', lambda: client.cmd(*command))[0])


def test_a_stop_returns_an_unstarted_message_beside_a_long_job() -> None:
    with Cluster(1) as cluster:
        fill(cluster, 'jobs', [LONG_JOB], 'MAXDELIVER', 1, 'VISIBILITY', HOUR_MS)
        relay = Relay(cluster.nodes[0])
        with worker_behind(relay, cluster, '-c', '2') as worker:
            (long_job,) = wait_for('the long job', lambda: worker.jobs('ran'))
            reply = relay.hold_reply('QUEUE.CONSUME')
            cluster.nodes[0].client().cmd('QUEUE.PUBLISH', 'jobs', 'unstarted')
            reply.wait()
            worker.child.terminate()
            assert take(cluster)['payload'] == 'unstarted' and not has_ended(long_job)
            pathlib.Path(cluster.base, 'gate').touch()
            assert worker.child.wait(30 * SLOW) == 0
        assert dead_letters(cluster, 'jobs') == {}


def test_the_message_of_a_lost_reply_runs() -> None:
    with Cluster(1) as cluster:
        fill(cluster, 'jobs', ['echo ran $SYNAXIS_MESSAGE_DELIVERIES'], 'MAXDELIVER', 1, 'VISIBILITY', HOUR_MS)
        relay = Relay(cluster.nodes[0])
        reply = relay.hold_reply('QUEUE.CONSUME')
        with worker_behind(relay, cluster) as worker:
            reply.wait()
            reply.lose()
            assert wait_for('the job', lambda: worker.jobs('ran')) == {1}


def test_a_full_database_is_reported_and_waited_out() -> None:
    with Cluster(1) as cluster:
        relay = Relay(cluster.nodes[0])
        fill(cluster, 'jobs', ['echo ran 1'] * 3, 'MAXDELIVER', 1)
        for code in 'LIMIT', 'OOM', 'FULL':
            with contextlib.ExitStack() as stack:
                with relay.refusing('QUEUE.CONSUME', f'{code} there is no room'):
                    worker = stack.enter_context(worker_behind(relay, cluster, '--count', '1'))
                    wait_for('the warning', lambda worker=worker, code=code: f'{code} there is no room' in worker.text())
                assert worker.child.wait(30 * SLOW) == 0 and worker.jobs('ran')


@traits(tier='extended')
def test_a_cut_off_worker_terminates_its_command() -> None:
    with Cluster(1) as cluster:
        fill(cluster, 'jobs', [LONG_JOB], 'VISIBILITY', int(2000 * SLOW))
        relay = Relay(cluster.nodes[0])
        with worker_behind(relay, cluster) as worker:
            jobs = wait_for('the job', lambda: worker.jobs('ran'))
            with relay.partition():
                wait_for('the loss', lambda: 'the delivery was lost' in worker.text())
                assert has_ended(min(jobs))


@traits(tier='full')
def test_a_cut_off_worker_finishes_a_command_that_no_other_worker_can_get() -> None:
    with Cluster(1) as cluster:
        fill(cluster, 'jobs', [f'{LONG_JOB}; echo finished'], 'MAXDELIVER', 1, 'VISIBILITY', int(5000 * SLOW))
        relay = Relay(cluster.nodes[0])
        with worker_behind(relay, cluster) as worker:
            wait_for('the job', lambda: worker.jobs('ran'))
            with relay.partition():
                wait_for('the delivery to time out', lambda: dead_letters(cluster, 'jobs'), 60)
                assert not happens(lambda: 'the delivery was lost' in worker.text(), 2000)
                pathlib.Path(cluster.base, 'gate').touch()
                wait_for('the end of the job', lambda: 'finished' in worker.text())


def test_isolation_can_be_turned_off() -> None:
    with Cluster(1) as cluster:
        fill(cluster, 'jobs', ['echo last $SYNAXIS_MESSAGE_DELIVERIES'], 'MAXDELIVER', 2, 'VISIBILITY', HOUR_MS)
        client, receipt = cluster.nodes[0].client(), take(cluster)['receipt']
        client.cmd('QUEUE.PUBLISH', 'jobs', LONG_JOB)
        with background(cluster, 'queue', 'work', 'jobs', '-c', 2, '--no-isolate', 'sh') as worker:
            wait_for('the long job', lambda: worker.jobs('ran'))
            client.cmd('QUEUE.EXTEND', 'jobs', 'GROUP', 'workers', receipt, 1)
            assert wait_for('the last delivery', lambda: worker.jobs('last')) == {2}
