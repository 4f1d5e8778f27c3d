"""Runs chains, chords and retries in a database that fills up. README.md describes the output."""
import contextlib
import json
import os
import re
import sys
from typing import Any

import celery
import celery.concurrency.solo
import redis
from celery.concurrency.base import apply_target

from common import URL, report

JOBS, RESULT = int(os.environ['JOBS']), 'x' * int(os.environ['RESULT_BYTES'])
app = celery.Celery('celery_full_database', broker=URL, backend=URL)
app.conf.update(broker_transport_options={'unacked_mutex_key': 'renamed'}, result_extended=True)
client = redis.Redis.from_url(URL)


def hold(number: int) -> None:
    """Waits for the database to fill, and then takes the mutex, as a worker's timer does every few minutes."""
    client.delete('unacked', 'unacked_index')  # The default pool has acknowledged a task by now, but the solo pool has not.
    report('holding')
    os.read(0, 1)
    with app.connection() as connection:
        connection.default_channel.qos.restore_visible(interval=1)
    finish(number=number)


def step(number: int) -> str:
    return RESULT


def retry_once(task: Any, number: int) -> None:
    if not task.request.retries:
        raise task.retry(countdown=0)
    finish(number=number)


def finish(*_: Any, number: int) -> None:
    report(f'finished {number}')


def add_jobs() -> None:
    hold_task.delay(number=0)
    for number in range(1, JOBS):
        first, last = step_task.s(number=number), finish_task.s(number=number)
        (first | last, celery.chord([first.clone(), first.clone()], last), retry_task.s(number=number))[number % 3].delay()


def exit_if_idle(**_: Any) -> None:
    """The solo pool fetches a task only after the last one has ended, so an empty queue means that no work is left."""
    if client.exists('celery'):
        return
    for key in client.keys('celery-task-meta-*'):
        result = json.loads(client.get(key) or '{}')
        if result['status'] == 'FAILURE' and result.get('kwargs'):
            report(f"failed {result['kwargs']['number']}")
    for message in client.hvals('unacked'):
        report('stranded ' + re.findall(r"'number': (\d+)", message.decode())[0])
    report('idle')
    os._exit(0)


def apply_task(*arguments: Any, **options: Any) -> None:
    """The solo pool makes the order of commands repeatable. Like the default pool, it must survive a refused result."""
    with contextlib.suppress(redis.ResponseError):
        apply_target(*arguments, **options)


celery.concurrency.solo.apply_target = apply_task
hold_task, step_task, finish_task = (app.task(function) for function in (hold, step, finish))
retry_task = app.task(retry_once, bind=True)
celery.signals.task_postrun.connect(exit_if_idle)
if os.environ['ROUND'] == 'first':
    add_jobs()
else:
    exit_if_idle()
sys.exit(app.worker_main(['worker', '--pool', 'solo', '--without-mingle', '--without-gossip', '--without-heartbeat']))
