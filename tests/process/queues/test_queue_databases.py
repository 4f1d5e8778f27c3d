"""Tests how the topics of several databases share QUEUE_MEMORY."""

import contextlib
import uuid
from collections.abc import Iterator, Sequence
from typing import Any

from harness import Cluster, needs_raft, retry, wait_for, wait_raised
from queue_help import AGAIN, consume, publish, take
from resp import Client, RespError, encode, text
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(pbft=True)

LIMIT = 4 << 20
SUFFIX = '(database 1, queues)'


@contextlib.contextmanager
def database_1() -> Iterator[tuple[Cluster, Client]]:
    with Cluster(1, {'QUEUE_MEMORY': str(LIMIT)}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            client.cmd('SELECT', 1)
            yield cluster, client


def pipeline(client: Client, commands: Sequence[Sequence[Any]]) -> list[Any]:
    client.send(b''.join(encode(*command) for command in commands))
    return [text(client.read()) for _ in commands]


def refusal(client: Client, *command: Any) -> str:
    """Returns the error with which the database is refused, or '' if the command succeeds."""
    try:
        retry(client.cmd, *command)
    except RespError as error:
        assert SUFFIX in error.text, error
        return str(error.text)
    return ''


def check_burst(commands: Sequence[Sequence[Any]], listing: Sequence[str]) -> None:
    with database_1() as (cluster, client):
        retry(client.cmd, 'QUEUE.CREATE', 'wide', 'PARTITIONS', 128)
        before = len(retry(client.cmd, *listing))
        errors = [reply for reply in pipeline(client, commands) if isinstance(reply, RespError)]
        refused = sum(SUFFIX in error.text for error in errors)
        assert errors and all(SUFFIX in error.text or error.word in AGAIN for error in errors), errors
        created = len(retry(client.cmd, *listing)) - before
        assert len(commands) - len(errors) <= created <= len(commands) - refused, (created, refused)
        assert max(node.metric('synaxis_queue_memory_bytes') for node in cluster.all) < LIMIT * 1.25


def test_pipelined_wide_topics_stop_at_the_limit() -> None:
    check_burst([('QUEUE.CREATE', i, 'PARTITIONS', 64) for i in range(100)], ['QUEUE.LIST'])


def test_a_refused_publish_creates_no_topic() -> None:
    check_burst([('QUEUE.PUBLISH', i, 'x', 'DELAY', i % 2) for i in range(600)], ['QUEUE.LIST'])


def test_a_refused_consumer_creates_no_group() -> None:
    joins = [('QUEUE.JOIN', 'wide', 'GROUP', i, 'CONSUMER', 'c') for i in range(100)]
    check_burst(joins, ['QUEUE.GROUPS', 'wide'])


def test_a_refused_seek_creates_no_position() -> None:
    with database_1() as (_, client):
        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 2)
        retry(client.cmd, 'QUEUE.SEEK', 'jobs', 'GROUP', 'first', 'BEGIN', 'PARTITION', 1)
        assert any(refusal(client, 'QUEUE.CREATE', i, 'PARTITIONS', 256) for i in range(100))
        wait_for('the level', lambda: refusal(client, 'QUEUE.PUBLISH', 'jobs', 'x'))
        assert refusal(client, 'QUEUE.SEEK', 'jobs', 'GROUP', 'second', 'BEGIN')
        assert retry(client.cmd, 'QUEUE.FORGET', 'jobs', 'GROUP', 'second') == 0
        assert retry(client.cmd, 'QUEUE.FORGET', 'jobs', 'GROUP', 'first') == 1


def test_a_full_database_drains_and_leaves_room_for_others() -> None:
    with database_1() as (cluster, client):
        for topic, partitions in (('in', 1), ('out', 1), ('hog', 1024), ('ballast', 800)):
            retry(client.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', partitions)
            if topic == 'in':
                consume(client, 'in')
                retry(client.cmd, 'QUEUE.SEEK', 'in', 'GROUP', 'sought', 'BEGIN')
        publish(client, 'in', 'job')
        assert any(refusal(client, 'QUEUE.CREATE', i, 'PARTITIONS', 32) for i in range(100))
        wait_for('the level', lambda: refusal(client, 'QUEUE.PUBLISH', 'ballast', 'x', 'KEY', 'k'))
        script = ('EVAL', "return redis.call('QUEUE.PUBLISH', KEYS[1], 'x')", 1, 'out')
        assert refusal(client, *script)
        assert refusal(client, 'QUEUE.SEEK', 'in', 'GROUP', 'new', 'BEGIN')
        assert retry(client.cmd, 'QUEUE.ALTER', 'in', 'MAXDELIVER', 7) == 'OK'

        retry(client.cmd, 'QUEUE.LEAVE', 'in', 'GROUP', 'g', 'CONSUMER', 'c')
        assert take(client, 'in', 1, group='sought')[0]['payload'] == 'job'
        receipt = consume(client, 'in', consumer='restarted', block=30000)[0]['receipt']
        ack, result = ('QUEUE.ACK', 'in', 'GROUP', 'g', receipt), ('QUEUE.PUBLISH', 'out', 'result')
        assert SUFFIX in pipeline(client, [['MULTI'], result, result, ack, ['EXEC']])[-1].text
        replies = pipeline(client, [['MULTI'], script, result, ack, ['EXEC']])[-1]
        assert SUFFIX in replies[0].text and replies[1] == 'out:0:0' and replies[2].word == 'DEADLETTER', replies
        assert take(client, 'out', 1)[0]['payload'] == 'result'

        client.cmd('SELECT', 2)
        for _ in range(2):
            publish(client, 'small', 'x', 'DELAY', 1)

        with cluster.all[0].client(timeout=60) as direct:
            direct.cmd('SELECT', 1)
            assert "its largest topic is 'hog'" in refusal(direct, 'QUEUE.PUBLISH', 'out', 'x')
            retry(direct.cmd, 'ACL', 'SETUSER', 'narrow', 'on', '>a-long-password', '~out', '+@all')
            retry(direct.cmd, 'AUTH', 'narrow', 'a-long-password')
            assert refusal(direct, 'QUEUE.PUBLISH', 'out', 'x').endswith(SUFFIX)

        client.cmd('SELECT', 1)
        retry(client.cmd, 'QUEUE.DELETE', 'hog')
        wait_for('free memory', lambda: not refusal(client, 'QUEUE.PUBLISH', 'new', 'x'))


def test_a_gateway_names_the_largest_topic() -> None:
    needs_raft('it has no gateways')
    with behind_gateways() as (cluster, gateway), cluster.nodes[0].client() as admin, gateway.client(timeout=60) as client:
        client.cmd('SELECT', 1)
        publish(client, 'jobs', 'first')
        retry(client.cmd, 'QUEUE.CREATE', 'hog', 'PARTITIONS', 1024)
        retry(admin.cmd, 'CONFIG', 'SET', 'queue-memory-db1', '1mb')
        wait_for('the name', lambda: "its largest topic is 'hog'" in refusal(client, 'QUEUE.PUBLISH', 'jobs', 'x'))
        assert take(client, 'jobs', 1)
        wait_for('the directory', lambda: refusal(client, 'QUEUE.JOIN', 'jobs', 'GROUP', uuid.uuid4(), 'CONSUMER', 'c'))
