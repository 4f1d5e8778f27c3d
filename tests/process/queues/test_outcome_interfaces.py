"""Outcomes, unique messages and batches over HTTP, on the command line, in scripts, in other databases and for each role."""
import base64
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from command_line.test_cli_data import output
from command_line.test_cli_work import background
from harness import BINARY, SLOW, expect_error, retry, wait_for
from openapi import Checked
from queues.test_outcomes import GROUP, HOUR_MS, await_blocked, describe, enqueue, receive, started, states
from resp import Client, as_map, encode
from support.gateways import behind_gateways
from support.programs import Process
from support.transactions import together
from test_cli import environment, synaxis
from traits import traits

TRAITS = traits(pbft=True)

BINARY_DATA = {'encoding': 'base64', 'data': base64.b64encode(b'\xff\x00').decode()}


class Api:
    """Sends requests for the topic `jobs` in one database, and checks the replies against the OpenAPI document."""

    def __init__(self, node: Any, database: int = 0) -> None:
        self.checked, self.database = Checked(node), database

    def ask(self, path: str, body: Any = None, status: int = 200) -> Any:
        path += f"{'&' if '?' in path else '?'}db={self.database}"
        found, reply = self.checked.request('GET' if body is None else 'POST', path, body, timeout=60)
        assert found == status, reply
        return reply

    def publish(self, **fields: Any) -> str:
        return self.ask('/publish', {'topic': 'jobs', 'payload': 'work', 'outcome_ms': HOUR_MS, **fields})['message_id']

    def receive(self) -> dict[str, Any]:
        request = {'topic': 'jobs', 'consumer_group': 'g', 'consumer_id': 'c', 'shared': True, 'timeout': 30, 'max_messages': 1}
        return self.ask('/consume', request)['messages'][0]


def check_a_job(api: Api, watcher: Client) -> None:
    job = api.publish(consumer_group='g', payload='/w==', encoding='base64', headers={'task': 'sum'})
    assert api.ask(f'/message?id={job}&wait_ms=1', status=408)['code'] == 'TIMEOUT'
    assert api.ask('/wait', {'message_ids': [job]}) == {'messages': []}
    message = api.receive()
    assert message['outcome'] is True
    api.ask('/extend', {**message, 'ms': HOUR_MS, 'progress': 'half'})
    running = api.ask(f'/message?id={job}&group=g&payload=true')
    assert [running[name] for name in ('state', 'progress', 'payload', 'encoding')] == ['in_flight', 'half', '/w==', 'base64']
    with ThreadPoolExecutor() as pool:
        one = pool.submit(api.ask, f'/message?id={job}&wait_ms=60000')
        many = pool.submit(api.ask, '/wait', {'message_ids': [api.publish(delay_ms=HOUR_MS), job], 'wait_ms': 60000})
        await_blocked(watcher, 2)
        api.ask('/ack', {**message, 'result': {'sum': [2, None]}})
    ended = one.result()
    assert many.result() == {'messages': [ended]}
    assert [ended[name] for name in ('message_id', 'state', 'result', 'result_type', 'headers')] == [
        job, 'succeeded', {'sum': [2, None]}, 'json', {'task': 'sum'}]
    for path in '/scan?topic=jobs&state=ended', f'/state?topic=jobs&id={job}':
        assert [(row['message_id'], row['ended']) for row in api.ask(path)['messages']] == [(job, ended['ended'])]


def check_unique_and_batch(api: Api) -> None:
    request = {'topic': 'jobs', 'payload': 'index', 'unique': 'u'}
    first, second = api.ask('/publish', request), api.ask('/publish', request)
    assert first['stored'] and second == {**first, 'stored': False}
    api.ask('/ack', api.receive())

    last = api.publish(after={'batch': 'b', 'count': 2})
    assert api.ask('/publish', {'topic': 'jobs', 'payload': '', 'after': {'batch': 'b', 'count': 1}}, 409)['code'] == 'DUPLICATE'
    members = api.ask('/publish', {'topic': 'jobs', 'messages': [{'payload': 'part', 'batch': 'b'}] * 3})['messages']
    assert [member.get('code') for member in members] == [None, None, 'NOBATCH']
    assert [row['message_id'] for row in api.ask('/scan?topic=jobs&state=waiting')['messages']] == [last]
    api.ask('/nack', {**api.receive(), 'mode': 'fatal'})
    assert api.ask(f'/message?id={last}')['batch'] == {'size': 2, 'published': 2, 'ended': 1, 'failed': 1}
    api.ask('/ack', api.receive())
    assert api.receive()['headers'] == {'synaxis-batch-size': '2', 'synaxis-batch-failed': '1'}


