"""Tests the connections that the tasks of the Python library's asyncio API share."""
import asyncio
import os
import socket
from unittest import mock

from harness import Cluster
from python_library.test_python_asyncio import until, with_client
from support.pki import Pki
from support.python_client_help import LONG, Relay, addresses, ask, in_background, one_node, raises, synaxis


def start(*coroutines):
    return [asyncio.ensure_future(coroutine) for coroutine in coroutines]


def test_replies_may_be_split_anywhere():
    data = b'+OK\r\n*3\r\n*1\r\n*0\r\n$4\r\n\r\n\r\n\r\n*2\r\n$-1\r\n:-7\r\n$0\r\n\r\n*-1\r\n'
    for size in range(1, len(data) + 1):
        parser = synaxis._resp.Parser()
        for at in range(0, len(data), size):
            parser.feed(data[at:at + size])
        assert parser.replies == [b'OK', [[[]], b'\r\n\r\n', [None, -7]], b'', None]


@with_client
async def test_concurrent_publishes_share_log_entries(node, client):
    def entries():
        return node.metric('synaxis_consensus_commit_index')

    mail = client.queue('mail')
    await mail.publish('first')
    before = entries()
    assert len(set(await asyncio.gather(*map(mail.publish, range(200))))) == 200
    assert 0 < entries() - before <= 30


@mock.patch('synaxis._cluster.FIRST_SURVEY_DELAY', LONG)
@mock.patch('synaxis._pipeline.STALL_TIME', LONG)
@with_client
async def test_queries_and_commands_share_a_connection_unless_they_may_block(node, admin):
    id, relay = await admin.queue('mail').publish('first'), Relay(node)
    async with synaxis.asyncio.connect(addresses(relay)) as client:
        mail = client.queue('mail')
        await admin.command('QUEUE.CONSUME', 'mail', 'GROUP', 'workers', 'CONSUMER', 'one')
        for call in (lambda: mail.state(id), mail.counts, mail.dead_letters, client.election('boss').leader,
                     lambda: mail.redrive([id]), lambda: mail.discard_dead_letters([id]),
                     lambda: client.command('incr', 'count'), lambda: client.command('EVAL', 'return 1', 1, 'count')):
            await asyncio.gather(*(call() for _ in range(50)))
        assert [command[0] for command in relay.commands].count(b'HELLO') == 2  # One is the login, and one is from connect().
        assert await client.cache.get('count') == b'50'
        held = relay.hold('BLPOP')
        await client.command('RPUSH', 'list', 1, 2)
        first, = start(client.command('BLPOP', 'list', 0))
        await until(held.arrived.is_set)
        assert await client.command('BLPOP', 'list', 0) == [b'list', b'2']
        held.deliver()
        await first


@with_client
async def test_a_cancellation_or_an_error_affects_no_other_request(node, client):
    await client.command('MSET', 'a', 'A', 'b', 'B')
    await client.command('RPUSH', 'list', 'item')
    relay = Relay(node)
    async with synaxis.asyncio.connect(addresses(relay)) as relayed:
        held = relay.hold('GET')
        sent, unsent, refused, last = start(*map(relayed.cache.get, ('a', 'unsent', 'list', 'b')))
        await asyncio.sleep(0)
        unsent.cancel()
        await until(held.arrived.is_set)
        sent.cancel()
        await asyncio.wait([sent])
        held.deliver()
        with raises(synaxis.RefusedError, 'WRONGTYPE'):
            await refused
        assert await last == b'B'
        assert [command[1] for command in relay.commands if command[0] == b'GET'] == [b'a', b'list', b'b']


@with_client
async def test_a_lost_connection_leaves_only_sent_writes_unknown(node, _):
    relay = Relay(node)
    async with synaxis.asyncio.connect(addresses(relay)) as client:
        relay.hold('SET').lose()
        with mock.patch('synaxis._pipeline.IN_FLIGHT_MAX', 2):
            outcomes = await asyncio.gather(*(client.command('SET', key, 1) for key in 'abc'), return_exceptions=True)
        assert list(map(type, outcomes)) == [synaxis.UnknownOutcomeError, synaxis.UnknownOutcomeError, bytes]
        assert await client.cache.get('c') == b'1'
        relay.hold('QUEUE.PUBLISH').lose()
        await asyncio.gather(*map(client.queue('mail').publish, range(5)))
        assert ask(node, 'QUEUE.INFO', 'mail')['messages'] == 5


@mock.patch('synaxis._cluster.FIRST_SURVEY_DELAY', LONG)
@with_client
async def test_a_stalled_request_holds_up_no_other_command_and_no_later_request(node, _):
    relay = Relay(node)
    async with synaxis.asyncio.connect(addresses(relay), timeout=100) as client:
        with mock.patch('synaxis._pipeline.STALL_TIME', LONG):
            lock, held = await client.lock('held', ttl=LONG), relay.hold('LOCK.ACQUIRE')
            stalled, = start(client.lock('stalled', ttl=LONG))
            await until(held.arrived.is_set)
            await client.command(*lock._grant.renewal())
            await lock.release()
            await (await client.lock('{another group}', ttl=LONG)).release()
        await until(lambda: not client._cluster.current.pipelines)
        await (await client.lock('later', ttl=LONG)).release()
        held.deliver()
        await (await stalled).release()


