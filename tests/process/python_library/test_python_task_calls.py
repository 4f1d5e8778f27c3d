"""The names and values of Python's tasks, their unique jobs and batches, and their tests without a server."""
import asyncio
import collections
import enum
import functools
import hashlib
import os
import subprocess
import sys
import tempfile
import threading
import uuid
from pathlib import Path
from unittest import mock

from harness import BINARY, wait_for
from python_library.test_python_tasks import application, drain, running
from support.python_client_help import LONG, PACKAGE, PATIENCE, addresses, in_background, raises, synaxis
from traits import traits

HOOKS = {'encode': lambda value: {'$uuid': value.hex}, 'decode': lambda found: uuid.UUID(found['$uuid']) if '$uuid' in found else found}
ID = uuid.UUID(int=7)


def defined_in(module):
    exec('def cleanup(): return __name__', scope := {'__name__': module})
    return scope['cleanup']


def test_two_tasks_cannot_share_a_name():
    def hidden(function):
        return lambda: function()

    def wrapped(function):
        return functools.wraps(function)(hidden(function))

    for first, second in ((hidden(list), hidden(dict)), (lambda: 1, lambda: 2), (wrapped(defined_in), wrapped(defined_in)),
                          (threading.Event().set, threading.Event().set)):
        (app := synaxis.Tasks()).task(first)
        with raises(ValueError, 'already'):
            app.task(second)
    app.remote('a', every=1).schedule('daily')
    for kind, words, mistake in ((ValueError, 'another schedule', lambda: app.remote('b', every=1).schedule('daily')),
                                 (TypeError, 'name=', lambda: app.task(functools.partial(len, ''))),
                                 (ValueError, '1024 bytes', lambda: app.task(queue='é' * 513)),
                                 (ValueError, 'control characters', lambda: app.task(queue='a b\n')),
                                 (ValueError, 'control characters', lambda: app.remote('a', queue='a\0b')),
                                 (ValueError, 'too long', lambda: app.remote('a', queue='q' * 507, every=1).schedule('a')),
                                 (TypeError, 'not empty', lambda: app.work(['mail', '']))):
        with raises(kind, words):
            mistake()


@traits(tier='extended')
def test_a_script_names_its_tasks_as_a_worker_imports_them():
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, 'shop').mkdir()
        Path(folder, 'shop/__init__.py').write_text('import synaxis\napp = synaxis.Tasks()\n')
        Path(folder, 'shop/mail.py').write_text('from shop import app\n@app.task\ndef send(): pass\nprint(send.name)\nimport shop.mail\n')
        for arguments in ['shop/mail.py'], ['-m', 'shop.mail']:
            names = subprocess.check_output([sys.executable, *arguments], cwd=folder, text=True,
                                            env={**os.environ, 'PYTHONPATH': f'{PACKAGE}:{folder}'})
            assert names.split() == ['shop.mail.send'] * 2


def test_a_bare_name_finds_only_the_one_task_that_has_it():
    with application(retries=0) as (app, _):
        app.task(defined_in('photos'))
        bare, other = app.remote('cleanup').enqueue(), app.remote('billing.cleanup').enqueue()
        drain(app)
        assert bare.result(PATIENCE) == 'photos' and 'no task named' in other.status().error.message
        app.task(defined_in('billing'))
        ambiguous = app.remote('cleanup').enqueue()
        with running(app):
            assert other.result(PATIENCE) == 'billing'
            assert 'photos.cleanup or billing.cleanup' in wait_for('the reason', lambda: ambiguous.status().error).message
        assert ambiguous.status().attempts == 0


def test_a_task_continues_the_schedule_of_its_bare_name():
    with application() as (app, client):
        app.queue().schedule('cleanup', '{"args":[]}', every=LONG, headers={'task': 'cleanup'}).stop()
        for module, names in ('photos', ['cleanup']), ('billing', ['billing.cleanup', 'cleanup']), ('photos', ['billing.cleanup', 'cleanup']):
            service = synaxis.Tasks(addresses(app.node))
            task = service.task(defined_in(module), every=LONG)
            with running(service):
                assert task.enqueue().result(PATIENCE) == module
            service.close()
            assert sorted(schedule.name for schedule in app.queue().schedules()) == names