def test_http_in_two_databases() -> None:
    with started() as (cluster, client):
        for database in 0, 3:
            check_a_job(Api(cluster.nodes[0], database), client)
            check_unique_and_batch(Api(cluster.nodes[0], database))


@traits(tier='extended', pbft=False)
def test_http_and_resp_through_a_gateway() -> None:
    with behind_gateways() as (_, gateway), gateway.client(timeout=60) as client:
        check_a_job(Api(gateway), client)
        check_unique_and_batch(Api(gateway))
        job = enqueue(client)
        client.cmd('QUEUE.ACK', *GROUP, receive(client)['receipt'], 'RESULT', 'x' * (1 << 20))
        assert len(as_map(client.cmd('QUEUE.WAIT', 0, 'jobs', job)[0])['result']) == 1 << 20


def test_the_types_of_results_over_http() -> None:
    with started() as (cluster, client):
        api = Api(cluster.nodes[0])
        for fields, stored, shown in (({'result': 'text'}, 'text', ('text', None)),
                                      ({'result': 'text', 'result_type': 'json'}, '"text"', ('text', 'json')),
                                      ({'result': None, 'result_type': 'json'}, 'null', (None, 'json')),
                                      ({'result': False}, 'false', (False, 'json')),
                                      ({'result': 'why', 'result_type': 'error'}, 'why', ('why', 'error')),
                                      ({}, None, (None, None))):
            job = api.publish(outcome_ms=None)
            api.ask('/ack', {**api.receive(), **fields, 'outcome_ms': HOUR_MS})
            reply = api.ask(f'/message?id={job}')
            assert (describe(client, job)['result'], (reply['result'], reply['result_type'])) == (stored, shown)
        for text, shown in ('[' + '9' * 30 + ']', ([int('9' * 30)], 'json')), ('1},"state":{', ('1},"state":{', None)):
            job = enqueue(client)
            client.cmd('QUEUE.ACK', *GROUP, receive(client)['receipt'], 'RESULT', text, 'TYPE', 'json')
            reply = api.ask(f'/message?id={job}')
            assert (reply['result'], reply['result_type']) == shown

        job, message = api.publish(), api.receive()
        api.ask('/ack', {**message, 'early': True})
        api.ask('/ack', {**message, 'result': BINARY_DATA})
        assert api.ask(f'/message?id={job}')['result'] == BINARY_DATA

        job, message = api.publish(), api.receive()
        api.ask('/extend', {**message, 'ms': 1})
        wait_for('the timeout', lambda: states(client, job) == 'ready')
        assert api.ask('/ack', message) == {'acked': 1}

        api.ask('/ack', {'topic': 'jobs', 'consumer_group': 'g', 'receipts': [message['receipt']], 'result': 1}, 400)
        for query in 'id=jobs', f'id={job}&wait_ms=1&group=g', f'id={job}&payload=yes', f'id={job}&wait_ms=soon':
            api.ask(f'/message?{query}', status=400)
        api.ask('/message?id=missing:0:0', status=404)
        api.ask('/wait', {'message_ids': ['jobs']}, 400)


def test_scripts_and_transactions_in_another_database() -> None:
    publish = """
        local last = redis.call('QUEUE.PUBLISH', KEYS[1], 'last', 'AFTER', 'b', 1, 'OUTCOME', 3600000)
        return {last, redis.call('QUEUE.PUBLISH', KEYS[1], 'part', 'BATCH', 'b', 'OUTCOME', 3600000)}"""
    finish = """
        redis.call('QUEUE.EXTEND', KEYS[1], 'GROUP', 'g', ARGV[1], 3600000, 'PROGRESS', 'nearly')
        return redis.call('QUEUE.ACK', KEYS[1], 'GROUP', 'g', ARGV[1], 'RESULT', '7', 'TYPE', 'json')"""
    with started() as (_, client):
        client.cmd('SELECT', 5)
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
        last, part = client.cmd('EVAL', publish, 1, 'jobs')
        assert (last, part, states(client, last, part)) == ('jobs:0:0', 'jobs:0:1', 'waiting ready')
        assert client.cmd('EVAL', finish, 1, 'jobs', receive(client)['receipt']) == 1
        assert [describe(client, part)[name] for name in ('id', 'result', 'progress')] == [part, '7', 'nearly']
        unique = ('QUEUE.PUBLISH', 'jobs', 'next', 'UNIQUE', 'u')
        acked, *published = together(client, ('QUEUE.ACK', *GROUP, receive(client)['receipt'], 'RESULT', 'all'), unique, unique)
        assert acked == 1 and [as_map(reply) for reply in published] == [{'id': 'jobs:0:2', 'stored': stored} for stored in (1, 0)]
        assert as_map(client.cmd('EVAL', "return redis.call('QUEUE.PUBLISH', KEYS[1], '', 'UNIQUE', 'u')", 1, 'jobs'))['id'] == 'jobs:0:2'
        assert as_map(client.cmd('QUEUE.WAIT', 0, 'jobs', last)[0])['result'] == 'all'
        client.cmd('SELECT', 0)
        assert states(client, last) == 'unknown'


