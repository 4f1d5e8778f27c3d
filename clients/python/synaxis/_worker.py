"""Implements Queue.work().

A consumer asks for as many messages as it has idle slots, so no message waits in this process while another worker is
idle. In the blocking API, each thread is a consumer with one slot. The caller of work() extends the deliveries.
"""
import contextlib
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
from ._isolation import Isolation
from ._outcome import Postpone, check_result, exit_child, failure_reason, nack_options
from ._protocol import Command, Value, as_dict, check_integer, decode, program_name, unique_name
from ._result import encode_result, reply_address
from ._runtime import Stop, Work
from ._sockets import fork_guard
from ._time import DAY, TICK, Duration, milliseconds, now, seconds

log = logging.getLogger('synaxis')

CONCURRENCY_MAX = 1024
SLOTS_MAX = 64  # the most tasks that share a consumer
ABANDONED_MAX = 64  # the most handlers that may run beyond `concurrency` because they ignore their time limit
BLOCK_TIME = 20.0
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
            slots = 1 if runtime.is_blocking else SLOTS_MAX
            for started in range(0, self._concurrency, slots):
                self._start_consumer(min(slots, self._concurrency - started))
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

    async def dispatch(self, work: Work, name: str) -> None:
        """Processes a delivery. A consumer with a thread of its own does that itself."""
        await work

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
            self.spawn(consumer.run(), 'synaxis-worker')
        except BaseException:
            self.consumers.discard(consumer)
            raise

    async def _supervise(self) -> None:
        """Maintains deliveries and memberships until only abandoned handlers remain."""
        runtime = self.cluster.runtime
        # The sets are copied, because the consumers' threads change them.
        while self.pid == os.getpid() and any(consumer.slots for consumer in list(self.consumers)):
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
        """Moves the slot of a handler that ignores its time limit to a new consumer."""
        count = sum(other.abandoned for other in self.deliveries())
        if (count < ABANDONED_MAX or self._is_stopping) and consumer.give_up_slot(delivery):
            log.error('the handler of the message %s still runs after its time limit, and is abandoned', delivery.id)
            self.isolation.release(delivery)
            if not self._is_stopping:
                self._start_consumer(1)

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
        self.slots = slots
        self.member = _Member(unique_name(worker.program))
        self.deliveries: set[Delivery] = set()
        self._worker = worker
        self._runtime = worker.cluster.runtime
        self._channel = Channel(worker.cluster, Lane.WAITING)
        self._mutex = threading.Lock()  # It orders the abandonment of a handler and its end.
        self._slot_freed = self._runtime.event()
        self._receipts: list[bytes] = []  # The next QUEUE.ACK takes these, and then sets the event.
        self._acknowledged = self._runtime.event()

    async def run(self) -> None:
        worker = self._worker
        try:
            with contextlib.closing(self._channel):
                await self._consume()
                while self._idle_slots() < self.slots and worker.pid == os.getpid():
                    await self._wait_for_slot()
                await self._leave(self._channel, self.member, LEAVE_TIMEOUT)
            while self.deliveries and not worker.should_stop():  # Abandoned handlers count until they end.
                await self._wait_for_slot()
        finally:
            worker.consumers.discard(self)

    def give_up_slot(self, delivery: Delivery) -> bool:
        """Abandons a handler together with its slot. Returns False if it has just ended."""
        with self._mutex:
            if delivery in self.deliveries:
                delivery.abandoned = True
                self.slots -= 1
        return delivery.abandoned

    def _idle_slots(self) -> int:
        return self.slots - sum(not delivery.abandoned for delivery in self.deliveries)

    async def _wait_for_slot(self) -> None:
        self._slot_freed = self._runtime.event()
        await self._slot_freed.wait(TICK)

    async def _consume(self) -> None:
        worker, pause = self._worker, RETRY_PAUSE
        while self.slots and not worker.should_stop():
            try:
                if (count := self._idle_slots()) and worker.isolation.begin_request():
                    try:
                        received = await self._receive(count)
                    finally:
                        worker.isolation.end_request()
                    for delivery, fields in received:
                        await worker.dispatch(self._process(self.member, delivery, fields), 'synaxis-delivery')
                else:
                    await self._wait_for_slot()
                pause = RETRY_PAUSE
            except Error as error:
                worker.report(error)
                await worker.stopping.wait(pause)
                pause = min(2 * pause, PAUSE_MAX)
            except Exception as error:
                worker.fail(error)

    async def _receive(self, count: int) -> list[tuple[Delivery, dict[str, Any]]]:
        """Waits for at most `count` messages, and returns the delivery and the fields of each."""
        worker, member, asked_at = self._worker, self.member, now()
        option: Command = ['VISIBILITY', milliseconds(worker.given_visibility)] if worker.given_visibility else []
        command = worker.command('QUEUE.CONSUME', 'CONSUMER', member.name, 'COUNT', count,
                                 'BLOCK', milliseconds(BLOCK_TIME), *option, 'SHARED')
        member.join_at = math.inf
        try:
            reply = await self._channel.request(Kind.ONCE, command, timeout=BLOCK_TIME + worker.cluster.timeout,
                                                stop=self._should_withdraw)
        except (UnknownOutcomeError, StoppedError) as error:
            if isinstance(error, StoppedError) and worker.should_stop():
                raise
            # With a new name, a delayed copy of QUEUE.LEAVE cannot take back a later message.
            if not member.deliveries:
                await self._leave(self._channel, member, worker.cluster.timeout, worker.should_stop)
            self.member = _Member(unique_name(worker.program))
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
        self.deliveries.update(deliveries)
        member.deliveries.update(deliveries)
        return list(zip(deliveries, messages))

    def _should_withdraw(self) -> bool:
        """Returns True if the wait for messages should end. QUEUE.LEAVE would also return those that are running."""
        return self._worker.should_stop() or (self._worker.isolation.is_paused and not self.member.deliveries)

    async def _process(self, member: _Member, delivery: Delivery, fields: dict[str, Any]) -> None:
        """Handles a delivery, and then frees its slot."""
        worker = self._worker
        try:
            try:
                await self._handle(delivery, fields)
            except Error as error:
                worker.report(error)
            member.deliveries.remove(delivery)
            if member is not self.member and not member.deliveries:
                with self._side_channel() as channel:
                    await self._leave(channel, member, LEAVE_TIMEOUT)
        except Exception as error:
            worker.fail(error)
        finally:
            with self._mutex:
                self.deliveries.remove(delivery)
            if worker.pid == os.getpid():  # In the child of a fork, a thread that is gone may hold the mutex.
                worker.isolation.release(delivery)
            self._slot_freed.set()

    def _side_channel(self) -> contextlib.AbstractContextManager[Channel]:
        """Returns a channel for reports. A task cannot use the consumer's own, which may be waiting for messages."""
        if self._runtime.is_blocking:
            return contextlib.nullcontext(self._channel)
        return contextlib.closing(Channel(self._worker.cluster, Lane.ORDINARY))

    async def _handle(self, delivery: Delivery, fields: dict[str, Any]) -> None:
        """Runs the handler, and reports its outcome. If the report is lost, the message is delivered again."""
        worker = self._worker
        if not await worker.isolation.wait_to_start(delivery, worker.should_stop):
            await self._give_back(delivery)
            return
        delivery.reply_to = reply_address(worker.topic, worker.group, fields)
        result, failure = await worker.invoke(fields, delivery)
        delivery.is_settling = True
        if worker.pid != os.getpid() and fork_guard.forked_by == threading.get_ident():
            exit_child(failure)
        await worker.park_in_child()
        check_result(result)
        await self._settle(delivery, result, failure)

    async def _settle(self, delivery: Delivery, result: object, failure: BaseException | None) -> None:
        worker = self._worker
        if delivery.committed:
            if failure is None:
                await self._store_result(delivery, result)
            else:
                log.error('the handler of the message %s failed after its commit', delivery.id, exc_info=failure)
                await worker.answer(delivery, 'error', failure_reason(failure))
            return
        if delivery.stale:
            log.warning('the message %s was cancelled or taken back while its handler ran', delivery.id,
                        exc_info=failure if isinstance(failure, Exception) else None)
            return
        if delivery.is_excused:
            await self._give_back(delivery)
            return
        if delivery.is_overdue and (failure is None or not worker.is_cancelled):
            cause, failure = failure, TimeoutError('the handler exceeded its time limit')
            failure.__cause__ = cause
        if failure is None:
            failure = delivery.commit_failure
        if failure is None:
            await self._store_result(delivery, result)
            await self._acknowledge(delivery.receipt)
        elif isinstance(failure, Postpone):
            delivery.return_delay = failure.delay
            await self._give_back(delivery)
        else:
            worker.isolation.note_failure(delivery)
            await self._report('QUEUE.NACK', delivery.receipt, *nack_options(failure, delivery.id, delivery.number))
            await worker.answer(delivery, 'nacked')

    async def _store_result(self, delivery: Delivery, result: object) -> None:
        if delivery.reply_to:
            await self._worker.answer(delivery, *encode_result(result))

    async def _give_back(self, delivery: Delivery) -> None:
        """Returns a message to its topic without using up a delivery."""
        await self._report('QUEUE.NACK', delivery.receipt, 'SILENT', 'DELAY', milliseconds(delivery.return_delay))

    async def _acknowledge(self, receipt: bytes) -> None:
        """Sends one QUEUE.ACK for the handlers that have finished in the same turn of the event loop."""
        receipts, done = self._receipts, self._acknowledged
        receipts.append(receipt)
        if len(receipts) > 1:
            await done.wait(math.inf)
            return
        try:
            if not self._runtime.is_blocking:
                await self._runtime.sleep(0)
            self._receipts, self._acknowledged = [], self._runtime.event()
            await self._report('QUEUE.ACK', *receipts)
        finally:
            done.set()

    async def _report(self, name: str, *arguments: Value) -> None:
        with self._side_channel() as channel:
            await self._worker.send(channel, Kind.IDEMPOTENT, self._worker.command(name, *arguments))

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
