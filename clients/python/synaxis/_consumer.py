"""Receives the messages for some of a worker's slots, starts their handlers, and acknowledges them.

A consumer asks for as many messages as it has idle slots, so no message waits in this process while another worker is
idle. The acknowledgements that have freed those slots travel with the request, and share its commit.
"""
import contextlib
import functools
import math
import threading
from typing import TYPE_CHECKING, Any

from ._channel import RETRY_PAUSE, Channel, Kind, Lane
from ._delivery import Delivery, acknowledgements
from ._errors import TRANSIENT, Error, StoppedError, UnknownOutcomeError, lacks_room
from ._extension import FALLBACK_VISIBILITY, extension_interval
from ._handling import handle
from ._membership import JOIN_INTERVAL, Member, Membership
from ._process import this_process
from ._protocol import Command, as_dict, decode, encode
from ._thread_pool import ThreadPool
from ._time import TICK, milliseconds, now

if TYPE_CHECKING:
    from ._worker import Worker

BLOCK_TIME = 20.0
GATHER_TIME = 0.002  # how long a request may wait for further handlers to end
# An older delivery is acknowledged alone. Its Raft group may have failed since, which would hold up the next messages.
SHARED_ACK_AGE_MAX = 1.0
FIRST_EXTEND_DELAY = 0.5  # how long a handler runs before a delivery of unknown age is extended
PAUSE_MAX = 1.0  # the longest pause between errors
TOPIC_BYTES_MAX, GROUP_BYTES_MAX = 1024, 128  # A longer name gets LIMIT, which no waiting can cure.