@traits(tier='extended')
def test_what_each_role_may_see() -> None:
    with started() as (cluster, client):
        job = enqueue(client)
        client.cmd('QUEUE.CANCEL', 'jobs', job)
        foreign = retry(client.cmd, 'QUEUE.PUBLISH', 'secret', 'x')
        old_caller = '(+queue.state %R~jobs) (+xread +xdel ~jobs:results:*)'
        for name, may_read, rules in (('app', True, ()), ('caller', True, ()), ('consumer', True, ()), ('readonly', True, ()),
                                      ('producer', False, ()), ('producer', False, ('--rules', old_caller)),
                                      ('producer', True, ('--rules', f'{old_caller} (+queue.wait +queue.describe %R~jobs)'))):
            subprocess.run([BINARY, 'user', 'add', 'ann', 'jobs', '--role', name, *rules, '--replace', '--new-password-file', '-'],
                           input='a long enough password', text=True, env=environment(cluster), check=True, capture_output=True)
            with cluster.nodes[0].client(timeout=60) as ann:
                ann.cmd('AUTH', 'ann', 'a long enough password')
                for command in ('QUEUE.WAIT', 0, 'jobs', job), ('QUEUE.DESCRIBE', 'jobs', job):
                    assert ann.cmd(*command) if may_read else expect_error('NOPERM', ann.cmd, *command)
                expect_error('NOPERM', ann.cmd, 'QUEUE.WAIT', 1, 'jobs', job, 'secret', foreign)
                expect_error('ERR NOPERM', ann.cmd, 'QUEUE.WAIT', 1, 'jobs', foreign)
                if name == 'caller':
                    ann.send(encode('QUEUE.WAIT', 0, 'jobs', enqueue(ann)) + encode('QUEUE.WAIT', 0, 'secret', foreign))
                    assert ann.read() == [] and 'NOPERM' in str(ann.read()), 'a refused wait must end the earlier one too'
                    expect_error('NOPERM', ann.cmd, 'QUEUE.CONSUME', *GROUP, 'CONSUMER', 'c', 'SHARED')
                elif name == 'consumer':
                    assert ann.cmd('QUEUE.ACK', *GROUP, receive(ann)['receipt'], 'RESULT', 'done') == 1


