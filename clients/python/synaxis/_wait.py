"""Waits for the ends of messages, all on one connection (docs/internals/libraries.md, "Waiting")."""
import contextlib
import itertools
import re
import socket
from collections.abc import Callable, Iterator
from typing import Any

from ._channel import RETRY_PAUSE, Channel, Kind, Lane, request
from ._cluster import Cluster
from ._connection import Connection, LinkError, OnStall, checked
from ._errors import (TRANSIENT, DeniedError, Error, JobTimeoutError, StoppedError, is_absent, may_pass, needs_upgrade,
                      with_upgrade_advice)
from ._process import this_process
from ._protocol import Command, Value, as_dict, encode
from ._resp import pack
from ._result import ABSENT, Description, is_over
from ._runtime import Event
from ._time import milliseconds, now

BLOCK_TIME = 20.0
MESSAGES_MAX = 50_000  # the server's limit for one QUEUE.WAIT
UNANSWERED_MAX = 2
READ_TIME = 0.5  # A shorter wait still has this long to read the state of its message.
_ID = re.compile(r'(.+):([0-9]{1,4}):([0-9]{1,19})', re.DOTALL)


def parse_id(id: str) -> tuple[str, str]:
    """Returns the topic of a message, and its ID as the server spells it."""
    if not (match := _ID.fullmatch(id)):
        raise ValueError(f'{id!r} is not the ID of a job, which has the form queue:partition:offset')
    return match[1], f'{match[1]}:{int(match[2])}:{int(match[3])}'


async def describe(cluster: Cluster, topic: str, id: str, *options: Value, timeout: float | None = None) -> Description:
    """Returns the reply to QUEUE.DESCRIBE. A message of a missing topic or partition is unknown."""
    try:
        return as_dict(await request(cluster, Kind.READ, ['QUEUE.DESCRIBE', topic, id, *options], timeout=timeout))
    except Error as error:
        if not is_absent(error):
            raise with_upgrade_advice(error) from None
        return ABSENT


async def check_access(cluster: Cluster, topic: str, timeout: float) -> None:
    """Raises an error if the cluster is too old to wait for this topic's messages, or if the user may not."""
    if topic not in cluster.awaitable_topics:
        try:
            await request(cluster, Kind.READ, _wait_command(0.001, [encode(topic) + b':0:0']), timeout=timeout)
        except DeniedError as error:
            raise DeniedError(f'{error}; call() needs the rule (+queue.wait %R~{topic})', error.code) from None
        except Error as error:
            raise with_upgrade_advice(error) from None
        cluster.awaitable_topics.add(topic)


class Wait:
    """One caller's wait for one message. Its timeout begins now."""

    def __init__(self, cluster: Cluster, id: str, timeout: float, may_be_over: bool = True) -> None:
        self.topic, self.id = parse_id(id)
        self._is_short = may_be_over and timeout < READ_TIME
        self.end: Description | Error | None = None
        self._cluster = cluster
        self._deadline, self._reads_until = now() + timeout, now() + max(timeout, READ_TIME)

    async def run(self) -> Description:
        """Returns the description of the message once it is over, or raises JobTimeoutError."""
        if description := await self.peek(self._cluster):
            return description
        done = self._cluster.runtime.event()
        description = await self.listen(done, done.set)
        await self._cluster.runtime.wait_to_resume()
        return description

    async def peek(self, cluster: Cluster) -> Description | None:
        """Returns the description if the wait is too short for the reader, and the message has already ended."""
        if self._is_short:
            with self.reading() as timeout:
                if is_over(description := await describe(cluster, self.topic, self.id, timeout=timeout)):
                    return description
        return None

    async def listen(self, done: Event, wake: Callable[[], None]) -> Description:
        """Waits for `done`, which may belong to another runtime. The client's reader sets it by calling `wake`."""
        if (left := self._deadline - now()) > 0:
            with Reader.serving(self._cluster, self, wake):
                await done.wait(left)
        if self.end is None:
            raise self._timeout_error()
        if isinstance(self.end, Error):
            raise type(self.end)(f'cannot wait for the job {self.id}: {self.end}', self.end.code)
        return self.end

    @contextlib.contextmanager
    def reading(self) -> Iterator[float]:
        """Yields the timeout for a request of this wait, whose failure in an outage is the wait's timeout."""
        if (left := self._reads_until - now()) <= 0:
            raise self._timeout_error()
        try:
            yield left
        except TRANSIENT as error:
            raise self._timeout_error() from error

    def _timeout_error(self) -> JobTimeoutError:
        return JobTimeoutError(f'the job {self.id} has not ended in time, and may still run', 'TIMEOUT', self.id)


