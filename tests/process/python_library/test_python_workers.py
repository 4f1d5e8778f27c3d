"""Tests that Python workers lose no work to failed commits, to a shutdown, or to handlers that block the event loop."""
import asyncio
import contextlib
import pickle
import signal
import sys
import time
from queue import SimpleQueue
from unittest import TestCase, mock

from harness import wait_for
from support.python_client_help import LONG, PATIENCE, addresses, ask, one_node, synaxis, working

GROUP = ('GROUP', 'workers')


def counts(node, topic):
    """Returns the numbers of messages that are ready, in flight and dead."""
    lag = ask(node, 'QUEUE.LAG', topic, *GROUP)
    return lag['ready'], lag['in_flight'], lag['dead']


def test_a_failed_command_of_a_commit_raises_and_leaves_a_dead_letter():
    commands = ('INCR', '{shop}count'), ('HINCRBY', '{shop}balances', 'ann', 250.0)
    outcomes = SimpleQueue()

    @contextlib.contextmanager
    def recording():
        try:
            yield
        except synaxis.CommitError as error:
            outcomes.put(pickle.loads(pickle.dumps(error)))
            raise

    def with_threads(options):
        def handler(message):
            with recording():
                outcomes.put(message.commit(*commands, **options))
        with working(payments, handler):
            wait_for('the commit', outcomes.qsize)

    async def with_tasks(options):
        async def handler(message):
            stop.set()
            with recording():
                outcomes.put(await message.commit(*commands, **options))
        stop = asyncio.Event()
        async with synaxis.asyncio.connect(addresses(node)) as other:
            await other.queue(payments.topic).work(handler, stop=stop)

    with one_node() as (node, client):
        payments = client.queue('{shop}payments')
        payments.create(max_deliveries=1)
        for work in with_threads, lambda options: asyncio.run(with_tasks(options)):
            for options in {}, {'raise_on_error': False}:
                message_id = payments.publish('payment')
                with TestCase().assertLogs('synaxis', 'ERROR') as logs:
                    work(options)
                outcome = outcomes.get_nowait()
                _, error = outcome if options else outcome.replies
                text = (f'command 2 (HINCRBY {{shop}}balances) has failed in the commit of the message {message_id}, '
                        f'which is not delivered again: {error}')
                assert logs.records[0].getMessage() == text
                assert options or (str(outcome), outcome.code) == (text, 'ERR')
                assert str(error) in payments.state(message_id).reason and counts(node, payments.topic) == (0, 0, 1)
                payments.discard_dead_letters()
        assert client.cache.get('{shop}count') == b'4'


@mock.patch('synaxis._worker.LEAVE_TIMEOUT', PATIENCE)
@mock.patch('synaxis._membership.LEAVE_TIMEOUT', PATIENCE)
def test_an_ordinary_shutdown_uses_up_no_delivery():
    async def main(how):
        async def handler(message):
            started.release()
            await closed.wait()
            await client.cache.get('key')

        client, started, closed = await synaxis.asyncio.connect(addresses(node)), asyncio.Semaphore(0), asyncio.Event()
        worker = asyncio.create_task(client.queue(how).work(handler, concurrency=5))
        for _ in range(3):
            await started.acquire()
        if how == 'cancel':
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        elif how == 'exit':
            sys.exit(0)
        elif how == 'close':
            await client.close()
            closed.set()
            await worker
        elif how == 'interrupt':
            asyncio.get_running_loop().call_soon(signal.default_int_handler, signal.SIGINT, None)
            await worker

    with one_node() as (node, other):
        for how in 'return', 'cancel', 'exit', 'close', 'interrupt':
            other.queue(how).create(max_deliveries=1, visibility=LONG)
            other.queue(how).publish_batch(range(3))
            with contextlib.suppress(SystemExit, KeyboardInterrupt):
                asyncio.run(main(how))
            wait_for(f'the messages to return after {how}', lambda: counts(node, how) == (3, 0, 0))