@traits(tier='extended')
def test_a_job_on_the_command_line() -> None:
    with started('PARTITIONS', 1, 'MAXDELIVER', 1) as (cluster, client):
        def publish(*words: object) -> str:
            return output(cluster, 'queue', 'publish', 'jobs', *words).strip()

        def work(count: int) -> str:
            return output(cluster, 'queue', 'work', 'jobs', '--group', 'g', '--count', count, 'sh')

        with background(cluster, 'queue', 'publish', 'jobs', 'echo hello', '--wait', '1h') as caller:
            assert work(1) == 'hello\n'
            assert caller.child.wait(60 * SLOW) == 0
        assert output(cluster, 'queue', 'wait', 'jobs', 'jobs:0:0') == 'hello\n'
        shown = json.loads(output(cluster, 'queue', 'show', 'jobs', 'jobs:0:0', '--json'))
        assert [shown[name] for name in ('state', 'payload', 'result')] == ['succeeded', 'echo hello', 'hello\n']

        longest, too_long, failing = (publish(script, '--outcome', '1h', '--group', 'g') for script in
                                      ('yes | head -c 1048576', 'yes | head -c 2000000', 'echo half; exit 3'))
        plain = publish('echo plain')
        assert synaxis(cluster, 'queue', 'wait', 'jobs', longest, '--wait', '1ms').returncode == 124
        assert work(4) == 'y\n' * (524288 + 1000000) + 'half\nplain\n'
        assert output(cluster, 'queue', 'wait', 'jobs', longest) == 'y\n' * 524288
        for job, text in (too_long, 'larger than 1 MiB'), (failing, 'dead: the command exited with 3'), (plain, 'finished'):
            done = synaxis(cluster, 'queue', 'wait', 'jobs', job)
            assert (done.returncode, done.stdout) == (1, '') and text in done.stderr, done
        assert [row['id'] for row in json.loads(output(cluster, 'queue', 'scan', 'jobs', 'ended', '--json'))] == [too_long, longest, 'jobs:0:0']

        unique = publish('true', '--unique', 'u')
        assert json.loads(publish('true', '--unique', 'u', '--json')) == {'line': 1, 'id': unique, 'stored': False}
        last = publish('echo $SYNAXIS_MESSAGE_HEADER_SYNAXIS_BATCH_FAILED', '--after', 'b', '--count', 1)
        publish('false', '--batch', 'b')
        assert states(client, last) == 'waiting' and work(3) == '1\n'
        for words in ('x', '--after', 'b'), ('x', '--count', 1), ('--wait', '1s'):
            assert synaxis(cluster, 'queue', 'publish', 'jobs', *words).returncode == 2

        job = publish('echo direct', '--outcome', '1h')
        assert output(cluster, 'queue', 'work', 'jobs', '--group', 'g', '--count', 1, '--release-with-command', 'sh') == 'direct\n'
        assert [describe(client, job)[name] for name in ('state', 'result')] == ['succeeded', None]

        job = publish('echo lost', '--outcome', '1h')
        with open('/dev/full', 'w') as full:
            subprocess.run([BINARY, 'queue', 'work', 'jobs', '--group', 'g', '--count', '1', 'sh'], stdout=full,
                           stderr=subprocess.DEVNULL, env=environment(cluster), check=True, timeout=60 * SLOW)
        assert 'output could not be written' in describe(client, job, 'GROUP', 'g')['reason']


@traits(tier='extended', pbft=False)
def test_a_worker_acknowledges_after_an_outage() -> None:
    with started() as (cluster, client):
        fifo = os.path.join(cluster.base, 'fifo')
        os.mkfifo(fifo)
        job = enqueue(client)
        command = [os.path.abspath(BINARY), 'queue', 'work', 'jobs', '--group', 'g', '--timeout', f'{2 * SLOW:.0f}s', '--count', '1']
        with Process([*command, 'cat', fifo], environment(cluster)) as worker:
            with open(fifo, 'w') as pipe:  # It opens when the job runs.
                cluster.nodes[0].kill()
                pipe.write('done')
            wait_for('the acknowledgement to fail', lambda: 'continuing after an error' in worker.text())
            cluster.start()
            outcome, = retry(cluster.nodes[0].client(3, timeout=60).cmd, 'QUEUE.WAIT', 30000, 'jobs', job)
            assert (outcome['state'], outcome['result'], outcome['deliveries']) == ('succeeded', 'done', 1)


def test_a_mistyped_consumer_group_does_not_look_healthy() -> None:
    def commands(topic: str, group: str) -> list[tuple[object, ...]]:
        return [('QUEUE.LAG', topic, 'GROUP', group), ('QUEUE.DLQ', topic, 'GROUP', group), ('QUEUE.GROUPS', topic, 'MEMBERS', group),
                ('QUEUE.SCAN', topic, 'GROUP', group, 'CURSOR', 0, 'STATE', 'dead')]

    with started('SPREAD') as (_, client):
        retry(client.cmd, 'QUEUE.CREATE', 'unread')
        client.cmd('QUEUE.LIMIT', 'jobs', 'GROUP', 'limited', 'CONCURRENCY', 100, 'SPLIT')
        client.cmd('QUEUE.SEEK', 'jobs', 'GROUP', 'partial', 'BEGIN', 'PARTITION', 1)
        retry(client.cmd, 'QUEUE.CONSUME', *GROUP, 'CONSUMER', 'c', 'SHARED')
        groups = [(row['group'], row['members'], row['mode']) for row in map(as_map, client.cmd('QUEUE.GROUPS', 'jobs'))]
        assert groups == [('g', 1, 'shared'), ('limited', 0, 'none'), ('partial', 0, 'none')]
        for command in commands('jobs', 'typo'):
            expect_error('NOGROUP', client.cmd, *command)
        for command in commands('jobs', 'partial') + commands('unread', 'future'):
            client.cmd(*command)