class Reader:
    """The waits of one client, and the thread or task that reads their ends. It ends with its last wait."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._process = cluster.enter()  # Its mutex guards the waits, the bell and `cluster.reader`.
        self._waits: dict[bytes, dict[Wait, Callable[[], None]]] = {}  # by the message's ID, oldest first
        self._bell, self._ringer = socket.socketpair()  # The reader waits for sockets, so only a socket can wake it.
        self._has_rung = False

    @staticmethod
    @contextlib.contextmanager
    def serving(cluster: Cluster, wait: Wait, wake: Callable[[], None]) -> Iterator[None]:
        """Registers a wait with the client's reader during the block, and starts one if necessary."""
        id, process = encode(wait.id), cluster.enter()
        with process.mutex:
            is_first = cluster.reader is None
            reader = cluster.reader = cluster.reader or Reader(cluster)
            reader._waits.setdefault(id, {})[wait] = wake
            reader._ring()
        try:
            if is_first:
                with reader._failing_all():
                    cluster.runtime.spawn(reader._run(wait.topic), 'synaxis-results')
            yield
        finally:
            if process is this_process():
                with process.mutex:
                    reader._waits.get(id, {}).pop(wait, None)
                    if not reader._waits.get(id):
                        reader._remove(id)

    def _ring(self) -> None:
        if not self._has_rung:
            self._ringer.send(b'!')
            self._has_rung = True

    def _remove(self, id: bytes) -> dict[Wait, Callable[[], None]]:
        """Returns the waits for a message, and stops the reader after the last ones. The caller holds the mutex."""
        waits = self._waits.pop(id, {})
        if not self._waits and self._cluster.reader is self:
            self._cluster.reader = None
            self._ring()
        return waits

    def _end(self, id: bytes, end: Description | Error) -> None:
        with self._process.mutex:
            waits = self._remove(id)
        for wait, wake in waits.items():
            wait.end = end
            wake()

    @contextlib.contextmanager
    def _failing_all(self) -> Iterator[None]:
        """Ends all waits if the block raises, because they would have no reader."""
        try:
            yield
        except BaseException as error:
            failure = error if isinstance(error, Error) else StoppedError(f'the reader has ended with {error!r}')
            while self._process is this_process() and (ids := self._take_ids()):
                for id in ids:
                    self._end(id, StoppedError('the client was closed') if self._cluster.closed else failure)
            if not isinstance(error, Exception):
                raise

    def _take_ids(self) -> list[bytes]:
        """Returns the messages to ask for, and so answers the bell."""
        with self._process.mutex:
            if self._has_rung:
                self._has_rung = False
                self._bell.recv(2)
            return [*itertools.islice(self._waits, MESSAGES_MAX)]

    async def _run(self, topic: str) -> None:
        """Reads at the leader of the first wait's topic, because any node serves the other topics too."""
        with self._bell, self._ringer, self._failing_all(), contextlib.closing(Channel(self._cluster, Lane.WAITING)) as channel:
            while self._waits:
                try:
                    await channel.converse(['QUEUE.WAIT', topic], self._converse, lambda: not self._waits or self._cluster.closed)
                except Error as error:
                    if isinstance(error, StoppedError) or needs_upgrade(error):
                        raise
                    with contextlib.suppress(*TRANSIENT):
                        await self._end_refused(channel)
                    await self._cluster.runtime.sleep(RETRY_PAUSE)

    async def _converse(self, connection: Connection, on_stall: OnStall) -> None:
        """Sends the set of waits whenever it grows, and returns when the latest request has been answered."""
        def on_silence(since: float) -> None:
            if now() >= since + BLOCK_TIME + self._cluster.timeout:
                raise LinkError('no answer in time')
            on_stall(since)

        unanswered = 0
        try:
            while self._waits:
                if (not unanswered or (self._has_rung and unanswered < UNANSWERED_MAX)) and (ids := self._take_ids()):
                    unanswered += 1
                    await connection.exchange(pack([_wait_command(BLOCK_TIME, ids)]), 0, on_silence)
                for reply in await connection.listen(self._bell if unanswered < UNANSWERED_MAX else None, on_silence):
                    unanswered -= 1
                    self._receive(checked(with_upgrade_advice(reply) if isinstance(reply, Error) else reply))
                if not unanswered:
                    return
        finally:
            if unanswered:
                connection.abort()

    def _receive(self, rows: list[Any]) -> None:
        for description in map(as_dict, rows):
            self._end(description['id'], description)

    async def _end_refused(self, channel: Channel) -> None:
        """Asks for each message separately, to end the waits for which the server has refused the whole set."""
        ids = self._take_ids()
        for id, reply in zip(ids, await channel.request(Kind.PIPELINE, *(_wait_command(0.001, [id]) for id in ids)) if ids else []):
            if not isinstance(reply, Error):
                self._receive(reply)
            elif is_absent(reply) or not may_pass(reply):
                self._end(id, ABSENT if is_absent(reply) else reply)


def _wait_command(timeout: float, ids: list[bytes]) -> Command:
    return [b'QUEUE.WAIT', milliseconds(timeout), *(word for id in ids for word in (id.rsplit(b':', 2)[0], id))]
