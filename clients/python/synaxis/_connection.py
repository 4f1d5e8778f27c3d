"""One connection to one node. No other module uses redis-py.

redis-py encodes commands and parses replies. Its own sockets can only block or time out, and a timeout cannot tell a
frozen node from a command that waits. It therefore gets a socket that asks the caller whether to keep waiting.
"""
import contextlib
import socket
import ssl
import struct
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent import futures
from typing import Any, TypeAlias, TypeVar

import redis
from redis.connection import DefaultParser

from ._endpoint import Address, Endpoint, parse_ip
from ._errors import RefusedError, UnavailableError, error_from_reply
from ._protocol import encode
from ._time import TICK, now

# This is called every TICK while a socket makes no progress, with the time at which the wait began. It ends the wait by
# raising an exception.
OnStall: TypeAlias = Callable[[float], None]

CONNECT_TIMEOUT = 1.0
_KEEPALIVE = {'TCP_KEEPIDLE': 5, 'TCP_KEEPINTVL': 2, 'TCP_KEEPCNT': 3}
_T = TypeVar('_T')


class LinkError(UnavailableError):
    """The connection has failed, or was abandoned. It says nothing about a command that was already sent."""


class TlsError(LinkError):
    """The client or the node does not accept the other's TLS settings."""


def checked(reply: Any) -> Any:
    """Returns a reply, or raises it if it is an error."""
    if isinstance(reply, Exception):
        raise reply
    return reply


@contextlib.contextmanager
def _link_errors(address: Address) -> Iterator[None]:
    """Turns the failures of a socket into LinkError."""
    try:
        yield
    except (OSError, redis.ConnectionError) as error:
        # The other subclasses of SSLError mean that the connection was closed.
        if type(error) in (ssl.SSLError, ssl.SSLCertVerificationError):
            raise TlsError(f'{address}: TLS: {error}') from error
        raise LinkError(f'{address}: {error}') from error


def _resolve(address: Address, deadline: float) -> Sequence[Any]:
    """Returns the result of getaddrinfo(). That function has no timeout, so a name is looked up on another thread."""
    result: futures.Future[Sequence[Any]] = futures.Future()

    def look_up() -> None:
        try:
            result.set_result(socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM))
        except OSError as error:
            result.set_exception(error)

    if parse_ip(address.host):
        look_up()
    else:
        threading.Thread(target=look_up, name='synaxis-lookup', daemon=True).start()
    try:
        return result.result(deadline - now())
    except futures.TimeoutError:
        raise TimeoutError('the name server does not answer') from None


def _dial(address: Address, deadline: float) -> socket.socket:
    """Connects to the first IP address of the host that accepts. Each gets an equal share of the time."""
    failure = OSError('the host has no address')
    candidates = _resolve(address, deadline)
    for family, kind, protocol, _, target in candidates:
        try:
            with contextlib.ExitStack() as on_failure:
                sock = on_failure.enter_context(socket.socket(family, kind, protocol))
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                for option, value in _KEEPALIVE.items():
                    if hasattr(socket, option):
                        sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
                sock.settimeout(max((deadline - now()) / len(candidates), TICK))
                sock.connect(target)
                on_failure.pop_all()
                return sock
        except OSError as error:
            failure = error
    raise failure


class _WatchedSocket:
    """A socket whose blocking methods wait until they succeed or `on_stall` raises."""

    def __init__(self, endpoint: Endpoint, deadline: float) -> None:
        self.on_stall: OnStall | None = None
        self._address = endpoint.address
        self._socket = _dial(self._address, deadline)
        self._socket.settimeout(TICK)
        if endpoint.tls:
            self._socket = endpoint.tls.wrap_socket(self._socket, server_hostname=self._address.host,
                                                    do_handshake_on_connect=False)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)

    def handshake(self) -> None:
        if isinstance(self._socket, ssl.SSLSocket):
            self._wait_for(self._socket.do_handshake)

    def recv(self, size: int) -> bytes:
        return self._wait_for(lambda: self._socket.recv(size))

    def recv_into(self, buffer: bytearray) -> int:
        return self._wait_for(lambda: self._socket.recv_into(buffer))

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._wait_for(lambda: self._socket.send(rest)):]

    def is_idle(self) -> bool:
        """Returns True if the socket is open and has no input. Otherwise it must not be used again."""
        try:
            self._socket.settimeout(0)
            self._socket.recv(1)
        except (BlockingIOError, ssl.SSLWantReadError):
            self._socket.settimeout(TICK)
            return True
        except OSError:
            pass
        return False

    def _wait_for(self, operation: Callable[[], _T]) -> _T:
        assert self.on_stall
        began = now()
        while True:
            with _link_errors(self._address):
                try:
                    return operation()
                except TimeoutError as error:
                    if error.errno:  # The kernel has given up on the connection.
                        raise
            try:
                self.on_stall(began)
            except LinkError:
                # After an ordinary close, the kernel would still deliver the request when the network recovers.
                with contextlib.suppress(OSError):
                    self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
                raise


