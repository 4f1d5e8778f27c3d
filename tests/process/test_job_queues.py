"""Job queue libraries run unchanged, and lose no job when nodes die. The programs are in tests/programs/job_queues/."""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile

from harness import ROOT, SLOW, Cluster, Skip, _die_with_parent, needs_one_program, wait_for, wait_raised
from manual_examples import PYTHON
from streams_compare import Redis
from test_drivers import node_modules, run
from test_programs import leader_of_database_0, need_php

HERE = os.path.join(ROOT, 'tests', 'programs', 'job_queues')


class Process:
    """Runs a command of HERE. Leaving the context kills it and the processes that it has forked."""

    def __init__(self, command, env):
        self.command, self.env = command, {**os.environ, 'PYTHONDONTWRITEBYTECODE': '1', **env}
        self.output = tempfile.NamedTemporaryFile('ab', prefix='synaxis-program-')
        self.start()

    def start(self):
        self.child = subprocess.Popen(self.command, cwd=HERE, env=self.env, stdin=subprocess.PIPE, stdout=self.output, stderr=self.output,
                                      start_new_session=True, preexec_fn=_die_with_parent)

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
        self.child.stdin.close()

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        self.kill()
        if kind:
            lines = [line for line in self.text().splitlines() if not re.match(r'(added|ran) \d+$', line)]
            print(f"--- {' '.join(self.command)}, last lines", *lines[-40:], sep='\n')
        self.output.close()

    def text(self):
        with open(self.output.name, encoding='utf-8', errors='replace') as stream:
            return stream.read()

    def jobs(self, verb):
        """Returns the numbers in the lines 'added N' or 'ran N'."""
        return {int(number) for number in re.findall(rf'\b{verb} (\d+)\n', self.text())}


@contextlib.contextmanager
def server_port():
    """Yields the port of a follower, so that commands and messages cross nodes."""
    if os.environ.get('SYN_JOBS_ON_REDIS'):
        with Redis() as redis:
            yield redis.port
        return
    # On a busy machine, a script that handles 10,000 jobs can take longer than the default timeout.
    with Cluster(3, env={'REQUEST_TIMEOUT': '60000'}) as cluster:
        wait_raised(cluster)
        leader = leader_of_database_0(cluster)
        yield next(node.resp for node in cluster.nodes if node is not leader)


def check_program(command, parts, worker=None, seconds=45, url=None):
    """Checks that the program succeeds and prints these lines, in any order. Without `url` it starts a cluster."""
    with contextlib.ExitStack() as stack:
        env = dict.fromkeys(('REDIS_URL', 'RQ_REDIS_URL'), url or f'redis://127.0.0.1:{stack.enter_context(server_port())}')
        running = [stack.enter_context(Process(each, env)) for each in (command, worker) if each]
        wait_for('the program to end', lambda: any(each.child.poll() is not None for each in running), seconds)
        assert running[0].child.poll() == 0, 'the program failed, or its worker ended'
        missing = set(parts.split(', ')) - set(running[0].text().splitlines())
        assert not missing, missing
        for each in running:
            assert not re.search(r'unknown command|ResponseError|CommandError|ReplyError', each.text()), 'a command was refused'


def check_failover(producer_command, worker_command, recover_command=None, supervised=False):
    """Kills and restarts each node while jobs are added and run, beginning with the leader. The producer and the worker
    lose their own node at least once. A `supervised` worker is started again when it exits. `recover_command`
    requeues the jobs that the library has left stranded."""
    with Cluster(3) as cluster:
        wait_raised(cluster)
        env = {'NODE_PORTS': ' '.join(str(node.resp) for node in cluster.all)}
        with Process(producer_command, env) as producer, Process(worker_command, env) as worker:
            def ran():
                if supervised and worker.child.poll() is not None:
                    worker.kill()
                    worker.start()
                assert supervised or worker.child.poll() is None, 'the worker ended'
                return worker.jobs('ran')

            def wait_for_new_jobs(when):
                newest = max(producer.jobs('added'), default=0)
                wait_for(f'new jobs to run {when}', lambda: sum(number > newest for number in ran()) >= 20, 45)

            wait_for_new_jobs('with all nodes')
            leader = leader_of_database_0(cluster)
            for node in sorted(cluster.all, key=lambda node: node is not leader):
                node.kill()
                wait_for_new_jobs(f'without {node.name}')
                node.start()
                cluster.wait_ready()
            producer.child.stdin.close()
            assert producer.child.wait(20 * SLOW) == 0
            added = producer.jobs('added')
            assert len(added) >= 60, added

            def all_ran():
                if recover_command and not added <= ran():
                    recovered = run(*recover_command, cwd=HERE, env=producer.env)
                    assert recovered.returncode == 0, recovered.stderr
                return added <= ran()

            try:
                wait_for('all jobs to run', all_ran, 45)
            except AssertionError as error:
                raise AssertionError(f'{error}; of {len(added)} jobs, these never ran: {sorted(added - ran())}') from None


