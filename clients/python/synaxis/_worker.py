"""Implements Queue.work().

Each handler thread is a consumer of its own that asks for one message at a time, so no message waits in this process
while another worker is idle. The calling thread extends the deliveries whose handlers are running.
"""
import contextlib
import inspect
import logging
import math
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from ._channel import RETRY_PAUSE, Channel, Kind
from ._cluster import Cluster
from ._errors import TRANSIENT, Error, StoppedError, UnknownOutcomeError
from ._protocol import Command, Value, as_dict, decode, unique_name
from ._time import TICK, milliseconds, now

log = logging.getLogger('synaxis')

BLOCK_TIME = 20.0
LEAVE_TIMEOUT = 3.0  # how long a worker that stops keeps trying to leave
EXTEND_TIMEOUT = 3.0  # how long one extension may hold up the others
FIRST_EXTEND_DELAY = 0.5  # how long a handler runs before a delivery of unknown age is extended
PAUSE_MAX = 1.0  # the longest pause between errors
REASON_LENGTH_MAX = 1024
# A worker continues after these errors. The next QUEUE.CONSUME creates a deleted topic or consumer group again.
_PASSING_CODES = ('STALERECEIPT', 'UNBLOCKED', 'NOTOPIC', 'NOGROUP', 'FULL', 'OOM')


class DeadLetter(Exception):
    """A handler raises this to make its message a dead letter at once. The exception's text is kept as the reason."""


@dataclass
class _Delivery:
    """A worker's claim to a message. After its creation, only the thread that extends it changes it."""
    receipt: bytes = b''
    expires_at: float = math.inf
    extend_at: float = math.inf
    stale: bool = False


@dataclass(frozen=True)
class Message:
    """One delivery of a message. To test a handler, construct one yourself: Message(b'payload')."""
    payload: bytes
    id: str = ''  # topic:partition:offset
    key: str | None = None
    headers: Mapping[str, str] = field(default_factory=dict, hash=False)
    deliveries: int = 1
    _delivery: _Delivery = field(default_factory=_Delivery, repr=False, compare=False)

    @property
    def lost(self) -> bool:
        """True if the delivery could not be extended, so that another worker may have the message."""
        return self._delivery.stale or now() >= self._delivery.expires_at


@contextlib.contextmanager
def _set_on_signal(event: threading.Event) -> Iterator[None]:
    """Sets the event at the first SIGINT or SIGTERM, and then restores the previous signal handlers."""
    pid = os.getpid()
    # A handler that was not installed from Python cannot be restored, so it stays.
    previous = {number: handler for number in (signal.SIGINT, signal.SIGTERM)
                if (handler := signal.getsignal(number)) is not None}

    def restore() -> None:
        for number, handler in previous.items():
            signal.signal(number, handler)

    def on_signal(number: int, frame: object) -> None:
        restore()
        if os.getpid() == pid:
            event.set()
        else:  # A message handler has forked this process, which has no worker to stop.
            signal.raise_signal(number)

    try:
        for number in previous:
            signal.signal(number, on_signal)
        yield
    finally:
        restore()


class Worker:
    """One call of Queue.work()."""

    def __init__(self, cluster: Cluster, topic: str, group: str, handler: Callable[[Message], object],
                 visibility: float, stop: threading.Event | None) -> None:
        self.cluster = cluster
        self.handler = handler
        self.visibility = visibility
        self.stopping = threading.Event()
        self._topic = topic
        self._group = group
        self._handles_signals = stop is None and threading.current_thread() is threading.main_thread()
        # This event is only polled. A signal handler that sets an Event deadlocks if it interrupts that Event's wait().
        self._stop = stop or threading.Event()
        self._channel = Channel(cluster)
        self._consumers: list[_Consumer] = []
        self._failure: BaseException | None = None

    def run(self, concurrency: int) -> None:
        self._consumers = [_Consumer(self) for _ in range(concurrency)]
        signals = _set_on_signal(self._stop) if self._handles_signals else contextlib.nullcontext()
        with signals, contextlib.closing(self._channel):
            try:
                for consumer in self._consumers:
                    consumer.thread.start()
                self._supervise()
            except BaseException as error:
                if self.should_stop():  # A second interruption does not wait for the handlers.
                    raise
                self.fail(error)
                self._supervise()
        if self._failure is not None:
            raise self._failure

    def command(self, name: str, *arguments: Value) -> Command:
        return [name, self._topic, 'GROUP', self._group, *arguments]

    def should_stop(self) -> bool:
        """Passes a request to stop on to the waiting consumers, and returns whether the worker is stopping."""
        if self._stop.is_set() or self.cluster.closed:
            self.stopping.set()
        return self.stopping.is_set()

    def fail(self, error: BaseException) -> None:
        """Stops the worker, which then raises the first such error."""
        if self._failure is None:
            self._failure = error
        self.stopping.set()

    def report(self, error: Error) -> None:
        """Logs an error that will pass, and stops the worker after any other."""
        if isinstance(error, TRANSIENT) or error.code in _PASSING_CODES:
            log.warning('the worker of %r continues after an error: %s', self._topic, error)
        elif not isinstance(error, StoppedError):
            self.fail(error)

    def _supervise(self) -> None:
        """Extends deliveries until every consumer has ended."""
        while any(consumer.thread.is_alive() for consumer in self._consumers):
            for consumer in self._consumers:
                self.should_stop()
                self._extend_if_due(consumer.delivery)
            time.sleep(min(TICK, self.visibility / 10))

    def _extend_if_due(self, delivery: _Delivery | None) -> None:
        sent_at, third = now(), self.visibility / 3
        if delivery is None or delivery.stale or sent_at < delivery.extend_at:
            return
        command = self.command('QUEUE.EXTEND', delivery.receipt, milliseconds(self.visibility))
        try:
            self._channel.request(Kind.READ, command, min(third, EXTEND_TIMEOUT))
            delivery.expires_at, delivery.extend_at = sent_at + self.visibility, sent_at + third
        except Error as error:
            # The receipt is also stale if the handler has just finished. If it has not, its consumer logs the loss.
            delivery.stale = error.code in ('STALERECEIPT', 'NOTOPIC', 'NOGROUP')
            if not delivery.stale:
                self.report(error)


