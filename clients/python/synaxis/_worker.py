"""Implements Queue.work().

A consumer asks for as many messages as it has idle slots, so no message waits in this process while another worker is
idle. In the blocking API, each thread is a consumer with one slot. The caller of work() extends the deliveries.
"""
import contextlib
import logging
import math
import os
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from ._channel import RETRY_PAUSE, Channel, Kind, Lane, request
from ._cluster import Cluster
from ._errors import Error, RefusedError, StoppedError, UnknownOutcomeError, may_pass
from ._outcome import check_result, exit_child, nack_options
from ._protocol import Command, Value, as_dict, check_integer, decode, transaction_command, unique_name
from ._runtime import Stop
from ._sockets import fork_guard
from ._time import DAY, TICK, Duration, milliseconds, now, seconds

log = logging.getLogger('synaxis')

CONCURRENCY_MAX = 1024
SLOTS_MAX = 64  # the most tasks that share a consumer
ABANDONED_MAX = 64  # the most handlers that may run beyond `concurrency` because they ignore their time limit
BLOCK_TIME = 20.0
JOIN_INTERVAL = 3.0  # how often a busy consumer confirms its membership
LEAVE_TIMEOUT = 3.0  # how long a worker that stops keeps trying to leave
EXTEND_TIMEOUT = 3.0  # how long one extension may hold up the others
FIRST_EXTEND_DELAY = 0.5  # how long a handler runs before a delivery of unknown age is extended
VISIBILITY_MIN = 0.1
VISIBILITY_AGE_MAX = 5.0  # how long a reading of the topic's visibility timeout is used
FALLBACK_VISIBILITY = 30.0  # the length of extensions if the topic's visibility timeout cannot be read
PAUSE_MAX = 1.0  # the longest pause between errors

# This runs the application's handler on the fields of a message, and returns its result and its exception.
Invoke: TypeAlias = Callable[[dict[str, Any], 'Delivery'], Awaitable[tuple[object, BaseException | None]]]


class Delivery:
    """A worker's claim to a message. The defaults are for a message that a test has constructed."""

    def __init__(self, worker: 'Worker | None' = None, id: str = '', receipt: bytes = b'', visibility: float = math.inf,
                 expires_at: float = math.inf, extend_at: float = math.inf) -> None:
        self.worker = worker
        self.id = id
        self.receipt = receipt
        self.visibility = visibility
        self.expires_at = expires_at
        self.extend_at = extend_at
        self.limit_at = math.inf
        self.cancel: Callable[[], object] | None = None  # This cancels the handler's task.
        self.stale = self.abandoned = self.committing = self.committed = False
        self.is_excused = False  # Its worker was cancelled, so the delivery does not count as a failed one.
        self.commit_failure: BaseException | None = None

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        """Applies the time limit to the block, which runs the handler."""
        assert self.worker
        self.limit_at = min(self.limit_at, now() + self.worker.time_limit)
        try:
            yield
        finally:
            if not self.is_overdue:
                self.limit_at = math.inf

    @property
    def is_overdue(self) -> bool:
        return now() >= self.limit_at

    @property
    def lost(self) -> bool:
        return self.is_overdue or (not self.committed and (self.stale or now() >= self.expires_at))

    def __getstate__(self) -> dict[str, Any]:
        """Lets a handler pickle its message for a process pool. The copy cannot commit, and sees no extensions."""
        return {**vars(self), 'worker': None, 'cancel': None, 'commit_failure': None}

    def signal_cancellation(self) -> None:
        cancel, self.cancel = self.cancel, None
        if cancel:
            cancel()

    def commit(self, commands: Sequence[Command]) -> Coroutine[Any, Any, list[Any]]:
        """Returns a coroutine that executes commands with the acknowledgement. Unless it succeeds, the delivery fails."""
        if not self.worker or self.committed or self.committing:
            raise ValueError('only a message from a worker can be committed, and only once')
        self.commit_failure = RuntimeError('the commit was not awaited')
        return self._commit(self.worker, commands)

    async def _commit(self, worker: 'Worker', commands: Sequence[Command]) -> list[Any]:
        self.committing = True
        try:
            transaction = [*map(transaction_command, commands), worker.command('QUEUE.ACK', self.receipt)]
            if self.is_overdue:
                raise RefusedError('STALERECEIPT the handler has exceeded its time limit', 'STALERECEIPT')
            with contextlib.closing(Channel(worker.cluster, Lane.ORDINARY)) as channel:
                *replies, ack = await channel.request(Kind.TRANSACTION, *transaction)
            if isinstance(ack, Error):
                raise UnknownOutcomeError(f'the commands were executed without the acknowledgement: {ack}', ack.code)
            self.committed = True
            return list(replies)
        except BaseException as error:
            self.commit_failure = error
            raise
        finally:
            self.committing = False


