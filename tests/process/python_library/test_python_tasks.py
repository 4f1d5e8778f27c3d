"""synaxis.Tasks in one process: options, failures, outcomes, chains and hooks."""
import asyncio
import contextlib
import contextvars
import hashlib
import logging
import queue
import threading
import time
import unittest
from datetime import datetime, timedelta, timezone
from unittest import mock

from harness import wait_for
from support.python_client_help import LONG, PATIENCE, addresses, ask, in_background, one_node, raises, synaxis

logging.getLogger('synaxis.tasks').addHandler(logging.NullHandler())


@contextlib.contextmanager
def application(env=None, **options):
    with one_node(**env or {}) as (node, client), contextlib.closing(synaxis.Tasks(addresses(node), backoff=0, **options)) as app:
        app.node = node
        yield app, client


@contextlib.contextmanager
def running(app, **options):
    stop = threading.Event()
    worker = in_background(app.work, stop=stop, **{'visibility': LONG, **options})
    try:
        yield
    finally:
        stop.set()
        worker.result(PATIENCE)


def drain(app, **options):
    in_background(app.work, until_empty=True, visibility=LONG, **options).result(PATIENCE)


def test_a_job_has_the_agreed_message_and_outcome():
    with application() as (app, client):
        @app.task
        def add(a, b=0):
            return a + b

        job = add.options(retries=1, time_limit=None, backoff=2).enqueue(1, b=2)
        message, = client.command('QUEUE.PEEK', 'tasks', 0, 0)
        assert b'{"args":[1],"kwargs":{"b":2}}' in message
        assert [b'task', f'{__name__}.add'.encode(), b'task-options', b'{"retries":1,"backoff_ms":2000,"time_limit_ms":0}'] in message
        assert job.status().state == 'ready' and add(2, 3) == 5
        with raises(synaxis.JobTimeoutError):
            job.result(timeout=0)
        unrecorded = add.options(result_ttl=0).enqueue(1)
        drain(app)
        stored = ask(app.node, 'QUEUE.DESCRIBE', 'tasks', job.id)
        assert (stored['state'], stored['result'], stored['result_type']) == ('succeeded', '3', 'json')
        status = job.status()
        assert (status.task, status.attempts, status.result, status.error, status.outcome) == (add.name, 1, 3, None, 'succeeded')
        assert status.enqueued_at <= status.started_at <= status.finished_at
        assert client.command('KEYS', '*') == [] and b'cmdstat_multi' not in client.command('INFO', 'commandstats')
        assert app.job(job.id).result() == 3
        wait_for('a result without waiting', lambda: not in_background(job.result, 0).exception(PATIENCE))
        for unknown in unrecorded, app.job('tasks:0:99'), app.job('tasks:7:0'), app.job('absent:0:0'):
            assert unknown.status().state == 'unknown' and not unknown.cancel()
            with raises(synaxis.JobError, 'no outcome'):
                unknown.result()


def test_mistakes_are_refused_before_anything_is_sent():
    app = synaxis.Tasks()

    @app.task
    def send(to, when=None):
        pass

    for kind, words, mistake in (
            (TypeError, "argument 'when' of the task '.*send' is not JSON.*datetime", lambda: send.enqueue('a', when=datetime.now())),
            (TypeError, 'argument 1 .* not JSON', lambda: send.enqueue(float('nan'))),
            (TypeError, "do not fit.*'to'", send.enqueue), (ValueError, 'the limit is', lambda: send.enqueue('x' * 2**20)),
            (TypeError, "'countdown' is not an option", lambda: send.options(countdown=3)),
            (TypeError, 'time zone', lambda: send.options(at=datetime.now())), (ValueError, 'priority', lambda: send.options(priority=4)),
            (TypeError, 'exception classes', lambda: app.task(retry_on='OSError')), (TypeError, 'name=', lambda: app.task('send')),
            (ValueError, 'already', lambda: app.task(name=send.name)(lambda: 0)), (RuntimeError, 'no job', lambda: send.chain('a')),
            (TypeError, 'either every', lambda: send.schedule('daily', 'a')), (ValueError, 'not the ID', lambda: app.job('7'))):
        with raises(kind, words):
            mistake()


