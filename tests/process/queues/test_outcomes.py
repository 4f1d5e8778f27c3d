"""Tests outcomes, QUEUE.DESCRIBE, QUEUE.WAIT, unique messages, batches, late acknowledgements and seeks."""
import contextlib
from collections.abc import Iterator
from typing import Any

from harness import CALM, Cluster, expect_error, retry, wait_for, wait_raised
from queue_help import take
from resp import Client, RespError, as_map, encode
from traits import traits

HOUR_MS = 60 * 60 * 1000
GROUP = ('jobs', 'GROUP', 'g')
Row = dict[str, Any]


@contextlib.contextmanager
def started(*options: object, nodes: int = 1, env: dict[str, str] | None = None) -> Iterator[tuple[Cluster, Client]]:
    with Cluster(nodes, {**CALM, 'REQUEST_TIMEOUT': '30000', **(env or {})}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'VISIBILITY', HOUR_MS, 'BACKOFF', 0, *options)
            retry(client.cmd, 'QUEUE.SEEK', *GROUP, 'BEGIN')
            yield cluster, client


def enqueue(client: Client, *options: object, payload: str = 'work') -> str:
    return client.cmd('QUEUE.PUBLISH', 'jobs', payload, 'OUTCOME', HOUR_MS, *options)


def receive(client: Client, *options: object, group: str = 'g') -> Row:
    command = ['QUEUE.CONSUME', 'jobs', 'GROUP', group, 'CONSUMER', 'c', 'SHARED', 'BLOCK', 30000, *options]
    return as_map(client.cmd(*command)[0])


def describe(client: Client, job: str, *options: object) -> Row:
    return as_map(client.cmd('QUEUE.DESCRIBE', job.split(':')[0], job, *options))


def states(client: Client, *jobs: str) -> str:
    return ' '.join(as_map(row)['state'] for row in client.cmd('QUEUE.STATE', *GROUP, 'ID', *jobs))


def wait_command(timeout_ms: int, *jobs: str) -> list[object]:
    return ['QUEUE.WAIT', timeout_ms, *(part for job in jobs for part in (job.split(':')[0], job))]


def ended(reply: list[Any]) -> dict[str, str]:
    return {row['id']: row['state'] for row in map(as_map, reply)}


def await_blocked(client: Client, count: int = 1) -> None:
    wait_for('the waiter to block', lambda: f'blocked_clients:{count}\r' in client.cmd('INFO', 'clients'))


def test_an_outcome_has_the_details_of_its_job():
    with started() as (_, client):
        job = enqueue(client, 'HEADER', 'task', 'resize', 'KEY', 'ann')
        plain = client.cmd('QUEUE.PUBLISH', 'jobs', 'plain', 'KEY', 'ann')
        first = receive(client)
        assert first['outcome'] == 1 and 'outcome' not in (other := receive(client))
        client.cmd('QUEUE.EXTEND', *GROUP, first['receipt'], HOUR_MS, 'PROGRESS', 'half')
        client.cmd('QUEUE.NACK', *GROUP, first['receipt'], 'REASON', 'no such town')
        second, running = receive(client), describe(client, job)
        assert (running['state'], running['progress'], running['payload']) == ('in_flight', 'half', None), running
        assert client.cmd('QUEUE.ACK', *GROUP, second['receipt'], 'RESULT', '42', 'TYPE', 'json', other['receipt']) == 2
        row = describe(client, job, 'PAYLOAD')
        assert row['published'] <= row['started'] == running['started'] <= row['ended'], row
        expected = {'state': 'succeeded', 'deliveries': 2, 'reason': 'no such town', 'key': 'ann', 'payload': 'work',
                    'result': '42', 'result_type': 'json', 'progress': 'half'}
        assert {name: row[name] for name in expected} == expected and as_map(row['headers']) == {'task': 'resize'}
        assert states(client, job, plain) == 'succeeded finished'


def test_every_way_to_end_has_its_outcome():
    with started('PARTITIONS', 1) as (_, client):
        discarded, cancelled, skipped = enqueue(client), enqueue(client), enqueue(client)
        client.cmd('QUEUE.NACK', *GROUP, receive(client)['receipt'], 'FATAL', 'REASON', 'broken')
        assert ended(client.cmd(*wait_command(0, discarded, skipped))) == {discarded: 'dead'}
        client.cmd('QUEUE.DISCARD', *GROUP)
        client.cmd('QUEUE.CANCEL', 'jobs', cancelled)
        client.cmd('QUEUE.SEEK', *GROUP, 'END')
        purged = [enqueue(client), enqueue(client)]
        client.cmd('QUEUE.PURGE', 'jobs')
        client.cmd('QUEUE.ALTER', 'jobs', 'MAXAGE', 100)
        expired = enqueue(client)
        assert ended(client.cmd(*wait_command(0, expired))) == {expired: 'expired'}
        jobs = [discarded, cancelled, skipped, *purged, expired]
        assert states(client, *jobs) == 'discarded cancelled skipped purged purged expired'
        assert describe(client, discarded)['reason'] == 'broken'
        assert describe(client, cancelled, 'PAYLOAD')['payload'] == 'work'
        listed, cursor = [], None
        while cursor != '0':
            page = as_map(client.cmd('QUEUE.SCAN', 'jobs', 'CURSOR', cursor or 0, 'STATE', 'ended', 'COUNT', 2))
            listed, cursor = [*listed, *ended(page['messages'])], page['cursor']
        assert listed == jobs[::-1]


