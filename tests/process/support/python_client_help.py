"""Imports the Python library from the checkout, and provides what its tests share.

To test another release of redis-py, start run.py with an interpreter that has it.
"""
import contextlib
import importlib
import os
import socket
import sys
import threading
import unittest
from concurrent.futures import Future

from harness import CALM, ROOT, SLOW, Cluster, free_port, wait_for, wait_raised
from resp import as_map, encode
from support.pausing_relay import start

PACKAGE = os.path.join(ROOT, 'clients', 'python')
PATIENCE = 30 * SLOW
LONG = 3600  # A TTL or visibility timeout of this many seconds does not expire during a test.

sys.path.insert(0, PACKAGE)
sys.path.append('/usr/lib/python3/dist-packages')  # An interpreter without redis-py uses Debian's.
synaxis = importlib.import_module('synaxis')


def raises(kind, pattern=''):
    return unittest.TestCase().assertRaisesRegex(kind, pattern)


def addresses(*nodes):
    return ','.join(f'127.0.0.1:{node.resp}' for node in nodes)


@contextlib.contextmanager
def one_node(**env):
    """Yields a node and a client of it."""
    with Cluster(1, env={**CALM, **env}) as cluster:
        wait_raised(cluster)
        with synaxis.connect(addresses(*cluster.nodes)) as client:
            yield cluster.nodes[0], client


def in_background(function, *arguments, **options):
    """Calls the function on a thread that cannot keep a failed test alive, and returns a Future."""
    future = Future()

    def call():
        try:
            future.set_result(function(*arguments, **options))
        except BaseException as error:
            future.set_exception(error)
    start(call)
    return future


@contextlib.contextmanager
def working(queue, handler, **options):
    """Runs a worker during the block, and checks that it stops without an error."""
    stop = threading.Event()
    worker = in_background(queue.work, handler, stop=stop, **{'visibility': LONG, **options})
    try:
        yield
    finally:
        stop.set()
        worker.result(PATIENCE)


def ask(node, *command):
    """Returns a reply that is a map, without using the library."""
    with node.client(3) as client:
        return as_map(client.cmd(*command))


def wait_for_waiters(node, name, count):
    wait_for(f'{count} waiters for {name}', lambda: len(ask(node, 'LOCK.INFO', name)['waiters']) == count)


def read_commands(connection):
    with connection.makefile('rb') as stream:
        while header := stream.readline():
            yield [stream.read(int(stream.readline()[1:]) + 2)[:-2] for _ in range(int(header[1:]))]


class HeldReply:
    """A reply that a Relay withholds until the test decides what becomes of it."""

    def __init__(self):
        self.arrived, self.replacement = threading.Event(), Future()
        self.server = None  # This keeps the connection to the node open, even after the client has left.

    def wait(self):
        assert self.arrived.wait(PATIENCE), 'the request was not sent, or not answered'

    def deliver(self, instead=None):
        self.replacement.set_result(instead)

    def lose(self):
        """Closes the connection instead of delivering the reply."""
        self.deliver(b'')


class Relay:
    """Stands in for a node's RESP port until the test ends, and withholds the replies to chosen commands.

    `commands` records what has arrived.
    """

    def __init__(self, node):
        self.commands = []
        self.resp, self._node, self._wanted = free_port(), node, {}
        start(self._accept, socket.create_server(('127.0.0.1', self.resp)))

    def hold(self, command):
        """Returns the HeldReply of the next such command that no earlier call has claimed."""
        reply = HeldReply()
        self._wanted.setdefault(command.encode(), []).append(reply)
        return reply

    def _accept(self, listener):
        while True:
            start(self._serve, listener.accept()[0])

    def _serve(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(('127.0.0.1', self._node.resp)) as server:
            for command in read_commands(client):
                wanted = self._wanted.get(command[0])
                held = wanted.pop(0) if wanted else None
                self.commands.append(command)
                server.sendall(encode(*command))
                reply = server.recv(65536)  # The tests keep each reply within one segment.
                if held:
                    held.server = server.dup()
                    held.arrived.set()
                    reply = reply if held.replacement.result() is None else held.replacement.result()
                if not reply:
                    return
                client.sendall(reply)
