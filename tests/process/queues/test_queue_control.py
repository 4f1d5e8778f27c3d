"""Tests the counts of ready and delayed messages, and cancelling, redriving, discarding and pausing."""
import contextlib
import json
import re
import subprocess

from harness import BINARY, CALM, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from openapi import Checked
from queue_help import ack, consume, dead, lag, message, publish, spread
from resp import encode
from support.gateways import behind_gateways
from traits import traits

DAY_MS = 24 * 60 * 60 * 1000
GROUP = ('jobs', 'GROUP', 'g')
COMMANDS = (('QUEUE.CANCEL', 'jobs', 'jobs:0:0'), ('QUEUE.REDRIVE', *GROUP, 'ID', 'jobs:0:0'), ('QUEUE.DISCARD', *GROUP),
            ('QUEUE.PAUSE', *GROUP), ('QUEUE.RESUME', *GROUP))


@contextlib.contextmanager
def started(nodes=1, **options):
    with Cluster(nodes, {**CALM, 'REQUEST_TIMEOUT': '30000'}, **options) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            yield cluster, client


def create(client, partitions=6):
    retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', partitions, 'VISIBILITY', DAY_MS, *spread(client.cmd))
    retry(client.cmd, 'QUEUE.SEEK', *GROUP, 'BEGIN')


def pipeline(client, commands):
    client.send(b''.join(encode(*command) for command in commands))
    return [client.cmd_reply() for _ in commands]


def fail_new(client, count, *options):
    """Publishes messages, receives them, and rejects them with the options. Returns their IDs."""
    ids = pipeline(client, [('QUEUE.PUBLISH', 'jobs', i, 'KEY', i) for i in range(count)])
    got = []
    while len(got) < count:
        got += consume(client, 'jobs', count=count, block=0)
    pipeline(client, [('QUEUE.NACK', *GROUP, m['receipt'], *options) for m in got])
    return ids


def counts(client):
    state = lag(client, 'jobs')
    return state['ready'], state['delayed'], state['dead']


def series(cluster, name):
    """Returns a metric of the consumer group from each node that reports it."""
    pattern = rf'^synaxis_queue_group_{name}{{.*topic="jobs",consumer_group="g"}} (\d+)$'
    return [int(value) for node in cluster.all for value in re.findall(pattern, node.request('GET', '/metrics')[1], re.M)]


def check_control(client):
    create(client)
    letters = fail_new(client, 12, 'FATAL')
    later = [publish(client, 'jobs', 'later', 'DELAY', DAY_MS) for _ in range(3)]
    publish(client, 'jobs', 'running')
    running = consume(client, 'jobs', block=0)
    waiting = [publish(client, 'jobs', 'waiting') for _ in range(2)]
    assert counts(client) == (2, 3, 12)
    for expected in (3, 0):
        assert client.cmd('QUEUE.CANCEL', 'jobs', letters[0], later[0], later[0], waiting[0], running[0]['id'], 'jobs:0:999') == expected
    assert counts(client) == (1, 2, 11)
    assert client.cmd('QUEUE.REDRIVE', *GROUP, 'ID', letters[5], letters[0], later[1]) == 1
    assert client.cmd('QUEUE.DISCARD', *GROUP, 'COUNT', 7) == 7
    assert client.cmd('QUEUE.DISCARD', *GROUP) == 3
    assert client.cmd('QUEUE.PAUSE', *GROUP) == client.cmd('QUEUE.PAUSE', *GROUP) == 'OK'
    assert consume(client, 'jobs') == dead(client, 'jobs') == []
    assert ack(client, 'jobs', running) == 1
    assert counts(client) == (2, 2, 0) and lag(client, 'jobs')['paused']
    assert client.cmd('QUEUE.RESUME', *GROUP) == 'OK'
    assert {consume(client, 'jobs', block=0)[0]['id'] for _ in range(2)} == {letters[5], waiting[1]}
    assert counts(client) == (0, 2, 0) and not lag(client, 'jobs')['paused']


@traits(tier='extended')
def test_control_through_a_gateway_and_in_another_database():
    needs_raft('a gateway needs Raft')
    with behind_gateways(env=CALM) as (_, gateway), gateway.client(timeout=60) as client:
        check_control(client)
        client.cmd('SELECT', 3)
        check_control(client)


def test_control_under_pbft():
    with started(4, pbft=True) as (_, client):
        check_control(client)


