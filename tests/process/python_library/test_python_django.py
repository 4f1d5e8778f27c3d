"""The backend for django.tasks and the OpenTelemetry example, in a Python that has those packages."""
import json
import re
import shlex
import subprocess
from pathlib import Path
from typing import Any

from harness import ROOT
from python_library.test_python_tasks import application
from support.recent_python import recent_python
from support.task_workers import Project
from traits import traits

TRAITS = traits(tier='extended')

SETTINGS = '''
SECRET_KEY, USE_TZ, TIME_ZONE, INSTALLED_APPS = 'test', True, 'Europe/Berlin', ['shop']
DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'shop.db'}}
'''
MANAGE = '''
from django.core.management import execute_from_command_line
if __name__ == '__main__':
    execute_from_command_line()
'''
TASKS = '''
from asgiref.sync import sync_to_async
from django.db import connection
from django.dispatch import receiver
from django.tasks import default_task_backend, signals, task

class Declined(Exception):
    pass

@receiver([signals.task_enqueued, signals.task_started, signals.task_finished])
def note(sender, task_result, **_):
    with open('signals', 'a') as log:
        print(sender.__name__, task_result.id, task_result.status, file=log)

@task(takes_context=True, queue_name='mail')
def send_receipt(context, order):
    was_closed = connection.connection is None
    connection.ensure_connection()
    if context.attempt == 1:
        raise Declined
    return {'order': order, 'was_closed': was_closed, 'id': context.task_result.id}

@task
async def charge(order, *, amount):
    await sync_to_async(lambda: connection.ensure_connection())()
    if amount < 0:
        raise Declined('negative')
    default_task_backend.chain(send_receipt, order)
    return (order, amount)

@task
def clean_up():
    return {1}
'''
STORY = '''
import asyncio, contextlib, datetime, functools, json, subprocess, sys, unittest.mock, django
django.setup()
from django.db import connection, transaction
from django.tasks import default_task_backend as backend
from django.tasks.exceptions import TaskResultDoesNotExist, TaskResultMismatch
from django.tasks.signals import task_enqueued
from django.utils import timezone
from shop.tasks import Declined, charge, clean_up, send_receipt
raises = unittest.TestCase().assertRaises

with contextlib.suppress(Declined), transaction.atomic():
    transaction.on_commit(functools.partial(send_receipt.enqueue, 0))
    raise Declined
with transaction.atomic():
    transaction.on_commit(functools.partial(send_receipt.enqueue, 1))
    assert not backend.app.queue('mail').counts().ready
low, usual = charge.using(priority=-5).enqueue(2, amount=-1), charge.enqueue(3, amount=5)
high = asyncio.run(clean_up.using(priority=60).aenqueue())
tomorrow = timezone.now() + datetime.timedelta(days=1)
later = clean_up.using(run_after=tomorrow).enqueue()
with raises(TypeError):
    charge.enqueue(tomorrow, amount=1)
found = charge.get_result(low.id)
assert found == low and backend.get_result(later.id) == later
assert (found.status, found.args, found.kwargs, found.task.priority, found.attempts) == ('READY', [2], {'amount': -1}, -5, 0), found

subprocess.run([sys.executable, 'manage.py', 'synaxis_worker', '--until-empty'], check=True)
for result in low, usual, high, later:
    result.refresh()
assert (usual.status, usual.return_value, usual.attempts, usual.errors) == ('SUCCESSFUL', [3, 5], 1, []), usual
assert usual.enqueued_at and usual.started_at <= usual.finished_at
assert (low.status, low.attempts, low.errors[0].exception_class) == ('FAILED', 1, Declined), low
assert low.errors[0].traceback.endswith('Declined: negative\\n') and high.errors[0].exception_class is TypeError
assert later.status == 'READY' and backend.get_result(later.id).task.run_after == tomorrow
for id, order in ('mail:0:0', 1), ('mail:0:1', 3):
    receipt = asyncio.run(send_receipt.aget_result(id))
    assert (receipt.return_value, receipt.attempts) == ({'order': order, 'was_closed': True, 'id': id}, 2), receipt
    assert [error.exception_class for error in receipt.errors] == [Declined] and all(receipt.worker_ids), receipt
    assert receipt.enqueued_at <= receipt.started_at < receipt.last_attempted_at <= receipt.finished_at, receipt
events = [line.split() for line in open('signals')]
assert [id for _, id, status in events if status == 'RUNNING' and id.startswith('tasks')] == [high.id, low.id, usual.id]
for id, expected in (low.id, 'READY RUNNING FAILED'), ('mail:0:0', 'READY RUNNING RUNNING SUCCESSFUL'):
    assert [status for sender, other, status in events if (sender, other) == ('Backend', id)] == expected.split(), events
with raises(TaskResultMismatch):
    clean_up.get_result(usual.id)
assert backend.app.job(later.id).cancel()
later.refresh()
assert (later.status, later.errors[0].exception_class.__name__) == ('FAILED', 'JobError') and 'cancelled' in later.errors[0].traceback
assert clean_up.get_result(later.id).task.run_after == tomorrow
# Release 0.10.0 has left these records, of messages that kept no outcome.
old, client, call = [], backend.app.client, {'task': 'shop.tasks.charge', 'args': [4], 'kwargs': {'amount': 1}, 'using': {}}
record = {'task': call['task'], 'state': 'succeeded', 'attempts': 1, 'enqueued_at': 1, 'started_at': 2, 'finished_at': 3, 'django': call, 'result': 5}
for keys in {'': record}, {':cancel': 3, ':call': call}:
    client.queue('tasks').cancel(id := client.queue('tasks').publish(''))
    for suffix, value in keys.items():
        client.cache.set(id.replace('tasks', '{tasks}:task') + suffix, json.dumps(value))
    old.append(charge.get_result(id))
assert [(result.status, result.args) for result in old] == [('SUCCESSFUL', [4]), ('FAILED', [4])] and old[0].return_value == 5
for id in 'mail:0:2', 'other:0:0', 'nonsense':
    with raises(TaskResultDoesNotExist):
        backend.get_result(id)
async def at_once(count):
    def query(**_):
        connection.ensure_connection()  # Django refuses this on an event loop.
    task_enqueued.connect(query)
    results = await asyncio.gather(*(charge.aenqueue(order, amount=1) for order in range(count)))
    results += await backend.aenqueue_many(charge.prepare(count, amount=1) for _ in [0] if not query())
    return await asyncio.gather(*(charge.aget_result(result.id) for result in results))
with unittest.mock.patch.object(backend.app.client._cluster, 'closed', True):  # The calls must not need the threads' connections.
    assert [result.args for result in asyncio.run(at_once(50))] == [[order] for order in range(51)]
backend.app.remote('other', every=60).schedule('other')
assert {name: its['tz'] for (_, name), its in backend.app._schedules.items()} == {'shop.tasks.clean_up': 'Europe/Berlin', 'other': 'UTC'}
'''
MODELS = '''
from django.db import models

class Order(models.Model):
    email = models.TextField()
    state = models.TextField(default='new')
'''
WEB = '''
ROOT_URLCONF, ALLOWED_HOSTS, EMAIL_BACKEND = 'urls', ['*'], 'django.core.mail.backends.console.EmailBackend'
'''
SHOPPING = '''
import subprocess, sys, unittest, django
django.setup()
import redis, synaxis
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
from django.core.management import call_command
from django.tasks import default_task_backend as backend, signals
from django.test import Client
from shop import tasks
from shop.models import Order

announced = []
signals.task_enqueued.connect(lambda task_result, **_: announced.append(task_result.task.name), weak=False)
call_command('migrate', run_syncdb=True, verbosity=0)
for email in 'ann@example.com', 'bob@example.com':
    Order.objects.create(email=email)
report, index, export = tasks.charge_all(), tasks.reindex_soon(), tasks.export.enqueue()
assert tasks.reindex_soon().id == index.id and backend.app.job(index.id).promote()
Client().post('/buy', {'email': 'eve@example.com'})
assert announced == ['charge', 'charge', 'report', 'reindex', 'export', 'reindex', 'charge'], announced
out = subprocess.check_output([sys.executable, 'manage.py', 'synaxis_worker', '--until-empty'], text=True)
assert out.count('Your order is paid.') == 3, out
report.refresh(), index.refresh()
assert (report.return_value, index.return_value) == ('0 of 2 charges have failed', 3)
assert backend.app.job(export.id).status().progress == 3

cache.set('price', 7), (session := SessionStore()).update({'cart': [1]}), session.save()
assert cache.incr('price') == 8 and cache.clear() and cache.get('price') is None
assert SessionStore(session.session_key)['cart'] == [1]
for command in ['FLUSHDB'], ['SET', 'other', 1]:
    with unittest.TestCase().assertRaises(synaxis.DeniedError):
        backend.app.client.command(*command)
'''
TROUBLE_SETTINGS = '''
import uuid
INSTALLED_APPS += ['synaxis.django']
FORCE_SCRIPT_NAME = '/shop/'
LOGGING = {'version': 1, 'handlers': {'all': {'class': 'logging.StreamHandler'}}, 'root': {'handlers': ['all']}}
TASKS = {'default': {'BACKEND': 'synaxis.django.Backend', 'OPTIONS': {
    'backoff': 0, 'tasks': {'shop.tasks.hangs': {'time_limit': 0.2}, 'shop.tasks.crashes': {'retries': 1}},
    'encode': lambda value: {'$uuid': value.hex}, 'decode': lambda it: uuid.UUID(it['$uuid']) if '$uuid' in it else it}}}
'''
TROUBLE = '''
import os, threading
from django.core.cache import caches
from django.dispatch import receiver
from django.tasks import signals, task
from django.urls import get_script_prefix
from django.utils import timezone, translation

@receiver(signals.task_finished)
def note(task_result, **_):
    with open('finished', 'a') as log:
        print(task_result.task.name, task_result.status, *[error.exception_class.__name__ for error in task_result.errors], file=log)

@task
def visit(value):
    cache = caches['default']
    cache.jobs = getattr(cache, 'jobs', 0) + 1
    found = [translation.get_language(), timezone.get_current_timezone_name(), get_script_prefix(), cache.jobs, value]
    translation.activate('de'), timezone.activate('Asia/Tokyo')
    return found

@task
def hangs():
    threading.Event().wait()

@task(takes_context=True)
def crashes(context):
    if context.attempt == 1:
        os._exit(9)
    raise KeyError('second')

@task
def rounds():
    return {7: 2}
'''
TROUBLE_STORY = '''
import functools, subprocess, sys, unittest, uuid, django
django.setup()
from django.tasks import default_task_backend as backend, task
from django.tasks.exceptions import InvalidTask
from shop.tasks import crashes, hangs, rounds, visit
work = functools.partial(subprocess.run, [sys.executable, 'manage.py', 'synaxis_worker', '--until-empty'],
                         stderr=subprocess.PIPE, text=True, check=True)

values = [1, uuid.uuid4(), 3]
ids = [backend.app.remote('visit').enqueue(1).id, *(visit.enqueue(value).id for value in values[1:])]
rounds.enqueue()
assert 'shop.tasks.rounds has failed for good' in work().stderr
for number, (id, value) in enumerate(zip(ids, values), 1):
    result = visit.get_result(id)
    assert (result.args, result.return_value) == ([value], ['en-us', 'Europe/Berlin', '/shop/', number, value]), result
hung = hangs.enqueue()
work()
crashed = crashes.enqueue()
work()
hung.refresh(), crashed.refresh()
assert [error.exception_class for error in hung.errors + crashed.errors] == [TimeoutError, Exception, KeyError]
assert open('finished').read().splitlines() == ['visit SUCCESSFUL'] * 3 + [
    'rounds FAILED TypeError', 'hangs FAILED TimeoutError', 'crashes FAILED Exception KeyError'], open('finished').read()
with unittest.TestCase().assertRaisesRegex(InvalidTask, 'two functions'):
    task(functools.wraps(visit.func)(lambda value: None))
'''
CHECKS = '''
import django
django.setup()
from django.core.checks import run_checks
from django.tasks import task
from django.test import override_settings

def problems(params):
    with override_settings(TASKS={'default': {'BACKEND': 'synaxis.django.Backend', 'QUEUES': [], **params}}):
        return [f'{message.id} {message.msg}' for message in run_checks()]

assert problems({}) == []
single = lambda name='clean_up', **options: {'OPTIONS': {'tasks': {f'shop.tasks.{name}': options}}}
assert problems(single(delay=5, unique='all', nx=True)) == problems(single(cron='0 3 * * *', tz='UTC')) == []
assert problems(single(backoff=5)) == problems({'OPTIONS': {'backoff': 5}}) == []  # A call may supply the retries.
for rule in '@Daily', '*/15 1,3-5 2/3 JAN-mar fri-sun':
    assert problems(single(cron=rule)) == [], rule
for params, word in [
        ({'OPTION': {}}, 'OPTION'), ({'QUEUES': 'mail'}, 'lists'), ({'QUEUES': ['']}, 'queue'),
        *(({'OPTIONS': {name: value}}, word) for name, value, word in [
            ('retrys', 5, 'retrys'), ('priority', 2, 'no effect'), ('imports', ['absent'], 'absent'),
            ('nodes', 'localhost:port', 'port'), ('timeout', 'long', 'timeout'), ('encode', str, 'decode')]),
        (single(retrys=5), 'retrys'), (single(retries='5'), 'retries'), (single(queue='mail'), 'queue_name'),
        (single(priority=1), 'no effect'), (single(tz='UTC'), 'no effect'), (single(nx=True), 'no effect'),
        (single(cron='0 3 * * *', tz='Berlin'), 'Berlin'), (single('charge', every=60), 'order'),
        *((single(cron=rule), 'cron') for rule in ('0 3 * *', '60 3 * * *', '0 3 * * mo', '0 5-3 * * *', '*/0 * * * *', '@often')),
        (single('absent', retries=1), 'not an imported task')]:
    found = problems(params)
    assert len(found) == 1 and found[0].startswith('synaxis.E001') and word in found[0], (params, found)

@task(priority=-1)
def idle():
    pass
assert problems({})[0].startswith('synaxis.W001 __main__.idle')
'''
WITHOUT_SERVER = '''
import unittest, django
django.setup()
from django.tasks import default_task_backend as backend
from django.test import override_settings
from synaxis.testing import captured, run_task
from shop.tasks import clean_up
raises = unittest.TestCase().assertRaisesRegex

with captured(backend), raises(TypeError, 'captured by a test'):
    clean_up.enqueue().refresh()
with override_settings(TASKS={'default': {'BACKEND': 'django.tasks.backends.immediate.ImmediateBackend'}}):
    for use in clean_up.chain, clean_up.prepare, lambda: run_task(clean_up), captured(backend).__enter__:
        with raises(TypeError, 'keep that one.*captured'):
            use()
'''
TRACED = '''
import json, synaxis
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider, export
from tasks_tracing import trace_tasks

provider = TracerProvider()
exporter = export.ConsoleSpanExporter(out=open('spans', 'a'), formatter=lambda span: span.to_json(indent=None) + '\\n')
provider.add_span_processor(export.BatchSpanProcessor(exporter))
trace.set_tracer_provider(provider)
app = synaxis.Tasks(retries=0)
trace_tasks(app)

@app.task
async def charge():
    with trace.get_tracer('shop').start_as_current_span('bank'):
        ship.chain()

@app.task
def ship():
    raise OSError(f'no lorry for {baggage.get_baggage("tenant")}')
'''


