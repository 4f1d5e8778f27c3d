"""Tests QUEUE.PURGE with BEFORE, and the options of a topic that comes back after its deletion."""
from harness import expect_error, retry
from queues.test_outcomes import GROUP, HOUR_MS, enqueue, receive, started, states
from resp import Client, as_map
from traits import traits

TRAITS = traits(pbft=True)


def test_a_purge_spares_the_messages_from_an_offset_on() -> None:
    with started('PARTITIONS', 1, 'ORDERED', 'key') as (_, client):
        old = [enqueue(client, 'KEY', key) for key in 'abb'] + [enqueue(client, 'DELAY', HOUR_MS)]
        client.cmd('QUEUE.NACK', *GROUP, receive(client)['receipt'], 'FATAL')
        receive(client)
        old.append(enqueue(client, 'PRIORITY', 1))
        new = [enqueue(client, 'KEY', 'b'), enqueue(client, 'DELAY', HOUR_MS)]
        for offsets in ([], [5, 5], ['five']):
            expect_error('ERR', client.cmd, 'QUEUE.PURGE', 'jobs', 'BEFORE', *offsets)
        assert client.cmd('QUEUE.PURGE', 'jobs', 'BEFORE', 0) == 0
        assert client.cmd('QUEUE.PURGE', 'jobs', 'BEFORE', len(old)) == len(old)
        assert states(client, *old) == ' '.join(['purged'] * len(old))
        assert receive(client)['id'] == new[0]
        assert states(client, *new) == 'in_flight delayed'


def options_of(client: Client, topic: str) -> tuple[object, ...]:
    info = as_map(client.cmd('QUEUE.INFO', topic))
    return info['partitions'], info['max_deliver'], info['ordered'], info['placement']


@traits(tier='extended')
def test_a_topic_comes_back_with_its_options() -> None:
    with started('PARTITIONS', 2, 'MAXDELIVER', 0, 'ORDERED', 'key', 'COLOCATE') as (cluster, client):
        enqueue(client)
        client.cmd('QUEUE.DELETE', 'jobs')
        cluster.nodes[0].terminate()
        cluster.start()
        with cluster.nodes[0].client(timeout=60) as again:
            for command in (['QUEUE.PUBLISH', 'jobs', 'work'], ['QUEUE.CONSUME', *GROUP, 'CONSUMER', 'c']):
                retry(again.cmd, *command)
                assert options_of(again, 'jobs') == (2, 0, 'key', 'colocated')
                again.cmd('QUEUE.DELETE', 'jobs')
            for topic in ('jobs', 'other'):
                again.cmd('QUEUE.CREATE', topic)
            assert options_of(again, 'jobs') == options_of(again, 'other')
