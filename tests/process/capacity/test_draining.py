"""A database that is full on keys or disk can be drained and cleaned up, while producers are refused."""
import contextlib
from collections.abc import Iterator
from typing import Any

from harness import CALM, Cluster, retry, wait_for, wait_raised
from queue_help import consume
from resp import RespError
from support.database_usage import add_worker
from support.disks import send_all
from support.memory import connect
from support.programs import Process, javascript
from traits import traits

TRAITS = traits(tier='full', pbft=True)

QUOTAS = ('maxmemory-db3', 'disk-db3')
Command = tuple[Any, ...]


class Database:
    """Database 3 of a cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self.node = cluster.nodes[0]
        self.client = connect(self.node, 3)
        retry(self.client.cmd, 'SET', 'ballast', 'x' * 100000)

    def refusal(self, *commands: Command) -> str:
        """Sends one command, or several as a transaction, and returns the error or an empty string."""
        replies = send_all(self.client, [('MULTI',), *commands, ('EXEC',)] if len(commands) > 1 else commands)
        error = next((reply for reply in replies if isinstance(reply, RespError)), None)
        assert error is None or '(database 3, ' in error.text, error
        return error.text if error else ''

    def lower(self, quota: str) -> None:
        self.client.cmd('CONFIG', 'SET', quota, '64kb')
        wait_for('the refusal', lambda: f'its limit is the quota {quota}' in self.refusal(('RPUSH', 'probe', 1)))

    def exhaust(self) -> None:
        """Stores results until the overdraft is used up."""
        store = ('EVAL', 'redis.call("PEXPIRE", "ballast", 3600000) redis.call("RPUSH", "results", ARGV[1])', 0, 'x' * 100000)
        wait_for('the end of the overdraft', lambda: self.refusal(store))


@contextlib.contextmanager
def database(nodes: int = 3, **env: str) -> Iterator[Database]:
    with Cluster(nodes, {**CALM, 'REQUEST_TIMEOUT': '60s', **env}) as cluster:
        wait_raised(cluster)
        yield Database(cluster)


def test_bullmq_starts_after_a_neighbour_has_written() -> None:
    command = javascript('bullmq_starts_full.mjs')
    with database(CACHE_MEMORY='2mb') as db:
        add_worker(db.node)
        with Process(command, {'REDIS_URL': f'redis://127.0.0.1:{db.node.resp}/3'}) as program:
            wait_for('the jobs', lambda: 'prepared' in program.text() or program.child.poll() is not None, 60)
            assert any(db.refusal(('SET', i, 'x' * 20000)) for i in range(200))
            connect(db.node, 4).cmd('SET', 'neighbour', 'x' * 60000)
            assert 'quota' not in wait_for('the refusal', lambda: db.refusal(('RPUSH', 'probe', 1)))
            program.child.stdin.close()
            wait_for('the program to end', lambda: program.child.poll() is not None, 90)
            assert program.child.poll() == 0


def test_only_scripts_that_store_nothing_run_without_an_overdraft() -> None:
    for quota in QUOTAS:
        with database(1) as db:
            send_all(db.client, [('SET', 'lock', 'me', 'PX', 600000), ('RPUSH', 'waiting', 'job')])
            db.lower(quota)
            db.exhaust()
            for store in ('redis.call("LPUSH"', 'redis.call( ARGV[1]', 'local run = redis.call; run(ARGV[1]', 'redis.call("LP" .. "USH"'):
                assert db.refusal(('EVAL', store + ', "new", redis.call("RPOP", "waiting"))', 0, 'LPUSH')), (quota, store)
                assert db.client.cmd('LLEN', 'waiting') == 1, (quota, store)
            for call in ('"PEXPIRE", KEYS[1], 600000', '"DEL", KEYS[1]'):
                assert db.client.cmd('EVAL', f'return redis.call({call})', 1, 'lock') == 1


@traits(tier='default')
def test_a_queued_write_is_not_refused_before_the_acknowledgement() -> None:
    with database(1) as db:
        db.client.cmd('QUEUE.PUBLISH', 'in', 'job')
        db.lower('maxmemory-db3')
        receipt = consume(db.client, 'in', block=30000)[0]['receipt']
        wait_for('the commit', lambda: not db.refusal(('SET', 'result', 1), ('QUEUE.ACK', 'in', 'GROUP', 'g', receipt)))


@traits(tier='default')
def test_producers_get_no_overdraft() -> None:
    tag = 'tag'
    writes: list[Command] = [('ZADD', 'index', 1, tag), ('HSET', 'jobs', tag, 'job'), ('LPUSH', 'queues:a', 'job'),
                             ('XADD', 'app:events', '*', 'f', 'v'), ('SADD', 'set', tag)]
    for quota, resource in zip(QUOTAS, ('keys', 'disk')):
        with database(1) as db:
            send_all(db.client, writes)
            db.lower(quota)
            assert db.refusal(*writes[:2])
            assert db.refusal(('SET', 'lock', tag, 'NX', 'PX', 1000))
            for write in writes:
                assert db.refusal(('EVAL', 'return redis.call(unpack(ARGV))', 1, write[1], *write)), write
            wait_for('the warning', lambda resource=resource: f'database 3 is full ({resource})' in db.node.log())


def test_the_log_reports_a_recovery() -> None:
    with database(1) as db:
        db.lower('maxmemory-db3')
        wait_for('the warning', lambda: 'database 3 is full (keys)' in db.node.log())
        db.client.cmd('FLUSHDB')
        wait_for('the recovery', lambda: 'database 3 has room again (keys)' in db.node.log(), 60)
