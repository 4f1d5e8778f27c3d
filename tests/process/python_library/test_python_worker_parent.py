"""Python's worker as a parent: its tasks' subprocesses, signals, crashes and logs."""
import multiprocessing
import os
import signal
from pathlib import Path

from harness import wait_for
from python_library.test_python_task_workers import SHOP, WORKER, held, is_gone, shop
from support.python_client_help import PATIENCE
from traits import traits

TRAITS = traits(tier='full')

FILES = {'shop.py': SHOP + '''
import multiprocessing, signal, subprocess

@app.task
def start_children():
    codes = []
    for _ in range(20):
        child = multiprocessing.get_context('fork').Process(target=time.sleep, args=(3600,))
        child.start()
        child.terminate()
        child.join()
        codes.append(child.exitcode)
    program = subprocess.Popen(['sleep', '3600'])
    program.send_signal(signal.SIGINT)
    return [*set(codes), program.wait(), multiprocessing.get_start_method()]

@app.task(queue='slow')
def convert(with_gil=False):
    program = subprocess.Popen(['sleep', '3600'])
    with open('pids', 'w') as file:
        file.write(f'{os.getpid()} {program.pid}')
    hang(True) if with_gil else program.wait()

@app.task(queue='slow')
async def convert_async():
    program = await asyncio.create_subprocess_exec('sleep', '3600')
    with open('pids', 'w') as file:
        file.write(f'{os.getpid()} {program.pid}')
    await program.wait()

@app.task
def leave_orphan():
    subprocess.run('true &', shell=True, capture_output=True)

@app.task(queue='slow')
def outlive_crashes():
    time.sleep(1)

@app.task
def crash_beside():
    time.sleep(0.3)
    os._exit(9)

@app.task
def decline():
    raise ValueError('the card was declined')
'''}


def converting(app, project, *args, task='convert', **options):
    """Starts a job with a subprocess, and returns the IDs of its process and of that."""
    path = project.folder / 'pids'
    path.write_text('')
    job = app.remote(task, queue='slow', **options).enqueue(*args)
    return job, *map(int, wait_for('the subprocess', path.read_text, PATIENCE).split())


def wait_until_gone(*pids):
    wait_for('the processes to end', lambda: all(map(is_gone, pids)), PATIENCE)


@traits(tier='extended')
def test_a_tasks_children_get_default_signals_and_the_default_start_method():
    files = {'shop.py': 'import signal; signal.signal(signal.SIGINT, signal.default_int_handler)' + FILES['shop.py']}
    expected = [-signal.SIGTERM, -signal.SIGINT, multiprocessing.get_all_start_methods()[0]]
    for words in WORKER, ('-c', 'import shop; shop.app.work()'):
        with shop(files) as (app, project), project.started(*words):
            assert app.remote('start_children').enqueue().result(PATIENCE) == expected


def test_a_subprocess_ends_at_the_time_limit_after_a_crash_and_after_the_grace_period():
    with shop(FILES) as (app, project), project.started(*WORKER, '--grace', '1') as worker:
        for task, args in ('convert', [False]), ('convert', [True]), ('convert_async', []):
            wait_until_gone(*converting(app, project, *args, task=task, time_limit=1)[1:])
        job, pid, program = converting(app, project)
        job.cancel(force=True)
        os.kill(pid, signal.SIGKILL)
        wait_until_gone(program)
        _, pid, program = converting(app, project)
        worker.terminate()
        wait_until_gone(pid, program)


def test_a_subprocess_ends_before_its_job_is_retried_although_its_process_lives_on():
    with shop(FILES) as (app, project), project.started(*WORKER, '--concurrency', '2'):
        neighbour, pid, spared = converting(app, project)
        _, same_pid, program = converting(app, project, time_limit=0.2)
        wait_until_gone(program)
        assert pid == same_pid and not is_gone(spared)
        os.kill(spared, signal.SIGKILL)
        assert neighbour.wait(PATIENCE).state == 'succeeded'


def test_a_process_that_is_slow_to_exit_from_empty_queues_is_not_replaced():
    files = {'shop.py': FILES['shop.py'] + '''
import threading
if multiprocessing.parent_process():
    threading.Thread(target=time.sleep, args=(3600,)).start()
'''}
    with shop(files) as (app, project), project.started(*WORKER, '--until-empty', '--grace', '0.1') as worker:
        assert worker.wait(PATIENCE) == 0


@traits(tier='extended')
def test_nothing_outlives_the_command():
    files = {'shop.py': 'import signal; signal.signal(signal.SIGHUP, signal.SIG_DFL)' + FILES['shop.py']}
    for number, code in (signal.SIGKILL, -signal.SIGKILL), (signal.SIGHUP, 1):
        with shop(files) as (app, project), project.started(*WORKER, '--grace', '0') as worker:
            _, *pids = converting(app, project, True)
            worker.send_signal(number)
            wait_until_gone(*pids)
            assert worker.wait(PATIENCE) == code


def test_as_pid_1_the_command_leaves_no_zombies():
    def children(pid):
        return [int(child) for path in Path(f'/proc/{pid}/task').glob('*/children') for child in path.read_text().split()]

    with shop(FILES) as (app, project):
        python, project.python = project.python, 'unshare'
        with project.started('--map-root-user', '--pid', '--fork', python, *WORKER) as wrapper:
            app.remote('grow').enqueue(0).result(PATIENCE)
            first, = children(wrapper.pid)
            before = children(first)
            app.remote('leave_orphan').enqueue().result(PATIENCE)
            wait_for('the orphan to be collected', lambda: children(first) == before, PATIENCE)
            os.kill(first, signal.SIGTERM)
            assert wrapper.wait(PATIENCE) == 0


