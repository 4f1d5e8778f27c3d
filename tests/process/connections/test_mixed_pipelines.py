"""Commands on keys, locks and topics that one connection pipelines share their commits."""
import contextlib
import itertools
import random
import re
import signal
import socket
import struct

from harness import CALM, Cluster, acquire, expect_error, retry, wait_for, wait_raised
from resp import RespError, as_map, encode, text
from support.gateways import behind_gateways
from traits import traits

HOUR_MS = 3600 * 1000
GROUP = ('jobs', 'GROUP', 'g')


def entries(node):
    return sum(group['commit_index'] for group in node.raft()['groups'])


def pipeline(client, commands):
    client.send(b''.join(encode(*command) for command in commands))
    return [text(client.read()) for _ in commands]


def deliver(client):
    client.cmd('QUEUE.PUBLISH', 'jobs', 'job')
    return as_map(client.cmd('QUEUE.CONSUME', *GROUP, 'CONSUMER', 'c', 'SHARED', 'BLOCK', 0)[0])


def prepare(client, kind, name):
    """Returns the commands of one call of this kind, after creating what they work on."""
    if kind in ('LOCK.RELEASE', 'LOCK.RENEW', 'LOCK.CHECK'):
        return [(kind, name, acquire(client, name, 'TTL', HOUR_MS)['lock_id'])]
    if kind in ('QUEUE.CANCEL', 'QUEUE.PROMOTE'):
        return [(kind, 'later', *['ID'] * (kind == 'QUEUE.PROMOTE'), client.cmd('QUEUE.PUBLISH', 'later', 'job', 'DELAY', HOUR_MS))]
    if kind == 'QUEUE.ACK':
        return [(kind, *GROUP, deliver(client)['receipt'])]
    if kind == 'QUEUE.REDRIVE':
        delivery = deliver(client)
        client.cmd('QUEUE.NACK', *GROUP, delivery['receipt'], 'FATAL')
        return [(kind, *GROUP, 'ID', delivery['id'])]
    return {'GET': [('GET', name)], 'INCR': [('INCR', name)], 'HGET': [('HGET', name, 'field')],
            'LOCK.ACQUIRE': [('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'TTL', HOUR_MS)],
            'QUEUE.PUBLISH': [('QUEUE.PUBLISH', 'mail', name)], 'QUEUE.PUBLISHBATCH': [('QUEUE.PUBLISHBATCH', 'mail', 2, 'a', 'b')],
            'EXEC': [('MULTI',), ('SET', name, 1), ('QUEUE.PUBLISH', 'mail', name), ('EXEC',)]}[kind]


KINDS = ('GET', 'INCR', 'HGET', 'EXEC', 'LOCK.ACQUIRE', 'LOCK.RELEASE', 'LOCK.RENEW', 'LOCK.CHECK', 'QUEUE.PUBLISH',
         'QUEUE.PUBLISHBATCH', 'QUEUE.ACK', 'QUEUE.CANCEL', 'QUEUE.PROMOTE', 'QUEUE.REDRIVE')


def check_commits(member, entry, database):
    """A node's own entries may fall between the two counts, so each mixture has several attempts."""
    choices = random.Random(1)
    with entry.client(timeout=60) as client:
        client.cmd('SELECT', database)
        for topic in 'jobs', 'mail', 'later':
            retry(client.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', 2, 'VISIBILITY', HOUR_MS)
            retry(client.cmd, 'QUEUE.PUBLISH', topic, 'first', 'DELAY', HOUR_MS)

        def takes_three_commits(kinds):
            calls = [prepare(client, choices.choice(kinds), f'name {choices.random()}') for _ in range(100)]
            before = entries(member)
            replies = pipeline(client, [command for call in calls for command in call])
            assert not any(isinstance(reply, RespError) or reply == 0 for reply in replies), replies
            return entries(member) - before <= 3

        for kinds in ('GET', 'QUEUE.PUBLISH'), ('LOCK.ACQUIRE', 'QUEUE.PUBLISH'), ('EXEC',), ('QUEUE.CANCEL',), KINDS:
            assert any(takes_three_commits(kinds) for _ in range(10)), kinds


def test_a_hundred_mixed_commands_take_three_commits():
    with Cluster(1, CALM) as cluster:
        wait_raised(cluster)
        check_commits(cluster.nodes[0], cluster.nodes[0], 0)


@traits(tier='extended')
def test_the_same_through_a_gateway_in_another_database():
    with behind_gateways(members=1, env=CALM) as (cluster, gateway):
        check_commits(cluster.all[0], gateway, 3)


def test_reads_alone_write_no_entry():
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=60) as client:
        wait_raised(cluster)
        pipeline(client, [('SET', 'key', 1), ('QUEUE.PUBLISH', 'mail', 'x'), ('LOCK.INFO', 'lock')])

        def writes_nothing():
            before = entries(cluster.nodes[0])
            pipeline(client, [('HGET', 'hash', 'field'), ('LOCK.INFO', 'lock'), ('GET', 'key')] * 10)
            return entries(cluster.nodes[0]) == before
        wait_for('reads without an entry', writes_nothing)


def replace_topic(client, other, topic):
    """Leaves the node of `client` with the ID of a topic that has been deleted."""
    retry(other.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', 1)
    retry(client.cmd, 'QUEUE.PUBLISH', topic, 'old')
    retry(other.cmd, 'QUEUE.DELETE', topic)


def test_a_replaced_topic_does_not_change_the_order_or_the_replies():
    with Cluster(3) as cluster, cluster.nodes[0].client(timeout=60) as client, cluster.nodes[1].client(timeout=60) as other:
        wait_raised(cluster)
        for first in [('QUEUE.PUBLISH', 'mail', 'a')], [('MULTI',), ('QUEUE.PUBLISH', 'mail', 'a'), ('GET', 'none'), ('EXEC',)]:
            replace_topic(client, other, 'mail')
            replies = pipeline(client, [('INCR', 'count'), *first, ('QUEUE.PUBLISH', 'mail', 'b'), ('SELECT', 1), ('SET', 'key', 1)])
            a, b = replies[-4], replies[-3]
            assert len(first) == 1 or a[1:] == [None], replies
            assert int((a if len(first) == 1 else a[0]).split(':')[2]) + 1 == int(b.split(':')[2]), replies
            assert client.cmd('GETDEL', 'key') == '1' and client.cmd('SELECT', 0) == 'OK' and client.cmd('GET', 'key') is None


def test_identical_requests_for_messages_share_claims():
    consume = ('QUEUE.CONSUME', *GROUP, 'CONSUMER', 'c', 'SHARED', 'COUNT', 2)
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=60) as client:
        wait_raised(cluster)
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', HOUR_MS)
        retry(client.cmd, *consume)

        def takes_few_commits():
            client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 101, *range(101))
            before = entries(cluster.nodes[0])
            replies = pipeline(client, [consume] * 60 + [('QUEUE.PUBLISH', 'jobs', 'later'), consume])
            payloads = [[as_map(message)['payload'] for message in reply] for reply in replies[:60] + replies[61:]]
            assert payloads == [list(map(str, range(101)[at:at + 2])) for at in range(0, 120, 2)] + [['later']], payloads
            return entries(cluster.nodes[0]) - before <= 5
        wait_for('a pipeline without other entries', takes_few_commits)


@traits(tier='extended')
def test_pipelined_requests_for_messages_wait_for_a_client_that_does_not_read():
    consume, count = ('QUEUE.CONSUME', *GROUP, 'SHARED', 'CONSUMER'), 40
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=60) as slow, cluster.nodes[0].client(timeout=60) as other:
        wait_raised(cluster)
        slow.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 256 * 1024)
        retry(other.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', HOUR_MS)
        for _ in range(10):  # The node now expects small replies.
            retry(slow.cmd, *consume, 'slow')
        for i in range(count):
            other.cmd('QUEUE.PUBLISH', 'jobs', f'{i:<1000000}')
        slow.send(encode(*consume, 'slow') * count)
        wait_for('unread replies', lambda: re.search(r'omem=\d{7}', other.cmd('CLIENT', 'LIST')))
        for _ in range(10 * count):  # Each commit would leave time for a further claim.
            other.cmd('INCR', 'commits')
        taken = int(as_map(wait_for('a message that is left', lambda: other.cmd(*consume, 'other'))[0])['payload'])
        replies = [text(slow.read()) for _ in range(count)]
        assert [int(as_map(reply[0])['payload']) for reply in replies[:-1]] == [i for i in range(count) if i != taken]
        assert replies[-1] == []


def test_a_retry_takes_over_its_wait_in_a_mixed_pipeline():
    with Cluster(1, CALM) as cluster, cluster.nodes[0].client(timeout=60) as client, cluster.nodes[0].client(timeout=60) as waiter:
        wait_raised(cluster)
        held = acquire(client, 'lock', 'TTL', HOUR_MS)
        command = ('LOCK.ACQUIRE', 'lock', 'EXCLUSIVE', 'TTL', HOUR_MS, 'IDEM', 'call')
        waiter.send(encode(*command, 'WAIT', HOUR_MS))
        wait_for('the waiter', lambda: as_map(client.cmd('LOCK.INFO', 'lock'))['waiters'])
        client.send(b''.join(encode(*words) for words in (('INCR', 'count'), command, ('INCR', 'count'))))
        assert client.cmd_reply() == 1
        expect_error('UNBLOCKED', waiter.cmd_reply)
        assert waiter.cmd('GET', 'count') == '1' and waiter.cmd('LOCK.RELEASE', 'lock', held['lock_id']) == 1
        assert as_map(client.cmd_reply())['token'] > held['token'] and client.cmd_reply() == 2


@traits(tier='extended')
def test_a_retried_transaction_keeps_its_user():
    with Cluster(3, CALM) as cluster, cluster.nodes[0].client(timeout=60) as client, cluster.nodes[1].client(timeout=60) as other:
        wait_raised(cluster)
        client.cmd('ACL', 'SETUSER', 'low', 'on', 'nopass', '~mail', '+@all')
        replace_topic(client, other, 'mail')
        replies = pipeline(client, [('MULTI',), ('SET', 'key', 1), ('QUEUE.PUBLISH', 'mail', 'a'), ('EXEC',), ('AUTH', 'low', '')])
        assert replies[3][0] == 'OK' and replies[4] == 'OK', replies


@traits(tier='extended')
def test_a_lost_connection_skips_no_command():
    with Cluster(3, CALM) as cluster:
        wait_raised(cluster)
        leader = cluster.leader()
        entry = cluster.followers()[0]
        with entry.client(timeout=60) as client, entry.client(timeout=60) as watcher, leader.client(timeout=60) as other:
            replace_topic(client, other, 'mail')
            client.cmd('CLIENT', 'SETNAME', 'lost')
            leader.freeze()
            commands = ('PING',), ('MULTI',), ('SET', 'first', 1), ('QUEUE.PUBLISH', 'mail', 'a'), ('EXEC',), ('SET', 'second', 1)
            client.send(b''.join(encode(*command) for command in commands))
            assert client.cmd_reply() == 'PONG'
            client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))  # Close with a reset.
            client.sock.close()
            wait_for('the end of the connection', lambda: 'name=lost' not in watcher.cmd('CLIENT', 'LIST'))
            leader.signal(signal.SIGCONT)
            for _ in range(3):  # These commits follow any retry of the lost commands.
                retry(watcher.cmd, 'INCR', 'count')
            assert retry(watcher.cmd, 'MGET', 'first', 'second') != [None, '1']


