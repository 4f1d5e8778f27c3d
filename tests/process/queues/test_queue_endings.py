"""Tests QUEUE.CONSUME with PREVIOUS, and QUEUE.LEAVE with KEEP."""
import contextlib
from collections.abc import Iterator
from typing import Any

from harness import CALM, Cluster, expect_error, retry, wait_raised
from openapi import Checked
from queue_help import ack, dead, message, publish, spread
from resp import Client, as_map

DAY_MS = 24 * 60 * 60 * 1000
GROUP = ('jobs', 'GROUP', 'g')
LEAVE = ('QUEUE.LEAVE', *GROUP, 'CONSUMER', 'c')


def create(client: Client, *options: object) -> None:
    retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'VISIBILITY', DAY_MS, 'BACKOFF', 0, *options, *spread(client.cmd))


@contextlib.contextmanager
def topic(*options: object) -> Iterator[tuple[Cluster, Client]]:
    with Cluster(1, {**CALM, 'REQUEST_TIMEOUT': '30000'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            create(client, *options)
            yield cluster, client


def take(client: Client, *options: object, consumer: str = 'c') -> dict[str, Any]:
    only, = retry(client.cmd, 'QUEUE.CONSUME', *GROUP, 'CONSUMER', consumer, 'BLOCK', 50000, 'SHARED', *options)
    return message(only)


def nack(client: Client, delivery: dict[str, Any], *options: object) -> None:
    assert retry(client.cmd, 'QUEUE.NACK', *GROUP, delivery['receipt'], *options) == 1


def test_previous_describes_the_last_counted_delivery() -> None:
    with topic('PARTITIONS', 1) as (cluster, client):
        publish(client, 'jobs', 'job')
        nack(client, first := take(client, 'PREVIOUS'))
        second = take(client, 'PREVIOUS', 'VISIBILITY', 10)
        nack(client, third := take(client, 'PREVIOUS'), 'SILENT')
        assert 'previous' not in take(client)
        retry(client.cmd, *LEAVE)
        assert [delivery['previous'] for delivery in (first, second, third)] == [None, 'failed', 'timeout']

        http, names = Checked(cluster.nodes[0]), {'topic': 'jobs', 'consumer_group': 'g'}
        request = {**names, 'consumer_id': 'h', 'shared': True, 'previous': True, 'wait_ms': 10000}
        again, = http.request('POST', '/consume', request)[1]['messages']
        assert (again['deliveries'], again['previous']) == (3, 'timeout')
        assert http.request('POST', '/nack', {**names, **again, 'mode': 'fatal'})[0] == 200
        assert retry(client.cmd, 'QUEUE.REDRIVE', *GROUP) == 1
        assert take(client, 'PREVIOUS')['previous'] is None


def test_keep_returns_only_the_other_messages_and_counts_none() -> None:
    with topic('PARTITIONS', 6, 'MAXDELIVER', 1) as (_, client):
        for number in range(24):
            publish(client, 'jobs', number, 'KEY', number)
        foreign = take(client, consumer='other')
        held = [take(client) for _ in range(23)]
        kept, unseen = held[::2], held[1::2]
        for _ in range(2):
            retry(client.cmd, *LEAVE, 'KEEP', *(delivery['receipt'] for delivery in (*kept, foreign)), '9999-1-1-1')
        assert as_map(retry(client.cmd, 'QUEUE.LAG', *GROUP))['ready'] == len(unseen)
        again = [take(client, consumer='next') for _ in unseen]
        assert {(delivery['id'], delivery['deliveries']) for delivery in again} == {(delivery['id'], 1) for delivery in unseen}
        assert ack(client, 'jobs', [*kept[1:], foreign]) == len(kept)
        retry(client.cmd, *LEAVE, 'KEEP')
        assert take(client, consumer='next')['id'] == kept[0]['id'] and dead(client, 'jobs') == []


def test_a_refused_leave_returns_nothing() -> None:
    with topic('PARTITIONS', 1) as (_, client):
        publish(client, 'jobs', 'job')
        held = take(client)
        expect_error('ERR', client.cmd, *LEAVE, 'SHARED')
        expect_error('ERR', client.cmd, *LEAVE, 'KEEP', held['id'])
        expect_error('LIMIT', client.cmd, *LEAVE, 'KEEP', *['0-1-5-5'] * 30001)
        assert client.cmd(*LEAVE, 'KEEP', *['0-1-5-5'] * 29999, held['receipt']) == 1
        assert ack(client, 'jobs', [held]) == 1
