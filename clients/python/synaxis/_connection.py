"""One connection to one node, which speaks RESP2.

A timeout cannot tell a frozen node from a command that waits, so the connection asks its caller whether to keep
waiting. redis-py cannot be used for that, because its parser cannot be suspended in the middle of a reply.
"""
import contextlib
import errno
import socket
import ssl
import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeAlias, TypeVar

from ._endpoint import Endpoint
from ._errors import RefusedError, UnavailableError, error_from_reply
from ._protocol import encode
from ._runtime import Runtime
from ._sockets import Dialer
from ._time import now
from ._tls_files import TlsFiles

# This is called every TICK while a socket makes no progress, with the time at which the wait began. It ends the wait by
# raising an exception.
OnStall: TypeAlias = Callable[[float], None]
OnReply: TypeAlias = Callable[[int, Any], None]  # This gets each command's index and reply as that arrives.

CONNECT_TIMEOUT = 1.0
CHUNK_BYTES = 1 << 16
_T = TypeVar('_T')


class LinkError(UnavailableError):
    """The connection has failed, or was abandoned. It says nothing about a command that was already sent."""


class TlsError(LinkError):
    """The client or the node does not accept the other's TLS settings."""


class ResourceError(UnavailableError):
    """This process cannot open another socket, which says nothing about the node."""


def checked(reply: Any) -> Any:
    """Returns a reply, or raises it if it is an error."""
    if isinstance(reply, Exception):
        raise reply
    return reply


def _pack(commands: Sequence[Sequence[bytes]]) -> Iterator[bytes | bytearray]:
    """Yields the bytes of commands, without copying large arguments."""
    output = bytearray()
    for command in commands:
        output += b'*%d\r\n' % len(command)
        for argument in command:
            output += b'$%d\r\n' % len(argument)
            if len(argument) > CHUNK_BYTES:
                yield from (output, argument)
                output = bytearray()
            else:
                output += argument
            output += b'\r\n'
    yield output


class _Stream:
    """Sends and receives bytes, and waits until that succeeds or `on_stall` raises."""

    def __init__(self, sock: socket.socket, runtime: Runtime) -> None:
        self.socket = sock
        self.on_stall: OnStall | None = None
        self._runtime = runtime

    async def send(self, data: bytes | bytearray) -> None:
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[self.socket.send(rest):]
            except BlockingIOError:
                await self._wait(writing=True)

    async def receive(self) -> bytes:
        while True:
            await self._wait(writing=False)
            with contextlib.suppress(BlockingIOError):
                return self.socket.recv(CHUNK_BYTES)

    async def _wait(self, writing: bool) -> None:
        assert self.on_stall
        began = now()
        while not await self._runtime.wait_for_socket(self.socket, writing):
            self.on_stall(began)


class _TlsStream(_Stream):
    """Encrypts in memory, which works with both runtimes, and with a context from before gevent's patches."""

    async def handshake(self, context: ssl.SSLContext, server_name: str) -> None:
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=server_name)
        await self._complete(self._tls.do_handshake)

    async def send(self, data: bytes | bytearray) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[await self._complete(lambda: self._tls.write(rest[:CHUNK_BYTES])):]
            await super().send(self._outgoing.read())

    async def receive(self) -> bytes:
        return await self._complete(lambda: self._tls.read(CHUNK_BYTES))

    async def _complete(self, operation: Callable[[], _T]) -> _T:
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return operation()
            await super().send(self._outgoing.read())
            if not self._incoming.write(await super().receive()):
                raise ConnectionError('the node has closed the connection')


