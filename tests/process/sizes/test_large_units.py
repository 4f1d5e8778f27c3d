"""Tests commands, transactions and replies that are larger than a log entry or a frame."""
import threading
from concurrent.futures import ThreadPoolExecutor

from harness import CALM, HEAVY, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, encode
from traits import traits

TRAITS = traits(tier='full', pbft=True)

KIB, MIB = 1 << 10, 1 << 20
SETTINGS = {**CALM, **HEAVY}


def prepare(cluster):
    wait_raised(cluster)
    for node in cluster.nodes:
        with node.client() as client:
            retry(client.cmd, 'SET', 'ready', 1)


def items(count, size):
    return [f'{number:08}'.ljust(size, 'x') for number in range(count)]


def transact(client, commands):
    """Returns the reply of EXEC."""
    client.cmd('MULTI')
    for at in range(0, len(commands), 10000):
        some = commands[at:at + 10000]
        client.send(b''.join(encode(*command) for command in some))
        assert [client.cmd_reply() for _ in some] == ['QUEUED'] * len(some)
    return client.cmd('EXEC')


def test_requests_and_replies_on_both_sides_of_each_threshold():
    with Cluster(env=SETTINGS) as cluster:
        prepare(cluster)
        for node in cluster.nodes:
            with node.client(timeout=120) as client:
                for size in (MIB - KIB, MIB + 1, 2 * MIB - KIB, 2 * MIB + 1, 4 * MIB + 1):
                    for values in items(1, size), items(4, size // 4):
                        client.send(encode('RPUSH', 'list', 'first') + encode('RPUSH', 'list', *values) +
                                    encode('LRANGE', 'list', 1, -1) + encode('LPOP', 'list', 9) + encode('LLEN', 'list'))
                        assert [client.cmd_reply() for _ in range(5)] == [1, 1 + len(values), values, ['first', *values], 0]


def test_a_transaction_has_no_limit_on_commands_or_watched_keys():
    with Cluster(env=SETTINGS) as cluster, cluster.followers()[0].client(timeout=120) as client, cluster.nodes[0].client() as other:
        prepare(cluster)
        keys, jobs = items(3000, 500), items(25000, 200)
        commands = [('RPUSH', 'jobs', job) for job in jobs] + [('LRANGE', 'jobs', 0, -1), ('DEL', 'jobs')]
        client.cmd('WATCH', *keys)
        other.cmd('SET', keys[-1], 'changed')
        assert transact(client, commands) is None
        client.cmd('WATCH', *keys)
        assert transact(client, commands) == [*range(1, len(jobs) + 1), jobs, 1]


def check_locks_and_messages_in_a_large_transaction(settings):
    with Cluster(env={**SETTINGS, **settings}) as cluster:
        prepare(cluster)
        with cluster.nodes[1].client(proto=3, timeout=120) as client, cluster.nodes[2].client(proto=3) as other:
            values = items(8, 600 * KIB)
            other.cmd('SET', 'counter', 5)
            commands = [('LOCK.ACQUIRE', 'lock', 'EXCLUSIVE', 'TTL', 600000), ('INCR', 'counter')]
            replies = transact(client, commands + [('QUEUE.PUBLISH', '{a}topic', value) for value in values])
            assert replies[1] == 6 and not any(isinstance(reply, RespError) for reply in replies)
            assert other.cmd('INCR', 'counter') == 7
            expect_error('LOCKED', other.cmd, 'LOCK.ACQUIRE', 'lock', 'EXCLUSIVE')
            received = []
            while len(received) < len(values):
                received += [message['payload'] for message in other.cmd('QUEUE.CONSUME', '{a}topic', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 5000)]
            assert sorted(received) == values


def test_locks_and_messages_in_a_large_transaction():
    check_locks_and_messages_in_a_large_transaction({})


def test_a_large_transaction_takes_keys_from_their_owners():
    needs_raft('write-back needs cached copies')
    check_locks_and_messages_in_a_large_transaction({'CACHE_WRITE_POLICY': 'back'})


@traits(tier='extended')
def test_mset_and_del_of_many_keys_are_atomic():
    def observe():
        seen = set()
        with cluster.nodes[2].client(timeout=120) as reader:
            while not done.is_set():
                seen.add(retry(reader.cmd, 'DBSIZE'))
                seen.add(1 + retry(reader.cmd, 'EXISTS', *keys[::10]) * 10)
        return seen

    keys, done = items(30000, 60), threading.Event()
    with Cluster(env=SETTINGS) as cluster, cluster.nodes[1].client(timeout=120) as client, ThreadPoolExecutor(1) as pool:
        prepare(cluster)
        observer = pool.submit(observe)
        try:
            assert client.cmd('MSET', *(word for key in keys for word in (key, key))) == 'OK'
            assert client.cmd('MGET', *keys) == keys
            assert client.cmd('DEL', *keys) == len(keys)
        finally:
            done.set()
        assert observer.result() <= {1, 1 + len(keys)}


def test_large_units_happen_once_while_leaders_change():
    needs_raft('leadership is transferred')

    def work(node):
        with node.client(timeout=120) as client:
            rounds = 0
            while not done.is_set():
                replies = transact(client, [('RPUSH', node.name, *values), ('INCR', f'rounds:{node.name}'), ('LPOP', node.name, 99)])
                rounds += 1
                assert replies == [len(values), rounds, values]
                finished.append(node)

    values, done, finished = items(12, MIB // 2), threading.Event(), []
    with Cluster(env={**SETTINGS, 'REQUEST_TIMEOUT': '30s'}) as cluster, cluster.nodes[0].client(timeout=60) as client, ThreadPoolExecutor(3) as pool:
        prepare(cluster)
        workers = [pool.submit(work, node) for node in cluster.nodes]
        try:
            for node in cluster.nodes * 4:
                retry(client.cmd, 'CLUSTER.TRANSFER', 0, node.name)
                before = len(finished)
                wait_for('a transaction to finish', lambda: len(finished) > before or any(worker.done() for worker in workers), 60)
        finally:
            done.set()
        for worker in workers:
            worker.result()


@traits(all_cores=True)
def test_the_largest_unit_survives_a_restart_and_a_larger_one_changes_nothing():
    values = items(4, 64 * MIB)
    # The defaults admit such a request only on a machine with about 8 GiB.
    with Cluster(env={**SETTINGS, 'SCRIPT_MEMORY': '2gb', 'CLIENT_MEMORY': '512mb'}) as cluster:
        prepare(cluster)
        with cluster.followers()[0].client(timeout=300) as client:
            expect_error('LIMIT', client.cmd, 'RPUSH', 'list', values[0] + 'x')
            expect_error('LIMIT', client.cmd, 'RPUSH', 'list', *values, 'x' * MIB)
            assert client.cmd('RPUSH', 'list', *values) == 4
            assert client.cmd('RPUSH', 'list', 'x' * MIB) == 5
            expect_error('LIMIT', client.cmd, 'LPOP', 'list', 5)
            expect_error('LIMIT', transact, client, [('LRANGE', 'list', 0, -1), ('DEL', 'list')])
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        with cluster.followers()[0].client(timeout=300) as client:
            assert retry(client.cmd, 'LLEN', 'list', timeout=120) == 5
            # This transaction has written before its replies exceed the limit, so it runs to its end.
            assert transact(client, [('RPOP', 'list'), ('LRANGE', 'list', 0, -1), ('DEL', 'list')]) == ['x' * MIB, values, 1]


def test_large_requests_take_turns_within_client_memory():
    def work(number):
        with node.client(timeout=120) as client:
            start.wait()
            if number % 2:
                assert client.cmd('RPUSH', number, *values) == len(values)
            else:
                assert transact(client, [('RPUSH', number, value) for value in values])[-1] == len(values)
            assert client.cmd('DEL', number) == 1

    values, start = items(2, 3 * MIB), threading.Barrier(24)
    with Cluster(1, {**SETTINGS, 'CLIENT_MEMORY': '64mb'}) as cluster, ThreadPoolExecutor(24) as pool:
        prepare(cluster)
        node = cluster.nodes[0]
        list(pool.map(work, range(24)))
        with node.client(timeout=120) as client:
            expect_error('LIMIT', client.cmd, 'RPUSH', 'list', 'x' * (63 * MIB))
            assert client.cmd('EXISTS', 'list') == 0
