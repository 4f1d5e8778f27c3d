"""Tests QUEUE_MEMORY, and that ORDERED keys with the same hash are told apart."""

from harness import Cluster, expect_error, retry, wait_for, wait_raised
from queue_help import publish, take
from resp import RespError

MONTH_MS = 30 * 24 * 60 * 60 * 1000
REMIND = f"for i = 1, 500 do redis.call('QUEUE.PUBLISH', KEYS[1], 'reminder', 'DELAY', '{MONTH_MS}') end"


def refuses(client, *command):
    try:
        retry(client.cmd, *command)
    except RespError as error:
        assert 'OOM' in str(error) and 'QUEUE_MEMORY' in str(error), error
        return True
    return False


def test_full_memory_refuses_publishes_and_lets_consumers_drain():
    with Cluster(1, {'QUEUE_MEMORY': '2mb'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            for topic in ('{a}reminders', 'jobs'):
                publish(client, topic, 'first')
            wait_for('the budget', lambda: refuses(client, 'EVAL', REMIND, 1, '{a}reminders'), 60)
            client.cmd('MULTI')
            client.cmd('QUEUE.PUBLISH', '{a}reminders', 'more', 'DELAY', 1)
            assert 'OOM' in expect_error('EXECABORT OOM', client.cmd, 'EXEC')
        for node in cluster.all:
            node.kill()
            node.env['QUEUE_MEMORY'] = '1mb'
        cluster.start()
        with cluster.nodes[0].client(timeout=60) as client:
            wait_for('the lower budget', lambda: refuses(client, 'QUEUE.PUBLISH', '{a}reminders', 'undelayed'), 60)
            assert take(client, 'jobs', 1)[0]['payload'] == 'first'
            assert retry(client.cmd, 'SET', 'keys', 'still work') == 'OK'
            retry(client.cmd, 'QUEUE.PURGE', '{a}reminders')
            wait_for('free memory', lambda: not refuses(client, 'QUEUE.PUBLISH', 'jobs', 'later', 'DELAY', 1), 60)


def test_a_delay_holds_up_no_other_key_with_the_same_hash():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            retry(client.cmd, 'QUEUE.CREATE', 'mail', 'PARTITIONS', 1, 'ORDERED', 'key')
            for delayed in (98122, 15449, 85789):
                publish(client, 'mail', 'reminder', 'KEY', f'user:{delayed}', 'DELAY', MONTH_MS)
            for colliding in (212443, 214597, 219475):
                publish(client, 'mail', 'now', 'KEY', f'user:{colliding}')
            assert [message['payload'] for message in take(client, 'mail', 3)] == ['now'] * 3
