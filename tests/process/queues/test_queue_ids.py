"""Tests that the ID of a message is never used again, and when a publisher's ID counts as a repeat."""
import os

from backups.test_backup import back_up, restore
from harness import CALM, Cluster, expect_error, needs_raft, retry, wait_raised
from queue_help import spread
from queues.test_queue_control import DAY_MS, started
from queues.test_queue_options import is_duplicate
from resp import RespError, as_map, encode, text
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(tier='extended')


def pipeline(client, commands):
    """Returns the replies, including errors."""
    client.send(b''.join(encode(*command) for command in commands))
    return [text(client.read()) for _ in commands]


def offset_of(message_id):
    return int(message_id.rpartition(':')[2])


def check_recreation(client):
    """Each topic has other partitions than the last. The commands are pipelined, so that OPEN races with DROP."""
    end, used = 0, []
    for options in ['PARTITIONS', 1], ['PARTITIONS', 8, *spread(client.cmd)], None, ['PARTITIONS', 3]:
        commands = [('QUEUE.DELETE', 'mail')] * bool(used) + [('QUEUE.CREATE', 'mail', *(options or ()))] * bool(options)
        assert pipeline(client, commands) == ['OK'] * len(commands)
        ids = pipeline(client, [('QUEUE.PUBLISH', 'mail', 'x', 'KEY', key) for key in range(40)])
        assert min(map(offset_of, ids)) == end, (options, ids)
        if used:
            assert {as_map(row)['state'] for row in client.cmd('QUEUE.STATE', 'mail', 'ID', *used[:40])} == {'unknown'}
        end = max(map(offset_of, ids)) + 1
        used += ids
    assert len(set(used)) == len(used)
    assert offset_of(client.cmd('QUEUE.PUBLISH', 'another', 'x')) == 0
    return end


def test_a_recreated_topic_continues_its_offsets():
    with started() as (cluster, client):
        end = check_recreation(client)
        client.cmd('QUEUE.DELETE', 'mail')
        cluster.nodes[0].kill()
        cluster.nodes[0].start()
        cluster.wait_ready()
        with cluster.nodes[0].client(timeout=60) as again:
            assert offset_of(retry(again.cmd, 'QUEUE.PUBLISH', 'mail', 'x', 'ID', 'a')) == end


def test_a_restored_cluster_does_not_reuse_ids_either():
    with started() as (old, client), Cluster(1, start=False) as new:
        path = os.path.join(old.base, 'backup')
        offsets = [offset_of(retry(client.cmd, 'QUEUE.PUBLISH', 'mail', 'x', 'ID', 'a'))]
        back_up(old, path)
        restore(path, new)
        new.start()
        with new.nodes[0].client(timeout=60) as restored:
            for _ in range(3):  # A batch takes many offsets in one log entry.
                retry(restored.cmd, 'QUEUE.DELETE', 'mail')
                batch = retry(restored.cmd, 'QUEUE.PUBLISHBATCH', 'mail', 500, *['x'] * 500, 'KEY', 'k', 'ID', 'a')
                offsets += map(offset_of, batch)
        assert offsets == sorted(set(offsets)) and offsets[-1] < 2**53


def check_removal(client):
    command = ('QUEUE.PUBLISH', 'orders', 'x', 'KEY', 'ann', 'DELAY', DAY_MS)
    retry(client.cmd, 'QUEUE.CREATE', 'orders', *spread(client.cmd))
    for removal in 'CANCEL', 'PURGE', 'DELETE':
        first = client.cmd(*command, 'IDEM', 'first call', 'ID', removal)
        client.cmd(f'QUEUE.{removal}', 'orders', *[first] * (removal == 'CANCEL'))
        if removal == 'DELETE':
            client.cmd('QUEUE.CREATE', 'orders', *spread(client.cmd))
        assert client.cmd(*command, 'IDEM', 'first call', 'ID', removal) == first
        second = client.cmd(*command, 'IDEM', 'second call', 'ID', removal)
        assert first != second == client.cmd(*command, 'ID', removal), removal


