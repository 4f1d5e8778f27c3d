"""A site under uWSGI and workers in Python and Node.js go through deployments and leader kills.

Each job may be delivered once, and its visibility timeout is an hour. A message that a worker has taken without
beginning it therefore fails the test, unless it goes back at once and without counting.
"""
import collections
import contextlib
import http.client
import itertools
import os
import re
import signal
import tempfile
import threading

from harness import ROOT, Cluster, wait_for, wait_raised
from support import node_library
from support.programs import Process, leader_of_database_0, python
from support.python_client_help import LONG, PATIENCE, addresses, in_background, synaxis
from support.site import VISITORS, environment, prepare_visits, uwsgi
from traits import traits

TRAITS = traits(tier='full', long_timeout=True)

WORKERS = os.path.join(ROOT, 'tests', 'programs', 'deployed')
DEPLOYMENTS = 10  # Each replaces the site's processes and all workers, and every second one also kills the leader.
BACKLOG = 1500  # the jobs that keep the workers busy during one deployment


def browse(site, visitor, numbers, published, done):
    """Checks the site's answers and publishes jobs through it. A reload may refuse or drop a connection."""
    while not done.is_set():
        with contextlib.suppress(OSError, http.client.HTTPException):
            site.visit(visitor)
            response = site.get('publish', 'jobs', number := next(numbers))
            assert 'result' in response, response
            published.append(number)


def start_workers(stack, cluster, finish):
    commands = [python('asyncio', f'{WORKERS}/worker.py', api, 'jobs', finish) for api in ('threads', 'asyncio')]
    commands.append(['node', f'{WORKERS}/worker.mjs', node_library.build(), 'jobs', finish])
    return [stack.enter_context(Process(command, environment(*cluster.nodes))) for command in commands]


def test_ten_deployments_and_five_leader_kills():
    with contextlib.ExitStack() as stack:
        cluster, folder = stack.enter_context(Cluster(3)), stack.enter_context(tempfile.TemporaryDirectory())
        wait_raised(cluster)
        client = stack.enter_context(synaxis.connect(addresses(*cluster.nodes), timeout=100))
        queue, numbers, published, done = client.queue('jobs'), itertools.count(), [], threading.Event()
        queue.create(max_deliveries=1, visibility=LONG)
        stack.enter_context(prepare_visits(client))
        site = stack.enter_context(uwsgi(cluster.nodes, '--master', '--processes', '3', '--enable-threads'))
        stack.callback(done.set)
        visitors = [in_background(browse, site, visitor, numbers, published, done) for visitor in range(VISITORS // 2)]
        workers = []

        def runs():
            return collections.Counter(int(number) for worker in workers for number in re.findall(r'ran (\d+)\n', worker.text()))

        def add_backlog():
            batch = [next(numbers) for _ in range(BACKLOG)]
            queue.publish_batch(batch)
            published.extend(batch)

        def wait_for_published():
            expected = set(published)
            wait_for('every job to begin', lambda: expected <= runs().keys(), 60)

        def finish(generation, old):
            open(f'{folder}/{generation}', 'x').close()
            assert [worker.child.wait(PATIENCE) for worker in old] == [0, 0, 0]

        def start(generation):
            workers.extend(new := start_workers(stack, cluster, f'{folder}/{generation}'))
            wait_for('each worker to begin its long job', lambda: all(worker.jobs('ran') for worker in new), 60)
            return new

        current = start(0)
        for generation in range(DEPLOYMENTS):
            old, current = current, start(generation + 1)
            add_backlog()
            if generation % 2:
                (leader := leader_of_database_0(cluster)).kill()
                leader.start()
                cluster.wait_ready()
                add_backlog()
            site.reload()
            for worker in old:
                worker.child.send_signal(signal.SIGTERM)
            wait_for_published()  # The old workers' long jobs are still running.
            finish(generation, old)
        done.set()
        for visitor in visitors:
            visitor.result(PATIENCE)
        wait_for_published()
        for worker in current:
            worker.child.send_signal(signal.SIGTERM)
        finish(DEPLOYMENTS, current)
        assert queue.dead_letters() == [] and set(runs().values()) == {1}
        print(f'{len(runs())} jobs ran once each')