def test_failures_are_retried_as_the_options_say():
    with application(retries=2) as (app, client):
        failures = {'os': OSError('down'), 'key': KeyError('k'), 'retry': synaxis.Retry(0), 'dead': synaxis.DeadLetter('no'),
                    'exit': SystemExit(3)}
        postponements = [synaxis.Postpone(0)] * 4

        @app.task(retry_on=OSError)
        def fail(how):
            if how == 'postpone' and postponements:
                raise postponements.pop()
            if how in failures:
                raise failures[how]
            return {1} if how == 'set' else how

        jobs = {how: fail.enqueue(how) for how in (*failures, 'set', 'postpone')}
        jobs['more'] = fail.options(retries=6).enqueue('os')
        for how, payload, headers in (('plain', '{"args":[]}', {}), ('garbled', '[', {'task': 'fail'}),
                                      ('options', '{"args":[1]}', {'task': 'fail', 'task-options': '{"retries":"x"}'})):
            jobs[how] = app.job(client.queue('tasks').publish(payload, headers=headers))
        drain(app, concurrency=4)
        assert jobs.pop('postpone').status().attempts == 1
        found = {how: (status.attempts, status.error.type) for how, job in jobs.items() if (status := job.status()).state == 'failed'}
        assert found == {'os': (3, 'OSError'), 'key': (1, 'KeyError'), 'retry': (3, 'Retry'), 'exit': (1, 'SystemExit'), 'more': (7, 'OSError'),
                         'set': (1, 'TypeError'), **dict.fromkeys(('dead', 'plain', 'garbled', 'options'), (1, 'DeadLetter'))}, found
        with raises(synaxis.JobError, 'OSError: down') as caught:
            jobs['os'].result()
        assert caught.exception.code == 'DEAD' and caught.exception.trace.startswith('    at fail (')
        assert f'the result of the task {fail.name!r} is not JSON' in jobs['set'].status().error.message

        assert jobs['dead'].status().error == synaxis.Failure('DeadLetter', 'no', 'DeadLetter: no')
        assert not jobs['os'].cancel() and jobs['os'].status().error.type == 'OSError'

        del failures['os']
        app.queue().redrive([jobs['os'].id])
        assert jobs['os'].status().state == 'ready'
        drain(app)
        assert jobs['os'].result() == 'os'


def test_the_backoff_doubles():
    with application(retries=0) as (app, client):
        @app.task(retries=9, backoff=LONG, backoff_max=3 * LONG)
        def fail():
            raise OSError('down')

        def waits_after(job, attempts):
            state = client.queue('tasks').state(job.id, group='tasks')
            return (state.state, state.deliveries) == ('retrying', attempts) and state.remaining

        job = fail.enqueue()
        with running(app):
            for attempt in 1, 2, 3:
                assert round(wait_for('the retry', lambda: waits_after(job, attempt)) / LONG) == attempt
                assert str(job.status().error) == 'OSError: down'
                assert job.promote()


def test_an_error_is_read_back_from_its_reason():
    with application(retries=0) as (app, client):
        @app.task
        def fail():
            raise ValueError('line 1\nkey: value') from KeyError(7)

        job, timed_out = fail.enqueue(), fail.options(queue='once').enqueue()
        drain(app, queues=['tasks'])
        error = job.status().error
        assert (error.type, error.message) == ('ValueError', 'line 1\nkey: value')
        assert error.traceback.startswith('ValueError: line 1\nkey: value; caused by KeyError: 7\n    at fail ('), error
        client.queue('once').alter(max_deliveries=1)
        client.command('QUEUE.CONSUME', 'once', 'GROUP', 'tasks', 'CONSUMER', 'crashing', 'VISIBILITY', 100, 'SHARED')
        error = timed_out.wait(PATIENCE).error
        assert error.type == '' and error.message == error.traceback != ''


