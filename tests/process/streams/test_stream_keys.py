"""Streams as keys: generic key commands compared with Redis, consistency across nodes, and multi-stream XREADGROUP."""
import random
import signal
import threading
import time

from harness import CALM, SLOW, Cluster, blocked, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import Client, RespError, as_map, encode
from streams_compare import Redis, Replies
from traits import traits

TRAITS = traits(pbft=True, beside=True)

# Both servers run these in database 1, where all keys share a group. Unordered replies are sorted for comparison.
SAME = '''
    EXISTS a
    XADD a 1-1 n 1
    EXISTS a
    EXISTS a a b
    TYPE a
    OBJECT ENCODING a
    OBJECT REFCOUNT a
    TTL a
    PTTL a
    EXPIRETIME a
    PERSIST a
    EXPIRE a 100 XX
    EXPIRE a 100 NX
    TTL a
    EXPIRE a 50 GT
    EXPIRE a 50 LT
    TTL a
    EXPIREAT a 33177117420
    EXPIRETIME a
    PEXPIRETIME a
    PERSIST a
    TTL a
    TOUCH a b
    DBSIZE
    KEYS *
    RANDOMKEY
    SCAN 0 COUNT 1000 TYPE string
    SCAN 0 COUNT 1000 TYPE hash
    SCAN 0 COUNT 1000 TYPE stream
    RENAME a b
    EXISTS a
    XLEN b
    XRANGE b - +
    XGROUP CREATE b g 0
    XREADGROUP GROUP g c STREAMS b >
    RENAME b c
    XPENDING c g
    XACK c g 1-1
    XADD a 2-2 n 2
    RENAMENX a c
    XLEN a
    RENAMENX a d
    TYPE d
    RENAME d d
    RENAME none d
    SET n value
    RENAMENX d n
    RENAME d n
    TYPE n
    XLEN n
    EXPIRE n 0
    EXISTS n
    DEL none
    DEL c none
    XLEN c
    XADD c 1-1 again 1
    XINFO GROUPS c
    UNLINK c
    EXISTS c
    XGROUP CREATE new g $ MKSTREAM
    EXISTS new
    TYPE new
    EXPIRE new -1
    TYPE new
    XADD a 1-1 n 1
    XADD b 1-1 n 1
    SET c string
    DBSIZE
    KEYS *
    FLUSHDB
    DBSIZE
    XLEN a
    XADD a 1-1 n 1
    FLUSHALL
    EXISTS a b c
    RANDOMKEY
    XADD s 1-1 n 1
    SETNX s x
    SET s x NX
    SET s x NX EX 100
    MSETNX none x s x
    SET n value
    RENAMENX n s
    COPY n s
    MULTI
    SETNX s x
    RENAMENX n s
    EXEC
    TYPE s
    DEL n
    XREAD STREAMS none nothing 0 0
    XREAD COUNT 5 STREAMS none s nothing none 0 0 0 $
    XREAD BLOCK 5 STREAMS none s nothing 0 0 0
    GET s
    MGET s none
    GETRANGE s 0 1
    STRLEN s
    GETBIT s 0
    BITCOUNT s
    BITPOS s 1
    GETDEL s
    GETEX s
    GETSET s x
    SET s x GET
    APPEND s x
    SETRANGE s 0 x
    SETBIT s 0 1
    INCR s
    DECRBY s 2
    INCRBYFLOAT s 1
    MULTI
    GET s
    INCR s
    EXEC
    EVAL "return redis.pcall('INCR', KEYS[1])['err'] .. tostring(redis.call('MGET', KEYS[1])[1])" 1 s
    XLEN s
    DEL s
    GET s
    INCR s
    XADD s 1-1 n 1
    XGROUP CREATE s g 0 MKSTREAM
    GET s
    DEL s
    XADD s 1-1 n 1
    SET n value
    XLEN n
    XADD n 1-1 n 1
    XADD n NOMKSTREAM 1-1 n 1
    XLEN n
    XRANGE n - +
    XREVRANGE n + -
    XREAD STREAMS n 0
    XREAD STREAMS s n 0 0
    XREAD BLOCK 10 STREAMS n 0
    XREAD BLOCK 10 STREAMS n $
    XDEL n 1-1
    XTRIM n MAXLEN 1
    XSETID n 1-1
    XINFO STREAM n
    XINFO GROUPS n
    XINFO CONSUMERS n g
    XGROUP CREATE n g 0
    XGROUP CREATE n g 0 MKSTREAM
    XGROUP DESTROY n g
    XREADGROUP GROUP g c STREAMS n >
    XREADGROUP GROUP g c BLOCK 10 STREAMS n >
    XREADGROUP GROUP g c STREAMS n 0
    XACK n g 1-1
    XPENDING n g
    XPENDING n g - + 1
    XCLAIM n g c 0 1-1
    XAUTOCLAIM n g c 0 0
    MULTI
    XACK n g 1-1
    EXEC
    MULTI
    XADD n 1-1 n 1
    DEL n
    EXEC
    XADD n 1-1 n 1
    XLEN n
    LCS n none
'''