@contextlib.contextmanager
def write_in_progress(cluster, *commands):
    """Sends commands that write `key`, and keeps them from completing by freezing a node with a cached copy."""
    leader, reader = cluster.leader(), cluster.followers()[0]
    with leader.client(timeout=60) as writer, reader.client(timeout=60) as cached:
        writer.cmd('SET', 'key', 1)
        cached.cmd('GET', 'key')
        reader.freeze()
        before = entries(leader)
        writer.send(b''.join(encode(*command) for command in commands))
        wait_for('the entry of the write', lambda: entries(leader) > before)
        yield
        reader.signal(signal.SIGCONT)


@traits(tier='extended')
def test_renewals_do_not_wait_for_the_writes_of_others():
    with Cluster(3, {**CALM, 'CACHE_LEASE': '60000'}) as cluster:
        wait_raised(cluster)
        cluster.settle_leaders()
        with cluster.leader().client(timeout=60) as client:
            renewals = [('LOCK.RENEW', name, acquire(client, name, 'TTL', HOUR_MS)['lock_id']) for name in 'ab']
            client.cmd('GET', 'absent')
            pipeline(client, [renewals[0], ('GET', 'absent')])  # This read pauses, and is then answered from its copy.
            with write_in_progress(cluster, ('SET', 'key', 2)):
                replies = pipeline(client, renewals)
            assert not any(isinstance(reply, RespError) for reply in replies), replies


