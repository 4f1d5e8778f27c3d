"""Tests streams with large entries, long names, and very many pending entries, consumers and streams."""
import os
import random
import shutil

from faults import Faults
from harness import HEAVY, SLOW, Cluster, blocked, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, encode
from support.backups import back_up, files_of, flip, rescue, restore
from support.compat_data import make_snapshots, restart, speaker
from support.pbft import destroy, restore as restore_pbft
from support.streams import pipeline
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

MIB = 1 << 20
CALL = 'return redis.pcall(unpack(ARGV))'
FILL = "for i = 1, ARGV[1] do redis.call('XADD', KEYS[1], i .. '-0', 'f', 'v') end"
STORE_DIGEST = """local digest = ''
    for _, entry in ipairs(redis.call('XRANGE', KEYS[1], '-', '+')) do digest = redis.sha1hex(digest .. entry[2][2]) end
    redis.call('SET', KEYS[2], digest)
    return digest"""


def started(count, **options):
    return Cluster(count, **options)


def connect(cluster, node=None):
    wait_raised(cluster)
    return (node or cluster.nodes[-1]).client(timeout=60 * SLOW)


def value_of(size):
    return random.Random(size).randbytes(size // 2).hex()


def add_entries(say, sizes):
    entries = [[f'{i + 1}-0', ['f', value_of(size)]] for i, size in enumerate(sizes)]
    for entry, fields in entries:
        retry(say, 'XADD', 's', entry, *fields)
    return entries


def check_every_read(size):
    with started(3, env=HEAVY) as cluster:
        node = cluster.followers()[0]
        client, reader, consumer = (connect(cluster, node) for _ in range(3))
        client.cmd('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM')
        reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', 's', 0))
        consumer.send(encode('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 's', '>'))
        wait_for('both to block', lambda: blocked(node) == 2)
        entries = add_entries(client.cmd, [size])
        listed = [['s', entries]]
        assert reader.cmd_reply() == listed and consumer.cmd_reply() == listed
        assert client.cmd('COPY', 's', 'copy') == 1
        for line, expected in (('XREVRANGE copy + -', entries), ('XREADGROUP GROUP g c STREAMS s 0', listed),
                               ('XCLAIM s g d 0 1-0', entries), ('XAUTOCLAIM s g d 0 0', ['0-0', entries, []])):
            assert client.cmd(*line.split()) == expected, line
        expect_error('LIMIT', client.cmd, 'XCLAIM', 's', 'g', 'e', 0, *['1-0'] * (256 * MIB // size + 1))
        assert client.cmd('XPENDING', 's', 'g')[3] == [['d', '1']]
        client.send(encode('MULTI') + encode('XRANGE', 's', '-', '+') + encode('DEL', 's') + encode('EXEC'))
        assert [client.cmd_reply() for _ in range(4)][3] == [entries, 1]


def test_every_command_reads_an_entry_larger_than_a_frame():
    check_every_read(5 * MIB)


@traits(tier='full', all_cores=True)
def test_every_command_reads_the_largest_entry():
    check_every_read(64 * MIB)


def test_reads_return_more_than_a_page():
    with started(1) as cluster, connect(cluster) as client:
        entries = add_entries(client.cmd, [900_000] * 20)
        client.cmd('XGROUP', 'CREATE', 's', 'g', 0)
        assert client.cmd('XREAD', 'COUNT', 7, 'STREAMS', 's', 's', 0, 15) == [['s', entries[:7]], ['s', entries[15:]]]
        assert client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'NOACK', 'STREAMS', 's', '>') == [['s', entries]]
        assert client.cmd('XCLAIM', 's', 'g', 'c', 0, *range(1, 21), 'FORCE') == entries


@traits(tier='full', redis_store=True)
def test_entries_on_disk_are_replayed_transferred_and_backed_up():
    with started(3) as cluster:
        wait_raised(cluster)
        say, lost = speaker(cluster.nodes[0]), cluster.nodes[2]
        entries = add_entries(say, [100, 5 * MIB, 300_000, 2 * MIB, 100])
        digest = say('EVAL', STORE_DIGEST, 2, 's', 'young')
        make_snapshots(say, cluster.all, ['a'])
        assert say('COPY', 's', 'copy') == 1 and say('EVAL', STORE_DIGEST, 2, 's', 'stored') == digest
        for _ in range(3):  # A node leaves the last MiB of its log to consensus, and replays only what comes before.
            say('SET', 'filler', 'x' * 600_000)
        restart(cluster)
        say = speaker(lost)
        assert say('GET', 'stored') == digest and say('XRANGE', 'copy', '-', '+') == entries
        if cluster.redis:
            return
        make_snapshots(say, cluster.all, ['a'])
        lost.kill()
        shutil.rmtree(lost.data)
        lost.start()
        wait_for('the snapshot to arrive', lambda: 'caught up by a snapshot' in lost.log(), 60)
        cluster.wait_ready()
        assert speaker(lost)('EVAL', STORE_DIGEST, 2, 'copy', 'transferred') == digest
        path = os.path.join(cluster.base, 'backup')
        back_up(cluster, path)
        destroy(cluster.all)
        if 'PEER_KEYS' in lost.env:
            restore_pbft(path, cluster.all)
        else:
            restore(path, cluster)
        cluster.start()
        assert speaker(cluster.nodes[0])('EVAL', STORE_DIGEST, 2, 's', 'restored') == digest


def test_a_replica_that_cannot_read_an_entry_stops():
    needs_raft('it rescues a node')
    with started(3) as cluster, Cluster(1, start=False) as rescued:
        wait_raised(cluster)
        say = speaker(cluster.nodes[0])
        entries = add_entries(say, [300_000, 300_002])
        digest = say('EVAL', STORE_DIGEST, 2, 's', 'young')
        make_snapshots(say, cluster.all, ['a'])
        leader, damaged = cluster.leader(), cluster.followers()[0]
        flip(files_of(damaged, 'back-')[0], 1000)
        assert speaker(leader)('EVAL', STORE_DIGEST, 2, 's', 'stored') == digest
        assert damaged.wait(30 * SLOW) == 74 and 'cannot be read' in damaged.log()
        assert 'could not be read' in rescue(damaged.data, rescued, '--yes')
        rescued.start()
        assert speaker(rescued.nodes[0])('EVAL', CALL, 0, 'XRANGE', 's', '-', '+') == entries[1:]


def test_a_failed_read_is_not_reported_as_damage():
    needs_raft('a PBFT node applies these entries only after its start')
    with started(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        say = speaker(node)
        add_entries(say, [300_000, 300_002])
        make_snapshots(say, [node], ['a'])
        digest = say('EVAL', STORE_DIGEST, 2, 's', 'stored')
        for _ in range(8):  # A start leaves the last megabyte of the log to consensus, and replays the rest.
            say('SET', 'later', 'x' * 300_000)
        node.terminate()
        faults = Faults(node)
        for files, last_error in (('back-', 'cannot be replayed: cannot read'), ('snap-', 'cannot be restored: cannot read')):
            node.env['SYNFAULT_UNDER'] = os.path.join(os.path.realpath(node.data), files)
            nth = 0
            while last_error not in node.log():
                nth += 1
                faults.set(failing_read=nth)
                assert node.start().wait(30) == 74, node.log()[-300:]
        assert 'DATA_DIR away' not in node.log()
        faults.set(failing_read=0)
        cluster.start()
        assert speaker(node)('GET', 'stored') == digest
        node.terminate()
        flip(files_of(node, 'back-')[0], 1000)
        assert node.start().wait(30) == 65 and 'DATA_DIR away' in node.log()


def test_many_readers_of_a_large_entry_take_turns():
    with started(3, env={'REQUEST_TIMEOUT': '60000'}) as cluster:
        node = cluster.followers()[0]
        readers = [connect(cluster, node) for _ in range(24)]
        for reader in readers:
            reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', 's', 0))
        wait_for('all to block', lambda: blocked(node) == len(readers))
        entries = add_entries(speaker(node), [5 * MIB])
        assert all(reader.cmd_reply() == [['s', entries]] for reader in readers)


def test_long_names():
    with started(1) as cluster, connect(cluster) as client:
        key, group, consumer = (letter * 16384 for letter in 'kgc')
        listed = [[key, [['1-0', ['f', 'v']]]]]
        client.cmd('SELECT', 3)
        client.cmd('XADD', key, '1-0', 'f', 'v')
        client.cmd('XGROUP', 'CREATE', key, group, 0)
        assert client.cmd('XREAD', 'STREAMS', key, 0) == listed
        assert client.cmd('XREADGROUP', 'GROUP', group, consumer, 'STREAMS', key, '>') == listed
        assert len(client.cmd('QUEUE.LIST')) == 1
        expect_error('LIMIT', client.cmd, 'XREAD', 'STREAMS', key + 'k', 0)
        expect_error('LIMIT', client.cmd, 'XGROUP', 'CREATE', key, group + 'g', 0)
        expect_error('LIMIT', client.cmd, 'XREADGROUP', 'GROUP', group, consumer + 'c', 'STREAMS', key, '>')
        make_snapshots(client.cmd, cluster.all, ['a'])
        restart(cluster)
        say = speaker(cluster.nodes[0])
        say('SELECT', 3)
        assert say('XPENDING', key, group)[3] == [[consumer, '1']] and say('XACK', key, group, '1-0') == 1


@traits(tier='default')
def test_one_command_reads_many_streams():
    with started(3, sharded=True) as cluster, connect(cluster) as client, connect(cluster) as reader:
        keys, absent = [f's{i}' for i in range(600)], [f'none{i}' for i in range(100)]
        pipeline(client, [('XADD', key, '1-0', 'f', key) for key in keys] + [('XGROUP', 'CREATE', key, 'g', 0) for key in keys])
        expected = [[key, [['1-0', ['f', key]]]] for key in keys]
        assert reader.cmd('XREAD', 'STREAMS', *absent, *keys, *[0] * 700) == expected
        assert reader.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', *keys, *['>'] * 600) == expected
        for key, command in ((keys[-1], ('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', *keys, *['>'] * 600)),
                             (keys[0], ('XREAD', 'BLOCK', 0, 'STREAMS', *keys[:100], *absent, *[1] * 200)),
                             (absent[0], ('XREAD', 'BLOCK', 0, 'STREAMS', *absent, *[0] * 100))):
            reader.send(encode(*command))
            wait_for('the reader to block', lambda: blocked(cluster.nodes[-1]) > 0)
            client.cmd('XADD', key, '2-0', 'f', 'new')
            assert reader.cmd_reply() == [[key, [['2-0', ['f', 'new']]]]]


@traits(tier='default')
def test_a_read_of_many_large_entries_fits_the_client_memory():
    with started(1, env={'CLIENT_MEMORY': str(8 * MIB)}) as cluster, connect(cluster) as client:
        keys, value = [f's{i}' for i in range(30)], 'x' * 400_000
        for key in keys:
            client.cmd('XADD', key, '1-0', 'f', value)
        for start in ('0', '+'):
            streams = client.cmd('XREAD', 'BLOCK', 0, 'STREAMS', *keys, *[start] * len(keys))
            assert 1 < len(streams) <= 4 * MIB // len(value), len(streams)
            assert all(entries == [['1-0', ['f', value]]] for _, entries in streams)


def test_groups_consumers_and_pending_entries_have_no_fixed_limit():
    with started(1) as cluster, connect(cluster) as client:
        count = 100_500
        client.cmd('EVAL', FILL, 1, 's', count)
        client.cmd('EVAL', """for i = 1, 1100 do redis.call('XGROUP', 'CREATE', KEYS[1], 'g' .. i, 0) end
            for i = 1, 10100 do redis.call('XGROUP', 'CREATECONSUMER', KEYS[1], 'g1', i) end""", 1, 's')
        before = client.cmd('MEMORY', 'USAGE', 's')
        assert len(client.cmd('XCLAIM', 's', 'g1', 'c', 0, *range(count, 1, -1), 'FORCE', 'JUSTID')) == count - 1
        assert client.cmd('XREADGROUP', 'GROUP', 'g1', 'd', 'COUNT', 1, 'STREAMS', 's', '>') == [['s', [['1-0', ['f', 'v']]]]]
        assert client.cmd('MEMORY', 'USAGE', 's') > before + 256 * count
        assert client.cmd('EVAL', "return #redis.call('XAUTOCLAIM', KEYS[1], 'g1', 'e', 0, 0, 'COUNT', 20000)[2]", 1, 's') == 20_000
        assert client.cmd('XDEL', 's', *range(2, count)) == count - 2
        assert [entry for entry, _ in client.cmd('XREVRANGE', 's', '+', '-')] == [f'{count}-0', '1-0']
        assert client.cmd('XACK', 's', 'g1', *range(1, count + 1)) == count


def test_pending_entries_fill_the_memory_and_consumers_continue():
    """The known difference "pending" of test_streams.py."""
    with started(1, env={'CACHE_MEMORY': '8mb'}) as cluster, connect(cluster) as client:
        count = 40_000
        read = ('XREADGROUP', 'GROUP', 'hoards', 'c', 'COUNT', 2000, 'STREAMS', 's', '>')
        wait_for('the memory limit to apply', lambda: isinstance(pipeline(client, [('SETRANGE', 'k', 9 * MIB, 'v'), ('DEL', 'k')])[0], RespError))
        client.cmd('EVAL', FILL, 1, 's', count)
        for group in ('hoards', 'drains'):
            client.cmd('XGROUP', 'CREATE', 's', group, 0)
        while not isinstance(reply := pipeline(client, [read])[0], RespError):
            assert reply, 'more entries are pending than fit into CACHE_MEMORY'
        assert reply.word == 'OOM' and client.cmd('XPENDING', 's', 'hoards')[0] > 16_000
        expect_error('OOM', client.cmd, 'SET', 'k', 'v' * MIB)
        expect_error('OOM', client.cmd, 'XCLAIM', 's', 'drains', 'c', 0, *range(1, count), 'FORCE', 'JUSTID')
        for path in ((), ('EVAL', CALL, 0)):
            entries = client.cmd(*path, 'XREADGROUP', 'GROUP', 'drains', 'c', 'STREAMS', 's', '>')[0][1]
            assert client.cmd('XACK', 's', 'drains', *(entry for entry, _ in entries)) >= 1000
        assert len(client.cmd('XAUTOCLAIM', 's', 'hoards', 'successor', 0, 0)[1]) == 100
        assert len(client.cmd('EVAL', "redis.call('XACK', 's', 'hoards', '1-0') " + CALL, 0, *read)[0][1]) == 2000
        client.cmd('XGROUP', 'DESTROY', 's', 'hoards')
        assert client.cmd('SET', 'k', 'v' * MIB) == 'OK'