def sort(reply):
    if isinstance(reply, list):
        reply = [item.text if isinstance(item, RespError) else item for item in reply]
    return sorted(reply) if isinstance(reply, list) and all(isinstance(x, str) for x in reply) else reply


def replies(port, proto):
    with Replies(port, proto, 'k:') as server:
        server.step('SELECT 1')
        for line in filter(None, (line.strip() for line in SAME.splitlines())):
            reply = server.step(line)
            yield line, sort(reply[1]) if line.startswith('SCAN') else sort(reply)


def compare(proto):
    with Redis() as redis, Cluster(1) as cluster:
        wait_raised(cluster)
        wrong = [f'{line}\n    Redis:   {theirs}\n    Synaxis: {ours}'
                 for (line, theirs), (_, ours) in zip(replies(redis.port, proto), replies(cluster.nodes[0].resp, proto)) if theirs != ours]
    assert not wrong, '\n'.join(wrong)


def test_streams_are_keys_as_in_redis_resp2():
    compare(2)


def test_streams_are_keys_as_in_redis_resp3():
    compare(3)


def clients(cluster):
    return [Client(node.resp, timeout=20 * SLOW) for node in cluster.nodes]


@traits(tier='extended')
def test_every_node_sees_what_was_acknowledged():
    """Streams in all groups are created, read and deleted, with each step on a different node."""
    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        nodes = clients(cluster)
        for i in range(60):
            maker, looker, ender = (nodes[(i + k) % 3] for k in range(3))
            key = f'stream:{i % 20}'
            assert looker.cmd('EXISTS', key) == 0
            if i % 2:
                assert maker.cmd('XADD', key, '5-5', 'n', i) == '5-5'
            else:
                assert maker.cmd('XGROUP', 'CREATE', key, 'g', '0', 'MKSTREAM') == 'OK'
            assert [node.cmd('EXISTS', key) for node in nodes] == [1, 1, 1], key
            assert looker.cmd('XLEN', key) == i % 2
            assert ender.cmd('DEL', key) == 1
            assert [node.cmd('EXISTS', key) for node in nodes] == [0, 0, 0], key
            assert looker.cmd('XLEN', key) == 0 and maker.cmd('DEL', key) == 0


def outcome(client, *command):
    try:
        return client.cmd(*command)
    except RespError as error:
        return error.word


def test_creating_a_stream_invalidates_cached_misses_on_every_node():
    """Nodes cache the absence of a key, so creating a stream must invalidate that entry."""
    with Cluster(3) as cluster:
        wait_raised(cluster)
        nodes = clients(cluster)
        for i in range(12):
            key, one, other = f'k{i}', nodes[i % 3], nodes[(i + 1) % 3]
            assert [node.cmd('GET', key) for node in nodes * 2] == [None] * 6
            one.cmd('XADD', key, '1-1', 'n', 1)
            wait_for('all to know it', lambda key=key: [outcome(node, 'GET', key) for node in nodes] == ['WRONGTYPE'] * 3)
            assert outcome(other, 'INCR', key) == 'WRONGTYPE'
            assert other.cmd('DEL', key) == 1
            assert one.cmd('INCR', key) == 1
            assert [node.cmd('GET', key) for node in nodes] == ['1'] * 3
            assert outcome(one, 'XADD', key, '1-1', 'n', 1) == 'WRONGTYPE' and other.cmd('DEL', key) == 1


