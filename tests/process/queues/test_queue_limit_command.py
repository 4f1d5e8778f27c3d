"""Tests QUEUE.LIMIT and postponing over RESP and HTTP, and on the command line."""
import contextlib
import subprocess

from harness import BINARY, CALM, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from openapi import Checked
from queue_help import ack, consume, lag, publish, spread
from resp import as_map
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(pbft=True)

DAY_MS = 24 * 60 * 60 * 1000
GROUP = ('jobs', 'GROUP', 'g')
LIMIT = ('QUEUE.LIMIT', *GROUP)
SETTINGS = {**CALM, 'REQUEST_TIMEOUT': '30000', 'ACK_TIMEOUT': '600000'}


@contextlib.contextmanager
def started(nodes=1):
    with Cluster(nodes, SETTINGS) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            yield cluster, client


def limits(state):
    return state['concurrency'], state['rate'], state['rate_ms'], state['burst']


def check_limits(client):
    assert retry(client.cmd, *LIMIT, 'CONCURRENCY', 2) == client.cmd(*LIMIT, 'RATE', 1, DAY_MS, 'BURST', 5) == 'OK'
    state = lag(client, 'jobs')
    assert limits(state) == (2, 1, DAY_MS, 5) and len(state['partitions']) == 1 and not state['limited']
    assert 'PARTITIONS is 1, not 2' in expect_error('TOPICEXISTS', client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 2)
    assert 'MAXDELIVER is' in expect_error('TOPICEXISTS', client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'MAXDELIVER', 8)
    client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 8, *'abcdefgh')
    _, second = consume(client, 'jobs', count=8)
    assert consume(client, 'jobs') == [] and lag(client, 'jobs')['limited']
    assert len(consume(client, 'jobs', group='other', count=8)) == 8
    assert ack(client, 'jobs', [second]) == len(consume(client, 'jobs', count=8)) == 1
    assert 'cancelled' in expect_error('STALERECEIPT', client.cmd, 'QUEUE.EXTEND', *GROUP, second['receipt'], 1000)
    client.cmd('QUEUE.SEEK', *GROUP, 'END')
    client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 8, *'abcdefgh')
    assert ack(client, 'jobs', consume(client, 'jobs', count=8)) == 2
    client.cmd(*LIMIT, 'CONCURRENCY', 0, 'RATE', 1, DAY_MS, 'BURST', 5)
    assert consume(client, 'jobs') == []
    client.cmd('QUEUE.LEAVE', *GROUP, 'CONSUMER', 'c')
    client.cmd('QUEUE.FORGET', *GROUP)
    client.cmd('QUEUE.SEEK', *GROUP, 'BEGIN')
    assert limits(lag(client, 'jobs')) == (0, 0, 0, 0)


def test_limits_in_two_databases():
    with started() as (_, client):
        check_limits(client)
        client.cmd('SELECT', 3)
        check_limits(client)


@traits(tier='extended')
def test_limits_through_a_gateway():
    needs_raft('a gateway needs Raft')
    with behind_gateways(env=SETTINGS) as (_, gateway), gateway.client(timeout=60) as client:
        check_limits(client)


def test_stream_commands_obey_the_limits():
    with started() as (_, client):
        retry(client.cmd, *LIMIT, 'RATE', 1, DAY_MS, 'BURST', 3, 'CONCURRENCY', 2)
        client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 8, *'abcdefgh')
        client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'jobs', '>')
        ids = [row[0] for row in client.cmd('XPENDING', 'jobs', 'g', '-', '+', 10)]
        assert len(ids) == 2 and client.cmd('XCLAIM', 'jobs', 'g', 'd', 0, *ids) == []
        client.cmd(*LIMIT, 'CONCURRENCY', 0)
        assert client.cmd('EVAL', "return #redis.call('XCLAIM', KEYS[1], 'g', 'd', 0, unpack(ARGV))", 1, 'jobs', *ids) == 1
        assert client.cmd('XAUTOCLAIM', 'jobs', 'g', 'e', 0, 0) == ['0-0', [], []]
        assert client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'NOACK', 'STREAMS', 'jobs', '>') is None


