"""Acquires locks, renews them, and decides when they may be lost.

The server starts a TTL no earlier than the request was sent. A lock is therefore safe for one TTL after its last
confirmed renewal was sent. The loss is read from the clock, because the renewing thread may be waiting for a reply.
"""
import contextlib
import logging
import math
import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from ._channel import RETRY_PAUSE, Channel, Kind
from ._errors import Error, LockLostError, RefusedError, UnavailableError, UnknownOutcomeError
from ._protocol import Command, as_dict, random_id, unique_name
from ._time import TICK, Duration, milliseconds, now, seconds

log = logging.getLogger('synaxis')

# These are fractions of the TTL.
RENEW_AFTER = 1 / 4
RENEWAL_TIMEOUT = 1 / 3
LOST_AFTER = 4 / 5

GIVE_BACK_TIMEOUT = 0.5
_NOT_RENEWED = 'no renewal was confirmed in time'


@dataclass
class Grant:
    """A lock that the server has granted. Its TTL began at `confirmed_at` or later."""
    channel: Channel
    name: str
    id: bytes
    token: int
    ttl: float
    confirmed_at: float

    def renew(self, timeout: float, stop: threading.Event | None) -> float:
        """Restarts the TTL, and returns when the request was sent. A renewal is safe to repeat without an IDEM id."""
        sent_at = now()
        command: Command = ['LOCK.RENEW', self.name, self.id, 'TTL', milliseconds(self.ttl)]
        self.channel.request(Kind.READ, command, timeout, stop)
        return sent_at

    def release(self, timeout: float | None = None) -> None:
        self.channel.request(Kind.IDEMPOTENT, ['LOCK.RELEASE', self.name, self.id, 'IDEM', random_id()], timeout)

    def give_back(self) -> None:
        """Tries briefly to release a lock that is of no use, so that the next holder need not wait for the TTL."""
        with contextlib.suppress(Error):
            self.release(GIVE_BACK_TIMEOUT)


class Acquisition:
    """One call of Client.lock()."""

    def __init__(self, channel: Channel, name: str, shared: bool, owner: str | None, ttl: float, wait: float,
                 stop: threading.Event | None) -> None:
        self._channel = channel
        self._name = name
        self._ttl = ttl
        self._stop = stop
        # ONCE forbids reentrant grants. They share one TTL, so a renewal could shorten what another holder counts on.
        owner_option = ['OWNER', owner, 'ONCE'] if owner else ['OWNER', unique_name()]
        self._command: Command = ['LOCK.ACQUIRE', name, 'SHARED' if shared else 'EXCLUSIVE', *owner_option,
                                  'TTL', milliseconds(ttl)]
        self._wait_until = now() + wait
        self._deadline = self._wait_until + channel.cluster.timeout

    def run(self) -> Grant:
        """Returns a grant that has most of its TTL left."""
        while now() < self._deadline:
            with contextlib.suppress(LockLostError):  # The grant expired before it could be used.
                if grant := self._request():
                    self._confirm(grant)
                    return grant
        raise UnavailableError(f'the lock {self._name!r} was not acquired: each request expired or was withdrawn')

    def _request(self) -> Grant | None:
        """Repeats a request with one IDEM id, which keeps its place among the waiters. None means it was withdrawn."""
        idem, first_sent_at = random_id(), now()
        unsettled: Error | None = None
        while unsettled is None or now() < self._deadline:
            command = [*self._command, 'IDEM', idem, *self._wait_option()]
            try:
                reply = as_dict(self._channel.request(Kind.ONCE, command, self._deadline - now(), self._stop))
                return Grant(self._channel, self._name, reply['lock_id'], reply['token'], self._ttl, first_sent_at)
            except UnknownOutcomeError as error:
                unsettled = error
            except UnavailableError:
                if unsettled is None:
                    raise
            except RefusedError as error:
                if error.code != 'UNBLOCKED':
                    raise
                # A node that was frozen can deliver an earlier attempt, which takes the place of this one. Only the id
                # of a withdrawn request gets the same reply again.
                if unsettled and unsettled.code == 'UNBLOCKED':
                    return None
                unsettled = error
            time.sleep(RETRY_PAUSE)
        raise UnknownOutcomeError(f'the lock {self._name!r} may have been granted, and then expires with its TTL',
                                  unsettled.code) from unsettled

    def _wait_option(self) -> Command:
        left = self._wait_until - now()
        if left == math.inf:
            return ['WAIT', 'FOREVER']
        return ['WAIT', milliseconds(left)] if left > 0 else []

    def _confirm(self, grant: Grant) -> None:
        """Renews a grant after a wait or a failover, during which its TTL may have begun at any time."""
        deadline = now() + self._channel.cluster.timeout
        try:
            while now() > grant.confirmed_at + grant.ttl * RENEW_AFTER:
                if now() >= deadline:
                    raise UnavailableError('renewals take more than a quarter of the TTL: choose a longer one')
                grant.confirmed_at = grant.renew(deadline - now(), self._stop)
        except BaseException:
            grant.give_back()
            raise


