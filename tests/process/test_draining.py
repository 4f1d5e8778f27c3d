"""Real job libraries drain a database that is full on keys or disk, within a bound, while producers are refused."""
import contextlib
import json
import pathlib
import subprocess
import uuid
from collections.abc import Iterator
from typing import Any

from harness import CALM, Cluster, needs_one_program, retry, wait_for, wait_raised
from queue_help import consume
from resp import RespError
from support.disks import MIB, send_all
from support.memory import connect
from support.programs import HERE, Process, celery_worker, javascript, need_php, python

QUOTAS = ('maxmemory-db3', 'disk-db3')
RENEW_SEMAPHORE = ('redis.call("zremrangebyscore", KEYS[1], "-inf", 0) '
                   'return redis.call("zscore", KEYS[1], "me") and redis.call("zadd", KEYS[1], "CH", 2, "me")')
Command = tuple[Any, ...]


class Database:
    """Database 3 of a cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self.node = cluster.nodes[0]
        self.client = connect(self.node, 3)
        self.gate = pathlib.Path(cluster.base, 'gate')
        self.env = {'REDIS_URL': f'redis://127.0.0.1:{self.node.resp}/3', 'GATE': str(self.gate)}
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
        """Stores results until the workers' allowance is used up."""
        result = ('RPUSH', 'results', 'x' * 50000)
        wait_for('the end of the allowance', lambda: self.refusal(('XACK', 'in', 'g', '1-1'), result))
        wait_for('the rest', lambda: any(self.refusal(('XACK', 'in', 'g', '1-1'), ('RPUSH', 'results', 'x' * 200))
                                         for _ in range(100)))


@contextlib.contextmanager
def database(nodes: int = 3, **env: str) -> Iterator[Database]:
    needs_one_program('it does not drain a full database', since=11)
    with Cluster(nodes, {**CALM, 'REQUEST_TIMEOUT': '60s', **env}) as cluster:
        wait_raised(cluster)
        yield Database(cluster)


def finish(program: Process) -> None:
    program.child.stdin.close()
    wait_for('the program to end', lambda: program.child.poll() is not None, 90)
    assert program.child.poll() == 0


@contextlib.contextmanager
def draining(db: Database, command: list[str]) -> Iterator[None]:
    """Lets a program add its jobs before the block, and drain them after it."""
    with Process(command, db.env) as program:
        wait_for('the jobs', lambda: 'prepared' in program.text() or program.child.poll() is not None, 60)
        yield
        finish(program)


def test_bullmq_starts_above_a_quota() -> None:
    for quota in QUOTAS:
        with database() as db, draining(db, javascript('bullmq_full_database.mjs')):
            db.lower(quota)


def test_bullmq_starts_after_a_neighbour_has_written() -> None:
    with database(CACHE_MEMORY='2mb') as db, draining(db, javascript('bullmq_full_database.mjs')):
        assert any(db.refusal(('SET', i, 'x' * 20000)) for i in range(200))
        connect(db.node, 4).cmd('SET', 'neighbour', 'x' * 60000)
        assert 'quota' not in wait_for('the refusal', lambda: db.refusal(('RPUSH', 'probe', 1)))


def test_bullmq_starts_beyond_the_reserve_for_scripts() -> None:
    with database(1, CACHE_MEMORY='1gb') as db, draining(db, javascript('bullmq_full_database.mjs')):
        for key in range(5):
            retry(db.client.cmd, 'SETRANGE', key, 52 * MIB, 'x', words=('OOM',))
        db.lower('maxmemory-db3')


def check_repeated_renewals(db: Database) -> None:
    put = 'local function put(key, value) redis.call("SET", key, value, "PX", 600000) end put("lock", "me") '
    for rest in ('put("new", redis.call("RPOP", "waiting"))', 'put("lock", "I") put("new", "me")',
                 'redis.call("PEXPIRE", "lock", 0) put("new", "me")'):
        assert db.refusal(('EVAL', put + rest, 0)), rest
        assert send_all(db.client, [('LLEN', 'waiting'), ('STRLEN', 'lock')]) == [1, 2], rest
    assert not db.refusal(('EVAL', put + 'put("q:1:lock", "me")', 0))
    source = 'require("bullmq/dist/cjs/scripts").extendLocks.content'
    extend_locks = subprocess.check_output(javascript('--print', source), cwd=HERE)
    tokens, ids = b'\x92\xa2me\xa2me', b'\x92\xa11\xa12'  # These are arrays in MessagePack.
    assert db.client.cmd('EVAL', extend_locks, 1, 'stalled', 'q:', tokens, ids, 6000000) == []
    assert db.client.cmd('PTTL', 'q:2:lock') > 600000


