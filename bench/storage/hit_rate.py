#!/usr/bin/env python3
"""Measures the hit rates of Synaxis' and Redis' eviction policies on a Zipf workload, at the same number of keys.

Usage: bench/storage/hit_rate.py [--redis PROGRAM] [--zipf EXPONENT] [--seconds N] [POLICY ...]

Both servers get the same requests: a GET, and a SET after a miss. Synaxis has three nodes, which take turns, so most
hits are served by cached copies. Redis runs second, and its maxmemory is adjusted so that it holds slightly more keys
than Synaxis did. The requests are paced, because Redis' LRU clock ticks once a second: in a faster run Redis could not
tell old keys from new ones. The first third of the requests warms the cache up and is not counted.
"""
import argparse
import collections
import importlib
import itertools
import os
import random
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common import measured  # noqa: E402
from bench.common.tables import print_header, print_row  # noqa: E402

measured.path()  # The harness reads SYNAXIS when it is imported.
sys.path.insert(0, os.path.join(measured.ROOT, 'tests', 'process'))
harness = importlib.import_module('harness')
resp = importlib.import_module('resp')

KEYS = 100_000
REQUESTS = 240_000
WARM_UP = REQUESTS // 3
DEPTH = 100
VALUE = 'x' * 300
MEMORY = 4 << 20


def zipf_requests(exponent: float) -> list[str]:
    weights = list(itertools.accumulate(rank ** -exponent for rank in range(1, KEYS + 1)))
    return [f'key:{rank:06}' for rank in random.Random(1).choices(range(KEYS), cum_weights=weights, k=REQUESTS)]


def pipeline(client: Any, commands: list[tuple[str, ...]]) -> list[Any]:
    client.send(b''.join(resp.encode(*command) for command in commands))
    return [client.cmd_reply() for _ in commands]


def replay(clients: list[Any], requests: list[str], seconds: float, adjust: Callable[[], None]) -> tuple[float, float]:
    """Returns the hit rate and the mean number of keys. `adjust` is called after each pipeline."""
    began, hits, sizes = time.monotonic(), 0, []
    for turn, first in enumerate(range(0, REQUESTS, DEPTH)):
        time.sleep(max(0.0, began + seconds * first / REQUESTS - time.monotonic()))
        client, keys = clients[turn % len(clients)], requests[first:first + DEPTH]
        values = pipeline(client, [('GET', key) for key in keys])
        missed = [key for key, value in zip(keys, values) if value is None]
        pipeline(client, [('SET', key, VALUE) for key in dict.fromkeys(missed)])
        if first >= WARM_UP:
            hits += len(keys) - len(missed)
            sizes.append(client.cmd('DBSIZE'))
        adjust()
    return hits / (REQUESTS - WARM_UP), statistics.mean(sizes)


def measure_synaxis(policy: str, requests: list[str], seconds: float) -> tuple[float, float]:
    with harness.Cluster(3, env={**harness.CALM, 'CACHE_MEMORY': str(MEMORY)}) as cluster:
        harness.wait_raised(cluster)
        clients = [node.client() for node in cluster.nodes]
        harness.retry(clients[0].cmd, 'CONFIG', 'SET', 'maxmemory-policy', policy)
        return replay(clients, requests, seconds, lambda: None)


def measure_redis(program: str, policy: str, requests: list[str], seconds: float, keys: float) -> tuple[float, float]:
    port = harness.free_port()
    options = ['--port', str(port), '--bind', '127.0.0.1', '--save', '', '--maxmemory-policy', policy]
    with subprocess.Popen([program, *options], stdout=subprocess.DEVNULL) as server:
        try:
            client = harness.wait_for('Redis to listen', lambda: resp.Client(port))
            limit = 0

            def adjust() -> None:
                """Once Redis has the wanted number of keys, steers maxmemory so that it keeps them."""
                nonlocal limit
                missing = keys + 10 - client.cmd('DBSIZE')
                if limit == 0 and missing <= 0:
                    limit = int(client.cmd('INFO', 'memory').split('used_memory:')[1].split()[0])
                if limit != 0:
                    limit += int(missing * len(VALUE) / 50)
                    client.cmd('CONFIG', 'SET', 'maxmemory', limit)
            return replay([client], requests, seconds, adjust)
        finally:
            server.kill()


def exact_lru(requests: list[str], keys: int) -> float:
    """Returns the hit rate of a cache that always evicts the least recently used key."""
    cache: collections.OrderedDict[str, None] = collections.OrderedDict()
    hits = 0
    for i, key in enumerate(requests):
        hits += i >= WARM_UP and key in cache
        cache[key] = None
        cache.move_to_end(key)
        if len(cache) > keys:
            cache.popitem(last=False)
    return hits / (REQUESTS - WARM_UP)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--redis', default=os.path.join(measured.ROOT, '.run', 'tools', 'redis-server'))
    parser.add_argument('--zipf', type=float, default=0.99)
    parser.add_argument('--seconds', type=float, default=60)
    parser.add_argument('policies', nargs='*', default=['allkeys-lru', 'allkeys-lfu'])
    args = parser.parse_args()
    requests = zipf_requests(args.zipf)
    print_header('policy', 'Synaxis', 'keys', 'Redis', 'keys', 'exact LRU')
    for policy in args.policies:
        ours, our_keys = measure_synaxis(policy, requests, args.seconds)
        theirs, their_keys = measure_redis(args.redis, policy, requests, args.seconds, our_keys)
        print_row(f'`{policy}`', f'{ours:.1%}', f'{our_keys:,.0f}', f'{theirs:.1%}', f'{their_keys:,.0f}', f'{exact_lru(requests, round(our_keys)):.1%}')


if __name__ == '__main__':
    main()
