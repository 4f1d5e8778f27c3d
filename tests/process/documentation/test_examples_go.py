"""Runs the Go programs of examples/ through a gateway."""
import contextlib
import os
import re
import signal

from harness import CALM, ROOT, SLOW, Skip, wait_for
from resp import text
from support.gateways import behind_gateways
from support.manual_examples import GO
from support.programs import Process, leader_of_database_0
from support.python_client_help import LONG, PATIENCE, Relay, ask, wait_for_waiters
from test_drivers import need, run
from traits import traits

TRAITS = traits(tier='full')

SHORT_MS = int(3000 * SLOW)  # A lock or a delivery of this length expires during a test, unless it is renewed.


@contextlib.contextmanager
def example(name, members=1):
    """Builds an example, and yields a cluster, its gateway and a function that starts the example."""
    need('go')
    if not os.path.isdir(f'{GO}/src/github.com/gomodule/redigo'):
        raise Skip('golang-github-gomodule-redigo-dev is not installed')
    with behind_gateways(members=members, env=CALM) as (cluster, gateway), contextlib.ExitStack() as running:
        program = os.path.join(cluster.base, name)
        built = run('go', 'build', '-o', program, cwd=f'{ROOT}/examples/go/{name}', env={**os.environ, 'GO111MODULE': 'off', 'GOPATH': GO}, timeout=120)
        assert built.returncode == 0, built.stderr

        def start(*options, through=gateway):
            return running.enter_context(Process([program, '-gateway', f'redis://127.0.0.1:{through.resp}', *options], {}))
        yield cluster, gateway, start


def send(gateway, *command):
    with gateway.client(3, timeout=30) as client:
        return text(client.cmd(*command))


def logged(program, pattern):
    return wait_for(f'the output {pattern!r}', lambda: re.search(pattern, program.text()), 30)


def token_of(holder):
    return int(logged(holder, r'with token (\d+)\n')[1])


def unfinished(gateway):
    lag = ask(gateway, 'QUEUE.LAG', 'jobs', 'GROUP', 'workers')
    return lag['lag'] + lag['in_flight'] + lag['waiting']


def let_pass(relay, command, times):
    for reply in [relay.hold(command) for _ in range(times)]:
        reply.wait()
        reply.deliver()


def test_the_worker_runs_each_job_once_although_the_leader_is_killed():
    with example('worker', members=3) as (cluster, gateway, start):
        cluster.settle_leaders()
        send(gateway, 'QUEUE.CREATE', 'jobs', 'VISIBILITY', LONG * 1000)
        ids = send(gateway, 'QUEUE.PUBLISHBATCH', 'jobs', 100, *['20ms'] * 100)
        worker = start()
        logged(worker, 'finished')
        leader_of_database_0(cluster).kill()
        ids += send(gateway, 'QUEUE.PUBLISHBATCH', 'jobs', 12, *['0s'] * 12)
        wait_for('all jobs', lambda: unfinished(gateway) == 0, 45)
        assert sorted(re.findall(r'(\S+) finished', worker.text())) == sorted(ids)


def test_the_worker_outlasts_panics_and_its_gateway_and_stops_cleanly():
    with example('worker') as (cluster, gateway, start):
        send(gateway, 'QUEUE.CREATE', 'jobs', 'VISIBILITY', LONG * 1000, 'MAXDELIVER', 2, 'BACKOFF', 10)
        send(gateway, 'QUEUE.PUBLISHBATCH', 'jobs', 2, 'panic', 'x' * 5000)
        gateway.kill()
        worker = start('-concurrency', '1')
        logged(worker, 'retrying after')
        cluster.wait_ready([gateway.start()])
        wait_for('two dead letters', lambda: len(send(gateway, 'QUEUE.DLQ', 'jobs', 'GROUP', 'workers')) == 2)
        dead = send(gateway, 'QUEUE.DLQ', 'jobs', 'GROUP', 'workers')
        assert sorted((each['reason'][:14], each['deliveries']) for each in dead) == [('panic: the job', 2), ('time: invalid ', 2)], dead

        job = send(gateway, 'QUEUE.PUBLISH', 'jobs', '1s')
        logged(worker, f'{job} started')
        worker.child.terminate()
        assert worker.child.wait(PATIENCE) == 0
        assert f'{job} finished' in worker.text() and unfinished(gateway) == 0
        assert send(gateway, 'QUEUE.GROUPS', 'jobs', 'MEMBERS', 'workers') == []


