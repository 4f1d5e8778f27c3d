"""Runs a message's last delivery alone, so that a job that crashes its process makes no other job a dead letter.

A crash uses up a delivery of every message that the process holds, whether or not its handler has started.
docs/internals/libraries.md states the rules, which all libraries share.
"""
import logging
import math
import threading

from ._delivery import Delivery
from ._runtime import Runtime, Stop
from ._time import now

log = logging.getLogger('synaxis')

WAIT_MAX = 30.0  # A wait for other handlers ends after this time, or after the visibility timeout.
PAUSE_MAX = 60.0  # how long a running last delivery keeps the worker from taking other messages
EXCLUSION_MAX = 600.0  # how long it keeps the worker from taking another last delivery
RETURN_DELAY = 1.0  # This keeps a returned message from coming straight back to a worker that is still consuming.
MARGIN_ABOVE = 3  # With a higher limit, two deliveries count as last, since a crash can strike one that is only held.
FALLBACK_MAX_DELIVERIES = 5  # the server's default, which is assumed if the topic's limit cannot be read
POLL_INTERVAL = 0.01
REMEMBERED_MAX = 4096


def _remember(times: dict[str, float], message_id: str) -> float:
    """Adds an ID to a bounded table, and returns when it was first added."""
    added_at = times.setdefault(message_id, now())
    if len(times) > REMEMBERED_MAX:
        del times[next(iter(times))]
    return added_at


class Isolation:
    """Decides which deliveries a worker keeps, and when they start. The threads of all its queues share it."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._mutex = threading.Lock()
        self._requests = 0  # the QUEUE.CONSUME requests that may still bring messages
        self._held: set[Delivery] = set()
        self._suspects: set[Delivery] = set()  # An earlier delivery of these may have crashed a process.
        self._returning: set[Delivery] = set()
        self._last: Delivery | None = None
        self._last_started_at = -math.inf  # It is -inf without a last delivery, and inf while that waits.
        self._failed: dict[str, float] = {}
        self._postponed: dict[str, float] = {}

    @property
    def is_paused(self) -> bool:
        return now() < self._last_started_at + PAUSE_MAX

    @property
    def is_pause_half_over(self) -> bool:
        return self._last is not None and now() >= self._last_started_at + PAUSE_MAX / 2

    def begin_request(self) -> bool:
        """Returns whether a consumer may ask for messages. If so, it calls end_request() after admitting them."""
        with self._mutex:
            if self.is_paused:
                return False
            self._requests += 1
            return True

    def end_request(self) -> None:
        with self._mutex:
            self._requests -= 1

    def note_failure(self, delivery: Delivery) -> None:
        """Records that a message has failed here, after which excuse_once() no longer excuses it."""
        with self._mutex:
            _remember(self._failed, delivery.id)

    def excuse_once(self, delivery: Delivery) -> bool:
        """Returns True unless the message has failed or was excused here before. A job can cause its own loss."""
        with self._mutex:
            is_first = delivery.id not in self._failed
            _remember(self._failed, delivery.id)
            return is_first

    def admit(self, deliveries: list[Delivery], max_deliveries: int | None) -> None:
        """Registers the deliveries of one reply, and excuses those that must be returned. A limit of 0 means none."""
        max_deliveries = FALLBACK_MAX_DELIVERIES if max_deliveries is None else max_deliveries
        with self._mutex:
            for delivery in sorted(deliveries, key=lambda delivery: -delivery.number):
                self._held.add(delivery)
                limit = delivery.number_max or max_deliveries
                last_from = limit - 1 if limit > MARGIN_ABOVE else limit
                is_suspect = delivery.number > 1 and delivery.previous in (b'timeout', b'unknown')
                is_last = is_suspect and delivery.number >= last_from > 0
                if self.is_paused or (is_last and self._must_postpone(delivery)):
                    delivery.is_excused = True
                    delivery.return_delay = 0 if self.is_paused else RETURN_DELAY
                    self._returning.add(delivery)
                elif is_last:
                    self._last, self._last_started_at = delivery, math.inf
                    self._postponed.pop(delivery.id, None)
                elif is_suspect:
                    self._suspects.add(delivery)

    async def wait_to_start(self, delivery: Delivery, stop: Stop) -> bool:
        """Waits until the handler may start. Returns False if the message must be returned instead."""
        deadline = now() + min(delivery.visibility, WAIT_MAX)
        while self._must_wait(delivery) and now() < deadline:
            await self._runtime.sleep(POLL_INTERVAL)
            if stop() or delivery.lost:
                return False
        if delivery is self._last:
            self._last_started_at = now()
            if self._must_wait(delivery):
                log.warning('the last delivery of the message %s starts beside other handlers, which did not finish '
                            'in time', delivery.id)
        return not (delivery.is_excused or delivery.lost)

    def release(self, delivery: Delivery) -> None:
        """Forgets a delivery that is settled or abandoned."""
        with self._mutex:
            for deliveries in self._held, self._suspects, self._returning:
                deliveries.discard(delivery)
            if delivery is self._last:
                self._last, self._last_started_at = None, -math.inf

    def _must_postpone(self, delivery: Delivery) -> bool:
        """Returns True if another handler's crash is too likely for the worker to hold this last delivery."""
        if now() < self._last_started_at + EXCLUSION_MAX:
            return True
        wait = min(delivery.visibility, WAIT_MAX)
        return bool(self._suspects) and now() < _remember(self._postponed, delivery.id) + wait

    def _must_wait(self, delivery: Delivery) -> bool:
        with self._mutex:
            if delivery is self._last:
                return self._requests > 0 or len(self._held) > 1
            return delivery in self._suspects and bool(self._returning)
