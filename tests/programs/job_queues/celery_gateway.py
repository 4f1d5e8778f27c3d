"""Celery with its default options. Running this file starts the producer."""
from celery import Celery

from common import URL, produce, report

app = Celery('celery_gateway', broker=URL)


@app.task
def job(number):
    report(f'ran {number}')


if __name__ == '__main__':
    produce(job.delay, (), 0.02)
