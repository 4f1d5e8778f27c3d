"""One connection to one node, which speaks RESP2.

A timeout cannot tell a frozen node from a command that waits, so the connection asks its caller whether to keep
waiting. redis-py cannot be used for that, because its parser cannot be suspended in the middle of a reply.
"""
import contextlib
import errno
import socket
import ssl
import struct
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

from ._endpoint import Endpoint
from ._errors import RefusedError, UnavailableError
from ._process import this_process
from ._protocol import Command, encode
from ._resp import CHUNK_BYTES, Parser, pack
from ._runtime import Runtime
from ._sockets import Dialer
from ._time import now
from ._tls_files import TlsFiles

# This is called every TICK while a socket makes no progress, with the time at which the wait began. It ends the wait by
# raising an exception.
OnStall: TypeAlias = Callable[[float], None]

CONNECT_TIMEOUT = 1.0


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


class _Tls:
    """Encrypts in memory, which works with both runtimes, and with a context from before gevent's patches."""

    def __init__(self, context: ssl.SSLContext, server_name: str) -> None:
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.session = context.wrap_bio(self.incoming, self.outgoing, server_hostname=server_name)

    def encrypt(self, data: bytes) -> bytes:
        while data:
            data = data[self.session.write(data):]
        return self.outgoing.read()

    def decrypt(self, data: bytes) -> bytes:
        self.incoming.write(data)
        records = []
        try:
            while self.incoming.pending:
                if not (record := self.session.read(CHUNK_BYTES)):
                    raise ConnectionError('the node has closed the connection')
                records.append(record)
        except ssl.SSLWantReadError:
            pass
        except OSError:
            if not records:  # Otherwise the last replies are delivered, and the next read fails.
                raise
        return b''.join(records)