def test_waiting_for_a_deployment_costs_no_attempt_and_no_key():
    with application(retries=0) as (app, client):
        job = app.remote('new').enqueue()
        # On the worker's clock, the job has waited for a year.
        with mock.patch('synaxis._task_run.time', time=lambda: time.time() + 365 * 86400), running(app):
            for _ in range(6):
                wait_for('a postponement', job.promote)
            wait_for('the longest pause', lambda: 30 < (app.queue().state(job.id).remaining or 0) <= 60)
            assert "LookupError: this worker has no task named 'new'" in str(job.status().error)
        assert client.command('KEYS', '*') == []
        app.task(lambda: synaxis.current_job().attempt, name='new')
        job.promote()
        drain(app)
        assert job.result(PATIENCE) == 1


def test_an_id_belongs_to_its_task_and_a_job_can_be_rescheduled():
    with application() as (app, client):
        first, second = (app.task(len, name=name, id='é' * 200, delay=LONG) for name in ('first', 'second'))
        job, other = first.enqueue(''), second.enqueue('')
        assert first.enqueue('').id == job.id != other.id
        assert client.queue('tasks').publish('', id=hashlib.sha256(('first\0' + 'é' * 200).encode()).hexdigest()) == job.id
        with raises(synaxis.RefusedError, 'DUPLICATE'):
            first.options(nx=True).enqueue('')
        assert app.queue().counts().delayed == 2 and job.cancel()
        replacement = first.enqueue('')
        assert replacement.id != job.id and replacement.cancel()
        lead = app.task(lambda: first.options(delay=0).chain('chained'), name='lead').enqueue()
        assert client.queue('tasks').promote([other.id]) == 1 and not other.promote() and not app.job('absent:0:0').promote()
        overdue = first.options(id=None, delay=-5).enqueue('é' * 500_000 + '\ud800')
        drain(app)
        assert (other.result(PATIENCE), overdue.result(PATIENCE), lead.result(PATIENCE)) == (0, 500_001, None)
        assert app.job(f"tasks:0:{int(overdue.id.rpartition(':')[2]) + 1}").result(PATIENCE) == len('chained')


def test_a_worker_warns_of_a_topic_that_limits_the_attempts():
    with application() as (app, client):
        client.queue('tasks').limit(concurrency=1, group='tasks')
        with unittest.TestCase().assertLogs('synaxis.tasks', 'WARNING') as logs:
            drain(app)
        assert 'after 5 attempts' in logs.output[0] and logs.output[0].endswith('QUEUE.ALTER tasks MAXDELIVER 0')


def test_priorities_delays_ids_and_schedules():
    with application() as (app, _):
        seen = queue.Queue()
        note = app.task(lambda word='tick': seen.put(word), name='note', queue='notes')
        note.enqueue('low')
        assert len({note.options(priority=3, id='once').enqueue('high').id for _ in range(2)}) == 1
        later = [note.options(delay=LONG).enqueue(), note.options(at=datetime.now(timezone.utc) + timedelta(hours=1)).enqueue()]
        app.task(lambda: seen.put('tick'), name='tick', every=0.1)
        note.options(every=0.1, skip_overlap=True).schedule('tock', 'tock')
        drain(app)
        assert [*seen.queue] == ['high', 'low'] and [job.status().state for job in later] == ['delayed'] * 2
        with running(app):
            wait_for('both schedules', lambda: {'tick', 'tock'} <= {*seen.queue.copy()})
            wait_for('an occurrence after one that kept its outcome', lambda: seen.queue.copy().count('tock') >= 2)
        assert app.job('notes:0:4').wait(PATIENCE).state == 'succeeded'


