"""Acquires locks, renews them, and decides when they may be lost.

The server starts a TTL no earlier than the request was sent. A lock is therefore safe for one TTL after its last
confirmed renewal was sent. The loss is read from the clock, because the renewal may be waiting for a reply.
"""
import contextlib
import inspect
import logging
import math
import os
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from ._channel import RETRY_PAUSE, Channel, Kind, Lane, request
from ._cluster import Cluster
from ._errors import Error, LockedError, LockLostError, RefusedError, StoppedError, UnavailableError, UnknownOutcomeError
from ._protocol import Command, Value, as_dict, check_integer, encode, random_id, unique_name
from ._renewal_batch import renew_in_batch
from ._runtime import Stop
from ._time import DAY, TICK, Duration, milliseconds, now, seconds

log = logging.getLogger('synaxis')

# These are fractions of the TTL.
RENEW_AFTER = 1 / 4
RENEWAL_TIMEOUT = 1 / 3
LOST_AFTER = 4 / 5

GIVE_BACK_TIMEOUT = 5.0
WITHDRAWAL_WAITS = (0.5, 1.0, 2.0, 4.0)
PERMITS_MAX = 2**31 - 1
_NOT_RENEWED = 'no renewal was confirmed in time'


def lock_mode(shared: bool) -> Command:
    return ['SHARED' if shared else 'EXCLUSIVE']


def semaphore_mode(permits: int) -> Command:
    return ['SHARED', 'PERMITS', check_integer('permits', permits, 1, PERMITS_MAX)]


def election_mode(value: Value) -> Command:
    return ['EXCLUSIVE', 'META', encode(value)]


def is_interruption(error: BaseException) -> bool:
    """Returns True for a cancellation, a stop event or a signal. A coroutine can still await after those."""
    return isinstance(error, StoppedError) or not isinstance(error, (Error, GeneratorExit))


@dataclass
class Grant:
    """A lock that the server has granted. Its TTL began at `confirmed_at` or later."""
    cluster: Cluster
    name: str
    id: bytes
    token: int
    ttl: float
    confirmed_at: float

    async def renew(self, timeout: float, stop: Stop | None) -> float:
        """Restarts the TTL, and returns when the request was sent. A renewal is safe to repeat without an IDEM id."""
        sent_at = now()
        command: Command = ['LOCK.RENEW', self.name, self.id, 'TTL', milliseconds(self.ttl)]
        if self.cluster.runtime.is_blocking or b'{' in encode(self.name):  # A hash tag may select another Raft group.
            await request(self.cluster, Kind.READ, command, timeout=timeout, stop=stop, lane=Lane.URGENT)
        else:
            await renew_in_batch(self.cluster, command, timeout, stop)
        return sent_at

    async def release(self, timeout: float | None = None) -> None:
        command: Command = ['LOCK.RELEASE', self.name, self.id, 'IDEM', random_id()]
        await request(self.cluster, Kind.IDEMPOTENT, command, timeout=timeout, lane=Lane.URGENT)

    async def give_back(self) -> None:
        """Tries to release a lock that is of no use, so that the next holder need not wait for the TTL."""
        with contextlib.suppress(Error):
            await self.release(GIVE_BACK_TIMEOUT)


