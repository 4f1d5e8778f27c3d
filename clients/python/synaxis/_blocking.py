"""The blocking API. Its logic is in the coroutines that it shares with the asyncio API."""
import contextlib
import functools
import inspect
import math
import ssl
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from . import _cache, _scheduler
from ._client import BaseClient, connected
from ._cluster import Cluster
from ._delivery import Delivery
from ._election import BaseElection, Leader
from ._endpoint import FilePath, endpoints
from ._errors import StoppedError
from ._json import Codec, DecodeHook, EncodeHook
from ._lock import BaseLock, Renewer, acquire, election_mode, lock_mode, semaphore_mode
from ._message import BaseMessage, message_from_reply
from ._protocol import OMITTED, Command, Value
from ._queue import BaseQueue
from ._runtime import BlockingRuntime, blocking, run
from ._signals import set_on_signal
from ._status import ListedState, MessageState
from ._time import Duration, seconds
from ._worker import Worker


class Lock(BaseLock):
    """A held lock, which Client.lock() returns. It is renewed four times per TTL until it is released or lost.

    Any thread may query or release it. Leaving its `with` block releases it.
    """

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until `lost` is true, for at most `timeout`, and returns `lost`."""
        return run(self._renewer.wait_lost(timeout))

    def release(self) -> None:
        """Releases the lock. A second call does nothing, and neither does a call in the child of a fork.

        LockLostError means that the lock was lost before this call. After any error, it expires with its TTL.
        """
        run(self._renewer.release())

    def __enter__(self) -> 'Lock':
        self.check()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        run(self._leave(kind))


def _lock(cluster: Cluster, name: str, mode: Command, ttl: Duration, wait: Duration | None, owner: str | None,
          on_lost: Callable[[Lock], object] | None, stop: threading.Event | None) -> Lock:
    grant = run(acquire(cluster, name, mode, ttl, wait, owner, on_lost, stop.is_set if stop else None))
    renewer = Renewer(grant)
    lock = Lock(grant, renewer)
    renewer.start(functools.partial(on_lost, lock) if on_lost else None)
    return lock


class Election(BaseElection):
    """A leader election, which Client.election() returns."""

    def campaign(self, value: Value = '', *, ttl: Duration = 30, wait: Duration | None = None, owner: str | None = None,
                 on_lost: Callable[[Lock], object] | None = None, stop: threading.Event | None = None) -> Lock:
        """Waits as Client.lock() does. The caller leads while it holds the lock, and observers see `value`."""
        return _lock(self._cluster, self.name, election_mode(value), ttl, wait, owner, on_lost, stop)

    def leader(self) -> Leader | None:
        """Returns the current leader, or None if there is none."""
        return run(self._current())

    def observe(self, *, stop: threading.Event | None = None) -> Iterator[Leader | None]:
        """Yields leader() and then its changes, until `stop` is set or the client is closed. It may skip a leader."""
        leader = self.leader()
        while True:
            yield leader
            try:
                leader = run(self._successor(leader, stop.is_set if stop else None))
            except StoppedError:
                return


class Cache:
    """The keys of a cluster, which Client.cache provides."""

    def __init__(self, cluster: Cluster) -> None:
        self._core = _cache.Cache(cluster)

    get = blocking(_cache.Cache.get)
    set = blocking(_cache.Cache.set)
    delete = blocking(_cache.Cache.delete)
    get_or_fill = blocking(_cache.Cache.get_or_fill)


class Message(BaseMessage):
    """One delivery of a message. To test a handler, construct one yourself: Message(b'payload')."""

    def commit(self, *commands: Command, raise_on_error: bool = True) -> list[Any]:
        """Executes commands in one transaction with the acknowledgement, so exactly once, and returns their replies.

            message.commit(('INCR', 'sold'))

        The topic must be in the keys' Raft group, as it is by default. In a sharded cluster, they need one hash tag.
        If the transaction itself fails, so does the delivery. The code STALERECEIPT means that the message was lost.
        In a full database, the call waits until there is room. If the worker stops first, it raises the server's error,
        and the message is returned without using up a delivery.

        As in Redis, a command that fails does not undo the others, so the message is not delivered again. It becomes a
        dead letter, from cluster version 13 on, and the call raises CommitError. With `raise_on_error=False`, the call
        returns that command's reply as an Error instead.
        """
        return run(self._delivery.commit(commands, raise_on_error))

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until `lost` is true, for at most `timeout`, and returns `lost`."""
        return run(self._delivery.wait_lost(math.inf if timeout is None else seconds('timeout', timeout)))


