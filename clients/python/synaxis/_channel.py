"""Sends requests, with retries and failover, and decides what a failure says about the outcome."""
import contextlib
import enum
import itertools
import os
from collections.abc import Sequence
from typing import Any

from ._cluster import Cluster, Node
from ._connection import Connection, LinkError, OnReply, OnStall, ResourceError, TlsError, checked
from ._errors import TRANSIENT, DeniedError, Error, StoppedError, UnavailableError, UnknownOutcomeError
from ._protocol import Command, encode
from ._runtime import Stop
from ._time import now

RETRY_PAUSE = 0.05
# A node that has received a large command may be too busy with it to answer a health check.
PROCESSED_BYTES_PER_SECOND = 32 << 20
# A transaction needs copies of its value in the server.
GUARDED_BYTES_MAX = 16 << 20


class Kind(enum.Enum):
    """What may be done with a request whose reply is lost."""
    READ = enum.auto()  # It is resent, and whether it was executed does not matter.
    IDEMPOTENT = enum.auto()  # It is resent.
    ONCE = enum.auto()  # It is not resent.
    GUARDED = enum.auto()  # It is not resent. It writes the key that is its first argument, which WATCH guards.
    BATCH = enum.auto()  # It is resent, also if its reply is an array with a transient error.
    PIPELINE = enum.auto()  # Its commands are like READ. It returns their replies, including lasting errors.
    SERIES = enum.auto()  # It is like ONCE for its last command. Only `on_reply` sees the replies to the others.
    TRANSACTION = enum.auto()  # Its commands run in MULTI and include an acknowledgement, so it can be resent.


class Lane(enum.Enum):
    """How a request competes with the client's others for connections."""
    ORDINARY = enum.auto()
    URGENT = enum.auto()  # It maintains or ends a lock or a delivery, and is sent even after the client is closed.
    WAITING = enum.auto()  # It may block at the server, so it must not count towards a limit.


class Channel:
    """Keeps a connection to the client's current node for a series of requests. One caller at a time may use it."""

    def __init__(self, cluster: Cluster, lane: Lane) -> None:
        self.cluster = cluster
        self.pid = os.getpid()
        self._lane = lane
        self._node = cluster.current
        self._connection: Connection | None = None

    async def request(self, kind: Kind, *commands: Command, timeout: float | None = None,
                      stop: Stop | None = None, on_reply: OnReply | None = None) -> Any:
        """Returns the reply to a request. It keeps trying for `timeout` seconds, by default those of the client."""
        deadline = now() + (self.cluster.timeout if timeout is None else timeout)
        attempts = _Request(self, kind, commands, deadline, stop, on_reply)
        if self._lane is Lane.WAITING:
            return await attempts.run()
        async with self.cluster.runtime.turn(self._lane is Lane.URGENT, deadline):
            return await attempts.run()

    async def connection_to(self, node: Node, deadline: float, on_stall: OnStall) -> Connection:
        if self._connection and not (self._node is node and self._connection.is_usable()):
            self._connection.close()
            self._connection = None
        if not self._connection:
            # Renewals need a connection even when waiters have used up the file descriptors or the node's clients.
            reserved = 1 if self.cluster.held_locks and self._lane is not Lane.URGENT else 0
            self._node, self._connection = node, await node.take(deadline, on_stall, reserved)
        return self._connection

    def close(self) -> None:
        """Returns the connection to its pool."""
        connection, self._connection = self._connection, None
        if connection:
            self._node.put(connection)


async def request(cluster: Cluster, kind: Kind, *commands: Command, timeout: float | None = None,
                  stop: Stop | None = None, lane: Lane = Lane.ORDINARY) -> Any:
    """Sends a single request, as Channel.request() does, on any connection of the pool."""
    if lane is not Lane.URGENT:
        cluster.check_open()
    with contextlib.closing(Channel(cluster, lane)) as channel:
        reply = await channel.request(kind, *commands, timeout=timeout, stop=stop)
    if lane is not Lane.URGENT:
        await cluster.runtime.wait_to_resume()
    return reply