def test_the_worker_extends_a_delivery_and_cancels_a_lost_one():
    with example('worker') as (_, gateway, start):
        send(gateway, 'QUEUE.CREATE', 'jobs', 'VISIBILITY', SHORT_MS, 'BACKOFF', 10)
        job, relay = send(gateway, 'QUEUE.PUBLISH', 'jobs', '1h'), Relay(gateway)
        worker = start('-concurrency', '1', through=relay)
        let_pass(relay, 'QUEUE.EXTEND', 5)
        assert 'failed' not in worker.text()

        # Removing the consumer makes its receipt stale.
        member, = send(gateway, 'QUEUE.GROUPS', 'jobs', 'MEMBERS', 'workers')
        send(gateway, 'QUEUE.LEAVE', 'jobs', 'GROUP', 'workers', 'CONSUMER', member['consumer'])
        logged(worker, f'(?s){job} failed: context canceled.*{job} started')
        worker.child.terminate()
        logged(worker, 'stopping')
        worker.child.terminate()
        assert worker.child.wait(PATIENCE) == -signal.SIGTERM


def test_the_worker_holds_no_other_message_during_a_last_delivery():
    with example('worker') as (_, gateway, start):
        send(gateway, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', LONG * 1000, 'MAXDELIVER', 2, 'BACKOFF', 0)
        send(gateway, 'QUEUE.PUBLISHBATCH', 'jobs', 3, *['1h'] * 3)
        for message in send(gateway, 'QUEUE.CONSUME', 'jobs', 'GROUP', 'workers', 'CONSUMER', 'rival', 'COUNT', 3, 'BLOCK', 20_000, 'SHARED'):
            send(gateway, 'QUEUE.NACK', 'jobs', 'GROUP', 'workers', message['receipt'])
        worker = start()
        logged(worker, 'started, delivery 2')
        wait_for('the others to be ready', lambda: ask(gateway, 'QUEUE.LAG', 'jobs', 'GROUP', 'workers')['ready'] == 2)
        assert worker.text().count('started') == 1


def test_holders_take_turns_although_the_leader_is_killed():
    with example('lock', members=3) as (cluster, gateway, start):
        cluster.settle_leaders()
        holder = start('-ttl', '1h', '-work', '1h')
        token = token_of(holder)
        waiter, cancelled = (start('-ttl', '1h', '-work', '0s') for _ in range(2))
        wait_for_waiters(gateway, 'report', 2)
        cancelled.child.terminate()
        assert cancelled.child.wait(PATIENCE) == 1
        wait_for_waiters(gateway, 'report', 1)

        leader_of_database_0(cluster).kill()
        page = int(wait_for('a page', lambda: send(gateway, 'GET', 'report:progress')))
        wait_for('the holder to continue', lambda: int(send(gateway, 'GET', 'report:progress')) > page + 1)
        assert waiter.text() == ''
        holder.child.terminate()
        assert waiter.child.wait(PATIENCE) == 0 and token_of(waiter) > token
        assert ask(gateway, 'LOCK.INFO', 'report')['holders'] == []


def test_the_lock_is_renewed_until_a_renewal_is_not_confirmed():
    with example('lock') as (_, gateway, start):
        relay = Relay(gateway)
        relay.hold('LOCK.RENEW').lose()
        holder = start('-ttl', f'{SHORT_MS}ms', '-work', '1h', through=relay)
        let_pass(relay, 'LOCK.RENEW', 5)
        assert [each['token'] for each in send(gateway, 'LOCK.INFO', 'report')['holders']] == [token_of(holder)]
        relay.hold('LOCK.RENEW')
        assert holder.child.wait(PATIENCE) == 1 and 'the lock was lost' in holder.text()


def test_a_former_holder_is_cancelled_or_fenced():
    with example('lock') as (_, gateway, start):
        # The first holder does not renew during the test, so only the fencing token can stop it.
        unaware = start('-ttl', '1h', '-work', '1h')
        token_of(unaware)
        send(gateway, 'LOCK.FORCE', 'report', 'REASON', 'test')
        holder = start('-ttl', f'{SHORT_MS}ms', '-work', '1h')
        assert unaware.child.wait(PATIENCE) == 1 and 'the lock was lost' in unaware.text()
        send(gateway, 'LOCK.FORCE', 'report', 'REASON', 'test')
        assert holder.child.wait(PATIENCE) == 1 and 'the lock was lost' in holder.text()
        assert 'not renewed: STALE' not in holder.text(), 'a refused renewal must not be retried'
