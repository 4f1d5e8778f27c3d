"""Unread replies (docs/sizing.md, "Memory for clients").

Large replies arrive intact, and a client that reads nothing uses little memory.
"""
import contextlib
import re
import socket

from harness import CALM, HEAVY, MEMORY_SLACK, SLOW, SMALL_QUARANTINE, Cluster, retry, wait_for
from resp import RespError, encode
from traits import traits

TRAITS = traits(tier='extended')

MIB = 1024 * 1024
BIG = {**CALM, **HEAVY, 'CACHE_LEASE': '60000'}


def rss(node):
    with open(f'/proc/{node.proc.pid}/status', encoding='ascii') as stream:
        return next(int(line.split()[1]) * 1024 for line in stream if line.startswith('VmRSS'))


def connect(node, raw):
    """Sends `raw` on a new socket with a small receive buffer, so that unread replies stay in the node's memory."""
    door = socket.socket()
    door.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    door.settimeout(60 * SLOW)
    door.connect(('127.0.0.1', node.http if raw.startswith(b'GET /') else node.resp))
    door.sendall(raw)
    return door


def read_replies(node, raw, count):
    with node.client(timeout=60) as client:
        client.send(raw)
        replies = [client.read(60 * SLOW) for _ in range(count)]
    errors = [reply for reply in replies if isinstance(reply, RespError)]
    assert not errors, f'{len(errors)} of {count} replies are errors, and the first is {errors[0]}'
    return replies


def test_answers_of_many_megabytes():
    with Cluster(3, env=BIG) as cluster:
        writer, reader = cluster.nodes[0].client(timeout=60), cluster.nodes[2]
        small = {f's{i}': bytes([i % 251]) * 10_000 for i in range(1000)}
        for name, value in small.items():
            retry(writer.cmd, 'SET', name, value)
        assert read_replies(reader, encode('MGET', *small), 1) == [list(small.values())]
        for i in range(100):
            retry(writer.cmd, 'SET', f'b{i}', bytes([i]) * 100_000)
        raw = b''.join(encode('GET', f'b{i}') for i in range(100))
        for _ in range(2):  # The first pass misses this node's cache, and the second hits it.
            assert read_replies(reader, raw, 100) == [bytes([i]) * 100_000 for i in range(100)]
        for i in range(10):
            retry(writer.cmd, 'MSET', *(word for k in range(500) for word in (f'{i}-{k}-' + 'n' * 1000, '')))
        assert len(read_replies(reader, encode('KEYS', '*'), 1)[0]) == 6100


@traits(tier='full')
def test_a_client_that_reads_nothing_holds_little():
    """For each kind of read, 20 clients request 1 GB in total and read nothing. One then reads all its replies."""
    with Cluster(3, env=BIG) as cluster:
        writer, reader = cluster.nodes[0].client(timeout=60), cluster.nodes[2]
        value = b'v' * 1_000_000
        retry(writer.cmd, 'SET', 'v', value)
        before = rss(reader)
        kinds = {'GET': encode('GET', 'v') * 50, 'behind writes': (encode('SET', 'w', '1') + encode('GET', 'v')) * 50,
                 'GETRANGE': encode('GETRANGE', 'v', 0, -1) * 50, 'MGET': encode('MGET', 'v', 'v') * 25,
                 'SET with GET': encode('SET', 'v', 'x', 'NX', 'GET') * 50,
                 'HTTP': b'GET /cache/v HTTP/1.1\r\nHost: localhost\r\n\r\n' * 50}
        for kind, raw in kinds.items():
            retry(writer.cmd, 'SET', 'v', value)  # The write invalidates other nodes' cached copies.
            doors = [connect(reader, raw) for _ in range(20)]
            wait_for('all to be owed something', lambda: reader.metric('synaxis_client_bytes') >= 20 * 500_000, 60)
            assert reader.client().cmd('PING') == 'PONG'
            held = rss(reader) - before
            assert held < 250 * MIB * MEMORY_SLACK, f'{kind}: {held // MIB} MiB for 20 clients that read nothing'
            for door in doors[1:]:
                door.close()
            got = 0
            while got < 50 * len(value):
                chunk = doors[0].recv(MIB)
                assert chunk, f'{kind}: closed after {got} bytes'
                got += len(chunk)
            doors[0].close()
            wait_for('nothing to be owed', lambda: reader.metric('synaxis_client_bytes') == 0, 60)


def test_answers_that_waited_leave_no_memory_behind():
    """Each large reply waits for an earlier write, and uses a different reply slot than the previous one."""
    with Cluster(1, env={**BIG, **SMALL_QUARANTINE}) as cluster, contextlib.ExitStack() as opened:
        node = cluster.nodes[0]
        clients = [opened.enter_context(node.client(timeout=60)) for _ in range(5)]
        retry(clients[0].cmd, 'SET', 'v', b'v' * 100_000)
        for client in clients:
            client.send(encode('SET', 'w', '1') + encode('PING') * 1000)
            assert [client.read(60 * SLOW) for _ in range(1001)][-1] == b'PONG'
        before = rss(node)
        for _ in range(200):
            for client in clients:
                client.send(encode('SET', 'w', '1') + encode('GET', 'v') * 4)
            for client in clients:
                assert [len(client.read(60 * SLOW)) for _ in range(5)] == [2] + [100_000] * 4
        more = rss(node) - before
        assert more < 30 * MIB * MEMORY_SLACK, f'{more // MIB} MiB for 5 clients that have read everything'


