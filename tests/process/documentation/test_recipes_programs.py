"""Runs the long-lived recipes and the example programs through failures and rolling restarts (tests/recipes.md)."""
import itertools
import os
import shlex
import signal

from documentation.test_examples_go import example, send, token_of, unfinished
from harness import ROOT, SLOW, wait_for
from streams_compare import Redis
from support.import_support import pipeline
from support.manual_examples import RUN, is_missing, read
from support.manual_pages import examples
from support.programs import celery_worker, python
from support.recipes import finish, help_example, manual, rolling_restart, shell
from traits import traits

TRAITS = traits(tier='full')

# The script's child does the work. It records an overlap if the child of an earlier run is still alive.
EXCLUSIVE_SCRIPT = "flock -n -E 99 guard sh -c 'echo $0 >>started; sleep 600' $RUN; [ $? != 99 ] || echo $RUN >>overlaps; exit 1"


def test_scripts_under_a_lock_take_turns():
    with shell(3) as sh:
        sh.script('serve.sh', EXCLUSIVE_SCRIPT)
        recipe = manual('docs/locks.md', 'lock run primary').replace(' -- ', ' --ttl 15s -- ')
        runs = [sh.start(f'RUN={number} exec {recipe}') for number in range(3)]
        wait_for('a leader', lambda: sh.lines('started'))
        for _ in range(2):
            rolling_restart(sh.cluster)
        assert all(run.child.poll() is None for run in runs)
        for turn, number in enumerate((signal.SIGTERM, signal.SIGKILL), 1):
            assert len(sh.lines('started')) == turn
            leader = runs[int(sh.lines('started')[-1])]
            leader.child.send_signal(number)
            finish(leader, succeeds=False)
            wait_for('the next leader', lambda turn=turn: sh.lines('overlaps') or len(sh.lines('started')) > turn, 60)
            assert not sh.lines('overlaps')
        sh.script('backup.sh', 'exit $CODE')
        for code in (1, 0):
            sh.run(f'CODE={code} ' + manual('README.md', 'lock run nightly').removeprefix('build/'), succeeds=code == 0)


def test_queue_commands_and_backups_go_through_a_rolling_restart():
    with shell(3) as sh:
        sh.send('QUEUE.CREATE', 'orders', 'VISIBILITY', 3000, 'BACKOFF', 10, 'MAXDELIVER', 100, 'MAXAGE', 3_600_000)
        sh.script('bill', 'read order; if [ -e tried-$order ]; then echo $order >>billed; else >tried-$order; exit 1; fi')
        recipes = [help_example('queue work', './bill'), help_example('queue consume', '>>orders.log')]
        interrupted, lasting = ([sh.start(f'exec {recipe}') for recipe in recipes] for _ in range(2))
        tail = sh.start('exec synaxis queue tail orders -f')
        publisher = sh.start('exec synaxis queue publish orders --timeout 30s')
        orders, backups = ['first'], []
        os.write(publisher.child.stdin.fileno(), b'first\n')
        wait_for('all to start', lambda: 'first' in tail.text() and [row['members'] for row in sh.send('QUEUE.GROUPS', 'orders')] == [2, 2])

        def load():
            orders.extend(map(str, range(len(orders), len(orders) + 40)))
            os.write(publisher.child.stdin.fileno(), '\n'.join([*orders[-40:], '']).encode())
            backups.append(sh.start(help_example('backup', '--keep').replace('7', '2')))

        rolling_restart(sh.cluster, load)
        load()
        for run in interrupted:
            run.child.terminate()
        publisher.child.stdin.close()
        for run in (publisher, *backups):
            finish(run)
        wait_for('all orders', lambda: set(orders) == set(sh.lines('billed')) == set(sh.lines('orders.log')) <= set(tail.text().split()), 90)
        assert sh.stored('orders') == len(orders) and all(run.child.poll() is None for run in lasting)
        sh.run('set backups/*.backup; [ $# = 2 ] && synaxis inspect $1 && synaxis inspect $2')


