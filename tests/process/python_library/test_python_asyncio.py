"""Tests what is particular to the Python library's asyncio API. test_library_scenarios*.py test the rest."""
import asyncio
import functools
import gc
import itertools
import pathlib
import subprocess
import sys
import threading
from unittest import mock

from harness import wait_for
from support.python_client_help import LONG, PATIENCE, addresses, ask, one_node, raises, synaxis
from traits import traits


def with_client(test):
    """Runs an async test with a node and a client, and checks that the library leaves no task and no unhandled error."""
    async def main(node):
        errors = []
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: errors.append(context))
        async with synaxis.asyncio.connect(addresses(node), client_name='tested') as client:
            await asyncio.wait_for(test(node, client), 3 * PATIENCE)
        await until(lambda: len(asyncio.all_tasks()) == 1)
        assert not errors, errors

    @functools.wraps(test)
    def run():
        with one_node() as (node, _), mock.patch('synaxis._worker.LEAVE_TIMEOUT', PATIENCE), mock.patch('synaxis._membership.LEAVE_TIMEOUT', PATIENCE):
            asyncio.run(main(node))
    return run


async def until(condition):
    for _ in range(int(PATIENCE * 100)):
        if condition():
            return
        await asyncio.sleep(0.01)
    raise AssertionError('the condition did not become true')


class CancelledAt:
    """Awaits a coroutine, and cancels the task when that is suspended for the n-th time."""

    def __init__(self, coroutine, n):
        self.coroutine, self.left = coroutine, n
        self.throw, self.close = coroutine.throw, coroutine.close

    def __await__(self):
        return self

    __iter__ = __await__

    def __next__(self):
        future = self.coroutine.send(None)
        self.left -= 1
        if self.left == 0:
            asyncio.current_task().cancel()
        return future


@traits(tier='extended')
@with_client
async def test_a_cancellation_at_any_await_leaves_no_lock(node, client):
    async def with_block():
        async with client.lock('nightly', ttl=LONG):
            await asyncio.sleep(0)

    async def without_block():
        lock = await client.lock('nightly', ttl=LONG)
        await asyncio.sleep(0)
        await lock.release()

    for use, is_contended in itertools.product((with_block, without_block), (False, True)):
        for n in itertools.count(1):
            holder = await client.lock('nightly', ttl=LONG)
            if not is_contended:
                await holder.release()
            task = asyncio.ensure_future(CancelledAt(use(), n))
            await until(lambda: task.done() or ask(node, 'LOCK.INFO', 'nightly')['waiters'])
            await holder.release()
            await asyncio.wait([task])
            await until(lambda: not ask(node, 'LOCK.INFO', 'nightly')['holders'])
            if not task.cancelled():
                break
        assert task.result() is None and n > 3


@traits(tier='extended')
@with_client
async def test_a_lock_that_nobody_can_release_is_given_up(node, client):
    await client.lock('kept while its task runs', ttl=LONG)
    both = asyncio.gather(client.lock('dropped', ttl=LONG), client.lock('kept while its task runs'))
    await until(lambda: len(client._cluster.held_locks) == 2)
    both.cancel()
    await asyncio.wait([both])
    both.exception()
    del both
    await until(lambda: gc.collect() >= 0 and not ask(node, 'LOCK.INFO', 'dropped')['holders'])
    assert ask(node, 'LOCK.INFO', 'kept while its task runs')['holders']


@traits(tier='full')
@with_client
async def test_a_thousand_locks_are_renewed_without_a_thread_or_a_connection_each(node, client):
    threads = threading.active_count()
    with mock.patch('synaxis._lock.now', return_value=0) as clock, mock.patch('synaxis._asyncio_runtime.TURN_TIME_MAX', LONG):
        locks = await asyncio.gather(*(client.lock(f'file:{number}', ttl=1000) for number in range(1000)))
        clock.return_value = 700
        await until(lambda: all(lock._grant.confirmed_at == 700 for lock in locks))
        assert threading.active_count() <= threads
        assert 0 < (await client.command('CLIENT LIST')).count(b'name=tested') <= 32
        clock.return_value = 900
        await asyncio.gather(*(lock.release() for lock in locks))


@with_client
async def test_callers_that_wait_for_a_fill_do_not_starve_it(node, client):
    async def load(key):
        return 'loaded again'

    with mock.patch('synaxis._asyncio_runtime.TURN_TIME_MAX', LONG):
        leases = {key: ask(node, 'CACHE.LEASE', key, 'FILL', 60000) for key in map('price:{}'.format, range(20))}
        waiters = asyncio.gather(*(client.cache.get_or_fill(key, load) for key in leases))
        while b'blocked_clients:20' not in await client.command('INFO', 'clients'):
            pass
        for key, lease in leases.items():
            await client.command('SET', key, 'loaded once', 'FILL', lease['token'])
        assert set(await waiters) == {b'loaded once'}
    assert await client.cache.get_or_fill('other', load) == b'loaded again'