def test_a_pipeline_is_sent_as_a_whole_before_it_is_read():
    """Sends the whole pipeline first, as drivers do. Both directions exceed the socket buffers and OUTPUT_BYTES."""
    with Cluster(1, env=BIG) as cluster, cluster.nodes[0].client(timeout=60) as other:
        node = cluster.nodes[0]
        retry(other.cmd, 'SET', 'v', b'v' * 100)
        value = b'v' * 900_000
        for raw, answers in ((encode('GET', 'v') * 400_000, 400_000 * (b'$100\r\n' + b'v' * 100 + b'\r\n')),
                             ((encode('SET', 'w', value) + encode('GET', 'w')) * 40, 40 * (b'+OK\r\n$900000\r\n' + value + b'\r\n'))):
            with socket.create_connection(('127.0.0.1', node.resp), 60 * SLOW) as door:
                door.sendall(raw)
                door.shutdown(socket.SHUT_WR)
                assert b''.join(iter(lambda: door.recv(MIB), b'')) == answers
        wait_for('nothing to be owed', lambda: node.metric('synaxis_client_bytes') == 0)
        assert node.refused('output') == 0


def test_a_pipeline_sees_its_own_writes_in_their_order():
    """A read whose reply is delayed must not return a value that the same client wrote later."""
    with Cluster(3, env=BIG) as cluster:
        writer, reader = cluster.nodes[0].client(timeout=60), cluster.nodes[2]
        names = [f'k{i}' for i in range(40)]
        for size in (20_000, 200_000):
            for name in names:
                retry(writer.cmd, 'SET', name, b'old' + name.encode() * (size // 3))
            raw = b''.join(encode('GET', name) for name in names)
            raw += b''.join(encode('GET', name) + encode('SET', name, 'new' + name) + encode('GET', name) for name in names)
            replies = read_replies(reader, raw, 160)
            assert all(reply.startswith(b'old' + name.encode()) for name, reply in zip(names, replies))
            for i, name in enumerate(names):
                old, done, new = replies[40 + 3 * i:43 + 3 * i]
                assert (old[:3], done, new) == (b'old', b'OK', b'new' + name.encode()), (name, old[:9], done, new[:9])
            for name in names:
                retry(writer.cmd, 'SET', name, b'old' + name.encode() * (size // 3))
            all_old, *done = read_replies(reader, encode('MGET', *names) + b''.join(encode('SET', name, 'new') for name in names), 41)
            assert [value[:3] for value in all_old] == [b'old'] * 40 and done == [b'OK'] * 40


@traits(tier='default')
def test_cached_reads_reply_after_earlier_writes():
    """Cached reads could be answered at once, but their replies must follow those of earlier writes."""
    with Cluster(1, env=BIG) as cluster:
        with cluster.nodes[0].client(timeout=60) as client:
            retry(client.cmd, 'SET', 'here', 'value')
            client.cmd('GET', 'here')
        replies = read_replies(cluster.nodes[0], (encode('INCR', 'count') + encode('GET', 'here')) * 20, 40)
        assert replies == [reply for i in range(20) for reply in (i + 1, b'value')]


def test_the_client_with_the_most_memory_is_closed():
    """At CLIENT_MEMORY, the client that holds the most is closed. Unread replies and unfinished commands both count."""
    with Cluster(1, env={**CALM, 'CLIENT_MEMORY': '16mb'}) as cluster:
        node = cluster.nodes[0]
        with node.client(timeout=60) as client:
            retry(client.cmd, 'SET', 'v', b'v' * MIB)
            some = [connect(node, encode('GET', 'v') * 9) for _ in range(5)]
            most = connect(node, encode('MGET', *['v'] * 15))
            wait_for('one to be closed', lambda: node.refused('output') == 1)
            with contextlib.suppress(ConnectionResetError):
                while most.recv(MIB):
                    pass
            for door in some:
                got = 0
                while got < 9 * MIB:
                    got += len(door.recv(MIB))
            halves = [connect(node, encode('SET', 'x', b'x' * (MIB - 100 * i))[:-9]) for i in range(20)]
            wait_for('others to be closed', lambda: node.refused('output') >= 3)
            assert client.cmd('PING') == 'PONG'
            assert 'CLIENT_MEMORY' in node.log()
            for door in halves:
                door.close()


@traits(tier='default')
def test_a_no_evict_client_is_closed_last():
    """With CLIENT NO-EVICT, another client is closed first, even though it holds less memory."""
    with Cluster(1, env={**CALM, 'CLIENT_MEMORY': '16mb'}) as cluster:
        node = cluster.nodes[0]
        with node.client(timeout=60) as client:
            retry(client.cmd, 'SET', 'v', b'v' * MIB)
            kept = connect(node, encode('CLIENT', 'NO-EVICT', 'ON') + encode('MGET', *['v'] * 11))
            wait_for('it to hold much', lambda: re.search(r'omem=\d{8} .* cmd=mget', client.cmd('CLIENT', 'LIST')))
            other = connect(node, encode('MGET', *['v'] * 9))
            wait_for('one to be closed', lambda: node.refused('output') == 1)
            with contextlib.suppress(ConnectionResetError):
                while other.recv(MIB):
                    pass
            got = 0
            while got < 11 * MIB:
                got += len(kept.recv(MIB))
            kept.close()


def test_a_reply_above_256_mib_is_refused():
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client(timeout=60) as client:
        retry(client.cmd, 'SET', 'v', b'v' * MIB)
        try:
            client.cmd('MGET', *['v'] * 257)
        except RespError as error:
            assert error.word == 'LIMIT' and '256 MiB' in error.text, error.text
        else:
            raise AssertionError('an answer of 257 MiB')
        assert client.cmd('PING') == 'PONG'