class Schedule:
    """Publishes the occurrences of one schedule on a thread. Queue.schedule() returns it."""

    def __init__(self, core: _scheduler.Schedule) -> None:
        self._core = core
        self.name = core.name

    stop = blocking(_scheduler.Schedule.stop)
    wait = blocking(_scheduler.Schedule.wait)


class Queue:
    """A topic, which Client.queue() returns. The first message or worker creates it."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self._cluster = cluster
        self.topic = topic

    @property
    def _core(self) -> BaseQueue:
        return BaseQueue(self._cluster, self.topic)

    create = blocking(BaseQueue.create)
    alter = blocking(BaseQueue.alter)
    limit = blocking(BaseQueue.limit)
    pause = blocking(BaseQueue.pause)
    resume = blocking(BaseQueue.resume)
    counts = blocking(BaseQueue.counts)
    publish = blocking(BaseQueue.publish)
    publish_batch = blocking(BaseQueue.publish_batch)
    call = blocking(BaseQueue.call)
    result = blocking(BaseQueue.result)
    state = blocking(BaseQueue.state)
    cancel = blocking(BaseQueue.cancel)
    promote = blocking(BaseQueue.promote)
    dead_letters = blocking(BaseQueue.dead_letters)
    redrive = blocking(BaseQueue.redrive)
    discard_dead_letters = blocking(BaseQueue.discard_dead_letters)
    unschedule = blocking(BaseQueue.unschedule)
    schedules = blocking(BaseQueue.schedules)

    def schedule(self, name: str, payload: Value | None = None, *, json: object = OMITTED, cron: str | None = None,
                 every: Duration | None = None, tz: str = 'UTC', priority: int = 0,
                 headers: Mapping[str, str] | None = None, skip_overlap: bool = False) -> Schedule:
        return Schedule(run(self._core.schedule(name, payload, json=json, cron=cron, every=every, tz=tz,
                                                priority=priority, headers=headers, skip_overlap=skip_overlap)))

    schedule.__doc__ = BaseQueue.schedule.__doc__

    def scan(self, state: ListedState, *, group: str = 'workers') -> Iterator[MessageState]:
        """Yields the messages in a state, a page at a time. One that keeps its state appears exactly once."""
        cursor = b'0'
        while cursor:
            page, cursor = run(self._core._scan_page(state, group, cursor))
            yield from page

    def work(self, handler: Callable[[Message], object], *, group: str = 'workers', concurrency: int = 1,
             visibility: Duration | None = None, time_limit: Duration | None = None,
             stop: threading.Event | None = None, isolate: bool = True) -> None:
        """Runs `handler` for each message until it is stopped. It outlasts any outage of the cluster.

        A message is acknowledged when the handler returns, and retried after the topic's backoff when it raises
        anything, even SystemExit. Delivery is at least once, so the work must be safe to repeat.

        A worker that stops lets the running handlers finish, and leaves the consumer group. An error that retrying
        cannot cure, such as a missing permission, stops it too, and is then raised.

        Args:
            group: The shared consumer group.
            concurrency: The number of threads that run the handler.
            visibility: How soon a message is delivered again if this process dies. It is extended for as long as the
                handler runs. The default is the topic's.
            time_limit: After this time, the delivery has failed, and Message.lost is true. A thread that still runs
                half a second later is left alone, and another takes its place.
            stop: The worker stops when this is set. Without it, a worker on the main thread stops at the first SIGINT
                or SIGTERM, and a signal that follows after more than a second has its usual effect.
            isolate: A message whose previous delivery timed out may have crashed its worker. Unless this is False, its
                last delivery runs alone, so that another crash makes no other message a dead letter.
        """
        if not callable(handler) or inspect.iscoroutinefunction(handler):
            raise TypeError('handler must be a function that is not async: use synaxis.asyncio for those')

        async def invoke(fields: dict[str, Any], delivery: Delivery) -> tuple[object, BaseException | None]:
            try:
                with delivery.timed():
                    return handler(message_from_reply(Message, fields, delivery)), None
            except BaseException as error:
                return None, error

        handles_signals = stop is None and threading.current_thread() is threading.main_thread()
        # This event is only polled. A signal handler that sets an Event deadlocks if it interrupts that Event's wait().
        stop = stop or threading.Event()
        worker = Worker(self._cluster, self.topic, group, invoke, concurrency, visibility, time_limit, isolate, stop.is_set)
        with set_on_signal(stop) if handles_signals else contextlib.nullcontext():
            run(worker.run())

    def __repr__(self) -> str:
        return repr(self._core)


class Client:
    """A pool of connections to one cluster, which connect() returns.

    Any number of threads may use it at once, and the child of a fork opens connections of its own. Leaving its `with`
    block closes it.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._core = BaseClient(cluster)
        self.cache = Cache(cluster)

    def lock(self, name: str, *, shared: bool = False, ttl: Duration = 30, wait: Duration | None = None,
             owner: str | None = None, on_lost: Callable[[Lock], object] | None = None,
             stop: threading.Event | None = None) -> Lock:
        """Acquires the lock `name`. Waiters are served in the order of arrival, but a failover may cost one its place.

        An interrupted call tries to release a grant that its caller has not seen. Otherwise that expires with its TTL.

        Args:
            shared: Shared holders exclude only exclusive ones.
            ttl: How long the lock outlasts this process, from 0.1 s to 24 hours.
            wait: How long to wait before raising LockedError. The default is no limit, and 0 is a single attempt.
            owner: Deadlocks between owners are refused with the code DEADLOCK. Locks are not reentrant: an owner that
                holds the lock or waits for it gets LockedError. By default each call is an owner of its own.
            on_lost: This is called once, on a thread of its own, if the lock may be lost before it is released.
            stop: The wait ends with StoppedError when this is set.
        """
        return _lock(self._cluster, name, lock_mode(shared), ttl, wait, owner, on_lost, stop)

    def semaphore(self, name: str, permits: int, *, ttl: Duration = 30, wait: Duration | None = None,
                  owner: str | None = None, on_lost: Callable[[Lock], object] | None = None,
                  stop: threading.Event | None = None) -> Lock:
        """Acquires the lock `name`, as lock() does, once it has fewer than `permits` holders."""
        return _lock(self._cluster, name, semaphore_mode(permits), ttl, wait, owner, on_lost, stop)

    def election(self, name: str) -> Election:
        """Returns the election of that name, without contacting the cluster."""
        return Election(self._cluster, name)

    def queue(self, topic: str) -> Queue:
        """Returns the queue of that name, without contacting the cluster."""
        return Queue(self._cluster, topic)

    command = blocking(BaseClient.command)
    close = blocking(BaseClient.close)

    def __enter__(self) -> 'Client':
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return repr(self._core)


