"""Implements Queue.work().

A consumer asks for as many messages as it has idle slots, so no message waits in this process while another worker is
idle. The acknowledgements that have freed those slots travel with the request, and share its commit. The caller of
work() extends the deliveries.
"""
import contextlib
import functools
import logging
import math
import os
import threading
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from ._channel import RETRY_PAUSE, Channel, Kind, Lane, request
from ._cluster import Cluster
from ._connection import checked
from ._delivery import Delivery
from ._errors import TRANSIENT, Error, StoppedError, UnknownOutcomeError, may_pass
from ._handling import handle
from ._isolation import Isolation
from ._protocol import Command, Value, as_dict, check_integer, decode, program_name, unique_name
from ._runtime import Stop, Work
from ._thread_pool import ThreadPool
from ._time import DAY, TICK, Duration, milliseconds, now, seconds

log = logging.getLogger('synaxis')

CONCURRENCY_MAX = 1024
SLOTS_MAX = 64  # the most handlers that share a consumer
ABANDONED_MAX = 64  # the most handlers that may run beyond `concurrency` because they ignore their time limit
BLOCK_TIME = 20.0
GATHER_TIME = 0.002  # how long a request may wait for further handlers to end
# An older delivery is acknowledged alone. Its Raft group may have failed since, which would hold up the next messages.
SHARED_ACK_AGE_MAX = 1.0
JOIN_INTERVAL = 3.0  # how often a busy consumer confirms its membership
LEAVE_TIMEOUT = 3.0  # how long a worker that stops keeps trying to leave
EXTEND_INTERVAL_MAX = 10.0  # Only an extension shows that a message was cancelled.
EXTEND_TIMEOUT = 3.0  # how long one extension may hold up the others
FIRST_EXTEND_DELAY = 0.5  # how long a handler runs before a delivery of unknown age is extended
VISIBILITY_MIN = 0.1
OPTIONS_AGE_MAX = 5.0  # how long a reading of the topic's options is used
FALLBACK_VISIBILITY = 30.0  # the length of extensions if the topic's visibility timeout cannot be read
FALLBACK_MAX_DELIVERIES = 5  # the server's default, which is assumed if the topic's limit cannot be read
PAUSE_MAX = 1.0  # the longest pause between errors

# This runs the application's handler on the fields of a message, and returns its result and its exception.
Invoke: TypeAlias = Callable[[dict[str, Any], Delivery], Awaitable[tuple[object, BaseException | None]]]


@dataclass(eq=False)
class _Member:
    """A name in the consumer group, and the deliveries to that name."""
    name: str
    deliveries: set[Delivery] = field(default_factory=set)
    join_at: float = math.inf


