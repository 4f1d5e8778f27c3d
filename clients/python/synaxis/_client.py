"""The library's entry point."""
import math
import os
import ssl
import threading
from collections.abc import Callable, Iterable
from typing import Any

from ._cache import Cache
from ._channel import Channel, Kind, request
from ._cluster import Cluster
from ._endpoint import Address, Endpoint, FilePath, tls_context
from ._lock import Acquisition, Lock
from ._protocol import Value, decode, encode
from ._queue import Queue
from ._time import DAY, Duration, seconds

DATABASES = 16
# A retry must arrive within the two minutes for which the server remembers its ID.
TIMEOUT_MAX = 100
# These commands would affect the later users of a pooled connection.
_STATEFUL_COMMANDS = frozenset({
    'AUTH', 'HELLO', 'SELECT', 'RESET', 'QUIT', 'MULTI', 'WATCH', 'MONITOR', 'SUBSCRIBE', 'PSUBSCRIBE', 'SSUBSCRIBE',
    'UNSUBSCRIBE', 'PUNSUBSCRIBE', 'SUNSUBSCRIBE', 'LOCK.WATCH', 'LOCK.UNWATCH', 'CLIENT REPLY', 'CLIENT TRACKING'})


class Client:
    """A pool of connections to one cluster, which connect() returns.

    Any number of threads may use it at once, and the child of a fork opens connections of its own. Leaving its `with`
    block closes it.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.cache = Cache(cluster)

    def lock(self, name: str, *, shared: bool = False, ttl: Duration = 30, wait: Duration | None = None,
             owner: str | None = None, on_lost: Callable[[Lock], object] | None = None,
             stop: threading.Event | None = None) -> Lock:
        """Acquires the lock `name`. Waiters are served in the order of arrival, but a failover may cost one its place.

        After UnknownOutcomeError or an interruption, a grant that the caller has not seen expires with its TTL.

        Args:
            shared: Shared holders exclude only exclusive ones.
            ttl: How long the lock outlasts this process, from 0.1 s to 24 hours.
            wait: How long to wait before raising LockedError. The default is no limit, and 0 is a single attempt.
            owner: Deadlocks between owners are refused with the code DEADLOCK. Locks are not reentrant: an owner that
                holds the lock or waits for it gets LockedError. By default each call is an owner of its own.
            on_lost: This is called once, on a thread of its own, if the lock may be lost before it is released.
            stop: The wait ends with StoppedError when this is set.
        """
        ttl = seconds('ttl', ttl, 0.1, DAY)
        wait = math.inf if wait is None else seconds('wait', wait, 0, DAY)
        if on_lost is not None and not callable(on_lost):
            raise TypeError(f'on_lost must be a function, not {type(on_lost).__name__}')
        channel = Channel(self._cluster)
        try:
            grant = Acquisition(channel, name, shared, owner, ttl, wait, stop).run()
        except BaseException:
            channel.close()
            raise
        return Lock(grant, on_lost)

    def queue(self, topic: str) -> Queue:
        """Returns the queue of that name, without contacting the cluster."""
        return Queue(self._cluster, topic)

    def command(self, name: str, *arguments: Value, idempotent: bool = False, wait: Duration = 0) -> Any:
        """Sends any command, and returns its RESP2 reply: bytes, an int, None, or a list of these.

        Connections are shared, so a command that changes one's state, such as SELECT or MULTI, raises ValueError.

        Args:
            idempotent: True if executing the command twice is harmless, even after later commands. It is then resent
                after a lost reply, which otherwise raises UnknownOutcomeError.
            wait: How long the command itself may block, which is added to the client's timeout.
        """
        if not name.strip():
            raise ValueError('the name of the command is empty')
        command = [*name.split(), *arguments]
        words = [decode(encode(word)).upper() for word in command[:2]]
        if words[0] in _STATEFUL_COMMANDS or ' '.join(words) in _STATEFUL_COMMANDS:
            raise ValueError(f'{words[0]} would change a shared connection: use redis-py for it')
        kind = Kind.IDEMPOTENT if idempotent else Kind.ONCE
        return request(self._cluster, kind, command, self._cluster.timeout + seconds('wait', wait))

    def close(self) -> None:
        """Closes the connections, and asks workers to stop. Locks that are still held remain valid until released."""
        self._cluster.close()

    def __enter__(self) -> 'Client':
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<synaxis.Client {','.join(str(node.endpoint.address) for node in self._cluster.nodes)}>"


def connect(nodes: str | Iterable[str] | None = None, *, user: str | None = None, password: str | None = None,
            tls: bool | ssl.SSLContext = False, tls_ca: FilePath | None = None, tls_cert: FilePath | None = None,
            tls_key: FilePath | None = None, database: int | None = None, timeout: Duration = 30) -> Client:
    """Connects to the first node that answers, and logs in.

    Args:
        nodes: 'host[:port],host[:port],...' or a list of addresses, where the port is 7379 by default. The default is
            $SYNAXIS_NODES. List every node, because only those listed are used.
        user: The default is $SYNAXIS_USER, or else the user `default`.
        password: The default is $SYNAXIS_PASSWORD.
        tls: True, or a context of your own. A CA, a certificate or an address with rediss:// also turns TLS on.
        tls_ca: A PEM file. The default is $SYNAXIS_TLS_CA, or else the system's authorities.
        tls_cert: A PEM file with the client's certificate, if the nodes require one.
        tls_key: A PEM file with its key. The default is the file `tls_cert`.
        database: From 0 to 15. The default is that of the addresses, as in redis://n1/3, or else 0.
        timeout: How long a call keeps trying, apart from the time that it is asked to wait. The maximum is 100 s.
    """
    addresses = _parse_nodes(os.environ.get('SYNAXIS_NODES', '') if nodes is None else nodes)
    database = _choose_database(addresses, database)
    contexts = _tls_contexts(addresses, tls, tls_ca, tls_cert, tls_key)
    if user is None:
        user = os.environ.get('SYNAXIS_USER')
    if password is None:
        password = os.environ.get('SYNAXIS_PASSWORD', '')
    password = password.rstrip('\r\n')  # A password that was read from a file may end with a newline.
    endpoints = [Endpoint(address, contexts.get(address), user, password, database) for address in addresses]
    cluster = Cluster(endpoints, seconds('timeout', timeout, 0.1, TIMEOUT_MAX))
    try:
        request(cluster, Kind.READ, ['HELLO'])  # Unlike PING, HELLO needs no permission.
    except BaseException:
        cluster.close()
        raise
    return Client(cluster)


def _parse_nodes(nodes: str | Iterable[str]) -> list[Address]:
    text = nodes if isinstance(nodes, str) else ','.join(nodes)
    if not text:
        raise ValueError('no nodes are given: pass their addresses, or set SYNAXIS_NODES')
    return [Address.parse(part.strip()) for part in text.split(',')]


def _choose_database(addresses: list[Address], given: int | None) -> int:
    named = {number for number in (given, *(address.database for address in addresses)) if number is not None}
    if len(named) > 1:
        raise ValueError('the addresses and options name different databases')
    database = named.pop() if named else 0
    if database not in range(DATABASES):
        raise ValueError(f'database must be from 0 to {DATABASES - 1}, not {database!r}')
    return database


def _tls_contexts(addresses: list[Address], tls: bool | ssl.SSLContext, ca: FilePath | None, cert: FilePath | None,
                  key: FilePath | None) -> dict[Address, ssl.SSLContext]:
    """Returns a context for every address, or for none if TLS is off."""
    if isinstance(tls, ssl.SSLContext):
        if ca or cert or key:
            raise ValueError('an SSLContext cannot be combined with tls_ca, tls_cert or tls_key')
        return dict.fromkeys(addresses, tls)
    if key and not cert:
        raise ValueError('tls_key needs tls_cert')
    ca = ca or os.environ.get('SYNAXIS_TLS_CA')
    if tls or ca or cert or any(address.wants_tls for address in addresses):
        return {address: tls_context(address, ca, cert, key) for address in addresses}
    return {}
