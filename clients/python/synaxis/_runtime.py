"""Lets the blocking API and the asyncio API share their logic.

That logic is written as coroutines that wait only through a Runtime. The coroutines of the blocking runtime block their
thread and never suspend, so run() can complete them without an event loop.
"""
import abc
import contextlib
import functools
import inspect
import logging
import math
import select
import socket
import threading
import time
import weakref
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Concatenate, ParamSpec, TypeAlias, TypeVar

from . import _uwsgi
from ._time import TICK, now

_P = ParamSpec('_P')
_T = TypeVar('_T')
Work: TypeAlias = Coroutine[Any, Any, None]
Stop: TypeAlias = Callable[[], bool]  # A wait ends when this returns True.
Step: TypeAlias = Callable[[], float]  # It returns the seconds until its next call, or infinity for none.

CLEANUP_WAIT = 0.5


class Event(abc.ABC):
    """A flag that can be set once."""

    @abc.abstractmethod
    def set(self) -> None:
        """Sets the flag, and wakes those who wait."""

    @abc.abstractmethod
    async def wait(self, timeout: float) -> bool:
        """Returns whether the flag was set within `timeout` seconds."""


class Ticker(abc.ABC):
    """Calls a Step in the background whenever that is due. It uses no resources while no call is."""

    @abc.abstractmethod
    def call_within(self, delay: float) -> None:
        """Brings the next call forward if necessary. It raises RuntimeError if no thread can be started."""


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
    def ticker(self, step: Step, name: str) -> Ticker:
        """Returns a ticker for which no call is due yet."""

    @abc.abstractmethod
    async def sleep(self, duration: float) -> None:
        """Waits for that many seconds."""

    @abc.abstractmethod
    async def wait_for_socket(self, sock: socket.socket, writing: bool, bell: socket.socket | None = None) -> bool:
        """Returns whether the socket became readable, or writable, or `bell` readable, within one TICK."""

    @abc.abstractmethod
    def spawn(self, work: Work, name: str) -> None:
        """Starts a thread or a task."""

    @abc.abstractmethod
    def turn(self, urgent: bool, shared: bool, deadline: float) -> contextlib.AbstractAsyncContextManager[None]:
        """Limits the number of short requests that use a connection at once. Urgent ones have a limit of their own.

        A request on a `shared` connection never waits.
        """

    async def wait_to_resume(self) -> None:
        """Delays a handler that has received a reply, if others have just blocked the event loop. Threads never wait."""

    def spawn_or_run(self, work: Callable[[], Work], name: str) -> None:
        """Starts work that must not be skipped. If the process cannot start a thread, the caller does it."""
        try:
            self.spawn(work(), name)
        except RuntimeError:
            if not self.is_blocking:
                raise
            try:
                run(work())
            except (Exception, SystemExit):  # A thread's failure would not have reached the caller either.
                logging.getLogger('synaxis').exception('%s has failed', name)

    async def for_each(self, items: Sequence[_T], work: Callable[[_T], Work]) -> None:
        """Works on all items concurrently, on the last one inline. It raises the first failure once all have ended."""
        ended = [self.event() for _ in items]
        failures: list[Exception] = []

        async def finish(index: int) -> None:
            try:
                await work(items[index])
            except Exception as error:
                failures.append(error)
            finally:
                ended[index].set()

        for index in range(len(items) - 1):
            self.spawn_or_run(functools.partial(finish, index), 'synaxis-each')
        if items:
            await finish(-1)
        for event in ended:
            await event.wait(math.inf)
        if failures:
            raise failures[0]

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
        weakref.finalize(finishing, work.close).atexit = not self.is_blocking  # A thread may still be running it.
        try:
            self.spawn(finishing, 'synaxis-cleanup')
        except RuntimeError:  # The interpreter or the event loop is shutting down.
            work.close()
        else:
            await done.wait(CLEANUP_WAIT)


class BlockingEvent(Event):
    """Unlike threading.Event, this is cheap to create, and has no mutex that Ctrl-C or a fork could leave locked."""

    def __init__(self) -> None:
        self._is_set = False
        self._waiters: list[threading.Lock] = []

    def set(self) -> None:
        self._is_set = True
        for waiter in self._waiters.copy():
            try:
                waiter.release()
            except RuntimeError:  # It has been woken before.
                pass

    async def wait(self, timeout: float) -> bool:
        waiter = threading.Lock()
        waiter.acquire()
        self._waiters.append(waiter)
        try:
            if not self._is_set and timeout > 0:
                waiter.acquire(timeout=timeout if timeout < threading.TIMEOUT_MAX else -1)
        finally:
            self._waiters.remove(waiter)
        return self._is_set


class _ThreadTicker(Ticker):
    def __init__(self, runtime: Runtime, step: Step, name: str) -> None:
        self._runtime = runtime
        self._step = step
        self._name = name
        self._mutex = threading.Lock()
        self._due_at = math.inf
        self._woken = runtime.event()
        self._is_running = False  # The thread sets this itself, so that nobody relies on a start that then fails.

    def call_within(self, delay: float) -> None:
        with self._mutex:
            if (due_at := now() + delay) < self._due_at:
                self._woken.set()
                self._due_at = due_at
            if self._is_running:
                return
        self._runtime.spawn(self._run(), self._name)

    async def _run(self) -> None:
        with self._mutex:
            if self._is_running:
                return
            self._is_running = True
        try:
            await self._call_while_due()
        except BaseException:
            self._is_running = False  # The next caller starts another thread.
            raise

    async def _call_while_due(self) -> None:
        while True:
            with self._mutex:
                self._woken = self._runtime.event()
                if (delay := self._due_at - now()) == math.inf:
                    self._is_running = False
                    return
                if delay <= 0:
                    self._due_at = math.inf
            if delay > 0:
                await self._woken.wait(delay)
            else:
                self.call_within(self._step())


class BlockingRuntime(Runtime):
    """Uses threads. It looks up `threading` and `select` at each call, so gevent may patch them at any time."""
    is_blocking = True
    idle_connections_max = 64
    clock_interval = TICK

    def event(self) -> Event:
        return BlockingEvent()

    def ticker(self, step: Step, name: str) -> Ticker:
        return _ThreadTicker(self, step, name)

    async def sleep(self, duration: float) -> None:
        time.sleep(duration)

    async def wait_for_socket(self, sock: socket.socket, writing: bool, bell: socket.socket | None = None) -> bool:
        if not hasattr(select, 'poll'):
            readers = [] if writing else [sock, bell] if bell else [sock]
            return any(select.select(readers, [sock] if writing else [], [sock], TICK))
        poller = select.poll()
        poller.register(sock, select.POLLOUT if writing else select.POLLIN)
        if bell:
            poller.register(bell, select.POLLIN)
        return bool(poller.poll(TICK * 1000))

    def spawn(self, work: Work, name: str) -> None:
        try:
            _uwsgi.check_thread(name)
            threading.Thread(target=run, args=(work,), name=name, daemon=True).start()
        except RuntimeError:
            work.close()
            raise

    def turn(self, urgent: bool, shared: bool, deadline: float) -> contextlib.AbstractAsyncContextManager[None]:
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