def test_only_the_named_group_decides():
    with started() as (_, client):
        job = enqueue(client, 'GROUP', 'g')
        audited = receive(client, group='audit')
        client.cmd('QUEUE.ACK', 'jobs', 'GROUP', 'audit', audited['receipt'], 'RESULT', 'wrong')
        assert 'outcome' not in audited and client.cmd(*wait_command(1, job)) == []
        client.cmd('QUEUE.ACK', *GROUP, receive(client)['receipt'], 'RESULT', 'right')
        assert describe(client, job)['result'] == 'right'
        assert describe(client, job, 'GROUP', 'audit')['state'] == 'finished'


def test_a_job_cannot_name_a_group_that_would_miss_it():
    with started() as (_, client):
        expect_error('NOGROUP', enqueue, client, 'GROUP', 'mistyped')
        client.cmd('QUEUE.FORGET', *GROUP)
        assert describe(client, enqueue(client, 'GROUP', 'first'))['state'] == 'ready'


def test_a_later_wait_ends_the_earlier_one():
    with started(nodes=3) as (cluster, client), cluster.nodes[1].client(timeout=60) as waiter:
        first, second = enqueue(client), retry(client.cmd, 'QUEUE.PUBLISH', 'mail', 'x', 'OUTCOME', HOUR_MS)
        waiter.send(encode(*wait_command(0, first)) + encode(*wait_command(0, first, second)))
        assert waiter.cmd_reply() == []
        with cluster.nodes[1].client() as beside:
            await_blocked(beside)
        client.cmd('QUEUE.CANCEL', 'mail', second)
        assert ended(waiter.cmd_reply()) == {second: 'cancelled'}
        waiter.send(encode(*wait_command(0, first)))
        client.cmd('QUEUE.DELETE', 'jobs')
        assert ended(waiter.cmd_reply()) == {first: 'unknown'}
        assert ended(waiter.cmd(*wait_command(0, 'a:0:0', 'a:0:1', 'b:0:0'))) == {'a:0:0': 'unknown', 'a:0:1': 'unknown'}


def test_an_early_acknowledgement_is_final():
    with started() as (_, client):
        job, receipt = enqueue(client), receive(client)['receipt']
        client.cmd('QUEUE.ACK', *GROUP, receipt, 'EARLY')
        expect_error('STALERECEIPT', client.cmd, 'QUEUE.ACK', *GROUP, receipt, 'EARLY')
        assert client.cmd(*wait_command(1, job)) == []
        client.cmd('QUEUE.ACK', *GROUP, receipt, 'RESULT', 'late')
        assert describe(client, job)['result'] == 'late'
        job, receipt = enqueue(client), receive(client)['receipt']
        client.cmd('QUEUE.ACK', *GROUP, receipt, 'EARLY')
        client.cmd('QUEUE.EXTEND', *GROUP, receipt, 1)
        assert ended(client.cmd(*wait_command(0, job))) == {job: 'succeeded'}


def test_a_unique_key_is_taken_until_its_delivery():
    with started() as (_, client):
        client.cmd('SELECT', 3)

        def reindex(*options: object) -> Row:
            return as_map(retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', 'x', 'UNIQUE', 'index', *options))

        first = reindex()
        assert first['stored'] == 1 and first['id'].startswith('jobs:')
        assert all(reindex('OUTCOME', HOUR_MS) == {**first, 'stored': 0} for _ in range(10))
        assert receive(client)['outcome'] == 1
        second = reindex()
        assert second['stored'] == 1 and reindex('KEY', 'ann')['stored'] == 1
        client.cmd('QUEUE.CANCEL', 'jobs', second['id'])
        assert reindex()['stored'] == 1


def test_a_batch_releases_its_last_message_with_the_failures():
    with started() as (_, client):
        expect_error('NOBATCH', enqueue, client, 'BATCH', 'photos')
        last = enqueue(client, 'AFTER', 'photos', 3, payload='zip')
        expect_error('DUPLICATE', enqueue, client, 'AFTER', 'photos', 3)
        members = client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 4, *'abcd', 'BATCH', 'photos')
        assert isinstance(members[3], RespError) and client.cmd('QUEUE.PROMOTE', 'jobs', 'ID', last) == 0
        client.cmd('QUEUE.ACK', *GROUP, receive(client)['receipt'])
        client.cmd('QUEUE.NACK', *GROUP, receive(client)['receipt'], 'FATAL')
        client.cmd('QUEUE.REDRIVE', *GROUP)
        again = receive(client)
        client.cmd('QUEUE.ACK', *GROUP, again['receipt'])
        assert again['id'] == members[1] and states(client, last) == 'waiting'
        assert as_map(describe(client, last)['batch']) == {'size': 3, 'published': 3, 'ended': 2, 'failed': 1}
        assert ended(as_map(client.cmd('QUEUE.SCAN', 'jobs', 'CURSOR', 0, 'STATE', 'waiting'))['messages']) == {
            last: 'waiting'}
        client.cmd('QUEUE.CANCEL', 'jobs', members[2])
        released = receive(client)
        assert released['payload'] == 'zip'
        assert as_map(released['headers']) == {'synaxis-batch-size': '3', 'synaxis-batch-failed': '2'}


