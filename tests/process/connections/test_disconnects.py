"""Clients that half-close still get their replies, and clients that have disconnected block no one else."""
import contextlib
import os
import signal
import socket
import subprocess
import sys

from harness import CALM, NO_ELECTIONS, SLOW, Cluster, acquire, blocked, needs_raft, retry, wait_for, wait_raised
from queue_help import spread
from resp import Client, as_map, encode
from test_cache_coherence import settled
from test_partition import namespaces
from traits import traits

TRAITS = traits(pbft=True)


def ask(port, raw, host='127.0.0.1'):
    """Sends `raw`, half-closes the connection, and returns everything that the server sends back."""
    with socket.create_connection((host, port), 60 * SLOW) as door:
        door.sendall(raw)
        door.shutdown(socket.SHUT_WR)
        return b''.join(iter(lambda: door.recv(1 << 20), b''))


def http(method, path, body=''):
    return f'{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}'.encode()


def test_a_half_closed_client_gets_its_replies():
    with Cluster(3, env=CALM) as cluster:
        first, other = cluster.nodes[0], cluster.nodes[1]
        retry(other.client().cmd, 'SET', 'big', b'b' * 1_000_000)
        assert ask(first.resp, b'SET a 1\r\nGET a\r\nINCR n\r\nINCR n\r\n') == b'+OK\r\n$1\r\n1\r\n:1\r\n:2\r\n'
        assert ask(first.resp, b'') == b'' and ask(first.resp, b'PING\r\nGET') == b'+PONG\r\n'
        assert ask(other.resp, encode('GET', 'big') * 12) == (b'$1000000\r\n' + b'b' * 1_000_000 + b'\r\n') * 12
        assert ask(first.resp, b'PING\r\n' * 5000) == b'+PONG\r\n' * 5000
        assert ask(first.resp, encode('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'OWNER', 'a')).startswith(b'*')
        assert ask(first.http, http('POST', '/cache', '{"key":"z","value":"1"}')).startswith(b'HTTP/1.1 200 ')
        answer = ask(other.http, http('GET', '/cache/z') * 2 + http('GET', '/livez'))
        assert answer.count(b'HTTP/1.1 200 ') == 3, answer
        wait_for('their connections to end', lambda: len(first.client().cmd('CLIENT', 'LIST').splitlines()) == 1)


def test_a_half_close_ends_blocking_pops():
    """When a BullMQ worker closes, ioredis half-closes its connection and waits for the server to close it."""
    with Cluster(3, env=CALM) as cluster:
        wait_raised(cluster)
        for node in cluster.nodes:
            with node.client() as worker:
                worker.send(encode('BZPOPMIN', 'marker', 0) + encode('BRPOP', 'jobs', 0))
                wait_for('the pop to wait', lambda: blocked(node))
                worker.sock.shutdown(socket.SHUT_WR)
                assert (worker.cmd_reply(), worker.cmd_reply()) == (None, None) and worker.closed_by_server(20 * SLOW)


@traits(tier='extended')
def test_a_half_close_ends_waits_for_entries_messages_and_fills():
    waits = ['XREAD BLOCK 0 STREAMS s $', 'XREAD BLOCK 0 STREAMS s none $ $', 'XREADGROUP GROUP g c BLOCK 0 STREAMS s >',
             'XREADGROUP GROUP g c BLOCK 0 NOACK STREAMS s s2 > >', 'QUEUE.CONSUME t GROUP g CONSUMER c BLOCK 0',
             'QUEUE.CONSUME t GROUP shared CONSUMER c BLOCK 0 SHARED', 'BLMOVE a b LEFT LEFT 0', 'CACHE.LEASE k WAIT 60000']
    with Cluster(3, env=NO_ELECTIONS) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        settled(cluster)  # A new leader would not know the lease.
        for stream in ('s', 's2'):
            retry(client.cmd, 'XGROUP', 'CREATE', stream, 'g', '$', 'MKSTREAM')
        retry(client.cmd, 'QUEUE.CREATE', 't')
        retry(client.cmd, 'CACHE.LEASE', 'k', 'FILL', 60000)
        for node in cluster.nodes[:2]:
            for command in waits:
                with node.client() as reader:
                    reader.send(f'{command}\r\nDBSIZE\r\n'.encode())
                    wait_for(command, lambda: blocked(node))
                    reader.sock.shutdown(socket.SHUT_WR)
                    reader.read()
                    assert reader.read() == 2, f'the command after {command} was not answered'
                    assert reader.closed_by_server(20 * SLOW), command
            assert ask(node.resp, '\r\n'.join([*waits, 'PING', '']).encode()).endswith(b'+PONG\r\n')
        # The node stops reading this client before it reaches the end of the input.
        assert ask(node.resp, f'{waits[0]}\r\nDBSIZE\r\n'.encode() + b'PING\r\n' * 12000).endswith(b'+PONG\r\n' * 12000)
        retry(client.cmd, 'XADD', 's', '*', 'field', 'present')
        assert retry(client.cmd, 'XPENDING', 's', 'g')[0] == 0

        def gets_existing_data(node, command):
            retry(client.cmd, 'XADD', 's', '*', 'field', 'present')
            retry(client.cmd, 'QUEUE.PUBLISH', 't', 'present')
            return b'present' in ask(node.resp, f'{command}\r\n'.encode())

        for node in cluster.nodes:
            for command in ('XREAD BLOCK 0 STREAMS s 0', waits[2], waits[5]):
                wait_for(command, lambda: gets_existing_data(node, command))


def test_a_half_closed_client_gets_the_reply_to_a_blocked_command():
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client() as client:
        node = cluster.nodes[0]
        held = acquire(client, 'l', 'OWNER', 'a')
        with socket.create_connection(('127.0.0.1', node.resp), 60 * SLOW) as door:
            door.sendall(encode('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'OWNER', 'b', 'WAIT', 60000))
            wait_for('it to wait', lambda: blocked(node) == 1)
            door.shutdown(socket.SHUT_WR)
            client.cmd('PING')
            client.cmd('LOCK.RELEASE', 'l', held['lock_id'])
            answer = b''.join(iter(lambda: door.recv(4096), b''))
            assert answer.startswith(b'*') and b'lock_id' in answer, answer


def test_a_killed_client_leaves_the_lock_queue():
    """A killed client looks like a half-close. Its lock request must be cancelled in favour of the next waiter."""
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client() as client, cluster.nodes[0].client(timeout=60) as heir:
        node = cluster.nodes[0]
        held = acquire(client, 'l', 'OWNER', 'a')
        wait = encode('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'OWNER', 'dead', 'WAIT', 60000, 'TTL', 600000)
        program = f'import socket, time; s = socket.create_connection(("127.0.0.1", {node.resp})); s.sendall({wait!r}); time.sleep(600)'
        waiters = [subprocess.Popen([sys.executable, '-c', program]) for _ in range(3)]
        wait_for('them to wait', lambda: blocked(node) == 3)
        for waiter in waiters:
            waiter.kill()
            waiter.wait()
        wait_for('them to be forgotten', lambda: blocked(node) == 0, 10)
        heir.send(encode('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'OWNER', 'heir', 'WAIT', 60000))
        wait_for('the heir to wait', lambda: blocked(node) == 1)
        client.cmd('LOCK.RELEASE', 'l', held['lock_id'])
        assert b'lock_id' in heir.read(30 * SLOW)


def test_a_disconnect_is_noticed_while_reading_is_paused():
    """The node has stopped reading from the client, whose DBSIZE is queued after a CONSUME that blocks forever."""
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client(timeout=60) as client:
        node = cluster.nodes[0]
        retry(client.cmd, 'QUEUE.CREATE', 't', 'PARTITIONS', 1)
        raw = encode('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'CONNECTION')
        raw += encode('QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 0) + encode('DBSIZE')
        program = (f'import socket, time; s = socket.create_connection(("127.0.0.1", {node.resp})); s.sendall({raw!r})\n'
                   'print(s.recv(999), flush=True); time.sleep(600)')
        with subprocess.Popen([sys.executable, '-c', program], stdout=subprocess.PIPE) as holder:
            assert b'lock_id' in holder.stdout.readline()
            wait_for('it to wait', lambda: blocked(node) == 1)
            holder.kill()
        assert as_map(client.cmd('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'OWNER', 'living', 'WAIT', int(20000 * SLOW)))['lock_id']


def test_a_disconnect_is_noticed_with_commands_queued_after_a_blocked_one():
    """Each client disconnects during a blocking command that has non-blocking commands pipelined after it."""
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client() as client:
        node = cluster.nodes[0]
        retry(client.cmd, 'QUEUE.CREATE', 't', 'PARTITIONS', 1)
        acquire(client, 'l', 'OWNER', 'a')
        consume = encode('QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'dead', 'BLOCK', 0)
        lock = http('POST', '/lock/acquire', '{"resource_id":"l","lock_type":"exclusive","client_id":"dead","wait_ms":600000}')
        ways = [(node.resp, consume + encode('PING')), (node.resp, consume + encode('QUIT')), (node.http, lock + http('GET', '/livez'))]
        doors = [socket.create_connection(('127.0.0.1', port)) for port, _ in ways]
        for door, (_, raw) in zip(doors, ways):
            door.sendall(raw)
        wait_for('them to wait', lambda: blocked(node) == len(ways))
        for door in doors:
            door.close()
        wait_for('them to be forgotten', lambda: len(client.cmd('CLIENT', 'LIST').splitlines()) == 1)


def test_an_upload_that_breaks_off_leaves_nothing():
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client() as client:
        node = cluster.nodes[0]
        wait_raised(cluster)
        head = b'PUT /value/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5000000\r\n\r\n'
        for size in (0, 1_500_000, 4_999_999):
            answer = ask(node.http, head + b'v' * size)
            assert answer.startswith(b'HTTP/1.1 400 ') and b'nothing was done' in answer, answer
            with socket.create_connection(('127.0.0.1', node.http)) as door:
                door.sendall(head + b'v' * size)
        wait_for('their connections to end', lambda: len(client.cmd('CLIENT', 'LIST').splitlines()) == 1)
        assert client.cmd('EXISTS', 'k') == 0
        assert ask(node.http, head + b'v' * 5_000_000).startswith(b'HTTP/1.1 200 ') and client.cmd('STRLEN', 'k') == 5_000_000


@traits(tier='full')
def test_a_machine_that_vanishes_is_noticed():
    """The client's network link goes down.

    Its CONNECTION lock and its messages must pass to other clients, whether its connection was idle or had a reply
    pending.
    """
    needs_raft('one machine is no cluster')
    quick = {'TCP_KEEPALIVE': '3000', 'TCP_USER_TIMEOUT': '3000', 'ACK_TIMEOUT': '2000', 'REQUIREPASS': 'p', 'PEER_SECRET': 'a-secret-of-32-bytes-for-the-test'}
    with namespaces(2) as (spaces, addresses, cable):
        cluster = Cluster(1, start=False, env={**CALM, **quick})
        node = cluster.nodes[0]
        node.wrapper, node.host = ['ip', 'netns', 'exec', spaces[0]], addresses[0]
        node.env.update(NODE_HOST=addresses[0], CLUSTER_NODES=f'{node.name}@{addresses[0]}:{node.peer}')
        with cluster, contextlib.ExitStack() as opened:
            cluster.start()
            client = opened.enter_context(node.client(timeout=60))
            retry(client.cmd, 'QUEUE.CREATE', 't', 'PARTITIONS', 4, *spread(client.cmd))
            say = [b'AUTH p\r\n' + encode('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'CONNECTION'),
                   b'AUTH p\r\n' + encode('QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'dead', 'BLOCK', 0)]
            program = ('import socket, time\n'
                       f'doors = [socket.create_connection(("{addresses[0]}", {node.resp})) for _ in range(2)]\n'
                       f'for door, raw in zip(doors, {say!r}): door.sendall(raw)\n'
                       'replies = doors[0].makefile("rb"); replies.readline(); print(replies.read1(), flush=True); time.sleep(600)')
            machine = subprocess.Popen(['ip', 'netns', 'exec', spaces[1], sys.executable, '-c', program], stdout=subprocess.PIPE)
            opened.callback(machine.wait)
            opened.callback(os.kill, machine.pid, signal.SIGKILL)
            assert b'lock_id' in machine.stdout.readline()
            wait_for('its consumer to wait', lambda: blocked(node) >= 1)
            wait_for('only it and us', lambda: len(client.cmd('CLIENT', 'LIST').splitlines()) == 3)
            cable(2, 'down')
            assert as_map(client.cmd('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'OWNER', 'living', 'WAIT', int(60000 * SLOW)))['lock_id']
            sent = {retry(client.cmd, 'QUEUE.PUBLISH', 't', f'm{i}', 'KEY', f'k{i}') for i in range(20)}
            got = set()

            def all_came():
                reply = client.cmd('QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'living', 'COUNT', 100, 'BLOCK', 500) or []
                got.update(as_map(row)['id'] for row in reply)
                return got == sent
            wait_for('all messages', all_came, 60)
            wait_for('its connections to be closed', lambda: len(client.cmd('CLIENT', 'LIST').splitlines()) == 1, 30)


def test_client_kill_closes_a_blocked_client():
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client(timeout=60) as client, cluster.nodes[0].client(timeout=60) as waiter:
        acquire(client, 'l', 'OWNER', 'a')
        number = waiter.cmd('CLIENT', 'ID')
        waiter.send(encode('LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'OWNER', 'b', 'WAIT', 600000))
        wait_for('it to wait', lambda: blocked(cluster.nodes[0]) == 1)
        assert client.cmd('CLIENT', 'KILL', 'ID', number) == 1
        assert waiter.closed_by_server(20 * SLOW)
        wait_for('its place to be free', lambda: blocked(cluster.nodes[0]) == 0)


def test_settings_of_connections_can_be_read():
    with Cluster(1, env={**CALM, 'TCP_KEEPALIVE': '300s'}) as cluster, Client(cluster.nodes[0].resp) as client:
        assert client.cmd('CONFIG', 'GET', 'tcp-keepalive') in (['tcp-keepalive', '300'], {'tcp-keepalive': '300'})