def javascript(*arguments):
    node_modules(os.path.dirname(HERE))
    return ['node', *arguments]


def python(library, *arguments):
    if run(PYTHON, '-c', f'import importlib.util as u; exit(not u.find_spec("{library}"))').returncode:
        raise Skip(f'python3-{library} is not installed')
    return [PYTHON, *arguments]


def celery_worker(module):
    return python('celery', '-m', 'celery', '-A', module, 'worker', '--concurrency', '2')


def sidekiq_commands(program):
    """Returns the commands of the program and of its worker."""
    if not shutil.which('sidekiq'):
        raise Skip('ruby-sidekiq is not installed')
    return ['ruby', program], ['sidekiq', '-r', f'./{program}']


def test_bullmq():
    check_program(javascript('bullmq.mjs'), 'priorities, delays, retries, flows, queueEvents, schedulers, clean')


def test_bullmq_with_many_jobs():
    check_program(javascript('bullmq_large.mjs'), 'clean completed, clean wait, clean delayed, drain, obliterate', seconds=170)


def test_bull():
    check_program(javascript('bull.mjs'), 'priorities and events, delays and retries, clean and obliterate')


def test_bee_queue():
    check_program(javascript('bee_queue.mjs'), 'results and progress, retries and delays, destroy')


def test_node_resque():
    check_program(javascript('node_resque.mjs'), 'queues and locks, scheduler, failures')


def test_celery():
    check_program(python('celery', 'celery_tasks.py'), 'results, delays_and_retries, priorities, control, events', celery_worker('celery_tasks'))


def test_rq():
    worker = python('rq', '-m', 'rq.cli', 'worker', '--with-scheduler', 'urgent', 'default')
    check_program(python('rq', 'rq_jobs.py'), 'results and dependencies, retries, scheduler, commands, empty', worker)


def test_sidekiq():
    program, worker = sidekiq_commands('sidekiq_jobs.rb')
    check_program(program, 'queues, scheduled jobs, retries, statistics and signals', worker)


def test_symfony_messenger():
    need_php('Symfony/Component/Messenger/Bridge/Redis', 'php-symfony-redis-messenger')
    check_program(['php', 'symfony_messenger.php'], 'order, delays, redelivery')


def test_laravel():
    need_php('Illuminate/Queue', 'php-illuminate-queue')
    check_program(['php', 'laravel_queue.php'], 'order, delays, retries, clear')


def test_bullmq_when_nodes_die():
    check_failover(javascript('bullmq_failover.mjs', 'produce'), javascript('bullmq_failover.mjs', 'work'))


def test_celery_when_nodes_die():
    produce, recover = (python('celery', 'celery_failover.py', role) for role in ('produce', 'recover'))
    check_failover(produce, celery_worker('celery_failover'), recover)


def test_rq_when_nodes_die():
    check_failover(*(python('rq', 'rq_failover.py', role) for role in ('produce', 'work', 'recover')), supervised=True)


def test_sidekiq_when_nodes_die():
    check_failover(*sidekiq_commands('sidekiq_failover.rb'))


def test_a_pop_stays_unconfirmed_while_the_worker_records_its_job():
    """Celery records a popped job through a second connection. If the node dies before that, the job must go back."""
    needs_one_program('blocking pops need cluster version 8')
    with Cluster(1) as cluster, cluster.nodes[0].client() as worker, cluster.nodes[0].client() as second:
        def unconfirmed():
            return int(re.search(r'unconfirmed_pops:(\d+)', second.cmd('INFO', 'stats'))[1])

        def survives_other_writes():  # A slow machine may use up the second that a silent client has, so this is repeated.
            worker.cmd('PING')
            wait_for('earlier pops to be confirmed', lambda: unconfirmed() == 0)
            second.cmd('LPUSH', 'jobs', 'job')
            assert worker.cmd('BRPOP', 'jobs', 0) == ['jobs', 'job']
            for attempt in range(20):
                second.cmd('HSET', 'unacked', 'job', attempt)
            return unconfirmed() == 1

        wait_raised(cluster)
        wait_for('a pop that is not confirmed', survives_other_writes)
        wait_for('the pop of a silent client to be confirmed', lambda: unconfirmed() == 0)
        assert second.cmd('LLEN', 'jobs') == 0
