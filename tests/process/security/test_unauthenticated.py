"""Clients without the password and peers without the secret use few resources, and cannot lock others out."""
import contextlib
import re
import socket
import struct

from harness import SLOW, Cluster, acquire, wait_for
from resp import Client, encode
from traits import traits

KIB = 1024
PLACES = 344  # The client connection limit: 600 open files, minus those that a node reserves for itself.


def test_unauthenticated_clients_cannot_use_up_all_connections():
    with Cluster(1, env={'REQUIREPASS': 'right'}, wrapper=['prlimit', '--nofile=600:600']) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        known = stack.enter_context(node.client())
        strangers = [stack.enter_context(socket.create_connection(('127.0.0.1', node.resp), 20)) for _ in range(PLACES + 100)]
        acquire(known, 'a', 'OWNER', 'me')
        later = stack.enter_context(node.client())
        acquire(later, 'b', 'OWNER', 'me')
        assert node.refused('connections') >= 100
        strangers[0].settimeout(10 * SLOW)
        assert strangers[0].recv(100) == b'', 'the first of them had to go'
        assert 'the connection limit is reached' in node.log()


@traits(tier='extended')
def test_unread_errors_before_login_use_little_memory():
    with Cluster(1, env={'REQUIREPASS': 'right'}) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        before = node.memory_kib()
        for _ in range(40):
            door = stack.enter_context(socket.socket())
            door.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * KIB)
            door.connect(('127.0.0.1', node.resp))
            door.setblocking(False)
            with contextlib.suppress(BlockingIOError, ConnectionError):
                for _ in range(64):
                    door.send(encode('ECHO') * 4000)
        with node.client() as client:
            acquire(client, 'a', 'OWNER', 'me')
        assert node.memory_kib() - before < 64 * KIB, 'more than a megabyte for each'


def test_wrong_passwords_are_logged():
    with Cluster(1, env={'REQUIREPASS': 'right'}) as cluster:
        node = cluster.nodes[0]
        with Client(node.resp) as client:
            port = client.sock.getsockname()[1]
            client.send(encode('AUTH', 'secret-guess'))
            assert 'WRONGPASS' in str(client.read())
        wait_for('the line', lambda: re.search(rf'127\.0\.0\.1:{port}: wrong user or password', node.log()))
        assert 'secret-guess' not in node.log()


def test_silent_peers_and_oversized_handshakes_are_dropped():
    with Cluster(3, env={'PEER_SECRET': 'sixteen bytes and more'}) as cluster:
        node = cluster.nodes[0]
        before = node.refused('peer')
        with socket.create_connection(('127.0.0.1', node.peer), 20) as door:
            door.settimeout(10 * SLOW)
            door.sendall(struct.pack('<I', 65 * KIB) + bytes(100))
            with contextlib.suppress(ConnectionError):
                assert door.recv(100) == b''
        wait_for('the refusal', lambda: node.refused('peer') == before + 1)
        with contextlib.ExitStack() as stack:
            for _ in range(200):
                stack.enter_context(socket.create_connection(('127.0.0.1', node.peer), 20))
            wait_for('the oldest to go', lambda: node.refused('peer') >= before + 1 + 200 - 128)
            cluster.nodes[1].terminate()
            cluster.nodes[1].start()
            cluster.wait_ready()