def test_publishing_to_a_stream_invalidates_tracked_reads():
    needs_raft('CLIENT TRACKING is refused')
    with Cluster(1) as cluster:
        wait_raised(cluster)
        writer, reader = cluster.nodes[0].client(), cluster.nodes[0].client(proto=3)
        writer.cmd('XADD', 's', '1-1', 'n', 1)
        reader.cmd('CLIENT', 'TRACKING', 'ON')
        assert reader.cmd('XLEN', 's') == 1 and reader.cmd('EXISTS', 's') == 1 and not reader.pushes
        writer.cmd('QUEUE.PUBLISH', 's', 'payload')
        assert reader.read_push(10 * SLOW) == ['invalidate', ['s']]


@traits(tier='extended')
def test_nodes_agree_whatever_a_name_becomes():
    """Three clients create and delete strings and streams under the same few names.

    In the end, every node must read the same value that a script reads from the replicated store.
    """
    keys = [f'{{t}}{i}' for i in range(4)]
    with Cluster(3) as cluster:
        wait_raised(cluster)

        def play(node, seed):
            dice = random.Random(seed)
            with node.client() as client:
                for _ in range(600):
                    key = dice.choice(keys)
                    command = dice.choice(('INCR {}', 'GET {}', 'GET {}', 'XADD {} * n 1', 'DEL {}', 'SET {} 5 NX', 'APPEND {} 1'))
                    outcome(client, *command.format(key).split())

        players = [threading.Thread(target=play, args=(node, seed)) for seed, node in enumerate(cluster.nodes)]
        for player in players:
            player.start()
        for player in players:
            player.join(120 * SLOW)
        nodes = clients(cluster)
        for key in keys:
            held = outcome(nodes[0], 'EVAL', "return redis.call('GET', KEYS[1])", 1, key)
            wait_for(f'{key} to be {held}', lambda key=key, held=held: [outcome(node, 'GET', key) for node in nodes] == [held] * 3)


def test_what_was_acknowledged_holds_when_leaders_die():
    needs_raft('one node of four may be away, which test_pbft.py has')
    with Cluster(3) as cluster:
        wait_raised(cluster)
        for turn in range(3):
            victim, *others = cluster.nodes[turn:] + cluster.nodes[:turn]
            made, ended = [[f'{what}:{turn}:{i}' for i in range(12)] for what in ('made', 'ended')]
            with others[0].client() as one, others[1].client() as other:
                for key in made + ended:
                    retry(one.cmd, 'XADD', key, '1-1', 'n', 1)
                victim.kill()
                for key in ended:
                    try:
                        retry(other.cmd, 'DEL', key)
                    except RespError as error:  # The DEL may or may not have been applied.
                        assert error.word == 'UNCERTAIN', error
                        wait_for('a leader', lambda key=key: other.cmd('DEL', key) >= 0)
                    assert retry(one.cmd, 'EXISTS', key) == 0, key
                assert retry(one.cmd, 'EXISTS', *made) == len(made)
            victim.start()
            cluster.wait_ready()
            with victim.client() as back:
                assert retry(back.cmd, 'EXISTS', *made) == len(made) and retry(back.cmd, 'EXISTS', *ended) == 0


def test_a_stream_expires_on_every_node():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        nodes = clients(cluster)
        nodes[0].cmd('XADD', 's', '9-9', 'n', 1)
        assert nodes[1].cmd('PEXPIRE', 's', int(1500 * SLOW)) == 1
        assert 0 < nodes[2].cmd('PTTL', 's') <= 1500 * SLOW
        assert nodes[2].cmd('XLEN', 's') == 1
        wait_for('the stream to go', lambda: nodes[0].cmd('EXISTS', 's') == 0)
        assert [node.cmd('XLEN', 's') for node in nodes] == [0, 0, 0]
        assert nodes[1].cmd('TTL', 's') == -2
        nodes[2].cmd('XADD', 's', '1-1', 'n', 2)  # This creates a new stream, so its IDs start over.
        assert nodes[0].cmd('TTL', 's') == -1 and nodes[1].cmd('XLEN', 's') == 1


