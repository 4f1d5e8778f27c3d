"""Acquires locks, renews them, and decides when they may be lost.

The server starts a TTL no earlier than the request was sent. A lock is therefore safe for one TTL after its last
confirmed renewal was sent. The loss is read from the clock, because the renewal may be waiting for a reply.
"""
import collections
import contextlib
import contextvars
import functools
import inspect
import logging
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from . import _uwsgi
from ._channel import RETRY_PAUSE, Channel, Kind, Lane, request
from ._cluster import Cluster
from ._errors import Error, LockedError, LockLostError, RefusedError, StoppedError, UnavailableError, UnknownOutcomeError
from ._process import Process, this_process
from ._protocol import Command, Value, check_integer, encode, random_id, unique_name
from ._renewal_batch import batches
from ._runtime import Runtime, Stop
from ._time import DAY, TICK, Duration, milliseconds, now, seconds

log = logging.getLogger('synaxis')

# These are fractions of the TTL.
RENEW_AFTER = 1 / 4
RENEWAL_TIMEOUT = 1 / 3
LOST_AFTER = 4 / 5
RENEW_EARLY = 1 / 16  # A renewal is brought forward by up to this much, to share the pipeline of others.
REORDER_AFTER = 1 / 8  # A renewal that may be waiting behind another Raft group's is then sent in another order.
BATCH_WAIT = 1 / 200  # A pipeline waits this long for the previous one, to spare a thread and a connection.
QUEUE_WAIT = 1 / 20  # It waits this long for all previous ones together.

GIVE_BACK_TIMEOUT = 5.0
WITHDRAWAL_WAITS = (0.5, 1.0, 2.0, 4.0)
PERMITS_MAX = 2**31 - 1
_NOT_RENEWED = 'no renewal was confirmed in time'


def lock_mode(shared: bool) -> Command:
    return [b'SHARED' if shared else b'EXCLUSIVE']


def semaphore_mode(permits: int) -> Command:
    return ['SHARED', 'PERMITS', check_integer('permits', permits, 1, PERMITS_MAX)]


def election_mode(value: Value) -> Command:
    return [b'EXCLUSIVE', b'META', encode(value)]


def is_interruption(error: BaseException) -> bool:
    """Returns True for a cancellation, a stop event or a signal. A coroutine can still await after those."""
    return isinstance(error, StoppedError) or not isinstance(error, (Error, GeneratorExit))