def test_scripts_renew_and_release_without_any_allowance() -> None:
    renew = ('if redis.call("GET", KEYS[1]) == "me" then redis.call("SET", KEYS[1], "me", "PX", 600000) '
             'redis.call("SREM", "stalled", 1) end ')
    for quota in QUOTAS:
        with database(1, CACHE_MEMORY='1gb') as db:
            for key in range(5 if quota == 'maxmemory-db3' else 0):  # This exceeds the reserve for scripts.
                retry(db.client.cmd, 'SETRANGE', key, 52 * MIB, 'x', words=('OOM',))
            send_all(db.client, [('SET', key, 'me', 'PX', 600000) for key in ('lock', 'mutex', 'q:1:lock', 'q:2:lock')])
            send_all(db.client, [('SADD', 'stalled', 1), ('RPUSH', 'waiting', 'job'), ('ZADD', 'semaphore', 1, 'me'),
                                 ('XGROUP', 'CREATE', 'events', 'g', 0, 'MKSTREAM'), ('XADD', 'events', '*', 'f', 1)])
            db.lower(quota)
            db.exhaust()
            release = ('EVAL', 'redis.call("DEL", "mutex") redis.call(ARGV[1], "released", ARGV[2])', 0)
            assert not db.refusal((*release, 'PUBLISH', 1)), quota
            assert any(db.refusal((*release, 'RPUSH', 'x' * 50000)) for _ in range(3)), 'a producer uses the allowance for upkeep'
            assert db.client.cmd('EVAL', RENEW_SEMAPHORE, 1, 'semaphore') == 1, quota
            grow = ('EVAL', renew + 'redis.call("RPUSH", "results", ARGV[1])', 1, 'lock', 'x' * 50000)
            assert any(db.refusal(grow) for _ in range(20))
            assert not db.refusal(('SET', 'lock', 'me', 'PX', 600000))
            assert not db.refusal(('EVAL', renew, 1, 'lock')), quota
            for command in ('SET', 'RPUSH', 'SADD', 'APPEND'):
                assert db.refusal(('EVAL', renew + 'redis.call(ARGV[1], "new", 1)', 1, 'lock', command)), (quota, command)
            assert not db.refusal(('EVAL', 'redis.call("SET", KEYS[1], "me", "PX", 600000) ' * 2, 1, 'lock')), quota
            for store in ('redis.call( ARGV[1]', 'local run = redis.call; run(ARGV[1]', 'redis.call("LP" .. "USH"',
                          renew + 'redis.call(ARGV[1]', renew + 'redis.call("SET"'):
                assert db.refusal(('EVAL', store + ', "new", redis.call("RPOP", "waiting"))', 1, 'lock', 'LPUSH')), (quota, store)
                assert db.client.cmd('LLEN', 'waiting') == 1, (quota, store)
            check_repeated_renewals(db)
            assert db.client.cmd('EVAL', 'return select(2, pcall(redis.call, "DEL", "q:1:lock"))', 0) == 1
            assert db.client.cmd('EVAL', '#!lua flags=allow-oom\nreturn redis.call("DEL", "q:2:lock")', 0) == 1
            read = 'return #redis.call("XREADGROUP", "GROUP", "g", "c", "STREAMS", "events", ">")'
            if quota == 'maxmemory-db3':  # Pending entries need memory, so the read could fail after the pop.
                assert db.refusal(('EVAL', 'redis.call("RPOP", "waiting") ' + read, 0)) and db.client.cmd('LLEN', 'waiting') == 1
            assert db.client.cmd('EVAL', read, 0) == 1
            for call in ('"PEXPIRE", KEYS[1], 600000', '"DEL", KEYS[1]'):
                assert db.client.cmd('EVAL', f'return redis.call({call})', 1, 'lock') == 1


def test_laravel_drains_without_an_allowance_for_results() -> None:
    need_php('Illuminate/Queue', 'php-illuminate-queue')
    for quota in QUOTAS:
        with database() as db, draining(db, ['php', 'laravel_full_database.php']):
            db.lower(quota)
            db.exhaust()


