"""Tests that a consumer group keeps messages at every partition as soon as its first command has been answered."""

from harness import Cluster, retry
from resp import as_map

PARTITIONS = 6


def publish(client, label):
    payloads = {f'{label}{i}' for i in range(10 * PARTITIONS)}
    for payload in sorted(payloads):
        retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', payload, 'KEY', payload)
    return payloads


def drain(client, group):
    received = set()
    while messages := retry(client.cmd, 'QUEUE.CONSUME', 'jobs', 'GROUP', group, 'CONSUMER', 'a', 'COUNT', 50):
        for message in map(as_map, messages):
            received.add(message['payload'])
            retry(client.cmd, 'QUEUE.ACK', 'jobs', 'GROUP', group, message['receipt'])
    return received


def assert_keeps_messages_after(command, has_backlog):
    with Cluster(3) as cluster, cluster.nodes[0].client() as client:
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', PARTITIONS)
        if has_backlog:
            publish(client, 'old')
        retry(client.cmd, command, 'jobs', 'GROUP', 'slow', 'CONSUMER', 'a')
        published = publish(client, 'new')
        assert published <= drain(client, 'fast')
        assert published <= drain(client, 'slow')


def test_after_a_first_consume_that_returned_a_message():
    assert_keeps_messages_after('QUEUE.CONSUME', has_backlog=True)


def test_after_a_join():
    assert_keeps_messages_after('QUEUE.JOIN', has_backlog=False)
