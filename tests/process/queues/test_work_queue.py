"""Tests shared consumer groups, priorities and long delays."""

import contextlib
import resource
import select
import subprocess

from harness import BINARY, Cluster, cluster_version, expect_error, needs_one_program, needs_raft, released, retry, wait_for, wait_raised
from openapi import Checked, load
from queue_help import spread
from resp import as_map, encode
from support.blocking import confirm_topic
from support.upgrades import replace_all
from traits import traits

TRAITS = traits(pbft=True)

DAY_MS = 24 * 60 * 60 * 1000
GROUP = ('jobs', 'GROUP', 'g')


@contextlib.contextmanager
def topic(*options, nodes=3):
    """Yields a cluster and a client. No delivery of the topic times out during a test."""
    with Cluster(nodes) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'VISIBILITY', DAY_MS, *options, *spread(client.cmd))
            yield cluster, client


def consume(client, name, *options):
    return [as_map(message) for message in retry(client.cmd, 'QUEUE.CONSUME', *GROUP, 'CONSUMER', name, *options)]


def payloads(messages):
    return [message['payload'] for message in messages]


def wait_for_waiting(nodes, count):
    wait_for(f'{count} waiting consumers', lambda: sum(node.metric('synaxis_queue_waiting') for node in nodes) == count, 60)


def idle_workers(cluster, count):
    """Returns connections, spread over the nodes, that are each blocked in a QUEUE.CONSUME."""
    workers = [cluster.nodes[i % len(cluster.nodes)].client(timeout=60) for i in range(count)]
    for i, worker in enumerate(workers):
        retry(worker.cmd, 'QUEUE.JOIN', *GROUP, 'CONSUMER', f'w{i}', 'SHARED')
        worker.send(encode('QUEUE.CONSUME', *GROUP, 'CONSUMER', f'w{i}', 'BLOCK', 0, 'SHARED'))
    wait_for_waiting(cluster.nodes, count)
    return workers


def assert_each_gets_one(client, workers, *options):
    for i in range(len(workers)):
        retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', i, 'ID', i, *options, words=('LOADING', 'NOQUORUM', 'UNCERTAIN'))
    assert sorted(int(as_map(worker.cmd_reply()[0])['payload']) for worker in workers) == list(range(len(workers)))


def publish_many(client, count, *options):
    for _ in range(count // 1000):
        replies = client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 1000, *['x' * 100] * 1000, *options)
        assert all(isinstance(reply, str) for reply in replies), replies[0]


def test_more_workers_than_partitions_all_get_work():
    with topic() as (cluster, client):
        assert_each_gets_one(client, idle_workers(cluster, 24))


@traits(tier='extended')
def test_all_workers_share_one_busy_partition():
    with topic(nodes=5) as (cluster, client):
        assert_each_gets_one(client, idle_workers(cluster, 24), 'KEY', 'same')


def test_a_worker_that_disconnects_gets_nothing():
    with topic() as (cluster, client):
        workers = idle_workers(cluster, 24)
        for worker in workers[12:]:
            worker.close()
        assert_each_gets_one(client, workers[:12])


def test_the_workers_of_a_dead_node_get_nothing():
    needs_raft('claims wait at their own node')
    with topic() as (cluster, client):
        workers = idle_workers(cluster, 60)
        cluster.nodes[2].kill()
        wait_for('the links to close', lambda: all('lost the link with n3' in node.log() for node in cluster.nodes[:2]))
        assert_each_gets_one(client, workers[0::3] + workers[1::3])


@traits(tier='extended')
def test_a_publish_wakes_one_of_a_thousand_workers():
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    with topic() as (cluster, client):
        workers = idle_workers(cluster, 1000)
        replies = select.poll()
        for worker in workers:
            replies.register(worker.sock, select.POLLIN)
        retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', 'one')
        wait_for('a reply', lambda: replies.poll(0))
        wait_for_waiting(cluster.nodes, 999)
        partitions = map(as_map, as_map(retry(client.cmd, 'QUEUE.INFO', 'jobs'))['partition_list'])
        assert sum(as_map(partition['groups'][0])['delivered'] for partition in partitions) == 1
        assert len(replies.poll(0)) == 1


def test_waiting_workers_time_out_and_learn_of_a_deletion():
    with topic() as (cluster, client):
        workers = idle_workers(cluster, 90)
        assert consume(client, 'late', 'SHARED', 'BLOCK', 20) == []
        confirm_topic(cluster.nodes, 'jobs')
        retry(client.cmd, 'QUEUE.DELETE', 'jobs')
        for worker in workers:
            expect_error('NOTOPIC', worker.cmd_reply)


