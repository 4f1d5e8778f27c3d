"""The result of PUBLISH in scripts and transactions, and the order of a publisher's reply and its own messages."""
from harness import NO_ELECTIONS, Cluster, needs_one_program, retry, wait_for, wait_raised
from pubsub_help import subscribe, transaction
from test_cache_coherence import settled

BY_ARGUMENT = 'return redis.call(ARGV[1], KEYS[1], "m")'
COMPUTED = 'return redis.call("publish", "news:" .. ARGV[1], "m")'


def wait_for_count(client, count, *command):
    wait_for(f'{command} to return {count}', lambda: client.cmd(*command) == count)


def test_scripts_and_transactions_count_the_subscribers_of_all_nodes():
    needs_one_program('older nodes do not report their subscribers')
    with Cluster(3, env=NO_ELECTIONS) as cluster:
        wait_raised(cluster)
        settled(cluster)
        first, second, third = cluster.nodes
        publisher = first.client()
        publisher.cmd('SELECT', 2)
        assert retry(publisher.cmd, 'EVAL', COMPUTED, 0, 'a') == 0
        here, there, by_pattern = first.client(), second.client(), third.client()
        subscribe(here, 'news:a')
        subscribe(there, 'news:a')
        subscribe(by_pattern, 'news:[ab]', command='PSUBSCRIBE')
        wait_for_count(publisher, 3, 'EVAL', COMPUTED, 0, 'a')
        assert [publisher.cmd('EVAL', COMPUTED, 0, name) for name in 'bc'] == [1, 0]
        assert [publisher.cmd('EVAL', BY_ARGUMENT, 1, 'news:a', word) for word in ('PUBLISH', 'SPUBLISH')] == [3, 0]
        assert transaction(publisher, ('PUBLISH', 'news:a', 'm'), ('EVAL', COMPUTED, 0, 'b')) == [3, 1]

        # These are too many for a log entry, which then has only the counts of the script's arguments.
        with second.client() as many:
            subscribe(many, *(f'other:{i}' for i in range(100)))
            wait_for_count(publisher, 1, 'EVAL', COMPUTED, 0, 'c')
            assert [publisher.cmd('EVAL', BY_ARGUMENT, 1, f'news:{name}', 'PUBLISH') for name in 'abc'] == [3, 1, 0]
        wait_for_count(publisher, 0, 'EVAL', COMPUTED, 0, 'c')


def test_a_restarted_node_learns_the_counts_and_a_dead_one_stops_counting():
    needs_one_program('older nodes do not report their subscribers')
    with Cluster(3, env={'REQUEST_TIMEOUT': '30000'}) as cluster:
        wait_raised(cluster)
        first, second, _ = cluster.nodes
        first.kill()
        subscriber = second.client(timeout=60)
        subscribe(subscriber, 'news:a')
        first.start()
        publisher = wait_for('the node to listen', first.client)
        wait_for_count(publisher, 1, 'EVAL', COMPUTED, 0, 'a')
        second.kill()
        wait_for_count(publisher, 0, 'EVAL', COMPUTED, 0, 'a')


def test_a_publisher_gets_its_reply_before_its_own_message():
    needs_one_program('older nodes send the message first')
    with Cluster(3, env=NO_ELECTIONS) as cluster:
        wait_raised(cluster)
        settled(cluster)
        for node in cluster.nodes:
            with node.client(proto=3) as client:
                channel = f'news:{node.name}'
                subscribe(client, channel)
                for command in [('PUBLISH', channel, 'm'), ('EVAL', COMPUTED, 0, node.name)] * 20:
                    assert client.cmd(*command) == 1 and client.pushes == [], command
                    assert client.read_push(30) == ['message', channel, 'm']
