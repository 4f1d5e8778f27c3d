"""Finds a node through redis-py's Sentinel support, then runs INCR in a loop and prints each reply.

Usage: sentinel_redis_py.py PORT... The options are those that docs/sentinel.md recommends.
"""
import os
import sys
import time

from redis import RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

nodes = [('127.0.0.1', int(port)) for port in sys.argv[1:]]
sentinel = Sentinel(nodes, socket_timeout=3.5, sentinel_kwargs={'socket_timeout': 0.5, 'retry': Retry(NoBackoff(), 0)})
client = sentinel.master_for('mymaster')
while True:
    try:
        print(client.incr(os.environ['COUNTER']), flush=True)
    except RedisError as error:
        print(repr(error), file=sys.stderr)
    time.sleep(0.02)
