"""The waits of a Python client share one connection, and each keeps its own timeout and its own error."""
import asyncio
import contextlib
import signal
from concurrent.futures import wait

from harness import wait_for
from libraries.scenarios.relay import Relay
from python_library.test_python_tasks import application, drain
from support.python_client_help import LONG, PATIENCE, addresses, in_background, one_node, raises, synaxis, working
from traits import traits


def awaited(relay):
    """Returns the IDs in the latest QUEUE.WAIT."""
    return set(next(reversed(relay.sent('QUEUE.WAIT')), [])[2::2])


@traits(tier='extended')
def test_a_thousand_threads_and_tasks_wait_on_one_connection_without_polling():
    async def gather(jobs):
        return await asyncio.gather(*(job.aresult(LONG) for job in jobs))

    with application() as (app, client):
        ids, relay = [], Relay(app.node)
        for name in 'one', 'two':
            app.task(lambda number: -number, name=name, queue=name)
            ids += app.queue(name).publish_batch(json=[{'args': [number]} for number in range(500)], headers={'task': name}, outcome=LONG)
        with contextlib.closing(synaxis.Tasks(f'127.0.0.1:{relay.port}')) as reader:
            jobs = [*map(reader.job, ids)]
            threads, tasks = [in_background(job.result) for job in jobs[::2]], in_background(asyncio.run, gather(jobs[1::2]))
            wait_for('all waits', lambda: awaited(relay) == set(ids))
            assert len(relay.sent('HELLO')) - sum('ROUTES' in words for words in relay.sent('HELLO')) <= 2  # One is for the routes.
            assert relay.longest_pipeline('QUEUE.WAIT') <= 2
            drain(app, concurrency=16)
            assert [thread.result(PATIENCE) for thread in threads] == [-number for number in range(0, 500, 2)] * 2
            assert tasks.result(PATIENCE) == [-number for number in range(1, 500, 2)] * 2
        assert not any(map(relay.sent, ('QUEUE.DESCRIBE', 'QUEUE.STATE', 'MGET')))
        sets = [words[1:] for words in relay.sent('QUEUE.WAIT')]
        assert not any(first == second == third for first, second, third in zip(sets, sets[1:], sets[2:])), 'an unchanged set was polled'


def test_each_wait_keeps_its_timeout_in_an_outage():
    with application(timeout=100) as (app, _):
        job = app.task(lambda: 7, name='seven').enqueue()
        patient = in_background(job.result)
        app.node.freeze()
        unconnected = synaxis.Tasks(addresses(app.node), timeout=100).job(job.id)
        try:
            waits = [in_background(one.result, timeout) for one in (job, unconnected) for timeout in (0, 0.6)]
            waits += [in_background(asyncio.run, job.aresult(timeout)) for timeout in (0, 0.6)]
            waits.append(in_background(app.queue().result, job.id, timeout=0.6))
            assert not wait(waits, PATIENCE).not_done
            assert {type(ended.exception()) for ended in waits} == {synaxis.JobTimeoutError}
        finally:
            app.node.signal(signal.SIGCONT)
        drain(app)
        assert patient.result(PATIENCE) == 7


def test_a_refused_wait_spares_the_others():
    with one_node() as (node, admin):
        admin.command('ACL', 'SETUSER', 'shop', 'on', 'nopass', '+@all', '~mine')
        mine, secret = (admin.queue(name).publish('job', outcome=LONG) for name in ('mine', 'secret'))
        relay = Relay(node)
        with synaxis.connect(f'redis://shop:any@127.0.0.1:{relay.port}') as client:
            patient = in_background(client.queue('mine').result, mine.replace(':0', ':00'))
            wait_for('the wait', lambda: awaited(relay) == {mine})
            with raises(synaxis.DeniedError, secret):
                client.queue('secret').result(secret, timeout=PATIENCE)
            with raises(synaxis.JobError, 'unknown'):
                client.queue('mine').result('mine:999:0', timeout=PATIENCE)
            with working(admin.queue('mine'), lambda message: message.payload):
                assert patient.result(PATIENCE) == b'job'


def test_a_publish_can_be_unique_or_end_a_batch():
    with one_node() as (node, client), synaxis.connect(addresses(node)) as other:
        jobs, totals = client.queue('jobs'), client.queue('totals')
        first = jobs.publish('reindex', unique='index')
        assert jobs.publish('again', unique='index', outcome=LONG) == first
        with raises(synaxis.RefusedError, f'DUPLICATE the message {first}'):
            jobs.publish('again', unique='index', nx=True)
        last = totals.publish('sum', after=('import', 3), outcome=LONG, group='workers')
        members = [*jobs.publish_batch(['a', 'b'], batch='import'), jobs.publish('c', batch='import')]
        assert (totals.state(last).state, totals.state(last).ended) == ('waiting', None) and jobs.cancel(members[0]) == 1
        with working(jobs, lambda message: message.payload), working(totals, lambda message: message.headers['synaxis-batch-failed']):
            assert other.queue('jobs').result(first, timeout=PATIENCE) == b'reindex'
            assert totals.result(last) == '1'
        assert totals.state(last).state == 'succeeded' and totals.state(last).ended > 0
        with raises(ValueError, 'not a message of'):
            jobs.result(last)