@traits(tier='extended')
@with_client
async def test_cancelling_a_worker_cancels_its_handlers_and_returns_their_messages(node, client):
    async def handler(message):
        running.append((message.json(), message.deliveries))
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            running.pop()  # A handler that swallows its cancellation has still not done its work.

    mail, running = client.queue('mail'), []
    await mail.publish_batch(json=range(200))
    for _ in range(2):
        worker = asyncio.create_task(mail.work(handler, concurrency=200, visibility=LONG))
        await until(lambda: len(running) == 200)
        assert sorted(running) == [(number, 1) for number in range(200)]
        worker.cancel()
        with raises(asyncio.CancelledError):
            await worker
        await until(lambda: not running)


@with_client
async def test_abnormal_ends_of_handlers_are_failed_deliveries(node, client):
    async def handler(message):
        if message.payload == b'exit':
            sys.exit(2)
        if message.payload == b'forget':
            return message.commit(('INCR', 'count')).close()
        asyncio.current_task().cancel()
        await asyncio.sleep(LONG)

    mail, stop = client.queue('mail'), asyncio.Event()
    await mail.create(max_deliveries=1)
    await mail.publish_batch(['exit', 'cancel', 'forget'])
    worker = asyncio.create_task(mail.work(handler, stop=stop))
    while len(letters := await mail.dead_letters()) < 3:
        await asyncio.sleep(0.01)
    assert sorted(letter.reason for letter in letters) == ['CancelledError: ', 'RuntimeError: the commit was not awaited', 'SystemExit: 2']
    stop.set()
    await worker


@traits(tier='extended')
@with_client
async def test_all_dead_letters_are_redriven(node, client):
    mail = client.queue('mail')
    await mail.create(partitions=1, max_deliveries=1, visibility=0.01)
    await mail.publish_batch(range(10500))
    while ask(node, 'QUEUE.JOIN', 'mail', 'GROUP', 'workers', 'CONSUMER', 'c') and ask(node, 'QUEUE.LAG', 'mail', 'GROUP', 'workers')['dead'] < 10500:
        await client.command('QUEUE.CONSUME', 'mail', 'GROUP', 'workers', 'CONSUMER', 'c', 'COUNT', 1000)
    assert await mail.redrive([]) == 0
    assert await mail.redrive() == 10500


def test_an_exit_in_a_subtask_counts_as_a_failed_delivery():
    async def job():
        sys.exit(2)

    async def main():
        client = await synaxis.asyncio.connect(addresses(node))
        await client.queue('mail').work(lambda message: asyncio.gather(job()), visibility=5)

    with one_node() as (node, other):
        other.queue('mail').create(max_deliveries=1)
        other.queue('mail').publish('text')
        with raises(SystemExit):
            asyncio.run(main())
        wait_for('the dead letter', other.queue('mail').dead_letters)


def test_the_end_of_the_event_loop_releases_locks_and_messages():
    async def main():
        async def handler(message):
            async with client.lock('nightly', ttl=LONG):
                busy.set()
                await asyncio.sleep(LONG)

        client, busy = await synaxis.asyncio.connect(addresses(node)), asyncio.Event()
        await client.queue('mail').schedule('yearly', cron='0 0 29 2 *')
        await client.queue('mail').publish('text')
        worker = asyncio.create_task(client.queue('mail').work(handler, concurrency=2, visibility=LONG))
        await busy.wait()
        return worker

    with one_node() as (node, _), mock.patch('synaxis._runtime.CLEANUP_WAIT', PATIENCE):
        assert asyncio.run(main()).cancelled()
        wait_for('the release', lambda: not ask(node, 'LOCK.INFO', 'nightly')['holders'])
        wait_for('the return of the message', lambda: ask(node, 'QUEUE.LAG', 'mail', 'GROUP', 'workers')['in_flight'] == 0)


def test_a_clean_up_that_never_starts_causes_no_warning_at_exit():
    program = """
import asyncio
from synaxis._asyncio_runtime import AsyncioRuntime

async def main():
    asyncio.create_task(AsyncioRuntime().clean_up(asyncio.sleep(0)))
    await asyncio.sleep(0)
    task, = [task for task in asyncio.all_tasks() if task.get_name() == 'synaxis-cleanup']
    task.cancel()
    return task

kept_until_exit = asyncio.run(main())
"""
    done = subprocess.run([sys.executable, '-Bc', program], cwd=pathlib.Path(synaxis.__file__).parents[1], capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b''), done.stderr
