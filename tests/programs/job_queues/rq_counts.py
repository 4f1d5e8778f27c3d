"""Leaves RQ jobs in every state, prints the library's own counts, and keeps running. The worker is `rq worker mail`."""
import json
import signal
from datetime import timedelta

from redis import Redis
from rq import Queue

from common import URL, report, until


def main():
    redis = Redis.from_url(URL)
    mail, idle = Queue('mail', connection=redis), Queue('idle', connection=redis)
    for _ in range(3):
        mail.enqueue('math.sqrt', -1)
    until(lambda: mail.failed_job_registry.count == 3)
    jobs = [mail.enqueue('time.sleep', 170) for _ in range(6)]
    until(lambda: mail.started_job_registry.count == 1)
    mail.enqueue('math.sqrt', 1, depends_on=jobs[-1])
    mail.enqueue_in(timedelta(hours=1), 'math.sqrt', 1)
    idle.enqueue('math.sqrt', 1).delete()
    counts = {queue.name: {'waiting': queue.count, 'active': queue.started_job_registry.count,
                           'delayed': queue.scheduled_job_registry.count + queue.deferred_job_registry.count,
                           'failed': queue.failed_job_registry.count} for queue in Queue.all(connection=redis)}
    report(f'counts {json.dumps(counts)}')
    signal.pause()


main()