def test_a_transaction_opens_a_whole_batch_or_nothing():
    with started() as (_, client):
        def open_batch(members: int) -> list[Any]:
            client.cmd('MULTI')
            enqueue(client, 'AFTER', 'photos', 2)
            for _ in range(members):
                enqueue(client, 'BATCH', 'photos')
            return client.cmd('EXEC')

        expect_error('NOBATCH', open_batch, 3)
        assert states(client, *open_batch(2)) == 'waiting ready ready'


@traits(tier='extended')
def test_the_oldest_outcomes_make_room():
    with started(env={'QUEUE_MEMORY': '2mb'}) as (cluster, client):
        jobs = []
        for _ in range(40):
            jobs += client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 1000, *'x' * 1000, 'OUTCOME', HOUR_MS)
            take(client, 'jobs', 1000)
        wait_for('an eviction', lambda: states(client, jobs[20000]) == 'outcome_expired')
        assert states(client, jobs[0], jobs[-1]) == 'outcome_expired succeeded'
        assert cluster.nodes[0].metric('synaxis_queue_outcomes_evicted_total') > 20000


def test_a_receipt_that_has_timed_out_acknowledges_until_the_next_delivery():
    with started('MAXDELIVER', 2) as (_, client):
        job, first = enqueue(client), receive(client, 'VISIBILITY', 10)
        second = receive(client, 'VISIBILITY', 10)
        assert ended(client.cmd(*wait_command(0, job))) == {job: 'dead'}
        expect_error('STALERECEIPT', client.cmd, 'QUEUE.ACK', *GROUP, first['receipt'])
        expect_error('STALERECEIPT', client.cmd, 'QUEUE.EXTEND', *GROUP, second['receipt'], 1000)
        assert client.cmd('QUEUE.ACK', *GROUP, second['receipt']) == 1 and states(client, job) == 'succeeded'


def test_a_seek_keeps_delayed_and_unfinished_messages():
    for is_backwards in True, False:
        with started('PARTITIONS', 1, 'MAXAGE', HOUR_MS) as (_, client):
            running, delayed = enqueue(client), enqueue(client, 'DELAY', HOUR_MS)
            receive(client)
            earlier, later = enqueue(client), enqueue(client)
            if is_backwards:
                receive(client, 'COUNT', 2)
            client.cmd('QUEUE.SEEK', *GROUP, 'OFFSET', later.split(':')[2])
            expected = 'in_flight' if is_backwards else 'skipped'
            assert states(client, running, delayed, earlier, later) == f'in_flight delayed {expected} ready'


def test_a_seek_keeps_a_reminder_that_is_due_and_can_be_repeated():
    with started('PARTITIONS', 1) as (_, client):
        reminder, backlog, later = enqueue(client, 'DELAY', 1), enqueue(client), enqueue(client)
        wait_for('the reminder to be due', lambda: states(client, reminder) == 'ready')
        for _ in range(2):
            client.cmd('QUEUE.SEEK', *GROUP, 'OFFSET', later.split(':')[2])
            assert states(client, reminder, backlog, later) == 'ready skipped ready'


def test_an_early_acknowledgement_after_the_timeout_keeps_the_result():
    with started('MAXDELIVER', 1) as (_, client):
        job, delivery = enqueue(client), receive(client, 'VISIBILITY', 10)
        assert ended(client.cmd(*wait_command(0, job))) == {job: 'dead'}
        assert client.cmd('QUEUE.ACK', *GROUP, delivery['receipt'], 'EARLY', delivery['receipt'], 'RESULT', 'late') == 2
        assert describe(client, job)['result'] == 'late'


def test_the_last_message_of_a_batch_cannot_block_an_ordered_key():
    with started('ORDERED', 'key') as (_, client):
        expect_error('ERR', enqueue, client, 'AFTER', 'import', 1, 'KEY', 'ann')
        assert states(client, enqueue(client, 'AFTER', 'import', 1)) == 'waiting'
