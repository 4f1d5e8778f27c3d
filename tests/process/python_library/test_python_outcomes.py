"""Tests what a Python worker makes of exception groups, causes, hung handlers and a full database."""
import asyncio
import sys
import threading
from queue import SimpleQueue
from unittest import mock

from harness import Skip, wait_for
from support.python_client_help import LONG, PATIENCE, addresses, one_node, raises, synaxis, working
from traits import traits


def letters(queue):
    return {letter.payload.decode(): letter for letter in queue.dead_letters()}


def test_a_task_group_counts_as_its_most_severe_member():
    if sys.version_info < (3, 11):
        raise Skip('asyncio.TaskGroup needs Python 3.11')
    raised = {
        'postponed': [synaxis.Postpone(0), synaxis.Postpone(LONG)],
        'retried': [synaxis.Postpone(0), synaxis.Retry(LONG)],
        'fatal': [ValueError('unimportant'), synaxis.DeadLetter('no such town')],
        'failed': [synaxis.Postpone(LONG), ValueError('invoice 7 has no address')],
    }

    async def fail(error):
        raise error

    async def fail_together(errors):
        async with asyncio.TaskGroup() as tasks:
            for error in errors:
                tasks.create_task(fail(error))

    async def handler(message):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fail_together(raised[message.payload.decode()]))

    def have_ended():
        return [state.state for state in map(queue.state, ids)] == ['delayed', 'retrying', 'dead', 'dead']

    async def main():
        stop = asyncio.Event()
        async with synaxis.asyncio.connect(addresses(node)) as other:
            worker = asyncio.create_task(other.queue('mail').work(handler, stop=stop))
            await asyncio.to_thread(wait_for, 'the four outcomes', have_ended)
            stop.set()
            await worker

    with one_node() as (node, client):
        queue = client.queue('mail')
        queue.create(partitions=1, max_deliveries=2, backoff=0.001)
        ids = queue.publish_batch(list(raised))
        asyncio.run(main())
        fatal, failed = letters(queue)['fatal'], letters(queue)['failed']
        assert (fatal.reason, fatal.deliveries, failed.deliveries) == ('no such town', 1, 2)
        assert 'including ValueError: invoice 7 has no address' in failed.reason and failed.trace.startswith('    at fail (')


def test_a_reason_names_its_causes_and_stays_bounded():
    def handler(message):
        error = RuntimeError('outer')
        if message.payload == b'cycle':
            error.__cause__ = KeyError('inner')
            error.__cause__.__cause__ = error
            raise error
        if message.payload == b'long':
            for _ in range(5000):
                error, error.__cause__ = OSError('x' * 900), error
            raise error
        try:
            raise OSError('refused')
        except OSError as inner:
            if message.payload == b'implicit':
                raise error
            raise error from (inner if message.payload == b'explicit' else None)

    with one_node() as (_, client):
        queue = client.queue('mail')
        queue.create(partitions=1, max_deliveries=1)
        queue.publish_batch(['explicit', 'implicit', 'suppressed', 'cycle', 'long'])
        with mock.patch('synaxis._outcome.log'), working(queue, handler):
            wait_for('five dead letters', lambda: len(letters(queue)) == 5)
        found = letters(queue)
        assert found.pop('long').trace.startswith('    at handler (')
        assert {name: letter.reason for name, letter in found.items()} == {
            'explicit': 'RuntimeError: outer; caused by OSError: refused', 'suppressed': 'RuntimeError: outer',
            'implicit': 'RuntimeError: outer; while handling OSError: refused', 'cycle': "RuntimeError: outer; caused by KeyError: 'inner'"}


def test_a_hung_thread_fails_at_its_time_limit_with_the_place_where_it_hangs():
    def hang(_):
        released.wait(PATIENCE)

    with one_node() as (_, client):
        queue, released = client.queue('mail'), threading.Event()
        queue.create(partitions=1, max_deliveries=1)
        queue.publish('job')
        with working(queue, hang, time_limit=0.05):
            letter = wait_for('the dead letter', lambda: letters(queue))['job']
        released.set()
        assert letter.reason == 'TimeoutError: the handler exceeded its time limit'
        assert letter.trace.splitlines()[-1].startswith('    at hang ('), letter.trace


@traits(tier='extended')
@mock.patch('synaxis._handling.ROOM_PAUSE', 0)
def test_a_handler_that_finds_the_database_full_runs_again_only_if_its_topic_allows_retries():
    def handler(message):
        attempts.put(message.deliveries)
        client.cache.set('result', 'x' * 1000)

    def is_full():
        try:
            client.cache.set('probe', 'x' * 1000)
        except synaxis.RefusedError as error:
            return error.code == 'OOM'
        return False

    with one_node() as (_, client):
        attempts, once, twice = SimpleQueue(), client.queue('once'), client.queue('twice')
        for queue, limit in (once, 1), (twice, 2):
            queue.create(partitions=1, max_deliveries=limit)
            queue.publish('job')
        client.cache.set('ballast', 'x' * 1000000)
        client.command('CONFIG', 'SET', 'maxmemory-db0', '900kb')
        wait_for('the quota to apply', is_full)
        with working(twice, handler):
            assert [attempts.get(timeout=PATIENCE) for _ in range(4)] == [1] * 4
            with working(once, handler):
                assert 'OOM' in wait_for('the dead letter', lambda: letters(once))['job'].reason
            client.command('CONFIG', 'SET', 'maxmemory-db0', 0)
            wait_for('the result', lambda: client.cache.get('result'))
        assert letters(twice) == {}


def test_a_name_that_is_too_long_ends_the_worker():
    with one_node() as (_, client):
        for topic, group in ('mail', 'g' * 129), ('t' * 1025, 'g'):
            with raises(synaxis.RefusedError, '^LIMIT'):
                client.queue(topic).work(print, group=group, stop=threading.Event())