def test_the_mode_belongs_to_the_group_and_survives_a_restart():
    with topic() as (cluster, client):
        joined = as_map(retry(client.cmd, 'QUEUE.JOIN', *GROUP, 'CONSUMER', 'a', 'SHARED'))
        assert joined['partitions'] == list(range(6))
        retry(client.cmd, 'QUEUE.JOIN', 'jobs', 'GROUP', 'h', 'CONSUMER', 'a')
        for command in ('QUEUE.JOIN', 'QUEUE.CONSUME'):
            for name in 'ab':
                expect_error('GROUPMODE', retry, client.cmd, command, *GROUP, 'CONSUMER', name)
                expect_error('GROUPMODE', retry, client.cmd, command, 'jobs', 'GROUP', 'h', 'CONSUMER', name, 'SHARED')
        assert retry(client.cmd, 'QUEUE.LEAVE', *GROUP, 'CONSUMER', 'a') == 1
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        client = cluster.nodes[1].client()
        assert [as_map(group)['mode'] for group in retry(client.cmd, 'QUEUE.GROUPS', 'jobs')] == ['shared', 'assigned']
        assert retry(client.cmd, 'QUEUE.FORGET', *GROUP) == 1
        assert consume(client, 'a') == []


def test_ordered_keys_receipts_transactions_and_dead_letters():
    with topic('PARTITIONS', 1, 'ORDERED', 'key') as (_, client):
        retry(client.cmd, 'QUEUE.PUBLISHBATCH', 'jobs', 2, 'first', 'second', 'KEY', 'ann')
        [left] = consume(client, 'a', 'SHARED')
        assert consume(client, 'b', 'SHARED') == []
        client.cmd('QUEUE.LEAVE', *GROUP, 'CONSUMER', 'a')
        [first] = consume(client, 'b', 'SHARED', 'BLOCK', 0)
        assert (first['payload'], first['deliveries']) == ('first', 1)
        expect_error('STALERECEIPT', client.cmd, 'QUEUE.ACK', *GROUP, left['receipt'])
        client.cmd('MULTI')
        client.cmd('QUEUE.ACK', *GROUP, first['receipt'])
        client.cmd('QUEUE.PUBLISH', 'jobs', 'in MULTI', 'PRIORITY', 1)
        assert client.cmd('EXEC')[0] == 1
        client.cmd('EVAL', "return redis.call('QUEUE.PUBLISH', KEYS[1], 'in a script', 'PRIORITY', 2)", 1, 'jobs')
        messages = consume(client, 'c', 'SHARED', 'COUNT', 5)
        assert payloads(messages) == ['in a script', 'in MULTI', 'second']
        assert client.cmd('QUEUE.NACK', *GROUP, messages[0]['receipt'], 'FATAL', 'REASON', '€' * 30000) == 1
        assert as_map(client.cmd('QUEUE.DLQ', *GROUP)[0])['reason'] == '€' * 1365
        assert client.cmd('QUEUE.REDRIVE', *GROUP) == 1
        assert payloads(consume(client, 'd', 'SHARED')) == ['in a script']


def test_a_pipelined_consume_gets_what_the_ack_before_it_unblocks():
    with topic('ORDERED', 'key') as (_, client):
        retry(client.cmd, 'QUEUE.PUBLISHBATCH', 'jobs', 20, *range(20), 'KEY', 'ann')
        [message] = consume(client, 'a', 'SHARED')
        for i in range(1, 20):
            client.send(encode('QUEUE.ACK', *GROUP, message['receipt']) +
                        encode('QUEUE.CONSUME', *GROUP, 'CONSUMER', 'a', 'SHARED', *(('BLOCK', 0) if i % 2 else ())))
            assert client.cmd_reply() == 1
            message = as_map(client.cmd_reply()[0])
            assert message['payload'] == str(i)


def assert_priorities_overtake(backlog, *mode):
    with topic() as (cluster, client):
        publish_many(client, backlog)
        for i in range(12):
            retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', 'urgent', 'PRIORITY', 1 + i % 3, 'KEY', 'one partition')
        worker = cluster.nodes[1].client(timeout=60)
        # Taking the six partitions in turn would need 67 commands. A slow leader may let a few ordinary messages pass.
        received = [payloads(consume(worker, 'a', 'BLOCK', 0, *mode))[0] for _ in range(40)]
        assert received.count('urgent') == 12, received


@traits(tier='extended')
def test_priorities_overtake_the_other_partitions():
    assert_priorities_overtake(30000, 'SHARED')
    assert_priorities_overtake(30000)


@traits(tier='full')
def test_priorities_overtake_a_million_messages():
    assert_priorities_overtake(1000000, 'SHARED')


@traits(tier='extended')
def test_a_priority_finds_its_key_anywhere_in_a_long_ordered_backlog():
    with topic('PARTITIONS', 1, 'ORDERED', 'key') as (_, client):
        client.cmd('QUEUE.PUBLISH', 'jobs', 'first', 'KEY', 'front')
        publish_many(client, 40000)
        client.cmd('QUEUE.PUBLISH', 'jobs', 'last', 'KEY', 'back')
        for key in ('back', 'front', 'new'):
            client.cmd('QUEUE.PUBLISH', 'jobs', key, 'KEY', key, 'PRIORITY', 3)
        messages = consume(client, 'a', 'SHARED', 'COUNT', 3)
        assert payloads(messages) == ['new', 'first', 'x' * 100]
        client.cmd('QUEUE.ACK', *GROUP, messages[1]['receipt'])
        assert payloads(consume(client, 'a', 'SHARED', 'COUNT', 2)) == ['front', 'x' * 100]


