"""Tests QUEUE.PAUSE with FOR, publishing with NX, and requests that could be misunderstood silently."""
import re
import subprocess
import time

from harness import BINARY, CALM, expect_error, needs_raft, retry
from openapi import Checked, load
from queue_help import consume, lag, message, publish
from queues.test_queue_control import DAY_MS, GROUP, create, fail_new, started
from resp import RespError, as_map, encode
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(tier='extended')


def queue_cli(node, *arguments, code=0):
    command = [BINARY, 'queue', *arguments, '--nodes', f'127.0.0.1:{node.resp}', *node.tls_options()]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == code, done
    return done


def pause_state(client):
    state = lag(client, 'jobs')
    return bool(state['paused']), round(state['pause_remaining_ms'] / DAY_MS)


def is_duplicate(reply):
    return isinstance(reply, RespError) and str(reply).startswith('DUPLICATE')


def check_timed_pause(client):
    create(client)
    for options, days in (('FOR', DAY_MS), 1), (('FOR', 1), 1), (('FOR', 2 * DAY_MS), 2), ((), 0), (('FOR', DAY_MS), 0):
        assert client.cmd('QUEUE.PAUSE', *GROUP, *options) == 'OK'
        assert pause_state(client) == (True, days), options
    client.cmd('QUEUE.RESUME', *GROUP)
    retry(client.cmd, 'QUEUE.JOIN', *GROUP, 'CONSUMER', 'w', 'SHARED')
    publish(client, 'jobs', 'job')
    began = time.monotonic()
    client.cmd('QUEUE.PAUSE', *GROUP, 'FOR', 300)
    client.send(encode('QUEUE.CONSUME', *GROUP, 'CONSUMER', 'w', 'SHARED', 'BLOCK', 0))
    assert message(client.cmd_reply()[0])['payload'] == 'job' and time.monotonic() - began > 0.15


def check_nx(client):
    command = ('QUEUE.PUBLISH', 'mail', 'x', 'ID', 'ann-1')
    first = retry(client.cmd, *command, 'NX', 'NONCE', 'mine' * 4, 'DELAY', DAY_MS)
    assert client.cmd(*command) == client.cmd(*command, 'NX', 'NONCE', 'mine' * 4) == first
    expect_error('DUPLICATE', client.cmd, *command, 'NX')
    expect_error('DUPLICATE', client.cmd, *command, 'NX', 'NONCE', 'other' * 4)
    assert client.cmd('QUEUE.CANCEL', 'mail', first) == 1
    assert client.cmd(*command, 'NX', 'NONCE', 'mine' * 4) == first
    second = client.cmd(*command, 'NX', 'DELAY', 1)
    expect_error('DUPLICATE', client.cmd, *command, 'NX')
    assert [m['id'] for m in consume(client, 'mail', count=5, block=0)] == [second]


def test_a_timed_pause_and_nx():
    with started() as (_, client):
        check_timed_pause(client)
        check_nx(client)
        for options in ['FOR'], ['FOR', 0], ['FOR', 367 * DAY_MS], ['UNTIL', 1], ['FOR', 1, 'FOR', 1]:
            expect_error('ERR', client.cmd, 'QUEUE.PAUSE', *GROUP, *options)
        for options in ['NX'], ['ID', 'a', 'NONCE', 'b' * 16], ['ID', 'a', 'NX', 'NONCE']:
            expect_error('ERR', client.cmd, 'QUEUE.PUBLISH', 'mail', 'x', *options)


def test_through_a_gateway():
    needs_raft('a gateway needs Raft')
    with behind_gateways(env=CALM) as (_, gateway), gateway.client(timeout=60) as client:
        check_timed_pause(client)
        check_nx(client)


def test_under_pbft():
    with started(4, pbft=True) as (_, client):
        check_timed_pause(client)
        check_nx(client)


