"""Tests that replays, new consumer groups and stream commands see the messages that a consumer group has set aside."""
import contextlib

from harness import CALM, Cluster, expect_error, retry, wait_raised
from queue_help import ack, consume, lag, publish, take
from resp import as_map

DAY_MS = 24 * 60 * 60 * 1000
HOUR_MS = DAY_MS // 24


@contextlib.contextmanager
def started():
    with Cluster(1, {**CALM, 'REQUEST_TIMEOUT': '30000'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            yield client


def set_aside(client, topic):
    """Leaves the group `g` with three delayed messages, a retried one and one in flight. Returns the last one's timestamp."""
    retry(client.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', 1, 'VISIBILITY', DAY_MS)
    for number in range(5):
        publish(client, topic, number, 'DELAY', DAY_MS if number < 3 else 0)
    retried, in_flight = consume(client, topic, count=2, block=0)
    assert client.cmd('QUEUE.NACK', topic, 'GROUP', 'g', retried['receipt'], 'DELAY', DAY_MS) == 1
    return in_flight['timestamp']


def expect_all(client, topic, group):
    assert [m['payload'] for m in take(client, topic, 2, group)] == ['3', '4']
    assert lag(client, topic, group)['delayed'] == 3


def forget(client, topic):
    client.cmd('QUEUE.LEAVE', topic, 'GROUP', 'g', 'CONSUMER', 'c')
    assert client.cmd('QUEUE.FORGET', topic, 'GROUP', 'g') == 1


def test_a_replay_delivers_unfinished_messages():
    with started() as client:
        for group in ('g', 'new'):
            for target in ('TIME', 'OFFSET'):
                topic = f'{group}-{target}'
                an_hour_ago = set_aside(client, topic) - HOUR_MS
                assert client.cmd('QUEUE.SEEK', topic, 'GROUP', group, target, an_hour_ago if target == 'TIME' else 0) == 'OK'
                assert as_map(client.cmd('QUEUE.INFO', topic))['messages'] == 5
                expect_all(client, topic, group)


def test_switching_consumer_groups_keeps_unfinished_messages_in_either_order():
    with started() as client:
        for max_age in (0, DAY_MS):
            for joins_first in (True, False):
                topic = f'jobs-{max_age}-{joins_first}'
                set_aside(client, topic)
                if max_age:
                    client.cmd('QUEUE.ALTER', topic, 'MAXAGE', max_age)
                if joins_first:
                    client.cmd('QUEUE.JOIN', topic, 'GROUP', 'new', 'CONSUMER', 'c')
                forget(client, topic)
                expect_all(client, topic, 'new')


def test_stream_commands_see_the_same_messages():
    with started() as client:
        set_aside(client, 'jobs')
        entries = client.cmd('XRANGE', 'jobs', '-', '+')
        ids = [entry[0] for entry in entries]
        assert len(entries) == client.cmd('XLEN', 'jobs') == 5
        assert client.cmd('XREVRANGE', 'jobs', ids[3], ids[1]) == entries[3:0:-1]
        assert client.cmd('XREAD', 'STREAMS', 'jobs', ids[0]) == [['jobs', entries[1:]]]
        assert client.cmd('XTRIM', 'jobs', 'MAXLEN', 0, 'ACKED') == 0
        assert client.cmd('XDELEX', 'jobs', 'ACKED', 'IDS', 1, ids[1]) == [2]
        assert client.cmd('XDEL', 'jobs', ids[1]) == 1
        assert client.cmd('XTRIM', 'jobs', 'MAXLEN', 1) == 1  # Delivered messages neither count nor are trimmed.
        assert client.cmd('XGROUP', 'SETID', 'jobs', 'g', ids[1]) == 'OK'
        assert client.cmd('EVAL', "return redis.call('XREVRANGE', KEYS[1], '+', '-')", 1, 'jobs') == entries[:1:-1]


def test_a_receipt_is_stale_at_a_later_topic_or_stream_of_the_same_name():
    with started() as client:
        earlier = []
        for is_stream in (False, False, True, True, False):
            if is_stream:
                client.cmd('XGROUP', 'CREATE', 'jobs', 'g', 0, 'MKSTREAM')
            else:
                retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', DAY_MS)
            publish(client, 'jobs', 'x')
            got = consume(client, 'jobs', block=0)
            for old in earlier:
                expect_error('STALERECEIPT', client.cmd, 'QUEUE.ACK', 'jobs', 'GROUP', 'g', old['receipt'])
            assert ack(client, 'jobs', got) == 1
            earlier += got
            client.cmd('QUEUE.DELETE', 'jobs')


def test_a_consumer_without_partitions_joins_a_recreated_topic():
    with Cluster(3, {**CALM, 'REQUEST_TIMEOUT': '30000'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as admin, cluster.nodes[1].client(timeout=60) as spare:
            retry(admin.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
            for client, name in (admin, 'a'), (spare, 'c'):
                retry(client.cmd, 'QUEUE.JOIN', 'jobs', 'GROUP', 'g', 'CONSUMER', name, 'TTL', HOUR_MS)
            assert consume(spare, 'jobs') == []
            retry(admin.cmd, 'QUEUE.DELETE', 'jobs')
            retry(admin.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
            assert consume(spare, 'jobs') == []
            assert len(retry(admin.cmd, 'QUEUE.GROUPS', 'jobs')) == 1
