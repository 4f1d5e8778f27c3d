"""Real job libraries work in a full database, on Redis and on Synaxis. Without the access rule `worker` they fare no
worse than on Redis, and with it they finish every job. Each test prints its row of the table in docs/limits.md."""
import re
from typing import NamedTuple

from harness import CALM, Cluster, retry, wait_for, wait_raised
from resp import Client, RespError
from streams_compare import Redis
from support.database_usage import usage_of
from support.disks import MIB, send_all
from support.programs import Process, javascript, need_php, python, sidekiq_commands
from traits import traits

TRAITS = traits(tier='full')

DATABASE = 3
QUOTA, OVERDRAFT = 8 * MIB, MIB
# The jobs' results exceed the overdraft, but fit into the quota once the ballast is deleted.
JOBS, RESULT_BYTES = 36, 48000
# The largest request is BullMQ's, which stores a result in the job and in an event.
REQUEST_BYTES = 2 * RESULT_BYTES + 16000
BALLAST = [f'ballast:{number}' for number in range(140)]
PATIENCE_SECONDS = 120


class Outcome(NamedTuple):
    """Counts the jobs that never finish. A failed job is recorded as such, a stranded one is stored where no worker
    takes it, and a lost one is gone."""
    lost: int
    stranded: int
    failed: int


class Server:
    """The test's own connection to a database, as a user without the rule `worker`."""

    def __init__(self, client: Client, port: int, is_redis: bool = False, has_worker: bool = False) -> None:
        self.client, self.is_redis, self.has_worker = client, is_redis, has_worker
        self.url = f'redis://127.0.0.1:{port}/{DATABASE}'
        self.full_at = self.blocked_at = self.markers = 0
        retry(client.cmd, 'ACL', 'SETUSER', 'producer', 'on', '>secret', '~*', '&*', '+@all')
        wait_for('the user', lambda: client.cmd('AUTH', 'producer', 'secret'))
        client.cmd('SELECT', DATABASE)

    def refuses_producers(self) -> bool:
        reply, _ = send_all(self.client, [('RPUSH', 'probe', 1), ('DEL', 'probe')])
        return isinstance(reply, RespError) and reply.word == 'OOM'

    def used(self) -> int:
        """Returns the database's size, or 0 on Redis, which promises no bound. A node measures its keys ten times a
        second, so this waits until its figures include a new key in another database."""
        if self.is_redis:
            return 0
        other = DATABASE + 1
        before = usage_of(self.client).get((other, 'keys'), {}).get('used')
        self.markers += 1
        assert send_all(self.client, [('SELECT', other), ('SET', self.markers, 1), ('SELECT', DATABASE)]) == ['OK'] * 3
        wait_for('a new measurement', lambda: usage_of(self.client).get((other, 'keys'), {}).get('used') != before)
        return int(usage_of(self.client)[DATABASE, 'keys']['used'])

    def fill(self) -> None:
        """The ballast alone exceeds the quota, so the database stays full however many jobs are removed."""
        assert send_all(self.client, [('SETRANGE', key, 59999, 'x') for key in BALLAST]) == [60000] * len(BALLAST)
        self.client.cmd('CONFIG', 'SET', 'maxmemory' if self.is_redis else f'maxmemory-db{DATABASE}', QUOTA)
        wait_for('producers to be refused', self.refuses_producers)
        self.full_at = self.used()
        assert self.is_redis or self.full_at >= QUOTA

    def withholds_jobs(self) -> bool:
        """Returns whether this call and the last one found the worker in a blocking pop, at the same size beyond half
        of the overdraft."""
        if not self.has_worker:
            return False
        is_blocked = 'blocked_clients:0' not in self.client.cmd('INFO', 'clients')
        before, self.blocked_at = self.blocked_at, self.used() if is_blocked else 0
        return before == self.blocked_at > QUOTA + OVERDRAFT // 2

    def free(self) -> None:
        assert self.refuses_producers()
        assert self.used() <= self.full_at + OVERDRAFT + REQUEST_BYTES, f'the database grew from {self.full_at} to {self.used()} bytes'
        self.client.cmd('DEL', *BALLAST)
        wait_for('producers to be accepted', lambda: not self.refuses_producers())


