"""Lets the blocking API and the asyncio API share their logic.

That logic is written as coroutines that wait only through a Runtime. The coroutines of the blocking runtime block their
thread and never suspend, so run() can complete them without an event loop.
"""
import abc
import contextlib
import functools
import inspect
import select
import socket
import threading
import time
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, ParamSpec, TypeAlias, TypeVar

from ._time import TICK

_P = ParamSpec('_P')
_T = TypeVar('_T')
Work: TypeAlias = Coroutine[Any, Any, None]
Stop: TypeAlias = Callable[[], bool]  # A wait ends when this returns True.

CLEANUP_WAIT = 0.5


class Event(abc.ABC):
    """A flag that can be set once."""

    @abc.abstractmethod
    def set(self) -> None:
        """Sets the flag, and wakes those who wait."""

    @abc.abstractmethod
    async def wait(self, timeout: float) -> bool:
        """Returns whether the flag was set within `timeout` seconds."""


class Runtime(abc.ABC):
    """The ways in which one client waits and runs work in the background."""
    is_blocking: bool
    idle_connections_max: int
    # Timers stand still while the machine is suspended, so a held lock reads the clock at least this often.
    clock_interval: float

    @abc.abstractmethod
    def event(self) -> Event:
        """Returns an event that is not set."""

    @abc.abstractmethod
    async def sleep(self, duration: float) -> None:
        """Waits for that many seconds."""

    @abc.abstractmethod
    async def wait_for_socket(self, sock: socket.socket, writing: bool) -> bool:
        """Returns whether the socket became readable, or writable, within one TICK."""

    @abc.abstractmethod
    def spawn(self, work: Work, name: str) -> None:
        """Starts a thread or a task."""

    @abc.abstractmethod
    def turn(self, urgent: bool, deadline: float) -> contextlib.AbstractAsyncContextManager[None]:
        """Limits the number of short requests that use a connection at once. Urgent ones have a limit of their own."""

    async def wait_to_resume(self) -> None:
        """Delays a handler that has received a reply, if others have just blocked the event loop. Threads never wait."""

    async def dispatch(self, work: Work, name: str) -> None:
        """Starts a task in asyncio, and runs the work inline in the blocking API."""
        if self.is_blocking:
            await work
        else:
            self.spawn(work, name)

    async def clean_up(self, work: Work) -> None:
        """Waits briefly for work that continues in the background, even if the caller is interrupted again."""
        done = self.event()

        async def finish() -> None:
            try:
                await work
            finally:
                done.set()

        finishing = finish()
        # The end of asyncio.run() may cancel the task before it starts, and Python would warn of the unused work.
        weakref.finalize(finishing, work.close).atexit = False
        try:
            self.spawn(finishing, 'synaxis-cleanup')
        except RuntimeError:  # The interpreter or the event loop is shutting down.
            work.close()
        else:
            await done.wait(CLEANUP_WAIT)


class _BlockingEvent(Event):
    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, timeout: float) -> bool:
        return self._event.wait(timeout)


class BlockingRuntime(Runtime):
    """Uses threads. It looks up `threading` and `select` at each call, so gevent may patch them at any time."""
    is_blocking = True
    idle_connections_max = 64
    clock_interval = TICK

    def event(self) -> Event:
        return _BlockingEvent()

    async def sleep(self, duration: float) -> None:
        time.sleep(duration)

    async def wait_for_socket(self, sock: socket.socket, writing: bool) -> bool:
        if not hasattr(select, 'poll'):
            return any(select.select([] if writing else [sock], [sock] if writing else [], [sock], TICK))
        poller = select.poll()
        poller.register(sock, select.POLLOUT if writing else select.POLLIN)
        return bool(poller.poll(TICK * 1000))

    def spawn(self, work: Work, name: str) -> None:
        try:
            threading.Thread(target=run, args=(work,), name=name, daemon=True).start()
        except RuntimeError:
            work.close()
            raise

    def turn(self, urgent: bool, deadline: float) -> contextlib.AbstractAsyncContextManager[None]:
        return contextlib.nullcontext()  # The application's threads are the limit.


def run(coroutine: Coroutine[Any, Any, _T]) -> _T:
    """Returns the result of a coroutine that waits only through the blocking runtime."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: _T = end.value
        return result
    except RuntimeError as error:
        # A coroutine cannot raise StopIteration, but the application's loader can.
        if isinstance(error.__cause__, StopIteration) and str(error) == 'coroutine raised StopIteration':
            raise error.__cause__ from None
        raise
    raise AssertionError('a coroutine of the blocking runtime was suspended')


def blocking(method: Callable[Concatenate[Any, _P], Coroutine[Any, Any, _T]]) -> Callable[Concatenate[Any, _P], _T]:
    """Returns a method with the same signature that runs `method` on its object's `_core`."""
    def call(self: Any, /, *arguments: _P.args, **options: _P.kwargs) -> _T:
        return run(method(self._core, *arguments, **options))
    functools.update_wrapper(call, method)
    # unittest.mock would follow __wrapped__, and take the method for an async one.
    del vars(call)['__wrapped__']
    vars(call)['__signature__'] = inspect.signature(method)
    return call
