"""Measures one round of Django's Redis cache backend on one system, and prints its figures as JSON.

Usage: django_client.py copies|plain PORT,... DATABASE SECONDS

Each port gets one process, which reads and writes the same keys. With "copies", the ports are gateways that keep copies.
"""
import itertools
import json
import math
import multiprocessing
import random
import sys
import time
from collections import defaultdict
from typing import Any, NamedTuple

import redis
from django.core.cache.backends.redis import RedisCache

HAS_COPIES = sys.argv[1] == 'copies'
URLS = [f'redis://127.0.0.1:{port}/{sys.argv[3]}' for port in sys.argv[2].split(',')]
SECONDS = int(sys.argv[4])
WARM_UP_S = 3 if HAS_COPIES else 1
WRITE_SHARE = 0.01
ZIPF_EXPONENT = 0.99  # This is YCSB's.
KEYS = [f'page:{rank}' for rank in range(1, 10_001)]
CUMULATIVE_WEIGHTS = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, len(KEYS) + 1)))
FIRST_VALUE = '0' * 32
FORK = multiprocessing.get_context('fork')
BARRIER = FORK.Barrier(len(URLS))


class Operation(NamedTuple):
    """A read or a write. Its times are those of the machine's monotonic clock, which all processes share."""

    is_write: bool
    key: str
    value: str
    began: float
    ended: float


def run_until(cache: Any, end: float) -> list[Operation]:
    history = []
    while (began := time.monotonic()) < end:
        key, = random.choices(KEYS, cum_weights=CUMULATIVE_WEIGHTS)
        if is_write := random.random() < WRITE_SHARE:
            value = f'{random.getrandbits(128):032x}'
            cache.set(key, value)
        else:
            value = cache.get(key)
        history.append(Operation(is_write, key, value, began, time.monotonic()))
    return history


def count_hits(url: str) -> int:
    if not HAS_COPIES:
        return 0
    with redis.Redis.from_url(url, protocol=3) as gateway:
        return int(gateway.execute_command('CACHE.STATS')[b'hits'])


def run_process(url: str) -> tuple[list[Operation], list[Operation], int, float]:
    """Returns the operations of the warm-up, and the measured ones with their hits at the gateway and their CPU time."""
    cache = RedisCache(url, {})
    warm_up = run_until(cache, time.monotonic() + WARM_UP_S - 1)
    for first in range(0, len(KEYS), 500):  # An application that has run for long has also read the rare keys.
        cache.get_many(KEYS[first:first + 500])
    BARRIER.wait(60)
    warm_up += run_until(cache, time.monotonic() + 1)
    hits, cpu_s = count_hits(url), time.process_time()
    measured = run_until(cache, time.monotonic() + SECONDS)
    return warm_up, measured, count_hits(url) - hits, time.process_time() - cpu_s


def count_stale(history: list[Operation]) -> int:
    """Counts the reads whose value had certainly been overwritten when they began, and those of unknown values."""
    writes: dict[str, list[Operation]] = defaultdict(list)
    for operation in history:
        if operation.is_write:
            writes[operation.key].append(operation)

    def is_stale(read: Operation) -> bool:
        acknowledged = {FIRST_VALUE: -math.inf, **{write.value: write.ended for write in writes[read.key]}}.get(read.value)
        return acknowledged is None or any(acknowledged < write.began and write.ended < read.began for write in writes[read.key])

    return sum(is_stale(operation) for operation in history if not operation.is_write)


def main() -> None:
    RedisCache(URLS[0], {}).set_many(dict.fromkeys(KEYS, FIRST_VALUE))
    with FORK.Pool(len(URLS)) as pool:
        warm_ups, runs, hits, cpu_s = zip(*pool.map(run_process, URLS, chunksize=1))
    measured, history = list(itertools.chain(*runs)), list(itertools.chain(*warm_ups, *runs))
    result = {'rate': len(measured) / SECONDS, 'client_cpu_us': sum(cpu_s) * 1e6 / len(measured),
              'stale': count_stale(history), 'checked': sum(not one.is_write for one in history)}
    if HAS_COPIES:
        result['hit_share'] = sum(hits) / sum(not one.is_write for one in measured)
    print(json.dumps(result))


if __name__ == '__main__':
    main()
