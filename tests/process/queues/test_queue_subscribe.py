"""Tests that a consumer group keeps messages at every partition as soon as its first command has been answered."""

import contextlib
import os
import signal
from itertools import combinations

from harness import RETRY_WORDS, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from queue_help import spread
from resp import RespError, as_map
from test_disk import small_tmpfs
from traits import traits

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


def has_every_position(client, group):
    partitions = as_map(retry(client.cmd, 'QUEUE.INFO', 'jobs'))['partition_list']
    return all(group in {as_map(row)['group'] for row in as_map(partition)['groups']} for partition in partitions)


def assert_keeps_messages_after(command, has_backlog):
    with Cluster(3) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', PARTITIONS, *spread(client.cmd))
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


@traits(tier='extended')
def test_after_a_member_returns_to_a_forgotten_group():
    member = ('jobs', 'GROUP', 'slow', 'CONSUMER', 'a')
    with Cluster(3) as cluster, cluster.nodes[0].client() as client, cluster.nodes[1].client() as other:
        wait_raised(cluster)
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', PARTITIONS, *spread(client.cmd))
        publish(client, 'old')
        retry(client.cmd, 'QUEUE.JOIN', *member, 'TTL', 2000, 'MAXPOLL', 600000)
        retry(client.cmd, 'QUEUE.CONSUME', *member)
        cluster.nodes[0].signal(signal.SIGSTOP)
        try:
            # QUEUE.FORGET replies ERR until the member has expired.
            retry(other.cmd, 'QUEUE.FORGET', 'jobs', 'GROUP', 'slow', words=(*RETRY_WORDS, 'ERR', 'UNCERTAIN'))
        finally:
            cluster.nodes[0].signal(signal.SIGCONT)
        wait_for('the member to return and subscribe', lambda: has_every_position(other, 'slow'))
        published = publish(client, 'new')
        assert published <= drain(client, 'fast')
        assert published <= drain(client, 'slow')


@contextlib.contextmanager
def topic_with_an_unavailable_partition():
    """Yields a running node, and the two killed nodes without which some partition has no majority."""
    needs_raft('five nodes do not survive two failures')
    with Cluster(5) as cluster:
        wait_raised(cluster)
        directory, *others = cluster.wait_placed()
        # These two nodes are the majority of some Raft group, but not of the one that has the topic directory.
        pairs = (set(pair) for group in others for pair in combinations(sorted(group), 2))
        names = next(pair for pair in pairs if not pair <= directory)
        victims = [node for node in cluster.nodes if node.name in names]
        survivor = next(node for node in cluster.nodes if node not in victims)
        with survivor.client() as client:
            retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1 + len(others), *spread(client.cmd))
            for command in ('QUEUE.JOIN', 'QUEUE.LEAVE'):
                retry(client.cmd, command, 'jobs', 'GROUP', 'g', 'CONSUMER', 'first')
            retry(client.cmd, 'QUEUE.JOIN', 'jobs', 'GROUP', 'shared', 'CONSUMER', 'first', 'SHARED')
            publish(client, 'job')
        for node in victims:
            node.kill()
        yield survivor, victims


@traits(tier='extended')
def test_a_client_with_a_short_timeout_reads_beside_an_unavailable_partition():
    with topic_with_an_unavailable_partition() as (survivor, _):
        def consume():
            with survivor.client(timeout=1) as client:
                return client.cmd('QUEUE.CONSUME', 'jobs', 'GROUP', 'g', 'CONSUMER', 'a')

        wait_for('a message from an available partition', consume, 60)


@traits(tier='extended')
def test_a_new_group_needs_every_partition_and_an_existing_one_does_not():
    member = ('jobs', 'GROUP', 'slow', 'CONSUMER', 'a')
    with topic_with_an_unavailable_partition() as (survivor, victims), survivor.client(timeout=30) as client:
        assert retry(client.cmd, 'QUEUE.CONSUME', 'jobs', 'GROUP', 'shared', 'CONSUMER', 'new', 'SHARED', 'BLOCK', 0)
        for command in ('QUEUE.JOIN', 'QUEUE.CONSUME'):
            expect_error('NOQUORUM', client.cmd, command, *member)
        for node in victims:
            node.start()
        for command in ('QUEUE.JOIN', 'QUEUE.LEAVE'):
            retry(client.cmd, command, *member, timeout=60)
        assert has_every_position(client, 'slow')


def test_a_join_after_xgroup_destroy():
    member = ('jobs', 'GROUP', 'slow', 'CONSUMER', 'a')
    with Cluster(3) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
        retry(client.cmd, 'QUEUE.JOIN', *member)
        assert retry(client.cmd, 'XGROUP', 'DESTROY', 'jobs', 'slow') == 1
        retry(client.cmd, 'QUEUE.JOIN', *member)
        assert has_every_position(client, 'slow')


def test_a_node_that_missed_the_forget_starts_the_group_again():
    member = ('jobs', 'GROUP', 'slow', 'CONSUMER', 'a')
    with Cluster(3) as cluster, cluster.nodes[0].client() as client, cluster.nodes[1].client() as other:
        wait_raised(cluster)
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', *spread(client.cmd))
        retry(client.cmd, 'QUEUE.JOIN', *member, 'TTL', 600000, 'SHARED')
        publish(client, 'old')
        assert retry(other.cmd, 'QUEUE.LEAVE', *member) == 1
        assert retry(other.cmd, 'QUEUE.FORGET', 'jobs', 'GROUP', 'slow') == 1
        assert retry(client.cmd, 'QUEUE.CONSUME', *member, 'SHARED')
        assert has_every_position(other, 'slow')
        assert [as_map(group)['members'] for group in retry(other.cmd, 'QUEUE.GROUPS', 'jobs')] == [1]


@traits(tier='extended')
def test_consumer_groups_can_join_seek_and_be_forgotten_on_a_full_disk():
    needs_raft('the test has one node')
    with small_tmpfs('100m') as place, Cluster(1, start=False, env={'GROUPS': '2'}) as cluster:
        node = cluster.nodes[0]
        node.env['DATA_DIR'] = node.data = os.path.join(place, 'data')
        cluster.start()
        wait_raised(cluster)
        client = node.client(timeout=60)
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 2, *spread(client.cmd))
        for command in ('QUEUE.JOIN', 'QUEUE.LEAVE'):
            retry(client.cmd, command, 'jobs', 'GROUP', 'unused', 'CONSUMER', 'a')

        def is_full():
            try:
                for _ in range(100):
                    client.cmd('QUEUE.PUBLISH', 'jobs', os.urandom(8000).hex())
            except RespError as error:
                return error.word == 'FULL'
            return False

        def succeeds_while_full(*command):
            wait_for('the disk to be full', is_full, 120)
            return client.cmd(*command)

        succeeds_while_full('QUEUE.JOIN', 'jobs', 'GROUP', 'new', 'CONSUMER', 'a', 'MAXPOLL', 600000)
        assert has_every_position(client, 'new')
        assert succeeds_while_full('QUEUE.SEEK', 'jobs', 'GROUP', 'unused', 'END') == 'OK'
        assert succeeds_while_full('QUEUE.FORGET', 'jobs', 'GROUP', 'unused') == 1
