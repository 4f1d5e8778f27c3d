"""The threads that run a blocking worker's handlers.

concurrent.futures cannot replace a thread that hangs, and makes the interpreter wait for it at exit.
"""
import collections
import math
import threading

from ._runtime import Event, Runtime, Work


class ThreadPool:
    """Runs work on lasting threads, so that handlers keep their thread-local state. Idle threads do not wake up."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._mutex = threading.Lock()
        self._work: collections.deque[Work] = collections.deque()
        self._idle: list[Event] = []
        self._threads = self._size = 0

    def resize(self, size: int) -> None:
        """Starts the missing threads, or raises RuntimeError. Surplus threads end when they have no work."""
        with self._mutex:
            self._size, missing = size, size - self._threads
            for _ in range(min(-missing, len(self._idle))):
                self._idle.pop().set()
        for _ in range(missing):
            self._runtime.spawn(self._serve(), 'synaxis-worker')
            with self._mutex:
                self._threads += 1

    def submit(self, work: Work) -> None:
        """Passes work, which must not raise, to the thread that was busy most recently."""
        with self._mutex:
            self._work.append(work)
            if self._idle:
                self._idle.pop().set()

    async def _serve(self) -> None:
        while True:
            with self._mutex:
                if self._work:
                    work = self._work.popleft()
                elif self._threads > self._size:
                    self._threads -= 1
                    return
                else:
                    work = None
                    self._idle.append(woken := self._runtime.event())
            await (work or woken.wait(math.inf))
