"""Implements get_or_fill(). See docs/internals/cache.md, "Fills in the libraries"."""
import contextlib
import contextvars
import dataclasses
import inspect
import logging
import threading
from collections.abc import Callable
from types import TracebackType
from typing import Any

from ._channel import Kind, Lane, request
from ._cluster import Cluster
from ._errors import TRANSIENT, Error, RefusedError, UnavailableError
from ._process import this_process
from ._protocol import Command, as_dict, encode
from ._runtime import Event
from ._time import milliseconds, now

log = logging.getLogger('synaxis')

LEASE_MS, SECOND_LEASE_MS, LATER_LEASE_MS = 5000, 8000, 1
EXPIRING_MS = 1000
POLL_INTERVAL = 0.5
RENEW_INTERVAL = 1.5
JOIN_TIME = 5.0  # A caller that waits for another's load asks the cluster again after this long.
LOAD_TIME_MAX = 60.0
ABANDON_TIMEOUT = 2.0
PROBE_TIMEOUT, PROBE_PAUSE = 1.0, 2.0  # During an outage, calls with `fallback` try the cluster briefly and rarely.
_NO_ROOM_CODES = ('OOM', 'FULL', 'LIMIT')


@dataclasses.dataclass
class _Load:
    """One run of a loader."""
    key: str
    covers: int  # The callers up to this number may use the outcome.
    deadline: float
    ended: Event
    is_running: bool = True
    is_renewable: bool = True
    outcome: bytes | Exception | None = None  # This stays None if the loader is interrupted.
    traceback: TracebackType | None = None

    def is_worth_joining(self, number: int, has_lease: bool) -> bool:
        if not self.is_running:
            return number <= self.covers and self.outcome is not None
        return now() < self.deadline and (number <= self.covers or not has_lease or not self.is_renewable)


_enclosing_loads: contextvars.ContextVar[tuple[_Load, ...]] = contextvars.ContextVar('synaxis_loads', default=())


@dataclasses.dataclass
class _Callers:
    """The concurrent callers of one key, which are numbered as they begin."""
    begun: int = 0
    ended: int = 0
    latest: _Load | None = None


class Fills:
    """The running calls of one client in one process."""

    def __init__(self) -> None:
        self._process = this_process()
        self.mutex = threading.RLock()  # The garbage collector may close a call's coroutine at any time.
        self._by_key: dict[bytes, _Callers] = {}
        self.outage = ''  # why the latest request found the cluster unavailable, if it did
        self.probe_at = 0.0

    def enter(self, key: bytes) -> tuple[_Callers, int]:
        """Returns the key's callers, and the number of the new one, which must call leave()."""
        fresh = _Callers()
        with self.mutex:
            callers = self._by_key.setdefault(key, fresh)
            number = callers.begun = callers.begun + 1
        return callers, number

    def leave(self, key: bytes, callers: _Callers) -> None:
        if self._process is not this_process():  # The loader has forked.
            return
        with self.mutex:
            callers.ended += 1
            if callers.ended == callers.begun:
                del self._by_key[key]


