"""Messages arrive in all Raft groups at once, while a consumer with assigned partitions is blocked."""
import time

from harness import HEAVY, SLOW, Cluster, blocked, expect_error, retry, wait_for, wait_raised
from queue_help import ack, consume, lag, message, publish, spread, take
from resp import encode

PARTITIONS, MESSAGES = 12, 48


def begin(cluster):
    """Creates a topic with partitions in every group. Returns a publisher, and a consumer that has its assignment."""
    wait_raised(cluster)
    publisher, consumer = cluster.nodes[0].client(), cluster.nodes[1].client()
    assert retry(publisher.cmd, 'QUEUE.CREATE', 't', 'PARTITIONS', PARTITIONS, *spread(publisher.cmd)) == 'OK'
    publish(publisher, 't', 'first')
    take(consumer, 't', 1)
    return publisher, consumer


def first_of_many(cluster, publisher, consumer, payload='m'):
    """Publishes to all groups while the consumer is blocked. Returns the consumer's first reply."""
    consumer.send(encode('QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'c', 'COUNT', 100, 'BLOCK', 20000))
    wait_for('the consumer to wait', lambda: blocked(cluster.nodes[1]) > 0)
    publisher.send(b''.join(encode('QUEUE.PUBLISH', 't', f'{payload}{i}', 'KEY', f'k{i}') for i in range(MESSAGES)))
    for _ in range(MESSAGES):
        assert publisher.cmd_reply().startswith('t:')
    return [message(m) for m in consumer.cmd_reply()]


def consume_whole(consumer, count):
    """Consumes and acknowledges `count` messages. Returns the total payload size of each reply."""
    sizes = []
    while count > 0:
        got = consume(consumer, 't', count=100, block=5000)
        assert got, f'{count} messages are missing'
        ack(consumer, 't', got)
        sizes.append(sum(len(m['payload']) for m in got))
        count -= len(got)
    return sizes


def given_back(cluster):
    return sum(node.metric('synaxis_queue_nacked_total') for node in cluster.nodes)


def test_what_comes_from_other_groups_is_for_the_next_consume():
    with Cluster(3) as cluster:
        publisher, consumer = begin(cluster)

        def one_round():
            before = given_back(cluster)
            got = first_of_many(cluster, publisher, consumer)
            at_first = len(got)
            assert ack(consumer, 't', got) == len(got)
            got += take(consumer, 't', MESSAGES - len(got))
            assert sorted(m['payload'] for m in got) == sorted(f'm{i}' for i in range(MESSAGES))
            assert all(m['deliveries'] == 1 for m in got), got
            return at_first < MESSAGES and given_back(cluster) == before
        wait_for('a round in which nothing is given back', one_round)


def test_what_a_seek_has_passed_is_not_delivered_any_more():
    with Cluster(3) as cluster:
        publisher, consumer = begin(cluster)
        for _ in range(5):
            got = first_of_many(cluster, publisher, consumer)
            assert retry(publisher.cmd, 'QUEUE.SEEK', 't', 'GROUP', 'g', 'END') == 'OK'
            begun = time.monotonic()
            assert consume(consumer, 't', count=100) == []
            assert time.monotonic() - begun < SLOW, 'it waited for something'
            expect_error('STALERECEIPT', ack, consumer, 't', got)


def test_nothing_is_delivered_after_a_pause():
    with Cluster(3) as cluster:
        publisher, consumer = begin(cluster)
        for _ in range(3):
            got = first_of_many(cluster, publisher, consumer)
            retry(publisher.cmd, 'QUEUE.PAUSE', 't', 'GROUP', 'g')
            assert consume(consumer, 't', count=100) == []
            ack(consumer, 't', got)
            retry(publisher.cmd, 'QUEUE.RESUME', 't', 'GROUP', 'g')
            assert all(m['deliveries'] == 1 for m in take(consumer, 't', MESSAGES - len(got)))


def test_last_redeliveries_of_several_groups_are_not_combined():
    with Cluster(3) as cluster:
        publisher, consumer = begin(cluster)
        retry(publisher.cmd, 'QUEUE.ALTER', 't', 'MAXDELIVER', 2)
        got = first_of_many(cluster, publisher, consumer)
        while len(got) < MESSAGES:
            got += consume(consumer, 't', count=100, block=20000)
        retry(publisher.cmd, 'QUEUE.PAUSE', 't', 'GROUP', 'g')
        for m in got:
            retry(publisher.cmd, 'QUEUE.NACK', 't', 'GROUP', 'g', m['receipt'], 'DELAY', 0)
        assert lag(publisher, 't')['ready'] == MESSAGES
        consumer.send(encode('QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'c', 'COUNT', 100, 'BLOCK', 20000))
        wait_for('the consumer to wait', lambda: blocked(cluster.nodes[1]) > 0)
        retry(publisher.cmd, 'QUEUE.RESUME', 't', 'GROUP', 'g')
        assert len(consumer.cmd_reply()) == 1
        for _ in range(MESSAGES - 1):
            assert len(consume(consumer, 't', count=100, block=20000)) == 1


def test_an_answer_of_several_groups_is_no_larger_than_that_of_one():
    with Cluster(3, HEAVY) as cluster:
        publisher, consumer = begin(cluster)
        got = first_of_many(cluster, publisher, consumer, payload='m' * 100000)
        ack(consumer, 't', got)
        sizes = consume_whole(consumer, MESSAGES - len(got))
        assert max(sizes) <= 2 << 20, sizes