def check_celery(quota: str) -> None:
    """One worker runs when the allowance ends, and puts its tasks back when it stops. Another starts afterwards."""
    command = celery_worker('celery_full_database')
    with database() as db:
        with Process(python('celery', 'celery_full_database.py'), db.env) as producer:
            finish(producer)
        with Process(command, db.env) as first:
            wait_for('the prefetched tasks', lambda: db.client.cmd('HLEN', 'unacked') == 8
                     and db.client.cmd('LLEN', 'celery') == 30, 60)
            db.lower(quota)
            db.exhaust()
            with Process([*command, '--hostname', 'second'], db.env) as second:
                wait_for('the second worker', lambda: db.client.cmd('LLEN', 'celery') == 20 or second.child.poll(), 60)
                assert db.refusal(('LPUSH', 'celery', db.client.cmd('LINDEX', 'celery', 0)))
                first.child.terminate()
                wait_for('the shutdown', lambda: 'Warm shutdown' in first.text(), 60)
                db.gate.touch()
                wait_for('all tasks', lambda: len(first.jobs('ran') | second.jobs('ran')) == 40 or second.child.poll(), 60)
                assert second.child.poll() is None and 'CRITICAL' not in first.text() + second.text()
                if quota == 'maxmemory-db3':  # The disk's level may fall only after the last task.
                    wait_for('a result', lambda: db.client.cmd('KEYS', 'celery-task-meta-*'))


def test_celery_loses_no_task_when_keys_are_full() -> None:
    check_celery('maxmemory-db3')


def test_celery_loses_no_task_when_the_disk_is_full() -> None:
    check_celery('disk-db3')


def record_task(size: int) -> tuple[Command, Command]:
    tag = str(uuid.uuid4())
    message = {'body': 'x' * size, 'properties': {'delivery_tag': tag}}
    return ('ZADD', 'unacked_index', 1, tag), ('HSET', 'unacked', tag, json.dumps([message, '', 'celery']))


def test_records_of_tasks_have_a_bound() -> None:
    for quota in QUOTAS:
        with database(1, STRICT_REDIS='yes') as db:
            db.lower(quota)
            db.exhaust()
            records = next(i for i in range(50) if db.refusal(*record_task(1000000)))
            assert 30 <= records <= 37, (quota, records)
            db.client.cmd('DEL', 'unacked')
            assert not db.refusal(*record_task(1000000))


def test_strict_redis_waits_for_the_acknowledgement() -> None:
    with database(1, STRICT_REDIS='yes') as db:
        db.client.cmd('QUEUE.PUBLISH', 'in', 'job')
        db.lower('maxmemory-db3')
        receipt = consume(db.client, 'in', block=30000)[0]['receipt']
        wait_for('the commit', lambda: not db.refusal(('SET', 'result', 1), ('QUEUE.ACK', 'in', 'GROUP', 'g', receipt)))


def test_producers_get_no_allowance() -> None:
    tag = str(uuid.uuid4())
    writes: list[Command] = [('ZADD', 'index', 1, tag), ('HSET', 'jobs', tag, 'job'), ('LPUSH', 'queues:a', 'job'),
                             ('XADD', 'app:events', '*', 'f', 'v'), ('SADD', 'set', tag)]
    for quota, resource in zip(QUOTAS, ('keys', 'disk')):
        with database(1) as db:
            send_all(db.client, writes)
            db.lower(quota)
            assert db.refusal(*writes[:2]) and db.refusal(*record_task(1), writes[2])
            assert db.refusal(('SET', 'lock', tag, 'NX', 'PX', 1000))
            for write in writes:
                assert db.refusal(('EVAL', 'return redis.call(unpack(ARGV))', 1, write[1], *write)), write
            assert not db.refusal(('RPOPLPUSH', 'queues:a', 'active'))
            assert not db.refusal(('BRPOPLPUSH', 'active', 'queues:a', 1))
            wait_for('the warning', lambda resource=resource: f'database 3 is full ({resource})' in db.node.log())


def test_the_log_reports_a_recovery() -> None:
    with database(1) as db:
        db.lower('maxmemory-db3')
        wait_for('the warning', lambda: 'database 3 is full (keys)' in db.node.log())
        db.client.cmd('FLUSHDB')
        wait_for('the recovery', lambda: 'database 3 has room again (keys)' in db.node.log(), 60)
