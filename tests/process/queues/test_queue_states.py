"""Tests QUEUE.STATE, QUEUE.SCAN and QUEUE.CANCEL with FORCE."""
import contextlib
import json
import subprocess
from collections.abc import Iterator
from typing import Any

from harness import BINARY, CALM, Cluster, Node, expect_error, needs_raft, retry, wait_for, wait_raised
from openapi import Checked
from queue_help import ack, consume, dead, lag, message, position_of, publish, spread
from resp import Client, RespError, as_map, encode
from support.gateways import behind_gateways
from traits import traits

DAY_MS = 24 * 60 * 60 * 1000
GROUP = ('jobs', 'GROUP', 'g')
ALL_GROUPS = ('jobs',)
TRACE = 'ValueError: no such town\n' + '  at send\n' * 400
Row = dict[str, Any]


@contextlib.contextmanager
def started(nodes: int = 1, env: dict[str, str] | None = None, **options: Any) -> Iterator[tuple[Cluster, Client]]:
    with Cluster(nodes, {**CALM, 'REQUEST_TIMEOUT': '30000', **(env or {})}, **options) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            yield cluster, client


def create(client: Client, *options: object, groups: str = 'g') -> None:
    retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'VISIBILITY', DAY_MS, *options, *spread(client.cmd))
    for group in groups:
        retry(client.cmd, 'QUEUE.SEEK', 'jobs', 'GROUP', group, 'BEGIN')


def rows(client: Client, *ids: str, of: tuple[str, ...] = GROUP) -> list[Row]:
    found = [as_map(row) for row in retry(client.cmd, 'QUEUE.STATE', *of, 'ID', *ids)]
    assert [row['id'] for row in found] == list(ids), found
    return found


def states(client: Client, *ids: str, of: tuple[str, ...] = GROUP) -> str:
    return ' '.join(row['state'] for row in rows(client, *ids, of=of))


def pages(client: Client, state: str, count: int, of: tuple[str, ...] = GROUP) -> Iterator[list[str]]:
    cursor = None
    while cursor != '0':
        page = as_map(retry(client.cmd, 'QUEUE.SCAN', *of, 'CURSOR', cursor or 0, 'STATE', state, 'COUNT', count))
        cursor, found = page['cursor'], [as_map(row) for row in page['messages']]
        assert len(found) <= count and all(row['state'] == state for row in found), page
        yield [row['id'] for row in found]


def scan(client: Client, state: str, count: int = 1, of: tuple[str, ...] = GROUP) -> list[str]:
    return [one for page in pages(client, state, count, of) for one in page]


def start(client: Client, *options: object) -> Row:
    """Publishes a message, and returns its delivery."""
    published = publish(client, 'jobs', 'job', *options)
    delivery: Row = consume(client, 'jobs', block=0)[0]
    assert delivery['id'] == published
    return delivery


def reject(client: Client, *options: object) -> str:
    delivery = start(client)
    client.cmd('QUEUE.NACK', *GROUP, delivery['receipt'], *options)
    return str(delivery['id'])


def command_line(node: Node, *arguments: str) -> list[str]:
    return [BINARY, 'queue', arguments[0], '--nodes', f'127.0.0.1:{node.resp}', *node.tls_options(), *arguments[1:]]


