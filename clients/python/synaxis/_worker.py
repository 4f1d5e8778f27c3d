"""Implements Queue.work(). Its caller supervises the consumers (_consumer.py) and their deliveries."""
import contextlib
import functools
import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeAlias

from ._channel import RETRY_PAUSE, Channel, Kind, Lane
from ._cluster import Cluster
from ._consumer import Consumer
from ._delivery import ROOM_PAUSE_MAX, Delivery, acknowledgements
from ._errors import Error, StoppedError, lacks_room, may_pass
from ._extension import extend
from ._handling import reject_hung
from ._isolation import Isolation
from ._membership import LEAVE_TIMEOUT
from ._outcome import nack_options
from ._process import this_process
from ._protocol import Command, Value, as_dict, check_integer, encode, program_name
from ._runtime import Stop, Work
from ._time import DAY, TICK, Duration, now, seconds

log = logging.getLogger('synaxis')

CONCURRENCY_MAX = 1024
SLOTS_MAX = 64  # the most handlers that share a consumer
ABANDONED_MAX = 64  # the most handlers that may run beyond `concurrency` because they ignore their time limit
OVERDUE_GRACE = 0.5  # how long a handler has to end after its time limit
VISIBILITY_MIN = 0.1
OPTIONS_AGE_MAX = 5.0  # how long a reading of the topic's options is used
OPTIONS_TIMEOUT = 1.0
FIRST_OPTIONS_TIMEOUT = 3.0
NO_ROOM_LOG_INTERVAL = 10.0
SHARED_RESULT_BYTES_MAX = 16 << 10

# This runs the application's handler on the fields of a message, and returns its result and its exception.
Invoke: TypeAlias = Callable[[dict[str, Any], Delivery], Awaitable[tuple[object, BaseException | None]]]


