"""Chains of three tasks run while their workers and the leaders are killed."""
import collections
import contextlib
import itertools
import os
import random
import signal
import sys

from harness import Cluster, wait_for, wait_raised
from support.python_client_help import PATIENCE, addresses, ask, synaxis
from support.task_workers import Project
from traits import traits

TRAITS = traits(tier='extended')

QUEUES = ('tasks', 'second', 'third')
WORKER = ('-m', 'synaxis', 'worker', 'chains:app', '--concurrency', '16', '--visibility', '2', '--log-level', 'error')
CHAINS = '''
import os, time, synaxis
app = synaxis.Tasks(retries=1000, backoff=0)

def step(number, following):
    while number >= int(os.readlink('gate')):  # The test lets the chains through in portions, and kills during each.
        time.sleep(0.02)
    if following:
        following.chain(number)
    if number % 50 == 0 and synaxis.current_job().attempt == 1:
        raise OSError('this attempt must chain nothing')
    return [number, os.getpid()]

third = app.task(lambda number: step(number, None), name='third', queue='third')
second = app.task(lambda number: step(number, third), name='second', queue='second')
first = app.task(lambda number: step(number, second), name='first')
'''


def leader_of_keys(cluster):
    name = ask(cluster.nodes[0], 'CACHE.STATE', 'any')['home']
    return next((node for node in cluster.nodes if node.name == name), None)


def check_chains(count, rounds):
    with Cluster(3) as cluster, contextlib.closing(synaxis.Tasks(addresses(*cluster.nodes))) as app, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        project, client = Project(cluster.nodes, sys.executable, {'chains.py': CHAINS}), app.client

        def open_gate(number):
            os.symlink(str(number), project.folder / 'next')
            os.replace(project.folder / 'next', project.folder / 'gate')

        def finished_from(number):
            """Returns a recently finished first step of at least this number, which is also its offset."""
            ids = [ended.id for ended in itertools.islice(app.queue().scan('ended'), 100)]
            return next((app.job(id) for id in ids if int(id.rpartition(':')[2]) >= number), None)

        for name in QUEUES:
            app.queue(name).alter(backoff=0.001)
        for start in range(0, count, 1000):
            app.queue().publish_batch(json=[{'args': [number]} for number in range(start, min(start + 1000, count))], headers={'task': 'first'})
        open_gate(0)
        workers = [stack.enter_context(project.started(*WORKER)) for _ in range(2)]
        for round in range(rounds):
            portion = count // (rounds + 1)
            open_gate((round + 1) * portion)
            busy_at = round * portion + random.randrange(portion // 2)
            _, pid = wait_for('progress', lambda: finished_from(busy_at), 4 * PATIENCE).result()
            if round % 3 == 0:
                with contextlib.suppress(ProcessLookupError):
                    if os.getpgid(pid) in (worker.pid for worker in workers):
                        os.kill(pid, signal.SIGKILL)
            elif round % 3 == 1:
                leader = wait_for('a leader', lambda: leader_of_keys(cluster), PATIENCE)
                leader.kill()
                client.command('SET', 'elected', 1, idempotent=True)
                leader.start()
                cluster.wait_ready()
            else:
                os.killpg(workers.pop(0).pid, signal.SIGKILL)
                workers.append(stack.enter_context(project.started(*WORKER)))
        open_gate(count)

        def is_drained(name):
            counts = app.queue(name).counts(group='tasks')
            assert not counts.dead, app.queue(name).dead_letters(group='tasks')
            return not (counts.ready or counts.delayed or counts.in_flight or counts.waiting)

        wait_for('the end of the chains', lambda: all(map(is_drained, QUEUES)), 10 * PATIENCE)
        attempts = collections.Counter()
        for name in QUEUES:
            assert app.queue(name).state(f'{name}:0:{count}', group='tasks').state == 'unknown', 'a step was enqueued twice'
            statuses = [app.job(f'{name}:0:{offset}').status() for offset in range(count)]
            assert {status.state for status in statuses} == {'succeeded'}
            assert sorted(status.result[0] for status in statuses) == [*range(count)]
            attempts.update(status.attempts for status in statuses if status.result[0] % 50)
        print('jobs by their number of attempts:', dict(attempts))
        return max(attempts)


def test_chains_survive_kills():
    check_chains(400, 3)


@traits(tier='full')
def test_10000_chains_survive_kills():
    assert check_chains(10_000, 18) > 1, 'no kill has interrupted a job'