def manual() -> list[str]:
    """Returns the examples of the page, in order."""
    return re.findall(r'test_python_django runs it -->\n```\w+\n(.*?)```', Path(ROOT, 'docs/django.md').read_text(), re.S)


def shop(app: Any, settings: str, tasks: str, **files: str) -> Project:
    files = {'settings': SETTINGS + settings, 'manage': MANAGE, 'shop/__init__': '', 'shop/tasks': tasks, **files}
    return Project([app.node], recent_python('django.tasks', 'redis'), {f'{name}.py': text for name, text in files.items()},
                   DJANGO_SETTINGS_MODULE='settings')


def test_the_manuals_shop_works_for_its_user_and_is_tested_without_a_server() -> None:
    settings, tasks, views, more_tasks, caches, add_user, tests = manual()
    urls = 'from django.urls import path\nfrom shop.views import buy\nurlpatterns = [path("buy", buy)]\n'
    with application() as (app, _):
        project = shop(app, WEB + settings + caches.replace('6379', str(app.node.resp)), tasks + more_tasks, urls=urls,
                       **{'shop/models': MODELS, 'shop/views': views, 'shop/tests': tests})
        subprocess.run([app.node.program, *shlex.split(add_user)[1:]], input=b'secret', env=project.env, check=True)
        project.env.update(SYNAXIS_USER='shop', SYNAXIS_PASSWORD='secret')
        project.run('-c', SHOPPING)
        del project.env['SYNAXIS_NODES']
        assert 'Ran 3 tests' in project.run('manage.py', 'test')


