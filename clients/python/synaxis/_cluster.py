"""A client's nodes: their idle connections, their health, and which of them the client uses.

A node that is frozen, or cut off from its peers, looks like a healthy node at which a command blocks. While a request
waits, the client therefore asks the node on another connection whether it is ready. It leaves only if another node
gives a better answer, so a long wait at a healthy node continues. One check serves all requests that wait at a node.
"""
import contextlib
import enum
import logging
import math
import threading
from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ._connection import Connection, LinkError, OnStall
from ._endpoint import Endpoint
from ._errors import TRANSIENT, DeniedError, Error, RefusedError
from ._json import NO_HOOKS, Codec
from ._process import Process, this_process
from ._protocol import Value, as_dict
from ._routes import Routes
from ._runtime import Event, Runtime
from ._sockets import Dialer
from ._time import TICK, Duration, now, seconds

if TYPE_CHECKING:
    from ._lock import Keeper
    from ._pipeline import Pipeline
    from ._wait import Reader

log = logging.getLogger('synaxis')

TIMEOUT_MAX = 100  # A retry must arrive within the two minutes for which the server remembers its ID.
CHECK_INTERVAL = 0.2  # how long a request waits before its node is checked, and between checks
OWN_NODE_TIMEOUT = 0.7  # how long that node may take to answer
BUSY_NODE_TIMEOUT = 3.0  # how long it may take while it accepts other connections of this client
OTHER_NODE_TIMEOUT = 0.5  # how long another node may take
RECHECK_DELAY = 0.1  # how much later than others a healthy node may learn of a new leader
WARNING_INTERVAL = 60  # between warnings that TLS is refused
FIRST_SURVEY_DELAY = 1.0  # A client that lives for less than this never asks which nodes lead.
SURVEY_INTERVAL = 2.0
SURVEY_INTERVAL_MAX = 60.0  # This applies if the client has no choice of leaders.
AVOID_TIME = 5.0  # how long a node that has failed is not used as a leader
HANDSHAKES_MAX = 64  # how many connections to one node the callers of Node.acquire() open at once
TLS_HANDSHAKES_MAX = 4  # This replaces that limit where each handshake costs the node a signature.
HANDSHAKE_TIME_MAX = 2.0  # An older handshake does not count, so that a few stalled ones do not hold up the rest.


class Health(enum.Enum):
    READY = enum.auto()
    NOT_READY = enum.auto()
    SILENT = enum.auto()
    UNREACHABLE = enum.auto()
    REFUSING = enum.auto()  # The node is alive, but has refused the login.


def _until(deadline: float) -> OnStall:
    def on_stall(since: float) -> None:
        if now() >= deadline:
            raise LinkError('no answer in time')
    return on_stall


@dataclass(eq=False)
class _Waiter:
    """A request that needs a connection. If it is woken without one, it may open one."""
    reserved: int
    woken: Event
    connection: Connection | None = None


