"""Tests the queue worker of libsynaxis."""
import pathlib
import signal
import subprocess

from harness import blocked, retry, wait_for
from queue_help import dead, lag, publish
from support.c_client import FAULTS, Driver, fault, faulty_cluster, freeze, leader_first, single_node
from support.pausing_relay import PausingRelay
from traits import traits

TRAITS = traits(pbft=True)


def gate_of(node):
    """Returns a payload whose handler runs until the test creates a file of that name."""
    return pathlib.Path(node.data).with_name('gate')


def stop(worker):
    worker.stop()
    worker.result()


def test_messages_are_acknowledged_retried_or_given_up():
    with single_node() as (node, client), Driver(node) as app:
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'BACKOFF', 10)
        for message in 'later delay=3600000', 'plain key=ann kind=letter', 'flaky', 'poison id=7', 'poison id=7', 'urgent priority=3':
            app.ok(f'publish jobs {message}')
        app.send('work jobs')
        assert app.event() == 'job urgent 1 - -'
        assert {app.event() for _ in range(4)} == {'job plain 1 ann letter', 'job flaky 1 - -', 'job flaky 2 - -', 'job poison 1 - -'}
        stop(app)
        assert [(letter['payload'], letter['reason']) for letter in dead(client, 'jobs', 'workers')] == [('poison', 'it is poison')]
        assert app.events.empty()


def test_a_handler_that_ends_its_thread_or_returns_no_outcome_has_failed():
    with single_node() as (node, client), Driver(node) as app:
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'MAXDELIVER', 1, 'VISIBILITY', 3600000)
        app.send('work jobs')
        for payload in 'exit', 'invalid', 'exit':
            publish(client, 'jobs', payload)
            assert app.event() == f'job {payload} 1 - -'
        stop(app)
        reasons = [letter['reason'].removeprefix('the handler ') for letter in dead(client, 'jobs', 'workers')]
        assert reasons == ['ended its thread', 'returned an invalid outcome', 'ended its thread'], reasons


def test_a_worker_replaces_a_hung_handler_but_does_not_return_before_it():
    with single_node() as (node, client), Driver(node) as app:
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'MAXDELIVER', 1)
        app.send('work jobs visibility=100 limit=1')
        for payload in str(gate_of(node)), 'next':
            publish(client, 'jobs', payload)
            assert app.event() == f'job {payload} 1 - -'
        app.stop()
        wait_for('the idle consumer to stop', lambda: blocked(node) == 0)
        assert app.results.empty()
        gate_of(node).touch()
        app.result()
        assert app.events.get_nowait() == 'finished 1'


def test_a_commit_writes_nothing_if_transactions_are_forbidden():
    with single_node() as (node, client):
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'MAXDELIVER', 1, 'VISIBILITY', 3600000)
        client.cmd('ACL', 'SETUSER', 'ann', 'on', '>secret', '~*', '+@all', '-multi')
        with Driver(node, options='user=ann password=secret') as app:
            app.ok('publish jobs commit')
            app.send('work jobs')
            assert [app.event(), app.event()] == ['job commit 1 - -', 'DENIED']
            stop(app)
        assert client.cmd('GET', 'n') is None and dead(client, 'jobs', 'workers')[0]['reason'] == 'the commit failed'


def test_all_threads_work_and_finish_their_messages_before_stopping():
    with single_node() as (node, client), Driver(node) as app:
        app.send('work jobs concurrency=8')
        for _ in range(8):
            publish(client, 'jobs', str(gate_of(node)), 'KEY', 'the same partition')
            assert app.event().startswith('job ')
        app.stop()
        gate_of(node).touch()
        app.result()
        assert [app.event() for _ in range(8)] == ['finished 0'] * 8
        left = lag(client, 'jobs', 'workers')
        assert (left['lag'], left['in_flight']) == (0, 0), left