def connect(nodes: str | Iterable[str] | None = None, *, user: str | None = None, password: str | None = None,
            tls: bool | ssl.SSLContext = False, tls_ca: FilePath | None = None, tls_cert: FilePath | None = None,
            tls_key: FilePath | None = None, database: int | None = None, timeout: Duration = 30,
            tls_server_name: str | None = None, client_name: str | None = None, encode: EncodeHook | None = None,
            decode: DecodeHook | None = None) -> Client:
    """Connects to the first node that answers, and logs in.

    Args:
        nodes: 'host[:port],host[:port],...' or a list of addresses, where the port is 7379 by default. The default is
            $SYNAXIS_NODES. List every node, because only those listed are used. A URL such as
            redis://user:password@n1,n2,n3 gives the credentials, percent-encoded, for all nodes.
        user: The default is that of the URL, $SYNAXIS_USER, or else the user `default`.
        password: The default is that of the URL, or else $SYNAXIS_PASSWORD.
        tls: True, or a context of your own. A CA, a certificate or an address with rediss:// also turns TLS on.
        tls_ca: A PEM file. The default is $SYNAXIS_TLS_CA, or else the system's authorities.
        tls_cert: A PEM file with the client's certificate, if the nodes require one.
        tls_key: A PEM file with its key. The default is the file `tls_cert`.
        database: From 0 to 15. The default is that of the addresses, as in redis://n1/3, or else 0.
        timeout: How long a call keeps trying, apart from the time that it is asked to wait. The maximum is 100 s.
        tls_server_name: The name that the nodes' certificates must have, for example behind a tunnel. It turns TLS on.
            The default is $SYNAXIS_TLS_SERVER_NAME, or else each node's host.
        client_name: CLIENT LIST shows this for every connection, and the console for every worker.
        encode: This receives each value that JSON would not restore, and returns one that it would, or raises.
        decode: This receives each JSON object that arrives, and returns it or the value that it stands for.
    """
    targets = endpoints(nodes, user, password, tls, tls_ca, tls_cert, tls_key, tls_server_name, database, client_name)
    return Client(run(connected(Cluster(targets, timeout, BlockingRuntime(), Codec(encode, decode)))))
