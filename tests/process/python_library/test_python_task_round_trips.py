"""Concurrent calls of Python's tasks share round trips. A relay withholds the replies until all requests have arrived."""
import asyncio
import contextlib
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from harness import wait_for
from libraries.scenarios.relay import Relay
from python_library.test_python_tasks import application, running
from support.python_client_help import LONG, PATIENCE, in_background, raises, synaxis
from traits import traits

TRAITS = traits(tier='extended')
CALLS = 600


@contextlib.contextmanager
def relayed():
    """Yields an application and its relay. Neither a survey nor a withheld reply opens another connection."""
    with application() as (app, _), mock.patch('synaxis._cluster.FIRST_SURVEY_DELAY', LONG), \
            mock.patch('synaxis._pipeline.STALL_TIME', LONG):
        relay = Relay(app.node)
        app.connect(f'127.0.0.1:{relay.port}')
        yield app, relay


def in_one_round_trip(relay, command, count, calls):
    """Returns the results of the calls, in a new event loop. It must send `count` such commands before any reply."""
    async def gather():
        asyncio.get_running_loop().run_in_executor = None  # No call may use a thread.
        return await asyncio.gather(*calls)

    with relay.stalling(command):
        results = in_background(asyncio.run, gather())
        wait_for(f'{count} of {command}', lambda: results.done() or (relay.sent(command) and relay.longest_pipeline(command) == count), PATIENCE)
    return results.result(PATIENCE)


def test_concurrent_calls_share_round_trips():
    with relayed() as (app, relay):
        task = app.remote('a', delay=LONG)
        jobs = in_one_round_trip(relay, 'QUEUE.PUBLISH', CALLS, map(task.aenqueue, range(CALLS)))
        assert [job.id for job in jobs] == [f'tasks:0:{number}' for number in range(CALLS)]
        assert len(relay.sent('HELLO')) == len(relay.sent('QUEUE.CREATE')) == 1
        statuses = in_one_round_trip(relay, 'QUEUE.DESCRIBE', CALLS, (job.astatus() for job in jobs))
        assert [(status.id, status.state) for status in statuses] == [(job.id, 'delayed') for job in jobs]
        assert all(in_one_round_trip(relay, 'QUEUE.PROMOTE', CALLS, (job.apromote() for job in jobs)))
        assert all(in_one_round_trip(relay, 'QUEUE.CANCEL', CALLS, (job.acancel() for job in jobs)))
        pairs = in_one_round_trip(relay, 'QUEUE.PUBLISH', CALLS, (app.aenqueue_many([task.prepare()] * 2) for _ in range(CALLS // 2)))
        assert [job.id for pair in pairs for job in pair] == [f'tasks:0:{CALLS + number}' for number in range(CALLS)]


def test_concurrent_jobs_share_round_trips_for_their_progress():
    with relayed() as (app, relay):
        @app.task
        async def report():
            job = synaxis.current_job()
            await asyncio.gather(*(job.aprogress(7) for _ in range(CALLS)))
            return await asyncio.gather(*(job.alast_progress() for _ in range(CALLS)))

        job = report.enqueue()
        with contextlib.ExitStack() as worker, contextlib.ExitStack() as reading:
            with relay.stalling('QUEUE.EXTEND'):
                worker.enter_context(running(app))
                wait_for('all reports', lambda: relay.longest_pipeline('QUEUE.EXTEND') == CALLS, PATIENCE)
                reading.enter_context(relay.stalling('QUEUE.DESCRIBE'))
            wait_for('all reads', lambda: relay.longest_pipeline('QUEUE.DESCRIBE') == CALLS, PATIENCE)
            reading.close()
            assert job.result(PATIENCE) == [7] * CALLS


def test_tasks_serve_several_event_loops_and_a_fork():
    with relayed() as (app, relay), ThreadPoolExecutor(3) as pool:
        task, together = app.remote('a'), threading.Barrier(3)
        assert [asyncio.run(task.aenqueue()).id for _ in range(3)] == ['tasks:0:0', 'tasks:0:1', 'tasks:0:2']
        assert len(relay.sent('HELLO')) == 1
        if not (child := os.fork()):
            try:
                os._exit(asyncio.run(task.aenqueue()).id != 'tasks:0:3')
            finally:
                os._exit(2)
        assert os.waitpid(child, 0)[1] == 0 and len(relay.sent('HELLO')) == 2

        async def enqueue():
            together.wait(PATIENCE)
            jobs = await asyncio.gather(*map(task.aenqueue, range(20)))
            together.wait(PATIENCE)
            return jobs

        assert len({job.id for jobs in pool.map(asyncio.run, [enqueue() for _ in range(3)]) for job in jobs}) == 60
        app.connect(f'127.0.0.1:{relay.port}', user='nobody', password='wrong')
        with raises(synaxis.DeniedError):
            asyncio.run(task.aenqueue())


def test_a_lost_reply_stores_no_job_twice():
    with relayed() as (app, relay):
        held = relay.hold_reply('QUEUE.PUBLISH')
        jobs = in_background(asyncio.run, app.aenqueue_many([app.remote('a').prepare()] * 3))
        held.lose()
        assert [job.id for job in jobs.result(PATIENCE)] == ['tasks:0:0', 'tasks:0:1', 'tasks:0:2']
        assert app.queue().counts().ready == 3


def test_a_worker_prepares_its_queues_concurrently():
    with relayed() as (app, relay), contextlib.ExitStack() as worker:
        steps = {command: contextlib.ExitStack() for command in ('QUEUE.CREATE', 'QUEUE.DESCRIBE', 'QUEUE.INFO', 'QUEUE.CONSUME')}
        for command, stall in steps.items():
            stall.enter_context(relay.stalling(command))
        worker.enter_context(running(app, queues=[f'q{number}' for number in range(50)]))
        for command, stall in steps.items():
            with stall:
                wait_for(f'50 of {command}', lambda: len(relay.sent(command)) == 50, PATIENCE)


def test_a_worker_defines_its_further_schedules_concurrently():
    with relayed() as (app, relay), contextlib.ExitStack() as worker:
        for number in range(20):
            app.remote('a', every=LONG).schedule(f's{number}')
        first = relay.hold_reply('EVAL')
        worker.enter_context(running(app))
        first.wait()
        with relay.stalling('EVAL'):
            before = len(relay.sent('EVAL'))
            first.deliver()
            wait_for('the other definitions', lambda: sum('define' in sent for sent in relay.sent('EVAL')[before:]) == 19, PATIENCE)
        wait_for('the worker to start', lambda: relay.sent('QUEUE.CONSUME'), PATIENCE)
        assert len(app.queue().schedules()) == 20
