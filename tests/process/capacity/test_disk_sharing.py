"""A database that fills the disk or its quota is refused alone, can be drained, and recovers."""
import contextlib
import os
from collections.abc import Callable, Iterator
from typing import Any

from harness import CALM, Cluster, acquire, expect_error, retry, wait_for, wait_raised
from queue_help import ack, consume
from resp import RespError
from support.database_usage import add_worker
from support.disks import MIB, give_small_disks, leave_free, send_all
from support.programs import Process, javascript
from traits import traits

TRAITS = traits(tier='full', pbft=True)

Command = tuple[Any, ...]


@contextlib.contextmanager
def tenants(small_disks: bool = False, **env: str) -> Iterator[tuple[Cluster, Any, Any]]:
    """Yields a cluster, and clients of one node for the databases 3 and 4."""
    with contextlib.ExitStack() as stack, Cluster(3, {**CALM, 'REQUEST_TIMEOUT': '60s', **env}, start=False) as cluster:
        if small_disks:
            give_small_disks(stack, cluster)
        cluster.start()
        wait_raised(cluster)
        cluster.settle_leaders()
        with cluster.nodes[0].client(timeout=60) as greedy, cluster.nodes[0].client(timeout=60) as small:
            greedy.cmd('SELECT', 3)
            small.cmd('SELECT', 4)
            yield cluster, greedy, small


def is_refusal(reply: Any) -> bool:
    if isinstance(reply, RespError):
        assert reply.word == 'FULL' and '(database 3, disk)' in reply.text, reply.text
    return isinstance(reply, RespError)


def fill(client: Any, command: Callable[[int], Command]) -> int:
    """Sends command(i) in pipelines until one is refused, and returns how many it has sent."""
    for i in range(0, 4000, 8):
        if sum(map(is_refusal, send_all(client, [command(k) for k in range(i, i + 8)]))):
            return i + 8
    raise AssertionError('the database is never refused')


def wait_for_refusal(client: Any, *command: Any) -> None:
    wait_for('the refusal', lambda: is_refusal(send_all(client, [command])[0]))


def work(client: Any, rounds: int) -> None:
    """Writes 1 MB to the log in each round, and keeps almost nothing."""
    value = os.urandom(50000)
    for _ in range(rounds):
        assert send_all(client, [('SET', 'key', value)] * 19) == ['OK'] * 19
        client.cmd('QUEUE.PUBLISH', '{s}jobs', value)
        assert ack(client, '{s}jobs', consume(client, '{s}jobs', block=30000)) == 1
        assert client.cmd('LOCK.RELEASE', 'lock', acquire(client, 'lock')['token']) == 1


def commit(client: Any, result: bytes) -> Any:
    """Processes one message exactly once, and returns the reply to EXEC."""
    receipt = consume(client, '{s}in', count=1, block=30000)[0]['receipt']
    return send_all(client, [('MULTI',), ('HINCRBY', '{s}sums', 'n', 1), ('QUEUE.PUBLISH', '{s}out', result),
                             ('QUEUE.ACK', '{s}in', 'GROUP', 'g', receipt), ('EXEC',)])[-1]


def assert_never_low(cluster: Cluster) -> None:
    assert not [node.name for node in cluster.all if 'disk is full' in node.log()]


def test_an_unconsumed_topic_stops_only_its_database() -> None:
    with tenants(small_disks=True) as (cluster, greedy, small):
        body = os.urandom(250000)
        greedy.cmd('QUEUE.CREATE', '{s}out')
        stored = fill(greedy, lambda _: ('QUEUE.PUBLISH', '{s}in', body)) * len(body)
        assert stored > 85 * MIB, stored  # Messages that are being written count twice for a moment.
        wait_for('the refusal of keys too', lambda: all(map(is_refusal, send_all(greedy, [
            ('QUEUE.PUBLISH', '{s}in', body), ('SET', 'key', 'value')]))), 60)
        acquire(greedy, 'lock')
        work(small, 40)
        assert not is_refusal(commit(greedy, b'done'))
        for _ in range(30):
            ack(greedy, '{s}in', consume(greedy, '{s}in', count=10, block=30000))
        retry(greedy.cmd, 'QUEUE.PUBLISH', '{s}in', body, words=('FULL',))
        assert_never_low(cluster)


