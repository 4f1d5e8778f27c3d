"""Reads the outcome of a job from its queue (docs/internals/libraries.md, "Tasks")."""
import asyncio
import contextlib
import json
import math
import re
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeAlias, TypeVar, cast

from ._channel import Kind, request
from ._cluster import Cluster
from ._errors import DeniedError, JobError
from ._json import NO_HOOKS, Codec
from ._protocol import as_dict, decode
from ._queue import BaseQueue
from ._result import REMOVED, Description, is_over, result_of
from ._runtime import run
from ._task_options import GROUP, TASK_HEADER
from ._time import Duration, seconds
from ._wait import Wait, describe, parse_id

if TYPE_CHECKING:
    from ._tasks import Tasks

_R = TypeVar('_R')
JobState: TypeAlias = Literal['delayed', 'ready', 'running', 'retrying', 'succeeded', 'failed', 'cancelled', 'unknown']

_STATES: dict[bytes, JobState] = {
    b'ready': 'ready', b'blocked': 'ready', b'delayed': 'delayed', b'waiting': 'delayed', b'in_flight': 'running',
    b'retrying': 'retrying', b'succeeded': 'succeeded', b'dead': 'failed', b'discarded': 'failed',
    **{state: 'cancelled' for state in REMOVED}}
_FAILURE = re.compile(r'(?:([\w$.<>]+): )?(.*?)(?:\n    at |; (?:caused by|while handling|including) |\Z)', re.DOTALL)


def to_datetime(unix_ms: int | None) -> datetime | None:
    return None if unix_ms is None else datetime.fromtimestamp(unix_ms / 1000, timezone.utc)


@dataclass(frozen=True)
class Failure:
    """The error of a job's last attempt. `type` is the name of the exception's class, or '' if that is not known."""
    type: str
    message: str
    traceback: str  # the error, its causes, and its frames, of which the innermost comes first

    def __str__(self) -> str:
        return f'{self.type}: {self.message}' if self.type else self.message


@dataclass(frozen=True)
class JobStatus:
    """What has become of a job. A field is None if the queue does not know it."""
    id: str
    state: JobState
    attempts: int
    error: Failure | None = None
    task: str | None = None
    progress: Any = None
    result: Any = None
    enqueued_at: datetime | None = None
    started_at: datetime | None = None  # when the first attempt began
    finished_at: datetime | None = None
    outcome: str | None = None  # 'succeeded', 'discarded', 'cancelled', 'purged', 'skipped' or 'expired'


def failure_from_reason(reason: bytes) -> Failure:
    match = _FAILURE.match(text := reason.decode('utf-8', 'replace'))
    assert match
    return Failure((match[1] or '').rpartition('.')[2], match[2], text)


def status_from(id: str, description: Description, codec: Codec = NO_HOOKS) -> JobStatus:
    state, field = description['state'], description.get
    task, result, progress = as_dict(field('headers') or []).get(TASK_HEADER), None, field('progress')
    with contextlib.suppress(JobError):
        result = result_of(id, description, codec) if state == b'succeeded' else None
    with contextlib.suppress(ValueError, RecursionError):
        progress = json.loads(progress) if progress else None
    error = failure_from_reason(description['reason']) if field('reason') and state != b'succeeded' else None
    finished = field('died') if state == b'dead' else field('ended')
    return JobStatus(id, _STATES.get(state, 'unknown'), field('deliveries') or 0, error, task and decode(task),
                     codec.restored(progress), result, to_datetime(field('published')), to_datetime(field('started')),
                     to_datetime(finished), decode(state) if state in (b'succeeded', b'discarded', *REMOVED) else None)