@mock.patch('synaxis._cluster.FIRST_SURVEY_DELAY', LONG)
@with_client
async def test_requests_to_a_silent_node_end_at_their_deadline(node, _):
    relay = Relay(node)
    async with synaxis.asyncio.connect(addresses(relay)) as client:
        with mock.patch.object(client._cluster, 'timeout', 0.1):
            for command, expected in ('QUEUE.PUBLISH', synaxis.UnknownOutcomeError), ('HELLO', synaxis.UnavailableError):
                held = relay.hold(command)
                outcomes = await asyncio.gather(*map(client.queue('mail').publish, range(3)), return_exceptions=True)
                assert set(map(type, outcomes)) == {expected}
                held.deliver()
        assert await client.cache.get('key') is None


@with_client
async def test_one_task_needs_no_second_login(node, admin):
    await admin.command('ACL', 'SETUSER', 'ann', 'on', '>old', '~*', '+@all')
    with mock.patch('synaxis._cluster.FIRST_SURVEY_DELAY', 0):
        client = await synaxis.asyncio.connect(addresses(node), user='ann', password='old')
    await admin.command('ACL', 'SETUSER', 'ann', 'resetpass', '>new')
    async with client:
        await client.cache.set('count', 1)
        assert await client.cache.get('count') == b'1'
        assert await client.command('INCR', 'count') == 2


def test_a_client_moves_between_event_loops_and_processes():
    with one_node() as (node, _):
        client, loop = asyncio.run(synaxis.asyncio.connect(addresses(node))), asyncio.new_event_loop()
        asyncio.run(client.cache.set('key', 'parent'))
        assert loop.run_until_complete(client.cache.get('key')) == b'parent'
        if (child := os.fork()) == 0:
            try:
                asyncio.run(client.cache.set('key', 'child'))
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        assert loop.run_until_complete(client.cache.get('key')) == b'child'


def test_tls_with_more_data_than_the_socket_accepts():
    async def main():
        async with synaxis.asyncio.connect(addresses(node), tls_ca=pki.crt('ca')) as client:
            client._cluster.current._idle[0].socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 16)
            values = {f'key:{number}': os.urandom(2000 * number) for number in range(30)}
            await asyncio.gather(*map(client.cache.set, values, values.values()))
            assert await asyncio.gather(*map(client.cache.get, values)) == list(values.values())

    with Cluster(1, start=False) as cluster:
        node, pki = cluster.nodes[0], Pki(cluster.base)
        pki.authority('ca')
        pki.leaf('n1', 'ca', names='DNS:n1')
        node.env.update(TLS_CERT=pki.crt('n1'), TLS_KEY=pki.key('n1'), TLS_CA=pki.crt('ca'))
        node.start()
        asyncio.run(main())


async def commit_all(queue, count, before):
    """Takes that many messages, commits them concurrently with the commands from before(), and returns the outcomes."""
    messages, stop = [], asyncio.Event()

    async def handler(message):
        messages.append(message)
        await stop.wait()

    await queue.publish_batch(range(count))
    worker, = start(queue.work(handler, concurrency=count, visibility=LONG, stop=stop))
    await until(lambda: len(messages) == count)
    try:
        commits = [message.commit(*commands) for message, commands in zip(messages, before())]
        return await asyncio.gather(*commits, return_exceptions=True)
    finally:
        stop.set()
        await worker


@mock.patch('synaxis._pipeline.COMMIT_PIPELINES', 1)
@with_client
async def test_a_refused_commit_executes_nothing_and_harms_no_other_on_its_connection(node, admin):
    for rule in '-multi', '-exec', '-decr':
        await admin.command('ACL', 'SETUSER', 'ann', 'on', '>secret', '~*', '+@all')
        relay = Relay(node)

        def transactions(rule=rule, relay=relay):
            with node.client() as other:
                other.cmd('ACL', 'SETUSER', 'ann', rule)
                held = relay.hold('exec')  # The relay passes on one command at a time, so only the first commit is refused.
            in_background(allow_again, held)
            return [[('INCR', rule), ('DECR', 'other')], [('INCR', rule)], [('INCR', rule)]]

        def allow_again(held):
            held.wait()
            with node.client() as other:
                other.cmd('ACL', 'SETUSER', 'ann', '+@all')
            held.deliver()

        async with synaxis.asyncio.connect(addresses(relay), user='ann', password='secret') as client:
            refused, *others = await commit_all(client.queue(rule), 3, transactions)
        assert isinstance(refused, synaxis.DeniedError) and others == [[1], [2]], (rule, refused, others)
    assert await admin.cache.get('other') is None


@mock.patch('synaxis._pipeline.COMMIT_PIPELINES', 1)
@with_client
async def test_commits_are_resent_when_their_connection_breaks(node, _):
    relay = Relay(node)
    relay.hold('exec').lose()
    async with synaxis.asyncio.connect(addresses(relay)) as client:
        lost, *others = await commit_all(client.queue('mail'), 3, lambda: [[('INCR', 'count')]] * 3)
    assert isinstance(lost, synaxis.UnknownOutcomeError) and sorted(others) == [[2], [3]], (lost, others)


@mock.patch('synaxis._pipeline.COMMIT_PIPELINES', 1)
@with_client
async def test_a_large_commit_or_a_script_does_not_share_a_connection(node, client):
    commits = [[('INCR', 'count')], [('SET', 'large', bytes(1 << 17))], [('EVAL', 'return 7', 0)], [('INCR', 'count')]]
    with mock.patch('synaxis._channel.Pipeline.for_commit', wraps=synaxis._pipeline.Pipeline.for_commit) as shared:
        assert await commit_all(client.queue('mail'), 4, lambda: commits) == [[1], [b'OK'], [7], [2]]
    assert shared.call_count == 2
