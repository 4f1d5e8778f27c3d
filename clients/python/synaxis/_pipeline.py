"""Lets asyncio tasks share a connection, so that the server commits their commands together.

Tasks share one pipelined connection for each node, Raft group and command, because the server overlaps repetitions of a
command but replies in order. The requests of one turn of the event loop are written together. An idle connection
returns to the pool, so nothing stays registered with the event loop.

- The commands that _channel.py lists share connections. Renewals, a worker's extensions, waits and requests above
  64 KiB do not.
- After 0.5 s without a reply, new requests take another connection.
- A handler's commit instead takes the least busy of 16 pipelines, because some layouts run transactions one at a time.
- A cancelled request is not sent. If it was sent already, its reply is discarded. The connection is reset once nobody
  waits for its replies.
- When a connection fails, only the requests that were written have an unknown outcome. Those are at most 1,024.
"""
import asyncio
import collections
import math
from collections.abc import Callable, Hashable, Sequence
from typing import Any, Protocol, TypeAlias

from ._cluster import Node
from ._connection import Connection, LinkError
from ._errors import Error
from ._process import this_process
from ._time import TICK, now

IN_FLIGHT_MAX = 1024  # The server would make further commands of the connection wait.
WRITE_BYTES_MAX = 1 << 18
STALL_TIME = 0.5  # After this long without a reply, new requests take another connection.
COMMIT_PIPELINES = 16
CHECKS_PER_SECOND = 50_000  # This keeps the checks of a huge backlog from occupying the event loop.


class Attempt(Protocol):
    """What a pipeline needs to know of a request."""
    sent: bool  # The pipeline sets this when the command may reach the node.
    waiting_since: float

    def on_stall(self, since: float) -> None:
        """Ends the request's wait by raising an exception, like OnStall."""


# An entry's bytes are sent whole or not at all, and its future gets the given number of replies.
_Entry: TypeAlias = tuple[asyncio.Future[list[Any]], Attempt, bytes, int]