class Job(Generic[_R]):
    """One call of a task, which Task.enqueue() and Tasks.job() return. The methods for asyncio begin with `a`."""

    def __init__(self, app: 'Tasks', id: str) -> None:
        self.id = id
        self.queue = parse_id(id)[0]
        self._app = app
        self._is_new = False  # This process has enqueued the job, so release 0.10.0 has not.

    def status(self) -> JobStatus:
        """Returns the job's state, with its progress, result or error."""
        return run(self._status(self._cluster()))

    def wait(self, timeout: Duration | None = None) -> JobStatus:
        """Returns the status once the job has ended, however it did. After `timeout`, it raises JobTimeoutError."""
        return status_from(self.id, self._end(self._wait(timeout)), self._app._codec)

    def result(self, timeout: Duration | None = None) -> _R:
        """Waits as wait() does, and returns the result, or raises JobError with the code DEAD, CANCELLED or NORESULT."""
        return cast(_R, result_of(self.id, self._end(self._wait(timeout)), self._app._codec, 'CANCELLED'))

    def cancel(self, *, force: bool = False) -> bool:
        """Deletes the job, and returns False if it had ended. Without `force`, a running job is not cancelled.

        A running job notices within 10 s, as in Queue.cancel(), and can commit neither its result nor its chain.
        """
        return run(self._cancel(self._cluster(), force))

    def promote(self) -> bool:
        """Makes a delayed or retrying job ready now, and returns False if it was neither."""
        return run(self._promote(self._cluster()))

    async def astatus(self) -> JobStatus:
        return await self._status(self._cluster(on_loop=True))

    async def await_end(self, timeout: Duration | None = None) -> JobStatus:
        """Is wait() for asyncio. It occupies no thread while it waits."""
        return status_from(self.id, await self._await_end(self._wait(timeout)), self._app._codec)

    async def aresult(self, timeout: Duration | None = None) -> _R:
        return cast(_R, result_of(self.id, await self._await_end(self._wait(timeout)), self._app._codec, 'CANCELLED'))

    async def acancel(self, *, force: bool = False) -> bool:
        return await self._cancel(self._cluster(on_loop=True), force)

    async def apromote(self) -> bool:
        return await self._promote(self._cluster(on_loop=True))

    def __repr__(self) -> str:
        return f'<synaxis.Job {self.id}>'

    def _cluster(self, on_loop: bool = False) -> Cluster:
        if self.id in self._app._captured_ids:
            raise TypeError('this job was captured by a test, and never enqueued: pass its call to run_task()')
        return self._app._cluster(on_loop)

    async def _status(self, cluster: Cluster) -> JobStatus:
        return status_from(self.id, await self._with_old_record(cluster, await self._describe(cluster)), self._app._codec)

    async def _cancel(self, cluster: Cluster, force: bool) -> bool:
        # QUEUE.CANCEL would also delete a dead letter.
        return not is_over(await self._describe(cluster)) and await BaseQueue(cluster, self.queue).cancel(self.id, force=force) > 0

    async def _promote(self, cluster: Cluster) -> bool:
        return not is_over(await self._describe(cluster)) and await BaseQueue(cluster, self.queue).promote([self.id]) > 0

    async def _describe(self, cluster: Cluster, *options: str) -> Description:
        return await describe(cluster, self.queue, self.id, 'GROUP', GROUP, *options)

    def _wait(self, timeout: Duration | None) -> Wait:
        return Wait(self._cluster(), self.id, math.inf if timeout is None else seconds('timeout', timeout))

    def _end(self, wait: Wait) -> Description:
        return run(self._with_old_record(self._cluster(), run(wait.run()), wait))

    async def _await_end(self, wait: Wait) -> Description:
        """Lets the blocking client's reader wake a task, so that one connection serves all threads and event loops."""
        loop, cluster = asyncio.get_running_loop(), self._cluster(on_loop=True)
        done = cluster.runtime.event()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # The event loop has been closed.
                loop.call_soon_threadsafe(done.set)

        return await self._with_old_record(cluster, await wait.peek(cluster) or await wait.listen(done, wake), wait)

    async def _with_old_record(self, cluster: Cluster, description: Description, wait: Wait | None = None) -> Description:
        """Adds what release 0.10.0 has stored in keys. The field `record` has the rest, for Django's backend."""
        state = description['state']
        if not ((state == b'finished' and not self._is_new) or (state == b'succeeded' and description['result'] is None)):
            return description
        tagged = self.queue if re.match(r'[^{]*\{[^}]+\}', self.queue) else f'{{{self.queue}}}'
        key = f'{tagged}:task{self.id[len(self.queue):]}'
        try:
            with wait.reading() if wait else contextlib.nullcontext() as timeout:
                stored, cancelled_at, call = await request(cluster, Kind.READ, ['MGET', key, f'{key}:cancel', f'{key}:call'], timeout=timeout)
        except DeniedError:
            return description
        record = json.loads(stored or '{}')
        if record.get('state') == 'succeeded' and description.get('published') in (None, record['enqueued_at']):
            return {**description, 'state': b'succeeded', 'deliveries': record['attempts'], 'record': record,
                    'headers': [b'task', record['task'].encode()], 'published': record['enqueued_at'],
                    'started': record['started_at'], 'ended': record['finished_at'], 'result_type': b'json',
                    **{name: json.dumps(record.get(name)).encode() for name in ('result', 'progress')}}
        if cancelled_at and state == b'finished':
            call = json.loads(call or '{}')
            return {**description, 'state': b'cancelled', 'record': {'task': call.get('task'), 'django': call}}
        return description
