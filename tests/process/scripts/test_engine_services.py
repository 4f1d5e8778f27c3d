"""Locks, queues and whole-database commands in transactions and scripts, and reads of several keys at one moment."""
import contextlib

from harness import CALM, PBFT, SLOW, Cluster, acquire, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import as_map, encode
from support.transactions import together
from traits import traits

TRAITS = traits(pbft=True)

CALL = 'return redis.call(unpack(ARGV))'
LOCK_STATE = "redis.setresp(3) return redis.call('LOCK.INFO', KEYS[1]).map.state"


def new_cluster(count=1, **options):
    return Cluster(count, **options)


def connect(cluster, number=0):
    wait_raised(cluster)
    client = cluster.nodes[number].client()
    retry(client.cmd, 'DEL', 'nothing')
    return client


def pipeline(client, commands):
    client.send(b''.join(encode(*command) for command in commands))
    return [client.cmd_reply(10 * SLOW) for _ in commands]


def test_a_script_sees_the_locks_of_its_transaction_in_order():
    with new_cluster() as cluster, connect(cluster) as client:
        assert together(client, ('EVAL', LOCK_STATE, 1, 'L'), ('LOCK.ACQUIRE', 'L', 'EXCLUSIVE'))[0] == 'FREE'
        assert together(client, ('LOCK.ACQUIRE', 'M', 'EXCLUSIVE'), ('EVAL', LOCK_STATE, 1, 'M'))[1] == 'EXCLUSIVE'
        _, info = together(client, ('EVAL', CALL, 0, 'LOCK.ACQUIRE', 'N', 'SHARED'), ('LOCK.INFO', 'N'))
        assert as_map(info)['state'] == 'SHARED'

        client.cmd('QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
        publish = ('QUEUE.PUBLISH', 'jobs', 'x')
        assert together(client, publish, ('EVAL', CALL, 0, *publish), publish) == ['jobs:0:0', 'jobs:0:1', 'jobs:0:2']


def test_a_released_lock_goes_to_its_waiter_after_the_last_command():
    with new_cluster() as cluster, connect(cluster) as client, connect(cluster) as waiter:
        for name, prefix in (('direct', ()), ('scripted', ('EVAL', CALL, 0))):
            held = acquire(client, name)
            waiter.send(encode('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'OWNER', 'next', 'WAIT', 60000))
            wait_for('the waiter', lambda name=name: as_map(client.cmd('LOCK.INFO', name))['waiters'])
            _, info = together(client, (*prefix, 'LOCK.RELEASE', name, held['lock_id']), ('LOCK.INFO', name))
            assert as_map(info)['holders'] == [] and as_map(info)['token'] == held['token'], info
            assert as_map(waiter.cmd_reply(10 * SLOW))['token'] > held['token']


def test_scripts_of_one_entry_are_different_lock_owners():
    with new_cluster() as cluster, connect(cluster) as client:
        take = ('EVAL', "return redis.pcall('LOCK.ACQUIRE', KEYS[1], 'EXCLUSIVE').err or 'taken'", 1, 'L')
        assert [reply.split()[0] for reply in pipeline(client, [take] * 3)] == ['taken', 'LOCKED', 'LOCKED']


def test_a_script_parses_arguments_as_a_client_does_and_is_replayed():
    with new_cluster() as cluster, connect(cluster) as client:
        client.cmd('SELECT', 2)
        client.cmd('QUEUE.CREATE', 'jobs', 'PARTITIONS', 4)
        for wrong in ('LOCK.ACQUIRE L BOTH', 'LOCK.ACQUIRE L X TTL 0', 'LOCK.RENEW L 1 TTL', 'LOCK.CHECK L x', 'QUEUE.PUBLISH jobs x DELAY y',
                      'QUEUE.ACK jobs GROUP g nonsense', 'QUEUE.NACK jobs GROUP g 1 WHAT', 'SCAN x', 'SCAN 0 COUNT 0', 'FLUSHDB NOW', 'PING a b'):
            assert expect_error('ERR', client.cmd, *wrong.split()) in expect_error('ERR', client.cmd, 'EVAL', CALL, 0, *wrong.split())
        expect_error('ERR', client.cmd, 'EVAL', CALL, 0, 'LOCK.ACQUIRE', 'L', 'X', 'OWNER', 'o' * 5000)
        expect_error('ERR', client.cmd, 'EVAL', CALL, 0, 'CACHE.LEASE', 'k', 'ABANDON', 1)
        assert client.cmd('EVAL', "return {redis.call('PING'), redis.call('ECHO', 'x'), #redis.call('TIME')}", 0) == ['PONG', 'x', 2]
        assert len(together(client, ('TIME',))[0]) == 2

        publish = ('QUEUE.PUBLISH', 'jobs', 'x', 'KEY', 'k')
        partition = client.cmd(*publish).rsplit(':', 1)[0]
        assert client.cmd('EVAL', CALL, 0, *publish) == f'{partition}:1'
        if not PBFT:
            cluster.nodes[0].kill()
            cluster.nodes[0].start()
            cluster.wait_ready()
            with connect(cluster) as again:
                retry(again.cmd, 'SELECT', 2)
                assert retry(again.cmd, *publish) == f'{partition}:2'


def test_keys_are_listed_alone_in_transactions_and_in_scripts():
    with new_cluster() as cluster, connect(cluster) as client:
        ways = (client.cmd, lambda *command: together(client, command)[0], lambda *command: client.cmd('EVAL', CALL, 0, *command))
        for database in (0, 5):
            client.cmd('SELECT', database)
            assert [way('RANDOMKEY') for way in ways] == [None] * 3
            names = sorted(f'key{database}:{i}' for i in range(200))
            client.cmd('MSET', *(word for name in names for word in (name, 1)))
            cursor, seen, pages = '0', [], 0
            while pages == 0 or cursor != '0':
                cursor, page = ways[pages % 3]('SCAN', cursor, 'TYPE', 'string')
                seen, pages = seen + page, pages + 1
            assert sorted(seen) == names and pages > 6
            client.cmd('SET', '', 'empty')
            for way in ways:
                assert way('DBSIZE') == 201 and sorted(way('KEYS', '*')) == ['', *names] and sorted(way('KEYS', '**')) == names
                assert way('KEYS', '') == [''] and way('SCAN', -1) == ['0', []]
                assert way('SCAN', 0, 'COUNT', 1000, 'TYPE', 'stream') == ['0', []]
                assert way('SCAN', 0, 'COUNT', 1000, 'MATCH', '*:199') == ['0', [f'key{database}:199']]
                assert way('RANDOMKEY') in ['', *names]
            drawn = client.cmd('EVAL', "local t = {} for i = 1, 20 do t[i] = redis.call('RANDOMKEY') end return t", 0)
            assert len(set(drawn)) > 1
            assert together(client, ('SET', 'new', 1), ('KEYS', 'new'), ('DEL', 'new'), ('KEYS', 'new')) == ['OK', ['new'], 1, []]
            client.cmd('XADD', 'stream', '*', 'field', 1)
            for way in ways:
                assert way('SCAN', 0, 'COUNT', 1000, 'TYPE', 'stream') == ['0', ['stream']]
                assert way('SCAN', 0, 'COUNT', 1000, 'TYPE', 'string', 'MATCH', 's*') == ['0', []]


def test_flushdb_in_a_transaction_invalidates_copies_and_spares_other_databases():
    with new_cluster(3) as cluster, connect(cluster) as client, connect(cluster, 1) as reader:
        # The first round has database 0 alone in its group, and the second has keys in all the others.
        for others in ((), range(1, 16)):
            for database in others:
                pipeline(client, [('SELECT', database), ('SET', 'a', database), ('SELECT', 0)])
            client.cmd('MSET', 'a', 1, 'b', 1)
            assert [reader.cmd('GET', name) for name in 'ab'] == ['1', '1']
            assert together(client, ('SET', 'c', 1), ('FLUSHDB',), ('SET', 'b', 2), ('KEYS', '*')) == ['OK', 'OK', 'OK', ['b']]
            assert [reader.cmd('GET', name) for name in 'abc'] == [None, '2', None]
            assert pipeline(client, [('SET', 'a', 3), ('FLUSHDB',), ('GET', 'a')]) == ['OK', 'OK', None] and reader.cmd('GET', 'b') is None
            for database in others:
                assert pipeline(client, [('SELECT', database), ('GET', 'a'), ('SELECT', 0)])[1] == str(database)


def fill_database(client, options=''):
    client.cmd('SELECT', 3)
    for first in range(0, 70000, 1000):
        retry(client.cmd, 'EVAL', f"for i = ARGV[1], ARGV[1] + 999 do redis.call('SET', 'k' .. i, 1{options}) end", 0, first)


@traits(tier='extended')
def test_a_large_database_is_flushed_in_a_transaction():
    with new_cluster() as cluster, connect(cluster) as client:
        fill_database(client)
        assert together(client, ('SET', 'a', 1), ('FLUSHDB',), ('DBSIZE',)) == ['OK', 'OK', 0]


@traits(tier='extended')
def test_a_large_flush_ends_copies_streams_and_watches_but_keeps_guards():
    names = [f'k{i}' for i in range(1500)]
    with new_cluster(3) as cluster, connect(cluster) as client, connect(cluster, 1) as reader:
        client.cmd('XADD', 'stream', '*', 'field', 0)
        for flush in (lambda: client.cmd('FLUSHDB'), lambda: together(client, ('FLUSHDB',))[0]):
            pipeline(client, [('SELECT', 3), *[('SET', name, 1, 'EX', 1000) for name in names], ('SADD', 'set', *names),
                              ('XADD', 'stream', '5-0', 'field', 1), ('SET', 'fenced', 1, 'FENCE', 'lock', 5)])
            client.cmd('SET', 'large', 'x' * 1_100_000)
            assert client.cmd('DBSIZE') == len(names) + 4
            pipeline(reader, [('SELECT', 3), *[('GET', name) for name in names], ('WATCH', 'k0')])
            assert flush() == 'OK' and together(reader, ('SET', 'k0', 2)) is None
            assert set(pipeline(reader, [('GET', name) for name in (*names, 'set', 'stream', 'fenced', 'large')])) == {None}
            expect_error('FENCED', client.cmd, 'SET', 'fenced', 1, 'FENCE', 'lock', 4)
            assert pipeline(client, [('RANDOMKEY',), ('SET', 'a', 1), ('RANDOMKEY',), ('DEL', 'a')]) == [None, 'OK', 'a', 1]
        assert pipeline(client, [('SELECT', 0), ('XLEN', 'stream')]) == ['OK', 1]


@traits(tier='extended')
def test_a_database_too_large_for_one_entry_is_flushed_only_by_itself():
    with Cluster(1, {**CALM, 'WORK_CEILING': '10ms'}) as cluster, connect(cluster) as client:
        # Only keys with a guard or a large value cost work.
        fill_database(client)
        assert together(client, ('FLUSHDB',), ('DBSIZE',)) == ['OK', 0]
        fill_database(client, ", 'FENCE', 'lock', 1")
        assert together(client, ('FLUSHDB',), ('SET', 'a', 1)).word == 'LIMIT' and client.cmd('DBSIZE') == 70000
        assert client.cmd('FLUSHDB', timeout=30 * SLOW) == 'OK' and client.cmd('DBSIZE') == 0


def test_a_database_in_several_groups_cannot_be_listed_in_a_transaction_or_script():
    needs_raft('PBFT has one group')
    with new_cluster(sharded=True) as cluster, connect(cluster) as client:
        for command in (('SCAN', 0), ('KEYS', '*'), ('DBSIZE',), ('RANDOMKEY',), ('FLUSHDB',), ('FLUSHALL',)):
            assert 'by itself' in expect_error('ERR', client.cmd, 'EVAL', CALL, 0, *command)
            pipeline(client, [('MULTI',), ('SET', 'a', 1)])
            assert 'by itself' in expect_error('ERR', client.cmd, *command)
            expect_error('EXECABORT', client.cmd, 'EXEC')
        client.cmd('SELECT', 1)
        assert together(client, ('SELECT', 0), ('SET', 'a', 1), ('FLUSHDB',)).word == 'CROSSGROUP'
        client.cmd('SELECT', 0)
        assert client.cmd('DBSIZE') == 0


@traits(tier='extended')
def test_nobody_sees_half_of_an_mset():
    with new_cluster(3) as cluster, contextlib.ExitStack() as stack:
        writers = [stack.enter_context(connect(cluster, number)) for number in range(3)]
        readers = [stack.enter_context(connect(cluster, number)) for number in range(3)]
        for turn in range(150):
            # Each reader's node has a copy of only one key, and fetches the other while the write is under way.
            cached, missing = f'cached{turn}', f'missing{turn}'
            writer, read = writers[turn % 3], 'MGET' if turn % 2 else 'EXISTS'
            for reader in readers:
                assert reader.cmd('GET', cached) is None
            writer.send(encode('MSET', cached, 1, missing, 1))
            for reader in readers:
                reader.send(encode(read, cached, missing))
            for reader in readers:
                assert (seen := reader.cmd_reply(10 * SLOW)) in ([None, None], ['1', '1'], 0, 2), (turn, seen)
            assert writer.cmd_reply(10 * SLOW) == 'OK'


def test_mget_fills_and_uses_cached_copies():
    needs_raft('PBFT has no cached copies')
    with new_cluster(3) as cluster, connect(cluster) as client:
        def is_served_by_copies():
            before = as_map(client.cmd('CACHE.STATS'))
            assert client.cmd('MGET', 'a', 'b', 'none') == ['1', '2', None]
            after = as_map(client.cmd('CACHE.STATS'))
            return (after['hits'] - before['hits'], after['misses'] - before['misses']) == (3, 0)

        retry(client.cmd, 'MSET', 'a', 1, 'b', 2)
        wait_for('three hits', is_served_by_copies)
        # The leader reads its own replica, and any other node fetches copies.
        for node in cluster.nodes:
            with node.client() as other:
                retry(other.cmd, 'MGET', 'a', 'b', 'none')
        wait_for('copies', lambda: as_map(client.cmd('CACHE.STATE', 'a'))['directory'] != 'I')
        # A reply that is too large for one batch still arrives whole.
        large = {f'large{i}': str(i) * 1000000 for i in range(5)}
        for name, value in large.items():
            client.cmd('EVAL', CALL, 0, 'SET', name, value)
        assert client.cmd('MGET', *large) == list(large.values())