@traits(tier='extended')
def test_due_retried_and_redriven_messages_are_ready():
    with started(3) as (cluster, client):
        create(client)
        publish(client, 'jobs', 'seen by a claim', 'DELAY', DAY_MS)
        fail_new(client, 8, 'FATAL')
        fail_new(client, 2, 'DELAY', DAY_MS)
        assert counts(client) == (0, 3, 8) and lag(client, 'jobs')['oldest_ready_ms'] == 0
        fail_new(client, 4, 'DELAY', 100)
        client.cmd('QUEUE.REDRIVE', *GROUP)
        for delay in (0, 300, DAY_MS):
            publish(client, 'jobs', 'unseen', 'DELAY', delay)
        wait_for('the metrics', lambda: (sum(series(cluster, 'ready')), sum(series(cluster, 'delayed'))) == (14, 4))
        wait_for('the backlog', lambda: sum(node.metric('synaxis_queue_backlog') for node in cluster.all) == 14)
        wait_for('an age', lambda: any(series(cluster, 'oldest_ready_seconds')))
        assert counts(client) == (14, 4, 0) and 1000 <= lag(client, 'jobs')['oldest_ready_ms'] < DAY_MS
        assert 0 < cluster.nodes[0].metric('synaxis_queue_memory_bytes') < cluster.nodes[0].metric('synaxis_queue_memory_bound_bytes')


def test_larger_topics_do_not_hide_retried_messages():
    with started() as (cluster, client):
        for topic in range(110):
            pipeline(client, [('QUEUE.CREATE', f'{{t}}{topic}', 'PARTITIONS', 1), ('QUEUE.SEEK', f'{{t}}{topic}', 'GROUP', 'g', 'BEGIN'),
                              ('QUEUE.PUBLISHBATCH', f'{{t}}{topic}', 3, *'abc', 'DELAY', DAY_MS)])
        create(client)
        fail_new(client, 1, 'DELAY', 0)
        wait_for('its series', lambda: series(cluster, 'ready') == [1])


def test_a_pause_survives_a_restart_and_a_resume_wakes_shared_workers():
    with started() as (cluster, client):
        create(client)
        client.cmd('QUEUE.PAUSE', *GROUP)
        for node in cluster.all:
            node.kill()
            node.start()
        cluster.wait_ready()
        with cluster.nodes[0].client(timeout=60) as worker, cluster.nodes[0].client(timeout=60) as other:
            retry(worker.cmd, 'QUEUE.JOIN', *GROUP, 'CONSUMER', 'w', 'SHARED')
            worker.send(encode('QUEUE.CONSUME', *GROUP, 'CONSUMER', 'w', 'SHARED', 'BLOCK', 0))
            publish(other, 'jobs', 'job')
            assert len(consume(other, 'jobs', group='another', block=0)) == 1
            assert counts(other) == (1, 0, 0) and series(cluster, 'paused') == [1]
            other.cmd('QUEUE.RESUME', *GROUP)
            assert message(worker.cmd_reply()[0])['payload'] == 'job'


@traits(tier='extended')
def test_more_dead_letters_than_one_entry_discards():
    with started() as (_, client):
        create(client, 1)
        for _ in range(11):
            fail_new(client, 1000, 'FATAL')
        assert client.cmd('QUEUE.DISCARD', *GROUP) == 11000


def test_refusals():
    with started() as (_, client):
        for command in COMMANDS:
            expect_error('NOTOPIC', client.cmd, *command)
        client.cmd('XADD', 'jobs', '*', 'a', 'b')
        for command in COMMANDS:
            expect_error('WRONGTYPE', client.cmd, *command)
        client.cmd('DEL', 'jobs')
        client.cmd('QUEUE.CREATE', 'jobs', *spread(client.cmd))
        kept = publish(client, 'jobs', 'kept')
        for command in COMMANDS[1:]:
            expect_error('NOGROUP', client.cmd, *command)
        for wrong in ('', 'order-7', 'mail:0:0', 'jobs:6:0', 'jobs:0:-1', 'jobs:0:' + '9' * 30):
            expect_error('ERR', client.cmd, 'QUEUE.CANCEL', 'jobs', kept, wrong)
        expect_error('LIMIT', client.cmd, 'QUEUE.CANCEL', 'jobs', *[kept] * 10001)
        expect_error('ERR', client.cmd, 'QUEUE.REDRIVE', *GROUP, 'ID')
        for options in (['COUNT'], ['COUNT', 0], ['ID'], ['COUNT', 1, 'ID', kept]):
            expect_error('ERR', client.cmd, 'QUEUE.DISCARD', *GROUP, *options)
        assert counts(client) == (1, 0, 0)
        client.cmd('QUEUE.SEEK', *GROUP, 'BEGIN', 'PARTITION', 0)
        assert 'only some partitions' in expect_error('NOGROUP', client.cmd, 'QUEUE.PAUSE', *GROUP)


