"""Waits for the results of Queue.call().

All calls of a client to one topic share a stream, and one thread or task that reads it. That reader also asks for the
states of their messages, because no worker reports a job that has crashed it, was cancelled or has expired.
"""
import contextlib
import json
import secrets
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from ._channel import Kind, Lane, request
from ._cluster import Cluster
from ._errors import DeniedError, Error, JobError, JobTimeoutError, StoppedError, may_pass
from ._outcome import split_reason
from ._process import this_process
from ._protocol import Command, as_dict, decode, encode
from ._result import REPLY_HEADER, results_key
from ._runtime import Event, Stop
from ._time import TICK, milliseconds, now

CHECK_INTERVAL = 1.0
CHECK_TIMEOUT = 3.0  # how long an unavailable partition may hold up the results of the others
CHECK_COUNT_MAX = 1000
READ_COUNT_MAX = 100
NO_RESULT = ('it ended without a result: it was cancelled or has expired, its worker is too old to store results or '
             'was refused when it tried, or the result was evicted')


@dataclass(eq=False)
class _Call:
    number: bytes  # These have a fixed width, and sort in the order in which the calls began.
    group: str
    done: Event
    message_id: str = ''
    state: str = ''  # This is from the latest check.
    is_committing: bool = False  # Its message may be finished while its handler still runs.
    was_nacked: bool = False
    # The outcome is the kind and the value of an entry, or the reader's error.
    outcome: tuple[bytes, bytes] | Error | None = None

    def result(self) -> Any:
        """Returns the handler's result, or raises the reason why there is none."""
        if self.outcome is None:
            known = self.state and f'; its last known state is {self.state}'
            raise JobTimeoutError(f'the job {self.message_id} has not returned in time, and may still run{known}',
                                  'TIMEOUT', self.message_id)
        if isinstance(self.outcome, Error):
            raise type(self.outcome)(f'cannot wait for the job {self.message_id}: {self.outcome}', self.outcome.code)
        kind, value = self.outcome
        if kind == b'bytes':
            return value
        if kind == b'json':
            with contextlib.suppress(ValueError, RecursionError):
                return json.loads(value)
            kind, value = b'invalid', b'the result cannot be parsed as JSON'
        code = {b'invalid': 'BADRESULT', b'error': 'FAILED', b'dead': 'DEAD', b'missing': 'NORESULT'}[kind]
        reason, trace = split_reason(value)
        text = f'the job {self.message_id} failed: {reason}\n{trace}'.rstrip()
        raise JobError(text, code, self.message_id, reason, trace)