@dataclass
class Grant:
    """A lock that the server has granted. Its TTL began at `confirmed_at` or later."""
    cluster: Cluster
    process: Process
    name: str
    id: bytes
    token: int
    ttl: float
    confirmed_at: float

    def renewal(self) -> Command:
        """Returns the command that restarts the TTL. It is safe to repeat without an IDEM id."""
        return ['LOCK.RENEW', self.name, self.id, 'TTL', milliseconds(self.ttl)]

    async def release(self, timeout: float | None = None) -> None:
        self.process.check()
        command: Command = [b'LOCK.RELEASE', self.name, self.id, b'IDEM', random_id()]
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
        self._process = cluster.enter()
        self._name = name
        self._key = encode(name)
        self._is_exclusive = mode[0] == b'EXCLUSIVE'
        self._ttl = ttl
        self._stop = stop
        # ONCE forbids reentrant grants. They share one TTL, so a renewal could shorten what another holder counts on.
        owner_option: Command = [b'OWNER', encode(owner), b'ONCE'] if owner else [b'OWNER', unique_name()]
        self._command: Command = [b'LOCK.ACQUIRE', self._key, *mode, *owner_option, b'TTL', milliseconds(ttl)]
        self._wait_until = now() + wait
        self._deadline = self._wait_until + cluster.timeout

    async def run(self) -> Grant:
        """Returns a grant that has most of its TTL left."""
        if self._cluster.runtime.is_blocking:
            return await self._acquire(may_wait=True)
        # A request that waits takes a connection of its own, so tasks, which may be thousands, first try without.
        # For an exclusive lock, that is futile while another task waits for it.
        waiters = self._cluster.lock_waiters
        if not (self._is_exclusive and self._key in waiters) or now() >= self._wait_until:
            try:
                return await self._acquire(may_wait=False)
            except LockedError:
                if now() >= self._wait_until:
                    raise
        waiters[self._key] = waiters.get(self._key, 0) + 1
        try:
            return await self._acquire(may_wait=True)
        finally:
            if others := waiters.pop(self._key) - 1:
                waiters[self._key] = others

    async def _acquire(self, may_wait: bool) -> Grant:
        while now() < self._deadline:
            idem = random_id()
            try:
                grant = await self._request(idem, may_wait)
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
                reply = await self._send(lane, [b'IDEM', idem, *options], self._deadline - now(), self._stop)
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
            return [b'WAIT', b'FOREVER']
        return [b'WAIT', milliseconds(left)] if left > 0 else []

    async def _send(self, lane: Lane, options: Command, timeout: float, stop: Stop | None) -> Any:
        self._process.check()  # A child must neither repeat its parent's request nor withdraw it.
        with contextlib.closing(Channel(self._cluster, lane)) as channel:
            return await channel.request(Kind.ONCE, [*self._command, *options], timeout=timeout, stop=stop)

    def _grant(self, reply: Any, sent_at: float) -> Grant:
        fields = dict(zip(reply[::2], reply[1::2]))
        return Grant(self._cluster, self._process, self._name, fields[b'lock_id'], fields[b'token'], self._ttl, sent_at)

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
                sent_at = now()
                await request(self._cluster, Kind.READ, grant.renewal(), timeout=deadline - sent_at, stop=self._stop,
                              lane=Lane.URGENT)
                grant.confirmed_at = sent_at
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
    """The state of a held lock, which its client's Keeper renews four times per TTL until it is released or lost."""

    def __init__(self, grant: Grant) -> None:
        self.grant = grant
        self.attempts = 0  # the renewals since the last confirmed one
        self.renew_at = grant.confirmed_at + grant.ttl * RENEW_AFTER
        self._runtime = grant.cluster.runtime
        self._keeper = Keeper.of(grant.cluster)
        self._ended = self._runtime.event()  # This wakes those who wait for `lost`. They notice an expiry by themselves.
        self._mutex = threading.RLock()  # It guards the fields that change, and the grant's `confirmed_at`.
        self._released = False
        self._loss: Error | None = None
        self._last_failure: Error | None = None
        self._is_orphaned = False
        self._on_lost: tuple[Callable[[], object], contextvars.Context] | None = None

    def start(self, on_lost: Callable[[], object] | None) -> None:
        if on_lost:
            self._on_lost = on_lost, contextvars.copy_context()
        try:
            self.grant.cluster.held_locks.add(self)
            self._keeper.add(self)
        except BaseException:
            self._mark_released()  # Nobody could release the lock, so it must expire.
            raise

    @property
    def lost(self) -> bool:
        if self.grant.process is not this_process():
            return True
        with self._mutex:
            if now() >= self.lost_at():
                advice = f'; {_uwsgi.ADVICE}' if _uwsgi.pauses_threads() else ''
                self._lose(self._last_failure or Error(_NOT_RENEWED + advice))
            return self._released or self._loss is not None

    def check(self) -> None:
        if not self.lost:
            return
        if self._loss:
            raise LockLostError(f'the lock {self.grant.name!r} may be lost: {self._loss}', self._loss.code)
        reason = 'has been released' if self._released else 'belongs to the parent process'
        raise LockLostError(f'the lock {self.grant.name!r} {reason}')

    async def wait_lost(self, timeout: Duration | None) -> bool:
        deadline = math.inf if timeout is None else now() + seconds('timeout', timeout)
        while not self.lost and now() < deadline:
            await self._ended.wait(min(deadline, self.lost_at()) - now())
        return self.lost

    async def release(self) -> None:
        if not self._mark_released():
            return
        try:
            await self._send_release()
        finally:
            if not self.grant.cluster.held_locks:
                _uwsgi.join_lock_threads()

    async def _send_release(self) -> None:
        if self._loss:
            await self._runtime.clean_up(self.grant.give_back())
            self.check()
        try:
            await self.grant.release()
        except BaseException as error:
            if is_interruption(error):
                await self._runtime.clean_up(self.grant.give_back())
            raise

    async def give_back(self) -> None:
        """Releases the lock for a caller that is cancelled, and so cannot wait through an outage."""
        if self._mark_released():
            await self._runtime.clean_up(self.grant.give_back())

    def orphan(self, reason: str) -> None:
        """Gives up a lock that nobody will release. Any thread may call this, even from the garbage collector."""
        if not self.lost:
            self._is_orphaned = True
            self._lose(Error(reason))
            self._keeper.has_orphans = True

    def lost_at(self) -> float:
        return self.grant.confirmed_at + self.grant.ttl * LOST_AFTER

    def note_attempt(self, may_span_groups: bool) -> None:
        """Plans the retry of a renewal that is about to be sent."""
        with self._mutex:
            self.attempts += 1
            patience = REORDER_AFTER if may_span_groups and self.attempts <= 2 else RENEWAL_TIMEOUT
            self.renew_at = now() + self.grant.ttl * patience

    def note_reply(self, reply: object, sent_at: float) -> None:
        """Records the reply to a renewal, which may be an error."""
        with self._mutex:
            if isinstance(reply, LockLostError):
                self._lose(reply)
                self.renew_at = -math.inf
            elif isinstance(reply, Error):
                self._last_failure = reply
            elif not self.lost:
                self.grant.confirmed_at = max(self.grant.confirmed_at, sent_at)
                self.renew_at = self.grant.confirmed_at + self.grant.ttl * RENEW_AFTER
                self.attempts, self._last_failure = 0, None

    def note_end_of_attempt(self, attempt: int, failure: Error | None) -> None:
        """Brings the retry forward, unless the renewal was confirmed or has been sent again."""
        with self._mutex:
            if self.attempts == attempt > 0:
                self._last_failure = failure or self._last_failure
                self.renew_at = min(self.renew_at, now() + min(self.grant.ttl / 20, TICK))

    def end(self) -> None:
        """Stops the renewals of a lock that is released or lost, and reports a loss once."""
        self._keeper.remove(self)
        self.grant.cluster.held_locks.discard(self)
        self._ended.set()
        with self._mutex:
            on_lost, is_orphaned = self._on_lost, self._is_orphaned
            self._on_lost, self._is_orphaned = None, False
        if is_orphaned:
            log.warning('the lock %r is released, because %s', self.grant.name, self._loss)
            self._runtime.spawn_or_run(self.grant.give_back, 'synaxis-cleanup')
        if on_lost and self._loss:
            callback, context = on_lost
            context.run(self._runtime.spawn_or_run, functools.partial(self._notify, callback), 'synaxis-on-lost')

    def _mark_released(self) -> bool:
        """Stops the renewals. Returns False if the lock was released before, or belongs to the parent process."""
        if self.grant.process is not this_process():
            return False
        with self._mutex:
            if self.lost and self._released:  # Reading `lost` records an expiry.
                return False
            self._released = True
        self.end()
        return True

    def _lose(self, reason: Error) -> None:
        with self._mutex:
            if not self._released and self._loss is None:
                self._loss = reason

    async def _notify(self, on_lost: Callable[[], object]) -> None:
        result = on_lost()
        if inspect.isawaitable(result) and not self._runtime.is_blocking:
            await result


