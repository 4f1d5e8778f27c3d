"""Tests that the waiting consumers of paused consumer groups cost a publish nothing, and still wake when they must."""
import contextlib

from harness import CALM, Cluster, expect_error, retry, wait_for, wait_raised
from queue_help import message, publish
from resp import as_map, encode


def test_a_publish_writes_no_claim_for_a_paused_group():
    with Cluster(1, CALM) as cluster, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        node = cluster.nodes[0]
        client, *workers = [stack.enter_context(node.client(timeout=60)) for _ in range(22)]

        def entries() -> int:
            return sum(as_map(row)['commit_index'] for row in client.cmd('CLUSTER.GROUPS'))

        def wait_at(group: int) -> None:
            workers[group].send(encode('QUEUE.CONSUME', 'jobs', 'GROUP', group, 'CONSUMER', 'c', 'BLOCK', 0))
            wait_for('the consumer to wait', lambda: node.metric('synaxis_queue_waiting') == group + 1)

        retry(client.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
        for group in range(20):
            retry(client.cmd, 'QUEUE.CONSUME', 'jobs', 'GROUP', group, 'CONSUMER', 'c')
            client.cmd('QUEUE.PAUSE', 'jobs', 'GROUP', group)
            wait_at(group)
        before = entries()
        for i in range(10):
            publish(client, 'jobs', i)
        assert entries() - before < 100, 'each publish has proposed the claims of the paused consumer groups'

        # A consumer that begins to wait after the paused ones have been set aside still receives a new message.
        client.cmd('QUEUE.SEEK', 'jobs', 'GROUP', 20, 'END')
        retry(client.cmd, 'QUEUE.CONSUME', 'jobs', 'GROUP', 20, 'CONSUMER', 'c')
        wait_at(20)
        publish(client, 'jobs', 'new')
        assert message(workers[20].cmd_reply()[0])['payload'] == 'new'

        client.cmd('QUEUE.RESUME', 'jobs', 'GROUP', 7)
        assert message(workers[7].cmd_reply()[0])['payload'] == '0'

        # A pause that ends by itself wakes the consumer too.
        client.cmd('QUEUE.PAUSE', 'jobs', 'GROUP', 20, 'FOR', 300)
        workers[20].send(encode('QUEUE.CONSUME', 'jobs', 'GROUP', 20, 'CONSUMER', 'c', 'BLOCK', 0))
        publish(client, 'jobs', 'last')
        assert message(workers[20].cmd_reply()[0])['payload'] == 'last'

        publish(client, 'jobs', 'unread')
        client.cmd('QUEUE.DELETE', 'jobs')
        expect_error('NOTOPIC', workers[9].cmd_reply)
