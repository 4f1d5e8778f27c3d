"""Long names work everywhere, and a command meets the same limits and settings whichever way it is sent."""
import os
import tarfile

from harness import CALM, SLOW, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import as_map, encode
from support.backups import rescue
from support.compat_data import FOLDER, make_snapshots, restart, speaker, tags_of
from support.pubsub_help import receive, subscribe, transaction
from support.sizes import CALL, MIB, NAME_BYTES, PUBLISH_WITH_HEADERS, long_name, upgraded_cluster
from traits import traits

TRAITS = traits(tier='full', pbft=True)


@traits(tier='default')
def test_clients_have_long_names():
    with upgraded_cluster(1) as cluster, cluster.nodes[0].client() as client:
        for field, *words in [('name', 'CLIENT', 'SETNAME'), ('name', 'HELLO', '2', 'SETNAME'),
                              ('lib-name', 'CLIENT', 'SETINFO', 'LIB-NAME'), ('lib-ver', 'CLIENT', 'SETINFO', 'LIB-VER')]:
            name = long_name(''.join(words))
            client.cmd(*words, name)
            expect_error('ERR', client.cmd, *words, name + '.')
            assert f'{field}={name}' in client.cmd('CLIENT', 'LIST').split()
        info = dict(field.split('=') for field in client.cmd('CLIENT', 'INFO').split())
        assert client.cmd('CLIENT', 'GETNAME') == info['name'] and int(info['tot-mem']) >= 3 * NAME_BYTES
        client.cmd('RESET')
        assert client.cmd('CLIENT', 'GETNAME') is None


def use_long_keys(cluster, database):
    key, jobs = long_name('key'), long_name('jobs')
    with cluster.nodes[0].client() as one, cluster.nodes[1].client() as two:
        for client in one, two:
            client.cmd('SELECT', database)
        for value in 'ab':
            assert one.cmd('SET', key, value, 'EX', 3600) == 'OK' and two.cmd('GET', key) == value
        for words in ['GET', key + '.'], ['RPUSH', key + '.', 1], ['EVAL', CALL, 0, 'GET', key + '.']:
            expect_error('ERR', one.cmd, *words)
        two.cmd('WATCH', key)
        assert transaction(two, ('APPEND', key, 'c'), ('EVAL', CALL, 1, key, 'GET', key)) == [2, 'bc']
        two.send(encode('BLPOP', jobs, 0))
        one.cmd('RPUSH', jobs, 'first', 'second')
        assert two.cmd_reply() == [jobs, 'first']
        one.cmd('CACHE.LEASE', long_name('missing'))
        # Together these names exceed a frame.
        many = [long_name(f'many{i}') for i in range(300)]
        one.cmd('MSET', *[word for name in many for word in (name, 1)])
        assert two.cmd('MGET', *many) == ['1'] * len(many)
        wait_for('all keys to be listed', lambda: set(two.cmd('KEYS', 'many*')) == set(many))
        assert one.cmd('DEL', *many) == len(many) and two.cmd('EXISTS', *many) == 0


def test_keys_have_long_names_in_every_database():
    with upgraded_cluster() as cluster:
        for database in 0, 15:
            use_long_keys(cluster, database)


def test_long_keys_with_write_back():
    needs_raft('there are no cached copies')
    # A node that stalls for longer than its lease may lose writes.
    with upgraded_cluster(CACHE_WRITE_POLICY='back', CACHE_LEASE='30s') as cluster:
        use_long_keys(cluster, 0)


def test_long_keys_survive_a_snapshot():
    with upgraded_cluster() as cluster:
        use_long_keys(cluster, 0)
        say = speaker(cluster.nodes[0])
        make_snapshots(say, cluster.nodes, tags_of(say, 1))
        restart(cluster)
        say = speaker(cluster.nodes[2])
        assert (say('GET', long_name('key')), say('LPOP', long_name('jobs'))) == ('bc', 'second')


def test_long_keys_are_tracked_announced_and_evicted():
    needs_raft('there is no CLIENT TRACKING')
    key = long_name('key')
    with upgraded_cluster(CACHE_MEMORY='8mb') as cluster, cluster.nodes[0].client() as writer, \
            cluster.nodes[1].client(proto=3) as reader, cluster.nodes[2].client() as subscriber:
        writer.cmd('CONFIG', 'SET', 'notify-keyspace-events', 'K$')
        writer.cmd('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru')
        subscribe(subscriber, f'__keyspace@15__:{key}')
        for client in writer, reader:
            client.cmd('SELECT', 15)
        reader.cmd('CLIENT', 'TRACKING', 'ON')
        reader.cmd('GET', key)
        writer.cmd('SET', key, 1)
        assert reader.read_push(20 * SLOW) == ['invalidate', [key]]
        assert receive(subscriber) == ['message', f'__keyspace@15__:{key}', 'set']
        for batch in range(12):
            retry(writer.cmd, 'MSET', *[word for i in range(50) for word in (long_name(f'{batch}:{i}'), 1)], words=('OOM',))
        wait_for('keys to be evicted', lambda: writer.cmd('DBSIZE') < 600)