@traits(tier='extended')
def test_a_topic_in_several_raft_groups_needs_split():
    needs_raft('PBFT has one group')
    with started(3) as (cluster, client), cluster.nodes[1].client(timeout=60) as other:
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', *spread(client.cmd))
        shares = len({as_map(row)['group'] for row in as_map(client.cmd('QUEUE.INFO', 'jobs'))['partition_list']})
        for options in (('CONCURRENCY', 100), ('CONCURRENCY', shares - 1, 'SPLIT'), ('RATE', 1, 1000, 'SPLIT')):
            assert 'PARTITIONS 1' in expect_error('ERR', client.cmd, *LIMIT, *options)
        assert 'raise BURST' in expect_error('ERR', client.cmd, *LIMIT, 'RATE', 100, 60000, 'SPLIT')
        client.cmd(*LIMIT, 'CONCURRENCY', shares + 1, 'SPLIT')
        for _ in range(6):
            client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 3, *'abc')
        while consume(client, 'jobs', count=10):
            pass
        assert lag(client, 'jobs')['in_flight'] == lag(client, 'jobs')['concurrency'] == shares + 1
        other.cmd('QUEUE.DELETE', 'jobs')
        other.cmd('QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
        assert client.cmd(*LIMIT, 'CONCURRENCY', 1) == 'OK'


@traits(tier='extended')
def test_a_split_limit_counts_the_earlier_deliveries_of_all_raft_groups() -> None:
    needs_raft('PBFT has one group')
    with started(3) as (cluster, client):
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 2, *spread(client.cmd))

        def take(count: int) -> list[dict[str, object]]:
            messages: list[dict[str, object]] = []
            wait_for('the deliveries', lambda: messages.extend(retry(lambda: consume(client, 'jobs', count=20))) or len(messages) >= count)
            assert len(messages) == count and consume(client, 'jobs', block=500) == []
            return messages

        keys = {publish(client, 'jobs', 'probe', 'KEY', key).split(':')[1]: key for key in range(16)}
        client.cmd('QUEUE.PURGE', 'jobs')
        client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 8, *'abcdefgh', 'KEY', keys['0'])
        earlier = take(8)
        client.cmd(*LIMIT, 'CONCURRENCY', 10, 'SPLIT')
        client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 8, *'abcdefgh', 'KEY', keys['1'])
        later = take(2)
        client.cmd(*LIMIT, 'CONCURRENCY', 6, 'SPLIT')
        ack(client, 'jobs', later)
        take(0)
        for node in cluster.all:
            node.terminate()
        cluster.start()
        with cluster.nodes[0].client(timeout=60) as client:
            retry(ack, client, 'jobs', earlier[:3])
            take(1)
            ack(client, 'jobs', earlier[3:])
            take(2)


def test_a_priority_does_not_wait_for_cancelled_messages_of_its_key() -> None:
    with started() as (_, client):
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'ORDERED', 'key')
        backlog = [publish(client, 'jobs', 'other', 'KEY', key) for key in range(3)]
        first, second, only = (publish(client, 'jobs', 'old', 'KEY', key) for key in 'aab')
        client.cmd('QUEUE.CANCEL', 'jobs', second, only)
        blocked, free = (publish(client, 'jobs', 'new', 'KEY', key, 'PRIORITY', 3) for key in 'ab')
        assert [message['id'] for message in consume(client, 'jobs', count=2)] == [free, backlog[0]]
        client.cmd('QUEUE.CANCEL', 'jobs', first)
        assert consume(client, 'jobs', count=1)[0]['id'] == blocked


def test_refusals_create_nothing():
    with started() as (_, client):
        for options in ('', 'SPLIT', 'CONCURRENCY', 'CONCURRENCY -1', 'CONCURRENCY 1000000001', 'RATE 1', 'RATE 1 0', 'RATE x 1',
                        'RATE 1 2678400001', 'RATE 1 1 BURST 0', 'CONCURRENCY 1 BURST 1', 'CONCURRENCY 1 NOW'):
            expect_error('ERR', client.cmd, *LIMIT, *options.split())
        assert retry(client.cmd, 'QUEUE.LIST') == []
        client.cmd('XADD', 'jobs', '*', 'a', 'b')
        expect_error('WRONGTYPE', client.cmd, *LIMIT, 'CONCURRENCY', 1)


def test_over_http_and_on_the_command_line():
    with started() as (cluster, client):
        node, group = cluster.nodes[0], {'topic': 'jobs', 'consumer_group': 'g'}
        http = Checked(node)

        def cli(verb, *arguments):
            command = [BINARY, 'queue', verb, 'jobs', '-g', 'g', '--nodes', f'127.0.0.1:{node.resp}', *node.tls_options(), *arguments]
            return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=60).returncode

        assert http.request('POST', '/limit', {**group, 'concurrency': 4, 'rate': 101, 'rate_ms': 1000}) == (200, {'updated': True})
        assert limits(http.request('GET', '/group?topic=jobs&group=g')[1]) == (4, 101, 1000, 11)
        for fields in ({}, {'rate': 200}, {'concurrency': 1, 'rate_ms': 5}, {'burst': 1}, {'rate': 1, 'rate_ms': 0}):
            assert node.request('POST', '/limit', {**group, **fields})[0] == 400, fields
        assert http.request('POST', '/limit', {**group, 'rate': 0})[0] == 200
        assert cli('limit', '--rate', '0') == 0
        assert cli('limit') == cli('limit', '--rate', '200') == cli('limit', '--concurrency', '1', '--per', '1s') == 2
        assert cli('limit', '--concurrency', '0', '--rate', '1', '--per', '1d', '--burst', '3') == 0
        assert limits(lag(client, 'jobs')) == (0, 1, DAY_MS, 3)

        client.cmd('QUEUE.ALTER', 'jobs', 'MAXDELIVER', 1)
        publish(client, 'jobs', 'job')
        assert cli('work', '--count', '2', '--postpone', '1ms', '--', 'sh', '-c', 'exit 75') == 0
        last = as_map(client.cmd('QUEUE.CONSUME', *GROUP, 'CONSUMER', 'c', 'SHARED', 'BLOCK', 0)[0])
        assert last['deliveries'] == 1
        http.request('POST', '/nack', {**group, 'receipt': last['receipt'], 'mode': 'silent', 'delay_ms': DAY_MS})
        assert lag(client, 'jobs')['delayed'] == 1
        wait_for('the metric', lambda: any(line.startswith('synaxis_queue_group_limited{') and line.endswith(' 1')
                                           for each in cluster.all for line in each.request('GET', '/metrics')[1].splitlines()))
