"""What a job of synaxis.Tasks starts with, how it resumes, and who learns of its failure."""
import asyncio
import contextvars
import logging
import threading
import unittest

from harness import wait_for
from python_library.test_python_tasks import application, drain, running
from support.python_client_help import PATIENCE, in_background, synaxis


def test_every_final_failure_reaches_the_hooks_once_and_before_the_dead_letter():
    with application(retries=1) as (app, client):
        seen, awaited, release = {}, [], threading.Event()
        app.on_failure(lambda job, error: 1 / 0)

        @app.on_failure
        def note(job, error):
            seen.setdefault(job.id, []).append((job.task, job.args, type(error), app.job(job.id).status().state))

        @app.on_failure
        async def note_later(job, error):
            await asyncio.sleep(0.01)
            awaited.append(synaxis.current_job().id)

        fail = app.task(lambda key: {}[key], name='fail')
        hang = app.task(lambda _: release.wait(PATIENCE), name='hang', time_limit=0.05, retries=0)
        crashed = fail.enqueue('crashed')
        app.queue().alter(backoff=0.001)
        for _ in range(5):
            wait_for('a delivery', lambda: client.command('QUEUE.CONSUME', 'tasks', 'GROUP', 'tasks', 'CONSUMER', 'crashing',
                                                          'VISIBILITY', 10, 'SHARED'))
        raised, hung, unknown = fail.enqueue('raised'), hang.enqueue('hung'), app.remote('unknown').enqueue()
        garbled = app.job(client.queue('tasks').publish('{"args":7}', headers={'task': 'fail'}))
        with running(app):
            assert {job.wait(PATIENCE).state for job in (crashed, raised, hung, garbled)} == {'failed'}
            release.set()
        assert seen == {crashed.id: [('fail', ['crashed'], synaxis.DeadLetter, 'running')],
                        raised.id: [('fail', ['raised'], KeyError, 'running')],
                        hung.id: [('hang', ['hung'], TimeoutError, 'running')],
                        garbled.id: [('fail', [], synaxis.DeadLetter, 'running')]}, seen
        assert sorted(awaited) == sorted(seen) and unknown.status().attempts == 0


def test_each_job_starts_with_a_clean_context():
    with application() as (app, _):
        tenant = contextvars.ContextVar('tenant', default=None)

        @app.task
        def plain():
            return [tenant.get(), tenant.set('ann')][0]

        @app.task
        async def awaited():
            return plain()

        jobs = [task.enqueue() for task in (plain, plain, awaited, awaited, plain)]
        drain(app)
        assert [job.result(PATIENCE) for job in jobs] == [None] * 5


def test_a_long_job_sees_its_worker_stop_and_resumes():
    with application(retries=0) as (app, _):
        stop = threading.Event()

        @app.task
        def export():
            job = synaxis.current_job()
            assert not job.stopping and job.batch is None
            if done := job.last_progress():
                return [done, job.attempt]
            job.progress({'rows': 7})
            stop.set()
            wait_for('the flag', lambda: job.stopping)
            raise synaxis.Postpone(0)

        job = export.enqueue()
        in_background(app.work, stop=stop).result(PATIENCE)
        with running(app):
            assert job.result(PATIENCE) == [{'rows': 7}, 1]


def test_a_failure_is_logged_with_its_task_and_cannot_forge_a_line():
    with application(retries=1) as (app, _):
        @app.task(name='greet')
        def greet(name):
            raise ValueError(name) from OSError(name)

        greet.enqueue('ann\n\nFORGED\r\x1b[2J\u2028')
        with unittest.TestCase().assertLogs('synaxis.tasks', 'WARNING') as logs:
            drain(app)
        for record, words in zip(logs.records, ('and is retried', 'for good'), strict=True):
            lines = logging.Formatter().format(record).split('\n')
            assert 'of greet' in lines[0] and words in lines[0] and lines[0].endswith(r'ann\n\nFORGED\r\x1b[2J\u2028')
            assert all(line.isprintable() and not line.startswith('FORGED') for line in lines), lines
            assert lines[1] == 'OSError: ann' and isinstance(record.exc_info[1], ValueError)