@dataclass(eq=False)
class _Member:
    """A name in the consumer group, and the deliveries to that name."""
    name: str = field(default_factory=unique_name)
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
        self.consumers: set[_Consumer] = set()
        self._topic = topic
        self._group = group
        self._stop = stop
        self._is_stopping = False
        self._failure: BaseException | None = None
        self._visibility = self.given_visibility
        self._visibility_read_at = -math.inf if visibility is None else math.inf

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
                self._cancel()
                await runtime.clean_up(self._supervise())
                raise
            if self.should_stop():  # A second interruption does not wait for the handlers.
                raise
            self.fail(error)
            await self._supervise()
        if self._failure is not None:
            raise self._failure

    def command(self, name: str, *arguments: Value) -> Command:
        return [name, self._topic, 'GROUP', self._group, *arguments]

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
            log.warning('the worker of %r continues after an error: %s', self._topic, error)
        elif not isinstance(error, StoppedError):
            self.fail(error)

    async def visibility(self, channel: Channel) -> float | None:
        """Returns the visibility timeout of the deliveries that have just arrived, or None if it is not known."""
        if now() >= self._visibility_read_at + VISIBILITY_AGE_MAX:
            timeout = min(self._visibility / 6, PAUSE_MAX) if self._visibility else EXTEND_TIMEOUT
            try:
                info = as_dict(await channel.request(Kind.READ, ['QUEUE.INFO', self._topic], timeout=timeout))
                self._visibility = max(info['visibility_ms'] / 1000, VISIBILITY_MIN) if info['visibility_ms'] else None
            except Error as error:
                log.info('the visibility timeout of %r could not be read: %s', self._topic, error)
            self._visibility_read_at = now()
        return self._visibility

    async def park_in_child(self) -> None:
        """Never returns in the child of a fork, where a surviving greenlet must not continue the parent's program."""
        while self.pid != os.getpid():
            await self.cluster.runtime.sleep(DAY)

    def _begin_stopping(self) -> None:
        self._is_stopping = True
        self.stopping.set()

    def _cancel(self) -> None:
        """Stops the worker and its handlers, as if they had all reached their time limit."""
        self.is_cancelled = True
        self._begin_stopping()
        for consumer in self.consumers:
            for delivery in consumer.deliveries:
                delivery.limit_at, delivery.is_excused = -math.inf, True
                delivery.signal_cancellation()

    def _start_consumer(self, slots: int) -> None:
        consumer = _Consumer(self, slots)
        self.consumers.add(consumer)
        try:
            self.cluster.runtime.spawn(consumer.run(), 'synaxis-worker')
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
        count = sum(other.abandoned for each in list(self.consumers) for other in list(each.deliveries))
        if (count < ABANDONED_MAX or self._is_stopping) and consumer.give_up_slot(delivery):
            log.error('the handler of the message %s still runs after its time limit, and is abandoned', delivery.id)
            if not self._is_stopping:
                self._start_consumer(1)

    async def _extend(self, delivery: Delivery) -> None:
        sent_at, third = now(), delivery.visibility / 3
        command = self.command('QUEUE.EXTEND', delivery.receipt, milliseconds(delivery.visibility))
        try:
            await request(self.cluster, Kind.READ, command, timeout=min(third, EXTEND_TIMEOUT), lane=Lane.URGENT)
            delivery.expires_at, delivery.extend_at = sent_at + delivery.visibility, sent_at + third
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
        self.member = _Member()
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
                if count := self._idle_slots():
                    await self._receive(count)
                else:
                    await self._wait_for_slot()
                pause = RETRY_PAUSE
            except Error as error:
                worker.report(error)
                await worker.stopping.wait(pause)
                pause = min(2 * pause, PAUSE_MAX)
            except Exception as error:
                worker.fail(error)

    async def _receive(self, count: int) -> None:
        """Waits for at most `count` messages, and starts their handlers."""
        worker, member, asked_at = self._worker, self.member, now()
        option: Command = ['VISIBILITY', milliseconds(worker.given_visibility)] if worker.given_visibility else []
        command = worker.command('QUEUE.CONSUME', 'CONSUMER', member.name, 'COUNT', count,
                                 'BLOCK', milliseconds(BLOCK_TIME), *option, 'SHARED')
        member.join_at = math.inf
        try:
            reply = await self._channel.request(Kind.ONCE, command, timeout=BLOCK_TIME + worker.cluster.timeout,
                                                stop=worker.should_stop)
        except UnknownOutcomeError:
            # With a new name, a delayed copy of QUEUE.LEAVE cannot take back a later message.
            if not member.deliveries:
                await self._leave(self._channel, member, worker.cluster.timeout, worker.should_stop)
            self.member = _Member()
            return
        finally:
            if member.deliveries:
                member.join_at = now() + JOIN_INTERVAL
        if not reply:
            return
        received_at = now()
        member.join_at = received_at + JOIN_INTERVAL
        known = await worker.visibility(self._channel)
        visibility = known or FALLBACK_VISIBILITY
        # The delivery may be as old as the request, because another client's long command can hold up the reply. The
        # topic's timeout may also have been lowered since it was read.
        extend_at = received_at + (min(visibility / 3, FIRST_EXTEND_DELAY) if known else 0)
        if worker.given_visibility:
            extend_at = max(extend_at, asked_at + visibility / 3)
        for fields in map(as_dict, [] if worker.is_cancelled else reply):
            delivery = Delivery(worker, decode(fields['id']), fields['receipt'], visibility, received_at + visibility,
                                extend_at)
            self.deliveries.add(delivery)
            member.deliveries.add(delivery)
            await self._runtime.dispatch(self._process(member, delivery, fields), 'synaxis-delivery')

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
            self._slot_freed.set()

    def _side_channel(self) -> contextlib.AbstractContextManager[Channel]:
        """Returns a channel for reports. A task cannot use the consumer's own, which may be waiting for messages."""
        if self._runtime.is_blocking:
            return contextlib.nullcontext(self._channel)
        return contextlib.closing(Channel(self._worker.cluster, Lane.ORDINARY))

    async def _handle(self, delivery: Delivery, fields: dict[str, Any]) -> None:
        """Runs the handler, and reports its outcome. If the report is lost, the message is delivered again."""
        worker = self._worker
        result, failure = await worker.invoke(fields, delivery)
        if worker.pid != os.getpid() and fork_guard.forked_by == threading.get_ident():
            exit_child(failure)
        await worker.park_in_child()
        check_result(result)
        if delivery.committed:
            if failure is not None:
                log.error('the handler of the message %s failed after its commit', delivery.id, exc_info=failure)
            return
        if delivery.is_excused:
            await self._report('QUEUE.NACK', delivery.receipt, 'SILENT', 'DELAY', 0)
            return
        if delivery.is_overdue and (failure is None or not worker.is_cancelled):
            cause, failure = failure, TimeoutError('the handler exceeded its time limit')
            failure.__cause__ = cause
        if failure is None:
            failure = delivery.commit_failure
        if failure is None:
            await self._acknowledge(delivery.receipt)
        else:
            await self._report('QUEUE.NACK', delivery.receipt, *nack_options(failure, delivery.id, fields['deliveries']))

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
        timeout = LEAVE_TIMEOUT if self._worker.is_cancelled else None
        with self._side_channel() as channel:
            await channel.request(Kind.IDEMPOTENT, self._worker.command(name, *arguments), timeout=timeout)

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