def test_a_value_arrives_equal_or_is_refused():
    class Strict(str):
        def __eq__(self, other):
            return self is other

    echo = synaxis.Tasks().task(lambda value: value)
    (circle := []).append(circle)
    for value, words in (({'a': [0, {7: 2}]}, r"the key 7.* at \['a'\]\[1\]"), ([(1,)], r'tuple at \[0\]'), ({1}, 'set'), (ID, 'UUID'),
                         (Strict('a'), 'Strict'), ([float('inf')], 'float inf'), (circle, 'circular')):
        with raises(TypeError, f'argument 1 .*{words}'):
            echo.prepare(value)
    equal = [collections.OrderedDict(a=1), enum.IntEnum('Size', 'S').S, 2**70, 0.1, None, True]
    assert synaxis.testing.run_task(echo, equal).result == equal


def test_hooks_carry_other_values_in_tasks_and_plain_queues():
    with application(**HOOKS) as (app, client):
        @app.task
        def echo(first, second):
            synaxis.current_job().progress(first)
            return [first, second, type(first).__name__]

        app.connect(addresses(app.node))
        job = echo.enqueue(ID, second={'id': ID})
        drain(app)
        assert job.result(PATIENCE) == [ID, {'id': ID}, 'UUID'] and job.status().progress == ID
        for mistake in (lambda: client.queue('plain').publish(json={7: 2}), lambda: client.queue('plain').publish_batch(json=[1, (2,)]),
                        lambda: echo.enqueue({1}, 2)):
            with raises(TypeError, 'is not JSON'):
                mistake()
        with synaxis.connect(addresses(app.node), **HOOKS) as other:
            worker = in_background(other.queue('plain').work, lambda message: [message.json(), message.json().int], stop=(stop := threading.Event()))
            assert other.queue('plain').call(json=ID) == [ID, 7]
            stop.set()
            worker.result(PATIENCE)


def test_a_unique_job_waits_only_once():
    with application() as (app, client):
        reindex, other = (app.task(len, name=name, unique='7', delay=LONG) for name in ('reindex', 'other'))
        job = reindex.enqueue('a')
        assert reindex.enqueue('b').id == app.enqueue_many([reindex.prepare('c')])[0].id == job.id != other.enqueue('').id
        with raises(synaxis.RefusedError, 'DUPLICATE'):
            client.queue('tasks').publish('', unique=hashlib.sha256(b'reindex\0' b'7').hexdigest(), nx=True)
        lead = app.task(lambda: reindex.chain('d'), name='lead').enqueue()
        drain(app)
        assert lead.status().state == 'succeeded' and app.queue().counts().delayed == 2 and job.promote()
        drain(app)
        assert job.result(PATIENCE) == 1 and reindex.enqueue('e').id != job.id


@traits(tier='extended')
def test_many_jobs_take_few_round_trips_that_are_safe_to_repeat():
    with application() as (app, _):
        real, rounds, last = synaxis._task_batch.request, [], app.remote('last', queue='last').prepare()

        async def twice(*arguments):
            rounds.append(await real(*arguments))
            return await real(*arguments)

        with mock.patch('synaxis._task_batch.request', twice):
            jobs = app.enqueue_many(app.remote('a', queue=f'q{number % 2}').prepare(number) for number in range(2600))
            assert len(rounds) == 2 and jobs.last is None and [job.id for job in jobs[-2:]] == ['q0:0:1299', 'q1:0:1299']
            assert app.enqueue_many([app.remote('a', queue='q0').prepare()], then=last).last.id == 'last:0:0'
        assert app.queue('q0').counts().ready == 1301 and app.enqueue_many([]) == []