def check_every_state(client: Client) -> None:
    create(client, 'ORDERED', 'key')
    done, running = start(client), start(client, 'KEY', 'ann')
    ack(client, 'jobs', [done])
    letter, retrying = reject(client, 'FATAL', 'REASON', TRACE), reject(client, 'DELAY', DAY_MS)
    blocked = publish(client, 'jobs', 'job', 'KEY', 'ann')
    delayed = [reject(client, 'SILENT', 'DELAY', DAY_MS)]
    delayed += [publish(client, 'jobs', 'job', 'DELAY', DAY_MS, *more) for more in ((), ('KEY', 'ann'), ('PRIORITY', 2))]
    assert consume(client, 'jobs') == []
    delayed.append(publish(client, 'jobs', 'job', 'DELAY', DAY_MS))
    listed = {'in_flight': [running['id']], 'retrying': [retrying], 'dead': [letter], 'blocked': [blocked], 'delayed': delayed}
    for state, ids in listed.items():
        assert scan(client, state) == scan(client, state, 100) == sorted(ids, key=position_of), state
        for row in rows(client, *ids):
            assert (row['state'], row['deliveries']) == (state, state not in ('blocked', 'delayed')), row
            assert 0 <= row['running_ms'] < DAY_MS if state == 'in_flight' else row['running_ms'] is None, row
            assert row['consumer'] == ('c' if state == 'in_flight' else None), row
            assert row['reason'] == {'dead': TRACE, 'retrying': 'nack'}.get(state), row
            assert row['died'] == (dead(client, 'jobs')[0]['died'] if state == 'dead' else None), row
            assert row['remaining_ms'] is None if state in ('dead', 'blocked') else DAY_MS / 2 < row['remaining_ms'] <= DAY_MS, row
            assert message(client.cmd('QUEUE.PEEK', 'jobs', *position_of(row['id']))[0])['id'] == row['id']
    counts = lag(client, 'jobs')
    assert (counts['delayed'], counts['retrying'], counts['blocked']) == (len(delayed) + 1, 1, 1), counts
    assert states(client, done['id'], 'jobs:0:99', done['id']) == 'finished unknown finished'
    assert states(client, running['id'], retrying, letter, done['id'], of=ALL_GROUPS) == 'ready ready dead finished'
    assert scan(client, 'delayed', of=ALL_GROUPS) == scan(client, 'delayed')
    expect_error('NOGROUP', scan, client, 'delayed', of=('jobs', 'GROUP', 'new'))

    assert client.cmd('QUEUE.CANCEL', 'jobs', running['id']) == 0
    assert client.cmd('QUEUE.CANCEL', 'jobs', 'FORCE', running['id'], running['id'], retrying, done['id']) == 2
    assert states(client, running['id'], retrying, blocked) == 'finished finished ready'
    expect_error('STALERECEIPT', client.cmd, 'QUEUE.EXTEND', *GROUP, running['receipt'], 1000)
    assert consume(client, 'jobs', block=0)[0]['id'] == blocked
    client.cmd('QUEUE.REDRIVE', *GROUP)
    assert states(client, letter) == 'ready' and scan(client, 'dead') == []


@traits(tier='extended')
def test_every_state_through_a_gateway_and_in_another_database() -> None:
    needs_raft('a gateway needs Raft')
    with behind_gateways(env=CALM) as (_, gateway), gateway.client(timeout=60) as client:
        check_every_state(client)
        client.cmd('SELECT', 3)
        check_every_state(client)


@traits(tier='extended')
def test_every_state_under_pbft() -> None:
    with started(4, pbft=True) as (_, client):
        check_every_state(client)


def test_a_due_message_behind_its_key_counts_as_blocked() -> None:
    with started() as (_, client):
        create(client, 'ORDERED', 'key')
        start(client, 'KEY', 'ann')
        due = publish(client, 'jobs', 'job', 'KEY', 'ann', 'DELAY', 1)
        wait_for('its state', lambda: consume(client, 'jobs') == [] and states(client, due) == 'blocked')
        counts = lag(client, 'jobs')
        assert (counts['ready'], counts['delayed'], counts['retrying'], counts['blocked']) == (0, 0, 0, 1), counts