class Worker:
    """One call of Queue.work()."""

    def __init__(self, cluster: Cluster, topic: str, group: str, invoke: Invoke, concurrency: int,
                 visibility: Duration | None, time_limit: Duration | None, isolate: bool, stop: Stop | None) -> None:
        self._concurrency = check_integer('concurrency', concurrency, 1, CONCURRENCY_MAX)
        self.given_visibility = None if visibility is None else seconds('visibility', visibility, VISIBILITY_MIN, DAY)
        self.time_limit = math.inf if time_limit is None else seconds('time_limit', time_limit, 0.001)
        cluster.check_open()
        self.cluster = cluster
        self.invoke = invoke
        self.process = cluster.enter()
        self.stopping = cluster.runtime.event()
        self.is_cancelled = False
        self.isolates = bool(isolate) and self._concurrency > 1
        self.isolation = Isolation(cluster.runtime)
        self.consumers: set[Consumer] = set()
        self.topic = topic
        self.group = group
        self.program = program_name(cluster.current.endpoint.client_name)
        self._stop = stop
        self._is_stopping = False
        self._failure: BaseException | None = None
        self.visibility = self.given_visibility  # This and the next are None until the topic's options are read.
        self.max_deliveries: int | None = None  # The value 0 means that there is no limit.
        self.is_sole = False  # With MAXDELIVER 1 and without ORDERED, a timeout starts no other handler.
        self._options_read_at = self._no_room_logged_at = -math.inf
        self._give_up_at = math.inf

    async def run(self) -> None:
        runtime = self.cluster.runtime
        try:
            for started in range(0, self._concurrency, SLOTS_MAX):
                self._start_consumer(min(SLOTS_MAX, self._concurrency - started))
            await self._supervise()
        except GeneratorExit:
            raise
        except BaseException as error:
            if not runtime.is_blocking:
                self.cancel()
                await runtime.clean_up(self._supervise())
                raise
            if self.should_stop():  # A second interruption does not wait for the handlers.
                raise
            self.fail(error)
            await self._supervise()
        if self._failure is not None:
            raise self._failure

    def command(self, name: str, *arguments: Value) -> Command:
        return [name, self.topic, 'GROUP', self.group, *arguments]

    def should_stop(self) -> bool:
        """Passes a request to stop on to the waiting consumers, and returns whether the worker is stopping."""
        is_inherited = self.process is not this_process()
        if not self._is_stopping and ((self._stop and self._stop()) or self.cluster.closed or is_inherited):
            self._begin_stopping()
        return self._is_stopping

    def fail(self, error: BaseException) -> None:
        """Stops the worker, which then raises the first such error."""
        if self._failure is None:
            self._failure = error
        self._begin_stopping()

    def report(self, error: Error) -> None:
        """Logs an error that will pass, and stops the worker after any other."""
        if lacks_room(error):
            self.report_no_room(error)
        elif may_pass(error):
            log.warning('the worker of %r continues after an error: %s', self.topic, error)
        elif not isinstance(error, StoppedError):
            self.fail(error)

    def report_no_room(self, error: Error) -> None:
        """Logs that the server refuses a request until it has room. All slots may do so at once, so it skips repeats."""
        if now() >= self._no_room_logged_at + NO_ROOM_LOG_INTERVAL:
            self._no_room_logged_at = now()
            log.warning('the worker of %r keeps its jobs, and waits until the database has room: %s', self.topic, error)

    def cancel(self) -> None:
        """Stops the worker and its handlers, and has their messages returned without counting the deliveries."""
        if self.is_cancelled:
            return
        self.is_cancelled, self._give_up_at = True, now() + LEAVE_TIMEOUT
        self._begin_stopping()
        for delivery in self.deliveries():
            if not delivery.has_returned:
                delivery.limit_at, delivery.is_excused = -math.inf, True
                delivery.signal_cancellation()

    def should_give_up(self) -> bool:
        """Returns True if a request from before the worker's cancellation has delayed the shutdown long enough."""
        return now() >= self._give_up_at

    def deliveries(self) -> list[Delivery]:
        return [delivery for consumer in list(self.consumers) for delivery in list(consumer.deliveries)]

    def spawn(self, work: Work, name: str) -> None:
        """Starts a thread or a task that is responsible for messages."""
        self.cluster.runtime.spawn(work, name)

    def spawn_or_run(self, work: Callable[[], Work], name: str) -> None:
        """Is like spawn(), but the caller does the work if the process cannot start a thread."""
        self.cluster.runtime.spawn_or_run(work, name)

    async def read_topic_options(self, channel: Channel) -> None:
        """Updates `visibility`, `max_deliveries` and `is_sole`, unless they are recent or cannot be read."""
        if now() < self._options_read_at + OPTIONS_AGE_MAX:
            return
        timeout = min(self.visibility / 6, OPTIONS_TIMEOUT) if self.visibility else FIRST_OPTIONS_TIMEOUT
        timeout += self.cluster.current.slack()
        try:
            info = as_dict(await channel.request(Kind.READ, ['QUEUE.INFO', self.topic], timeout=timeout))
            visibility = max(info['visibility_ms'] / 1000, VISIBILITY_MIN) if info['visibility_ms'] else None
            self.visibility, self.max_deliveries = self.given_visibility or visibility, info['max_deliver']
            self.is_sole = self.max_deliveries == 1 and info['ordered'] == b'none'
        except Error as error:
            log.info('the options of %r could not be read: %s', self.topic, error)
        self._options_read_at = now()

    async def send(self, channel: Channel, kind: Kind, *commands: Command) -> Any:
        """Reports on a delivery, without delaying a cancelled worker for long."""
        timeout, stop = (LEAVE_TIMEOUT, None) if self.is_cancelled else (None, self.should_give_up)
        return await channel.request(kind, *commands, timeout=timeout, stop=stop)

    def admit(self, deliveries: list[Delivery], messages: list[dict[str, Any]]) -> None:
        """Registers the deliveries of one reply, and the fields of their messages, before any of their handlers starts."""
        if self.isolates:
            self.isolation.admit(deliveries, self.max_deliveries)

    def shares_acknowledgement(self, delivery: Delivery) -> bool:
        """Returns True if one QUEUE.ACK may acknowledge this delivery with others, and bypass acknowledge()."""
        return not delivery.result_options or len(encode(delivery.result_options[1])) <= SHARED_RESULT_BYTES_MAX

    async def acknowledge(self, deliveries: list[Delivery]) -> None:
        """Reports that these handlers have succeeded."""
        await self.settle('QUEUE.ACK', *acknowledgements(deliveries))

    async def reject(self, delivery: Delivery, failure: BaseException) -> None:
        """Reports that a handler has failed."""
        await self.settle('QUEUE.NACK', delivery.receipt, *nack_options(failure, delivery.id, delivery.number))

    async def settle(self, name: str, *arguments: Value, effects: Sequence[Command] = ()) -> Any:
        """Sends QUEUE.ACK or QUEUE.NACK, and repeats it until the database has room or the worker stops.

        With `effects`, it runs in one transaction with those commands, and the reply is that of EXEC.
        """
        pause, kind = RETRY_PAUSE, Kind.TRANSACTION if effects else Kind.IDEMPOTENT
        while True:
            try:
                with contextlib.closing(Channel(self.cluster, Lane.ORDINARY)) as channel:
                    return await self.send(channel, kind, *effects, self.command(name, *arguments))
            except Error as error:
                if not lacks_room(error) or self.should_stop():
                    raise
                self.report_no_room(error)
            await self.stopping.wait(pause)
            pause = min(2 * pause, ROOM_PAUSE_MAX)

    async def park_in_child(self) -> None:
        """Never returns in the child of a fork, where a surviving greenlet must not continue the parent's program."""
        while self.process is not this_process():
            await self.cluster.runtime.sleep(DAY)

    def _begin_stopping(self) -> None:
        self._is_stopping = True
        self.stopping.set()

    def _start_consumer(self, slots: int) -> None:
        consumer = Consumer(self, slots)
        self.consumers.add(consumer)
        try:
            self.spawn(consumer.run(), 'synaxis-consumer')
        except BaseException:
            self.consumers.discard(consumer)
            raise

    async def _supervise(self) -> None:
        """Maintains deliveries and memberships until only abandoned handlers remain."""
        # The sets are copied, because the consumers' threads change them.
        while self.process is this_process() and self.consumers:
            self.should_stop()
            time, due = now(), []
            wake_at = time + min(TICK, self.time_limit, (self.visibility or 5 * VISIBILITY_MIN) / 10)
            for consumer in list(self.consumers):
                consumer.membership.maintain()
                for delivery in list(consumer.deliveries):
                    if delivery.lost:
                        delivery.signal_cancellation()
                    else:
                        wake_at = min(wake_at, delivery.lost_at)
                    if delivery.is_overdue:
                        self._deal_with_overdue(consumer, delivery)
                    elif time >= delivery.extend_at and not (delivery.stale or delivery.is_settled):
                        due.append(delivery)
            extend(self, due)
            await self.cluster.runtime.sleep(max(wake_at - now(), 0))
        await self.park_in_child()

    def _deal_with_overdue(self, consumer: Consumer, delivery: Delivery) -> None:
        """Stops waiting for a handler that ignores its time limit or the worker's cancellation."""
        if delivery.abandoned or delivery.committing or now() < delivery.limit_at + OVERDUE_GRACE:
            return
        if not (delivery.is_settled or delivery.is_excused or delivery.stale) and delivery.take_report():
            self.spawn_or_run(functools.partial(reject_hung, self, delivery), 'synaxis-timeout')
        elif delivery.is_settled or delivery.stale or delivery.is_hang_reported or now() >= delivery.expires_at:
            self._abandon(consumer, delivery)

    def _abandon(self, consumer: Consumer, delivery: Delivery) -> None:
        """Frees the slot of a handler that still runs."""
        count = sum(other.abandoned for other in self.deliveries())
        if (count < ABANDONED_MAX or self._is_stopping) and consumer.abandon(delivery):
            log.error('the handler of the message %s still runs after its time limit, and is abandoned', delivery.id)
            self.isolation.release(delivery)
