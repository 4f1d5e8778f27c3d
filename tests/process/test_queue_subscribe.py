"""Tests that a consumer group keeps messages at every partition as soon as its first command has been answered."""

import signal
from itertools import combinations

from harness import RETRY_WORDS, Cluster, needs_one_program, needs_raft, retry, wait_for, wait_raised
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
    needs_one_program('subscriptions need cluster version 8')
    with Cluster(3) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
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


def test_after_a_member_returns_to_a_forgotten_group():
    member = ('jobs', 'GROUP', 'slow', 'CONSUMER', 'a')
    needs_one_program('subscriptions need cluster version 8')
    with Cluster(3) as cluster, cluster.nodes[0].client() as client, cluster.nodes[1].client() as other:
        wait_raised(cluster)
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', PARTITIONS)
        publish(client, 'old')
        retry(client.cmd, 'QUEUE.JOIN', *member, 'TTL', 2000)
        retry(client.cmd, 'QUEUE.CONSUME', *member)
        cluster.nodes[0].signal(signal.SIGSTOP)
        try:
            # QUEUE.FORGET replies ERR until the member has expired.
            retry(other.cmd, 'QUEUE.FORGET', 'jobs', 'GROUP', 'slow', words=(*RETRY_WORDS, 'ERR', 'UNCERTAIN'))
        finally:
            cluster.nodes[0].signal(signal.SIGCONT)
        wait_for('the member to return', lambda: 'slow' in str(retry(other.cmd, 'QUEUE.GROUPS', 'jobs')))
        retry(client.cmd, 'QUEUE.CONSUME', *member)
        published = publish(client, 'new')
        assert published <= drain(client, 'fast')
        assert published <= drain(client, 'slow')


def test_a_client_with_a_short_timeout_reads_beside_an_unavailable_partition():
    needs_one_program('subscriptions need cluster version 8')
    needs_raft('five nodes do not survive two failures')
    with Cluster(5) as cluster:
        wait_raised(cluster)
        directory, *others = cluster.wait_placed()
        # These two nodes are the majority of some Raft group, but not of the one that has the topic directory.
        pairs = (set(pair) for group in others for pair in combinations(sorted(group), 2))
        victims = next(pair for pair in pairs if not pair <= directory)
        survivor = next(node for node in cluster.nodes if node.name not in victims)
        with survivor.client() as client:
            retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1 + len(others))
            publish(client, 'job')
        for node in cluster.nodes:
            if node.name in victims:
                node.kill()

        def consume():
            with survivor.client(timeout=1) as client:
                return client.cmd('QUEUE.CONSUME', 'jobs', 'GROUP', 'g', 'CONSUMER', 'a')

        wait_for('a message from an available partition', consume, 60)
