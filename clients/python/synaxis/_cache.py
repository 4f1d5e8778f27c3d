"""Reads, writes and fills keys."""
import os
from collections.abc import Awaitable, Callable

from ._channel import Kind, request
from ._cluster import Cluster
from ._fill import FillCall, Fills
from ._lock import BaseLock, fence_option
from ._protocol import Command, Value
from ._time import Duration, milliseconds, seconds


def _ttl_option(ttl: Duration | None) -> Command:
    return [] if ttl is None else ['PX', milliseconds(seconds('ttl', ttl, least=0.001))]


class Cache:
    """The keys of a cluster, which Client.cache provides."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._fills: dict[int, Fills] = {}  # The child of a fork must not wait for the loads of its parent.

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
                          ttl: Duration | None = None, fallback: bool = False) -> bytes:
        """Returns the value of `key`. If it is missing, one caller in the cluster stores `load(key)` for `ttl`.

        The other callers wait while its lease is renewed, for up to 60 seconds. Those of this client share its value or
        exception, unless the key was written before their call began. A loaded value is returned even if it is not
        stored, because the key was written meanwhile, it exceeds 1 MiB, or the cluster is full or has become
        unavailable. With `fallback`, it calls `load` instead of raising UnavailableError.
        """
        fills = self._fills.get(pid := os.getpid()) or self._fills.setdefault(pid, Fills())
        return await FillCall(self._cluster, key, load, _ttl_option(ttl), fallback).run(fills)