@traits(tier='extended')
def test_long_pipelines_begin_without_a_reply():
    with Cluster(3, {**CALM, 'CACHE_LEASE': '60000', 'REQUEST_TIMEOUT': '60000'}) as cluster, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        cluster.settle_leaders()
        watcher, *clients = (stack.enter_context(cluster.leader().client(timeout=60)) for _ in range(4))
        message = retry(watcher.cmd, 'QUEUE.PUBLISH', 'mail', 'x', 'DELAY', HOUR_MS)
        describe, polls = ('QUEUE.DESCRIBE', 'mail', message), itertools.count()
        retry(clients[0].cmd, *describe)
        pipelines = ([describe] * 7, [('INCR', 'key')] + [('QUEUE.CANCEL', 'mail', message)] * 600,
                     [('MULTI',), ('INCR', 'key'), ('EXEC',)] * 600)

        def begun():
            return int(re.search(r'total_commands_processed:(\d+)', watcher.cmd('INFO', 'stats'))[1]) - next(polls)

        with write_in_progress(cluster, ('MULTI',), ('SET', 'key', 2), ('QUEUE.PUBLISH', 'mail', 'y'), ('EXEC',)):
            for client, commands in zip(clients, pipelines):
                goal = begun() + len(commands)
                client.send(b''.join(encode(*command) for command in commands))
                wait_for(f'the start of each {commands[-1][0]}', lambda goal=goal: begun() >= goal)
