"""Tests the order and the partitions of messages whose node has cached a topic that was deleted since."""
from harness import SLOW, Cluster, expect_error, needs_one_program, needs_raft, retry, wait_raised
from openapi import Checked, load
from queue_help import ack, consume, position_of, publish, spread
from resp import encode
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

KEYS = [f'key{number}' for number in range(8)]


def replace(producer, admin, topic, before, after):
    """Makes the producer's node cache a topic, and replaces it. If `after` is None, the next publish creates it."""
    retry(admin.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', before, *spread(admin.cmd))
    for key in KEYS:
        publish(producer, topic, 'old', 'KEY', key)
    retry(admin.cmd, 'QUEUE.DELETE', topic)
    if after is not None:
        retry(admin.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', after, 'ORDERED', 'key', *spread(admin.cmd))


def check_places(admin, topic, option, sent):
    """Checks pairs of a KEY or ID and the resulting message ID, which are in the order of publishing."""
    partitions = {name: position_of(publish(admin, topic, 'probe', option, name))[0] for name in dict(sent)}
    ends, first = {}, min(position_of(message_id)[1] for _, message_id in sent)
    for name, message_id in sent:
        partition = partitions[name]
        assert position_of(message_id) == (partition, ends.get(partition, first)), (name, message_id, sent)
        ends[partition] = ends.get(partition, first) + 1


def check_pipelines(producer, admin):
    for before, after in ((1, 5), (5, 2), (2, None)):
        for number, (command, arguments, option, names) in enumerate((
                ('QUEUE.PUBLISH', ['x'], 'KEY', KEYS * 10),
                ('QUEUE.PUBLISH', ['x'], 'ID', KEYS),
                ('QUEUE.PUBLISH', ['x', 'FENCE', 'lock', 7], 'KEY', KEYS * 2),
                ('QUEUE.PUBLISHBATCH', [3, *['x' * 200_000] * 3], 'KEY', KEYS[:1] * 2))):  # Each needs two requests.
            topic = f'jobs-{before}-{number}'
            replace(producer, admin, topic, before, after)
            for name in names:
                producer.send(encode(command, topic, *arguments, option, name))
            sent = []
            for name in names:
                reply = producer.cmd_reply()
                sent += [(name, each) for each in (reply if isinstance(reply, list) else [reply])]
            check_places(admin, topic, option, sent)


def test_pipelines_and_http_batches_follow_a_recreated_topic():
    with Cluster(3, env={'REQUEST_TIMEOUT': '60s'}) as cluster:
        producer, admin = (cluster.nodes[i].client(timeout=60 * SLOW) for i in (0, 1))
        check_pipelines(producer, admin)
        replace(producer, admin, 'web', 1, 5)
        body = {'topic': 'web', 'messages': [{'payload': 'x', 'key': key} for key in KEYS * 2]}
        status, reply = Checked(cluster.nodes[0], load()).request('POST', '/publish', body, timeout=60)
        assert status == 200, reply
        check_places(admin, 'web', 'KEY', [(key, reply['messages'][i]['message_id']) for i, key in enumerate(KEYS * 2)])


def test_pipelines_through_a_gateway_follow_a_recreated_topic():
    needs_raft('there are no gateways')
    with behind_gateways() as (cluster, gateway):
        check_pipelines(gateway.client(timeout=60 * SLOW), cluster.nodes[0].client(timeout=60 * SLOW))


@traits(tier='default')
def test_every_publish_of_a_pipeline_to_a_recreated_topic_is_answered():
    """A leader returns all these publishes at once, and their node puts them back into its queue in one loop."""
    needs_one_program('its image loops for ever here', since=13)
    with Cluster(3, env={'REQUEST_TIMEOUT': '60s'}) as cluster:
        wait_raised(cluster)
        for number, node in enumerate(cluster.nodes):
            producer, admin = node.client(timeout=30 * SLOW), cluster.nodes[number - 1].client(timeout=60 * SLOW)
            topic = f'orders-{number}'
            replace(producer, admin, topic, 1, 1)
            producer.send(b''.join(encode('QUEUE.PUBLISH', topic, offset, 'KEY', 'ann') for offset in range(300)))
            places = [position_of(producer.cmd_reply()) for _ in range(300)]
            assert places == [(0, places[0][1] + number) for number in range(300)]


@traits(tier='default')
def test_receipts_follow_a_change_in_the_number_of_partitions():
    with Cluster(3, env={'REQUEST_TIMEOUT': '60s'}) as cluster:
        wait_raised(cluster)
        worker, admin = (cluster.nodes[i].client(timeout=60 * SLOW) for i in (0, 1))
        replace(worker, admin, 'jobs', 1, 5)
        for key in KEYS:
            publish(admin, 'jobs', 'new', 'KEY', key)
        messages = [consume(admin, 'jobs', block=0, visibility=600_000)[0] for _ in KEYS]
        assert ack(worker, 'jobs', messages) == len(KEYS)
        retry(admin.cmd, 'QUEUE.DELETE', 'jobs')
        retry(admin.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
        expect_error('STALERECEIPT', ack, worker, 'jobs', messages)
