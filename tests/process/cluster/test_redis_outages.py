"""STATE_STORE=redis when Redis is away, refuses writes, receives late requests, or fails over to an older replica."""

import contextlib
import os
import signal
import tempfile

from cluster.redis_relay import RedisRelay
from harness import RETRY_WORDS, Cluster, acquire, released, retry, wait_for, wait_raised
from resp import Client
from support.redis_state import RedisState
from traits import traits

# These tests never kill Redis to see what it kept, so it need not write to the disk.
IN_MEMORY = ('--appendonly', 'no', '--repl-diskless-sync-delay', '0')
DISCONNECTED = 'still waiting for Redis'


@contextlib.contextmanager
def new_redis():
    with tempfile.TemporaryDirectory(prefix='synaxis-redis-') as base, RedisState(base, *IN_MEMORY) as redis:
        yield redis


def stored_at(place):
    """Returns the settings for storing state in the Redis at `place`. DATA_DIR exists only if a test creates it."""
    return {'STATE_STORE': 'redis', 'REDIS_URL': place.url}


def write(node, key, value):
    with node.client() as client:
        assert retry(client.cmd, 'SET', key, value, words=(*RETRY_WORDS, 'UNCERTAIN', 'FULL')) == 'OK'


def read(node, key):
    with node.client() as client:
        return retry(client.cmd, 'GET', key)


def copy_once(master, replica):
    """Gives `replica` what `master` has, and promotes it. It misses all later writes."""
    replica.ask('REPLICAOF', '127.0.0.1', master.port)
    wait_for('the replica to have a copy', lambda: 'master_link_status:up' in replica.ask('INFO', 'replication'))
    replica.ask('REPLICAOF', 'NO', 'ONE')


def assert_replay_changes_nothing(relay, redis, requests):
    relay.point_at(None)
    wait_for('the node to be disconnected', lambda: 'name=synaxis' not in redis.ask('CLIENT', 'LIST'))
    before = redis.ask('INFO', 'persistence').split('rdb_changes_since_last_save:')[1].split()[0]
    with Client(redis.port) as client:
        for request in requests + requests[::-1]:
            client.send(request)
            client.read()
    assert redis.ask('INFO', 'persistence').split('rdb_changes_since_last_save:')[1].split()[0] == before
    relay.point_at(redis)


def test_late_copies_of_requests_change_nothing():
    with new_redis() as redis, RedisRelay(redis) as relay, Cluster(1, env=stored_at(relay)) as cluster:
        node = cluster.nodes[0]
        for value in range(5):
            write(node, 'k', value)
        old = list(relay.requests)
        assert len(old) > 10
        assert_replay_changes_nothing(relay, redis, old)
        write(node, 'k', 'same process')

        node.kill()
        cluster.start()
        assert_replay_changes_nothing(relay, redis, old)
        assert read(node, 'k') == 'same process'
        write(node, 'k', 'next process')


@traits(tier='full')
def test_a_slow_failover_to_a_lagging_replica_is_waited_for_and_detected():
    with new_redis() as master, new_redis() as replica, RedisRelay(master) as relay:
        with Cluster(3, env=stored_at(relay)) as cluster:
            copy_once(master, replica)
            with cluster.nodes[0].client() as client:
                acquire(client, 'job', 'OWNER', 'first', 'TTL', 600000)
            for node in cluster.nodes:
                # The last write on each of its two connections may not be acknowledged yet.
                while count_writes(master, node) - count_writes(replica, node) < 3:
                    write(node, 'k', 'v')
            relay.point_at(None)
            for node in cluster.nodes:
                wait_for('10 s of waiting', lambda n=node: DISCONNECTED in n.log() or not n.alive(), 40)
                assert node.alive()
                status, checks = node.request('GET', '/readyz?verbose')
                assert status == 503
                assert 'waiting for Redis' in checks
            relay.point_at(replica)
            for node in cluster.nodes:
                assert node.wait(30) == 74
                assert 'Redis has lost writes' in node.log()
                assert node.start().wait(30) == 65


def count_writes(redis, node):
    return sum(map(int, redis.ask('HMGET', f'synaxis:{{{node.name}}}', 'write1', 'write2')))


@traits(tier='full')
def test_a_node_whose_redis_hangs_steps_aside_and_comes_back():
    with new_redis() as shared, new_redis() as own:
        with Cluster(3, env=stored_at(shared), per_node={'n1': stored_at(own)}) as cluster:
            waiting, other = cluster.nodes[:2]
            write(waiting, 'k', 'before')
            own.proc.send_signal(signal.SIGSTOP)
            wait_for('10 s of waiting', lambda: DISCONNECTED in waiting.log() or not waiting.alive(), 40)
            assert waiting.alive()
            assert not waiting.ready()
            write(other, 'k', 'meanwhile')
            own.proc.send_signal(signal.SIGCONT)
            cluster.wait_ready()
            assert read(waiting, 'k') == 'meanwhile'