class Node:
    """One node and its pool of connections."""

    def __init__(self, endpoint: Endpoint, runtime: Runtime) -> None:
        self.endpoint = endpoint
        self.failed_at = -math.inf  # This is when a check last found a better node.
        self.connect_time = math.inf  # This is the shortest time that connecting and logging in has taken.
        self.logins = 0
        self.avoided_until = -math.inf
        self._runtime = runtime
        self._dialer = Dialer(endpoint.address, runtime)
        self._asks_role = False
        self.has_safe_multi = False  # This describes the latest connection.
        self._closed = False

    def begin_process(self) -> None:
        """Creates the state that belongs to one process, as part of Cluster.enter()."""
        self.next_check = -math.inf  # This is infinite while a check runs.
        self.pipelines: dict[Hashable, 'Pipeline'] = {}  # These accept further requests.
        self._mutex = threading.Lock()
        self._idle: list[Connection] = []
        self._waiters: dict[_Waiter, None] = {}  # in the order of arrival
        self._handshakes: dict[_Waiter, float] = {}  # with the time at which each stops counting
        # Surveys use this connection. Taking an idle one could make a request need a login, which may be refused.
        self._spare: Connection | None = None

    def take_idle(self, reserved: int = 0) -> Connection | None:
        """Returns an idle connection, if more than `reserved` are idle."""
        if len(self._idle) <= reserved:
            for pipeline in list(self.pipelines.values()):
                pipeline.close_if_idle()
        while connection := self._pop(reserved):
            if connection.is_usable():
                return connection
            connection.close()
        return None

    async def connect(self, deadline: float, on_stall: OnStall) -> Connection:
        began = now()
        connection = Connection(self.endpoint, self._dialer, self._runtime)
        await connection.open(deadline, on_stall)
        self.logins += 1
        self.has_safe_multi = connection.has_safe_multi
        self.connect_time = min(self.connect_time, now() - began)
        return connection

    async def acquire(self, reserved: int, deadline: float, on_stall: OnStall) -> Connection:
        """Waits for a connection that another request frees, or for a turn to open one.

        Hundreds of simultaneous TLS handshakes would make a healthy node fail its checks. Renewals, releases, extensions,
        waits and health checks do not queue here.
        """
        waiter, began = _Waiter(reserved, self._runtime.event()), now()
        try:
            with self._mutex:
                self._waiters[waiter] = None
                self._wake_waiters()
            while not await waiter.woken.wait(TICK):
                on_stall(began)
                with self._mutex:
                    self._handshakes = {other: end for other, end in self._handshakes.items() if now() < end}
                    self._wake_waiters()
            connection, waiter.connection = waiter.connection, None
            if connection:
                if connection.is_usable():
                    return connection
                connection.close()
            if self.failed_at > began:  # A new wait would miss the check that has just failed.
                on_stall(began)
            return await self.connect(deadline, on_stall)
        finally:
            with self._mutex:
                self._waiters.pop(waiter, None)
                self._handshakes.pop(waiter, None)
                self._wake_waiters()
            if waiter.connection:
                self.put(waiter.connection)

    def put(self, connection: Connection) -> None:
        """Takes back a connection, which may be closed."""
        if not connection.is_open():
            return
        with self._mutex:
            if not self._closed and len(self._idle) < self._runtime.idle_connections_max:
                self._idle.append(connection)
                self._wake_waiters()
                return
        connection.close()

    def drop_idle(self) -> None:
        while connection := self._pop():
            connection.close()

    def close(self) -> None:
        self._closed = True
        self.drop_idle()

    def slack(self) -> float:
        """Returns the extra time that a slow link gets. The bound is for a login that an election has delayed."""
        return 2 * min(self.connect_time, OTHER_NODE_TIMEOUT) if self.connect_time < math.inf else 0

    async def routes(self, timeout: float, has_peers: bool) -> Routes | None:
        """Asks the node which Raft groups it leads. None means that it has refused, or that its reply is malformed."""
        deadline, routes = now() + timeout, None
        with self._mutex:
            connection, self._spare = self._spare, None
        if connection and not connection.is_usable():
            connection.close()
            connection = None
        connection = connection or await self.connect(deadline, _until(deadline))
        try:
            with contextlib.suppress(RefusedError, ValueError):
                routes = Routes(await connection.call([b'HELLO', b'2', b'ROUTES'], _until(deadline)))
            return routes
        finally:
            with self._mutex:
                if is_kept := bool(has_peers and routes and routes.leads is not None and not self._closed):
                    self._spare = connection
            if not is_kept:  # The next survey is far off.
                connection.close()

    async def health(self, timeout: float) -> Health:
        """Asks the node whether it can serve requests."""
        deadline = now() + timeout
        on_stall = _until(deadline)
        try:
            connection = self.take_idle() or await self.connect(deadline, on_stall)
            try:
                return await self._ask(connection, on_stall)
            finally:
                self.put(connection)
        except LinkError:
            return Health.SILENT if now() >= deadline else Health.UNREACHABLE
        except Error as error:
            # ERR means that the node has too many clients, which does not affect those that are connected.
            return Health.NOT_READY if isinstance(error, TRANSIENT) and error.code != 'ERR' else Health.REFUSING

    async def _ask(self, connection: Connection, on_stall: OnStall) -> Health:
        if not self._asks_role:
            with contextlib.suppress(DeniedError, RefusedError):
                await connection.call([b'SENTINEL', b'CKQUORUM', b'mymaster'], on_stall)
                return Health.READY
            self._asks_role = True
        # Every user may send HELLO, but the role in its reply changes a second later than the reply to CKQUORUM.
        role = as_dict(await connection.call([b'HELLO'], on_stall)).get('role')
        return Health.READY if role == b'master' else Health.NOT_READY

    def _wake_waiters(self) -> None:
        """Gives idle connections, and then turns to open one, to the oldest waiters. The caller holds the mutex."""
        while self._waiters:
            waiter = next(iter(self._waiters))
            if not waiter.connection:  # Ctrl-C may have interrupted an earlier call.
                if len(self._idle) > waiter.reserved:
                    waiter.connection = self._idle.pop()
                elif len(self._handshakes) < (TLS_HANDSHAKES_MAX if self.endpoint.tls else HANDSHAKES_MAX):
                    self._handshakes[waiter] = now() + HANDSHAKE_TIME_MAX
                else:
                    return
            waiter.woken.set()
            del self._waiters[waiter]

    def _pop(self, reserved: int = 0) -> Connection | None:
        with self._mutex:
            if self._spare and len(self._idle) <= reserved:
                self._idle.append(self._spare)
                self._spare = None
            return self._idle.pop() if len(self._idle) > reserved else None