def test_nx_in_batches_transactions_and_scripts_and_under_access_rules():
    with started() as (_, client):
        retry(client.cmd, 'QUEUE.CREATE', '{t}', 'PARTITIONS', 1)
        client.cmd('QUEUE.PUBLISHBATCH', '{t}', 1, 'a', 'ID', 'batch')
        old, new = client.cmd('QUEUE.PUBLISHBATCH', '{t}', 2, 'a', 'b', 'ID', 'batch', 'NX')
        assert is_duplicate(old) and new == '{t}:0:1'
        client.cmd('MULTI')
        for _ in range(2):
            client.cmd('QUEUE.PUBLISH', '{t}', 'c', 'ID', 'multi', 'NX')
        new, old = client.cmd('EXEC')
        assert is_duplicate(old) and new == '{t}:0:2'
        script = ('EVAL', "return redis.call('QUEUE.PUBLISH', KEYS[1], 'd', 'ID', 'script', 'NX')", 1, '{t}')
        assert client.cmd(*script) == '{t}:0:3'
        expect_error('DUPLICATE', client.cmd, *script)

        client.cmd('QUEUE.SEEK', '{t}', 'GROUP', 'g', 'BEGIN')
        client.cmd('ACL', 'SETUSER', 'app', 'on', '>secret', '+@all', '~{t}')
        client.cmd('AUTH', 'app', 'secret')
        expect_error('ERR', client.cmd, 'QUEUE.PUBLISH', '{t}', 'e', 'ID', 'a', 'NX', 'NONCE', 'KEY', 'FENCE', 'foreign', 1)
        expect_error('NOPERM', client.cmd, 'QUEUE.PUBLISH', '{t}', 'f', 'ID', 'b', 'NX', 'FENCE', 'foreign', 1)
        expect_error('NOPERM', client.cmd, 'QUEUE.PAUSE', 'foreign', 'GROUP', 'g', 'FOR', 1)
        assert client.cmd('QUEUE.PAUSE', '{t}', 'GROUP', 'g', 'FOR', 1) == 'OK'


def test_over_http_and_on_the_command_line():
    with started() as (cluster, client):
        node = cluster.nodes[0]
        http = Checked(node)
        create(client)
        fail_new(client, 150, 'FATAL')
        cursor = re.search(r'more dead letters follow these 100: continue with --after (\S+),', queue_cli(node, 'dlq', 'jobs', '-g', 'g').stderr)[1]
        rest = queue_cli(node, 'dlq', 'jobs', '-g', 'g', '--after', cursor)
        assert rest.stdout.count('jobs:') == 50 and not rest.stderr
        assert http.request('POST', '/pause', {'topic': 'jobs', 'consumer_group': 'g', 'for_ms': DAY_MS})[0] == 200
        assert 0 < http.request('GET', '/group?topic=jobs&group=g')[1]['pause_remaining_ms'] <= DAY_MS
        queue_cli(node, 'pause', 'jobs', '-g', 'g', '--for', '3d')
        assert pause_state(client) == (True, 3)
        body = {'topic': 'jobs', 'payload': 'x', 'id': 'a', 'nx': True}
        assert [http.request('POST', '/publish', {**body, 'nonce': nonce * 16})[0] for nonce in 'aab'] == [200, 200, 409]
        for code in 0, 1:
            queue_cli(node, 'publish', 'jobs', 'x', '--id', 'b', '--nx', code=code)
        queue_cli(node, 'publish', 'jobs', 'x', '--nx', code=2)


