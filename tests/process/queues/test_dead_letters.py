"""Tests that QUEUE.DLQ, QUEUE.REDRIVE and QUEUE.DISCARD agree on an order, and where a redriven message takes its turn."""
import contextlib
import time

from harness import CALM, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from queue_help import ack, consume, lag, message, position_of, publish, spread
from resp import encode
from support.gateways import behind_gateways
from traits import traits

DAY_MS = 24 * 60 * 60 * 1000
GROUP = ('jobs', 'GROUP', 'g')
ENV = {**CALM, 'REQUEST_TIMEOUT': '30000'}


@contextlib.contextmanager
def started(nodes=1, **options):
    with Cluster(nodes, ENV, **options) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            yield client


def create(client, *options):
    retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'VISIBILITY', DAY_MS, *options, *spread(client.cmd))


def pipeline(client, commands):
    client.send(b''.join(encode(*command) for command in commands))
    return [client.cmd_reply() for _ in commands]


def receive(client, count):
    got = []
    while len(got) < count:
        got += consume(client, 'jobs', count=count - len(got), block=0)
    return got


def deliver(client, count, payload='job'):
    pipeline(client, [('QUEUE.PUBLISH', 'jobs', payload, 'KEY', i, 'HEADER', 'number', i) for i in range(count)])
    return receive(client, count)


def reject(client, messages):
    pipeline(client, [('QUEUE.NACK', *GROUP, m['receipt'], 'FATAL') for m in messages])


def page(client, count, *options):
    return [message(letter) for letter in client.cmd('QUEUE.DLQ', *GROUP, 'COUNT', count, *options)]


def ids(messages):
    return [m['id'] for m in messages]


def all_pages(client, count):
    letters = page(client, count)
    while letters and (more := page(client, count, 'AFTER', letters[-1]['cursor'])):
        letters += more
    return letters


def check_one_order(client):
    """Leaves 25 dead letters, and returns them."""
    create(client, 'PARTITIONS', 9)
    reject(client, deliver(client, 60)[::-1])
    letters = page(client, 100)
    assert len(letters) == 60
    assert client.cmd('QUEUE.REDRIVE', *GROUP, 'COUNT', 10) == 10
    redriven = receive(client, 10)
    assert set(ids(redriven)) == set(ids(letters[:10])) and ack(client, 'jobs', redriven) == 10
    assert page(client, 25) == letters[10:35]
    assert client.cmd('QUEUE.DISCARD', *GROUP, 'COUNT', 25) == 25
    assert all_pages(client, 7) == page(client, 100, 'AFTER', letters[34]['cursor']) == letters[35:]
    assert all(letter['headers'] == {'number': letter['key']} for letter in letters)
    return letters[35:]


def check_discard_by_id(client, letters):
    alive = publish(client, 'jobs', 'alive')
    retry(client.cmd, 'QUEUE.SEEK', 'jobs', 'GROUP', 'other', 'BEGIN')
    assert client.cmd('QUEUE.DISCARD', *GROUP, 'ID', alive, *ids(letters[::2]) * 2) == len(letters[::2])
    assert page(client, 100) == letters[1::2]
    assert lag(client, 'jobs', 'other')['ready'] == len(letters) + 1


@traits(tier='extended')
def test_one_order_through_a_gateway_and_in_another_database():
    needs_raft('a gateway needs Raft')
    with behind_gateways(env=CALM) as (_, gateway), gateway.client(timeout=60) as client:
        client.cmd('SELECT', 3)
        check_discard_by_id(client, check_one_order(client))


@traits(tier='extended')
def test_one_order_under_pbft():
    with started(4, pbft=True) as client:
        check_discard_by_id(client, check_one_order(client))


def test_letters_that_die_after_a_listing_are_not_discarded_with_it():
    with started() as client:
        create(client)
        messages = sorted(deliver(client, 60), key=lambda m: position_of(m['id']))
        reject(client, messages[1::2])
        listed = page(client, 30)
        wait_for('a later time of death', lambda: time.time() * 1000 > listed[-1]['died'] + 100)
        reject(client, messages[::2])
        assert client.cmd('QUEUE.DISCARD', *GROUP, 'COUNT', 30) == 30
        assert set(ids(page(client, 100))) == set(ids(messages[::2]))
        assert page(client, 100, 'AFTER', listed[-1]['cursor']) == page(client, 100)