class Lock:
    """A held lock, which Client.lock() returns. A thread renews it four times per TTL until it is released or lost.

    Any thread may query or release it. Leaving its `with` block releases it.
    """

    def __init__(self, grant: Grant, on_lost: Callable[['Lock'], object] | None) -> None:
        self._grant = grant
        self._pid = os.getpid()
        self._ended = threading.Event()  # The lock is lost or released.
        self._mutex = threading.RLock()  # It guards the fields below and the grant's `confirmed_at`.
        self._released = False
        self._loss: Error | None = None
        self._last_failure = Error(_NOT_RENEWED)
        self._renewer = threading.Thread(target=self._keep_renewing, name='synaxis-renew', daemon=True)
        try:
            if on_lost:
                threading.Thread(target=self._notify, args=(on_lost,), name='synaxis-on-lost', daemon=True).start()
            self._renewer.start()
        except BaseException:
            self._ended.set()  # Nobody could release the lock, so it must expire.
            raise

    @property
    def name(self) -> str:
        """The name under which the lock was acquired."""
        return self._grant.name

    @property
    def token(self) -> int:
        """The fencing token, which is greater than that of every earlier grant of the lock."""
        return self._grant.token

    @property
    def lost(self) -> bool:
        """True if the lock may be lost or has been released, and from then on always. It only reads a clock.

        A lock may be lost when the server says so, or when four fifths of the TTL have passed since the last confirmed
        renewal was sent. The last fifth is the holder's time to stop.
        """
        if self._pid != os.getpid():
            return True
        with self._mutex:
            if now() >= self._lost_at():
                self._lose(self._last_failure)
            return self._ended.is_set()

    def check(self) -> None:
        """Raises LockLostError, with the reason, if `lost` is true."""
        if not self.lost:
            return
        if self._loss:
            raise LockLostError(f'the lock {self.name!r} may be lost: {self._loss}', self._loss.code)
        reason = 'has been released' if self._released else 'belongs to the parent process'
        raise LockLostError(f'the lock {self.name!r} {reason}')

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until `lost` is true, for at most `timeout`, and returns `lost`."""
        return self._wait_until(math.inf if timeout is None else now() + seconds('timeout', timeout))

    def release(self) -> None:
        """Releases the lock. A second call does nothing, and neither does a call in the child of a fork.

        LockLostError means that the lock was lost before this call. After any error, it expires with its TTL.
        """
        if self._pid != os.getpid():
            return
        with self._mutex:
            if self._released:
                return
            was_lost = self.lost
            self._released = True
            self._ended.set()
        self._renewer.join()
        with contextlib.closing(self._grant.channel):
            if was_lost:
                self._grant.give_back()
                self.check()
            else:
                self._grant.release()

    def __enter__(self) -> 'Lock':
        self.check()
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            self.release()
        except Error as error:
            if kind is None:
                raise
            if not issubclass(kind, LockLostError):  # The exception of the block takes precedence.
                log.warning('releasing the lock %r failed: %s', self.name, error)

    def __repr__(self) -> str:
        return f'<synaxis.Lock {self.name!r} token={self.token} lost={self.lost}>'

    def _lost_at(self) -> float:
        return self._grant.confirmed_at + self._grant.ttl * LOST_AFTER

    def _lose(self, reason: Error) -> None:
        with self._mutex:
            if not self._ended.is_set():
                self._loss = reason
                self._ended.set()

    def _wait_until(self, deadline: float) -> bool:
        # The timer of an Event stands still while the machine is suspended, so each wait is short.
        while not self.lost and now() < deadline:
            self._ended.wait(min(deadline - now(), self._lost_at() - now(), TICK))
        return self.lost

    def _keep_renewing(self) -> None:
        grant = self._grant
        due = grant.confirmed_at + grant.ttl * RENEW_AFTER
        while not self._wait_until(due):
            try:
                sent_at = grant.renew(grant.ttl * RENEWAL_TIMEOUT, self._ended)
            except LockLostError as error:
                self._lose(error)
            except Error as error:
                with self._mutex:
                    self._last_failure = error
                due = now() + min(grant.ttl / 20, TICK)
            else:
                with self._mutex:
                    if not self.lost:
                        grant.confirmed_at = sent_at
                        self._last_failure = Error(_NOT_RENEWED)
                due = sent_at + grant.ttl * RENEW_AFTER

    def _notify(self, on_lost: Callable[['Lock'], object]) -> None:
        self.wait_lost()
        if self._loss:
            on_lost(self)


def fence_option(lock: Lock | None) -> Command:
    """Returns the option FENCE for a write, or raises LockLostError."""
    if lock is None:
        return []
    if not isinstance(lock, Lock):
        raise TypeError(f'fence must be a synaxis.Lock, not {type(lock).__name__}')
    lock.check()
    return ['FENCE', lock.name, lock.token]