def test_a_delivery_is_extended_while_its_handler_runs():
    def is_kept(visibility):
        """Five extensions outlast the visibility timeout. A busy machine may miss one, and then gets a longer timeout."""
        with PausingRelay(node.resp, [b'queue.extend'] * 5) as relay, Driver(relay) as app:
            relay.resumed.set()
            gate_of(node).unlink(missing_ok=True)
            app.ok(f'publish jobs{visibility} {gate_of(node)}')
            app.send(f'work jobs{visibility} concurrency=2 visibility={visibility}')
            app.event()
            wait_for('extensions or a second delivery', lambda: relay.paused.is_set() or not app.events.empty(), 60)
            gate_of(node).touch()
            stop(app)
            return app.event() == 'finished 0'

    with single_node() as (node, _):
        assert any(is_kept(visibility) for visibility in (600, 4000, 20000))


def test_the_message_of_a_frozen_worker_goes_to_another():
    with single_node() as (node, client), Driver(node) as first, Driver(node) as second:
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'BACKOFF', 10)
        first.ok(f'publish jobs {gate_of(node)}')
        first.send('work jobs visibility=300')
        first.event()
        freeze(first.process)
        second.send('work jobs')
        assert second.event() == f'job {gate_of(node)} 2 - -'
        gate_of(node).touch()
        first.process.send_signal(signal.SIGCONT)
        assert first.event() == 'finished 1'
        stop(first)
        stop(second)


def test_a_delivery_whose_reply_is_lost_is_returned_at_once():
    with single_node() as (node, _), PausingRelay(node.resp, [b'queue.consume']) as relay, Driver(relay, node) as app:
        app.ok('publish jobs hello')
        app.send('work jobs visibility=3600000')
        assert app.event().startswith('job hello ')
        stop(app)


def test_a_group_that_assigns_partitions_ends_the_worker():
    with single_node() as (node, client), Driver(node) as app:
        retry(client.cmd, 'QUEUE.CONSUME', 'jobs', 'GROUP', 'workers', 'CONSUMER', 'c')
        app.expect('REFUSED', 'work jobs concurrency=2')


@traits(tier='extended')
def test_a_waiting_worker_fails_over():
    with faulty_cluster() as cluster:
        for kind in FAULTS:
            nodes = leader_first(cluster)
            with Driver(*nodes) as worker, Driver(*nodes[1:]) as producer:
                worker.send(f'work {kind} concurrency=2')
                producer.ok(f'publish {kind} before')
                worker.event()
                with fault(cluster, nodes[0], kind):
                    producer.ok(f'publish {kind} during')
                    while (event := worker.event()).startswith('job before '):
                        pass
                    assert event.startswith('job during ')
                    stop(worker)


def test_a_failed_command_of_a_commit_is_returned_and_makes_a_dead_letter():
    with single_node() as (node, client):
        client.cmd('SET', 'n', 'text')
        for options, letters in ('', 2), ('log=1', 4):
            with Driver(node, stderr=subprocess.PIPE) as worker:
                job = client.cmd('QUEUE.PUBLISH', '{n}jobs', 'commit')
                worker.send(f'work {{n}}jobs visibility=3600000 {options}')
                assert worker.event().startswith('job commit 1')
                line = worker.event() if options else worker.process.stderr.readline()
                assert f'{job} is a dead letter, because command 1 of its commit (INCR n) failed: ERR' in line, line
                assert worker.event() == 'PARTIAL'
                worker.process.stderr.close()  # Logging must not raise SIGPIPE.
                client.cmd('QUEUE.PUBLISH', '{n}jobs', 'commit')
                assert worker.event().startswith('job commit 1')
                worker.stop()
                worker.result()
                lag = client.cmd('QUEUE.LAG', '{n}jobs', 'GROUP', 'workers')
                assert [lag[state] for state in ('ready', 'in_flight', 'waiting', 'dead')] == [0, 0, 0, letters], lag


def test_a_message_that_is_handed_back_uses_up_no_delivery():
    with single_node() as (node, client), Driver(node) as worker:
        client.cmd('QUEUE.CREATE', 'jobs', 'MAXDELIVER', 1, 'VISIBILITY', 3_600_000)
        client.cmd('QUEUE.PUBLISH', 'jobs', 'interrupted')
        worker.ok('work jobs')
        assert client.cmd('QUEUE.LAG', 'jobs', 'GROUP', 'workers')['ready'] == 1