@dataclass
class _Cohort:
    """Locks whose TTLs differ by less than a factor of two. They are checked together, so renewals soon coincide."""
    locks: set[Renewer] = field(default_factory=set)
    check_at: float = math.inf
    # Each of these pipelines has the latest time for sending it.
    unsent: collections.deque[tuple[list[Renewer], float]] = field(default_factory=collections.deque)
    send_at: float = -math.inf


class Keeper:
    """Renews all locks of a client in pipelines. Its ticker sends none itself, so that it reports a loss on time."""

    def __init__(self, runtime: Runtime) -> None:
        self.has_orphans = False
        self._runtime = runtime
        self._process = this_process()
        self._ticker = runtime.ticker(self._step, 'synaxis-locks')
        self._mutex = threading.Lock()  # It guards the table of cohorts, and their times.
        self._cohorts: dict[int, _Cohort] = collections.defaultdict(_Cohort)
        self._was_used = False

    @staticmethod
    def of(cluster: Cluster) -> 'Keeper':
        """Returns the client's keeper in this process."""
        with cluster.enter().mutex:
            cluster.keeper = cluster.keeper or Keeper(cluster.runtime)
            return cluster.keeper

    def add(self, lock: Renewer) -> None:
        with self._mutex:
            self._cohort(lock).locks.add(lock)
        self._was_used = True
        self._plan(lock)

    def remove(self, lock: Renewer) -> None:
        with self._mutex:
            self._cohort(lock).locks.discard(lock)

    def _cohort(self, lock: Renewer) -> _Cohort:
        return self._cohorts[math.frexp(lock.grant.ttl)[1]]

    def _plan(self, lock: Renewer) -> None:
        """Has the lock checked when its next renewal is due."""
        with self._mutex:
            cohort = self._cohort(lock)
            cohort.check_at = min(cohort.check_at, lock.renew_at)
        self._ticker.call_within(max(0, min(lock.renew_at - now(), self._runtime.clock_interval)))

    def _step(self) -> float:
        if self._process is not this_process():  # Unlike threads, greenlets and timers survive a fork.
            return math.inf
        if has_orphans := self.has_orphans:
            self.has_orphans = False
        with self._mutex:
            cohorts = [cohort for cohort in self._cohorts.values() if cohort.locks or cohort.unsent]
        for cohort in cohorts:
            if has_orphans or now() >= cohort.check_at:
                self._check(cohort)
        delays = [min(self._send_batches(cohort), cohort.check_at - now()) for cohort in cohorts]
        if cohorts or self._was_used:  # The ticker outlasts the gaps in a series of short locks.
            delays.append(self._runtime.clock_interval)
        self._was_used = False
        return max(0, min(delays, default=math.inf))

    def _check(self, cohort: _Cohort) -> None:
        """Ends the locks that are lost, and queues the renewals that are due."""
        with self._mutex:
            cohort.check_at, locks = math.inf, list(cohort.locks)
        held, due, began = [], [], now()
        for lock in locks:
            if lock.lost:
                lock.end()
                continue
            held.append(lock)
            if lock.renew_at <= began + lock.grant.ttl * RENEW_EARLY:
                due.append(lock)
        for batch, may_span_groups in batches(due):
            for lock in batch:
                lock.note_attempt(may_span_groups)
            cohort.unsent.append((batch, time.monotonic() + batch[0].grant.ttl * QUEUE_WAIT))
        check_at = min((min(lock.renew_at, lock.lost_at()) for lock in held), default=math.inf)
        with self._mutex:
            cohort.check_at = min(cohort.check_at, check_at)

    def _send_batches(self, cohort: _Cohort) -> float:
        """Starts the pipelines whose turn it is, and returns the seconds until that of the next one."""
        while cohort.unsent:
            batch, latest = cohort.unsent[0]
            if (delay := min(cohort.send_at, latest) - time.monotonic()) > 0:
                return delay
            cohort.unsent.popleft()
            if self._runtime.is_blocking:
                cohort.send_at = time.monotonic() + min(batch[0].grant.ttl * BATCH_WAIT, TICK)
            self._runtime.spawn_or_run(functools.partial(self._renew, cohort, batch), 'synaxis-renew')
        return math.inf

    async def _renew(self, cohort: _Cohort, batch: list[Renewer]) -> None:
        sent_at, attempts = now(), [lock.attempts for lock in batch]
        failure = None

        def on_reply(index: int, reply: object) -> None:
            batch[index].note_reply(reply, sent_at)
            self._plan(batch[index])

        try:
            with contextlib.closing(Channel(batch[0].grant.cluster, Lane.URGENT)) as channel:
                await channel.request(Kind.PIPELINE, *(lock.grant.renewal() for lock in batch), on_reply=on_reply,
                                      timeout=max(lock.grant.ttl for lock in batch) * RENEWAL_TIMEOUT,
                                      stop=lambda: all(lock.lost or not lock.attempts for lock in batch))
        except Error as error:
            failure = error
        for lock, attempt in zip(batch, attempts):
            lock.note_end_of_attempt(attempt, failure)
        self._plan(min(batch, key=lambda lock: math.inf if lock.lost else lock.renew_at))
        cohort.send_at = -math.inf
        self._ticker.call_within(0)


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

    async def _leave(self, kind: type[BaseException] | None) -> None:
        """Releases the lock after a `with` block, whose exception has precedence over a failed release."""
        try:
            await self._renewer.release()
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
