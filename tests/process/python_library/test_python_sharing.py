"""Tests that the Python library's locks and handlers share threads and requests, but not their failures."""
import asyncio
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from unittest import mock

from harness import CALM, Cluster, blocked, needs_raft, wait_for, wait_raised
from libraries.scenarios.relay import Relay as PipeliningRelay
from support.c_client import fault, faulty_cluster, leader_first
from support.python_client_help import LONG, PATIENCE, Relay, addresses, ask, in_background, one_node, synaxis, working
from traits import traits

TTL = 1000


def manual_clock():
    return mock.patch('synaxis._lock.now', return_value=0)


def wait_for_renewals(locks, since):
    wait_for('the renewals', lambda: all(lock._grant.confirmed_at >= since for lock in locks), PATIENCE)


def library_threads():
    return [thread.name for thread in threading.enumerate() if thread.name.startswith('synaxis-')]


@traits(tier='full')
def test_a_thousand_locks_share_a_thread_and_survive_a_failover():
    with faulty_cluster() as cluster, manual_clock() as clock:
        nodes = leader_first(cluster)
        client, notices = synaxis.connect(addresses(*nodes)), []
        locks = [client.lock(name, ttl=TTL, on_lost=notices.append) for n in range(500) for name in (f'file{n}', f'{{{n}}}')]
        wait_for('one thread to remain', lambda: library_threads() == ['synaxis-locks'])
        with fault(cluster, nodes[0], 'kill'):
            clock.return_value = 700
            wait_for_renewals(locks, 700)
        clock.return_value = 900
        assert not notices and not any(lock.lost for lock in locks)


def test_only_tls_limits_threads_to_four_handshakes_at_once():
    for tls, expected in (None, 64), (mock.sentinel.context, 4):
        runtime = synaxis._runtime.BlockingRuntime()
        with mock.patch('synaxis._cluster.Dialer'):
            node = synaxis._cluster.Node(mock.Mock(tls=tls), runtime)
        node.begin_process()
        node._waiters = {synaxis._cluster._Waiter(0, runtime.event()): None for _ in range(100)}
        node._wake_waiters()
        assert len(node._handshakes) == expected


@mock.patch('synaxis._cluster.HANDSHAKES_MAX', 4)
def test_threads_open_few_connections_at_once_and_take_freed_ones():
    with one_node() as (server, _), mock.patch('synaxis._cluster.HANDSHAKE_TIME_MAX', TTL), \
            mock.patch('synaxis._cluster.FIRST_SURVEY_DELAY', TTL), ThreadPoolExecutor(30) as pool:
        client = synaxis.connect(addresses(server), timeout=100)
        lock, node = client.lock('held', ttl=TTL), client._cluster.current
        connect, stalled, resume = node.connect, [], threading.Event()
        own_thread = threading.current_thread()

        async def stall(*arguments):
            if threading.current_thread() is not own_thread:
                stalled.append(arguments)
                resume.wait()
            return await connect(*arguments)

        node.connect = stall
        node.drop_idle()
        try:
            reads = [pool.submit(client.cache.get, 'key') for _ in range(30)]
            wait_for('all threads to wait', lambda: len(stalled) + len(node._waiters) == 30, PATIENCE)
            assert len(stalled) == 4
            lock.release()  # It does not queue. The waiters leave its connection for renewals.
            node.put(synaxis._runtime.run(connect(float('inf'), lambda since: None)))
            wait_for('one connection to serve all waiters', lambda: sum(read.done() for read in reads) == 26, PATIENCE)
            assert len(stalled) == 4
        finally:
            resume.set()
        assert [read.result() for read in reads] == [None] * 30


@traits(tier='extended')
def test_an_unavailable_raft_group_costs_only_its_own_locks():
    needs_raft('each Raft group has one replica')
    settings = {**CALM, 'REPLICATION_FACTOR': '1', 'GROUPS': '3', 'REQUEST_TIMEOUT': '60s'}
    with Cluster(3, env=settings, sharded=True) as cluster, manual_clock() as clock:
        wait_raised(cluster)
        cluster.wait_placed(1)
        groups = ask(cluster.all[0], 'HELLO', 3, 'ROUTES')['locks']
        first, middle, _ = (wait_for('a leader', lambda: [node for node in cluster.all if group in ask(node, 'HELLO', 3, 'ROUTES')['leads']])[0]
                            for group in groups)
        client, uninformed, notices = synaxis.connect(addresses(first)), synaxis.connect(addresses(first)), []
        uninformed._cluster.group = lambda *_: None  # The client has not learnt the routes yet.
        wait_for('the routes', lambda: client._cluster.group('locks', 'any') is not None)
        locks = {(client, uninformed)[n % 2].lock(f'{{{n}}}', ttl=TTL, on_lost=notices.append) for n in range(300)}
        before, doomed, behind = ({lock for lock in locks if client._cluster.group('locks', lock.name) == group} for group in groups)
        before.add(uninformed.lock('untagged', ttl=TTL, on_lost=notices.append))
        middle.freeze()
        clock.return_value = 250
        wait_for_renewals(before, 250)
        clock.return_value = 375
        wait_for_renewals(behind, 250)
        clock.return_value = 800
        wait_for('the notices', lambda: set(notices) == doomed)
        assert not any(lock.lost for lock in before | behind)
        middle.kill()


