"""Runs the programs of examples/ on real clusters, each with the failure that it is meant to survive."""
import contextlib
import hashlib
import json
import os
import signal
from pathlib import Path

from harness import BINARY, ROOT, SLOW, Cluster, retry, wait_for, wait_raised
from resp import as_map, text
from support.programs import Process, celery_worker, leader_of_database_0, python
from test_drivers import run
from traits import traits

TRAITS = traits(tier='full')

EXAMPLES = os.path.join(ROOT, 'examples')
PAYMENTS = 'payments'

# Runs exactly_once_worker.py, which sends itself a signal between receiving its first message and crediting it.
INTERRUPTED_WORKER = '''
import os
import exactly_once_worker as worker

def interrupted(*arguments, credit=worker.credit):
    worker.credit = credit
    os.kill(os.getpid(), {signal})
    credit(*arguments)

worker.credit = interrupted
worker.main()
'''


@contextlib.contextmanager
def example_cluster():
    """Yields the leader, which the examples connect to, a client of another node, and the examples' environment."""
    with Cluster(3) as cluster:
        wait_raised(cluster)
        leader = leader_of_database_0(cluster)
        nodes = sorted(cluster.all, key=lambda node: node is not leader)
        addresses = ','.join(f'127.0.0.1:{node.resp}' for node in nodes)
        with nodes[1].client(3) as client:
            yield leader, client, {'SYNAXIS_NODES': addresses, 'PYTHONPATH': EXAMPLES, 'PYTHONDONTWRITEBYTECODE': '1'}


def open_when_read(fifo):
    """Waits until a program has opened the FIFO, and returns the writing end. The program blocks until that is closed."""
    return wait_for(f'a reader of {fifo}', lambda: open(os.open(fifo, os.O_WRONLY | os.O_NONBLOCK), 'w', encoding='ascii'), 45)


def test_celery_tasks_survive_the_loss_of_their_node():
    enqueue = python('celery', '-m', 'celery_worker')
    # Without prefetching, no task can be stranded until the example's long visibility timeout.
    worker = [*celery_worker('celery_worker'), '--concurrency', '1', '--prefetch-multiplier', '1']
    with example_cluster() as (leader, _, env), Process(worker, env):
        def add(paths):
            done = run(*enqueue, *paths, env=env)
            assert done.returncode == 0, done.stderr

        slow, *files = (Path(leader.data).with_name(f'file{number}') for number in range(5))
        os.mkfifo(slow)
        for path in files:
            path.write_text(path.name)
        add([slow])
        with open_when_read(slow) as pipe:
            add(files[:3])
            leader.kill()  # The worker is in the middle of a task, and three more are waiting.
            slow.unlink()  # The interrupted task may run again, and then reads a regular file.
            slow.write_text(slow.name)
            pipe.write(slow.name)
        wait_for('the tasks from before the failure', lambda: all(Path(f'{path}.sha256').exists() for path in files[:3]), 45)
        add(files[3:])
        for path in (slow, *files):
            result = wait_for(f'the checksum of {path.name}', Path(f'{path}.sha256').read_text, 45)
            assert result == f'{hashlib.sha256(path.name.encode()).hexdigest()}  {path}\n', result


@traits(tier='extended')
def test_a_paused_cron_job_cannot_overwrite_a_later_report():
    job = python('redis', os.path.join(EXAMPLES, 'nightly_report.py'))
    lock_run = [BINARY, 'lock', 'run', 'nightly-report']
    with example_cluster() as (leader, client, env):
        old_orders, new_orders = (Path(leader.data).with_name(name) for name in ('old.csv', 'new.csv'))
        os.mkfifo(old_orders)
        new_orders.write_text('tea,2\ncake,1\ntea,3\n')
        # With --warn, the job outlives its lock, as it would on a paused machine.
        with Process([*lock_run, '--warn', '--ttl', str(int(2000 * SLOW)), '--wait', '0', '--', *job, str(old_orders)], env) as first:
            with open_when_read(old_orders) as pipe:
                assert run(*lock_run, '--wait', 0, '--', *job, new_orders, env=env).returncode == 4
                assert client.cmd('GET', 'report:sales') is None

                # The job is blocked on the FIFO. Stopping `lock run` as well ends the renewals, as if the machine had paused.
                first.child.send_signal(signal.SIGSTOP)
                second = run(*lock_run, '--wait', '1m', '--', *job, new_orders, env=env)
                assert second.returncode == 0, second.stderr
                pipe.write('tea,1\n')
            wait_for('the late write to be refused', lambda: 'report discarded' in first.text())
        assert json.loads(client.cmd('GET', 'report:sales')) == {'cake': 1, 'tea': 5}


