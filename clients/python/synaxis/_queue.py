"""Publishes messages, and starts workers."""
import inspect
import threading
from collections.abc import Callable, Mapping

from ._channel import Kind, request
from ._cluster import Cluster
from ._lock import Lock, fence_option
from ._protocol import Value, decode, random_id
from ._time import DAY, Duration, milliseconds, seconds
from ._worker import Message, Worker

PRIORITY_MAX = 3
CONCURRENCY_MAX = 1024


class Queue:
    """A topic, which Client.queue() returns. The first message or worker creates it."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self._cluster = cluster
        self.topic = topic

    def publish(self, payload: Value, *, key: str | None = None, id: str | None = None, priority: int = 0,
                delay: Duration = 0, headers: Mapping[str, str] | None = None, fence: Lock | None = None) -> str:
        """Publishes a message, and returns its Message.id once it is durable. Retries never add a second message.

        Args:
            key: Messages with the same key go to one partition.
            id: A publish with the same ID within two minutes adds nothing. The default is random; choose one to repeat
                the call safely after UnknownOutcomeError.
            priority: From 0 to 3. Higher priorities are delivered first.
            delay: The message is not delivered before this time has passed.
            headers: The handler receives these with the payload.
            fence: The message is refused with LockLostError if this lock is lost.
        """
        if id is not None and not id:
            raise ValueError('id must not be empty')
        if priority not in range(PRIORITY_MAX + 1):
            raise ValueError(f'priority must be from 0 to {PRIORITY_MAX}, not {priority!r}')
        command: list[Value] = ['QUEUE.PUBLISH', self.topic, payload, 'ID', id or random_id()]
        if key is not None:
            command += ['KEY', key]
        if priority:
            command += ['PRIORITY', priority]
        if delay_ms := milliseconds(seconds('delay', delay)):
            command += ['DELAY', delay_ms]
        for name, value in (headers or {}).items():
            command += ['HEADER', name, value]
        return decode(request(self._cluster, Kind.IDEMPOTENT, [*command, *fence_option(fence)]))

    def work(self, handler: Callable[[Message], object], *, group: str = 'workers', concurrency: int = 1,
             visibility: Duration = 30, stop: threading.Event | None = None) -> None:
        """Runs `handler` for each message until it is stopped. It outlasts any outage of the cluster.

        A message is acknowledged when the handler returns, and retried after the topic's backoff when it raises.
        Delivery is at least once, so the work must be safe to repeat.

        A worker that stops lets the running handlers finish, and leaves the consumer group. An error that retrying
        cannot cure, such as a missing permission, stops it too, and is then raised.

        Args:
            group: The shared consumer group.
            concurrency: The number of threads that run the handler.
            visibility: How soon a message is delivered again if this process dies. It is extended for as long as the
                handler runs.
            stop: The worker stops when this is set. Without it, a worker on the main thread stops at the first SIGINT
                or SIGTERM, and a second signal has its usual effect.
        """
        if not callable(handler) or inspect.iscoroutinefunction(handler):
            raise TypeError('handler must be a function that is not async')
        if concurrency not in range(1, CONCURRENCY_MAX + 1):
            raise ValueError(f'concurrency must be from 1 to {CONCURRENCY_MAX}, not {concurrency!r}')
        visibility = seconds('visibility', visibility, 0.1, DAY)
        Worker(self._cluster, self.topic, group, handler, visibility, stop).run(concurrency)

    def __repr__(self) -> str:
        return f'<synaxis.Queue {self.topic!r}>'
