"""The memory of data that is gone returns to the system, on every replica, without any further request."""
import contextlib
import pathlib

from harness import BINARY, CALM, Cluster, Skip, retry, wait_for, wait_raised
from resp import encode
from traits import traits

TRAITS = traits(tier='full', pbft=True)

MIB = 1024  # in KiB
VALUE = 'v' * 1000
COUNT, BATCH = 100_000, 500


def check_memory_returns(write, *delete):
    if b'libjemalloc' not in pathlib.Path(BINARY).read_bytes():
        raise Skip('this build does not use jemalloc')
    with Cluster(3, env=CALM) as cluster, cluster.leader().client(timeout=60) as client:
        wait_raised(cluster)
        empty = {node: node.memory_kib() for node in cluster.all}
        for first in range(0, COUNT, BATCH):
            client.send(b''.join(encode(*write(i)) for i in range(first, first + BATCH)))
            assert all(client.cmd_reply() in ('OK', 1) for _ in range(BATCH))
        for node in cluster.all:
            wait_for(f'{node.name} to hold the data', lambda: node.memory_kib() > empty[node] + 90 * MIB)
        client.cmd(*delete)
        for node in cluster.all:
            wait_for(f'the memory of {node.name} to return', lambda: node.memory_kib() < empty[node] + 45 * MIB, 30)


def test_memory_returns_after_flushall():
    check_memory_returns(lambda i: ('SET', f'key:{i}', VALUE, 'EX', 3600), 'FLUSHALL')


def test_memory_returns_after_a_large_hash_is_deleted():
    check_memory_returns(lambda i: ('HSET', 'hash', i, VALUE), 'DEL', 'hash')


def test_replaced_large_values_take_no_memory_from_keys():
    env = {**CALM, 'CACHE_MEMORY': '12mb', 'MAXMEMORY_POLICY': '1:allkeys-lru'}
    with Cluster(3, env=env) as cluster, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        app, cache, jobs = (stack.enter_context(cluster.nodes[0].client(timeout=60)) for _ in range(3))
        assert cache.cmd('SELECT', 1) == jobs.cmd('SELECT', 2) == 'OK'
        assert retry(cache.cmd, 'MSET', *(word for i in range(500) for word in (i, VALUE))) == 'OK'
        for i in range(12):
            report = chr(ord('a') + i) * 2_000_000
            assert retry(app.cmd, 'SET', 'report', report) == 'OK'
            assert app.cmd('GET', 'report') == report
            assert retry(jobs.cmd, 'RPUSH', 'jobs', VALUE) == i + 1
        assert cache.cmd('DBSIZE') == 500
