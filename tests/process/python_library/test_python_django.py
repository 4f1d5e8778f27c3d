"""The backend for django.tasks and the OpenTelemetry example, in a Python that has those packages."""
import json
import re
from pathlib import Path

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
import asyncio, contextlib, datetime, functools, json, subprocess, sys, unittest, django
django.setup()
from django.db import transaction
from django.tasks import default_task_backend as backend
from django.tasks.exceptions import TaskResultDoesNotExist, TaskResultMismatch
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
assert (found.status, found.args, found.kwargs, found.task.priority, found.attempts) == ('READY', [2], {'amount': -1}, -5, 0), found

subprocess.run([sys.executable, 'manage.py', 'synaxis_worker', '--until-empty'], check=True)
for result in low, usual, high, later:
    result.refresh()
assert (usual.status, usual.return_value, usual.attempts, usual.errors) == ('SUCCESSFUL', [3, 5], 1, []), usual
assert usual.enqueued_at and usual.started_at <= usual.finished_at
assert (low.status, low.attempts, low.errors[0].exception_class) == ('FAILED', 1, Declined), low
assert 'negative' in low.errors[0].traceback and high.errors[0].exception_class is TypeError
assert later.status == 'READY' and backend.get_result(later.id).task.run_after == tomorrow
for id, order in ('mail:0:0', 1), ('mail:0:1', 3):
    receipt = asyncio.run(send_receipt.aget_result(id))
    assert (receipt.return_value, receipt.attempts) == ({'order': order, 'was_closed': True, 'id': id}, 2), receipt
events = [line.split() for line in open('signals')]
assert [id for _, id, status in events if status == 'RUNNING' and id.startswith('tasks')] == [high.id, usual.id, low.id]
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
backend.app.remote('other', every=60).schedule('other')
assert {name: its['tz'] for (_, name), its in backend.app._schedules.items()} == {'shop.tasks.clean_up': 'Europe/Berlin', 'other': 'UTC'}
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


def test_django_keeps_its_contract():
    python = recent_python('django.tasks')
    settings, = re.findall(r'test_python_django runs it -->\n```python\n(.*?)```', Path(ROOT, 'docs/tasks.md').read_text(), re.S)
    files = {'settings.py': SETTINGS + settings, 'manage.py': MANAGE, 'shop/__init__.py': '', 'shop/tasks.py': TASKS}
    with application() as (app, _):
        Project([app.node], python, files, DJANGO_SETTINGS_MODULE='settings').run('-c', STORY)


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
