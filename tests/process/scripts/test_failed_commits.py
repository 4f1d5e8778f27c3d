"""A QUEUE.ACK makes its message a dead letter if another command of its transaction or script fails."""
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from harness import CALM, Cluster, expect_error, needs_one_program, retry, wait_for, wait_raised
from queue_help import consume, dead, publish
from resp import RespError, as_map
from support.gateways import behind_gateways
from support.transactions import together
from traits import traits

TRAITS = traits(pbft=True)

Command = tuple[object, ...]
NOT_A_NUMBER = ('HINCRBY', 'balances', 'ann', 2.5)


def prepare(client: Any) -> Any:
    needs_one_program('failed commits become dead letters', since=13)
    retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', 3_600_000)
    return client


@contextmanager
def connected(**env: str) -> Iterator[tuple[Any, Any]]:
    with Cluster(1, env={**CALM, **env}) as cluster:
        wait_raised(cluster)
        yield cluster.nodes[0], prepare(cluster.nodes[0].client(proto=3))


def deliver(client: Any, count: int = 1) -> tuple[list[str], Command]:
    """Returns the IDs of new messages, and the command that acknowledges them."""
    ids = [publish(client, 'jobs', 'job') for _ in range(count)]
    receipts = [message['receipt'] for message in consume(client, 'jobs', count=count, block=10_000)]
    return ids, ('QUEUE.ACK', 'jobs', 'GROUP', 'g', *receipts)


def states(client: Any, ids: list[str]) -> list[tuple[str, str | None]]:
    rows = map(as_map, client.cmd('QUEUE.STATE', 'jobs', 'GROUP', 'g', 'ID', *ids))
    return [(row['state'], row['reason']) for row in rows]


def check_failure(client: Any, command: Command, word: str) -> None:
    for ack_at in 0, 2:
        ids, ack = deliver(client, 2)
        commands = [('INCR', 'runs'), command]
        commands.insert(ack_at, ack)
        replies = together(client, *commands)
        assert replies.pop(ack_at).word == 'DEADLETTER', replies
        error = replies[1][0] if isinstance(replies[1], list) else replies[1]
        assert isinstance(replies[0], int) and error.word == word, replies
        assert states(client, ids) == [('dead', f'the commit failed: {error.text}')] * 2


def test_every_kind_of_failure_makes_dead_letters() -> None:
    with connected() as (_, client):
        publish(client, 'other', 'first', 'ID', 'taken')
        check_failure(client, NOT_A_NUMBER, 'ERR')
        check_failure(client, ('LPUSH', 'runs', 'x'), 'WRONGTYPE')
        check_failure(client, ('EVAL', "return redis.error_reply('MINE no')", 0), 'MINE')
        check_failure(client, ('LOCK.RELEASE', 'lock', 12345), 'STALE')
        check_failure(client, ('QUEUE.PUBLISH', 'other', 'again', 'ID', 'taken', 'NX'), 'DUPLICATE')
        check_failure(client, ('QUEUE.PUBLISH', 'other', 'x', 'DELAY', 'soon'), 'ERR')  # The client's node refuses it.
        assert client.cmd('GET', 'runs') == '12'


@traits(tier='extended')
def test_the_work_limit_makes_a_dead_letter() -> None:
    with connected(WORK_CEILING='100ms') as (_, client):
        ids, ack = deliver(client)
        _, failure, reply = together(client, ('INCR', 'runs'), ('EVAL', 'while true do end', 0), ack)
        assert 'WORK_CEILING' in failure.text and reply.word == 'DEADLETTER' and states(client, ids)[0][0] == 'dead', failure


def test_a_transaction_without_a_failure_acknowledges() -> None:
    with connected() as (_, client):
        ids, ack = deliver(client, 2)
        repeat = ('QUEUE.PUBLISH', 'other', 'x', 'ID', 'same')
        unique = ('QUEUE.PUBLISH', 'other', 'x', 'UNIQUE', 'same')
        first, second, *_ = together(client, (*ack, ack[-1]), ack, repeat, repeat, unique, unique, ('GET', 'missing'))
        assert (first, second.word) == (2, 'STALERECEIPT')
        assert states(client, ids) == [('finished', None)] * 2