class Inbox:
    """The waiting calls of one client to one topic. Nothing waits while it holds the mutex."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self._cluster = cluster
        self._topic = topic
        self._id = secrets.token_hex(16).encode()
        self._key = results_key(topic, self._id)
        self._process = this_process()
        self._mutex = threading.Lock()
        self._calls: dict[bytes, _Call] = {}
        self._begun = 0
        self._reader: object = None  # This identifies the current reader. An earlier one may still be ending.
        self._is_probed = False

    async def call(self, publish: Command, group: str, timeout: float) -> Any:
        """Sends a QUEUE.PUBLISH with the reply header, and returns the result of that consumer group's handler."""
        deadline = now() + timeout
        if not self._is_probed:
            await self._probe(group, min(timeout, self._cluster.timeout))
        with self._waiting(group) as call:
            command = [*publish, 'HEADER', REPLY_HEADER, b':'.join([self._id, call.number, encode(group)])]
            call.message_id = decode(await request(self._cluster, Kind.IDEMPOTENT, command,
                                                   timeout=min(deadline - now(), self._cluster.timeout)))
            await call.done.wait(max(deadline - now(), 0))
        await self._cluster.runtime.wait_to_resume()
        return call.result()

    async def _probe(self, group: str, timeout: float) -> None:
        """Tries the reader's commands, so that nothing is published if the cluster is too old or refuses them."""
        commands: list[Command] = [['QUEUE.STATE', self._topic, 'GROUP', group, 'ID', encode(self._topic) + b':0:0'],
                                   ['XREAD', 'COUNT', 1, 'STREAMS', self._key, '$'], ['XDEL', self._key, '0-1']]
        for reply in await request(self._cluster, Kind.PIPELINE, *commands, timeout=timeout):
            if isinstance(reply, DeniedError):
                raise DeniedError(f'{reply}; call() needs the rules (+queue.state %R~{self._topic}) '
                                  f'(+xread +xdel ~{self._topic}:results:*)', reply.code)
            if isinstance(reply, Error) and not may_pass(reply):
                raise reply
        self._is_probed = True

    @contextlib.contextmanager
    def _waiting(self, group: str) -> Iterator[_Call]:
        """Registers a call, and starts a reader if it is the only one."""
        with self._mutex:
            call = _Call(b'%016x' % self._begun, group, self._cluster.runtime.event())
            self._begun += 1
            self._calls[call.number] = call
            if is_first := self._reader is None:
                reader = self._reader = object()
        try:
            if is_first:
                with self._failing_all(reader):
                    self._cluster.runtime.spawn(self._run(reader), 'synaxis-results')
            yield call
        finally:
            self._finish(call, None)

    def _finish(self, call: _Call, outcome: tuple[bytes, bytes] | Error | None) -> None:
        """Ends a call, unless it has already ended. The reader stops after the last one."""
        with self._mutex:
            if self._calls.pop(call.number, None):
                call.outcome = outcome
            if not self._calls:
                self._reader = None
        call.done.set()

    @contextlib.contextmanager
    def _failing_all(self, reader: object) -> Iterator[None]:
        """Ends all calls if the block raises, and so leaves them without a reader."""
        try:
            yield
        except BaseException as error:
            calls = []
            with self._mutex:
                if self._reader is reader:
                    calls, self._reader, self._is_probed = list(self._calls.values()), None, False
            failure = error if isinstance(error, Error) else StoppedError(f'the reader has ended with {error!r}')
            for call in calls:
                self._finish(call, StoppedError('the client was closed') if self._cluster.closed else failure)
            if not isinstance(error, Exception):
                raise

    async def _run(self, reader: object) -> None:
        def stop() -> bool:
            return self._reader is not reader or self._cluster.closed

        check_at = now() + CHECK_INTERVAL
        finished: dict[_Call, bytes] = {}
        with self._failing_all(reader):
            while self._reader is reader and self._process is this_process():
                try:
                    await self._read(finished, 0 if finished else check_at - now(), stop)
                    is_due = now() >= check_at
                    try:
                        await self._check(finished, is_due, stop)
                    finally:
                        check_at = now() + CHECK_INTERVAL if is_due else check_at
                except Error as error:
                    if not may_pass(error):
                        raise
                    await self._cluster.runtime.sleep(TICK)

    async def _read(self, finished: dict[_Call, bytes], wait: float, stop: Stop) -> None:
        """Passes the stream's first entries to their calls, and deletes them.

        A result is stored before its message is finished. A call in `finished` therefore has none if the stream is
        empty, or has been read as far as an entry of a call that began later.
        """
        block: Command = ['BLOCK', milliseconds(wait)] if wait > 0 else []
        command: Command = ['XREAD', 'COUNT', READ_COUNT_MAX, *block, 'STREAMS', self._key, 0]
        reply = await request(self._cluster, Kind.READ, command, timeout=CHECK_INTERVAL + self._cluster.timeout,
                              stop=stop, lane=Lane.WAITING)
        entries = reply[0][1] if reply else []
        latest = max((self._receive(as_dict(fields)) for _, fields in entries), default=None)
        for call, later in list(finished.items()):
            if latest is None or latest >= later:
                del finished[call]
                if not call.is_committing:
                    self._finish(call, (b'missing', NO_RESULT.encode()))
        if entries:
            await request(self._cluster, Kind.READ, ['XDEL', self._key, *(entry_id for entry_id, _ in entries)],
                          lane=Lane.WAITING)

    def _receive(self, entry: dict[str, bytes]) -> bytes:
        """Applies an entry, and returns the number of its call, or nothing if that is not waiting."""
        if not (call := self._calls.get(entry.get('call', b''))):
            return b''
        kind = entry.get('kind', b'')
        if kind in (b'bytes', b'json', b'invalid', b'error'):
            self._finish(call, (kind, entry.get('value', b'')))
        call.is_committing |= kind == b'committing'
        call.was_nacked |= kind == b'nacked'
        return call.number

    async def _check(self, finished: dict[_Call, bytes], checks_all: bool, stop: Stop) -> None:
        """Ends the calls whose messages are dead. Finished ones go into `finished`, with the next call's number."""
        by_group: dict[str, list[_Call]] = {}
        for call in list(self._calls.values()):
            if call.message_id and (checks_all or call.was_nacked) and call not in finished:
                call.was_nacked = False
                by_group.setdefault(call.group, []).append(call)
        for group, calls in by_group.items():
            for start in range(0, len(calls), CHECK_COUNT_MAX):
                part = calls[start:start + CHECK_COUNT_MAX]
                for call, fields in zip(part, await self._states(group, part, stop)):
                    call.state = decode(fields['state'])
                    if fields['state'] == b'dead':
                        self._finish(call, (b'dead', fields['reason'] or b'it has used up its deliveries'))
                    elif fields['state'] in (b'finished', b'unknown'):
                        finished[call] = b'%016x' % self._begun

    async def _states(self, group: str, calls: list[_Call], stop: Stop) -> list[dict[str, Any]]:
        command = ['QUEUE.STATE', self._topic, 'GROUP', group, 'ID', *(call.message_id for call in calls)]
        try:
            rows = await request(self._cluster, Kind.READ, command, timeout=CHECK_TIMEOUT, stop=stop, lane=Lane.WAITING)
        except Error as error:
            if error.code != 'NOTOPIC':
                raise
            return [{'state': b'unknown'}] * len(calls)
        return [as_dict(row) for row in rows]