class _Request:
    """The attempts to execute one command or transaction."""

    def __init__(self, channel: Channel, kind: Kind, commands: Sequence[Command], deadline: float,
                 stop: Stop | None, on_reply: OnReply | None) -> None:
        self._on_reply = on_reply
        self._channel = channel
        self._cluster = channel.cluster
        self._kind = kind
        self._commands = [[encode(argument) for argument in command] for command in commands]
        self._size = sum(len(argument) for command in self._commands for argument in command)
        self._stop = stop
        self._began = now()
        self._deadline = deadline
        self._node = self._cluster.current
        self._sent = False  # The latest attempt has got as far as sending the command.
        self._maybe_executed = False
        self._refusal: Error | None = None  # This explains a failure better than another node that is down.

    async def run(self) -> Any:
        for attempts in itertools.count(1):
            self._check_stop()
            try:
                return await self._attempt()
            except StoppedError:
                raise
            except Error as error:
                self._note(error)
                tried_all = attempts % len(self._cluster.nodes) == 0
                if tried_all and isinstance(self._refusal, TlsError) and not self._cluster.has_connected:
                    raise DeniedError(str(self._refusal)) from None
                if not self._may_retry(error):
                    raise self._outcome(error) from None
                if tried_all or not isinstance(error, LinkError):
                    await self._cluster.runtime.sleep(RETRY_PAUSE)

    async def _attempt(self) -> Any:
        self._node = self._cluster.current
        if self._kind is Kind.TRANSACTION:
            return await self._transaction()
        if self._kind is Kind.GUARDED and self._size <= GUARDED_BYTES_MAX and (results := await self._try_guarded()):
            return checked(results[0])
        connection = await self._connect()
        self._sent = True
        if self._kind in (Kind.PIPELINE, Kind.SERIES):
            replies = await connection.pipeline(self._commands, self._on_stall, self._on_reply)
            if self._kind is Kind.SERIES:
                return checked(replies[-1])
            checked(next((reply for reply in replies if isinstance(reply, TRANSIENT)), None))
            return replies
        reply = await connection.call(self._commands[0], self._on_stall)
        if self._kind is Kind.BATCH and (errors := [result for result in reply if isinstance(result, Error)]):
            if len(errors) < len(reply) or any(map(self._is_unsettled, errors)):
                self._maybe_executed = True
            raise errors[0]
        return reply

    async def _connect(self) -> Connection:
        self._sent = False
        return await self._channel.connection_to(self._node, self._deadline, self._on_stall)

    async def _try_guarded(self) -> list[Any] | None:
        """Sends a write in a transaction that watches its key, and returns the reply to EXEC.

        SET and DEL have no IDEM id, and a node that was cut off may still execute an attempt that was abandoned. With
        WATCH, that attempt cannot undo a later write. None means that the write must be sent without a guard: the user
        may not use transactions, or the key has other writers, which could starve one.
        """
        try:
            return await self._transaction([b'WATCH', self._commands[0][1]])
        except Error as error:
            if error.code in ('NOPERM', 'EXECABORT'):
                return None
            raise

    async def _transaction(self, *preamble: list[bytes]) -> list[Any] | None:
        """Returns the reply to EXEC. The commands follow the reply to MULTI, or a refusal would let them run alone."""
        connection = await self._connect()
        is_clean = False  # The connection is neither watching nor inside MULTI.
        try:
            replies = await connection.pipeline([*preamble, [b'MULTI']], self._on_stall)
            is_clean = all(isinstance(reply, Error) for reply in replies)
            for reply in replies:
                checked(reply)
            self._sent = True
            replies = await connection.pipeline([*self._commands, [b'EXEC']], self._on_stall)
            results: list[Any] | None = [checked(reply) for reply in replies][-1]
            is_clean = True
            return results
        finally:
            if not is_clean:
                connection.close()

    def _check_stop(self) -> None:
        if self._stop and self._stop():
            raise StoppedError('the stop event was set')
        if self._channel.pid != os.getpid():  # Unlike threads, greenlets and tasks survive a fork.
            raise StoppedError('the request belongs to the parent process')

    def _on_stall(self, since: float) -> None:
        self._check_stop()
        if self._sent:
            since += self._size / PROCESSED_BYTES_PER_SECOND
        if self._node.failed_at > since:
            raise LinkError(f'{self._node.endpoint.address}: the node is frozen or cut off')
        if now() >= self._deadline:
            raise LinkError(f'{self._node.endpoint.address}: no answer in time')
        self._cluster.suspect(self._node, since)

    def _is_unsettled(self, error: Error) -> bool:
        """Returns True if the attempt that has failed with this error may have been executed."""
        return self._sent and isinstance(error, (LinkError, UnknownOutcomeError))

    def _note(self, error: Error) -> None:
        """Records what a failed attempt says about the command and about its node."""
        if not isinstance(error, TRANSIENT) or isinstance(error, ResourceError):
            return
        if self._is_unsettled(error):
            self._maybe_executed = True
        if error.code or isinstance(error, TlsError):
            self._refusal = error
        if isinstance(error, TlsError):
            self._cluster.warn_of_tls_refusal(error)
        if not self._sent or isinstance(error, LinkError) or error.code in ('NOQUORUM', 'NOREPLICAS', 'SEALED'):
            self._cluster.leave(self._node, str(error))
        else:  # A node that keeps refusing is checked like one that does not reply.
            self._cluster.suspect(self._node, self._began)

    def _may_retry(self, error: Error) -> bool:
        if self._is_unsettled(error) and self._kind in (Kind.ONCE, Kind.GUARDED, Kind.SERIES):
            return False
        return isinstance(error, TRANSIENT) and now() + RETRY_PAUSE < self._deadline

    def _outcome(self, error: Error) -> Error:
        """Returns the exception for the caller, given that of the last attempt."""
        # The refusal of a retry does not show that an earlier attempt had no effect.
        if self._maybe_executed and self._kind not in (Kind.READ, Kind.PIPELINE):
            return UnknownOutcomeError(f'the request may or may not have been executed: {error}', error.code)
        if isinstance(error, TRANSIENT):
            cause = self._refusal or error
            return UnavailableError(f'no node served the request in time: {cause}', cause.code)
        return error