class _Acquisition:
    """One call that acquires a lock."""

    def __init__(self, cluster: Cluster, name: str, mode: Command, owner: str | None, ttl: float, wait: float,
                 stop: Stop | None) -> None:
        self._cluster = cluster
        self._name = name
        self._ttl = ttl
        self._stop = stop
        # ONCE forbids reentrant grants. They share one TTL, so a renewal could shorten what another holder counts on.
        owner_option: Command = ['OWNER', encode(owner), 'ONCE'] if owner else ['OWNER', unique_name()]
        self._command: Command = ['LOCK.ACQUIRE', encode(name), *mode, *owner_option, 'TTL', milliseconds(ttl)]
        self._wait_until = now() + wait
        self._deadline = self._wait_until + cluster.timeout

    async def run(self) -> Grant:
        """Returns a grant that has most of its TTL left."""
        # A request that waits takes a connection of its own, so tasks, which may be thousands, first try without.
        may_wait = self._cluster.runtime.is_blocking
        while now() < self._deadline:
            idem = random_id()
            try:
                grant = await self._request(idem, may_wait)
            except LockedError:
                if may_wait or now() >= self._wait_until:
                    raise
                may_wait = True
                continue
            except BaseException as error:
                if is_interruption(error):
                    await self._cluster.runtime.clean_up(self._withdraw(idem))
                raise
            if grant and await self._confirm(grant):
                return grant
        raise UnavailableError(f'the lock {self._name!r} was not acquired: each request expired or was withdrawn')

    async def _request(self, idem: str, may_wait: bool) -> Grant | None:
        """Repeats a request with one IDEM id, which keeps its place among the waiters.

        None means that the request was withdrawn, or that its grant has expired.
        """
        first_sent_at = now()
        unsettled: Error | None = None
        while unsettled is None or now() < self._deadline:
            try:
                lane, options = (Lane.WAITING, self._wait_option()) if may_wait else (Lane.ORDINARY, [])
                reply = await self._send(lane, ['IDEM', idem, *options], self._deadline - now(), self._stop)
                return self._grant(reply, first_sent_at)
            except LockLostError:
                return None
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
            await self._cluster.runtime.sleep(RETRY_PAUSE)
        raise UnknownOutcomeError(f'the lock {self._name!r} may have been granted, and then expires with its TTL',
                                  unsettled.code) from unsettled

    def _wait_option(self) -> Command:
        left = self._wait_until - now()
        if left == math.inf:
            return ['WAIT', 'FOREVER']
        return ['WAIT', milliseconds(left)] if left > 0 else []

    async def _send(self, lane: Lane, options: Command, timeout: float, stop: Stop | None) -> Any:
        with contextlib.closing(Channel(self._cluster, lane)) as channel:
            return await channel.request(Kind.ONCE, [*self._command, *options], timeout=timeout, stop=stop)

    def _grant(self, reply: Any, sent_at: float) -> Grant:
        fields = as_dict(reply)
        return Grant(self._cluster, self._name, fields['lock_id'], fields['token'], self._ttl, sent_at)

    async def _withdraw(self, idem: str) -> None:
        """Repeats an interrupted request to learn whether it was granted, and then releases the lock.

        A repeat that overtakes the original's disconnect takes over its wait. It is then disconnected in its turn,
        which withdraws it only if it has the option WAIT.
        """
        for patience in WITHDRAWAL_WAITS:
            until = now() + patience
            try:
                reply = await self._send(Lane.ORDINARY, ['IDEM', idem, 'WAIT', 1], GIVE_BACK_TIMEOUT,
                                         lambda: now() >= until)
            except (StoppedError, UnknownOutcomeError):
                continue
            except Error:
                return
            await self._grant(reply, now()).give_back()
            return

    async def _confirm(self, grant: Grant) -> bool:
        """Renews a grant after a wait, during which its TTL may have begun at any time. False means it has expired."""
        deadline = now() + self._cluster.timeout
        try:
            while now() > grant.confirmed_at + grant.ttl * RENEW_AFTER:
                if now() >= deadline:
                    raise UnavailableError('renewals take more than a quarter of the TTL: choose a longer one')
                grant.confirmed_at = await grant.renew(deadline - now(), self._stop)
        except LockLostError:
            return False
        except GeneratorExit:
            raise
        except BaseException:
            await self._cluster.runtime.clean_up(grant.give_back())
            raise
        return True


async def acquire(cluster: Cluster, name: str, mode: Command, ttl: Duration, wait: Duration | None, owner: str | None,
                  on_lost: object, stop: Stop | None = None) -> Grant:
    """Checks the arguments of Client.lock(), and acquires the lock."""
    ttl = seconds('ttl', ttl, 0.1, DAY)
    wait = math.inf if wait is None else seconds('wait', wait, 0, DAY)
    if on_lost is not None and not callable(on_lost):
        raise TypeError(f'on_lost must be a function, not {type(on_lost).__name__}')
    cluster.check_open()
    return await _Acquisition(cluster, name, mode, owner, ttl, wait, stop).run()


