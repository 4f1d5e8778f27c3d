"""CLIENT TRACKING and the writes of the tracking client itself, flushes, and streams that the queue changes."""
import contextlib

from harness import NO_ELECTIONS, Cluster, needs_raft, wait_for, wait_raised
from resp import encode
from support.pubsub_help import transaction
from test_cache_bcast import drain
from test_cache_coherence import LONG, settled
from traits import traits

TRAITS = traits(tier='full')

SET_IN_SCRIPT = ('EVAL', 'return redis.call("SET", KEYS[1], "s")', 1, 'k')
WRITES = (('SET', 'k', 'v'), ('DEL', 'k'), ('MSET', 'k', 'v', 'unread', 'v'), SET_IN_SCRIPT)
K = [['invalidate', ['k']]]


@contextlib.contextmanager
def calm_cluster(**settings):
    needs_raft('PBFT has no CLIENT TRACKING')
    with Cluster(3, env={**LONG, **NO_ELECTIONS, **settings}) as cluster:
        wait_raised(cluster)
        yield cluster, settled(cluster)[0]


def tracking(node, *options):
    client = node.client(proto=3)
    assert client.cmd('CLIENT', 'TRACKING', 'ON', *options) == 'OK'
    return client


def read_tracked(client, *command):
    drain(client)
    wait_for('a read that stays valid', lambda: client.cmd(*command) is not None and drain(client) == [])


@traits(tier='extended')
def test_the_reply_to_a_write_precedes_its_invalidation():
    with calm_cluster() as (cluster, other):
        for node in cluster.nodes:
            for options in (), ('BCAST', 'PREFIX', 'k'):
                with tracking(node, *options) as client:
                    for write in WRITES:
                        other.cmd('SET', 'k', 'old')
                        read_tracked(client, 'GET', 'k')
                        client.cmd(*write)
                        assert client.pushes == [] and drain(client) == K, (node.name, options, write)


@traits(tier='extended')
def test_a_write_later_in_the_entry_of_a_read_is_invalidated():
    with calm_cluster() as (cluster, _), tracking(cluster.nodes[0]) as client:
        for command in ('MULTI',), ('GET', 'k'), ('SET', 'k', 'new'), ('EXEC',):
            client.cmd(*command)
        assert [client.read_push(30)] == K


def test_a_blocked_client_is_notified_of_other_writes_at_once_and_of_its_own_move_after_the_reply():
    with calm_cluster() as (cluster, other):
        other.cmd('RPUSH', 'destination', 'a')
        for node in cluster.nodes:
            with tracking(node) as client, node.client() as observer:
                other.cmd('SET', 'k', 'old')
                read_tracked(client, 'GET', 'k')
                read_tracked(client, 'LLEN', 'destination')
                client.send(encode('BLMOVE', 'source', 'destination', 'LEFT', 'LEFT', 0))
                wait_for('the client to block', lambda: 'blocked_clients:1' in observer.cmd('INFO', 'clients'))
                other.cmd('SET', 'k', 'new')
                assert [client.read_push(30)] == K
                other.cmd('RPUSH', 'source', 'b')
                assert client.cmd_reply() == 'b' and client.pushes == []
                assert drain(client) == [['invalidate', ['destination']]]


def test_noloop_hides_only_what_the_client_itself_has_changed():
    with calm_cluster() as (cluster, other):
        for node in cluster.nodes:
            for options in (), ('BCAST', 'PREFIX', 'k'):
                with tracking(node, 'NOLOOP', *options) as client:
                    for write in WRITES:
                        other.cmd('SET', 'k', 'old')
                        read_tracked(client, 'GET', 'k')
                        transaction(client, write)
                        assert drain(client) == [], (node.name, options, write)
                    read_tracked(client, 'GET', 'k')
                    assert client.cmd('SET', 'k', 'refused', 'NX') is None and drain(client) == []
                    other.cmd('SET', 'k', 'new')
                    assert drain(client) == K, 'a write that changed nothing must leave the key tracked'


def test_a_flush_is_one_invalidation_of_all_keys():
    with calm_cluster() as (cluster, other), tracking(cluster.nodes[1]) as client:
        for connection in other, client:
            connection.cmd('SELECT', 3)
        for flusher in other, client:
            for flush in 'FLUSHDB', 'FLUSHALL':
                other.cmd('MSET', 'a', 1, 'b', 2)
                read_tracked(client, 'MGET', 'a', 'b')
                assert 'tracking_total_items:2\r' in client.cmd('INFO')
                flusher.cmd(flush)
                assert drain(client) == [['invalidate', None]], flush
                assert 'tracking_total_items:0\r' in client.cmd('INFO')

        # The leader recalls so many copies before the flush.
        other.cmd('SET', 'a', 1)
        read_tracked(client, 'GET', 'a')
        other.cmd('MSET', *[word for i in range(1100) for word in (i, 1)])
        assert {other.cmd('GET', i) for i in range(1100)} == {'1'}
        other.cmd('FLUSHDB')
        assert drain(client) == [['invalidate', None]]


def test_bcast_covers_streams_that_queue_commands_change():
    with calm_cluster() as (cluster, other):
        other.cmd('XADD', 'k', '*', 'f', 1)
        clients = [tracking(node, 'BCAST') for node in cluster.nodes]
        publish = ('QUEUE.PUBLISH', 'k', 'm')
        for change in (lambda: other.cmd(*publish), lambda: transaction(other, publish),
                       lambda: other.cmd('EVAL', 'return redis.call(unpack(ARGV))', 1, 'k', *publish)):
            length = other.cmd('XLEN', 'k')
            change()
            assert all(K[0] in drain(client) for client in clients), length
            assert other.cmd('XLEN', 'k') != length


def test_one_invalidation_names_the_keys_of_a_prefix():
    with calm_cluster() as (cluster, other):
        with tracking(cluster.nodes[1], 'BCAST', 'PREFIX', 'a', 'PREFIX', 'b') as client:
            for writer in other, client:
                transaction(writer, ('MSET', 'a1', 1, 'b1', 1, 'c1', 1, 'a2', 1))
                assert drain(client) == [['invalidate', ['a1', 'a2']], ['invalidate', ['b1']]]
        assert other.cmd('HELLO', 2) and other.cmd('CLIENT', 'TRACKING', 'ON') == 'OK'