def test_growing_keys_stop_only_their_database() -> None:
    with tenants(small_disks=True) as (cluster, greedy, small):
        count = fill(greedy, lambda i: ('SET', f'{{s}}{i}', os.urandom(100000)))
        assert count > 450
        work(small, 40)
        greedy.cmd('DEL', *[f'{{s}}{i}' for i in range(count // 4)])
        retry(greedy.cmd, 'SET', 'key', 'value', words=('FULL',))
        assert_never_low(cluster)


@traits(tier='extended')
def test_one_small_disk_refuses_no_database() -> None:
    with tenants(small_disks=True) as (cluster, greedy, _):
        leave_free(cluster.all[-1], 100 * MIB)
        for _ in range(160):
            greedy.cmd('QUEUE.PUBLISH', 'jobs', os.urandom(250000))


@traits(tier='default')
def test_a_quota_refuses_only_what_grows() -> None:
    with tenants() as (cluster, greedy, small), cluster.nodes[0].client() as admin:
        send_all(greedy, [('RPUSH', '{s}list', 'x' * 100000, 1, 2), ('SET', '{s}lease', 'me'), ('QUEUE.CREATE', '{s}in')])
        admin.cmd('CONFIG', 'SET', 'disk-db3', '64kb')
        wait_for_refusal(greedy, 'SET', '{s}key', 'value')
        growing: list[Command] = [('SET', '{s}key', 'new'), ('INCR', '{s}n'), ('SADD', '{s}set', 1),
                                  ('XADD', '{s}stream', '*', 'f', 'v'), ('QUEUE.PUBLISH', '{s}in', 'x')]
        for command in growing:
            script = ('EVAL', 'return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))', 1, command[1], command[0], *command[2:])
            for commands in ([command], [script], [('MULTI',), ('DEL', '{s}lease'), command, ('EXEC',)],
                             [('MULTI',), script, ('DEL', '{s}lease'), ('EXEC',)]):
                assert is_refusal(send_all(greedy, commands)[-1]), commands
        assert is_refusal(greedy.cmd('QUEUE.PUBLISHBATCH', '{s}in', 1, 'x')[0])
        expect_error('FULL', admin.cmd, 'SET', '{db#3}key', 'value')
        assert greedy.cmd('SET', '{s}lease', 'me', 'XX', 'EX', 600) == 'OK'
        expect_error('FULL', greedy.cmd, 'RPOPLPUSH', '{s}list', '{s}taken')
        assert greedy.cmd('SORT', '{s}list', 'ALPHA', 'LIMIT', 0, 2) == ['1', '2']
        acquire(greedy, 'lock')
        work(small, 1)
        greedy.cmd('DEL', '{s}list')
        retry(greedy.cmd, 'SET', '{s}key', 'value', words=('FULL',))


@traits(tier='extended')
def test_draining_has_a_bound() -> None:
    with tenants() as (_, greedy, small):
        greedy.cmd('QUEUE.CREATE', '{s}out')
        greedy.cmd('SET', '{s}lease', 'me')
        send_all(greedy, [('QUEUE.PUBLISH', '{s}in', 'x' * 1000)] * 200)
        small.cmd('CONFIG', 'SET', 'disk-db3', '64kb')
        wait_for_refusal(greedy, 'SET', '{s}key', 'value')
        assert not any(is_refusal(commit(greedy, b'done')) for _ in range(10))
        script = "redis.call('DEL', KEYS[1]) return redis.call('RPUSH', KEYS[2], ARGV[1])"
        grow = ('EVAL', script, 2, '{s}key', '{s}list', 'x' * 50000)
        assert fill(greedy, lambda _: grow) > 20
        assert is_refusal(commit(greedy, b'done'))
        assert greedy.cmd('EVAL', "return redis.call('PEXPIRE', KEYS[1], 600000)", 1, '{s}lease') == 1
        assert greedy.cmd('EVAL', "return redis.call('DEL', KEYS[1])", 1, '{s}list') == 1
        retry(greedy.cmd, *grow, words=('FULL',))


@traits(tier='default')
def test_delayed_messages_count_against_a_quota() -> None:
    with tenants() as (_, greedy, small):
        send_all(greedy, [('QUEUE.PUBLISH', '{s}in', 'x' * 10000, 'DELAY', 3600000)] * 100)
        greedy.cmd('QUEUE.PUBLISH', '{s}in', 'x')
        assert ack(greedy, '{s}in', consume(greedy, '{s}in', block=30000)) == 1
        small.cmd('CONFIG', 'SET', 'disk-db3', '512kb')
        wait_for_refusal(greedy, 'SET', 'key', 'value')


def start_worker(cluster: Cluster, command: list[str]) -> Process:
    add_worker(cluster.nodes[0])
    return Process(command, {'REDIS_PORT': str(cluster.nodes[0].resp)})


def test_bullmq_drains_a_database_that_is_over_its_quota() -> None:
    command = javascript('bullmq_full_disk.mjs')
    with tenants() as (cluster, client, _), start_worker(cluster, command) as program:
        wait_for('the jobs', lambda: 'prepared' in program.text() or program.child.poll() is not None, 60)
        client.cmd('SELECT', 0)
        client.cmd('SET', 'ballast', 'x' * 100000)
        client.cmd('CONFIG', 'SET', 'disk-db0', '64kb')
        wait_for('the refusal', lambda: isinstance(send_all(client, [('SET', 'bull:jobs:probe', 1)])[0], RespError))
        program.child.stdin.close()
        wait_for('the program to end', lambda: program.child.poll() is not None, 60)
        assert program.child.poll() == 0, program.text()


def test_bullmq_cleans_up_after_its_workers_are_refused() -> None:
    command = javascript('bullmq_disk_overdraft.mjs')
    with tenants() as (cluster, _, _), start_worker(cluster, command) as program:
        wait_for('the program to end', lambda: program.child.poll() is not None, 60)
        assert program.child.poll() == 0, program.text()