class Renewer:
    """Renews a grant four times per TTL until it is released or lost."""

    def __init__(self, grant: Grant) -> None:
        self._grant = grant
        self._runtime = grant.cluster.runtime
        self._pid = os.getpid()
        self._ended = self._runtime.event()  # This wakes those who wait for `lost`. They notice an expiry by themselves.
        self._mutex = threading.RLock()  # It guards the fields below and the grant's `confirmed_at`.
        self._released = False
        self._loss: Error | None = None
        self._last_failure = Error(_NOT_RENEWED)
        self._is_orphaned = False

    def start(self, on_lost: Callable[[], object] | None) -> None:
        self._grant.cluster.held_locks.add(self)
        try:
            if on_lost:
                self._runtime.spawn(self._notify(on_lost), 'synaxis-on-lost')
            self._runtime.spawn(self._keep_renewing(), 'synaxis-renew')
        except BaseException:
            self._mark_released()  # Nobody could release the lock, so it must expire.
            raise

    @property
    def lost(self) -> bool:
        if self._pid != os.getpid():
            return True
        with self._mutex:
            if now() >= self._lost_at():
                self._lose(self._last_failure)
            return self._released or self._loss is not None

    def check(self) -> None:
        if not self.lost:
            return
        if self._loss:
            raise LockLostError(f'the lock {self._grant.name!r} may be lost: {self._loss}', self._loss.code)
        reason = 'has been released' if self._released else 'belongs to the parent process'
        raise LockLostError(f'the lock {self._grant.name!r} {reason}')

    async def wait_lost(self, timeout: Duration | None) -> bool:
        return await self._wait_until(math.inf if timeout is None else now() + seconds('timeout', timeout))

    async def release(self) -> None:
        if not self._mark_released():
            return
        if self._loss:
            await self._runtime.clean_up(self._grant.give_back())
            self.check()
        try:
            await self._grant.release()
        except BaseException as error:
            if is_interruption(error):
                await self._runtime.clean_up(self._grant.give_back())
            raise

    async def give_back(self) -> None:
        """Releases the lock for a caller that is cancelled, and so cannot wait through an outage."""
        if self._mark_released():
            await self._runtime.clean_up(self._grant.give_back())

    def orphan(self, reason: str) -> None:
        """Gives up a lock that nobody will release. Any thread may call this, even from the garbage collector."""
        if not self.lost:
            self._is_orphaned = True
            self._lose(Error(reason))

    def _mark_released(self) -> bool:
        """Stops the renewals. Returns False if the lock was released before, or belongs to the parent process."""
        if self._pid != os.getpid():
            return False
        with self._mutex:
            if self.lost and self._released:  # Reading `lost` records an expiry.
                return False
            self._released = True
        self._end()
        return True

    def _end(self) -> None:
        self._grant.cluster.held_locks.discard(self)
        self._ended.set()

    def _lost_at(self) -> float:
        return self._grant.confirmed_at + self._grant.ttl * LOST_AFTER

    def _lose(self, reason: Error) -> None:
        with self._mutex:
            if not self._released and self._loss is None:
                self._loss = reason

    async def _wait_until(self, deadline: float) -> bool:
        while not self.lost and now() < deadline:
            await self._ended.wait(min(deadline - now(), self._lost_at() - now(), self._runtime.clock_interval))
        return self.lost

    async def _keep_renewing(self) -> None:
        grant = self._grant
        due = grant.confirmed_at + grant.ttl * RENEW_AFTER
        while not await self._wait_until(due):
            try:
                sent_at = await grant.renew(grant.ttl * RENEWAL_TIMEOUT, lambda: self.lost)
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
        self._end()
        if self._is_orphaned:
            log.warning('the lock %r is released, because %s', grant.name, self._loss)
            await grant.give_back()

    async def _notify(self, on_lost: Callable[[], object]) -> None:
        await self.wait_lost(None)
        if self._loss:
            result = on_lost()
            if inspect.isawaitable(result) and not self._runtime.is_blocking:
                await result


class BaseLock:
    """The application's handle of a held lock, in either API."""

    def __init__(self, grant: Grant, renewer: Renewer) -> None:
        self._grant = grant
        self._renewer = renewer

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
        return self._renewer.lost

    def check(self) -> None:
        """Raises LockLostError, with the reason, if `lost` is true."""
        self._renewer.check()

    def __repr__(self) -> str:
        return f'<synaxis.Lock {self.name!r} token={self.token} lost={self.lost}>'

    @contextlib.contextmanager
    def _leaving(self, kind: type[BaseException] | None) -> Iterator[None]:
        """Gives the exception of a `with` block precedence over a failed release."""
        try:
            yield
        except Error as error:
            if kind is None:
                raise
            if not issubclass(kind, LockLostError):
                log.warning('releasing the lock %r failed: %s', self.name, error)


def fence_option(lock: BaseLock | None) -> Command:
    """Returns the option FENCE for a write, or raises LockLostError."""
    if lock is None:
        return []
    if not isinstance(lock, BaseLock):
        raise TypeError(f'fence must be a synaxis.Lock, not {type(lock).__name__}')
    lock.check()
    return ['FENCE', lock.name, lock.token]