def test_an_early_acknowledgement() -> None:
    with connected() as (_, client):
        ids, ack = deliver(client)
        assert together(client, (*ack, 'EARLY'), NOT_A_NUMBER)[0].word == 'DEADLETTER' and states(client, ids)[0][0] == 'dead'
        expect_error('STALERECEIPT', client.cmd, *ack)

        ids, ack = deliver(client)
        assert together(client, (*ack, 'EARLY'), ('QUEUE.EXTEND', *ack[1:], 3_600_000)) == [1, 1]
        assert together(client, (*ack, 'RESULT', 1), NOT_A_NUMBER)[0].word == 'DEADLETTER' and states(client, ids)[0][0] == 'dead'


def test_a_receipt_that_has_timed_out() -> None:
    with connected() as (_, client):
        for options, state in (('BACKOFF', 0), 'ready'), (('BACKOFF', 3_600_000), 'retrying'), (('MAXDELIVER', 1), 'dead'):
            client.cmd('QUEUE.ALTER', 'jobs', *options)
            ids, ack = deliver(client)
            client.cmd('QUEUE.EXTEND', *ack[1:], 1)
            wait_for('the timeout', lambda ids=ids, state=state: states(client, ids)[0][0] == state)
            error, reply = together(client, NOT_A_NUMBER, ack)
            assert reply.word == 'DEADLETTER' and states(client, ids) == [('dead', f'the commit failed: {error.text}')]
            expect_error('STALERECEIPT', client.cmd, *ack)
        assert len(dead(client, 'jobs')) == 3


def test_a_script_that_fails_after_its_acknowledgement() -> None:
    acknowledge = "local n = redis.call('QUEUE.ACK', KEYS[1], 'GROUP', 'g', ARGV[1]) "
    with connected() as (_, client):
        ids, ack = deliver(client)
        error = expect_error('ERR', client.cmd, 'EVAL', acknowledge + "redis.call('HINCRBY', 'h', 'f', 2.5)", 1, 'jobs', ack[-1])
        assert states(client, ids) == [('dead', f'the commit failed: {error}')]

        ids, ack = deliver(client)
        caught = acknowledge + """redis.pcall('HINCRBY', 'h', 'f', 2.5)
            return {n, redis.pcall('QUEUE.ACK', KEYS[1], 'GROUP', 'g', ARGV[1]).err,
                    redis.pcall('QUEUE.NACK', KEYS[1], 'GROUP', 'g', ARGV[1]).err}"""
        count, *errors = client.cmd('EVAL', caught, 1, 'jobs', ack[-1])
        assert count == 1 and [error.split()[0] for error in errors] == ['STALERECEIPT'] * 2
        assert states(client, ids) == [('finished', None)]

        ids, ack = deliver(client)
        together(client, ('EVAL', acknowledge, 1, 'jobs', ack[-1]), NOT_A_NUMBER)
        assert states(client, ids)[0][0] == 'dead'


def test_xack_takes_effect_as_in_redis() -> None:
    with connected() as (_, client):
        entry = client.cmd('XADD', 'stream', '*', 'f', 'v')
        client.cmd('XGROUP', 'CREATE', 'stream', 'g', 0)
        client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>')
        count, error, pending = together(client, ('XACK', 'stream', 'g', entry), NOT_A_NUMBER, ('XPENDING', 'stream', 'g'))
        assert count == 1 and isinstance(error, RespError) and pending[0] == 0


def test_over_http() -> None:
    with connected() as (node, client):
        ids, ack = deliver(client)
        status, body = node.request('POST', '/txn', {'commands': [ack, ['HINCRBY', 'h', 'f', '2.5']]})
        assert status == 200 and 'DEADLETTER' in str(body), body
        assert states(client, ids)[0][0] == 'dead'


@traits(tier='extended', pbft=False)
def test_through_a_gateway_and_on_every_replica() -> None:
    with behind_gateways() as (cluster, gateway):
        client = prepare(gateway.client(proto=3))
        check_failure(client, NOT_A_NUMBER, 'ERR')
        check_failure(client, ('QUEUE.PUBLISH', 'other', 'x', 'DELAY', 'soon'), 'ERR')
        cluster.nodes[0].kill()
        survivor = cluster.nodes[1].client(proto=3)
        wait_for('the dead letters', lambda: len(dead(survivor, 'jobs')) == 8)
