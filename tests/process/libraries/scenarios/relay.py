"""A relay that loses or delays chosen requests and replies, even if the client pipelines its commands."""
import collections
import contextlib
import socket
import threading
from concurrent.futures import Future

from libraries.scenarios.drivers import PATIENCE
from resp import encode, text
from support.pausing_relay import start

ERROR_OR_EMPTY = (b'-', b'_', b'*0', b'*-1', *(b'*%d\r\n:0\r\n$' % n for n in (2, 3, 4)))  # The last are refusals by SINCE.


def read_line(stream):
    line = stream.readline()
    if not line.endswith(b'\n'):
        raise ConnectionResetError
    return line


def read_command(stream):
    """Returns the name and the arguments of one command."""
    return [read_reply(stream).partition(b'\n')[2][:-2] for _ in range(int(read_line(stream)[1:]))]


def read_reply(stream):
    """Returns the bytes of one RESP2 or RESP3 reply."""
    line = read_line(stream)
    if line[0] in b'$=!' and int(line[1:]) >= 0:
        return line + stream.read(int(line[1:])) + read_line(stream)
    if line[0] in b'*~%':
        return line + b''.join(read_reply(stream) for _ in range(int(line[1:]) * (2 if line[0] in b'%' else 1)))
    return line


def disconnect(connection):
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class Held:
    """A request or a reply that waits in the relay until the scenario decides what becomes of it."""

    def __init__(self, command):
        self.command, self.arrived, self.passes, self.settled = command, threading.Event(), Future(), threading.Event()

    def wait(self):
        assert self.arrived.wait(PATIENCE), f'{self.command} was not sent, or did not succeed'

    def deliver(self):
        """Passes it on. For a request, this also waits until the node has answered."""
        self._decide(True)

    def lose(self):
        """Disconnects the client instead of passing the reply on."""
        self._decide(False)

    def _decide(self, passes):
        self.wait()
        self.passes.set_result(passes)
        assert self.settled.wait(PATIENCE), f'the node did not answer {self.command}'


class Relay:
    """Stands in for a node's RESP port until the test ends. For a command in a transaction, it holds the EXEC."""

    def __init__(self, node):
        listener = socket.create_server(('127.0.0.1', 0))
        self.port, self._node = listener.getsockname()[1], node
        self._requests, self._replies, self._log, self._open = {}, {}, [], threading.Event()
        self._open.set()
        self._refusals, self._stalls, self._pipelines, self._errors = {}, {}, [], []
        self.before_request = lambda name: None  # A scenario may replace this, to act before each command is passed on.
        self._disconnecting = threading.Lock()
        start(self._accept, listener)

    def hold_reply(self, command):
        """Holds the command's next reply that is neither an error nor empty. Later replies on its connection wait too.

        `command` is a name or, outside a transaction, a pair of the name and the first argument.
        """
        held = self._replies[command] = Held(command)
        return held

    def hold_request(self, command):
        """Holds the next such request and disconnects its client, while the node still sees an open connection."""
        held = self._requests[command] = Held(command)
        return held

    @contextlib.contextmanager
    def partition(self):
        """Delays all requests and replies until the block ends."""
        self._open.clear()
        yield
        self._open.set()

    @contextlib.contextmanager
    def refusing(self, command, error):
        """Answers such commands with this error until the block ends. The node does not receive them."""
        self._refusals[command] = f'-{error}\r\n'.encode()
        yield
        del self._refusals[command]

    @contextlib.contextmanager
    def stalling(self, command):
        """Delays the replies to such commands until the block ends. Later replies on their connections wait too."""
        self._stalls[command] = threading.Event()
        yield
        self._stalls.pop(command).set()

    def longest_pipeline(self, command):
        """Returns the largest number of such commands that now wait for their replies on one connection."""
        return max(sum(command in names for names, *_ in list(unanswered)) for unanswered in list(self._pipelines))

    def late_disconnects(self):
        """Returns a context manager during which the node does not learn that the client has closed a connection."""
        return self._disconnecting

    def sent(self, command):
        """Returns the arguments of each such command that the client has sent."""
        return [text(arguments) for name, arguments in list(self._log) if name == command]

    def refusals(self, command, name):
        """Returns how often the node has answered such a command about this topic or key with an error."""
        return self._errors.count((command, name))

    def _accept(self, listener):
        while True:
            start(self._forward_requests, listener.accept()[0])

    @staticmethod
    def _claim(wanted, names):
        return next(filter(None, (wanted.pop(name, None) for name in names)), None)

    def _commands(self, client):
        """Yields each command, with the names of the commands that it makes the node execute."""
        queued = None
        with contextlib.suppress(OSError), client.makefile('rb') as stream:
            while command := read_command(stream):
                name = command[0].decode().upper()
                self._log.append((name, command[1:]))
                self.before_request(name)
                if name in ('EXEC', 'DISCARD'):
                    names, queued = queued or [], None
                elif name == 'MULTI' or queued is not None:
                    names, queued = [], [*(queued or []), name]
                else:
                    names = ['DEL' if name == 'DELEX' else name, (name, b''.join(command[1:2]).decode(errors='replace'))]
                yield command, names

    def _forward_requests(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(('127.0.0.1', self._node.resp)) as server:
            for connection in client, server:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            unanswered = collections.deque()
            self._pipelines.append(unanswered)
            start(self._forward_replies, server.dup(), client.dup(), unanswered)
            for command, names in self._commands(client):
                if held := self._claim(self._requests, names):
                    disconnect(client)
                    held.arrived.set()
                    held.passes.result()
                self._open.wait()
                refusal = self._refusals.get(command[0].decode().upper())
                unanswered.append((names, held, refusal))
                server.sendall(encode(*['PING'] if refusal else command))
                if held:
                    held.settled.wait()
                    break
            self._open.wait()
            with self._disconnecting:
                disconnect(server)

    def _forward_replies(self, server, client, unanswered):
        with client, server, server.makefile('rb') as replies:
            with contextlib.suppress(OSError):
                while True:
                    reply = read_reply(replies)
                    for stall in filter(None, map(self._stalls.get, unanswered[0][0])):
                        stall.wait()
                    names, request, refusal = unanswered.popleft()
                    reply = refusal or reply
                    if request:
                        request.settled.set()
                    elif not reply.startswith(ERROR_OR_EMPTY) and (held := self._claim(self._replies, names)):
                        held.arrived.set()
                        if not held.passes.result():
                            disconnect(client)
                        held.settled.set()
                    self._open.wait()
                    with contextlib.suppress(OSError):  # A held request is answered after its client has gone.
                        client.sendall(reply)
                    self._errors += names if reply.startswith(b'-') else []
            disconnect(client)
