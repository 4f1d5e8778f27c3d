"""Tests the order of retries, their last error, QUEUE.PROMOTE, and retried publishes."""
import collections
import itertools
import json
import subprocess

from harness import CALM, expect_error, needs_raft, retry, wait_for
from openapi import Checked
from queue_help import ack, consume, lag, publish
from queues.test_queue_states import DAY_MS, GROUP, TRACE, command_line, create, reject, rows, started, states
from support.disks import send_all
from support.gateways import behind_gateways
from traits import traits


def drain(client, group='g'):
    taken = []
    while batch := consume(client, 'jobs', group, count=3):
        ack(client, 'jobs', batch, group)
        taken += [one['payload'] for one in batch]
    return ' '.join(taken)


def postpone(client, delivery):
    client.cmd('QUEUE.NACK', *GROUP, delivery['receipt'], 'SILENT', 'DELAY', 1)
    wait_for('the postponed message is due', lambda: states(client, delivery['id']) == 'ready')


def check_order_and_promotion(client):
    create(client, 'PARTITIONS', 1, groups='gh')
    for payload in 'abcd':
        publish(client, 'jobs', payload)
    first, second, third = consume(client, 'jobs', count=3)
    postpone(client, second)
    publish(client, 'jobs', 'e')
    client.cmd('QUEUE.NACK', *GROUP, first['receipt'], 'DELAY', 0)
    client.cmd('QUEUE.NACK', *GROUP, third['receipt'], 'SILENT')  # A message that is given back keeps its place.
    publish(client, 'jobs', 'f')
    assert drain(client) == 'c d b e a f'

    assert drain(client, 'h') == 'a b c d e f'
    failed = reject(client, 'DELAY', DAY_MS, 'REASON', TRACE)
    client.cmd('QUEUE.NACK', 'jobs', 'GROUP', 'h', consume(client, 'jobs', 'h')[0]['receipt'], 'DELAY', DAY_MS)
    later = publish(client, 'jobs', 'later', 'DELAY', DAY_MS)
    assert drain(client) == ''
    plain = publish(client, 'jobs', 'plain')
    assert [(row['state'], row['reason']) for row in rows(client, failed, later)] == [('retrying', TRACE[:256]), ('delayed', None)]
    assert client.cmd('QUEUE.PROMOTE', *GROUP, 'ID', failed, later, plain) == 2
    assert client.cmd('QUEUE.PROMOTE', *GROUP, 'ID', failed, later, plain) == 0
    assert [(row['state'], row['reason']) for row in rows(client, failed)] == [('ready', TRACE[:256])]
    assert (drain(client), drain(client, 'h')) == ('job later plain', 'later plain')
    assert client.cmd('QUEUE.PROMOTE', 'jobs', 'ID', failed) == 1
    assert drain(client, 'h') == 'job'
    expect_error('NOGROUP', client.cmd, 'QUEUE.PROMOTE', 'jobs', 'GROUP', 'typo', 'ID', failed)
    expect_error('ERR', client.cmd, 'QUEUE.PROMOTE', 'jobs', 'ID', 'other:0:0')
    expect_error('ERR', client.cmd, 'QUEUE.PROMOTE', *GROUP, 'ID')


def test_a_retry_goes_behind_the_ready_messages():
    with started() as (_, client):
        check_order_and_promotion(client)


@traits(tier='extended')
def test_retries_through_a_gateway():
    needs_raft('a gateway needs Raft')
    with behind_gateways(env=CALM) as (_, gateway), gateway.client(timeout=60) as client:
        client.cmd('SELECT', 3)
        check_order_and_promotion(client)


@traits(tier='extended')
def test_retries_under_pbft():
    with started(4, pbft=True) as (_, client):
        check_order_and_promotion(client)


def test_priorities_and_ordered_keys_still_come_first():
    with started() as (_, client):
        create(client, 'PARTITIONS', 1, 'ORDERED', 'key')
        for payload, key, priority in (('u1', 'u', 1), ('u2', 'v', 1), ('a1', 'a', 0), ('a2', 'a', 0), ('b1', 'b', 0)):
            publish(client, 'jobs', payload, 'KEY', key, 'PRIORITY', priority)
        postpone(client, consume(client, 'jobs')[0])
        taken = consume(client, 'jobs', count=3)
        assert [one['payload'] for one in taken] == ['u2', 'u1', 'a1']
        postpone(client, taken[2])
        assert drain(client) == 'b1 a1 a2'
        held = publish(client, 'jobs', 'c1', 'KEY', 'c', 'DELAY', DAY_MS), publish(client, 'jobs', 'c2', 'KEY', 'c', 'DELAY', DAY_MS)
        assert drain(client) == ''
        assert client.cmd('QUEUE.PROMOTE', 'jobs', 'ID', held[1]) == 1
        assert (states(client, *held), drain(client)) == ('delayed blocked', '')
        assert client.cmd('QUEUE.PROMOTE', 'jobs', 'ID', held[0]) == 1
        assert (drain(client), lag(client, 'jobs')['delayed']) == ('c1 c2', 0)