def test_exports_and_imports_go_through_a_rolling_restart():
    with shell(3) as sh, Redis() as redis:
        with sh.cluster.all[0].client() as client:
            pipeline(client, [('RPUSH', f'bull:{number}', 'a', 'b') for number in range(3000)])
        runs = []
        rolling_restart(sh.cluster, lambda: runs.extend(sh.start(help_example('export', 'dump.rdb')) for _ in range(2)))
        runs.append(sh.start(f'synaxis export redis://127.0.0.1:{redis.port} --delete'))
        for run in runs:
            assert run.child.wait(90 * SLOW) == 0 or 'is writing dump.rdb' in run.text(), run.text()
        sh.run('synaxis import dump.rdb --check')
        databases = itertools.count(1)
        rolling_restart(sh.cluster, lambda: runs.append(sh.start(f'synaxis import redis://127.0.0.1:{redis.port}/0 --db {next(databases)} --delete')))
        for database, run in enumerate(runs[-3:], 1):
            finish(run)
            assert '3000 verified' in sh.run(f'synaxis import dump.rdb --source-db 0 --db {database} --check')
        sh.run('false | synaxis import - --delete', succeeds=False)
        sh.run('synaxis export - >/dev/full', succeeds=False)
        assert sh.send('DBSIZE') == 3000


def test_a_celery_task_that_fails_is_retried():
    with shell() as sh:
        sh.env['PYTHONPATH'] = f'{ROOT}/examples'
        worker = sh.start(shlex.join([*celery_worker('celery_worker'), '--loglevel', 'info']))
        sh.run(shlex.join(python('celery', '-m', 'celery_worker', 'late.csv')))
        wait_for('the failure', lambda: 'FileNotFoundError' in worker.text(), 60)
        sh.run('touch late.csv')
        wait_for('the checksum', lambda: sh.lines('late.csv.sha256'), 60)


def test_the_python_examples_go_through_a_rolling_restart():
    with shell(3) as sh:
        sh.env['PYTHONPATH'] = f'{ROOT}/examples'
        sh.script('bin/python3', f'exec {python("redis")[0]} -m "${{1%.py}}" "${{@:2}}"')
        nightly = manual('examples/README.md', 'lock run nightly-report').split('\n')[0].removeprefix('../build/').replace('/tmp/', '')
        sh.run(f'echo tea,many >orders.csv; {nightly}', succeeds=False)
        assert sh.send('GET', 'report:sales') is None
        report = sh.start(f'rm orders.csv; mkfifo orders.csv; {nightly} &\n(echo reading >&2; read; echo tea,2) >orders.csv; wait $!')
        sh.send('QUEUE.CREATE', 'payments', 'VISIBILITY', 2000, 'BACKOFF', 10, 'MAXDELIVER', 100)
        workers = [sh.start(f'exec python3 exactly_once_worker.py worker-{number}') for number in (1, 2)]
        wait_for('all to start', lambda: 'reading' in report.text() and [row['members'] for row in sh.send('QUEUE.GROUPS', 'payments')] == [2])
        rolling_restart(sh.cluster, lambda: sh.run("seq -f %g,1 200 | synaxis queue publish 'payments' --key-sep , --timeout 30s"))
        sh.run(nightly, succeeds=False)
        report.child.stdin.close()
        finish(report)
        wait_for('all payments', lambda: sh.stored('payments') == 0, 90)
        assert sh.send('HVALS', 'balances') == ['3'] * 200 and sh.send('GET', 'report:sales') == '{"tea": 2}'
        assert all(worker.child.poll() is None for worker in workers)


def test_the_go_lock_goes_through_a_rolling_restart():
    with example('lock', members=3) as (cluster, _, start):
        holder = start('-work', '10m')
        token = token_of(holder)
        waiter = start('-work', '0s')
        rolling_restart(cluster)
        assert holder.child.poll() is None and 'token' not in waiter.text()
        holder.child.terminate()
        finish(holder, succeeds=False)
        assert 'complete' in finish(waiter) and token_of(waiter) > token


def test_go_workers_go_through_a_rolling_restart():
    with example('worker', members=3) as (cluster, gateway, start):
        workers = [start(), start()]
        rolling_restart(cluster, lambda: send(gateway, 'QUEUE.PUBLISHBATCH', 'jobs', 50, *['100ms'] * 50))
        wait_for('all jobs', lambda: unfinished(gateway) == 0, 90)
        assert not send(gateway, 'QUEUE.DLQ', 'jobs', 'GROUP', 'workers') and all(worker.child.poll() is None for worker in workers)


def test_the_drivers_examples_fail_without_their_lock():
    with shell() as sh:
        sh.send('LOCK.ACQUIRE', 'nightly', 'EXCLUSIVE', 'TTL', 3_600_000)
        programs = [one for one in examples(read('docs/clients.md')) if not is_missing(one.language, sh.home)]
        for program in programs:
            (sh.home / f'lock.{program.language}').write_text(sh.translate(program.code.replace('5000', '1')))
            output = sh.run(RUN[program.language].format(f'./lock.{program.language}'), succeeds=False)
            assert 'nightly held by' in output or (program.language, output) == ('c', ''), output
