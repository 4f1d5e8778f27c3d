"""A producer for RQ with its default options."""
from redis import Redis
from rq import Queue

from common import URL, produce, until

queue = Queue(connection=Redis.from_url(URL))


def add(number):
    until(lambda: queue.count < 5)  # The worker forks for each job, so it is much slower than the producer.
    queue.enqueue('common.report', f'ran {number}')


produce(add, (), 0.01)
