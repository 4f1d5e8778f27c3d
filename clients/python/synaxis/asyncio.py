"""The asyncio API. Its arguments and exceptions are those of the blocking API, which describes them.

    client = await synaxis.asyncio.connect('redis://:secret@n1,n2,n3')
    async with client.lock('nightly') as lock:
        await client.cache.set('report', text, fence=lock)
    await client.queue('mail').work(send, concurrency=200, time_limit=60)

Any call may be cancelled. A write may then still take effect. One event loop at a time may use a client.
"""
import asyncio
import ssl
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterable
from typing import Any, TypeVar

from ._asyncio_runtime import AsyncioRuntime
from ._asyncio_worker import AsyncioWorker
from ._cache import Cache
from ._client import BaseClient, connected
from ._cluster import Cluster
from ._delivery import Delivery
from ._election import BaseElection, Leader
from ._endpoint import FilePath, endpoints
from ._errors import StoppedError
from ._json import Codec, DecodeHook, EncodeHook
from ._lock import BaseLock, Renewer, acquire, election_mode, lock_mode, semaphore_mode
from ._message import BaseMessage, message_from_reply
from ._protocol import Command, Value
from ._queue import BaseQueue
from ._scheduler import Schedule
from ._status import ListedState, MessageState
from ._time import Duration

__all__ = ['Cache', 'Client', 'Election', 'Lock', 'Message', 'Queue', 'Schedule', 'connect']
_T = TypeVar('_T', 'Lock', 'Client')


class _Opening(Coroutine[Any, Any, _T]):
    """A coroutine that `async with` also accepts in place of its result."""

    def __init__(self, coroutine: Coroutine[Any, Any, _T]) -> None:
        self._coroutine: Coroutine[Any, Any, _T] = coroutine

    def __await__(self) -> Generator[Any, None, _T]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *exception: Any, **options: Any) -> Any:
        return self._coroutine.throw(*exception, **options)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> _T:
        self._result: _T = await self._coroutine
        return await self._result.__aenter__()

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._result.__aexit__(kind)