@traits(tier='default')
def test_queue_limits_apply_alone_in_transactions_and_in_scripts():
    def in_transaction(*words):
        try:
            return transaction(client, words)[0]
        finally:
            client.cmd('RESET')

    with upgraded_cluster(1) as cluster, cluster.nodes[0].client(timeout=30 * SLOW) as client:
        client.cmd('QUEUE.CREATE', 'topic', 'PARTITIONS', 1)
        for send in client.cmd, in_transaction, lambda *words: client.cmd('EVAL', CALL, 0, *words):
            assert send('QUEUE.PUBLISH', 'topic', 'x' * MIB).startswith('topic')
            expect_error('LIMIT', send, 'QUEUE.PUBLISH', 'topic', 'x' * (MIB + 1))
            expect_error('LIMIT', send, 'QUEUE.PUBLISH', 'topic', 'x', *['HEADER', 'h', 'x' * MIB] * 2)
            expect_error('LIMIT', send, 'LOCK.ACQUIRE', 'lock', 'EXCLUSIVE', *['TTL', 1000] * 600)
        expect_error('LIMIT', client.cmd, 'EVAL', PUBLISH_WITH_HEADERS, 2, 'topic', 'reply', MIB, 'id')
        # Each message of a batch has a copy of the headers.
        expect_error('LIMIT', client.cmd, 'QUEUE.PUBLISHBATCH', 'topic', 65, *['x'] * 65, 'HEADER', 'h', 'x' * MIB)
        assert client.cmd('QUEUE.PEEK', 'topic', 0, 3) == []


def test_the_copies_of_headers_are_bounded_in_a_transaction():
    with upgraded_cluster(1) as cluster, cluster.nodes[0].client(timeout=120 * SLOW) as client:
        client.cmd('QUEUE.CREATE', 'topic', 'PARTITIONS', 1)
        batch = ('QUEUE.PUBLISHBATCH', 'topic', 500, *['x'] * 500, 'HEADER', 'h', 'x' * 50_000)
        expect_error('LIMIT', transaction, client, ('SET', 'key', 1), *[batch] * 200)
        expect_error('EXECABORT', client.cmd, 'EXEC')  # The transaction was refused while its commands were queued.
        assert client.cmd('GET', 'key') is None and client.cmd('QUEUE.PEEK', 'topic', 0, 0) == []


@traits(tier='default')
def test_a_lock_lasts_the_lock_ttl_of_the_node_that_received_the_script():
    with Cluster(3, CALM, per_node={'n1': {'LOCK_TTL': '10m'}, 'n2': {'LOCK_TTL': '20m'}}) as cluster:
        wait_raised(cluster)
        for node, ttl_ms in zip(cluster.nodes, [600_000, 1_200_000, 30_000]):
            with node.client() as client:
                script = ('EVAL', CALL, 0, 'LOCK.ACQUIRE', node.name, 'SHARED')
                grants = [client.cmd(*script), transaction(client, script)[0], client.cmd(*script, 'TTL', 5000)]
                assert [as_map(grant)['ttl_ms'] for grant in grants] == [ttl_ms, ttl_ms, 5000]


@traits(tier='default')
def test_a_long_string_is_read_over_http():
    with upgraded_cluster(1) as cluster, cluster.nodes[0].client() as client:
        client.cmd('SET', 'key', 'x' * 100_000)
        assert cluster.nodes[0].request('POST', '/read', {'commands': [['GETRANGE', 'key', '0', '2']]}) == (200, {'results': ['xxx']})


def check_replayed_scripts(node):
    with node.client(timeout=60 * SLOW) as client:
        largest, duplicate, aborted = retry(client.cmd, 'MGET', 'largest', 'duplicate', 'aborted', timeout=60 * SLOW)
        assert largest == duplicate and largest.startswith('topic') and aborted.startswith('LIMIT'), (largest, duplicate, aborted)


def test_directories_on_which_a_release_aborted_open_and_can_be_rescued():
    """tests/compat/make_aborted.py has recorded them."""
    needs_raft('the data is that of a Raft cluster')
    with Cluster(3, CALM, start=False) as old, Cluster(names=['s1'], start=False) as new:
        with tarfile.open(os.path.join(FOLDER, '68e3423', 'aborted.tar.xz')) as archive:
            archive.extractall(old.base)
        rescue(old.nodes[0].data, new, '--yes')
        for cluster in new, old:
            cluster.start()
            check_replayed_scripts(cluster.nodes[-1])
        # The message that the release did store is far larger than a frame.
        with old.followers()[0].client(timeout=60 * SLOW) as client:
            wait_for('the upgrade', lambda: client.cmd('CLUSTER.UPGRADE') == 'OK')
            wait_raised(old)
            assert len(client.cmd('QUEUE.PEEK', 'topic', 0, 0)) == 1
