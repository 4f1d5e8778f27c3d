"""`synaxis queue work`, and the warnings of `queue publish`."""
import json
import os
import pathlib
import signal

from command_line.test_cli_data import output
from harness import BINARY, SLOW, Cluster, retry, wait_for, wait_raised
from support.programs import Process
from test_cli import environment, synaxis
from traits import traits

TRAITS = traits(pbft=True)


def background(cluster, *words, **env):
    return Process([os.path.abspath(BINARY), '--timeout', '30s', *map(str, words)], {**environment(cluster), **env})


def fill(cluster, topic, payloads, *options):
    wait_raised(cluster)
    client = cluster.nodes[0].client(3)
    retry(client.cmd, 'QUEUE.CREATE', topic, 'BACKOFF', 0, *options)
    return [retry(client.cmd, 'QUEUE.PUBLISH', topic, payload, 'KEY', 'ann', 'HEADER', 'trace-id', 7) for payload in payloads]


def dead_letters(cluster, topic):
    return {row['payload']: row['reason'] for row in json.loads(output(cluster, 'queue', 'dlq', topic, '-g', 'workers', '--json'))}


def in_flight(cluster, topic):
    with cluster.nodes[0].client(3) as client:
        return retry(client.cmd, 'QUEUE.LAG', topic, 'GROUP', 'workers')['in_flight']


def has_ended(pid):
    try:
        return ') Z ' in pathlib.Path(f'/proc/{pid}/stat').read_text()
    except OSError:
        return True


def test_only_success_acknowledges():
    with Cluster(1) as cluster:
        fill(cluster, 'jobs', ['true', 'exit 3', 'kill -9 $$', 'test $SYNAXIS_MESSAGE_DELIVERIES = 2'], 'MAXDELIVER', 2)
        output(cluster, 'queue', 'work', 'jobs', '--count', 7, '-c', 3, '--', 'sh')
        assert dead_letters(cluster, 'jobs') == {'exit 3': 'the command exited with 3', 'kill -9 $$': 'the command was killed by signal 9'}
        assert output(cluster, 'queue', 'work', 'jobs', '--block', 0, '-c', 3, 'cat') == ''

        payload = 'a\0b\n' * 50000
        first, *_ = fill(cluster, 'data', [payload] * 4, 'MAXDELIVER', 1)
        broken = pathlib.Path(cluster.base, 'broken')
        broken.write_text('#!/no/such/interpreter\n')
        assert [synaxis(cluster, 'queue', 'work', 'data', name).returncode for name in ('no-such-program', broken)] == [127, 126]
        broken.chmod(0o700)
        assert synaxis(cluster, 'queue', 'work', 'data', broken).returncode == 127
        script = 'echo $SYNAXIS_MESSAGE_ID $SYNAXIS_MESSAGE_KEY $SYNAXIS_MESSAGE_HEADER_TRACE_ID; cat'
        assert output(cluster, 'queue', 'work', 'data', '--count', 1, '-c', 4, 'sh', '-c', script) == f'{first} ann 7\n{payload}'
        retry(cluster.nodes[0].client().cmd, 'ACL', 'SETUSER', 'ann', 'on', '>pw', '%R~data', '+@queue')
        login = '--user', 'ann', '--password', 'pw'
        assert output(cluster, *login, 'queue', 'work', 'data', '--block', 0, 'echo', 'unread') == 'unread\n' * 3
        refused = synaxis(cluster, *login, 'queue', 'work', 'jobs', 'true')
        assert refused.returncode == 1 and 'NOPERM' in refused.stderr, refused


def test_a_stream_entry_does_not_stop_the_worker():
    with Cluster(1) as cluster:
        fill(cluster, 'jobs', ['a'], 'PARTITIONS', 1)
        client = cluster.nodes[0].client()
        client.cmd('XADD', 'jobs', '*', 'field', 'value')
        client.cmd('QUEUE.PUBLISH', 'jobs', 'b')
        assert output(cluster, 'queue', 'work', 'jobs', '--count', 3, 'cat') == 'ab'
        assert 'XADD stored fields' in output(cluster, 'queue', 'dlq', 'jobs', '-g', 'workers', '--json')