def test_a_renamed_stream_is_nowhere_else():
    """Another node has both names cached, and is not notified of the rename."""
    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        one, two, three = clients(cluster)
        for i in range(10):
            a, b = f'{{t{i}}}a', f'{{t{i}}}b'
            for key in (a, b):
                two.cmd('XADD', key, '1-1', 'in', key)
            two.cmd('XGROUP', 'CREATE', a, 'g', '0')
            assert len(two.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', a, '>')[0][1]) == 1
            assert one.cmd('RENAME', a, b) == 'OK'
            assert two.cmd('XLEN', a) == 0 and three.cmd('EXISTS', a) == 0
            assert two.cmd('XRANGE', b, '-', '+') == [['1-1', ['in', a]]]
            assert two.cmd('XACK', b, 'g', '1-1') == 1
            two.cmd('XADD', a, '1-1', 'new', 1)
            assert [c.cmd('XLEN', a) for c in (one, three)] == [1, 1] and one.cmd('XLEN', b) == 1


def test_rename_into_another_group_says_what_to_do():
    needs_raft('it has one group')
    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        client = clients(cluster)[0]
        client.cmd('XADD', 'a', '*', 'n', 1)
        other = next(name for name in (f'b{i}' for i in range(100)) if crosses(client, 'a', name))
        expect_error('CROSSGROUP', client.cmd, 'RENAME', 'a', other)
        assert client.cmd('XLEN', 'a') == 1
        expect_error('CROSSGROUP', client.cmd, 'COPY', 'a', other)


def crosses(client, one, other):
    try:
        client.cmd('MSETNX', one, 1, other, 1)
    except RespError as error:
        return 'CROSSGROUP' in str(error)
    client.cmd('DEL', one, other)
    client.cmd('XADD', one, '*', 'n', 1)
    return False


def test_topics_are_no_keys_and_flushall_leaves_them():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        nodes = clients(cluster)
        nodes[0].cmd('QUEUE.CREATE', 'orders', 'PARTITIONS', 1)
        nodes[0].cmd('QUEUE.PUBLISH', 'orders', 'order 1')
        for i in range(30):
            nodes[i % 3].cmd('XADD', f's{i}', '*', 'n', i)
            nodes[i % 3].cmd('SET', f'k{i}', i)
        assert nodes[1].cmd('EXISTS', 'orders') == 0 and nodes[1].cmd('DEL', 'orders') == 0 and nodes[1].cmd('DBSIZE') == 60
        found, cursor = set(), 0
        while True:
            cursor, page = nodes[2].cmd('SCAN', cursor, 'COUNT', 7)
            found |= set(page)
            if int(cursor) == 0:
                break
        assert len(found) == 60, found
        assert nodes[2].cmd('FLUSHALL') == 'OK'
        assert [node.cmd('DBSIZE') for node in nodes] == [0, 0, 0]
        assert sum(node.cmd('XLEN', f's{i}') for node in nodes for i in range(30)) == 0
        assert len(nodes[0].cmd('QUEUE.CONSUME', 'orders', 'GROUP', 'g', 'CONSUMER', 'c')) == 1


def test_set_replaces_a_stream():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = clients(cluster)[0]
        client.cmd('XADD', 'x', '1-1', 'n', 1)
        client.cmd('SET', 'x', 'text')
        expect_error('WRONGTYPE', client.cmd, 'XLEN', 'x')
        assert client.cmd('KEYS', '*') == ['x'] and client.cmd('QUEUE.LIST') == []
        assert client.cmd('DEL', 'x') == 1 and client.cmd('EXISTS', 'x') == 0


def test_transactions_and_scripts_run_key_commands_on_streams():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = clients(cluster)[0]
        client.cmd('SELECT', 1)
        client.cmd('XADD', 's', '1-1', 'n', 1)
        client.cmd('MULTI')
        for command in (('EXPIRE', 's', 100), ('RENAME', 's', 't'), ('TYPE', 't'), ('TTL', 't'), ('EXISTS', 's')):
            client.cmd(*command)
        assert client.cmd('EXEC') == [1, 'OK', 'stream', 100, 0]
        assert client.cmd('EVAL', "return redis.call('DEL', KEYS[1])", 1, 't') == 1 and client.cmd('XLEN', 't') == 0


def test_a_pipeline_sees_its_own_commands_in_their_order():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        client = clients(cluster)[1]
        one = [('XADD', '{}', '1-1', 'n', 1), ('EXPIRE', '{}', 100), ('TTL', '{}'), ('EXISTS', '{}'), ('DEL', '{}'), ('EXISTS', '{}'),
               ('XADD', '{}', '1-1', 'n', 2), ('TTL', '{}'), ('DEL', '{}'), ('XLEN', '{}')]
        for keys in (['one'], [f'k{i}' for i in range(20)]):
            for key in keys:
                client.send(b''.join(encode(*(str(word).replace('{}', key) for word in command)) for command in one))
            for key in keys:
                got = [client.read(20 * SLOW) for _ in one]
                assert got[1:6] == [1, 100, 1, 1, 0] and got[7:] == [-1, 1, 0], (key, got)


def read_several(client, *options, keys=('a', 'b'), consumer='c'):
    got = client.cmd('XREADGROUP', 'GROUP', 'g', consumer, *options, 'STREAMS', *keys, *['>'] * len(keys))
    return {key: len(entries) for key, entries in got or []}


def test_xreadgroup_waits_for_all_of_its_streams():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        nodes = clients(cluster)
        for key in 'ab':
            nodes[0].cmd('XGROUP', 'CREATE', key, 'g', '0', 'MKSTREAM')
        assert read_several(nodes[0]) == {}
        for options in ((), ('NOACK',)):
            for key in 'abab':
                waiting = {}
                thread = threading.Thread(target=lambda got=waiting, o=options: got.update(read_several(nodes[1], *o, 'BLOCK', int(20000 * SLOW))))
                thread.start()
                wait_for('the reader to wait', lambda: blocked(cluster.nodes[1]) == 2)  # one request for each stream
                nodes[2].cmd('XADD', key, '*', 'n', 1)
                thread.join(20 * SLOW)
                assert waiting == {key: 1}, (key, waiting)
        assert nodes[0].cmd('XPENDING', 'a', 'g')[0] == 2
        start = time.monotonic()
        assert read_several(nodes[1], 'BLOCK', 200) == {} and time.monotonic() - start >= 0.19


def keys_with_different_leaders(cluster, client):
    """Returns two (key, leader) pairs, or None while one node leads all groups."""
    homes = {as_map(client.cmd('CACHE.STATE', key))['home']: key for key in (f's{i}' for i in range(30))}
    pairs = [(homes[node.name], node) for node in cluster.nodes if node.name in homes]
    return pairs[:2] if len(pairs) > 1 else None


@traits(tier='full', beside=False)
def test_xreadgroup_that_cannot_block_waits_for_a_slow_stream():
    """The leader of one stream is suspended for longer than a blocking read would wait for it."""
    needs_raft('it has one group')
    with Cluster(3, env={**CALM, 'REQUEST_TIMEOUT': '60000'}, sharded=True) as cluster:
        wait_raised(cluster)
        writer = clients(cluster)[0]
        (fast, node), (slow, suspended) = wait_for('two leaders', lambda: keys_with_different_leaders(cluster, writer))
        reads = {  # Each read has a consumer group of its own: its options, its IDs, and the entries that it gets from `fast`.
            'new': ((), '>>', 1), 'pending': ((), '00', 1), 'mixed': (('BLOCK', 0), '0>', 0)}
        for key in (fast, slow):
            writer.cmd('XADD', key, '1-1', 'n', 1)
            for group in reads:
                writer.cmd('XGROUP', 'CREATE', key, group, '0')
        readers = {group: node.client() for group in reads}
        readers['pending'].cmd('XREADGROUP', 'GROUP', 'pending', 'c', 'STREAMS', fast, slow, '>', '>')
        suspended.signal(signal.SIGSTOP)
        try:
            for group, (options, ids, _) in reads.items():
                readers[group].send(encode('XREADGROUP', 'GROUP', group, 'c', *options, 'STREAMS', fast, slow, *ids))
            assert node.client(timeout=60).cmd('XREAD', 'BLOCK', 400, 'STREAMS', fast, '1-1') is None
        finally:
            suspended.signal(signal.SIGCONT)
        got = {group: [(key, len(entries)) for key, entries in readers[group].cmd_reply(60)] for group in reads}
        assert got == {group: [(fast, count), (slow, 1)] for group, (_, _, count) in reads.items()}, got


def waits(node, number):
    """Returns whether the client with this ID is blocked, and so has finished its first read of the streams."""
    with node.client() as client:
        return any(line.startswith(f'id={number} ') and ' flags=b' in line for line in client.cmd('CLIENT', 'LIST').splitlines())


def test_a_reader_blocked_on_several_streams_can_be_unblocked_or_disconnect():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        one, two, _ = clients(cluster)
        for key in 'ab':
            one.cmd('XGROUP', 'CREATE', key, 'g', '0', 'MKSTREAM')
        number = two.cmd('CLIENT', 'ID')
        for how, answer in (('TIMEOUT', None), ('ERROR', 'UNBLOCKED client unblocked via CLIENT UNBLOCK')):
            two.send(encode('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 'a', 'b', '>', '>') + encode('PING'))
            wait_for('the reader to wait', lambda: waits(cluster.nodes[1], number))
            with cluster.nodes[1].client() as other:
                assert other.cmd('CLIENT', 'UNBLOCK', number, how) == 1
            got = two.read(20 * SLOW)
            assert (got.text if isinstance(got, RespError) else got) == answer and two.read(20 * SLOW) in ('PONG', b'PONG')
        two.send(encode('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 'a', 'b', '>', '>'))
        wait_for('the reader to wait', lambda: waits(cluster.nodes[1], number))
        two.close()
        with cluster.nodes[1].client() as other:  # An entry that overtakes the close is delivered to the reader, as in Redis.
            wait_for('its node to notice', lambda: not other.cmd('CLIENT', 'LIST', 'ID', number))
        one.cmd('XADD', 'b', '1-1', 'n', 1)
        wait_for('its entry to come to another one', lambda: read_several(one, 'BLOCK', 100) == {'b': 1})


def delivered(client, key, seen):
    """Returns how many entries consumers have received, or have pending because the reply was lost."""
    pending = retry(client.cmd, 'XPENDING', key, 'g', '-', '+', 10000)
    return len(set(seen) | {row[0] for row in pending})


@traits(tier='extended')
def test_xreadgroup_of_several_loses_nothing():
    """Two consumers read four streams while a node dies and restarts. Every entry must be received or be pending."""
    needs_raft('one node of four may be away, which test_pbft.py has')
    keys, count = [f's{i}' for i in range(4)], 150
    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        nodes = clients(cluster)
        for key in keys:
            nodes[0].cmd('XGROUP', 'CREATE', key, 'g', '0', 'MKSTREAM')
        seen, done = {key: [] for key in keys}, threading.Event()

        def consume(port, consumer):
            with Client(port, timeout=30 * SLOW) as client:
                while not done.is_set():
                    got = retry(client.cmd, 'XREADGROUP', 'GROUP', 'g', consumer, 'COUNT', 5, 'BLOCK', 100, 'STREAMS', *keys, *['>'] * len(keys))
                    for key, entries in got or []:
                        seen[key] += [entry[0] for entry in entries]
                        retry(client.cmd, 'XACK', key, 'g', *[entry[0] for entry in entries])

        readers = [threading.Thread(target=consume, args=(cluster.nodes[i].resp, f'c{i}')) for i in range(2)]
        for reader in readers:
            reader.start()
        for i in range(count):
            if i == count // 3:
                cluster.nodes[2].kill()
            if i == 2 * count // 3:
                cluster.nodes[2].start()
            for key in keys:
                retry(nodes[0].cmd, 'XADD', key, f'{i + 1}-1', 'n', i)
        wait_for('all to be delivered', lambda: all(delivered(nodes[0], key, seen[key]) == count for key in keys), timeout=60)
        done.set()
        for reader in readers:
            reader.join(30 * SLOW)


def test_a_user_can_delete_only_permitted_streams():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = clients(cluster)[0]
        client.cmd('XADD', 'mine:1', '1-1', 'n', 1)
        client.cmd('XADD', 'other', '1-1', 'n', 1)
        retry(client.cmd, 'ACL', 'SETUSER', 'ann', 'on', '>secret', '~mine:*', '+@all')
        with Client(cluster.nodes[0].resp) as ann:
            retry(ann.cmd, 'AUTH', 'ann', 'secret')
            expect_error('NOPERM', ann.cmd, 'DEL', 'other')
            expect_error('NOPERM', ann.cmd, 'RENAME', 'mine:1', 'other')
            assert ann.cmd('DEL', 'mine:1') == 1
        assert client.cmd('EXISTS', 'mine:1', 'other') == 1
