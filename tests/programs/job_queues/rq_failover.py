"""RQ with the settings for several nodes from docs/sentinel.md. The argument is `produce`, `work` or `recover`."""
import sys

from redis.exceptions import RedisError
from redis.sentinel import Sentinel
from rq import Queue, Worker

from common import NODES, produce, until

redis = Sentinel(NODES, sentinel_kwargs={'socket_timeout': 0.5}).master_for('mymaster')
queue = Queue(connection=redis)


def add(number):
    until(lambda: queue.count < 5)  # The worker forks for each job, so it is much slower than the producer.
    queue.enqueue('common.report', f'ran {number}')


if sys.argv[1] == 'work':
    Worker([queue], connection=redis).work(logging_level='WARNING')
elif sys.argv[1] == 'recover':
    # A worker that loses its connection right after a pop drops the job's ID. The job itself is still stored.
    waiting = set(queue.job_ids)
    for key in redis.scan_iter('rq:job:*', count=1000, _type='hash'):
        job = queue.fetch_job(key.decode().removeprefix('rq:job:'))
        if job and job.id not in waiting and not job.is_finished:
            queue.enqueue_job(job)
else:
    produce(add, RedisError, 0.01)