def test_locks_are_renewed_after_a_fork_and_without_further_threads():
    with one_node() as (_, client), manual_clock() as clock, client.lock('parent', ttl=TTL) as inherited:
        if (child := os.fork()) == 0:
            try:
                own = client.lock('child', ttl=TTL)
                clock.return_value = 250
                wait_for_renewals([own], 250)
                os._exit(inherited._grant.confirmed_at)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        with mock.patch('threading.Thread.start', side_effect=RuntimeError("can't start new thread")):
            clock.return_value = 250
            wait_for_renewals([inherited], 250)


def test_a_client_renews_locks_in_one_event_loop_after_another():
    async def hold():
        async with client.lock('nightly', ttl=TTL) as lock:
            clock.return_value += 250
            await asyncio.to_thread(wait_for_renewals, [lock], clock.return_value)

    with one_node() as (node, _), manual_clock() as clock:
        client = asyncio.run(synaxis.asyncio.connect(addresses(node)))
        for _ in range(2):
            asyncio.run(hold())


@mock.patch('synaxis._consumer.GATHER_TIME', PATIENCE)
@mock.patch('synaxis._consumer.SHARED_ACK_AGE_MAX', LONG)
def test_one_acknowledgement_travels_with_the_next_request():
    async def with_tasks(address, topic, *arguments, **options):
        async with synaxis.asyncio.connect(address) as other:
            await other.queue(topic).work(*arguments, **options)

    def with_threads(address, topic, *arguments, **options):
        synaxis.connect(address).queue(topic).work(*arguments, **options)

    with one_node() as (node, client):
        client.queue('mail').create(partitions=1, visibility=LONG)
        for work in with_threads, lambda *arguments, **options: asyncio.run(with_tasks(*arguments, **options)):
            for concurrency in 1, 50:
                client.queue('mail').publish_batch(range(3 * concurrency))
                relay, stop, handled = PipeliningRelay(node), threading.Event(), []
                ack = relay.hold_reply('QUEUE.ACK')
                worker = in_background(work, f'127.0.0.1:{relay.port}', 'mail', handled.append, concurrency=concurrency, stop=stop)
                wait_for('the second request', lambda: len(relay.sent('QUEUE.CONSUME')) == 2)
                assert len(handled) == concurrency
                ack.deliver()
                wait_for('the fourth request', lambda: len(relay.sent('QUEUE.CONSUME')) >= 4)
                assert [len(words[3:]) for words in relay.sent('QUEUE.ACK')] == [concurrency] * 3
                assert {words[words.index('COUNT') + 1] for words in relay.sent('QUEUE.CONSUME')} == {str(concurrency)}
                stop.set()
                worker.result(PATIENCE)


def test_a_refused_acknowledgement_is_repeated_while_the_next_request_waits():
    with one_node() as (node, client):
        relay = Relay(node)
        relay.hold('QUEUE.ACK').deliver(b'-BUSY try again\r\n')
        repeat = relay.hold('QUEUE.ACK')
        client.queue('mail').publish('text')
        with mock.patch('synaxis._consumer.BLOCK_TIME', LONG), working(synaxis.connect(addresses(relay)).queue('mail'), id):
            repeat.wait()
            repeat.deliver()


def test_idle_threads_share_their_requests_and_end_with_the_worker():
    with one_node() as (node, client):
        received = SimpleQueue()
        with working(client.queue('mail'), received.put, concurrency=200):
            wait_for('four requests', lambda: library_threads().count('synaxis-worker') == 200 and blocked(node) == 4)
            client.queue('mail').publish('text')
            received.get(timeout=PATIENCE)
        wait_for('the threads to end', lambda: not library_threads())