def test_priorities_and_several_consumer_groups() -> None:
    with started() as (_, client):
        for retention in ((), ('MAXAGE', DAY_MS)):
            create(client, 'PARTITIONS', 1, *retention, groups='gh')
            plain, urgent = publish(client, 'jobs', 'job'), start(client, 'PRIORITY', 3)
            ack(client, 'jobs', [urgent])
            assert states(client, plain, urgent['id']) == 'ready finished'
            assert states(client, plain, urgent['id'], of=ALL_GROUPS) == 'ready ready'
            ack(client, 'jobs', consume(client, 'jobs', 'h'), 'h')
            assert states(client, plain, urgent['id'], of=ALL_GROUPS) == 'ready finished'
            assert states(client, urgent['id'], of=('jobs', 'GROUP', 'new')) == ('ready' if retention else 'finished')
            receipt = consume(client, 'jobs')[0]['receipt']
            assert consume(client, 'jobs', 'h')[0]['id'] == plain
            assert client.cmd('QUEUE.CANCEL', 'jobs', 'FORCE', plain, start(client, 'PRIORITY', 1)['id']) == 2
            assert lag(client, 'jobs', 'h')['in_flight'] == 0 and consume(client, 'jobs', 'h') == []
            for command in (('MULTI',), ('QUEUE.ACK', *GROUP, receipt), ('QUEUE.PUBLISH', 'jobs', 'result')):
                client.cmd(*command)
            expect_error('STALERECEIPT', client.cmd, 'EXEC')
            client.cmd('QUEUE.SEEK', *GROUP, 'BEGIN')
            assert [m['id'] for m in consume(client, 'jobs', count=9)] == ([urgent['id']] if retention else [])
            soon = publish(client, 'jobs', 'job', 'DELAY', 1)
            wait_for('the end of the delay', lambda soon=soon: states(client, soon) == 'ready')
            client.cmd('QUEUE.DELETE', 'jobs')


def test_bad_arguments_and_access_rules() -> None:
    with started() as (_, client):
        state, listing = ('QUEUE.STATE', 'jobs', 'ID', 'jobs:0:0'), ('QUEUE.SCAN', 'jobs', 'CURSOR', 0, 'STATE', 'dead')
        for command in (state, listing):
            expect_error('NOTOPIC', client.cmd, *command)
        create(client, 'PARTITIONS', 70)
        assert list(pages(client, 'dead', 1)) == [[], [], []]
        for words in ('GROUP g', 'GROUP g ID', 'IDS jobs:0:0', 'ID other:0:0', 'ID jobs:70:0', 'ID jobs:0:-1'):
            expect_error('ERR', client.cmd, 'QUEUE.STATE', 'jobs', *words.split())
        for words in ('CURSOR 1', 'CURSOR 0-', 'CURSOR 70-0', 'CURSOR 4294967296-0', 'CURSOR 0-1x', 'STATE ready', 'STATE in_flight', 'COUNT', 'X 1'):
            expect_error('ERR', client.cmd, *listing, *words.split())
        expect_error('ERR', client.cmd, 'QUEUE.CANCEL', 'jobs', 'FORCE')
        expect_error('LIMIT', client.cmd, *state, *['jobs:0:0'] * 1000)
        client.cmd('XADD', 's', '*', 'a', 'b')
        expect_error('WRONGTYPE', client.cmd, 'QUEUE.STATE', 's', 'ID', 's:0:0')
        client.cmd('ACL', 'SETUSER', 'producer', '%W~jobs', '+@queue')
        client.cmd('ACL', 'SETUSER', 'consumer', '%R~jobs', '+@queue')
        for user, expected in (('producer', [False, False, True]), ('consumer', [True, True, False])):
            commands = (state, listing, ('QUEUE.CANCEL', 'jobs', 'FORCE', 'jobs:0:0'))
            assert [retry(client.cmd, 'ACL', 'DRYRUN', user, *command) == 'OK' for command in commands] == expected


