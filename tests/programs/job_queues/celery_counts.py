"""Leaves Celery tasks in every state, prints the library's own counts, and keeps running.

The worker is `python3 -m celery -A celery_counts worker --concurrency 2`. TRANSPORT_OPTIONS may hold options as JSON.
"""
import json
import os
import signal

from celery import Celery
from kombu import Exchange, Queue

from common import URL, report, until

OPTIONS = json.loads(os.environ.get('TRANSPORT_OPTIONS', '{}'))
app = Celery('celery_counts', broker=URL, backend=URL)
app.conf.update(broker_transport_options=OPTIONS, task_acks_late=True, worker_prefetch_multiplier=1, worker_send_task_events=True)


@app.task(name='fail')
def fail():
    raise ValueError('planned')


@app.task(name='block', ignore_result=True)
def block():
    signal.pause()


def size(queue):
    with app.connection_for_write() as connection:
        return connection.default_channel.queue_declare(queue).message_count


def active():
    return sum(len(tasks) for tasks in (app.control.inspect(timeout=0.2).active() or {}).values())


def main():
    results = [fail.delay() for _ in range(3)]
    until(lambda: all(result.failed() for result in results))
    for _ in range(6):
        block.delay()
    until(lambda: active() == 2)
    for number in range(500):
        block.apply_async(queue='bülk', priority=number % 10)
    for _ in range(7):
        block.apply_async(queue=Queue('video', Exchange('media', type='topic'), routing_key='media.video'))
    prefix = OPTIONS.get('global_keyprefix', '')
    counts = {prefix + queue: {'waiting': size(queue), 'active': 2 if queue == 'celery' else None, 'failed': None}
              for queue in ('celery', 'bülk', 'video')}
    report(f"counts {json.dumps({**counts, '': {'failed': len(results)}})}")
    signal.pause()


if __name__ == '__main__':
    main()