class Consumer:
    """A connection and a name in the consumer group, which receive the messages for some slots."""

    def __init__(self, worker: 'Worker', slots: int) -> None:
        self.membership = Membership(worker)
        self.deliveries: dict[Delivery, Member] = {}
        self._slots = slots
        self._worker = worker
        self._runtime = runtime = worker.cluster.runtime
        self._channel = Channel(worker.cluster, Lane.WAITING)
        self._pool = ThreadPool(runtime) if runtime.is_blocking else None
        self._mutex = threading.Lock()  # It guards the deliveries and the fields below.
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
                if worker.process is not this_process():
                    return
                self._is_about_to_ask = False
                await self._flush()
                while self._has_unsettled() and worker.process is this_process():
                    await self._changed.wait(TICK)
                await self.membership.end(self._channel)
        finally:
            if self._pool:
                self._pool.resize(0)
            worker.consumers.discard(self)

    def names(self) -> list[str]:
        """Returns the names under which the server may have delivered messages to this consumer."""
        return [member.name for member in {self.membership.current, *list(self.deliveries.values())}]

    def abandon(self, delivery: Delivery) -> bool:
        """Frees the slot of a handler that still runs. Returns False if it has just ended."""
        with self._mutex:
            if delivery in self._busy:
                delivery.abandoned = True
                self._abandoned.add(delivery)
                if not delivery.is_hang_reported or delivery.hang_report_failure:
                    self._note_unreported([delivery], delivery.hang_report_failure)
                self.deliveries[delivery].deliveries.discard(delivery)
                self._free_slot(delivery)
        return delivery.abandoned

    def _note_unreported(self, deliveries: list[Delivery], error: Error | None) -> None:
        """Lets deliveries time out, unless they have ended or were to be returned anyway."""
        if error and error.code == 'STALERECEIPT':
            return
        for delivery in deliveries:
            if delivery.has_started and not (delivery.is_excused or delivery.committed or delivery.stale):
                self.deliveries[delivery].unreported.append(delivery.receipt)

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
                if error.code == 'LIMIT' and self._has_valid_names():
                    worker.report_no_room(error)
                else:
                    worker.report(error)
                await worker.stopping.wait(pause)
                pause = min(2 * pause, PAUSE_MAX)
            except Exception as error:
                worker.fail(error)

    def _has_valid_names(self) -> bool:
        worker = self._worker
        return len(encode(worker.topic)) <= TOPIC_BYTES_MAX and len(encode(worker.group)) <= GROUP_BYTES_MAX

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
        is_current = all(self.deliveries[delivery] is self.membership.current for delivery in finished)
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
            if isinstance(reply, TRANSIENT) or (isinstance(reply, Error) and lacks_room(reply)):
                self._acknowledge_separately(finished.copy())
            else:
                if isinstance(reply, Error):
                    worker.report(reply)
                self._forget(finished)
            finished.clear()

        ack = worker.command('QUEUE.ACK', *acknowledgements(finished))
        return await self._channel.request(Kind.SERIES, ack, consume, timeout=timeout, stop=self._should_withdraw,
                                           on_reply=on_reply)

    async def _receive(self, count: int, finished: list[Delivery]) -> list[tuple[Delivery, dict[str, Any]]]:
        """Waits for at most `count` messages, and returns the delivery and the fields of each."""
        worker, member, asked_at = self._worker, self.membership.current, now()
        options: Command = ['VISIBILITY', milliseconds(worker.given_visibility)] if worker.given_visibility else []
        # Every worker asks for PREVIOUS, so that a cluster that could not return its messages (KEEP) refuses it at once.
        command = worker.command('QUEUE.CONSUME', 'CONSUMER', member.name, 'COUNT', count, 'BLOCK', milliseconds(BLOCK_TIME),
                                 *options, 'SHARED', 'PREVIOUS')
        member.is_used, member.join_at = True, math.inf
        try:
            reply = await self._ask(command, finished)
        except (UnknownOutcomeError, StoppedError):
            await self.membership.retire(self._channel)
            return []
        finally:
            if member.deliveries:
                member.join_at = now() + JOIN_INTERVAL
        if not reply:
            return []
        received_at = now()
        member.join_at = received_at + JOIN_INTERVAL
        messages = [as_dict(fields) for fields in reply]
        needs_limit = worker.isolates and any(fields['deliveries'] > 1 for fields in messages)
        may_be_sole = worker.is_sole or worker.max_deliveries is None  # An outdated False is safe.
        if needs_limit or may_be_sole or not worker.given_visibility:
            await worker.read_topic_options(self._channel)
        if worker.is_cancelled:
            await self.membership.retire(self._channel)
            return []
        known = worker.visibility
        visibility = known or FALLBACK_VISIBILITY
        # The delivery may be as old as the request, because another client's long command can hold up the reply. The
        # topic's timeout may also have been lowered since it was read.
        extend_at = received_at + (min(visibility / 3, FIRST_EXTEND_DELAY) if known else 0)
        if worker.given_visibility:
            extend_at = max(extend_at, asked_at + extension_interval(visibility))
        deliveries = [Delivery(worker, decode(fields['id']), fields['receipt'], visibility, received_at + visibility,
                               extend_at, fields['deliveries'], fields.get('previous'), 'outcome' in fields)
                      for fields in messages]
        worker.admit(deliveries, messages)
        with self._mutex:
            self.deliveries.update(dict.fromkeys(deliveries, member))
            member.deliveries.update(deliveries)
            self._busy.update(deliveries)
            self._latest, self._latest_ended = set(deliveries), self._runtime.event()
            self._is_about_to_ask = True
        return list(zip(deliveries, messages))

    def _should_withdraw(self) -> bool:
        """Returns True if the wait for messages should end."""
        return self._worker.should_stop() or (self._worker.isolation.is_paused and not self.membership.current.deliveries)

    async def _process(self, delivery: Delivery, fields: dict[str, Any]) -> None:
        """Handles a delivery, and then frees its slot."""
        began, has_succeeded = now(), False
        try:
            has_succeeded = await handle(self._worker, delivery, fields)
        except Error as error:
            self._note_unreported([delivery], error)
            self._worker.report(error)
        except Exception as error:
            self._worker.fail(error)
        if not has_succeeded:
            await self._worker.park_in_child()
            self._forget([delivery])
        elif now() > began + SHARED_ACK_AGE_MAX or not self._worker.shares_acknowledgement(delivery):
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
            await self._worker.acknowledge(deliveries)
        except Error as error:
            self._note_unreported(deliveries, error)
            self._worker.report(error)
            if isinstance(error, TRANSIENT) and error.code != 'STALERECEIPT':
                with contextlib.suppress(RuntimeError):  # Without a thread, the messages are delivered again.
                    self._worker.spawn(self._acknowledge_late(deliveries), 'synaxis-ack')
        except Exception as error:
            self._worker.fail(error)
        await self._worker.park_in_child()
        self._forget(deliveries)

    async def _acknowledge_late(self, deliveries: list[Delivery]) -> None:
        """Repeats an acknowledgement until an outage ends. It occupies no slot, because other Raft groups may work."""
        while not self._worker.should_stop():
            try:
                return await self._worker.acknowledge(deliveries)
            except Error as error:
                if not isinstance(error, TRANSIENT) or error.code == 'STALERECEIPT':
                    return self._worker.report(error)
            await self._worker.stopping.wait(RETRY_PAUSE)

    def _forget(self, deliveries: list[Delivery]) -> None:
        with self._mutex:
            for delivery in deliveries:
                self._worker.isolation.release(delivery)
                self.deliveries.pop(delivery).deliveries.discard(delivery)
                self._abandoned.discard(delivery)
                self._free_slot(delivery)
