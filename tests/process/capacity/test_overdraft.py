"""The rule for a full database: everybody gets Redis' refusals, and workers get one bounded overdraft."""
import contextlib
import os
from collections.abc import Iterator
from typing import Any

from harness import CALM, Cluster, expect_error, retry, wait_for, wait_raised
from resp import RespError, as_map, encode
from support.compat_data import make_snapshots, speaker
from support.disks import MIB, send_all, status
from support.memory import connect
from traits import traits

TRAITS = traits(pbft=True)

RESULT = 'x' * (MIB // 16)
JOBS = 100
FINISH = "redis.call('DEL', 'lock') redis.call('SET', KEYS[1], ARGV[1]) return redis.call('RPOP', 'jobs')"


class Database:
    """Database 3, with a list of jobs, and a client for a producer and for a worker."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.producer = connect(cluster.nodes[0], 3)
        retry(self.producer.cmd, 'ACL', 'SETUSER', 'w', 'on', 'nopass', 'worker', '~*', '&*', '+@all', '-keys')
        self.worker = self.connect_worker()
        self.results = 0
        send_all(self.producer, [('RPUSH', 'jobs', *range(JOBS)), ('SADD', 'set', 1, 2), ('ZADD', 'zset', 1, 'a', 2, 'b'),
                                 ('SET', 'ballast', 'x' * 100000), ('SET', 'lock', 'me')])

    def connect_worker(self) -> Any:
        client = connect(self.cluster.nodes[-1], 3)
        retry(client.cmd, 'AUTH', 'w', 'any', words=('WRONGPASS',))
        return client

    def lower(self, quota: str = 'maxmemory-db3') -> None:
        self.producer.cmd('CONFIG', 'SET', quota, '64kb')
        wait_for('the refusal', lambda: is_refused(self.producer, 'RPUSH', 'probe', 1))

    def store(self) -> bool:
        """The worker stores a result that does not compress. Returns False if it is refused."""
        self.results += 1
        return not is_refused(self.worker, 'SET', f'result{self.results}', os.urandom(len(RESULT)))

    def run_jobs(self) -> int:
        """Runs jobs until the worker gets none, and returns their number."""
        for count in range(JOBS):
            if self.worker.cmd('LPOP', 'jobs') is None:
                return count
            assert self.store()
        raise AssertionError('the worker got all jobs')

    def exhaust(self) -> int:
        return next(count for count in range(JOBS) if not self.store())


def is_refused(client: Any, *command: object) -> bool:
    try:
        retry(client.cmd, *command)
    except RespError as error:
        assert error.word in ('OOM', 'FULL'), error.text
        return True
    return False


@contextlib.contextmanager
def database(nodes: int = 1, **env: str) -> Iterator[Database]:
    with Cluster(nodes, {**CALM, 'REQUEST_TIMEOUT': '60s', **env}) as cluster:
        wait_raised(cluster)
        yield Database(cluster)


def test_a_worker_gets_jobs_for_half_of_the_overdraft_and_writes_to_its_end() -> None:
    with database(3) as db:
        db.lower()
        assert db.run_jobs() == 8
        for pop in (('RPOP', 'jobs'), ('LMPOP', 1, 'jobs', 'LEFT'), ('RPOPLPUSH', 'jobs', 'active'), ('SPOP', 'set'),
                    ('ZMPOP', 1, 'zset', 'MIN'), ('BLPOP', 'jobs', 0.05), ('BLMOVE', 'jobs', 'active', 'LEFT', 'LEFT', 0.05),
                    ('BZPOPMIN', 'zset', 0.05), ('EVAL', FINISH, 1, 'small', 1)):
            assert db.worker.cmd(*pop) is None, pop
        assert db.worker.cmd('ZPOPMIN', 'zset') == []
        assert send_all(db.worker, [('MULTI',), ('LPOP', 'jobs'), ('EXEC',)])[-1] == [None]
        expect_error('OOM', db.worker.cmd, 'EVAL', "return redis.call('LPOP', 'jobs')", 0)
        assert db.worker.cmd('EVAL', "return redis.call('LPOP', 'none')", 0) is None
        assert send_all(db.worker, [('LLEN', 'jobs'), ('SCARD', 'set'), ('ZCARD', 'zset')]) == [JOBS - 8, 2, 2]
        assert db.producer.cmd('LPOP', 'jobs') == '8'
        assert db.exhaust() == 8
        assert is_refused(db.worker, 'EVAL', FINISH, 1, 'result', 1) and is_refused(db.worker, 'RPUSH', 'jobs', 1)
        assert db.worker.cmd('EVAL', "return redis.call('DEL', 'result1', 'result2')", 0) == 2
        assert db.store()


def test_a_blocked_worker_gets_its_job_when_the_limit_is_raised() -> None:
    with database(3) as db:
        db.lower()
        db.run_jobs()
        wait_for('the status', lambda: 'is full (keys), and its workers get no new jobs' in status(db.cluster.nodes[0]))
        waiter = db.connect_worker()
        waiter.send(encode('BLPOP', 'jobs', 0))
        wait_for('the blocked worker', lambda: 'blocked_clients:1' in db.worker.cmd('INFO', 'clients'))
        assert db.producer.cmd('BLPOP', 'jobs', 0) == ['jobs', '8']
        db.producer.cmd('CONFIG', 'SET', 'maxmemory-db3', '10mb')
        assert waiter.cmd_reply() == ['jobs', '9']


def test_only_workers_may_begin_to_store() -> None:
    writes = [('SET', 'key', 1), ('INCR', 'n'), ('HSET', 'hash', 'f', 1), ('MSET', 'a', 1, 'b', 2), ('COPY', 'set', 'copy'),
              ('RPOPLPUSH', 'jobs', 'active'), ('BRPOPLPUSH', 'jobs', 'active', 1), ('XADD', 'stream', '*', 'f', 1),
              ('EVAL', "return redis.call('SADD', 'set', 3)", 0), ('EVAL', "#!lua\nreturn redis.call('SADD', 'set', 4)", 0)]
    for quota in ('maxmemory-db3', 'disk-db3'):
        with database() as db:
            db.lower(quota)
            for write in writes:
                assert is_refused(db.producer, *write) and not is_refused(db.worker, *write), (quota, write)
            transaction = [('MULTI',), ('RPUSH', 'log', 1), ('EXEC',)]
            assert isinstance(send_all(db.producer, transaction)[-1], RespError)
            assert send_all(db.worker, transaction)[-1] == [1]
            db.producer.cmd('ACL', 'SETUSER', 'w', 'noworker')
            wait_for('the new rules', lambda: is_refused(db.worker, 'RPUSH', 'log', 1))


def test_a_refused_producer_leaves_no_room_for_taking_a_job() -> None:
    """Otherwise a library would move its whole backlog to its list of active jobs, and be unable to start any."""
    with database() as db:
        db.producer.cmd('CONFIG', 'SET', 'maxmemory-db3', '1mb')
        for size in range(4000, 8000, 500):
            assert any(is_refused(db.producer, 'SET', f'{size}:{i}', 'x' * size) for i in range(300))
            assert is_refused(db.producer, 'BLMOVE', 'jobs', 'active', 'LEFT', 'RIGHT', 1), size
            db.producer.cmd('DEL', *(f'4000:{size // 100 + i}' for i in range(5)))


def test_a_worker_stores_a_string_that_arrives_in_parts() -> None:
    with database() as db:
        db.producer.cmd('SETRANGE', 'ballast', 60 * MIB, 'x')
        db.lower()
        assert is_refused(db.producer, 'SET', 'large', 'x' * (MIB + MIB // 4))
        assert not is_refused(db.worker, 'SET', 'large', 'x' * (MIB + MIB // 4))
        assert db.worker.cmd('STRLEN', 'large') == MIB + MIB // 4
        assert is_refused(db.worker, 'SET', 'larger', 'x' * 4 * MIB)


def test_scripts_that_have_begun_share_the_overdraft() -> None:
    with database() as db:
        db.lower()
        script = "local job = redis.call('RPOP', 'jobs') redis.call('SET', KEYS[1], ARGV[1]) return job"
        finished = next(i for i in range(JOBS) if is_refused(db.producer, 'EVAL', script, 1, f'finished{i}', RESULT))
        assert finished == 16 and db.producer.cmd('LLEN', 'jobs') == JOBS - finished
        assert not db.store()


def test_scripts_that_delete_nothing_leave_half_of_the_overdraft_for_cleaning_up() -> None:
    limiter = "redis.call('ZREMRANGEBYSCORE', 'zset', 0, 0) redis.call('SET', KEYS[1], ARGV[1])"
    clean = "redis.call('DEL', 'none') redis.call('DEL', 'ballast') return redis.call('RPUSH', 'events', 'cleaned')"
    with database() as db:
        db.lower()
        calls = next(i for i in range(JOBS) if is_refused(db.producer, 'EVAL', limiter, 1, f'limit{i}', RESULT))
        assert (calls, db.producer.cmd('EXISTS', 'limit8')) == (8, 0), calls
        assert not is_refused(db.worker, 'EVAL', limiter, 1, 'workers', 1)
        assert not is_refused(db.producer, 'EVAL', f'#!lua flags=allow-oom\n{limiter}', 1, 'flagged', 1)
        announced = "redis.call('DEL', 'none') redis.call('PUBLISH', 'news', 'stored') redis.call('SET', 'announced', 1)"
        assert not is_refused(db.producer, 'EVAL', announced, 0), 'a script was left half done'
        assert db.producer.cmd('EVAL', clean, 0) == 1


def test_one_request_overshoots_by_at_most_script_memory() -> None:
    with database(SCRIPT_MEMORY='32mb') as db:
        db.producer.cmd('CONFIG', 'SET', 'maxmemory-db3', '40mb')
        assert db.worker.cmd('SETRANGE', 'large', 40 * MIB, 'x') and db.worker.cmd('DEL', 'large')
        db.lower()
        expect_error('OOM', db.worker.cmd, 'SETRANGE', 'large', 2 * MIB, 'x')
        script = "redis.call('DEL', 'lock') for i = 1, 100 do redis.call('SETRANGE', 'part' .. i, 1000000, 'x') end"
        assert 'SCRIPT_MEMORY' in expect_error('ERR', db.producer.cmd, 'EVAL', script, 0)
        assert 30 <= len(db.producer.cmd('KEYS', 'part*')) <= 35


def test_a_database_that_has_shrunk_cannot_grow_back() -> None:
    for quota in ('maxmemory-db3', 'disk-db3'):
        with database() as db:
            db.producer.cmd('SETRANGE', 'large', 20 * MIB, 'x')
            db.lower(quota)
            assert db.store()
            db.producer.cmd('DEL', 'large')
            wait_for('the end of the overdraft', lambda db=db: not db.store())
            assert db.results < 200, quota


@traits(tier='extended')
def test_the_overdraft_outlasts_a_restart() -> None:
    with database(GROUPS='1') as db:
        db.lower()
        assert db.run_jobs() == 8
        make_snapshots(speaker(db.cluster.nodes[0]), db.cluster.all, ['a'])
        for node in db.cluster.all:
            node.kill()
        db.cluster.start()
        db.worker = db.connect_worker()
        assert retry(db.worker.cmd, 'LPOP', 'jobs') is None
        assert db.exhaust() == 8


def test_an_overdraft_refuses_no_neighbour() -> None:
    """The overdraft is eight times the reserve, and the neighbours are too large to be exempt from the rule."""
    for groups in ('1', '4'):
        with database(CACHE_MEMORY='2mb', GROUPS=groups) as db:
            neighbours = [connect(db.cluster.nodes[0], number) for number in range(4, 8)]
            for neighbour in neighbours:
                neighbour.cmd('SET', 'ballast', 'x' * 10000)
            assert any(is_refused(db.producer, 'SET', i, 'x' * 20000) for i in range(200))
            assert 15 <= db.exhaust() <= 18
            for neighbour in neighbours:
                wait_for('room for a neighbour', lambda client=neighbour: not is_refused(client, 'SET', 'key', 'x' * 5000))


def test_a_worker_gets_no_jobs_beyond_half_of_the_disks_overdraft() -> None:
    with database() as db:
        db.lower('disk-db3')

        def is_withheld() -> bool:
            db.store()
            return db.worker.cmd('LPOP', 'jobs', 0) is None

        wait_for('half of the overdraft', is_withheld)
        expect_error('FULL', db.worker.cmd, 'EVAL', "return redis.call('LPOP', 'jobs')", 0)
        wait_for('the end of the overdraft', lambda: not db.store())
        assert db.results >= 16 and db.worker.cmd('LLEN', 'jobs') == JOBS
        db.producer.cmd('CONFIG', 'SET', 'disk-db3', 0)
        assert db.worker.cmd('BLPOP', 'jobs', 0) is not None


def test_the_rule_is_shown_and_reset() -> None:
    with database() as db:
        assert 'worker' in as_map(db.producer.cmd('ACL', 'GETUSER', 'w'))['flags']
        assert 'user w on nopass worker ~* &* +@all -keys' in db.producer.cmd('ACL', 'LIST')
        db.producer.cmd('ACL', 'SETUSER', 'w', 'reset')
        assert 'worker' not in as_map(db.producer.cmd('ACL', 'GETUSER', 'w'))['flags']