class _Consumer:
    """One handler thread, with its own connection and its own name in the consumer group."""

    def __init__(self, worker: Worker) -> None:
        self.thread = threading.Thread(target=self._run, name='synaxis-worker', daemon=True)
        self.delivery: _Delivery | None = None
        self._worker = worker
        self._channel = Channel(worker.cluster)
        self._name = unique_name()

    def _run(self) -> None:
        pause = RETRY_PAUSE
        while not self._worker.should_stop():
            try:
                asked_at = now()
                for fields in self._receive():
                    self._process(fields, asked_at)
                pause = RETRY_PAUSE
            except Error as error:
                self._worker.report(error)
                self._worker.stopping.wait(pause)
                pause = min(2 * pause, PAUSE_MAX)
            except BaseException as error:
                self._worker.fail(error)
        with contextlib.closing(self._channel):
            self._leave(LEAVE_TIMEOUT)

    def _receive(self) -> list[dict[str, Any]]:
        """Waits for at most one message."""
        worker = self._worker
        command = worker.command('QUEUE.CONSUME', 'CONSUMER', self._name, 'BLOCK', milliseconds(BLOCK_TIME),
                                 'VISIBILITY', milliseconds(worker.visibility), 'SHARED')
        try:
            reply = self._channel.request(Kind.ONCE, command, BLOCK_TIME + worker.cluster.timeout, worker.stopping)
        except UnknownOutcomeError:
            self._leave(worker.cluster.timeout, worker.stopping)
            return []
        return [as_dict(fields) for fields in reply or []]

    def _process(self, fields: dict[str, Any], asked_at: float) -> None:
        """Runs the handler, and reports its outcome. If the report is lost, the message is delivered again."""
        # A long command can hold up the reply, so the delivery may be as old as the request.
        third = self._worker.visibility / 3
        extend_at = max(asked_at + third, now() + min(third, FIRST_EXTEND_DELAY))
        delivery = _Delivery(fields['receipt'], now() + self._worker.visibility, extend_at)
        key = decode(fields['key']) if fields['key'] else None
        headers = {name: decode(value) for name, value in as_dict(fields['headers']).items()}
        message = Message(fields['payload'], decode(fields['id']), key, headers, fields['deliveries'], delivery)
        self.delivery = delivery
        try:
            self._channel.request(Kind.IDEMPOTENT, self._handle(message, delivery.receipt))
        finally:
            self.delivery = None

    def _handle(self, message: Message, receipt: bytes) -> Command:
        """Runs the handler, and returns the command that reports its outcome."""
        try:
            result = self._worker.handler(message)
        except DeadLetter as error:
            log.warning('the handler made the message %s a dead letter: %s', message.id, error)
            return self._nack(receipt, 'FATAL', str(error) or 'the handler failed')
        except Exception as error:
            log.exception('the handler failed on delivery %d of the message %s', message.deliveries, message.id)
            return self._nack(receipt, 'FAIL', f'{type(error).__name__}: {error}')
        if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise TypeError(f'the handler returned {result!r} instead of doing its work')
        return self._worker.command('QUEUE.ACK', receipt)

    def _nack(self, receipt: bytes, mode: str, reason: str) -> Command:
        text = reason[:REASON_LENGTH_MAX].encode('utf-8', 'backslashreplace')
        return self._worker.command('QUEUE.NACK', receipt, mode, 'REASON', text)

    def _leave(self, timeout: float, stop: threading.Event | None = None) -> None:
        """Leaves the consumer group, which withdraws a waiting request and returns a message that was not received."""
        command = self._worker.command('QUEUE.LEAVE', 'CONSUMER', self._name)
        try:
            self._channel.request(Kind.IDEMPOTENT, command, timeout, stop)
        except StoppedError:
            return  # The consumer leaves under this name when it ends.
        except Error as error:
            log.info('the consumer %s could not leave, and will expire: %s', self._name, error)
        # With a new name, a delayed copy of the command cannot take back a later message.
        self._name = unique_name()