def test_a_time_limit_or_a_lost_delivery_terminates_the_command():
    with Cluster(1) as cluster:
        fill(cluster, 'jobs', ['x'], 'MAXDELIVER', 1)
        # The output ends only when the child that ignores SIGTERM has been killed.
        script = '(trap "" TERM; sleep 600) & trap "exit 0" TERM; wait'
        output(cluster, 'queue', 'work', 'jobs', '--count', 1, '--time-limit', '300ms', '--grace', '100ms', 'sh', '-c', script)
        assert 'time limit' in dead_letters(cluster, 'jobs')['x']
        fill(cluster, 'lost', ['echo started; sleep 600'], 'VISIBILITY', 1000)
        with background(cluster, 'queue', 'work', 'lost', '--grace', 0, 'sh') as worker:
            wait_for('the command', lambda: 'started' in worker.text())
            output(cluster, 'queue', 'purge', 'lost', '--yes')
            wait_for('its termination', lambda: 'the delivery was lost' in worker.text())


def test_concurrency_and_signals():
    with Cluster(1) as cluster:
        gate = pathlib.Path(cluster.base, 'gate')
        fill(cluster, 'jobs', [f'echo ran $$; until test -e {gate}; do sleep 0.05; done; echo finished', 'echo ran $$; exec sleep 600'], 'MAXDELIVER', 1)
        with background(cluster, 'queue', 'work', 'jobs', '-c', 2, 'sh') as worker:
            wait_for('both commands', lambda: len(worker.jobs('ran')) == 2)
            os.killpg(worker.child.pid, signal.SIGINT)
            gate.touch()
            # A second signal would give the message back if the worker has not yet noticed that its command has exited.
            wait_for('one to be acknowledged', lambda: 'finished' in worker.text() and in_flight(cluster, 'jobs') == 1)
            wait_for('the worker to exit', lambda: worker.child.send_signal(signal.SIGINT) or 'interrupted' in worker.text())
            worker.child.wait(30 * SLOW)
        assert dead_letters(cluster, 'jobs') == {}
        with background(cluster, 'queue', 'work', 'jobs', 'sh') as worker:
            pid, = wait_for('the interrupted job', lambda: worker.jobs('ran'))
            worker.child.kill()
            wait_for('the command to die with its worker', lambda: has_ended(pid))
            assert 'finished' not in worker.text()


def test_publish_skips_or_reports_blank_lines():
    with Cluster(1) as cluster:
        lines = pathlib.Path(cluster.base, 'lines')
        lines.write_text('\nann,1\n \t\r\nbob,2\n\n')
        done = synaxis(cluster, 'queue', 'publish', 'mail', '-f', lines, '--key-sep', ',', '--id-prefix', 'a', '--json')
        assert sorted(json.loads(line)['line'] for line in done.stdout.splitlines()) == [2, 4], done
        assert done.returncode == 0 and 'creating topic' in done.stderr and 'empty' not in done.stderr and 'cover' not in done.stderr, done
        done = synaxis(cluster, 'queue', 'publish', 'mail', '-f', lines)
        assert done.stderr.count('empty message') == 1 and '5 messages' in done.stderr, done
        assert 'empty' in synaxis(cluster, 'queue', 'publish', 'mail', '').stderr


@traits(tier='extended')
def test_a_rerun_of_a_long_input_publishes_nothing():
    with Cluster(1) as cluster:
        lines = pathlib.Path(cluster.base, 'lines')
        lines.write_text('x\n' * 101000)
        for _ in range(2):
            done = synaxis(cluster, 'queue', 'publish', 'mail', '-f', lines, '--id-prefix', 'a', '--timeout', '60s', timeout=100)
            assert done.returncode == 0 and 'cannot cover' not in done.stderr, done
        assert json.loads(synaxis(cluster, 'queue', 'info', 'mail', '--json').stdout)['messages'] == 101000