class FillCall:
    """One call of get_or_fill()."""

    def __init__(self, cluster: Cluster, key: str, loader: Callable[[str], Any], expiry: Command,
                 fallback: bool) -> None:
        self._cluster = cluster
        self._process = this_process()
        self._key = key
        self._loader = loader
        self._expiry = expiry
        self._fallback = fallback
        self._fill_ms = SECOND_LEASE_MS
        self._outage = ''

    async def run(self, fills: Fills) -> bytes:
        cluster = self._cluster
        wait, deadline = 0.0, now() + cluster.timeout
        callers, number = fills.enter(key := encode(self._key))
        # The server runs a connection's requests for one lease one after the other.
        self._lane = Lane.ORDINARY if number == 1 else Lane.UNSHARED
        try:
            while (lease := await self._ask(fills, wait)).get('value') is None:
                is_nested = any(load.is_running and load.key == self._key for load in _enclosing_loads.get())
                token = lease.get('token')
                wait = min(POLL_INTERVAL, deadline - now()) if 'wait_ms' in lease and not is_nested else 0
                with fills.mutex:
                    load, is_own = callers.latest, False
                    if is_nested or not load or not load.is_worth_joining(number, token is not None):
                        if wait > 0:
                            continue
                        load = _Load(self._key, callers.begun, now() + LOAD_TIME_MAX, cluster.runtime.event())
                        is_own = True
                        if not is_nested:
                            callers.latest = load
                if is_own:
                    await self._run_load(load, callers, token)
                elif token:
                    await cluster.runtime.clean_up(self._abandon(token))
                if await load.ended.wait(JOIN_TIME) and number <= load.covers and load.outcome is not None:
                    if isinstance(load.outcome, Exception):
                        raise load.outcome.with_traceback(load.traceback)
                    return load.outcome
                wait, deadline = 0, now() + cluster.timeout
        finally:
            fills.leave(key, callers)
        value: bytes = lease['value']
        return value

    async def _ask(self, fills: Fills, wait: float) -> dict[str, Any]:
        """Returns the `value`, a `token` or `wait_ms`. It returns none of them if there can be no lease."""
        self._process.check()
        timeout = self._cluster.timeout
        if self._fallback and fills.outage and not self._outage:
            with fills.mutex:
                self._cluster.check_open()
                if now() < fills.probe_at:
                    self._outage = fills.outage
                else:
                    timeout, fills.probe_at = min(timeout, PROBE_TIMEOUT), now() + PROBE_TIMEOUT + PROBE_PAUSE
        if self._outage:
            return {}
        try:
            lease = await self._lease(wait, timeout)
        except UnavailableError as error:
            if not self._fallback:
                raise
            fills.probe_at = now() + PROBE_PAUSE
            self._outage = fills.outage = str(error)
            return {}
        fills.outage = ''
        return lease

    async def _lease(self, wait: float, timeout: float) -> dict[str, Any]:
        cluster = self._cluster
        options: Command = ['WAIT', milliseconds(wait), 'FILL', self._fill_ms] if wait else []
        try:
            reply = await request(cluster, Kind.READ, [b'CACHE.LEASE', self._key, *options], timeout=timeout + wait,
                                  lane=Lane.WAITING if wait else self._lane)
        except RefusedError as error:
            # Only GET returns a value of more than 1 MiB, and it needs no space for a lease.
            if error.code not in _NO_ROOM_CODES:
                raise
            return {'value': await request(cluster, Kind.READ, ['GET', self._key])}
        lease = as_dict(reply)
        if LEASE_MS < (left := lease.get('wait_ms', 0)) <= SECOND_LEASE_MS:
            self._fill_ms = LATER_LEASE_MS
        elif LATER_LEASE_MS < left <= EXPIRING_MS:
            self._fill_ms = SECOND_LEASE_MS
        return lease

    async def _run_load(self, load: _Load, callers: _Callers, token: int | None) -> None:
        """Records the loader's outcome in `load`, and ends the lease."""
        runtime = self._cluster.runtime
        try:
            if token:
                with contextlib.suppress(RuntimeError):  # Without a thread, the lease merely expires.
                    runtime.spawn(self._renew(load, token), 'synaxis-fill')
            elif self._outage:
                log.warning('loading the key %r without the cache: %s', self._key, self._outage)
            try:
                value = load.outcome = await self._call_loader(load)
                begun = callers.begun
                is_current = token and await self._store(value, token)
            except Exception as error:
                load.outcome, load.traceback = error, error.__traceback__
                begun = callers.begun
                is_current = token and await self._release(token)
            if is_current:
                load.covers = begun
        except GeneratorExit:
            raise
        except BaseException:
            if token:
                await runtime.clean_up(self._abandon(token))
            raise
        finally:
            load.is_running = False
            with contextlib.suppress(RuntimeError):  # The event loop may be closed.
                load.ended.set()

    async def _call_loader(self, load: _Load) -> bytes:
        before = _enclosing_loads.set((*(outer for outer in _enclosing_loads.get() if outer.is_running), load))
        try:
            value = self._loader(self._key)
            is_async = inspect.isawaitable(value) and not self._cluster.runtime.is_blocking
            return encode(await value if is_async else value)
        finally:
            with contextlib.suppress(ValueError):  # The garbage collector closes a coroutine in another context.
                _enclosing_loads.reset(before)

    async def _renew(self, load: _Load, token: int) -> None:
        command: Command = ['CACHE.LEASE', self._key, 'RENEW', token, 'FILL', LEASE_MS]
        while not await load.ended.wait(RENEW_INTERVAL) and now() < load.deadline and not self._cluster.closed:
            try:
                self._process.check()
                if not await request(self._cluster, Kind.READ, command, timeout=LEASE_MS / 1000, lane=Lane.URGENT,
                                     stop=lambda: not load.is_running):
                    return
            except Error as error:
                if not isinstance(error, TRANSIENT):
                    load.is_renewable = False
                    return

    async def _store(self, value: bytes, token: int) -> bool:
        """Returns whether the lease was still valid. It raises only what the application must correct."""
        if self._process is not this_process():  # The loader has forked, and the lease stays with the parent.
            return False
        try:
            await request(self._cluster, Kind.IDEMPOTENT, ['SET', self._key, value, *self._expiry, 'FILL', token])
        except Error as error:
            if error.code == 'STALEFILL':
                return False
            if not isinstance(error, TRANSIENT) and error.code not in _NO_ROOM_CODES:
                raise
            log.warning('caching the key %r failed: %s', self._key, error)
            return not isinstance(error, TRANSIENT) and await self._release(token)
        return True

    async def _release(self, token: int) -> bool:
        """Gives up a lease, so that nobody need wait for it to expire. Returns whether it was still valid."""
        try:
            self._process.check()
            return bool(await request(self._cluster, Kind.IDEMPOTENT, ['CACHE.LEASE', self._key, 'ABANDON', token],
                                      timeout=ABANDON_TIMEOUT, lane=Lane.URGENT))
        except Error:
            return False

    async def _abandon(self, token: int) -> None:
        await self._release(token)