def assert_delays_block_nothing(count, *options):
    with topic('PARTITIONS', 1) as (_, client):
        publish_many(client, count, 'DELAY', 366 * DAY_MS)
        retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', 'now')
        for group in 'gh':
            [message] = retry(client.cmd, 'QUEUE.CONSUME', 'jobs', 'GROUP', group, 'CONSUMER', 'a', 'SHARED', 'COUNT', 2, *options)
            assert as_map(message)['payload'] == 'now'
        assert as_map(retry(client.cmd, 'QUEUE.LAG', *GROUP))['waiting'] == count
        assert as_map(retry(client.cmd, 'QUEUE.INFO', 'jobs'))['messages'] == count + 1


@traits(tier='extended')
def test_more_delayed_messages_than_one_claim_looks_at():
    assert_delays_block_nothing(110000)


@traits(tier='full')
def test_a_million_delayed_messages():
    assert_delays_block_nothing(1000000, 'BLOCK', 0)


def test_wrong_priorities_and_delays_are_refused():
    with topic() as (_, client):
        for option in (('PRIORITY', 4), ('PRIORITY', -1), ('PRIORITY', 'high'), ('DELAY', 366 * DAY_MS + 1)):
            expect_error('ERR', client.cmd, 'QUEUE.PUBLISH', 'jobs', 'm', *option)
        retry(client.cmd, 'XADD', 'stream', '*', 'f', 'v')
        expect_error('WRONGTYPE', retry, client.cmd, 'QUEUE.PUBLISH', 'stream', 'm', 'PRIORITY', 1)


@traits(tier='full')
def test_a_group_of_an_earlier_release_continues_through_the_upgrade():
    needs_one_program('the test chooses its own releases')
    needs_raft('the older release is started with three nodes')
    script = "return redis.call('QUEUE.PUBLISH', KEYS[1], 'urgent', ARGV[1], ARGV[2])"
    with Cluster(3, start=False) as cluster:
        for node in cluster.nodes:
            node.start(released('68e3423'))
        cluster.wait_ready()
        wait_for('version 8', lambda: all(cluster_version(node) == 8 for node in cluster.nodes))
        client = cluster.nodes[0].client()
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', DAY_MS)
        retry(client.cmd, 'QUEUE.PUBLISHBATCH', 'jobs', 5, *'abcde')
        assert payloads(consume(client, 'w')) == ['a']
        replace_all(cluster)
        for node, expected in zip(cluster.nodes, 'bcd', strict=True):
            client = node.client()
            assert payloads(consume(client, 'w', 'BLOCK', 0)) == [expected]
        retry(client.cmd, 'EVAL', script, 1, 'jobs', 'PRIORITY', 1)
        expect_error('GROUPMODE', consume, client, 'x', 'SHARED')
        assert payloads(consume(client, 'w', 'COUNT', 2, 'BLOCK', 0)) == ['urgent', 'e']


def test_over_http_and_on_the_command_line():
    with topic('PARTITIONS', 1) as (cluster, _):
        node = cluster.nodes[0]
        http = Checked(node, load())
        group = {'topic': 'jobs', 'consumer_group': 'g'}

        def cli(*arguments):
            command = [BINARY, 'queue', *arguments, '--nodes', f'127.0.0.1:{node.resp}', *node.tls_options()]
            return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout

        messages = [{'payload': 'later', 'priority': 3, 'delay_ms': 365 * DAY_MS}, {'payload': 'low'}, {'payload': 'high', 'priority': 2}]
        assert http.request('POST', '/publish', {'topic': 'jobs', 'messages': messages})[0] == 200
        cli('publish', 'jobs', 'middle', '--priority', '1')
        [message] = http.request('POST', '/consume', {**group, 'consumer_id': 'a', 'max_messages': 1, 'shared': True})[1]['messages']
        assert message['payload'] == 'high'
        assert http.request('POST', '/nack', {**group, 'receipt': message['receipt'], 'mode': 'fatal', 'reason': 'x' * 9000})[0] == 200
        assert http.request('POST', '/consume', {**group, 'consumer_id': 'b'})[0] == 409
        assert cli('consume', 'jobs', '--group', 'g', '--shared', '--count', '2').split() == ['middle', 'low']


def test_a_topic_delivers_with_noack():
    with topic('PARTITIONS', 1, nodes=1) as (_, client):
        for payload in ('first', 'second'):
            retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', payload)
        [[_, entries]] = retry(client.cmd, 'XREADGROUP', 'GROUP', 'g', 'c', 'NOACK', 'STREAMS', 'jobs', '>')
        assert [as_map(fields)['payload'] for _, fields in entries] == ['first', 'second']
        wait_for('the acknowledgements', lambda: client.cmd('XPENDING', 'jobs', 'g')[0] == 0)