class Cluster:
    """The state that all users of a client share. A request goes to its Raft group's leader, or else to `current`.

    Nothing waits while it holds a mutex here, because a mutex from before gevent's patches would block every greenlet.
    """

    def __init__(self, endpoints: Iterable[Endpoint], timeout: Duration, runtime: Runtime, codec: Codec = NO_HOOKS) -> None:
        self.codec = codec
        self.timeout = seconds('timeout', timeout, 0.1, TIMEOUT_MAX)
        self.runtime = runtime
        self.nodes = [Node(endpoint, runtime) for endpoint in endpoints]
        self.current = self.nodes[0]
        self.leaders: dict[int | None, Node] = {}  # by Raft group
        self.closed = False
        self.awaitable_topics: set[str] = set()  # The user may wait for their messages.
        self._routes: Routes | None = None
        self._next_warning = -math.inf
        self._begin_process()
        self._process = this_process()

    def enter(self) -> Process:
        """Returns the current process, after replacing whatever belongs to its parent. Every use begins with this."""
        process = this_process()
        if self._process is not process:
            with process.mutex:
                if self._process is not process:
                    self.runtime = type(self.runtime)()  # The parent's requests may have taken all turns.
                    self._begin_process()
                    self._process = process
        return process

    def _begin_process(self) -> None:
        self.held_locks: set[object] = set()
        self.lock_waiters: dict[bytes, int] = {}  # the number of tasks that wait for each lock
        self.keeper: 'Keeper | None' = None
        self.reader: 'Reader | None' = None
        self.creations: dict[str, Event] = {}  # Each is set when an attempt to create that topic ends.
        self._next_survey = now() + FIRST_SURVEY_DELAY
        self._mutex = threading.Lock()
        for node in self.nodes:
            node.begin_process()

    def begin_loop(self) -> None:
        """Forgets the requests and checks that a closed event loop may have left unfinished."""
        self.runtime, self.creations = type(self.runtime)(), {}
        for node in self.nodes:
            node.next_check = -math.inf

    @property
    def has_connected(self) -> bool:
        return any(node.connect_time < math.inf for node in self.nodes)

    def warn_of_tls_refusal(self, error: Error) -> None:
        """Logs why a client that has connected before cannot do so again, because its calls may wait for ever."""
        if self.has_connected and now() >= self._next_warning:
            self._next_warning = now() + WARNING_INTERVAL
            log.warning('cannot reconnect to %s', error)

    def group(self, service: str, name: Value) -> int | None:
        """Returns the Raft group of a name, if that is known. It starts a survey of the leaders if one is due."""
        if now() >= self._next_survey:
            self._start_survey()
        return self._routes.group(service, name) if self._routes else None

    def leave(self, node: Node, reason: str, successor: Node | None = None) -> None:
        """Moves the client from `node` to `successor` or the next node, unless another thread has already moved it."""
        if len(self.nodes) == 1:
            return
        with self._mutex:
            node.avoided_until = now() + AVOID_TIME
            if self.current is node:
                self.current = successor or self._others(node)[0]
            elif node not in self.leaders.values():
                return
            self.leaders = {group: leader for group, leader in self.leaders.items() if leader is not node}
        node.drop_idle()
        log.info('failing over from %s to %s: %s', node.endpoint.address, self.current.endpoint.address, reason)

    def suspect(self, node: Node, since: float) -> None:
        """Notes that a request has made no progress since that time, and starts a check of its node if one is due."""
        with self._mutex:
            if len(self.nodes) == 1 or now() < max(since + CHECK_INTERVAL, node.next_check):
                return
            node.next_check = math.inf
        self.runtime.spawn_or_run(lambda: self._check(node), 'synaxis-check')

    def check_open(self) -> None:
        if self.closed:
            raise ValueError('the client is closed')

    def close(self) -> None:
        self.enter()
        self.closed = True
        for node in self.nodes:
            node.close()

    def _others(self, node: Node) -> list[Node]:
        index = self.nodes.index(node)
        return self.nodes[index + 1:] + self.nodes[:index]

    def _start_survey(self) -> None:
        self.enter()
        with self._mutex:
            if self.closed or now() < self._next_survey:
                return
            self._next_survey = now() + SURVEY_INTERVAL_MAX
        with contextlib.suppress(RuntimeError):  # Without a thread, requests merely keep their routes.
            self.runtime.spawn(self._survey(), 'synaxis-survey')

    async def _survey(self) -> None:
        """Asks each node which Raft groups it leads."""
        first, interval, is_first_silent = self.current, SURVEY_INTERVAL, False
        leaders: dict[int, Node] = {}
        try:
            for node in (first, *self._others(first)):
                if self.closed:
                    return
                try:
                    routes = await node.routes(OTHER_NODE_TIMEOUT + first.slack(), has_peers=len(self.nodes) > 1)
                except Error as error:
                    is_first_silent |= node is first and isinstance(error, LinkError)
                    if isinstance(error, DeniedError):  # Frequent failed logins would fill the node's log.
                        interval = SURVEY_INTERVAL_MAX
                    if not self._routes or self._routes.leads is None:
                        break  # No claim may draw a client away from its gateway, or from the PBFT node that it trusts.
                    continue
                if node is first:
                    self._routes = routes
                    if not routes or routes.leads is None or len(self.nodes) == 1:
                        interval = SURVEY_INTERVAL_MAX
                        break
                if routes and self._routes and routes.cluster == self._routes.cluster:
                    leaders = dict.fromkeys(routes.leads or (), node) | leaders  # A node may have two addresses.
            with self._mutex:
                self.leaders = {group: node for group, node in leaders.items() if now() >= node.avoided_until}
            if is_first_silent and (successor := next(iter(self.leaders.values()), None)):
                self.leave(first, 'the node does not answer', successor)
        finally:
            self._next_survey = now() + interval

    async def _check(self, node: Node) -> None:
        try:
            if better := await self._find_better(node):
                self.leave(node, 'the node is frozen or cut off', better)
                node.failed_at = now()
        finally:
            node.next_check = now() + CHECK_INTERVAL

    async def _find_better(self, node: Node) -> Node | None:
        slack = node.slack()
        logins = node.logins
        own = await node.health(OWN_NODE_TIMEOUT + slack)
        if own is Health.SILENT and node.logins > logins + 1:  # The check has waited behind this process's other logins.
            own = await node.health(BUSY_NODE_TIMEOUT)
        if own in (Health.READY, Health.REFUSING):
            return None
        better = None
        for other in self._others(node):
            health = await other.health(OTHER_NODE_TIMEOUT + slack)
            if health is Health.READY:
                better = other
                break
            # Any node that answers is better than a frozen one, even if it waits for an election.
            if own is Health.SILENT and health in (Health.NOT_READY, Health.REFUSING):
                better = better or other
        if better and own is not Health.SILENT:
            await self.runtime.sleep(RECHECK_DELAY)
            if await node.health(OWN_NODE_TIMEOUT + slack) is Health.READY:
                return None
        return better