class Worker:
    """One call of Queue.work()."""

    def __init__(self, cluster: Cluster, topic: str, group: str, invoke: Invoke, concurrency: int,
                 visibility: Duration | None, time_limit: Duration | None, stop: Stop | None) -> None:
        self._concurrency = check_integer('concurrency', concurrency, 1, CONCURRENCY_MAX)
        self.given_visibility = None if visibility is None else seconds('visibility', visibility, VISIBILITY_MIN, DAY)
        self.time_limit = math.inf if time_limit is None else seconds('time_limit', time_limit, 0.001)
        cluster.check_open()
        self.cluster = cluster
        self.invoke = invoke
        self.pid = os.getpid()
        self.stopping = cluster.runtime.event()
        self.is_cancelled = False
        self.isolation = Isolation(cluster.runtime)
        self.consumers: set[_Consumer] = set()
        self.topic = topic
        self.group = group
        self.program = program_name(cluster.current.endpoint.client_name)
        self._stop = stop
        self._is_stopping = False
        self._failure: BaseException | None = None
        self._visibility = self.given_visibility
        self._max_deliveries = FALLBACK_MAX_DELIVERIES
        self._options_read_at = -math.inf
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
        if not self._is_stopping and ((self._stop and self._stop()) or self.cluster.closed or self.pid != os.getpid()):
            self._begin_stopping()
        return self._is_stopping

    def fail(self, error: BaseException) -> None:
        """Stops the worker, which then raises the first such error."""
        if self._failure is None:
            self._failure = error
        self._begin_stopping()

    def report(self, error: Error) -> None:
        """Logs an error that will pass, and stops the worker after any other."""
        if may_pass(error):
            log.warning('the worker of %r continues after an error: %s', self.topic, error)
        elif not isinstance(error, StoppedError):
            self.fail(error)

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

    async def topic_options(self, channel: Channel, has_redelivery: bool) -> tuple[float | None, int]:
        """Returns the visibility timeout and the delivery limit for the messages that have just arrived.

        The timeout is None if it is not known. The limit is 0 if none of them can need to be isolated.
        """
        needs_limit = has_redelivery and self._concurrency > 1
        if (needs_limit or not self.given_visibility) and now() >= self._options_read_at + OPTIONS_AGE_MAX:
            timeout = min(self._visibility / 6, PAUSE_MAX) if self._visibility else EXTEND_TIMEOUT
            try:
                info = as_dict(await channel.request(Kind.READ, ['QUEUE.INFO', self.topic], timeout=timeout))
                visibility = max(info['visibility_ms'] / 1000, VISIBILITY_MIN) if info['visibility_ms'] else None
                self._visibility, self._max_deliveries = self.given_visibility or visibility, info['max_deliver']
            except Error as error:
                log.info('the options of %r could not be read: %s', self.topic, error)
            self._options_read_at = now()
        return self._visibility, self._max_deliveries if needs_limit else 0

    async def send(self, channel: Channel, kind: Kind, *commands: Command) -> Any:
        """Reports on a delivery, without delaying a cancelled worker for long."""
        timeout, stop = (LEAVE_TIMEOUT, None) if self.is_cancelled else (None, self.should_give_up)
        return await channel.request(kind, *commands, timeout=timeout, stop=stop)

    async def settle(self, name: str, *arguments: Value) -> None:
        """Sends QUEUE.ACK or QUEUE.NACK."""
        with contextlib.closing(Channel(self.cluster, Lane.ORDINARY)) as channel:
            await self.send(channel, Kind.IDEMPOTENT, self.command(name, *arguments))

    async def answer(self, delivery: Delivery, kind: str, value: bytes = b'') -> None:
        """Sends an entry to the Queue.call() that has published the message, if there is one.

        A refusal is only logged. Otherwise a producer could stop the worker, or make it repeat a job that succeeded.
        """
        if not delivery.reply_to:
            return
        try:
            with contextlib.closing(Channel(self.cluster, Lane.ORDINARY)) as channel:
                for reply in await self.send(channel, Kind.TRANSACTION, *delivery.reply_to.commands(kind, value)):
                    checked(reply)
        except Error as error:
            if isinstance(error, (*TRANSIENT, StoppedError)):
                raise
            log.error('the result of the message %s cannot be stored in %s:results:*: %s', delivery.id, self.topic, error)

    async def park_in_child(self) -> None:
        """Never returns in the child of a fork, where a surviving greenlet must not continue the parent's program."""
        while self.pid != os.getpid():
            await self.cluster.runtime.sleep(DAY)

    def _begin_stopping(self) -> None:
        self._is_stopping = True
        self.stopping.set()

    def _start_consumer(self, slots: int) -> None:
        consumer = _Consumer(self, slots)
        self.consumers.add(consumer)
        try:
            self.spawn(consumer.run(), 'synaxis-consumer')
        except BaseException:
            self.consumers.discard(consumer)
            raise

    async def _supervise(self) -> None:
        """Maintains deliveries and memberships until only abandoned handlers remain."""
        runtime = self.cluster.runtime
        # The sets are copied, because the consumers' threads change them.
        while self.pid == os.getpid() and self.consumers:
            for consumer in list(self.consumers):
                self.should_stop()
                for delivery in list(consumer.deliveries):
                    await self._maintain(consumer, delivery)
                if now() >= (member := consumer.member).join_at and not self.is_cancelled:
                    member.join_at = now() + JOIN_INTERVAL
                    await runtime.dispatch(self._stay_joined(member), 'synaxis-join')
            await runtime.sleep(min(TICK, self.time_limit, (self._visibility or 5 * VISIBILITY_MIN) / 10))
        await self.park_in_child()

    async def _maintain(self, consumer: '_Consumer', delivery: Delivery) -> None:
        if delivery.is_overdue:
            delivery.signal_cancellation()
            if not delivery.abandoned and now() >= delivery.expires_at:
                self._abandon(consumer, delivery)
        elif delivery.stale:
            delivery.signal_cancellation()
        elif now() >= delivery.extend_at and not delivery.committed:
            delivery.extend_at = math.inf
            await self.cluster.runtime.dispatch(self._extend(delivery), 'synaxis-extend')

    def _abandon(self, consumer: '_Consumer', delivery: Delivery) -> None:
        """Frees the slot of a handler that ignores its time limit."""
        count = sum(other.abandoned for other in self.deliveries())
        if (count < ABANDONED_MAX or self._is_stopping) and consumer.abandon(delivery):
            log.error('the handler of the message %s still runs after its time limit, and is abandoned', delivery.id)
            self.isolation.release(delivery)

    async def _extend(self, delivery: Delivery) -> None:
        sent_at, interval = now(), min(delivery.visibility / 3, EXTEND_INTERVAL_MAX)
        command = self.command('QUEUE.EXTEND', delivery.receipt, milliseconds(delivery.visibility))
        try:
            await request(self.cluster, Kind.READ, command, timeout=min(interval, EXTEND_TIMEOUT), lane=Lane.URGENT)
            delivery.expires_at, delivery.extend_at = sent_at + delivery.visibility, sent_at + interval
        except Error as error:
            delivery.extend_at = now()
            # The receipt is also stale if the handler has just finished. If it has not, its consumer logs the loss.
            if error.code not in ('STALERECEIPT', 'NOTOPIC', 'NOGROUP'):
                self.report(error)
            elif not (delivery.committing or delivery.committed):
                delivery.stale = True

    async def _stay_joined(self, member: _Member) -> None:
        """Keeps a busy consumer listed. Its deliveries do not depend on that, so a failure is ignored."""
        command = self.command('QUEUE.JOIN', 'CONSUMER', member.name, 'SHARED')
        timeout = min((self._visibility or FALLBACK_VISIBILITY) / 6, PAUSE_MAX)
        try:
            await request(self.cluster, Kind.READ, command, timeout=timeout, lane=Lane.URGENT)
        except Error:
            for consumer in list(self.consumers):  # More failures in a row would delay the extensions.
                consumer.member.join_at = max(consumer.member.join_at, now() + JOIN_INTERVAL)