def check_other_groups(client):
    command = ('QUEUE.PUBLISH', 'paid', 'x', 'ID', 'order 1')
    client.cmd('QUEUE.CREATE', 'paid', 'PARTITIONS', 1)
    for group in 'billing', 'analytics':
        retry(client.cmd, 'QUEUE.SEEK', 'paid', 'GROUP', group, 'BEGIN')
    first = client.cmd(*command)
    delivery, = client.cmd('QUEUE.CONSUME', 'paid', 'GROUP', 'billing', 'CONSUMER', 'c', 'SHARED', 'BLOCK', 30000)
    client.cmd('QUEUE.ACK', 'paid', 'GROUP', 'billing', as_map(delivery)['receipt'])
    client.cmd('QUEUE.SEEK', 'paid', 'GROUP', 'analytics', 'END')
    assert client.cmd(*command) == first, 'billing would get the order twice'


def check_other_keys(client):
    """The keys lead to all partitions of a spread topic, and so to all its Raft groups."""
    retry(client.cmd, 'QUEUE.CREATE', 'events', 'PARTITIONS', 8, *spread(client.cmd))
    for key in range(12):
        command = ('QUEUE.PUBLISH', 'events', 'x', 'ID', f'event-{key}')
        others = [(*command, 'KEY', other) for other in range(12) if other != key]
        first = client.cmd(*command, 'KEY', key)
        assert all(map(is_duplicate, pipeline(client, [*others, command, *others]))), key
        assert client.cmd(*command, 'KEY', key) == first
        assert client.cmd('QUEUE.CANCEL', 'events', first) == 1
        assert sum(not is_duplicate(reply) for reply in pipeline(client, others)) == 1
    client.cmd('QUEUE.PUBLISH', 'events', 'x', 'ID', 'no key')
    expect_error('DUPLICATE', client.cmd, 'QUEUE.PUBLISH', 'events', 'x', 'ID', 'no key', 'KEY', 1)
    # A message that waits for its check is not overtaken.
    ids = pipeline(client, [('QUEUE.PUBLISH', 'events', i, 'KEY', 'k', *['ID', i] * (i % 2)) for i in range(200)])
    assert ids == sorted(ids, key=offset_of)


def test_removal_frees_an_id_and_another_key_is_refused():
    with started() as (_, client):
        check_removal(client)
        check_other_groups(client)
        check_other_keys(client)


def test_ids_fill_the_memory_instead_of_being_forgotten():
    with Cluster(1, {**CALM, 'QUEUE_MEMORY': '1mb'}) as cluster, cluster.nodes[0].client(timeout=60) as client:
        wait_raised(cluster)
        first = retry(client.cmd, 'QUEUE.PUBLISH', 'orders', 'x', 'ID', 'first')

        def refusals(ids):
            replies = pipeline(client, [('QUEUE.PUBLISH', 'clicks', 'x', 'ID', id) for id in ids])
            return [str(reply) for reply in replies if isinstance(reply, RespError)]

        for call in range(20):
            assert not refusals(f'~{call:016x}~{writer:015x}w' for writer in range(1000))
        for round_ in range(200):
            if refused := refusals(f'{round_}-{i}-click' for i in range(1000)):
                break
        assert refused and refused[0].startswith('OOM') and round_ > 5, (round_, refused[:1])
        assert client.cmd('QUEUE.PUBLISH', 'orders', 'x', 'ID', 'first') == first


@traits(tier='full')
def test_through_a_gateway():
    needs_raft('a gateway needs Raft')
    with behind_gateways(env=CALM) as (_, gateway), gateway.client(timeout=60) as client:
        retry(client.cmd, 'QUEUE.LIST')
        check_recreation(client)
        check_removal(client)
        check_other_keys(client)


def test_under_pbft():
    with started(4, pbft=True) as (_, client):
        check_recreation(client)
        check_removal(client)
        check_other_keys(client)