@traits(tier='extended')
def test_a_page_of_large_letters_ends_where_the_discard_does():
    with started() as client:
        create(client, 'PARTITIONS', 2)
        for _ in range(2):
            reject(client, deliver(client, 10, 'x' * 1000000))
        listed, everything = ids(page(client, 100)), ids(all_pages(client, 100))
        assert len(listed) < len(everything) == 20
        assert client.cmd('QUEUE.DISCARD', *GROUP, 'COUNT', 100) == len(listed)
        assert listed + ids(page(client, 100)) == everything


@traits(tier='extended')
def test_more_letters_than_one_batch():
    with started() as client:
        create(client, 'PARTITIONS', 1)
        pipeline(client, [('QUEUE.PUBLISHBATCH', 'jobs', 1000, *range(1000))] * 11)
        for options, expected in ((), 11000), (('COUNT', 10500), 10500):
            for _ in range(11):
                reject(client, receive(client, 1000))
            assert client.cmd('QUEUE.REDRIVE', *GROUP, *options) == expected
            assert lag(client, 'jobs')['dead'] == 11000 - expected


def test_streams_and_bad_cursors():
    with started() as client:
        pipeline(client, [('XADD', 'jobs', '*', 'number', i) for i in range(3)] + [('XGROUP', 'CREATE', 'jobs', 'g', 0)])
        reject(client, receive(client, 3))
        assert client.cmd('QUEUE.REDRIVE', *GROUP, 'COUNT', 1) == 1
        assert ids(all_pages(client, 1)) == ['jobs:0:1', 'jobs:0:2']
        for cursor in (), ('',), ('jobs:0:1',), ('1x:0:0',), ('9' * 30 + ':0:0',):
            expect_error('ERR', client.cmd, 'QUEUE.DLQ', *GROUP, 'AFTER', *cursor)


def test_a_redriven_message_goes_before_later_ones_of_its_key():
    with started() as client:
        create(client, 'PARTITIONS', 1, 'ORDERED', 'key')
        for number, later in enumerate(('unpolled', 'polled', 'retried', 'in flight')):
            first = publish(client, 'jobs', 'invoice', 'KEY', later)
            reject(client, receive(client, 1))
            publish(client, 'jobs', 'reminder', 'KEY', later, 'DELAY', DAY_MS if 'polled' in later else 0)
            got = consume(client, 'jobs') if later != 'unpolled' else []
            if later == 'retried':
                client.cmd('QUEUE.NACK', *GROUP, got[0]['receipt'], 'DELAY', DAY_MS)
            assert client.cmd('QUEUE.REDRIVE', *GROUP) == 1
            if later == 'in flight':
                assert consume(client, 'jobs') == []
                client.cmd('QUEUE.NACK', *GROUP, got[0]['receipt'], 'DELAY', DAY_MS)
            again = consume(client, 'jobs', count=10)
            assert ids(again) == [first], later
            ack(client, 'jobs', again)
            assert consume(client, 'jobs') == [] and lag(client, 'jobs')['delayed'] == number + 1


def test_a_message_that_dies_in_a_waiting_claim_sorts_after_the_listed_ones():
    # With one Raft group, QUEUE.ALTER reaches the partition before the later commands.
    with Cluster(1, {**ENV, 'GROUPS': '1'}) as cluster, cluster.nodes[0].client(timeout=60) as client, cluster.nodes[0].client() as waiter:
        wait_raised(cluster)
        create(client, 'PARTITIONS', 1)
        unlisted, listed = deliver(client, 2)
        client.cmd('QUEUE.PAUSE', *GROUP)
        waiter.send(encode('QUEUE.CONSUME', *GROUP, 'CONSUMER', 'c', 'BLOCK', 0))
        wait_for('the consumer to wait', lambda: 'blocked_clients:1' in client.cmd('INFO', 'clients'))
        client.cmd('QUEUE.NACK', *GROUP, unlisted['receipt'], 'DELAY', 0)
        client.cmd('QUEUE.ALTER', 'jobs', 'MAXDELIVER', 1)
        reject(client, [listed])
        wait_for('a later millisecond', lambda: time.time() * 1000 > page(client, 1)[0]['died'] + 2)
        client.cmd('QUEUE.RESUME', *GROUP)
        wait_for('the claim to exceed MAXDELIVER', lambda: lag(client, 'jobs')['dead'] == 2)
        assert ids(page(client, 2)) == ids([listed, unlisted])
