"""The Runtime of the asyncio API. It avoids asyncio.wait_for(), which can swallow a cancellation before Python 3.12."""
import asyncio
import collections
import contextlib
import contextvars
import math
import socket
from collections.abc import Awaitable, Callable

from ._errors import UnavailableError
from ._runtime import Event, Runtime, Step, Ticker, Work
from ._time import DAY, TICK, now

TURNS = 16
# A request gives up its turn after this long, so that a few stalled ones do not hold up the rest.
TURN_TIME_MAX = 0.5
_TIMER_MAX = 365 * DAY  # Not every event loop accepts an infinite delay.

_tasks: set[asyncio.Task[None]] = set()  # An event loop keeps only weak references to its tasks.
# This maps the task of each running handler to its worker's implementation of wait_to_resume().
paced_tasks: dict[object, Callable[[], Awaitable[None]]] = {}


def keep_alive(task: asyncio.Task[None]) -> None:
    """Protects a task from the garbage collector until it is done."""
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)


def _wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


class _Event(Event):
    def __init__(self) -> None:
        self.is_set = False
        self._waiters: dict[asyncio.Future[None], None] = {}  # in the order of arrival

    def set(self) -> None:
        self.is_set = True
        for waiter in self._waiters:
            _wake(waiter)

    async def wait(self, timeout: float) -> bool:
        if not self.is_set:
            loop = asyncio.get_running_loop()
            waiter = loop.create_future()
            timer = loop.call_later(min(timeout, _TIMER_MAX), _wake, waiter)
            self._waiters[waiter] = None
            try:
                await waiter
            finally:
                del self._waiters[waiter]
                timer.cancel()
        return self.is_set


class _Turns:
    """Admits TURNS requests at once, in the order of arrival."""

    def __init__(self) -> None:
        self._admitted: set[_Event] = set()
        self._waiting: collections.OrderedDict[_Event, None] = collections.OrderedDict()

    def add(self, ticket: _Event) -> None:
        self._waiting[ticket] = None
        self._admit()

    def remove(self, ticket: _Event) -> None:
        self._waiting.pop(ticket, None)
        self._admitted.discard(ticket)
        self._admit()

    def tickets(self) -> set[object]:
        return {*self._admitted, *self._waiting}

    def _admit(self) -> None:
        while self._waiting and len(self._admitted) < TURNS:
            ticket, _ = self._waiting.popitem(last=False)
            self._admitted.add(ticket)
            ticket.set()


class _Turn(_Event):
    """One request's place among the turns. The event is set when it is admitted."""

    def __init__(self, turns: _Turns, deadline: float) -> None:
        super().__init__()
        self._turns = turns
        self._deadline = deadline

    async def __aenter__(self) -> None:
        self._turns.add(self)
        try:
            if not await self.wait(self._deadline - now()):
                raise UnavailableError('the request was not sent in time, because too many others were ahead of it')
        except BaseException:
            self._turns.remove(self)
            raise
        self._timer = asyncio.get_running_loop().call_later(TURN_TIME_MAX, self._turns.remove, self)

    async def __aexit__(self, *_: object) -> None:
        self._timer.cancel()
        self._turns.remove(self)


class _LoopTicker(Ticker):
    """Uses a timer, which unlike a task may be left behind when its event loop is closed."""

    def __init__(self, step: Step) -> None:
        self._step = step
        self._loop: asyncio.AbstractEventLoop | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._due_at = math.inf

    def call_within(self, delay: float) -> None:
        loop = asyncio.get_running_loop()
        if loop is not self._loop:  # A call may have been due in the previous event loop.
            self._loop, self._due_at, delay = loop, math.inf, 0
        if (due_at := loop.time() + delay) < self._due_at:
            if self._timer:
                self._timer.cancel()
            self._due_at, self._timer = due_at, loop.call_at(due_at, self._call, context=contextvars.Context())

    def _call(self) -> None:
        self._due_at, self._timer, delay = math.inf, None, TICK
        try:
            delay = self._step()
        finally:  # The application may resume the event loop after Ctrl-C.
            self.call_within(delay)


class _SharedTurn:
    """Keeps a ticket in a set while a request runs on a shared connection."""

    def __init__(self, tickets: set[object]) -> None:
        self._tickets = tickets

    async def __aenter__(self) -> None:
        self._tickets.add(self)

    async def __aexit__(self, *_: object) -> None:
        self._tickets.remove(self)


class AsyncioRuntime(Runtime):
    """Uses the running event loop."""
    is_blocking = False
    idle_connections_max = 2 * TURNS
    clock_interval = 0.5

    def __init__(self) -> None:
        self._ordinary, self._urgent = _Turns(), _Turns()
        self._shared_urgent: set[object] = set()

    def event(self) -> Event:
        return _Event()

    def ticker(self, step: Step, name: str) -> Ticker:
        return _LoopTicker(step)

    async def sleep(self, duration: float) -> None:
        await asyncio.sleep(duration)

    async def wait_for_socket(self, sock: socket.socket, writing: bool, bell: socket.socket | None = None) -> bool:
        loop, ready, descriptor = asyncio.get_running_loop(), _Event(), sock.fileno()
        (loop.add_writer if writing else loop.add_reader)(descriptor, ready.set)
        if bell:
            loop.add_reader(bell, ready.set)
        try:
            return await ready.wait(TICK)
        finally:
            (loop.remove_writer if writing else loop.remove_reader)(descriptor)
            if bell:
                loop.remove_reader(bell)

    def spawn(self, work: Work, name: str) -> None:
        try:
            task = asyncio.create_task(work, name=name)
        except RuntimeError:
            work.close()
            raise
        keep_alive(task)

    async def wait_to_resume(self) -> None:
        if paced_tasks and (wait := paced_tasks.get(asyncio.current_task())):
            await wait()

    def urgent_requests(self) -> set[object]:
        """Returns a token for each urgent request that has its turn or waits for it."""
        return self._urgent.tickets() | self._shared_urgent

    def turn(self, urgent: bool, shared: bool, deadline: float) -> contextlib.AbstractAsyncContextManager[None]:
        if shared:
            return _SharedTurn(self._shared_urgent if urgent else set())
        return _Turn(self._urgent if urgent else self._ordinary, deadline)