def payment_worker(env, interrupted_by=None):
    program = ['-c', INTERRUPTED_WORKER.format(signal=int(interrupted_by))] if interrupted_by else ['-m', 'exactly_once_worker']
    return Process(python('redis', *program, 'worker-1'), env)


def publish_payments(client, amounts):
    """Creates the topic with a short visibility timeout, publishes the amounts for ann, and returns the messages' IDs."""
    client.cmd('QUEUE.CREATE', PAYMENTS, 'VISIBILITY', int(500 * SLOW), 'BACKOFF', 10, 'MAXDELIVER', 1000)
    return text(client.cmd('QUEUE.PUBLISHBATCH', PAYMENTS, len(amounts), *amounts, 'KEY', 'ann'))


def wait_until_processed(client):
    def unfinished():
        lag = as_map(client.cmd('QUEUE.LAG', PAYMENTS, 'GROUP', 'accounting'))
        return lag['lag'] + lag['in_flight'] + lag['waiting']
    wait_for('all payments to be processed', lambda: unfinished() == 0, 45)


def check_credited_once(client, ids, total):
    assert int(retry(client.cmd, 'HGET', 'balances', 'ann')) == total
    confirmations = text(retry(client.cmd, 'QUEUE.CONSUME', 'confirmations', 'GROUP', 'test', 'CONSUMER', 'test', 'COUNT', 10000, 'BLOCK', 5000))
    assert sorted(message['payload'] for message in confirmations) == sorted(ids)


def test_a_payment_is_credited_once_when_its_worker_is_killed():
    with example_cluster() as (_, client, env):
        *ids, malformed = publish_payments(client, [250, 30, 'ten'])
        with payment_worker(env, signal.SIGKILL) as killed:
            assert killed.child.wait(20 * SLOW) == -signal.SIGKILL
        with payment_worker(env) as worker:
            wait_until_processed(client)
            worker.child.terminate()
            assert worker.child.wait(20 * SLOW) == 0
        check_credited_once(client, ids, 280)
        assert [message['id'] for message in text(client.cmd('QUEUE.DLQ', PAYMENTS, 'GROUP', 'accounting'))] == [malformed]
        assert client.cmd('QUEUE.GROUPS', PAYMENTS, 'MEMBERS', 'accounting') == []


@traits(tier='extended')
def test_a_payment_is_credited_once_when_its_worker_is_paused():
    with example_cluster() as (_, client, env):
        ids = publish_payments(client, [250])
        with payment_worker(env, signal.SIGSTOP) as paused:
            wait_for('the worker to stop', lambda: os.waitid(os.P_PID, paused.child.pid, os.WSTOPPED | os.WNOHANG))
            with payment_worker(env):
                wait_until_processed(client)
            paused.child.send_signal(signal.SIGCONT)
            wait_for('the late transaction to be refused', lambda: 'the receipt is stale' in paused.text())
        check_credited_once(client, ids, 250)


def test_a_payment_is_credited_once_when_its_node_is_killed():
    with example_cluster() as (leader, client, env):
        amounts = range(1, 301)
        ids = publish_payments(client, amounts)
        with payment_worker(env) as worker:
            wait_for('the first payment', lambda: 'credited' in worker.text())
            leader.kill()
            # The last payment needs the failover, however far the worker had got. Its ID makes retrying safe.
            last = retry(client.cmd, 'QUEUE.PUBLISH', PAYMENTS, 7, 'KEY', 'ann', 'ID', 'last', words=('LOADING', 'NOQUORUM', 'BUSY', 'UNCERTAIN'))
            wait_until_processed(client)
        check_credited_once(client, [*ids, text(last)], sum(amounts) + 7)