def test_a_request_to_stop_that_arrives_twice_is_one():
    # The process signals itself, so that no delay of this test can separate the two signals.
    echo = '''
import threading

def stop_twice():
    while not os.path.exists('stop'):
        time.sleep(0.02)
    os.remove('stop')
    for _ in range(2):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        time.sleep(0.1)
    time.sleep(0.3)
    open('release', 'w').close()

if not multiprocessing.parent_process():
    threading.Thread(target=stop_twice, daemon=True).start()
'''
    with shop({'shop.py': FILES['shop.py'] + echo}) as (app, project):
        for words in WORKER, ('-c', 'import shop; shop.app.work()'):
            with project.started(*words) as worker:
                job, pid = held(app)
                (project.folder / 'stop').touch()
                assert worker.wait(PATIENCE) == 0 and job.result(PATIENCE) == pid
                (project.folder / 'release').unlink()


def test_a_later_signal_ends_a_worker_in_the_applications_process():
    with shop() as (app, project), project.started('-c', 'import shop; shop.app.work()') as worker:
        held(app)
        wait_for('a signal that is no echo', lambda: worker.terminate() or worker.poll() is not None, PATIENCE)
        assert worker.returncode == -signal.SIGTERM


def test_a_crashing_job_makes_no_job_of_another_queue_a_dead_letter():
    with shop(FILES) as (app, project):
        for queue in 'tasks', 'slow':
            app.queue(queue).alter(backoff=0.001)
        healthy, greedy = app.remote('outlive_crashes', queue='slow').enqueue(), app.remote('crash_beside').enqueue()
        with project.started(*WORKER):
            assert (healthy.wait(4 * PATIENCE).state, greedy.wait(4 * PATIENCE).state) == ('succeeded', 'failed')
            assert project.log().count('crash_beside has lost its worker in attempt 1, and is retried') == 1


def test_a_long_last_attempt_keeps_its_process_to_itself():
    with shop({'shop.py': SHOP + 'synaxis._isolation.PAUSE_MAX = 1'}) as (app, project):
        app.queue('slow').alter(backoff=0.001, max_deliveries=2)
        with project.started(*WORKER):
            job, pid = held(app)
            os.kill(pid, signal.SIGKILL)
            wait_for('the retirement', lambda: 'must stay apart' in project.log(), PATIENCE)
            assert app.remote('grow').enqueue(0).result(PATIENCE) != job.status().progress
            (project.folder / 'release').touch()
            assert job.result(PATIENCE)


def test_a_failure_is_logged_under_any_ordinary_configuration():
    to_root = {'version': 1, 'handlers': {'all': {'class': 'logging.StreamHandler'}}, 'root': {'handlers': ['all']}}
    with shop(FILES) as (app, project):
        for setup in 'pass', 'logging.basicConfig()', f'logging.config.dictConfig({to_root})', 'logging.config.dictConfig({"version": 1})':
            (project.folder / 'shop.py').write_text(f'{FILES["shop.py"]}import logging.config\n{setup}\n')
            for words in (*WORKER, '--until-empty'), ('-c', 'import shop; shop.app.work(until_empty=True)'):
                app.remote('decline').enqueue()
                assert project.run(*words).count('has failed for good') == 1, (setup, words)


def test_the_failure_hook_hears_of_time_limits_and_crashes():
    hook = '''
@app.on_failure
def note(job, error):
    open(f'heard {job.id} {type(error).__name__} {job.args}', 'w').close()
'''
    with shop({'shop.py': SHOP + hook}) as (app, project):
        app.queue().alter(backoff=0.001)
        app.queue('slow').alter(max_deliveries=1)
        with project.started(*WORKER):
            for task, args, options, error in (('hang', [False], {'time_limit': 0.1}, 'TimeoutError'),
                                               ('hang', [True], {'time_limit': 0.1}, 'TimeoutError'),
                                               ('crash', [], {'queue': 'slow'}, 'DeadLetter'), ('crash', [], {}, 'DeadLetter')):
                job = app.remote(task, **options).enqueue(*args)
                assert job.wait(4 * PATIENCE).error.type == error
                assert (project.folder / f'heard {job.id} {error} {args}').exists(), (task, args, options)


def test_a_job_sees_that_its_worker_is_stopping_or_being_replaced():
    watch = '''
@app.task
def watch():
    job = synaxis.current_job()
    job.progress([job.stopping])
    while not job.stopping:
        time.sleep(0.02)
    return True
'''
    for words in WORKER, ('-c', 'import shop; shop.app.work()'):
        with shop({'shop.py': SHOP + watch}) as (app, project), project.started(*words) as worker:
            job = app.remote('watch').enqueue()
            assert wait_for('the job to start', lambda job=job: job.status().progress, PATIENCE) == [False]
            worker.terminate()
            assert job.result(PATIENCE) and worker.wait(PATIENCE) == 0
    with shop({'shop.py': SHOP + watch}) as (app, project), project.started(*WORKER, '--max-jobs', '1'):
        assert app.remote('watch').enqueue().result(PATIENCE)