class Pipeline:
    """Borrows a connection from a node's pool for as long as it has requests.

    It runs in callbacks rather than in a task, so that it survives a shutdown that cancels all tasks.
    """

    def __init__(self, node: Node, key: Hashable, reserved: int) -> None:
        self._loop = asyncio.get_running_loop()
        self._process = this_process()
        self._node = node
        self._key = key
        self._reserved = reserved
        self._has_commits = False
        self._connection: Connection | None = None
        self._descriptor = -1
        self._opening: asyncio.Task[Connection] | None = None
        self._queued: collections.deque[_Entry] = collections.deque()
        self._in_flight: collections.deque[_Entry] = collections.deque()
        self._output: memoryview | None = None  # The socket has not accepted these bytes yet.
        self._callers = 0
        self._is_flush_due = self._is_closed = False
        self._received_at = now()
        self._timer = self._loop.call_later(TICK, self._check)

    @staticmethod
    def at(node: Node, key: Hashable, reserved: int) -> 'Pipeline':
        """Returns the node's pipeline for requests with that key. `reserved` is as for Node.take_idle()."""
        pipeline = node.pipelines.get(key)
        if not pipeline or pipeline._loop is not asyncio.get_running_loop():
            pipeline = node.pipelines[key] = Pipeline(node, key, reserved)
        return pipeline

    @staticmethod
    def for_commit(node: Node, reserved: int) -> 'Pipeline':
        """Returns the least busy of the node's pipelines for transactions."""
        loads = [pipeline._callers if (pipeline := node.pipelines.get(key)) else 0 for key in range(COMMIT_PIPELINES)]
        pipeline = Pipeline.at(node, loads.index(min(loads)), reserved)
        pipeline._has_commits = True
        return pipeline

    async def call(self, attempt: Attempt, commands: Sequence[bytes], replies_each: int = 1) -> list[Any]:
        """Returns the replies to packed commands or transactions, which may be error replies."""
        entries = [(self._loop.create_future(), attempt, command, replies_each) for command in commands]
        attempt.waiting_since = now()
        self._queued += entries
        self._flush_soon()
        self._callers += 1
        try:
            return [value for reply, _, _, _ in entries for value in await reply]
        finally:
            self._callers -= 1
            if not self._callers and (self._in_flight or self._queued):
                self._close()
            for reply, _, _, _ in entries[1:]:
                reply.cancel()  # This also keeps asyncio from logging an exception that was not retrieved.

    def close_if_idle(self) -> None:
        """Returns the connection to the pool if no request uses it."""
        if not (self._queued or self._in_flight):
            self._close()

    def _run(self, step: Callable[..., None], *arguments: object) -> None:
        """Runs a callback. After any exception, even from a signal, replies may no longer match their commands."""
        try:
            self._process.check()
            step(*arguments)
        except Exception as error:
            self._fail(error)
        except BaseException:
            self._fail(LinkError(f'{self._node.endpoint.address}: the event loop was interrupted'))
            raise

    def _flush_soon(self) -> None:
        if not self._is_flush_due:
            self._loop.call_soon(self._run, self._flush)
            self._is_flush_due = True

    def _flush(self) -> None:
        self._is_flush_due = False
        if not self._queued:
            self.close_if_idle()
        elif self._connection:
            if not (self._in_flight or self._connection.is_usable()):
                raise ConnectionError('the node has closed the connection')
            self._send(self._connection)
        elif not self._opening:
            if connection := self._node.take_idle(self._reserved):
                self._attach(connection)
            else:  # The callers' deadlines bound this task, because the last one to leave cancels it.
                self._opening = self._loop.create_task(self._node.connect(math.inf, lambda since: None),
                                                       name='synaxis-connect')
                self._opening.add_done_callback(self._on_opened)

    def _on_opened(self, opening: asyncio.Task[Connection]) -> None:
        self._opening = None
        if opening.cancelled():
            self._flush_soon()
        elif error := opening.exception():
            self._fail(error)
        elif self._is_closed:
            self._node.put(opening.result())
        else:
            self._run(self._attach, opening.result())

    def _attach(self, connection: Connection) -> None:
        self._connection, self._descriptor = connection, connection.socket.fileno()
        if self._has_commits and not connection.has_safe_multi:
            raise ConnectionError('the node no longer accepts pipelined transactions')
        self._loop.add_reader(self._descriptor, self._run, self._receive, connection)
        self._send(connection)

    def _send(self, connection: Connection) -> None:
        """Writes queued commands, except those whose callers have left."""
        queued, in_flight, sent_at = self._queued, self._in_flight, now()
        while queued and not self._output and len(in_flight) < IN_FLIGHT_MAX:
            commands, size = [], 0
            while queued and size < WRITE_BYTES_MAX and len(in_flight) < IN_FLIGHT_MAX:
                reply, attempt, command, _ = entry = queued[0]
                if not reply.done():
                    attempt.sent, attempt.waiting_since = True, sent_at
                    in_flight.append(entry)
                    commands.append(command)
                    size += len(command)
                queued.popleft()  # This comes last, so that _fail() finds the entry after an interruption.
            self._output = connection.write(connection.encrypt(b''.join(commands))) if commands else None
            if self._output:
                self._loop.add_writer(self._descriptor, self._run, self._send_rest, connection)
        if not in_flight:
            self._close()

    def _send_rest(self, connection: Connection) -> None:
        assert self._output
        self._output = connection.write(self._output)
        if not self._output:
            self._loop.remove_writer(self._descriptor)
            self._send(connection)

    def _receive(self, connection: Connection) -> None:
        connection.receive()
        replies, in_flight, at = connection.replies, self._in_flight, 0
        if len(replies) > len(in_flight) and len(replies) > sum(count for _, _, _, count in in_flight):
            raise ConnectionError('the node has sent more replies than it has received commands')
        self._received_at = now()
        while in_flight and (end := at + in_flight[0][3]) <= len(replies):
            if not (reply := in_flight[0][0]).done():
                reply.set_result(replies[at:end])
            in_flight.popleft()
            at = end
        del replies[:at]
        self._flush_soon()  # This runs after the callers, so the pipeline stays open if they send again at once.

    def _check(self) -> None:
        """Lets each request that has waited for a while check its deadline, its stop event and its node."""
        entries, recently = [*self._in_flight, *self._queued], now() - TICK / 2
        self._timer = self._loop.call_later(max(TICK, len(entries) / CHECKS_PER_SECOND), self._check)
        if now() >= self._received_at + STALL_TIME and not self._has_commits:
            self._retire()
        # A large reply that is arriving has no deadline, as on a connection of its own.
        for reply, attempt, _, _ in entries[1:] if self._received_at > recently else entries:
            if attempt.waiting_since < recently and not reply.done():
                try:
                    attempt.on_stall(max(attempt.waiting_since, self._received_at))
                except Exception as error:
                    reply.set_exception(error)
                    if isinstance(error, LinkError):
                        self._retire()
                        if self._connection:
                            self._connection.demote()

    def _retire(self) -> None:
        """Keeps new requests from joining."""
        if self._node.pipelines.get(self._key) is self:
            del self._node.pipelines[self._key]

    def _fail(self, error: BaseException) -> None:
        if connection := self._detach():
            error = connection.fail(error)
        for reply, _, _, _ in (*self._in_flight, *self._queued):
            if not reply.done():  # Each caller's exception needs a traceback of its own.
                reply.set_exception(type(error)(str(error), error.code) if isinstance(error, Error) else error)
        self._close()

    def _detach(self) -> Connection | None:
        connection, self._connection = self._connection, None
        if connection and self._process is this_process():  # A child shares the parent's epoll instance.
            self._loop.remove_reader(self._descriptor)
            if self._output:
                self._loop.remove_writer(self._descriptor)
        return connection

    def _close(self) -> None:
        self._is_closed = True
        self._retire()
        self._timer.cancel()
        if self._opening and not self._loop.is_closed():
            self._opening.cancel()
        if connection := self._detach():
            if self._in_flight or self._output:
                connection.abort()
            self._node.put(connection)
        self._in_flight.clear()
        self._queued.clear()
