"""Celery tasks that use the client of site_app.py, which connects before the prefork pool starts. Run it to send tasks."""
import os

import site_app
from celery import Celery

URL = f"redis://{os.environ['SYNAXIS_NODES']}/1"
app = Celery('celery_app', broker=URL, backend=URL)


@app.task(name='visit')
def visit(number):
    return os.getpid(), site_app.read(f'visitor:{number}'), site_app.try_lock('taken' if number % 2 else f'free:{os.urandom(8).hex()}')


if __name__ == '__main__':
    workers = set()
    while len(workers) < 2:
        for number, task in enumerate([visit.delay(number) for number in range(8)]):
            pid, *answers = task.get(timeout=100)
            assert answers == [str(number), number % 2 == 0], (number, answers)
            workers.add(pid)