def test_a_cancelled_job_commits_nothing_and_spares_its_batch():
    with application() as (app, client):
        started, release, ran = threading.Barrier(5), threading.Event(), []
        follow = app.task(ran.append, name='follow', queue='other')

        @app.task
        def lead(number):
            follow.chain(number)
            synaxis.current_job().progress({'done': number})
            started.wait(PATIENCE)
            assert release.wait(PATIENCE)

        waiting, *jobs = (lead.enqueue(number) for number in range(5))
        assert waiting.cancel() and not waiting.cancel()
        with running(app, concurrency=4):
            started.wait(PATIENCE)
            status = jobs[0].status()
            assert (status.state, status.progress, status.task) == ('running', {'done': 1}, lead.name)
            assert not jobs[0].cancel() and jobs[1].cancel(force=True)
            release.set()
        drain(app)
        assert sorted(ran) == [1, 3, 4] and not jobs[0].cancel()
        assert [job.wait().state for job in (waiting, *jobs)] == ['cancelled', 'succeeded', 'cancelled', 'succeeded', 'succeeded']
        with raises(synaxis.JobError, 'was cancelled'):
            waiting.result()


def test_a_refused_link_of_a_chain_fails_only_its_own_job():
    with application() as (app, client):
        client.queue('full').create(partitions=1)
        follow = app.remote('follow', queue='full', id='taken')
        client.queue('full').publish('', id=hashlib.sha256(b'follow\0taken').hexdigest(), key='another key')
        lead = app.task(lambda chains: chains and follow.chain(), name='lead')
        jobs = [lead.enqueue(chains) for chains in (False, True, False)]
        drain(app, concurrency=3)
        assert [job.status().state for job in jobs] == ['succeeded', 'failed', 'succeeded']


def test_a_chain_to_a_topic_of_another_consumer_group_fails_at_once_with_its_cause():
    with application() as (app, client):
        client.queue('mail').create(partitions=1)
        client.command('QUEUE.SEEK', 'mail', 'GROUP', 'audit', 'BEGIN')
        runs, follow = [], app.remote('follow', queue='mail')
        job = app.task(lambda: runs.append(follow.chain()), name='lead', retries=3).enqueue()
        drain(app)
        status = job.status()
        assert status.state == 'failed' and 'NOGROUP' in str(status.error) and len(runs) == 1, (status, runs)


def test_async_tasks_hooks_and_time_limits():
    with application(retries=1) as (app, _):
        tenant, errors, loops, ran = contextvars.ContextVar('tenant'), [], set(), []
        follow = app.task(ran.append, name='follow')

        @app.around_enqueue
        def send(call):
            call.headers['tenant'] = tenant.get()
            yield

        @app.around_run
        def receive(job):
            tenant.set(job.headers['tenant'])
            try:
                yield
            except BaseException as error:
                errors.append(type(error))
                raise

        @app.task
        async def nap(duration):
            loops.add(asyncio.get_running_loop())
            follow.chain(duration)
            await synaxis.current_job().aprogress('napping')
            await asyncio.sleep(duration)
            return tenant.get()

        @app.task(time_limit=0.05, retries=0)
        def overrun():
            follow.chain('late')
            synaxis.current_job().wait_lost()

        async def main():
            tenant.set('ann')
            quick, slow, late = await nap.aenqueue(0), await nap.options(time_limit=0.2).aenqueue(LONG), await overrun.aenqueue()
            assert await quick.aresult(PATIENCE) == 'ann'
            for job, attempts in (slow, 2), (late, 1):
                status = await job.await_end(PATIENCE)
                assert (status.state, status.attempts, status.error.type) == ('failed', attempts, 'TimeoutError'), status

        with running(app, concurrency=2):
            asyncio.run(main())
        drain(app)
        assert ran == [0] and len(loops) == 1
        wait_for('both cancellations', lambda: errors == [asyncio.CancelledError] * 2)


