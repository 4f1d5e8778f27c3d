"""Runs one large action with Celery: python3 celery_sizes.py ACTION SIZE. It starts its own workers."""
import os
import subprocess
import sys

from celery import Celery, chord
from redis import Redis

from common import URL, until

app = Celery('celery_sizes', broker=URL, backend=URL)
app.conf.update(redis_socket_timeout=3600)
redis = Redis.from_url(URL)


@app.task
def repeat(text, times):
    return text * times


@app.task(queue='last')
def join(texts):
    return ''.join(texts)


def start_worker(queue):
    subprocess.Popen([sys.executable, '-m', 'celery', '--quiet', '-A', 'celery_sizes', 'worker', '--pool', 'solo', '--queues', queue,
                      '--without-mingle', '--without-gossip', '--without-heartbeat'])


def finish(result):
    """Starts the last task's worker only once that task is queued, so that the test sees it there. Returns its result."""
    until(lambda: redis.llen('last') or result.ready())
    start_worker('last')
    until(result.ready)
    return result.get()


def argument(size):
    text = os.urandom(size // 2).hex()
    assert finish(join.delay([text])) == text


def results(size):
    """The task that completes a chord's header reads all results in one transaction, and sends them in one message."""
    texts = [f'{number:10}' for number in range(100)]
    start_worker('celery')
    assert finish(chord(repeat.s(text, size // 10) for text in texts)(join.s())) == ''.join(text * (size // 10) for text in texts)


if __name__ == '__main__':
    redis.echo('prepared')
    globals()[sys.argv[1]](int(sys.argv[2]))
    print('done')