# The names and annotations of these classes differ between the releases of redis-py.
_BaseParser: Any = DefaultParser
_BaseConnection: Any = redis.Connection


class _Parser(_BaseParser):
    """Returns the library's exceptions for error replies, because those of redis-py drop some of the codes."""
    parse_error = staticmethod(error_from_reply)


class _RedisConnection(_BaseConnection):
    """Speaks RESP2 on a given socket, and sends nothing of its own."""

    def __init__(self, sock: _WatchedSocket) -> None:
        self._given_socket = sock
        options = {'protocol': 2} if redis.VERSION >= (5,) else {}  # Releases before 5.0 have only RESP2.
        super().__init__(parser_class=_Parser, redis_connect_func=_RedisConnection._attach_parser, **options)
        self.connect()

    def _connect(self) -> _WatchedSocket:
        return self._given_socket

    def _attach_parser(self) -> None:
        self._parser.on_connect(self)


class Connection:
    """A connection that is logged in. One thread at a time may use it."""

    def __init__(self, endpoint: Endpoint, deadline: float, on_stall: OnStall) -> None:
        self._address = endpoint.address
        with _link_errors(self._address):
            self._socket = _WatchedSocket(endpoint, min(deadline, now() + CONNECT_TIMEOUT))
        self._redis = _RedisConnection(self._socket)
        try:
            self._socket.on_stall = on_stall
            self._socket.handshake()
            self._log_in(endpoint, on_stall)
        except BaseException:
            self.close()
            raise

    def call(self, command: Sequence[bytes], on_stall: OnStall) -> Any:
        """Returns the reply to a command, or raises its error."""
        return checked(self.pipeline([command], on_stall)[0])

    def pipeline(self, commands: Sequence[Sequence[bytes]], on_stall: OnStall) -> list[Any]:
        """Returns the replies to commands, including error replies. Any other failure closes the connection."""
        self._socket.on_stall = on_stall
        try:
            with _link_errors(self._address):
                self._redis.send_packed_command(self._redis.pack_commands(commands))
                return [self._redis.read_response() for _ in commands]
        except BaseException as error:
            self.close()  # A late reply would be taken for that of the next command.
            if isinstance(error, (redis.InvalidResponse, ValueError)):
                raise LinkError(f'{self._address}: the reply is not RESP: is this a Synaxis RESP port?') from error
            raise
        finally:
            self._socket.on_stall = None

    def is_usable(self) -> bool:
        """Returns False if either side has closed the connection, so that a command's outcome would be unknown."""
        return self._socket.is_idle()

    def close(self) -> None:
        """Closes the connection. In the child of a fork, it stays open for the parent."""
        self._redis.disconnect()

    def _log_in(self, endpoint: Endpoint, on_stall: OnStall) -> None:
        # HELLO is sent even without a password, so that no command is written to a node that is already frozen.
        hello = [b'HELLO', b'2']
        if endpoint.user or endpoint.password:
            hello += [b'AUTH', encode(endpoint.user or 'default'), encode(endpoint.password or '')]
        try:
            self.call(hello, on_stall)
        except RefusedError as error:
            if str(error).startswith('ERR max number of clients'):
                raise UnavailableError(str(error), error.code) from None
            raise
        if endpoint.database:
            self.call([b'SELECT', encode(endpoint.database)], on_stall)