class _Consumer:
    """A connection and a name in the consumer group, which receive the messages for some slots."""

    def __init__(self, worker: Worker, slots: int) -> None:
        self.member = _Member(unique_name(worker.program))
        self.deliveries: dict[Delivery, _Member] = {}
        self._slots = slots
        self._worker = worker
        self._runtime = runtime = worker.cluster.runtime
        self._channel = Channel(worker.cluster, Lane.WAITING)
        self._pool = ThreadPool(runtime) if runtime.is_blocking else None
        self._mutex = threading.Lock()  # It guards the member, the deliveries and the fields below.
        self._busy: set[Delivery] = set()  # These occupy a slot.
        self._abandoned: set[Delivery] = set()
        self._finished: list[Delivery] = []  # The next QUEUE.ACK takes these.
        self._latest: set[Delivery] = set()  # These are from the latest reply, and still occupy a slot.
        self._is_about_to_ask = False  # The consumer sends its next request as soon as a slot is idle.
        self._is_flush_planned = False
        self._acknowledged_at = -math.inf
        self._changed, self._latest_ended = runtime.event(), runtime.event()

    async def run(self) -> None:
        worker = self._worker
        try:
            with contextlib.closing(self._channel):
                await self._consume()
                if worker.pid != os.getpid():
                    return
                self._is_about_to_ask = False
                await self._flush()
                while self._has_unsettled() and worker.pid == os.getpid():
                    await self._changed.wait(TICK)
                await self._leave(self._channel, self.member, LEAVE_TIMEOUT)
        finally:
            if self._pool:
                self._pool.resize(0)
            worker.consumers.discard(self)

    def abandon(self, delivery: Delivery) -> bool:
        """Frees the slot of a handler that still runs. Returns False if it has just ended."""
        with self._mutex:
            if delivery in self._busy:
                delivery.abandoned = True
                self._abandoned.add(delivery)
                self.member.deliveries.discard(delivery)
                self._free_slot(delivery)
        return delivery.abandoned

    def _has_unsettled(self) -> bool:
        with self._mutex:
            self._changed = self._runtime.event()
            return len(self.deliveries) > len(self._abandoned)

    def _free_slot(self, delivery: Delivery) -> None:
        """Wakes the consumer. The caller holds the mutex."""
        self._busy.discard(delivery)
        self._latest.discard(delivery)
        self._changed.set()
        if not self._latest:
            self._latest_ended.set()

    async def _consume(self) -> None:
        worker, pause = self._worker, RETRY_PAUSE
        while not worker.should_stop():
            try:
                await self._fill_slots()
                pause = RETRY_PAUSE
            except Error as error:
                worker.report(error)
                await worker.stopping.wait(pause)
                pause = min(2 * pause, PAUSE_MAX)
            except Exception as error:
                worker.fail(error)

    async def _fill_slots(self) -> None:
        """Starts the handlers of one reply, or waits for a change if the consumer may not ask for messages."""
        isolation = self._worker.isolation
        with self._mutex:
            self._changed = self._runtime.event()
            abandoned = len(self._abandoned)
            # The second bound stops a consumer whose acknowledgements get no replies.
            count = self._slots - max(len(self._busy), len(self.deliveries) - abandoned - self._slots)
            self._is_about_to_ask = count <= 0
            finished = self._take_finished()
        is_current = all(self.deliveries[delivery] is self.member for delivery in finished)
        if count <= 0 or not is_current or not isolation.begin_request():
            self._acknowledge_separately(finished)
            await self._changed.wait(TICK)
            return
        try:
            if self._pool:
                self._pool.resize(self._slots + abandoned)
            received = await self._receive(count, finished)
        finally:
            isolation.end_request()
            self._acknowledge_separately(finished)  # These remain if the acknowledgement was not answered.
        for delivery, fields in received:
            if self._pool:
                self._pool.submit(self._process(delivery, fields))
            else:
                self._worker.spawn(self._process(delivery, fields), 'synaxis-delivery')
        if received:
            await self._latest_ended.wait(GATHER_TIME)

    async def _ask(self, consume: Command, finished: list[Delivery]) -> Any:
        """Sends QUEUE.CONSUME behind the acknowledgement of `finished`. It empties that list when the reply arrives."""
        worker = self._worker
        timeout = BLOCK_TIME + worker.cluster.timeout
        if not finished:
            return await self._channel.request(Kind.ONCE, consume, timeout=timeout, stop=self._should_withdraw)

        def on_reply(index: int, reply: object) -> None:
            if index or not finished:
                return
            if isinstance(reply, TRANSIENT):
                self._acknowledge_separately(finished.copy())
            else:
                if isinstance(reply, Error):
                    worker.report(reply)
                self._forget(finished)
            finished.clear()

        ack = worker.command('QUEUE.ACK', *(delivery.receipt for delivery in finished))
        return await self._channel.request(Kind.SERIES, ack, consume, timeout=timeout, stop=self._should_withdraw,
                                           on_reply=on_reply)

    async def _receive(self, count: int, finished: list[Delivery]) -> list[tuple[Delivery, dict[str, Any]]]:
        """Waits for at most `count` messages, and returns the delivery and the fields of each."""
        worker, member, asked_at = self._worker, self.member, now()
        option: Command = ['VISIBILITY', milliseconds(worker.given_visibility)] if worker.given_visibility else []
        command = worker.command('QUEUE.CONSUME', 'CONSUMER', member.name, 'COUNT', count,
                                 'BLOCK', milliseconds(BLOCK_TIME), *option, 'SHARED')
        member.join_at = math.inf
        try:
            reply = await self._ask(command, finished)
        except (UnknownOutcomeError, StoppedError) as error:
            if isinstance(error, StoppedError) and worker.should_stop():
                raise
            await self._replace_member()
            return []
        finally:
            if member.deliveries:
                member.join_at = now() + JOIN_INTERVAL
        if not reply:
            return []
        received_at = now()
        member.join_at = received_at + JOIN_INTERVAL
        messages = [as_dict(fields) for fields in reply]
        known, limit = await worker.topic_options(self._channel, any(fields['deliveries'] > 1 for fields in messages))
        if worker.is_cancelled:
            return []
        visibility = known or FALLBACK_VISIBILITY
        # The delivery may be as old as the request, because another client's long command can hold up the reply. The
        # topic's timeout may also have been lowered since it was read.
        extend_at = received_at + (min(visibility / 3, FIRST_EXTEND_DELAY) if known else 0)
        if worker.given_visibility:
            extend_at = max(extend_at, asked_at + min(visibility / 3, EXTEND_INTERVAL_MAX))
        deliveries = [Delivery(worker, decode(fields['id']), fields['receipt'], visibility, received_at + visibility,
                               extend_at, fields['deliveries']) for fields in messages]
        worker.isolation.admit(deliveries, limit)
        with self._mutex:
            self.deliveries.update(dict.fromkeys(deliveries, member))
            member.deliveries.update(deliveries)
            self._busy.update(deliveries)
            self._latest, self._latest_ended = set(deliveries), self._runtime.event()
            self._is_about_to_ask = True
        return list(zip(deliveries, messages))

    async def _replace_member(self) -> None:
        """Takes a new name, so that a delayed copy of QUEUE.LEAVE cannot take back a later message."""
        worker = self._worker
        successor = _Member(unique_name(worker.program))
        with self._mutex:
            if self.member.deliveries:  # The old name leaves when the last of these is settled.
                self.member = successor
                return
        await self._leave(self._channel, self.member, worker.cluster.timeout, worker.should_stop)
        self.member = successor

    def _should_withdraw(self) -> bool:
        """Returns True if the wait for messages should end. QUEUE.LEAVE would also return those that are running."""
        return self._worker.should_stop() or (self._worker.isolation.is_paused and not self.member.deliveries)

    async def _process(self, delivery: Delivery, fields: dict[str, Any]) -> None:
        """Handles a delivery, and then frees its slot."""
        began, has_succeeded = now(), False
        try:
            has_succeeded = await handle(self._worker, delivery, fields)
        except Error as error:
            self._worker.report(error)
        except Exception as error:
            self._worker.fail(error)
        if not has_succeeded:
            await self._conclude([delivery])
        elif now() > began + SHARED_ACK_AGE_MAX:
            await self._acknowledge([delivery])
        else:
            self._finish(delivery)

    def _finish(self, delivery: Delivery) -> None:
        """Leaves an acknowledgement to the next request. If the current one may be blocked, it plans one of its own."""
        with self._mutex:
            self._finished.append(delivery)
            self._free_slot(delivery)
            if self._is_about_to_ask or self._is_flush_planned:
                return
            self._is_flush_planned = True
        self._worker.spawn_or_run(self._flush, 'synaxis-ack')

    def _take_finished(self) -> list[Delivery]:
        """Returns the deliveries that the caller, who holds the mutex, must now acknowledge."""
        finished, self._finished = self._finished, []
        if finished:
            self._acknowledged_at = now()
        return finished

    async def _flush(self) -> None:
        """Acknowledges the finished deliveries, unless a request for messages is about to."""
        if self._busy and (pause := self._acknowledged_at + GATHER_TIME - now()) > 0:
            await self._runtime.sleep(pause)
        with self._mutex:
            self._is_flush_planned = False
            finished = [] if self._is_about_to_ask else self._take_finished()
        if finished:
            await self._acknowledge(finished)

    def _acknowledge_separately(self, deliveries: list[Delivery]) -> None:
        """Sends QUEUE.ACK in the background. Meanwhile, the deliveries occupy their slots again."""
        if deliveries:
            with self._mutex:
                self._busy.update(deliveries)
            self._worker.spawn_or_run(functools.partial(self._acknowledge, deliveries), 'synaxis-ack')

    async def _acknowledge(self, deliveries: list[Delivery]) -> None:
        await self._worker.park_in_child()
        try:
            await self._worker.settle('QUEUE.ACK', *(delivery.receipt for delivery in deliveries))
        except Error as error:
            self._worker.report(error)
        except Exception as error:
            self._worker.fail(error)
        await self._conclude(deliveries)

    async def _conclude(self, deliveries: list[Delivery]) -> None:
        """Forgets deliveries that have been reported, after the former names that they have kept have left."""
        await self._worker.park_in_child()
        with self._mutex:
            members = {self.deliveries[delivery] for delivery in deliveries}
            for member in members:
                member.deliveries.difference_update(deliveries)
            unused = [member for member in members if member is not self.member and not member.deliveries]
        try:
            for member in unused:
                with contextlib.closing(Channel(self._worker.cluster, Lane.ORDINARY)) as channel:
                    await self._leave(channel, member, LEAVE_TIMEOUT)
        finally:
            self._forget(deliveries)

    def _forget(self, deliveries: list[Delivery]) -> None:
        with self._mutex:
            for delivery in deliveries:
                self._worker.isolation.release(delivery)
                self.deliveries.pop(delivery).deliveries.discard(delivery)
                self._abandoned.discard(delivery)
                self._free_slot(delivery)

    async def _leave(self, channel: Channel, member: _Member, timeout: float, stop: Stop | None = None) -> None:
        """Leaves the consumer group, which withdraws a waiting request and returns a message that was not received."""
        member.join_at = math.inf
        command = self._worker.command('QUEUE.LEAVE', 'CONSUMER', member.name)
        try:
            await channel.request(Kind.IDEMPOTENT, command, timeout=timeout, stop=stop)
        except Error as error:
            if stop and isinstance(error, StoppedError):
                raise  # The consumer leaves under this name when it ends.
            log.info('the consumer %s could not leave, and will expire: %s', member.name, error)
