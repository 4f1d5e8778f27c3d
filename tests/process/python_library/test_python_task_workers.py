"""The command `python -m synaxis worker`: stopping, and replacing or killing its processes."""
import contextlib
import os
import re
import signal
import sys
from pathlib import Path

from harness import ROOT, wait_for
from python_library.test_python_tasks import application
from support.python_client_help import LONG, PATIENCE
from support.task_workers import Project
from traits import traits

TRAITS = traits(tier='full')

WORKER = ('-m', 'synaxis', 'worker', 'shop:app')
SHOP = '''
import asyncio, os, re, time, synaxis
app = synaxis.Tasks(retries=0)
ballast = []

@app.task(queue='slow')
def hold():
    synaxis.current_job().progress(os.getpid())
    while not os.path.exists('release'):
        time.sleep(0.02)
    return os.getpid()

@app.task
def hang(with_gil):
    re.match('(a*)*b', 'a' * 99) if with_gil else time.sleep(3600)

@app.task
async def block():
    time.sleep(3600)

@app.task(queue='slow')
async def await_release():
    await synaxis.current_job().aprogress(os.getpid())
    while not os.path.exists('release'):
        await asyncio.sleep(0.02)
    return os.getpid()

@app.task
def grow(mib):
    ballast.append(b'x' * (mib << 20))
    return os.getpid()

@app.task
def crash():
    os._exit(9)
'''


@contextlib.contextmanager
def shop(files=None):
    with application(result_ttl=LONG) as (app, _):
        yield app, Project([app.node], sys.executable, files or {'shop.py': SHOP})


def held(app, task='hold', **options):
    """Returns a running job that waits for the file `release`, and the ID of its process."""
    job = app.remote(task, queue='slow', **options).enqueue()
    return job, wait_for('the job to start', lambda: job.status().progress, PATIENCE)


def is_gone(pid):
    try:
        return Path(f'/proc/{pid}/stat').read_text().rpartition(')')[2].split()[0] == 'Z'
    except OSError:
        return True


@traits(tier='extended')
def test_the_manuals_first_task_and_ctrl_c():
    module, producer = re.findall(r'test_python_task_workers runs it -->\n```python\n(.*?)```', Path(ROOT, 'docs/tasks.md').read_text(), re.S)
    with shop({'shop.py': module + SHOP.replace('app = synaxis.Tasks(retries=0)', '')}) as (app, project), project.started(*WORKER) as worker:
        assert project.run('-c', producer) == "{'url': 'a.png', 'width': 640}\n"
        job, pid = held(app)
        os.killpg(worker.pid, signal.SIGINT)
        wait_for('the stop', lambda: 'stopping' in project.log(), PATIENCE)
        (project.folder / 'release').touch()
        assert worker.wait(PATIENCE) == 0 and job.result(PATIENCE) == pid
        assert 'of shop.resize has returned' in project.log() and 'Traceback' not in project.log()


def test_a_second_request_to_stop_returns_the_jobs():
    with shop() as (app, project):
        with project.started(*WORKER, '--grace', str(LONG), '--visibility', str(LONG)) as worker:
            job, _ = held(app)
            worker.terminate()
            wait_for('the stop', lambda: 'stopping' in project.log(), PATIENCE)
            wait_for('a signal that is no echo', lambda: worker.terminate() or worker.poll() is not None, PATIENCE)
            assert worker.returncode == 1
            assert (job.status().state, job.status().attempts) == ('ready', 0)


def check_overrun(call, *flags, limit=0.5, **options):
    with shop() as (app, project), project.started(*WORKER, *flags):
        innocent, pid = held(app, **options)
        status = app.remote(call[0], time_limit=limit).enqueue(*call[1:]).wait(PATIENCE)
        assert (status.state, status.attempts, status.error.type) == ('failed', 1, 'TimeoutError'), status
        wait_for('the kill', lambda: is_gone(pid), PATIENCE)
        (project.folder / 'release').touch()
        status = innocent.wait(PATIENCE)
        assert (status.state, status.attempts) == ('succeeded', 1) and status.result != pid, status


