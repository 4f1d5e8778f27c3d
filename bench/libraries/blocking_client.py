"""The loads for blocking Python: the Synaxis library, or redis-py and Celery. measure.py describes the interface."""
import functools
import multiprocessing
import os
import sys
import threading
import time
import traceback
import warnings
from collections.abc import Callable
from typing import Any

from client_common import ADDRESSES, CONCURRENCY, KEYS, LIBRARY, LOCK_TTL_S, NAME, TASK, VALUE, Run, count_job

Operation = Callable[[int, int], object]  # It gets its own number, and the count of the run.


def call(operation: Operation, run: Run, caller: int) -> None:
    time.sleep(caller * run.stagger)
    try:
        for number in run.numbers(caller):
            operation(number, run.count)
    except Exception:
        traceback.print_exc()
        os._exit(1)  # sys.exit() would end only this thread.


def serve(operation: Operation) -> None:
    for run in map(Run, sys.stdin):
        for caller in range(run.callers):
            threading.Thread(target=call, args=(operation, run, caller)).start()


def serve_locks_or_cache(lock: Callable[[str], Any], cache: Any) -> None:
    def hold(name: str) -> None:
        with lock(name):
            pass

    def hit(*_: int) -> None:
        assert cache.get(NAME) == VALUE

    operations: dict[str, Operation] = {
        'lock-free': lambda number, _: hold(f'{NAME}:{number % KEYS}'),
        'lock-contended': lambda *_: hold(f'{NAME}:0'),
        'cache-set': lambda number, _: cache.set(f'{NAME}:{number % KEYS}', VALUE),
        'cache-hit': hit,
    }
    cache.set(NAME, VALUE)
    serve(operations[TASK])


def use_synaxis() -> None:
    import synaxis

    client = synaxis.connect(ADDRESSES)
    queue, tally, guard = client.queue(NAME), [0, 0], threading.Lock()

    def handle(message: synaxis.Message) -> None:
        job = message.json()
        with guard:
            count_job(tally, job)

    if TASK == 'work':
        queue.work(handle, concurrency=CONCURRENCY)
    elif TASK == 'publish':
        serve(lambda number, count: queue.publish(json={'number': number, 'count': count}))
    else:
        serve_locks_or_cache(client.lock, client.cache)


def use_celery() -> None:
    import celery

    app = celery.Celery(broker=f'redis://{ADDRESSES}')
    app.conf.update(task_default_queue=NAME, task_ignore_result=True)
    tally = multiprocessing.Array('q', 2)

    @app.task(name='job')
    def handle(job: dict[str, int]) -> None:
        with tally.get_lock():
            count_job(tally.get_obj(), job)

    if TASK == 'work':
        warnings.filterwarnings('ignore', "You're running the worker with superuser privileges")
        app.worker_main(['--quiet', 'worker', f'--concurrency={CONCURRENCY}', f'--hostname={NAME}',
                         '--without-gossip', '--without-mingle', '--without-heartbeat'])
    else:
        serve(lambda number, count: handle.delay({'number': number, 'count': count}))


def use_redis() -> None:
    import redis

    client = redis.from_url(f'redis://{ADDRESSES}')
    serve_locks_or_cache(functools.partial(client.lock, timeout=LOCK_TTL_S), client)


if __name__ == '__main__':
    if LIBRARY == 'synaxis':
        use_synaxis()
    elif TASK in ('publish', 'work'):
        use_celery()
    else:
        use_redis()
