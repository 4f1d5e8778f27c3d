"""The results of PUBLISH and NUMSUB in scripts and transactions, and the order of a publisher's reply and its own messages."""
from harness import NO_ELECTIONS, Cluster, expect_error, needs_one_program, needs_raft, retry, wait_for, wait_raised
from resp import Client, encode
from streams_compare import Redis
from support.gateways import behind_gateways
from support.pubsub_help import subscribe, transaction
from test_cache_coherence import settled
from traits import traits

TRAITS = traits(tier='full')

BY_ARGUMENT = 'return redis.call(ARGV[1], KEYS[1], "m")'
COMPUTED = 'return redis.call("publish", "news:" .. ARGV[1], "m")'
CALL = 'return redis.call(unpack(ARGV))'
NUMSUB = 'return redis.call("pubsub", "numsub", "news:" .. ARGV[1])[2]'


def wait_for_count(client, count, *command):
    wait_for(f'{command} to return {count}', lambda: client.cmd(*command) == count)


@traits(tier='extended', pbft=True)
def test_scripts_and_transactions_count_the_subscribers_of_all_nodes():
    needs_one_program('older nodes count only some channels', since=13)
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

        with second.client() as many:
            subscribe(many, *(f'news:{i}' for i in range(100)))
            wait_for_count(publisher, 1, 'EVAL', COMPUTED, 0, 99)
            assert [publisher.cmd('EVAL', COMPUTED, 0, name) for name in 'abc'] == [3, 1, 0]
            assert transaction(publisher, *(('EVAL', COMPUTED, 0, name) for name in 'abc'), ('PUBLISH', 'news:c', 'm')) == [3, 1, 0, 0]
        wait_for_count(publisher, 0, 'EVAL', COMPUTED, 0, 99)


def subscribe_in_every_way(connect):
    return [subscribe(connect(), name, command=command) for command, name in (
        ('SUBSCRIBE', 'news:a'), ('SUBSCRIBE', 'news:a'), ('PSUBSCRIBE', 'news:[ab]'), ('SSUBSCRIBE', 'news:c'))]


def counts_of_arguments(client):
    names = ('news:a', 'news:b', 'news:c', 'news:a', '')
    calls = [(command, CALL, 0, 'PUBSUB', *words) for command in ('EVAL', 'EVAL_RO')
             for words in (('NUMSUB', *names), ('shardnumsub', *names), ('NUMSUB',))]
    calls += [('EVAL', CALL, 0, 'PUBLISH', 'news:a', 'm'), ('EVAL', 'return redis.call("PUBSUB", "NUMSUB", unpack(KEYS))', 24, *['news:a'] * 24)]
    return [(client.cmd(*call), transaction(client, call)) for call in calls]


def check_numsub(subscribed_node, asked_nodes):
    with Redis() as redis, Client(redis.port) as theirs:
        subscribers = subscribe_in_every_way(lambda: Client(redis.port))
        expected = counts_of_arguments(theirs)
    clients = [node.client() for node in asked_nodes]
    assert retry(clients[0].cmd, 'EVAL', NUMSUB, 0, 'a') == 0
    subscribers += subscribe_in_every_way(subscribed_node.client)
    for database, client in enumerate(clients):
        client.cmd('SELECT', database)
        wait_for_count(client, 1, 'EVAL', CALL, 0, 'SPUBLISH', 'news:c', 'm')
        assert [client.cmd('EVAL_RO', NUMSUB, 0, name) for name in 'abca'] == [2, 0, 0, 2]
        assert counts_of_arguments(client) == expected
    subscribers.append(subscribe(subscribed_node.client(), *(f'news:{i}' for i in range(100))))
    for client in clients:
        wait_for_count(client, 1, 'EVAL', NUMSUB, 0, 99)
        assert client.cmd('EVAL', NUMSUB, 0, 'c') == 0 and client.cmd('EVAL', COMPUTED, 0, 'c') == 0
        assert counts_of_arguments(client) == expected