def test_a_loss_while_the_node_was_down_is_detected_by_its_witness():
    with new_redis() as master, new_redis() as replica, new_redis() as empty, RedisRelay(master) as relay:
        with Cluster(1, env=stored_at(relay), start=False) as cluster:
            node = cluster.nodes[0]
            os.mkdir(node.data)
            cluster.start()
            write(node, 'k', 'old')
            copy_once(master, replica)
            write(node, 'k', 'new')
            node.kill()
            relay.point_at(replica)
            for _ in range(2):
                assert node.start().wait(20) == 65
            assert 'Redis has lost writes' in node.log()

            replica.ask('HDEL', 'synaxis:{n1}', 'lost')  # The operator accepts the loss.
            cluster.start()
            assert read(node, 'k') == 'old'

            node.kill()
            relay.point_at(empty)
            assert node.start().wait(20) == 65
            empty.ask('FLUSHALL')  # The operator asks for an empty start.
            cluster.start()
            assert read(node, 'k') is None


@traits(tier='full')
def test_a_loss_while_the_node_was_down_is_detected_by_its_peers():
    with new_redis() as shared, new_redis() as master, new_redis() as replica, RedisRelay(master) as relay:
        with Cluster(3, env=stored_at(shared), per_node={'n1': stored_at(relay)}) as cluster:
            node = cluster.nodes[0]
            copy_once(master, replica)
            for value in range(50):
                write(node, 'k', value)
            node.kill()
            relay.point_at(replica)
            node.start()
            wait_for('the node to be told', lambda: 'It rejoins as if it had lost its disk' in node.log())
            cluster.wait_ready()
            assert read(node, 'k') == '49'


def test_a_witness_accepts_a_complete_replica_and_deleted_keys():
    with new_redis() as master, new_redis() as replica, RedisRelay(master) as relay:
        with Cluster(1, env=stored_at(relay), start=False) as cluster:
            node = cluster.nodes[0]
            os.mkdir(node.data)
            cluster.start()
            write(node, 'k', 'v')
            node.kill()
            copy_once(master, replica)
            relay.point_at(replica)
            cluster.start()
            assert read(node, 'k') == 'v'
            assert os.listdir(node.data) == ['redis-n1.witness']
            node.kill()
            replica.ask('FLUSHALL')
            cluster.start()
            assert read(node, 'k') is None


def test_noreplicas_is_waited_out():
    with new_redis() as redis, Cluster(1, env=stored_at(redis)) as cluster:
        node = cluster.nodes[0]
        write(node, 'k', 'before')
        redis.ask('CONFIG', 'SET', 'min-replicas-to-write', '1')
        with node.client() as client:
            client.send(b'SET other 1\r\n')
            wait_for('the reason in the log', lambda: 'NOREPLICAS' in node.log())
            assert node.alive()
            assert not node.ready()
        redis.ask('CONFIG', 'SET', 'min-replicas-to-write', '0')
        cluster.wait_ready()
        write(node, 'k', 'after')

        redis.ask('CONFIG', 'SET', 'min-replicas-to-write', '1')
        assert node.terminate(30) == 0  # A node that is told to stop does not wait.
        node.start()
        wait_for('the start to wait', lambda: 'synaxis: waiting for Redis' in node.log())
        redis.ask('CONFIG', 'SET', 'min-replicas-to-write', '0')
        cluster.wait_ready()
        assert read(node, 'k') == 'after'


def test_a_node_starts_while_redis_is_full():
    with new_redis() as redis, Cluster(1, env=stored_at(redis), start=False) as cluster:
        node = cluster.nodes[0]
        for expected in (None, 'v'):  # The first round starts a new node, and the second restarts it.
            redis.ask('CONFIG', 'SET', 'maxmemory', '1')
            node.start()
            wait_for('the node to say why it is not ready', lambda: not node.alive() or says_full(node))
            assert node.alive()
            redis.ask('CONFIG', 'SET', 'maxmemory', '0')
            cluster.wait_ready()
            assert read(node, 'k') == expected
            write(node, 'k', 'v')
            node.kill()


def says_full(node):
    return '[-] disk: full' in node.request('GET', '/readyz?verbose')[1]


@traits(tier='full')
def test_what_the_released_program_stored_opens():
    earlier = released('a027c02')
    with new_redis() as redis, Cluster(1, env=stored_at(redis), start=False) as cluster:
        node = cluster.nodes[0]
        os.mkdir(node.data)
        node.start(earlier)
        cluster.wait_ready()
        wait_raised(cluster)
        large = 'x' * 700_000  # The value spans several storage pages.
        write(node, 'large', large)
        with node.client() as client:
            token = acquire(client, 'job', 'OWNER', 'w1', 'TTL', 600000)['token']
            retry(client.cmd, 'XADD', 'orders', '1-1', 'f', 'v')
        for turn, program in enumerate((None, released(), None)):  # Upgrade the node, go back to the last release, and upgrade it again.
            write(node, 'turn', turn)
            node.kill()
            node.start(program)
            cluster.wait_ready()
            assert (read(node, 'large'), read(node, 'turn')) == (large, str(turn))
            with node.client() as client:
                assert retry(client.cmd, 'LOCK.CHECK', 'job', token) == 1
                assert retry(client.cmd, 'XLEN', 'orders') == 1