def has_ended(program: Process) -> bool:
    return program.child.poll() is not None


def run_jobs(command: list[str], server: Server) -> tuple[Outcome, int]:
    """Fills the database while the worker holds its first job, and frees it when the worker can do no more. A worker
    that has exited is started again. Returns the outcome, and the bytes that were added to the full database."""
    env = {'REDIS_URL': server.url, 'JOBS': str(JOBS), 'RESULT_BYTES': str(RESULT_BYTES)}
    with Process(command, {**env, 'ROUND': 'first'}) as worker:
        wait_for('the first job', lambda: 'holding\n' in worker.text() or has_ended(worker), PATIENCE_SECONDS)
        assert not has_ended(worker)
        server.fill()
        worker.child.stdin.close()
        wait_for('the worker to end or wait', lambda: has_ended(worker) or server.withholds_jobs(), PATIENCE_SECONDS)
        growth = server.used() - server.full_at
        server.free()
        wait_for('the worker to end', lambda: has_ended(worker), PATIENCE_SECONDS)
        output = worker.text()
    if 'idle' not in output.splitlines():
        with Process(command, {**env, 'ROUND': 'second'}) as worker:
            wait_for('the second worker to end', lambda: has_ended(worker), PATIENCE_SECONDS)
            assert 'idle' in worker.text().splitlines(), 'jobs are left although there is room'
            output += worker.text()
    finished, failed, stranded = ({int(number) for number in re.findall(rf'^{state} (\d+)$', output, re.M)}
                                  for state in ('finished', 'failed', 'stranded'))
    return Outcome(JOBS - len(finished | failed | stranded), len(stranded - failed - finished), len(failed - finished)), growth


def on_redis(command: list[str]) -> Outcome:
    with Redis('--maxmemory-policy', 'noeviction') as redis, Client(redis.port, timeout=60) as client:
        return run_jobs(command, Server(client, redis.port, is_redis=True))[0]


def on_synaxis(command: list[str], worker: bool) -> Outcome:
    with Cluster(1, {**CALM, 'REQUEST_TIMEOUT': '60s'}) as cluster, cluster.nodes[0].client(timeout=60) as client:
        wait_raised(cluster)
        if worker:  # The programs log in as the default user, because some of the drivers cannot send a user name.
            retry(client.cmd, 'ACL', 'SETUSER', 'default', 'worker')
        outcome, growth = run_jobs(command, Server(client, cluster.nodes[0].resp, has_worker=worker))
        assert not worker or growth > OVERDRAFT // 4, f'the worker stopped after {growth} bytes of the overdraft'
        return outcome


def compare(command: list[str]) -> None:
    redis, plain = on_redis(command), on_synaxis(command, worker=False)
    print(f'Redis: {redis}; Synaxis: {plain}')
    # A job may end in a better state than on Redis, but not in a worse one.
    for states in (1, 2, 3):
        assert sum(plain[:states]) <= sum(redis[:states]), f'{plain}, but on Redis {redis}'
    outcome = on_synaxis(command, worker=True)
    print(f'Synaxis with the rule worker: {outcome}')
    assert outcome == (0, 0, 0), outcome


@traits(tier='extended')
def test_celery() -> None:
    compare(python('celery', 'celery_full_database.py'))


@traits(tier='extended')
def test_bullmq() -> None:
    compare(javascript('bullmq_full_database.mjs'))


def test_bullmq_with_results_only() -> None:
    compare(javascript('bullmq_full_database.mjs', 'results'))


def test_sidekiq() -> None:
    compare([*sidekiq_commands('sidekiq_full_database.rb')[1], '--concurrency', '1'])


def test_rq() -> None:
    compare(python('rq', 'rq_full_database.py'))


def test_laravel() -> None:
    need_php('Illuminate/Queue', 'php-illuminate-queue')
    compare(['php', 'laravel_full_database.php'])
