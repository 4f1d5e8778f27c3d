"""One node deletes and recreates a topic while another has the old topic cached. Both nodes must reply alike."""
import re

from harness import SLOW, Cluster, blocked, expect_error, needs_raft, retry, wait_for
from queue_help import consume, message, publish
from resp import RespError, encode
from support.blocking import confirm_topic
from traits import traits

TRAITS = traits(pbft=True)

BLOCKING_CONSUME = encode('QUEUE.CONSUME', 'jobs', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 0)
QUEUE = """QUEUE.CONSUME T GROUP g CONSUMER c
QUEUE.JOIN T GROUP g CONSUMER c
QUEUE.LEAVE T GROUP g CONSUMER c
QUEUE.PUBLISH T new KEY k
QUEUE.PUBLISHBATCH T 2 new newer KEY k
QUEUE.INFO T
QUEUE.PEEK T 0 0
QUEUE.LAG T GROUP g
QUEUE.GROUPS T
QUEUE.SEEK T GROUP g BEGIN
QUEUE.DLQ T GROUP g
QUEUE.REDRIVE T GROUP g
QUEUE.FORGET T GROUP g
QUEUE.ACK T GROUP g 0-1-0-1
QUEUE.ALTER T MAXDELIVER 9
QUEUE.DELETE T""".splitlines()
STREAM = """XADD T 5-1 f v
XADD T NOMKSTREAM 5-1 f v
XLEN T
XRANGE T - +
XREAD STREAMS T 0
XREAD BLOCK 10 STREAMS T 0
XREAD BLOCK 10 STREAMS T $
XGROUP CREATE T h 0
XGROUP DESTROY T g
XREADGROUP GROUP g c STREAMS T >
XREADGROUP GROUP g c STREAMS T 0
XINFO STREAM T
XINFO GROUPS T
XPENDING T g
XTRIM T MAXLEN 0
XDEL T 1-1
XSETID T 9-9
XAUTOCLAIM T g c 0 0
XCLAIM T g c 0 1-1
XACK T g 1-1""".splitlines()


def answer(client, line, topic):
    try:
        reply = client.cmd(*(topic if word == 'T' else word for word in line.split()))
    except RespError as error:
        reply = '-' + error.text
    return re.sub(r"\d{13}|'group', \d|'oldest_ready_ms', \d+|'id', '\d+'", '#', repr(reply).replace(topic, 'T'))


def compare(lines, begin, again):
    """Runs each command on two topics with the same history: through the node that deleted it, and through another."""
    wrong = []
    with Cluster(3) as cluster:
        new, old = (cluster.nodes[i].client(timeout=20 * SLOW) for i in (0, 1))
        for number, line in enumerate(lines * 2):
            replies = []
            for name, client in (('new', new), ('old', old)):
                topic = f'{{{number}}}{name}'
                begin(old, topic)
                assert retry(new.cmd, 'QUEUE.DELETE', topic) == 'OK'
                if number >= len(lines):
                    again(new, topic)
                replies.append(answer(client, line, topic))
            if replies[0] != replies[1]:
                wrong.append(f'{line}, {"made again" if number >= len(lines) else "deleted"}\n    {replies[0]}\n    {replies[1]}')
    assert not wrong, '\n'.join(wrong)


@traits(tier='extended')
def test_queue_commands_for_a_topic_that_was_deleted_elsewhere():
    def begin(client, topic):
        publish(client, topic, 'before')
        consume(client, topic)

    def again(client, topic):
        assert retry(client.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', 2) == 'OK'
        publish(client, topic, 'since', 'KEY', 'k')
    compare(QUEUE, begin, again)


def test_stream_commands_for_a_stream_that_was_deleted_elsewhere():
    def begin(client, topic):
        retry(client.cmd, 'XADD', topic, '3-1', 'f', 'before')

    def again(client, topic):
        assert retry(client.cmd, 'XADD', topic, '1-1', 'f', 'since') == '1-1'
        assert retry(client.cmd, 'XGROUP', 'CREATE', topic, 'g', '0') == 'OK'
    compare(STREAM, begin, again)


def test_deleting_a_topic_wakes_its_blocked_consumers():
    """REQUEST_TIMEOUT is five minutes here, so the waiting client must be woken by the deletion itself."""
    with Cluster(3, env={'REQUEST_TIMEOUT': '300s'}, sharded=True) as cluster:
        here, there = cluster.nodes[0].client(timeout=20 * SLOW), cluster.nodes[1].client(timeout=20 * SLOW)

        def deleted_while(topic, *words):
            there.send(encode(*words))
            wait_for('it to wait', lambda: blocked(cluster.nodes[1]) > 0)
            confirm_topic([cluster.nodes[1]], topic)
            assert retry(here.cmd, 'QUEUE.DELETE', topic) == 'OK'

        for _ in range(2):  # In the second round, the node already knows that this consumer has no messages ready.
            publish(here, 'jobs', 'x')
            assert len(consume(there, 'jobs')) == 1 and consume(there, 'jobs') == []
            deleted_while('jobs', 'QUEUE.CONSUME', 'jobs', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 0)
            expect_error('NOTOPIC', there.cmd_reply)
            expect_error('NOTOPIC', here.cmd, 'QUEUE.INFO', 'jobs')  # The consumer has not recreated the topic.
        retry(here.cmd, 'XGROUP', 'CREATE', 's', 'g', '0', 'MKSTREAM')
        deleted_while('s', 'XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 's', '>')
        expect_error('NOGROUP', there.cmd_reply)
        retry(here.cmd, 'XADD', 's', '1-1', 'f', 'before')
        # As in Redis, XREAD keeps waiting after its stream is deleted.
        deleted_while('s', 'XREAD', 'BLOCK', 0, 'STREAMS', 'other', 's', '0', '$')
        assert retry(here.cmd, 'XADD', 's', '2-1', 'f', 'since') == '2-1'
        assert there.cmd_reply() == [['s', [['2-1', ['f', 'since']]]]]


def assert_consumer_continues(after_deletion):
    """after_deletion(here, there, payload) must publish the payload here, and send BLOCKING_CONSUME there."""
    with Cluster(3, sharded=True) as cluster:
        here, there = cluster.nodes[0].client(), cluster.nodes[1].client(timeout=20 * SLOW)
        for i in range(5):
            publish(there, 'jobs', 'before')
            assert len(consume(there, 'jobs')) == 1
            assert retry(here.cmd, 'QUEUE.DELETE', 'jobs') == 'OK'
            after_deletion(here, there, f'{i}')
            assert [message(m)['payload'] for m in there.cmd_reply()] == [f'{i}']


def test_a_consumer_continues_with_a_recreated_topic():
    def after_deletion(here, there, payload):
        publish(here, 'jobs', payload)
        there.send(BLOCKING_CONSUME)
    assert_consumer_continues(after_deletion)


def test_a_consumer_recreates_a_topic_that_its_node_knows_to_be_deleted():
    def after_deletion(here, there, payload):
        expect_error('NOTOPIC', there.cmd, 'QUEUE.INFO', 'jobs')
        there.send(BLOCKING_CONSUME)
        publish(here, 'jobs', payload)
    assert_consumer_continues(after_deletion)


def test_a_consumer_that_starts_right_after_the_deletion_continues():
    needs_raft('a node whose replica lags behind the deletion answers NOTOPIC')

    def after_deletion(here, there, payload):
        there.send(BLOCKING_CONSUME)
        publish(here, 'jobs', payload)
    assert_consumer_continues(after_deletion)