def test_a_sharded_cluster_needs_one_tag_for_a_chain():
    with application({'KEYSPACE': 'sharded', 'GROUPS': '4'}) as (app, _):
        steps = [app.task(lambda: 1, name=name, queue=name) for name in ('{tasks}near', 'a', 'b', 'c', 'd')]
        lead = app.task(lambda count: [step.chain() for step in steps[:count]], name='lead')
        near, far = lead.enqueue(1), lead.enqueue(5)
        drain(app)
        assert near.result() == [None] and app.job('{tasks}near:0:0').result() == 1
        assert 'one hash tag' in far.status().error.message and far.status().attempts == 1


def test_a_user_needs_no_keys():
    with application() as (app, client):
        client.command('ACL SETUSER', 'shop', 'on', '>secret', '+@all', '-@dangerous', '+info', '~tasks*')
        one = app.task(lambda: synaxis.current_job().progress(1), name='one', every=LONG)
        app.connect(addresses(app.node), user='shop', password='secret')
        assert one.enqueue().cancel()
        unrecorded = one.options(result_ttl=0).enqueue()
        with running(app):
            assert one.enqueue().wait(PATIENCE).progress == 1
            assert app.job(unrecorded.id).wait(PATIENCE).state == 'unknown'


def test_a_job_that_an_operator_removes_has_a_true_state():
    with application(retries=0) as (app, client):
        fail = app.task(lambda: 1 / 0, name='fail')
        discarded = fail.enqueue()
        drain(app)
        assert app.queue().discard_dead_letters() == 1
        assert (discarded.status().state, discarded.status().outcome) == ('failed', 'discarded')
        with raises(synaxis.JobError, 'ZeroDivisionError'):
            discarded.result(PATIENCE)
        for outcome, remove in (('cancelled', lambda: client.command('QUEUE.CANCEL', 'tasks', job.id)),
                                ('purged', lambda: client.command('QUEUE.PURGE', 'tasks')),
                                ('skipped', lambda: client.command('QUEUE.SEEK', 'tasks', 'GROUP', 'tasks', 'END'))):
            job = fail.enqueue()
            waiting = in_background(job.wait, PATIENCE)
            wait_for('the wait', lambda: b'flags=b' in client.command('CLIENT LIST'))
            remove()
            for status in waiting.result(PATIENCE), job.status():
                assert (status.state, status.outcome) == ('cancelled', outcome), status
            with raises(synaxis.JobError, f'was {outcome}') as caught:
                job.result(PATIENCE)
            assert caught.exception.code == 'CANCELLED'


def test_the_record_of_an_earlier_job_with_the_same_id_is_not_returned():
    with application() as (app, client):
        for offset in range(3):
            record = '{"task":"old","state":"succeeded","attempts":1,"enqueued_at":1,"started_at":2,"finished_at":3,"result":"old"}'
            client.cache.set(f'{{tasks}}:task:0:{offset}', record)
        quiet = app.task(lambda: 'new', name='quiet', result_ttl=0)
        unrecorded, without_result, cancelled = quiet.enqueue(), app.remote('quiet').enqueue(), app.remote('quiet').enqueue()
        assert cancelled.cancel()
        drain(app)
        for job, state in (unrecorded, 'unknown'), (app.job(without_result.id), 'succeeded'), (app.job(cancelled.id), 'cancelled'):
            assert (job.status().state, job.status().result, job.wait(PATIENCE).result) == (state, None, None)


def test_a_write_that_can_never_fit_fails_its_job():
    with application(retries=0) as (app, client):
        runs = []

        @app.task
        def report():
            runs.append(1)
            client.cache.set('report', b'x' * 5_000_000)

        client.command('CONFIG', 'SET', 'maxmemory-db0', '2mb')
        job = report.enqueue()
        drain(app)
        assert (job.status().state, runs) == ('failed', [1])