def test_the_last_step_of_a_batch_learns_of_failures():
    with application(retries=0) as (app, _):
        invert = app.task(lambda number: 1 / number, name='invert', queue='items', result_ttl=0)
        report = app.task(lambda: [*synaxis.current_job().batch], name='report')
        jobs = asyncio.run(app.aenqueue_many([invert.prepare(number % 5) for number in range(10)], then=report.prepare()))
        empty = app.enqueue_many([], then=report.prepare())
        assert len(jobs) == 10 and jobs.last.status().state == 'delayed'
        drain(app)
        assert (jobs.last.result(PATIENCE), empty.last.result(PATIENCE)) == ([10, 2], [0, 0])
        for calls, then in ([invert.options(unique='a').prepare(1)], report.prepare()), ([], report.options(delay=1).prepare()), ([invert], None):
            with raises(TypeError):
                app.enqueue_many(calls, then)


def test_a_batch_is_stored_whole_or_not_at_all():
    with application() as (app, client):
        client.command('ACL SETUSER', 'shop', 'on', '>secret', '+@all', '~tasks*')
        app.connect(addresses(app.node), user='shop', password='secret')
        calls = [app.remote('a', queue=queue).prepare() for queue in ('tasks', 'forbidden')]
        for many in [], [calls[0]] * 2500, [app.remote('a').prepare('x' * 8000)] * 500:
            with raises(synaxis.Error, 'NOPERM'):
                app.enqueue_many([*many, *calls], then=calls[0])
            assert app.job('tasks:0:0').status().state == 'unknown'
        with raises(ValueError, 'at most 50000'):
            app.enqueue_many([calls[0]] * 50_001, then=calls[0])


def test_tasks_and_their_callers_are_tested_without_a_server():
    app, run_task, tenants = synaxis.Tasks(**HOOKS), synaxis.testing.run_task, []

    @app.around_enqueue
    def send(call):
        call.headers['tenant'] = 'ann'
        yield

    @app.around_run
    def receive(job):
        tenants.append(job.headers.get('tenant'))
        yield

    @app.task
    async def report(id):
        return [id, threading.get_ident(), synaxis.current_job().batch and synaxis.current_job().batch.failed]

    @app.task
    def export(rows):
        job = synaxis.current_job()
        for row in range(job.last_progress() or 0, rows):
            job.progress(row + 1)
            if job.stopping:
                raise synaxis.Postpone(0)
        report.chain(id=ID)

    run = run_task(export, 2)
    assert run.progress == [1, 2] and [(call.task, call.args, call.kwargs) for call in run.chained] == [(report.name, (), {'id': ID})]
    assert run_task(run.chained[0], batch=synaxis.Batch(3, 1)).result == [ID, threading.get_ident(), 1] and tenants == ['ann'] * 2
    with synaxis.testing.captured(app) as calls:
        job = export.options(unique='all', delay=30).enqueue(3)
        app.enqueue_many([export.prepare(1)], then=report.prepare(2))
    assert [call.args for call in calls] == [(3,), (1,), (2,)] and "unique='all', delay=30" in repr(calls[0])
    for ask in job.status, job.result, job.cancel, app.job(job.id).wait:
        with raises(TypeError, 'captured by a test'):
            ask()
    with synaxis.testing.captured(app) as steps:
        count = app.task(lambda: [*synaxis.current_job().batch], name='count')
        for size in 0, 2:
            app.enqueue_many([export.prepare(1)] * size, then=count.prepare())
    assert [run_task(steps[0]).result, run_task(steps[3]).result] == [[0, 0], [2, 0]]
    assert run_task(steps[3], batch=synaxis.Batch(2, 1)).result == [2, 1]
    with raises(synaxis.Postpone):
        run_task(calls[0], stopping=True, progress=(progress := []))
    assert progress == [1] and run_task(calls[0], progress=progress).progress == [1, 2, 3]
    with raises(TypeError, 'the result .* is not JSON'):
        run_task(app.task(lambda: (1, 2)))


def test_the_test_server_ignores_the_login_of_the_shell():
    shell = {'SYNAXIS_USER': 'shop', 'SYNAXIS_PASSWORD': 'secret', 'SYNAXIS_TLS_CA': 'absent.pem', 'SYNAXIS_TLS_SERVER_NAME': 'real'}
    with mock.patch.dict(os.environ, shell), synaxis.testing.Server(BINARY) as server:
        (app := synaxis.Tasks()).connect(server.url)
        assert app.remote('receipt').enqueue().status().state == 'ready'
        app.close()