class Connection:
    """A connection that is logged in once open() has returned. One caller, or one Pipeline, at a time may use it.

    In the child of a fork it counts as closed, and reading or writing raises StoppedError.
    """

    def __init__(self, endpoint: Endpoint, dialer: Dialer, runtime: Runtime) -> None:
        self._process = this_process()
        self._endpoint = endpoint
        self._dialer = dialer
        self._runtime = runtime
        self._tls: _Tls | None = None
        self._parser = Parser()
        self.replies = self._parser.replies  # The caller of receive() removes these.
        self.has_safe_multi = False  # The node has accepted SAFEMULTI, so commands need not wait for the reply to MULTI.

    async def open(self, deadline: float, on_stall: OnStall) -> None:
        endpoint = self._endpoint
        try:
            self.socket, self._target = await self._dialer.dial(min(deadline, now() + CONNECT_TIMEOUT))
        except OSError as error:
            kind = ResourceError if error.errno in (errno.EMFILE, errno.ENFILE) else LinkError
            raise kind(f'{endpoint.address}: {error}') from error
        try:
            if endpoint.tls:
                host = endpoint.address.host
                context = endpoint.tls.context(host) if isinstance(endpoint.tls, TlsFiles) else endpoint.tls
                self._tls = _Tls(context, endpoint.server_name or host)
                await self._handshake(self._tls, on_stall)
            await self._log_in(on_stall)
        except BaseException as error:
            self.demote()  # A cancellation may also mean that the address is silent.
            raise self.fail(error)

    async def call(self, command: Command, on_stall: OnStall) -> Any:
        """Returns the reply to a command, or raises its error."""
        return checked((await self.exchange(pack([command]), 1, on_stall))[0])

    async def exchange(self, pieces: Sequence[bytes], count: int, on_stall: OnStall) -> list[Any]:
        """Sends packed commands, and returns `count` replies, including errors. Any other failure closes the socket."""
        replies = self.replies
        try:
            for piece in pieces:
                if self._tls:
                    for start in range(0, len(piece), CHUNK_BYTES):
                        await self._send(self._tls.encrypt(piece[start:start + CHUNK_BYTES]), on_stall)
                elif rest := self.write(piece):
                    await self._send(rest, on_stall)
            while len(replies) < count:
                await self._wait(on_stall, writing=False)
                self.receive()
        except BaseException as error:
            raise self.fail(error)
        taken = replies[:count]
        del replies[:count]
        return taken

    async def listen(self, bell: socket.socket | None, on_stall: OnStall) -> list[Any]:
        """Waits until bytes arrive here or at `bell`, and returns the replies that are complete."""
        try:
            await self._wait(on_stall, writing=False, bell=bell)
            self.receive()
        except BaseException as error:
            raise self.fail(error)
        return await self.exchange((), len(self.replies), on_stall)

    def encrypt(self, data: bytes) -> bytes:
        """Returns the bytes to pass to write()."""
        return self._tls.encrypt(data) if self._tls else data

    def write(self, data: bytes | memoryview) -> memoryview | None:
        """Returns the bytes that the socket has not accepted without waiting, if any. It may raise OSError."""
        self._process.check()
        try:
            count = self.socket.send(data)
        except BlockingIOError:
            count = 0
        return memoryview(data)[count:] if count < len(data) else None

    def receive(self) -> None:
        """Adds what has arrived to `replies`, without waiting. It may raise OSError."""
        data = self._tls.decrypt(self._read()) if self._tls else self._read()
        try:
            self._parser.feed(data)
        except ValueError as error:
            raise ConnectionError('the reply is not RESP: is this a Synaxis RESP port?') from error

    def is_open(self) -> bool:
        """Returns False if this side has closed the connection, or if it belongs to another process."""
        return self._process is this_process() and self.socket.fileno() >= 0

    def is_usable(self) -> bool:
        """Returns False if either side has closed the connection, so that a command's outcome would be unknown."""
        if not self.is_open():
            return False
        try:
            self.socket.recv(1)
        except BlockingIOError:
            return self._parser.is_empty()
        except OSError:
            pass
        return False

    def close(self) -> None:
        """Ends the connection, even if a child of this process has a copy of the socket."""
        if self.is_open():
            with contextlib.suppress(OSError):
                self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()

    def abort(self) -> None:
        """Resets the connection. After close(), the kernel would still deliver a request when the network recovers."""
        if self.is_open():
            with contextlib.suppress(OSError):
                self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
        self.close()

    def demote(self) -> None:
        """Makes later connections try the host's other addresses first."""
        self._dialer.demote(self._target)

    def fail(self, error: BaseException) -> BaseException:
        """Aborts the connection after an exception. Returns that, or a LinkError if the socket has raised it."""
        self.abort()  # A late reply would be taken for that of the next command.
        if isinstance(error, (OSError, LinkError)):
            self.demote()
        # The other subclasses of SSLError mean that the connection was closed.
        if type(error) in (ssl.SSLError, ssl.SSLCertVerificationError):
            files = self._endpoint.tls
            note = f'; reloading failed: {files.error}' if isinstance(files, TlsFiles) and files.error else ''
            return TlsError(f'{self._endpoint.address}: TLS: {error}{note}')
        return LinkError(f'{self._endpoint.address}: {error}') if isinstance(error, OSError) else error

    def _read(self) -> bytes:
        self._process.check()
        try:
            if data := self.socket.recv(CHUNK_BYTES):
                return data
        except BlockingIOError:
            return b''
        raise ConnectionError('the node has closed the connection')

    async def _send(self, data: bytes | memoryview | None, on_stall: OnStall) -> None:
        while data and (data := self.write(data)):
            await self._wait(on_stall, writing=True)

    async def _wait(self, on_stall: OnStall, writing: bool, bell: socket.socket | None = None) -> None:
        began = now()
        while not await self._runtime.wait_for_socket(self.socket, writing, bell):
            on_stall(began)

    async def _handshake(self, tls: _Tls, on_stall: OnStall) -> None:
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                tls.session.do_handshake()
                return
            await self._send(tls.outgoing.read(), on_stall)
            await self._wait(on_stall, writing=False)
            tls.incoming.write(self._read())

    async def _log_in(self, on_stall: OnStall) -> None:
        endpoint = self._endpoint
        # HELLO is sent even without a password, so that no command is written to a node that is already frozen.
        hello = [b'HELLO', b'2']
        if endpoint.user or endpoint.password:
            hello += [b'AUTH', encode(endpoint.user or 'default'), encode(endpoint.password or '')]
        name = [b'SETNAME', encode(endpoint.client_name)] if endpoint.client_name else []
        try:
            await self.call([*hello, b'SAFEMULTI', *name], on_stall)
            self.has_safe_multi = True
        except RefusedError as error:
            if str(error).startswith('ERR max number of clients'):
                raise UnavailableError(str(error), error.code) from None
            if 'SAFEMULTI' not in str(error):
                raise
        if not self.has_safe_multi:  # A node of release 0.10.0 does not know the option.
            await self.call([*hello, *name], on_stall)
        if endpoint.database:
            await self.call([b'SELECT', encode(endpoint.database)], on_stall)
