"""Tests that the ID of a message is never used again, and when a publisher's ID counts as a repeat."""
from harness import retry
from queue_help import spread
from queues.test_queue_control import pipeline, started
from resp import as_map
from traits import traits

TRAITS = traits(tier='extended')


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


def test_under_pbft():
    with started(4, pbft=True) as (_, client):
        check_recreation(client)