@traits(pbft=True)
def test_numsub_in_scripts_replies_as_redis_does():
    needs_one_program('older nodes count only some channels', since=13)
    with Cluster(3, env=NO_ELECTIONS) as cluster:
        wait_raised(cluster)
        settled(cluster)
        check_numsub(cluster.nodes[1], cluster.nodes)


def test_numsub_in_scripts_counts_across_gateways():
    needs_raft('there are no gateways')
    needs_one_program('older nodes count only some channels', since=13)
    with behind_gateways(2, members=1) as (cluster, first, second):
        check_numsub(first, [first, second, cluster.nodes[0]])


@traits(tier='default')
def test_a_transaction_over_http_counts_across_gateways():
    needs_raft('there are no gateways')
    needs_one_program('older gateways report 1', since=13)
    with behind_gateways(1, members=1) as (cluster, gateway):
        subscribers = [subscribe(node.client(), 'news:a') for node in (gateway, cluster.nodes[0], cluster.nodes[0])]
        commands = [['PUBLISH', 'news:a', 'm'], ['SET', 'k', 'v'], ['EVAL', COMPUTED, '0', 'a'], ['PUBLISH', 'news:b', 'm']]
        for part, results in (commands, [3, 'OK', 3, 0]), (commands[:1], [3]), (commands[2:], [3, 0]):
            assert gateway.request('POST', '/txn', {'commands': part})[1]['results'] == results
        assert all(subscriber.read() == [b'message', b'news:a', b'm'] for subscriber in subscribers)


@traits(tier='default')
def test_numsub_in_scripts_obeys_access_rules_and_limits():
    with Cluster(1, env={'WORK_CEILING': '10ms'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for subcommand in ('CHANNELS', 'NUMPAT', 'NOSUCH'):
            assert 'not allowed from script' in expect_error('ERR', client.cmd, 'EVAL', CALL, 0, 'PUBSUB', subcommand)
        client.cmd('ACL', 'SETUSER', 'app', 'on', '>pw', 'resetchannels', '+eval', '+pubsub|numsub')
        client.cmd('AUTH', 'app', 'pw')
        assert client.cmd('EVAL', NUMSUB, 0, 'a') == 0
        assert "can't run this command" in expect_error('ERR', client.cmd, 'EVAL', CALL, 0, 'PUBSUB', 'SHARDNUMSUB', 'a')
        huge = 'local names = {} for i = 1, 5000 do names[i] = ARGV[1] end redis.call("PUBSUB", "NUMSUB", unpack(names))'
        assert 'WORK_CEILING' in expect_error('ERR LIMIT', client.cmd, 'EVAL', huge, 0, 'x' * 2000)


@traits(tier='default')
def test_a_restarted_node_learns_the_counts_and_a_dead_one_stops_counting():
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


@traits(tier='extended')
def test_scripts_count_exactly_again_after_an_overflow():
    needs_one_program('scripts count all channels from cluster version 13 on', since=13)
    script = "redis.call('INCR', 'sent') return redis.call('PUBLISH', 'user:' .. ARGV[1], 'm')"
    with Cluster(1, env={'GROUPS': '64'}) as cluster, cluster.nodes[0].client() as client, cluster.nodes[0].client() as listener:
        def for_channels(command, count):
            for first in range(0, count, 1000):
                listener.send(encode(command, *[f'user:{i}' for i in range(first, first + 1000)]))
                for _ in range(1000):
                    listener.read()

        wait_raised(cluster)
        for_channels('SUBSCRIBE', 40000)  # Each of 64 groups has room for about 37,000.
        assert retry(client.cmd, 'EVAL', script, 0, 'nobody') == 1
        for_channels('UNSUBSCRIBE', 30000)
        wait_for('an exact count', lambda: client.cmd('EVAL', script, 0, 'nobody') == 0)
        assert client.cmd('EVAL', script, 0, 39999) == 1