@traits(tier='extended')
def test_a_node_notices_that_a_topic_has_replaced_a_stream():
    with started(3) as (cluster, client), cluster.nodes[1].client(timeout=60) as other:
        client.cmd('XADD', 'jobs', '*', 'a', 'b')
        expect_error('WRONGTYPE', other.cmd, 'QUEUE.PAUSE', *GROUP)
        client.cmd('DEL', 'jobs')
        for command in reversed(COMMANDS):
            create(client)
            assert other.cmd(*command) in ('OK', 0)
            client.cmd('QUEUE.DELETE', 'jobs')


@traits(tier='extended')
def test_a_node_notices_that_a_recreated_topic_has_more_partitions():
    with started(3) as (cluster, client), cluster.nodes[1].client(timeout=60) as other:
        for last, command in enumerate((('QUEUE.LAG', *GROUP), ('QUEUE.PEEK', 'jobs', 1, 0), ('QUEUE.SEEK', *GROUP, 'END', 'PARTITION', 2),
                                        ('QUEUE.DISCARD', *GROUP, 'ID', 'jobs:3:0'))):
            create(client, last + 1)
            other.cmd(*command)
            client.cmd('QUEUE.DELETE', 'jobs')


def test_over_http_and_on_the_command_line():
    with started() as (cluster, client):
        node, group = cluster.nodes[0], {'topic': 'jobs', 'consumer_group': 'g'}
        http = Checked(node)

        def cli(*arguments, code=0):
            command = [BINARY, 'queue', *arguments, '--json', '--nodes', f'127.0.0.1:{node.resp}', *node.tls_options()]
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=60)
            assert done.returncode == code, done
            return json.loads(done.stdout or 'null')

        create(client)
        ids = fail_new(client, 40, 'FATAL')
        publish(client, 'jobs', 'later', 'DELAY', DAY_MS)
        assert http.request('POST', '/cancel', {'topic': 'jobs', 'message_ids': ids[:2]}) == (200, {'cancelled': 2})
        assert http.request('POST', '/redrive', {**group, 'message_ids': ids[2:4]}) == (200, {'redriven': 2})
        for path, body in (('/cancel', {'topic': 'jobs'}), ('/redrive', {**group, 'message_ids': []}), ('/discard', {**group, 'message_ids': []}),
                           ('/redrive', {**group, 'message_ids': ids, 'count': 1}), ('/discard', {**group, 'message_ids': None})):
            assert node.request('POST', path, body)[0] == 400, body
        assert cli('redrive', 'jobs', ids[4], '-g', 'g') == 1
        assert cli('cancel', 'jobs', *ids[13:]) == 27
        first, second = http.request('GET', '/dlq?topic=jobs&group=g&count=2')[1]['messages']
        assert http.request('GET', f'/dlq?topic=jobs&group=g&count=1&after={first["cursor"]}')[1]['messages'] == [second]
        assert cli('dlq', 'jobs', '-g', 'g', '--after', first['cursor'])[0]['id'] == second['message_id']
        assert http.request('POST', '/discard', {**group, 'message_ids': [ids[10]]}) == (200, {'discarded': 1})
        assert cli('discard', 'jobs', ids[11], '-g', 'g', '--yes') == cli('discard', 'jobs', '--count', '1', '-g', 'g', '--yes') == 1
        assert http.request('POST', '/discard', {**group, 'count': 2}) == (200, {'discarded': 2})
        cli('discard', 'jobs', '-g', 'g', code=2)
        assert cli('discard', 'jobs', '-g', 'g', '--yes') == 3
        cli('pause', 'jobs', '-g', 'g')
        for state in (cli('list')[0], cli('lag', 'jobs', '-g', 'g'), http.request('GET', '/group?topic=jobs&group=g')[1]):
            assert (state['ready'], state['delayed'], state['paused']) == (3, 1, True), state
        cli('resume', 'jobs', '-g', 'g')
        assert cli('list')[0]['paused'] == 0