def test_over_http_and_on_the_command_line() -> None:
    with started() as (cluster, client):
        http = Checked(cluster.nodes[0])

        def cli(*arguments: str) -> Any:
            return json.loads(subprocess.check_output(command_line(cluster.nodes[0], *arguments, '--json'), timeout=60))

        create(client, 'PARTITIONS', 40)
        later = sorted((publish(client, 'jobs', 'job', 'DELAY', DAY_MS) for _ in range(40)), key=position_of)
        letter, first, second = reject(client, 'FATAL', 'REASON', TRACE), start(client)['id'], start(client)['id']
        assert http.request('GET', f'/state?topic=jobs&id={letter}')[1]['messages'][0]['reason'] == TRACE
        found = http.request('POST', '/state', {'topic': 'jobs', 'consumer_group': 'g', 'message_ids': [first, letter]})[1]['messages']
        assert [row['state'] for row in found] == ['in_flight', 'dead']
        path = '/scan?topic=jobs&group=g&state=delayed&count=2'
        page = http.request('GET', f'{path}&cursor={http.request("GET", path)[1]["cursor"]}')[1]
        assert [row['message_id'] for row in page['messages']] == later[2:4]
        for path in ('/state?topic=jobs', '/state?topic=jobs&group=g', '/scan?topic=jobs', '/scan?state=dead'):
            assert cluster.nodes[0].request('GET', path)[0] == 400, path
        assert [row['id'] for row in cli('scan', 'jobs', 'delayed')] == later
        assert len(cli('scan', 'jobs', 'in_flight', '-g', 'g', '--count', '1')) == 1
        assert cli('state', 'jobs', first, '-g', 'g')[0]['consumer'] == 'c'
        assert http.request('POST', '/cancel', {'topic': 'jobs', 'message_ids': [first], 'force': True})[1] == {'cancelled': 1}
        assert (cli('cancel', 'jobs', second), cli('cancel', 'jobs', second, '--force')) == (0, 1)
        assert [row['state'] for row in cli('state', 'jobs', first, second)] == ['finished'] * 2


@traits(tier='extended')
def test_a_forced_cancel_terminates_the_command_of_queue_work() -> None:
    script = 'trap "echo terminated; exit 1" TERM; read -r seconds; sleep $seconds & echo $SYNAXIS_MESSAGE_ID; wait'
    with started() as (cluster, client):
        create(client, 'ORDERED', 'key')
        endless, short = (publish(client, 'jobs', seconds, 'KEY', 'ann') for seconds in (600, 0))
        command = command_line(cluster.nodes[0], 'work', 'jobs', '-g', 'g', '--visibility', '6s', '--', 'sh', '-c', script)
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as worker:
            try:
                assert worker.stdout is not None and worker.stdout.readline().strip() == endless
                assert client.cmd('QUEUE.CANCEL', 'jobs', 'FORCE', endless) == 1
                for line in ('terminated', short):
                    assert worker.stdout.readline().strip() == line
                wait_for('both jobs', lambda: states(client, endless, short) == 'finished finished')
            finally:
                worker.kill()


def test_a_reason_is_short_while_memory_is_scarce() -> None:
    with started(env={'QUEUE_MEMORY': '1mb'}) as (_, client):
        create(client, 'PARTITIONS', 1)
        delivery = start(client)
        with contextlib.suppress(RespError):
            while all(isinstance(one, str) for one in client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 500, *'x' * 500, 'DELAY', DAY_MS)):
                pass
        client.cmd('QUEUE.NACK', *GROUP, delivery['receipt'], 'FATAL', 'REASON', TRACE)
        assert rows(client, delivery['id'])[0]['reason'] == TRACE[:256]


@traits(tier='full')
def test_scans_of_100000_messages_and_of_long_reasons() -> None:
    with started(3) as (cluster, client):
        create(client, 'PARTITIONS', 3)
        letters = client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 1000, *'x' * 1000, 'KEY', 'ann')
        client.send(b''.join(encode('QUEUE.NACK', *GROUP, m['receipt'], 'FATAL', 'REASON', TRACE) for m in consume(client, 'jobs', count=1000)))
        assert all(client.cmd_reply() == 1 for _ in letters)
        later = sorted((one for i in range(100) for one in client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 1000, *'x' * 1000, 'DELAY', DAY_MS,
                                                                      'PRIORITY', i % 4)), key=position_of)
        seen: list[str] = []
        for page in pages(client, 'delayed', 10000):
            seen += page
            assert consume(client, 'jobs') == [] and client.cmd('QUEUE.CANCEL', 'jobs', *page[-50:]) > 0
        assert seen == later
        for node in cluster.nodes:
            node.terminate(60)
        cluster.start()
        for node in cluster.nodes:
            with node.client(timeout=60) as other:
                assert {row['reason'] for row in rows(other, *letters)} == {TRACE}
                first, second = pages(other, 'dead', 10000)
                assert first + second == letters
