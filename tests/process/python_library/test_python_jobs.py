"""What the shared scenarios leave out of the Python library's jobs: many calls, forks, traces and other clusters."""
import asyncio
import multiprocessing
import pickle
import queue
from concurrent.futures import ThreadPoolExecutor

from harness import wait_for
from support.gateways import behind_gateways
from support.python_client_help import LONG, PATIENCE, addresses, in_background, one_node, raises, synaxis, working
from traits import traits

TRAITS = traits(tier='extended')


def echo(message):
    return message.json()


def test_new_topics_are_limited_and_called_through_a_gateway():
    async def use(url):
        async with synaxis.asyncio.connect(url) as client:
            mail = client.queue('mail')
            await mail.limit(concurrency=4, rate=100, per=60)
            assert (await mail.state(await mail.publish('hello'))).state == 'ready'
            assert await client.queue('render').call(json={'order': 7}, timeout=PATIENCE) == {'order': 7}

    with behind_gateways(1) as (_, gateway):
        for database in 0, 3:
            url = f'redis://{addresses(gateway)}/{database}'
            with synaxis.connect(url) as client, working(client.queue('render'), echo):
                asyncio.run(use(url))


def test_over_a_thousand_calls_wait_on_one_connection():
    count = 1100

    async def double(message):
        return 2 * message.json()

    async def main(node):
        async with synaxis.asyncio.connect(addresses(node)) as client:
            jobs, stop = client.queue('jobs'), asyncio.Event()
            await jobs.limit(concurrency=100)
            calls = []
            for numbers in range(1), range(1, count):
                calls += [asyncio.create_task(jobs.call(json=number, timeout=4 * PATIENCE)) for number in numbers]
                await asyncio.to_thread(wait_for, 'the jobs', lambda: witness.queue('jobs').counts().ready == len(calls), 60)
            assert witness.command('CLIENT LIST').count(b'flags=b') <= 1
            calls.pop(0).cancel()  # The call that has started the reader does not take it along.
            await jobs.cancel(f'jobs:0:{count - 1}')
            await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
            worker = asyncio.create_task(jobs.work(double, concurrency=100, stop=stop))
            results = await asyncio.gather(*calls, return_exceptions=True)
            assert [result.code for number, result in enumerate(results, 1) if result != 2 * number] == ['NORESULT']
            stop.set()
            await worker

    with one_node() as (node, witness):
        asyncio.run(main(node))


def test_threads_and_a_forked_child_call_and_leave_no_keys():
    with one_node() as (_, client), working(jobs := client.queue('jobs'), echo, concurrency=4), ThreadPoolExecutor(8) as pool:
        assert list(pool.map(lambda number: jobs.call(json=number, timeout=PATIENCE), range(100))) == list(range(100))
        assert client.command('KEYS', '*') == []

        unanswered = in_background(jobs.call, json=0, delay=LONG, timeout=LONG)
        wait_for('the delayed job', lambda: list(jobs.scan('delayed')))
        child = multiprocessing.get_context('fork').Process(target=lambda: jobs.call(json=1, timeout=PATIENCE))
        child.start()
        child.join(PATIENCE)
        assert child.exitcode == 0
        client.close()
        assert isinstance(unanswered.exception(PATIENCE), synaxis.StoppedError)


def test_a_failure_names_its_frames_and_its_process():
    seen = queue.SimpleQueue()

    def find_town():
        raise KeyError('rome')

    def deliver(message):
        seen.put((message.headers, jobs.state(message.id).consumer))
        find_town()

    with one_node() as (node, _), synaxis.connect(addresses(node), client_name='mail/er') as client:
        jobs = client.queue('jobs')
        jobs.create(max_deliveries=1)
        with working(jobs, deliver), raises(synaxis.JobError, 'at find_town') as caught:
            jobs.call('letter', headers={'to': 'ann'}, timeout=PATIENCE)
        error = pickle.loads(pickle.dumps(caught.exception))
        for failure in error, jobs.state(error.message_id), jobs.dead_letters()[0]:
            assert failure.reason == "KeyError: 'rome'"
            assert [line.split()[1] for line in failure.trace.splitlines()] == ['find_town', 'deliver']
        headers, consumer = seen.get()
        assert headers == {'to': 'ann'} and consumer.startswith('python:mail_er@')
        for options in {'timeout': 0}, {'group': ''}:
            with raises(ValueError):
                jobs.call('letter', **options)


def test_the_rules_for_limiting_and_cancelling_suffice():
    with one_node() as (node, admin):
        admin.command('ACL', 'SETUSER', 'shop', 'on', 'nopass', '+@connection', '+info', '(+queue.limit ~render)', '(+queue.cancel ~render)')
        with synaxis.connect(f'redis://shop:any@{addresses(node)}') as client:
            client.queue('render').limit(concurrency=1)
            assert client.queue('render').cancel(admin.queue('render').publish('job'), force=True) == 1
