"""Reads, writes and fills keys."""
import contextlib
import inspect
import logging
from collections.abc import Awaitable, Callable
from typing import Any

from ._channel import Kind, Lane, request
from ._cluster import Cluster
from ._errors import TRANSIENT, Error, RefusedError
from ._lock import BaseLock, fence_option
from ._protocol import Command, Value, as_dict, encode
from ._time import Duration, milliseconds, seconds

log = logging.getLogger('synaxis')

ABANDON_TIMEOUT = 2.0
_NO_ROOM_CODES = ('OOM', 'FULL', 'LIMIT')


def _ttl_option(ttl: Duration | None) -> Command:
    return [] if ttl is None else ['PX', milliseconds(seconds('ttl', ttl, least=0.001))]


class Cache:
    """The keys of a cluster, which Client.cache provides."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    async def get(self, key: str) -> bytes | None:
        """Returns the value of `key`, or None if it does not exist."""
        value: bytes | None = await request(self._cluster, Kind.READ, ['GET', key])
        return value

    async def set(self, key: str, value: Value, *, ttl: Duration | None = None, fence: BaseLock | None = None) -> None:
        """Stores `value` for `ttl`, by default without limit.

        With `fence`, it raises LockLostError if that lock is lost, or if a later holder has written the key.
        The write takes effect at most once, so a lost reply raises UnknownOutcomeError.
        """
        await request(self._cluster, Kind.GUARDED, ['SET', key, value, *_ttl_option(ttl), *fence_option(fence)])

    async def delete(self, key: str) -> None:
        """Deletes `key` if it exists. A fill that is under way is then not stored. A lost reply is as for set()."""
        await request(self._cluster, Kind.GUARDED, ['DEL', key])

    async def get_or_fill(self, key: str, load: Callable[[str], Value | Awaitable[Value]], *,
                          ttl: Duration | None = None) -> bytes:
        """Returns the value of `key`. If it is missing, one caller in the cluster stores `load(key)` for `ttl`.

        The other callers wait for that value. If `load` raises, the exception propagates and the next caller loads. A
        loaded value is returned even if it is not stored, because the key was written meanwhile, it exceeds 1 MiB, or
        the cluster is full or has become unavailable.
        """
        expiry = _ttl_option(ttl)
        value, token = await self._lease(key)
        if value is not None:
            return value
        if token is None:
            return await self._load(load, key)
        try:
            value = await self._load(load, key)
        except GeneratorExit:
            raise
        except BaseException:
            await self._cluster.runtime.clean_up(self._abandon(key, token))
            raise
        await self._fill(key, value, expiry, token)
        return value

    async def _load(self, load: Callable[[str], Any], key: str) -> bytes:
        value = load(key)
        return encode(await value if inspect.isawaitable(value) and not self._cluster.runtime.is_blocking else value)

    async def _lease(self, key: str) -> tuple[bytes | None, int | None]:
        """Returns the value or a fill token, or neither if the cache is full or others have kept the lease too long."""
        cluster, command = self._cluster, ['CACHE.LEASE', key]
        try:
            fields = as_dict(await request(cluster, Kind.READ, command))
            if fields['result'] == b'wait':
                fields = as_dict(await request(cluster, Kind.READ, [*command, 'WAIT', milliseconds(cluster.timeout)],
                                               timeout=2 * cluster.timeout, lane=Lane.WAITING))
        except RefusedError as error:
            # Only GET returns a value of more than 1 MiB, and it needs no space for a lease.
            if error.code not in _NO_ROOM_CODES:
                raise
            return await self.get(key), None
        return fields.get('value'), fields.get('token')

    async def _fill(self, key: str, value: bytes, expiry: Command, token: int) -> None:
        """Stores a loaded value. It raises only what the application must correct, such as a missing permission."""
        try:
            await request(self._cluster, Kind.IDEMPOTENT, ['SET', key, value, *expiry, 'FILL', token])
        except Error as error:
            if error.code == 'STALEFILL':
                return
            if not isinstance(error, TRANSIENT):
                await self._abandon(key, token)
                if error.code not in _NO_ROOM_CODES:
                    raise
            log.warning('caching the key %r failed: %s', key, error)

    async def _abandon(self, key: str, token: int) -> None:
        """Gives up a lease, so that the next caller need not wait for it to expire."""
        with contextlib.suppress(Error):
            await request(self._cluster, Kind.IDEMPOTENT, ['CACHE.LEASE', key, 'ABANDON', token],
                          timeout=ABANDON_TIMEOUT, lane=Lane.URGENT)
