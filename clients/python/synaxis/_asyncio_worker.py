"""Runs a worker's handlers as tasks, and keeps its deliveries safe when the event loop is busy or shuts down."""
import asyncio
import contextvars
import inspect
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from typing import Any

from ._asyncio_runtime import AsyncioRuntime, keep_alive, paced_tasks
from ._delivery import NOT_EXTENDED, Delivery
from ._errors import StoppedError
from ._runtime import Work
from ._time import now
from ._worker import Worker

TIME_SLICE = 0.02  # how long handlers may start or resume before the worker's own requests get the event loop
CATCH_UP_MAX = 1.0  # how long the next handler waits for those requests
CATCH_UP_INTERVAL = 0.001
WAKE_UP_TURNS = 8  # Within this many turns of the event loop, a timer that is due has led to its request.

# A handler's subtasks inherit this.
_current_delivery: contextvars.ContextVar[Delivery] = contextvars.ContextVar('synaxis_delivery')


def _may_be_from_keyboard(error: BaseException) -> bool:
    """Returns True if Ctrl-C may have raised this in a handler. From Python 3.11 on, asyncio.run() prevents that."""
    return (isinstance(error, KeyboardInterrupt) and threading.current_thread() is threading.main_thread()
            and signal.getsignal(signal.SIGINT) is signal.default_int_handler)


def _may_be_from_subtask(error: SystemExit, delivery: Delivery) -> bool:
    """Returns True if a subtask of the delivery's handler may have ended the event loop with this exception."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    for frame in frames:
        handle = frame.f_locals.get('self')
        # Handle.get_context() exists only from Python 3.12 on.
        if isinstance(handle, asyncio.Handle) and (context := getattr(handle, '_context', None)) is not None:
            return context.get(_current_delivery) is delivery
    # Other event loops do not reveal which task was running.
    return any(frame.f_code.co_flags & inspect.CO_COROUTINE for frame in frames)


class _WorkerTask(asyncio.Task[None]):
    """A task that passes its cancellation on to its worker, and ends when it has settled its messages.

    A shutdown cancels all tasks, including shielded ones and those that have not started. An interrupted
    acknowledgement or QUEUE.LEAVE would let deliveries time out, which counts as their failure.
    """
    worker: 'AsyncioWorker'

    def cancel(self, msg: Any = None) -> bool:
        if self.done():
            return False
        self.worker.cancel()
        return True


class _Slice:
    """A period in which handlers run. Those that come too late wait for one of its events."""

    def __init__(self) -> None:
        self.ends_at = now() + TIME_SLICE
        self.may_resume, self.may_start = asyncio.Event(), asyncio.Event()


class AsyncioWorker(Worker):
    """One call of the asyncio API's Queue.work()."""
    _slice: _Slice | None = None

    def spawn(self, work: Work, name: str) -> None:
        task = _WorkerTask(work, name=name)
        task.worker = self
        keep_alive(task)

    def spawn_or_run(self, work: Callable[[], Work], name: str) -> None:
        self.spawn(work(), name)

    def cancel(self) -> None:
        # asyncio.run() cancels the tasks while the exception that has ended the event loop propagates. If a job has
        # caused that, its delivery must count, or it would end one worker after another forever.
        if not self.is_cancelled and isinstance(error := sys.exc_info()[1], SystemExit):
            for delivery in self.deliveries():
                delivery.has_exited = delivery.has_started and _may_be_from_subtask(error, delivery)
        super().cancel()

    async def run_handler(self, handler: Callable[[], object], delivery: Delivery) -> tuple[object, BaseException | None]:
        """Runs a handler in a task of its own, and returns its result and its exception."""
        task = asyncio.create_task(self._call(handler, delivery), name='synaxis-handler')
        delivery.cancel = task.cancel
        try:
            paced_tasks[task] = self._wait_to_resume
            await asyncio.wait([task])
        finally:
            del paced_tasks[task]
        try:
            result, failure = task.result()
        except (asyncio.CancelledError, KeyboardInterrupt) as error:
            result, failure = None, error
            if isinstance(error, asyncio.CancelledError) and delivery.lost and not (delivery.is_overdue or delivery.stale):
                failure = TimeoutError(NOT_EXTENDED)
                failure.__cause__ = error
        if delivery.has_exited:
            delivery.is_excused = False
            return None, RuntimeError('the event loop was shut down')
        # A shutdown may close the client before it cancels the tasks, which makes the handlers' calls fail.
        if not delivery.has_started or (self.cluster.closed and isinstance(failure, (ValueError, StoppedError))):
            delivery.is_excused = True
        return result, failure

    async def _call(self, handler: Callable[[], object], delivery: Delivery) -> tuple[object, BaseException | None]:
        if not await self._wait_to_start(delivery):
            return None, None
        _current_delivery.set(delivery)
        try:
            with delivery.timed():
                result = handler()
                while inspect.isawaitable(result):
                    result = await result
            return result, None
        except BaseException as error:  # SystemExit would otherwise end the event loop.
            if isinstance(error, asyncio.CancelledError) or _may_be_from_keyboard(error):
                raise
            return None, error

    async def _wait_to_start(self, delivery: Delivery) -> bool:
        """Waits if other handlers have just blocked the event loop. Returns False if this one should not start."""
        while spent := self._spent_slice():
            await spent.may_start.wait()
            if delivery.lost or self.should_stop():
                return False
        return True

    async def _wait_to_resume(self) -> None:
        while spent := self._spent_slice():
            await spent.may_resume.wait()

    def _spent_slice(self) -> _Slice | None:
        """Returns the current slice if its time is up. It begins one if there is none."""
        if self._slice:
            return self._slice if now() >= self._slice.ends_at else None
        self._slice = _Slice()
        self.spawn(self._end_slice(self._slice), 'synaxis-slice')
        return None

    async def _end_slice(self, current: _Slice) -> None:
        """Runs in the turn of the event loop after the one in which the slice began."""
        try:
            if now() >= current.ends_at:
                await self._catch_up()
        finally:
            self._slice = None
            current.may_resume.set()  # These go first, because their time limits are running.
            current.may_start.set()

    async def _catch_up(self) -> None:
        """Waits for the acknowledgements, commits, extensions and lock renewals that are due."""
        runtime = self.cluster.runtime
        assert isinstance(runtime, AsyncioRuntime)
        for _ in range(WAKE_UP_TURNS):
            await asyncio.sleep(0)
        deadline, due = now() + CATCH_UP_MAX, self._settling() | runtime.urgent_requests()
        while due and now() < deadline and not self.is_cancelled:
            await asyncio.sleep(CATCH_UP_INTERVAL)
            due &= self._settling() | runtime.urgent_requests()

    def _settling(self) -> set[object]:
        return {delivery for delivery in self.deliveries() if delivery.committing or delivery.is_settling}