class Connection:
    """A connection that is logged in once open() has returned. One caller at a time may use it."""

    def __init__(self, endpoint: Endpoint, dialer: Dialer) -> None:
        self._endpoint = endpoint
        self._dialer = dialer
        self._input = bytearray()

    async def open(self, runtime: Runtime, deadline: float, on_stall: OnStall) -> None:
        endpoint = self._endpoint
        try:
            sock, self._target = await self._dialer.dial(min(deadline, now() + CONNECT_TIMEOUT))
        except OSError as error:
            kind = ResourceError if error.errno in (errno.EMFILE, errno.ENFILE) else LinkError
            raise kind(f'{endpoint.address}: {error}') from error
        self._stream = _Stream(sock, runtime)
        with self._in_use(on_stall):
            if endpoint.tls:
                self._stream = stream = _TlsStream(sock, runtime)
                stream.on_stall = on_stall
                host = endpoint.address.host
                context = endpoint.tls.context(host) if isinstance(endpoint.tls, TlsFiles) else endpoint.tls
                await stream.handshake(context, endpoint.server_name or host)
            await self._log_in(on_stall)

    async def call(self, command: Sequence[bytes], on_stall: OnStall) -> Any:
        """Returns the reply to a command, or raises its error."""
        return checked((await self.pipeline([command], on_stall))[0])

    async def pipeline(self, commands: Sequence[Sequence[bytes]], on_stall: OnStall,
                       on_reply: OnReply | None = None) -> list[Any]:
        """Returns the replies to commands, including error replies. Any other failure closes the connection."""
        with self._in_use(on_stall):
            for data in _pack(commands):
                await self._stream.send(data)
            try:
                replies = []
                for index in range(len(commands)):
                    replies.append(await self._read_reply())
                    if on_reply:
                        on_reply(index, replies[-1])
                return replies
            except ValueError as error:
                raise ConnectionError('the reply is not RESP: is this a Synaxis RESP port?') from error

    @property
    def is_closed(self) -> bool:
        return self._stream.socket.fileno() < 0

    def is_usable(self) -> bool:
        """Returns False if either side has closed the connection, so that a command's outcome would be unknown."""
        try:
            self._stream.socket.recv(1)
        except BlockingIOError:
            return not self._input
        except OSError:
            pass
        return False

    def close(self) -> None:
        self._stream.socket.close()

    @contextlib.contextmanager
    def _in_use(self, on_stall: OnStall) -> Iterator[None]:
        """Turns the failures of the socket into LinkError, and closes it after any exception."""
        self._stream.on_stall = on_stall
        try:
            yield
        except BaseException as error:
            # After an ordinary close, the kernel would still deliver the request when the network recovers.
            with contextlib.suppress(OSError):
                self._stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
            self.close()  # A late reply would be taken for that of the next command.
            if isinstance(error, (OSError, LinkError)):
                self._dialer.demote(self._target)
            # The other subclasses of SSLError mean that the connection was closed.
            if type(error) in (ssl.SSLError, ssl.SSLCertVerificationError):
                files = self._endpoint.tls
                note = f'; reloading failed: {files.error}' if isinstance(files, TlsFiles) and files.error else ''
                raise TlsError(f'{self._endpoint.address}: TLS: {error}{note}') from error
            if isinstance(error, OSError):
                raise LinkError(f'{self._endpoint.address}: {error}') from error
            raise
        finally:
            self._stream.on_stall = None

    async def _read_reply(self) -> Any:
        searched = 0
        while (end := self._input.find(b'\r\n', searched)) < 0:
            searched = max(len(self._input) - 1, 0)
            await self._receive()
        line = self._take(end)
        kind, rest = line[:1], line[1:]
        if kind == b'+':
            return rest
        if kind == b'-':
            return error_from_reply(rest.decode('utf-8', 'replace'))
        if kind == b':':
            return int(rest)
        if kind not in (b'$', b'*'):
            raise ValueError('unknown type of reply')
        if (length := int(rest)) < 0:
            return None
        if kind == b'*':
            return [await self._read_reply() for _ in range(length)]
        while len(self._input) < length + 2:
            await self._receive()
        return self._take(length)

    def _take(self, length: int) -> bytes:
        """Removes that many bytes, and the line break after them, from the input."""
        with memoryview(self._input) as view:
            data = bytes(view[:length])
        del self._input[:length + 2]
        return data

    async def _receive(self) -> None:
        if not (data := await self._stream.receive()):
            raise ConnectionError('the node has closed the connection')
        self._input += data

    async def _log_in(self, on_stall: OnStall) -> None:
        endpoint = self._endpoint
        # HELLO is sent even without a password, so that no command is written to a node that is already frozen.
        hello = [b'HELLO', b'2']
        if endpoint.user or endpoint.password:
            hello += [b'AUTH', encode(endpoint.user or 'default'), encode(endpoint.password or '')]
        if endpoint.client_name:
            hello += [b'SETNAME', encode(endpoint.client_name)]
        try:
            await self.call(hello, on_stall)
        except RefusedError as error:
            if str(error).startswith('ERR max number of clients'):
                raise UnavailableError(str(error), error.code) from None
            raise
        if endpoint.database:
            await self.call([b'SELECT', encode(endpoint.database)], on_stall)