class Lock(BaseLock):
    """A held lock, which Client.lock() returns. It is renewed four times per TTL until it is released or lost.

    Leaving its `async with` block releases it. Without such a block, it is lost and released if the task that acquired
    it ends by cancellation, or if that task has ended and the object is dropped.
    """
    _task: 'asyncio.Task[Any] | None' = None

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until `lost` is true, for at most `timeout`, and returns `lost`."""
        return await self._renewer.wait_lost(timeout)

    async def release(self) -> None:
        """Releases the lock, even if this call is cancelled. LockLostError means that it was lost before."""
        self._bind(None)
        await self._renewer.release()

    async def __aenter__(self) -> 'Lock':
        self.check()
        self._bind(None)
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not asyncio.CancelledError:
            await self._leave(kind)
        else:
            await self._renewer.give_back()

    def _bind(self, task: 'asyncio.Task[Any] | None') -> None:
        """Sets the task whose cancellation ends the lock. Its callback keeps this object alive while it runs."""
        if self._task:
            self._task.remove_done_callback(self._on_task_done)
        self._task = task
        if task:
            task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: 'asyncio.Task[Any]') -> None:
        if task is self._task and task.cancelled():
            self._renewer.orphan('the task that acquired it was cancelled')
        self._task = None


async def _lock(cluster: Cluster, name: str, mode: Command, ttl: Duration, wait: Duration | None, owner: str | None,
                on_lost: Callable[[Lock], object] | None) -> Lock:
    grant = await acquire(cluster, name, mode, ttl, wait, owner, on_lost)
    renewer = Renewer(grant)
    lock = Lock(grant, renewer)
    lock._bind(asyncio.current_task())
    # A cancelled gather() or wait_for() drops the result of a task that has already acquired its lock.
    weakref.finalize(lock, renewer.orphan, 'the application has dropped it')
    handle = weakref.ref(lock)
    renewer.start((lambda: on_lost and on_lost(handle() or Lock(grant, renewer))) if on_lost else None)
    return lock


class Election(BaseElection):
    """A leader election, which Client.election() returns."""

    def campaign(self, value: Value = '', *, ttl: Duration = 30, wait: Duration | None = None, owner: str | None = None,
                 on_lost: Callable[[Lock], object] | None = None) -> _Opening[Lock]:
        """Waits as Client.lock() does. The caller leads while it holds the lock, and observers see `value`."""
        return _Opening(_lock(self._cluster, self.name, election_mode(value), ttl, wait, owner, on_lost))

    async def leader(self) -> Leader | None:
        """Returns the current leader, or None if there is none."""
        return await self._current()

    async def observe(self) -> AsyncIterator[Leader | None]:
        """Yields leader() and then its changes, until the client is closed. It may skip a leader."""
        leader = await self.leader()
        while True:
            yield leader
            try:
                leader = await self._successor(leader)
            except StoppedError:
                return


class Message(BaseMessage):
    """One delivery of a message. To test a handler, construct one yourself: Message(b'payload')."""

    def commit(self, *commands: Command, raise_on_error: bool = True) -> Coroutine[Any, Any, list[Any]]:
        """Executes commands in one transaction with the acknowledgement, as synaxis.Message.commit() does."""
        return self._delivery.commit(commands, raise_on_error)


class Queue(BaseQueue):
    """A topic, which Client.queue() returns. The first message or worker creates it."""

    async def scan(self, state: ListedState, *, group: str = 'workers') -> AsyncIterator[MessageState]:
        """Yields the messages in a state, a page at a time. One that keeps its state appears exactly once."""
        cursor = b'0'
        while cursor:
            page, cursor = await self._scan_page(state, group, cursor)
            for message in page:
                yield message

    async def work(self, handler: Callable[[Message], Awaitable[object]], *, group: str = 'workers',
                   concurrency: int = 1, visibility: Duration | None = None, time_limit: Duration | None = None,
                   stop: asyncio.Event | None = None, isolate: bool = True) -> None:
        """Runs `handler` in a task for each message, as synaxis.Queue.work() does on threads. It handles no signals.

        A handler is cancelled when Message.lost becomes true, as it does at `time_limit`. Setting `stop` lets the running
        handlers finish. Cancelling this call, or all tasks, cancels them and returns their messages uncounted.
        """
        if not callable(handler):
            raise TypeError('handler must be an async function')

        async def invoke(fields: dict[str, Any], delivery: Delivery) -> tuple[object, BaseException | None]:
            return await worker.run_handler(lambda: handler(message_from_reply(Message, fields, delivery)), delivery)

        worker: AsyncioWorker = AsyncioWorker(self._cluster, self.topic, group, invoke, concurrency, visibility,
                                              time_limit, isolate, stop.is_set if stop else None)
        await worker.run()


class Client(BaseClient):
    """A pool of connections to one cluster, which connect() returns. Leaving its `async with` block closes it."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.cache = Cache(cluster)

    def lock(self, name: str, *, shared: bool = False, ttl: Duration = 30, wait: Duration | None = None,
             owner: str | None = None, on_lost: Callable[[Lock], object] | None = None) -> _Opening[Lock]:
        """Acquires a lock with `async with` or `await`, as synaxis.Client.lock() does. `on_lost` may be async."""
        return _Opening(_lock(self._cluster, name, lock_mode(shared), ttl, wait, owner, on_lost))

    def semaphore(self, name: str, permits: int, *, ttl: Duration = 30, wait: Duration | None = None,
                  owner: str | None = None, on_lost: Callable[[Lock], object] | None = None) -> _Opening[Lock]:
        """Acquires the lock `name`, as lock() does, once it has fewer than `permits` holders."""
        return _Opening(_lock(self._cluster, name, semaphore_mode(permits), ttl, wait, owner, on_lost))

    def election(self, name: str) -> Election:
        """Returns the election of that name, without contacting the cluster."""
        return Election(self._cluster, name)

    def queue(self, topic: str) -> Queue:
        """Returns the queue of that name, without contacting the cluster."""
        return Queue(self._cluster, topic)

    async def __aenter__(self) -> 'Client':
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def connect(nodes: str | Iterable[str] | None = None, *, user: str | None = None, password: str | None = None,
            tls: bool | ssl.SSLContext = False, tls_ca: FilePath | None = None, tls_cert: FilePath | None = None,
            tls_key: FilePath | None = None, database: int | None = None, timeout: Duration = 30,
            tls_server_name: str | None = None, client_name: str | None = None, encode: EncodeHook | None = None,
            decode: DecodeHook | None = None) -> _Opening[Client]:
    """Connects with `await` or `async with`, as synaxis.connect() does."""
    targets = endpoints(nodes, user, password, tls, tls_ca, tls_cert, tls_key, tls_server_name, database, client_name)

    async def open_client() -> Client:
        return Client(await connected(Cluster(targets, timeout, AsyncioRuntime(), Codec(encode, decode))))
    return _Opening(open_client())
