"""Runs jobs with results, retries and dependencies in a database that fills up. README.md describes the output."""
import os

import redis
import rq

from common import URL, report

JOBS = int(os.environ['JOBS'])


def run(number: int) -> str:
    if number == 0:
        report('holding')
        os.read(0, 1)
    job = rq.get_current_job()
    if job.retries_left:
        raise RuntimeError('the first attempt fails')
    # RQ keeps return values in streams, which take no memory on Synaxis.
    job.meta['result'] = 'x' * int(os.environ['RESULT_BYTES'])
    job.save_meta()
    return 'done'


def main() -> None:
    queue = rq.Queue(connection=redis.Redis.from_url(URL))
    for number in range(JOBS if os.environ['ROUND'] == 'first' else 0):
        queue.enqueue('rq_full_database.run', number, job_id=f'job{number}', job_timeout=3600, result_ttl=3600,
                      retry=rq.Retry(max=1) if number % 3 == 1 else None, depends_on=f'job{number - 1}' if number % 3 == 2 else None)
    rq.SimpleWorker([queue], connection=queue.connection).work(burst=True, logging_level='WARNING')
    if queue.count:
        return
    for number in range(JOBS):
        if job := queue.fetch_job(f'job{number}'):
            report(f"{'finished' if job.is_finished else 'failed' if job.is_failed else 'stranded'} {number}")
    report('idle')


if __name__ == '__main__':
    main()
