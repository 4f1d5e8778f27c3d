"""Runs one large action with RQ: python3 rq_sizes.py ACTION SIZE."""
import os
import sys
from datetime import datetime, timezone

from redis import Redis
from rq import Queue, SimpleWorker
from rq.job import Job, JobStatus
from rq.scheduler import RQScheduler

from common import URL

redis = Redis.from_url(URL, socket_timeout=3600)
queue = Queue(connection=redis)


class QuickJob(Job):
    """RQ checks each dependent with several small round trips, which take minutes in all and do not affect its transaction.
    Only the first 3,000 are checked."""
    checks = 0

    def dependencies_are_met(self, *args, **kwargs):
        QuickJob.checks += 1
        return QuickJob.checks > 3000 or super().dependencies_are_met(*args, **kwargs)


def check_queued(jobs, result):
    assert sorted(queue.job_ids) == sorted(job.id for job in jobs), f'{queue.count} jobs are queued'
    first = queue.fetch_job(queue.get_job_ids(0, 1)[0])
    SimpleWorker([queue], connection=redis).work(burst=True, max_jobs=1)
    assert first.return_value(refresh=True) == result


def scheduled(job_bytes):
    """The scheduler enqueues up to 1,000 due jobs in one transaction. The arguments are random, because RQ compresses them."""
    due = datetime(2020, 1, 1, tzinfo=timezone.utc)
    with redis.pipeline(transaction=False) as pipeline:
        jobs = [queue.enqueue_at(due, len, os.urandom(job_bytes), pipeline=pipeline) for _ in range(1000)]
        pipeline.execute()
    scheduler = RQScheduler([queue], connection=redis)
    scheduler.acquire_locks()
    redis.echo('prepared')
    scheduler.enqueue_scheduled_jobs()
    assert queue.scheduled_job_registry.count == 0
    check_queued(jobs, job_bytes)


def dependents(count):
    """A worker enqueues all dependents of a job in the transaction that finishes the job."""
    parents = Queue('parents', connection=redis, job_class=QuickJob)
    parent = parents.enqueue(len, '', job_timeout=3600)
    jobs = [queue.create_job(len, args=('text',), depends_on=parent, status=JobStatus.DEFERRED) for _ in range(count)]
    # This does what enqueue() does for a dependent, without its several round trips.
    with redis.pipeline(transaction=False) as pipeline:
        for job in jobs:
            job.redis_server_version = queue.get_redis_server_version()
            job.register_dependency(pipeline=pipeline)
            job.save(pipeline=pipeline)
            if len(pipeline) > 1000:
                pipeline.execute()
        pipeline.execute()
    redis.echo('prepared')
    SimpleWorker([parents], connection=redis, job_class=QuickJob).work(burst=True)
    assert parent.get_status() == JobStatus.FINISHED and queue.deferred_job_registry.count == 0
    check_queued(jobs, 4)


globals()[sys.argv[1]](int(sys.argv[2]))
print('done')