def test_jobs_start_clean_and_every_final_failure_is_announced() -> None:
    with application() as (app, _):
        shop(app, TROUBLE_SETTINGS, TROUBLE).run('-c', TROUBLE_STORY)


def test_the_check_refuses_options_that_would_not_work() -> None:
    with application() as (app, _):
        project = shop(app, manual()[0], TASKS)
        project.run('-c', CHECKS)
        (project.folder / 'settings.py').write_text(SETTINGS + manual()[0].replace('"retries"', '"retrys"'))
        assert 'synaxis.E001' in project.run('manage.py', 'check', code=1)


def test_mistakes_in_tests_get_errors_that_name_the_remedy() -> None:
    with application() as (app, _):
        shop(app, manual()[0], TASKS).run('-c', WITHOUT_SERVER)


def test_django_keeps_its_contract():
    with application() as (app, _):
        shop(app, manual()[0], TASKS).run('-c', STORY)


def test_a_trace_spans_the_producer_the_worker_and_a_chain():
    python = recent_python('opentelemetry.sdk')
    with application() as (app, _):
        project = Project([app.node], python, {'shop.py': TRACED})
        project.run('-c', 'import asyncio, shop; shop.context.attach(shop.baggage.set_baggage("tenant", "ann")); asyncio.run(shop.charge.aenqueue())')
        project.run('-m', 'synaxis', 'worker', 'shop', '--until-empty')
        spans = {span['name']: span for span in map(json.loads, (project.folder / 'spans').read_text().splitlines())}
    path = [spans[name] for name in ('send shop.charge', 'process shop.charge', 'bank', 'send shop.ship', 'process shop.ship')]
    assert [span['parent_id'] for span in path] == [None, *(span['context']['span_id'] for span in path[:-1])]
    assert len({span['context']['trace_id'] for span in path}) == 1
    assert path[-1]['status'] == {'status_code': 'ERROR', 'description': 'OSError: no lorry for ann'}