@traits(tier='extended')
def test_a_hung_job_is_killed_and_costs_the_others_no_attempt():
    with shop() as (app, project), project.started(*WORKER, '--grace', '3', '--visibility', str(LONG)):
        innocent, pid = held(app)
        assert app.remote('hang', time_limit=0.1).enqueue(False).wait(PATIENCE).error.type == 'TimeoutError'
        wait_for('the retirement', lambda: 'is being replaced' in project.log(), PATIENCE)
        assert app.remote('grow', delay=4).enqueue(0).result(PATIENCE) != pid  # The delay outlasts the grace period.
        (project.folder / 'release').touch()
        assert innocent.result(PATIENCE) == pid
        wait_for('the end of the hung process', lambda: is_gone(pid), PATIENCE)


def test_only_a_few_processes_retire_at_a_time():
    flags = '--max-jobs', '1', '--queues', 'slow', '--visibility', str(LONG), '--grace', str(LONG)
    with shop() as (app, project), project.started(*WORKER, *flags):
        jobs = [held(app) for _ in range(3)]
        last = app.remote('hold', queue='slow').enqueue()
        wait_for('the bound', lambda: 'one of the 3 that retire' in project.log(), PATIENCE)
        assert last.status().state == 'ready'
        (project.folder / 'release').touch()
        assert last.result(PATIENCE) and all(job.result(PATIENCE) == pid for job, pid in jobs)


def test_the_newest_retiring_process_makes_room():
    with shop() as (app, project), project.started(*WORKER, '--grace', '3', '--visibility', str(LONG)):
        jobs = []
        for count in 1, 2, 3:
            jobs.append(held(app))
            assert app.remote('hang', time_limit=0.1).enqueue(False).wait(PATIENCE).error.type == 'TimeoutError'
            wait_for('the retirement', lambda count=count: project.log().count('is being replaced') == count, PATIENCE)
            assert count == 3 or app.remote('grow', delay=2).enqueue(0).result(PATIENCE) != jobs[-1][1]
        newest, pid = jobs.pop()
        wait_for('another process to run the job', lambda: newest.status().progress not in (None, pid), PATIENCE)
        (project.folder / 'release').touch()
        assert newest.result(PATIENCE) != pid and all(job.result(PATIENCE) == first for job, first in jobs)


def test_a_job_that_blocks_the_event_loop_is_killed_and_costs_the_others_no_attempt():
    check_overrun(['block'], '--grace', '0.2', '--visibility', str(LONG), task='await_release')


@traits(tier='extended')
def test_a_job_that_keeps_the_gil_is_killed_and_costs_the_others_no_attempt():
    check_overrun(['hang', True], '--visibility', str(LONG))


def test_a_job_that_keeps_the_gil_outlasts_the_others_timeouts_and_limits():
    check_overrun(['hang', True], '--visibility', '8', limit=12, time_limit=10)


def test_processes_that_grow_or_die_are_replaced_and_a_crashing_job_fails_alone():
    with shop() as (app, project):
        app.queue().alter(backoff=0.001)
        grow = app.remote('grow')
        with project.started(*WORKER, '--max-memory', '100', '--concurrency', '4', '--visibility', str(LONG)):
            pid = grow.enqueue(0).result(PATIENCE)
            assert grow.enqueue(100).result(PATIENCE) == pid
            wait_for('the end of the grown process', lambda: is_gone(pid), PATIENCE)
            crash, others = app.remote('crash').enqueue(), [grow.enqueue(0) for _ in range(3)]
            assert 'lost its worker' in crash.wait(4 * PATIENCE).error.message and crash.status().attempts == 6  # The last only reports the crash.
            assert project.log().count('has died with the exit code 9') == 5
            assert all(job.result(PATIENCE) for job in others)


def test_processes_run_until_the_queues_are_empty():
    with shop() as (app, project):
        jobs = [app.remote('grow').enqueue(0) for _ in range(6)]
        project.run(*WORKER, '--until-empty', '--processes', '2', '--max-jobs', '2', '--queues', 'tasks')
        assert len({job.result(PATIENCE) for job in jobs}) >= 3


def test_mistakes_end_the_command():
    with shop() as (_, project):
        assert "No module named 'absent'" in project.run(*WORKER[:-1], 'absent:app', code=1)
        assert 'is not a synaxis.Tasks' in project.run(*WORKER[:-1], 'shop:ballast', code=1)
        assert 'must be from 1' in project.run(*WORKER, '--processes', '0', code=2)
        project.env['SYNAXIS_NODES'] = ''
        assert 'set SYNAXIS_NODES' in project.run(*WORKER, code=1)