@mock.patch('synaxis._worker.LEAVE_TIMEOUT', PATIENCE)
@mock.patch('synaxis._membership.LEAVE_TIMEOUT', PATIENCE)
def test_a_shutdown_still_acknowledges_finished_work():
    async def main(turns):
        client, finished = await synaxis.asyncio.connect(addresses(node)), asyncio.Event()
        worker = asyncio.create_task(client.queue('mail').work(lambda message: finished.set(), visibility=LONG))
        await finished.wait()
        for _ in range(turns):
            await asyncio.sleep(0)
        return worker

    with one_node() as (node, other):
        for turns in range(4):
            other.queue('mail').publish('text')
            asyncio.run(main(turns))
            assert counts(node, 'mail') == (0, 0, 0)


@mock.patch('synaxis._worker.LEAVE_TIMEOUT', PATIENCE)
@mock.patch('synaxis._membership.LEAVE_TIMEOUT', PATIENCE)
def test_an_exit_in_a_subtask_fails_no_other_delivery():
    async def main():
        async def job(message):
            if message.payload == b'exit':
                await busy.wait()
                sys.exit(2)
            busy.set()
            await asyncio.sleep(LONG)

        client, busy = await synaxis.asyncio.connect(addresses(node)), asyncio.Event()
        await client.queue('mail').work(lambda message: asyncio.gather(job(message)), concurrency=2)

    with one_node() as (node, other):
        other.queue('mail').create(max_deliveries=1, visibility=LONG)
        other.queue('mail').publish_batch(['healthy', 'exit'])
        with contextlib.suppress(SystemExit):
            asyncio.run(main())
        assert [letter.payload for letter in other.queue('mail').dead_letters()] == [b'exit']
        assert counts(node, 'mail') == (1, 0, 1)


@mock.patch('synaxis._asyncio_worker.CATCH_UP_MAX', PATIENCE)
@mock.patch('synaxis._asyncio_runtime.TURN_TIME_MAX', PATIENCE)
@mock.patch('synaxis._extension.TIMEOUT_MAX', PATIENCE)
@mock.patch('synaxis._consumer.FIRST_EXTEND_DELAY', 0.1)
@mock.patch('synaxis._lock.RENEW_AFTER', 0.1 / LONG)
def test_acknowledgements_and_renewals_go_out_between_blocking_handlers():
    async def main():
        async def handler(message):
            in_flight.append(counts(node, 'pdf')[1])
            expiries.append(message._delivery.expires_at)
            renewals.append(lock._grant.confirmed_at)
            time.sleep(0.15)
            if len(in_flight) == 3:
                stop.set()

        stop = asyncio.Event()
        async with synaxis.asyncio.connect(addresses(node)) as client, client.lock('held', ttl=LONG) as lock:
            await client.queue('pdf').work(handler, concurrency=5, stop=stop)

    in_flight, expiries, renewals = [], [], []
    with one_node() as (node, other):
        other.queue('pdf').create(partitions=1, max_deliveries=1, visibility=LONG)
        other.queue('pdf').publish_batch(range(5))
        asyncio.run(main())
        assert in_flight == [5, 4, 3]
        assert expiries[2] > expiries[0] and renewals[2] > renewals[0]
        wait_for('the messages that had not started to return', lambda: counts(node, 'pdf') == (2, 0, 0))


@mock.patch('synaxis._asyncio_worker.CATCH_UP_MAX', PATIENCE)
def test_acknowledgements_go_out_between_handlers_whose_replies_arrive_together():
    async def main():
        async def handler(message):
            await client.cache.get('template')
            in_flight.append(counts(node, 'pdf')[1])
            time.sleep(0.05)
            if len(in_flight) == 5:
                stop.set()

        stop = asyncio.Event()
        async with synaxis.asyncio.connect(addresses(node)) as client:
            await client.queue('pdf').work(handler, concurrency=5, stop=stop)

    in_flight = []
    with one_node() as (node, other):
        other.queue('pdf').create(partitions=1, visibility=LONG)
        other.queue('pdf').publish_batch(range(5))
        asyncio.run(main())
        assert in_flight == [5, 4, 3, 2, 1]
