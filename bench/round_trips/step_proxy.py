"""A proxy whose delay is longer than any computation: it holds bytes until every process waits for them.

Releasing the held bytes is one step, or half of a round trip. Counts of steps do not depend on the machine's load.
"""
import asyncio
import os
import threading
import time
from collections.abc import Callable, Sequence
from typing import cast

QUIET_SECONDS = 0.002  # Timers that are shorter than this expire before the next step.


def is_idle(pid: int) -> bool:
    """Returns true if no thread of the process runs, waits for a processor, or waits for the disk."""
    clock = ~pid << 3 | 2  # This is the clock that clock_getcpuclockid() returns.
    try:
        before = time.clock_gettime_ns(clock)
        for thread in os.listdir(f'/proc/{pid}/task'):
            with open(f'/proc/{pid}/task/{thread}/stat', 'rb', buffering=0) as stat:
                if stat.read(256).rpartition(b') ')[2][:1] in b'RD':
                    return False
        return time.clock_gettime_ns(clock) == before  # Otherwise a thread may have woken one that was checked before it.
    except OSError:
        return not os.path.exists(f'/proc/{pid}')  # If only a thread has ended, the next check decides.


class End(asyncio.Protocol):
    """One socket of a forwarded connection. The accepted one connects to `target`, and reads only after that."""
    transport: asyncio.Transport
    other: 'End'

    def __init__(self, proxy: 'StepProxy', link: str, target: int | None = None) -> None:
        self.proxy, self.link, self.target = proxy, link, target
        self.connecting: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        if self.target:
            self.transport.pause_reading()
            self.proxy.connecting += 1
            self.connecting = asyncio.create_task(self.connect(self.target))

    async def connect(self, target: int) -> None:
        self.other = End(self.proxy, self.link)
        self.other.other = self
        try:
            await self.proxy.loop.create_connection(lambda: self.other, '127.0.0.1', target)
            self.transport.resume_reading()
        except OSError:
            self.transport.close()
        self.proxy.connecting -= 1
        self.proxy.events += 1

    def data_received(self, data: bytes) -> None:
        self.proxy.events += 1
        if self.link == self.proxy.holding:
            self.proxy.held.append((self.other, data))
        else:
            self.other.deliver(data)

    def connection_lost(self, exc: Exception | None) -> None:
        if hasattr(self.other, 'transport'):
            self.data_received(b'')

    def deliver(self, data: bytes) -> None:
        """Writes the bytes. Empty bytes stand for the end of the stream."""
        if not data:
            self.transport.close()
        elif not self.transport.is_closing():
            self.transport.write(data)


class StepProxy:
    """Forwards connections on its own thread. Each belongs to a kind of link, and one kind is held at a time."""

    def __init__(self) -> None:
        self.holding = ''
        self.held: list[tuple[End, bytes]] = []
        self.events = self.connecting = 0
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def route(self, link: str, target: int) -> int:
        """Returns a new port that leads to the port `target`."""
        listen = self.loop.create_server(lambda: End(self, link, target), '127.0.0.1', 0, backlog=4096)
        return int(asyncio.run_coroutine_threadsafe(listen, self.loop).result().sockets[0].getsockname()[1])

    def count(self, link: str, start: Callable[[], Sequence[int]], ended: Callable[[], bool], limit: int) -> int:
        """Returns the round trips on a kind of link from start() until ended(), but stops counting at `limit`.

        start() returns the processes that take part.
        """
        return asyncio.run_coroutine_threadsafe(self._count(link, start, ended, limit), self.loop).result()

    async def _count(self, link: str, start: Callable[[], Sequence[int]], ended: Callable[[], bool], limit: int) -> int:
        self.holding, steps = link, 0
        try:
            pids = start()
            while steps < 2 * limit:
                before = self.events
                await asyncio.sleep(QUIET_SECONDS)
                if ended():
                    break
                if self.held and not self.connecting and before == self.events and all(map(is_idle, pids)):
                    await asyncio.sleep(0.001)  # This reads what the processes have sent during the check.
                    if before == self.events and not ended():
                        steps += any(data for _, data in self.held)
                        self._release()
        finally:
            self.holding = ''
            self._release()
        return (steps + 1) // 2

    def _release(self) -> None:
        held, self.held = self.held, []
        for end, data in held:
            end.deliver(data)