def publish_keys(client, keys):
    """Publishes a message for each key. Its payload is the key and the number of its predecessors there."""
    counts = collections.defaultdict(itertools.count)
    send_all(client, [('QUEUE.PUBLISH', 'jobs', f'{key}{next(counts[key])}', 'KEY', key) for key in keys])


def test_retries_take_turns_with_the_backlog_of_an_ordered_topic():
    """The keys a and b always fail. They neither wait for the backlog nor starve it, even in claims of one message."""
    with started() as (_, client):
        create(client, 'PARTITIONS', 1, 'ORDERED', 'key', 'MAXDELIVER', 0)
        publish_keys(client, 'abcd' * 10)
        for delivery in consume(client, 'jobs', count=2):
            postpone(client, delivery)
        taken = []
        for _ in range(10):
            delivery, = consume(client, 'jobs')
            taken.append(delivery['payload'])
            if delivery['key'] in 'ab':
                client.cmd('QUEUE.NACK', *GROUP, delivery['receipt'], 'DELAY', 0)
            else:
                ack(client, 'jobs', [delivery])
        assert ' '.join(taken) == 'c0 a0 d0 b0 c1 a0 d1 b0 c2 a0'


def test_a_retry_sets_aside_little_of_its_keys_backlog():
    with started() as (_, client):
        create(client, 'PARTITIONS', 1, 'ORDERED', 'key')
        publish_keys(client, 'a' * 500)
        postpone(client, consume(client, 'jobs')[0])
        assert consume(client, 'jobs')[0]['payload'] == 'a0'
        assert lag(client, 'jobs')['blocked'] == 64


def test_equal_errors_are_kept_once_and_many_different_ones_are_shortened():
    with started() as (_, client):
        create(client, 'PARTITIONS', 1)

        def fail(errors):
            """Returns the reasons that messages have after they have failed with these errors."""
            ids = send_all(client, [('QUEUE.PUBLISH', 'jobs', 'job')] * len(errors))
            deliveries = consume(client, 'jobs', count=len(errors))
            send_all(client, [('QUEUE.NACK', *GROUP, one['receipt'], 'DELAY', DAY_MS, 'REASON', error)
                              for one, error in zip(deliveries, errors, strict=True)])
            return [row['reason'] for row in rows(client, *ids)]

        different = [f'{number} {TRACE}'[:256] for number in range(102)]
        assert fail([TRACE[:300]] * 150) == [TRACE[:256]] * 150
        assert fail(different) == different[:99] + [error[:48] for error in different[99:]]
        assert fail(different[:1]) == different[:1]
        client.cmd('QUEUE.SEEK', *GROUP, 'END')
        assert fail(different[-1:]) == different[-1:]


def test_promotion_over_http_on_the_command_line_and_under_access_rules():
    with started() as (cluster, client):
        node = cluster.nodes[0]
        create(client, 'PARTITIONS', 4)
        later, failed = publish(client, 'jobs', 'job', 'DELAY', DAY_MS), reject(client, 'DELAY', DAY_MS, 'REASON', 'busy')
        assert Checked(node).request('GET', f'/state?topic=jobs&group=g&id={failed}')[1]['messages'][0]['reason'] == 'busy'
        assert Checked(node).request('POST', '/promote', {'topic': 'jobs', 'message_ids': [later]})[1] == {'promoted': 1}
        assert json.loads(subprocess.check_output(command_line(node, 'promote', 'jobs', failed, '-g', 'g', '--json'), timeout=60)) == 1
        assert states(client, later, failed) == 'ready ready'
        client.cmd('ACL', 'SETUSER', 'reader', 'on', '>a long password', '+@all', '%R~jobs')
        client.cmd('AUTH', 'reader', 'a long password')
        expect_error('NOPERM', client.cmd, 'QUEUE.PROMOTE', 'jobs', 'ID', later)


def test_a_repeated_id_with_another_key_is_refused():
    with started() as (_, client):
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 6, 'COLOCATE')
        publish(client, 'jobs', 'job', 'ID', 'once', 'KEY', 'a')
        script = "return redis.call('QUEUE.PUBLISH', 'jobs', 'job', 'ID', 'once', 'KEY', ARGV[1])"
        for key in 'bcdefgh':
            expect_error('DUPLICATE', publish, client, 'jobs', 'job', 'ID', 'once', 'KEY', key)
            expect_error('DUPLICATE', publish, client, 'jobs', 'job', 'ID', 'once', 'KEY', key, 'FENCE', key, 1)
            expect_error('DUPLICATE', client.cmd, 'EVAL', script, 1, 'jobs', key)
        assert drain(client) == 'job'