def test_no_route_ignores_a_parameter_or_a_body():
    lenient = '/', '/docs', '/docs/{page}', '/console/{file}', '/livez', '/readyz', '/servez', '/health', '/metrics', '/openapi.json'
    document = load()
    with started() as (cluster, _):
        request = cluster.nodes[0].request
        for template, operations in document['paths'].items():
            path = re.sub(r'{\w+}', 'x', template)
            for method in operations.keys() - {'parameters'}:
                documented = ''.join(f'{p["name"]}=1&' for p in operations[method].get('parameters', []) if p.get('in') == 'query' and p['name'] != 'encoding')
                status, answer = request(method.upper(), f'{path}?{documented}encoding=binary&_=1&mistyped=1')
                assert status != 400 if template in lenient else "'mistyped' is unknown" in answer['error'], (method, path, answer)
                if template not in lenient and 'requestBody' not in operations[method]:
                    assert 'takes no body' in request(method.upper(), f'{path}?{documented}', {'count': 1})[1]['error'], (method, path)
        for query in 'consumer_group=g', 'id=t:0:1', 'encoding=base64':
            assert 'query parameter' in request('GET', f'/state?topic=t&id=t:0:0&{query}')[1]['error']
        assert request('GET', '/topics?encoding=binary&encoding=binary', {})[0] == 200


def test_a_seek_refuses_a_time_in_another_unit():
    with started() as (_, client):
        create(client)
        publish(client, 'jobs', 'job')
        now = int(time.time())
        for place in [now], [now, 'PARTITION', 0], ['TIME', now], [now * 10**6], ['TIME', now * 10**9]:
            assert 'looks like a time' in expect_error('ERR', client.cmd, 'QUEUE.SEEK', *GROUP, *place)
        assert lag(client, 'jobs')['ready'] == 1
        client.cmd('QUEUE.SEEK', *GROUP, 'OFFSET', now)
        assert lag(client, 'jobs')['ready'] == 0


def test_a_long_backoff_has_room_to_double():
    with started() as (_, client):
        for command, options, maximum in (('CREATE', ['BACKOFF', 120_000], 960_000), ('CREATE', ['BACKOFF', 120_000], 960_000),
                                          ('ALTER', ['BACKOFF', 100], 960_000), ('ALTER', ['BACKOFFMAX', 5000], 5000),
                                          ('ALTER', ['BACKOFF', 2000], 5000), ('ALTER', ['BACKOFF', DAY_MS // 2], DAY_MS),
                                          # This is what an earlier release made of BACKOFF alone.
                                          ('ALTER', ['BACKOFF', 120_000, 'BACKOFFMAX', 120_000], 120_000),
                                          ('CREATE', ['BACKOFF', 120_000], 120_000), ('ALTER', ['BACKOFF', 120_000], 120_000)):
            retry(client.cmd, f'QUEUE.{command}', 'jobs', *options)
            assert as_map(client.cmd('QUEUE.INFO', 'jobs'))['backoff_max_ms'] == maximum, (command, options)
        assert 'MAXDELIVER' in expect_error('TOPICEXISTS', client.cmd, 'QUEUE.CREATE', 'jobs', 'BACKOFF', 120_000, 'MAXDELIVER', 9)


def test_the_longest_backoff_is_applied_or_refused():
    with started() as (_, client):
        def backoff(topic):
            info = as_map(client.cmd('QUEUE.INFO', topic))
            return info['backoff_ms'], info['backoff_max_ms']

        retry(client.cmd, 'QUEUE.CREATE', 'slow', 'BACKOFF', 30_000)
        refusal = expect_error('TOPICEXISTS', client.cmd, 'QUEUE.CREATE', 'slow', 'BACKOFF', 30_000, 'BACKOFFMAX', 60_000)
        assert 'BACKOFFMAX is 240000, not 60000' in refusal
        for command, topic in ('QUEUE.CREATE', 'jobs'), ('QUEUE.ALTER', 'slow'):
            expect_error('ERR', client.cmd, command, topic, 'BACKOFF', 120_000, 'BACKOFFMAX', 60_000)
        for options, expected in ((['BACKOFF', 1000], (1000, 240_000)), (['BACKOFF', 240_000], (240_000, 240_000)),
                                  (['BACKOFFMAX', 60_000], (60_000, 60_000))):
            retry(client.cmd, 'QUEUE.ALTER', 'slow', *options)
            assert backoff('slow') == expected, options
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'BACKOFFMAX', 500)
        assert backoff('jobs') == (500, 500)
