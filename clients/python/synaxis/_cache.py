"""Reads, writes and fills keys."""
import contextlib
import math
import os
from collections.abc import Awaitable, Callable

from ._channel import Channel, Kind, Lane, request
from ._cluster import Cluster
from ._errors import DeniedError, RefusedError
from ._fill import FillCall, Fills
from ._lock import BaseLock, fence_option
from ._protocol import Command, Value, encode
from ._time import Duration, milliseconds, now, seconds

CONDITIONAL_ATTEMPTS = 2  # After these, the key has other writers, which could starve a conditional write.
WATCH_TIME = 60  # how long writes use WATCH after the cluster has refused SINCE


def _ttl_option(ttl: Duration | None) -> Command:
    return [] if ttl is None else ['PX', milliseconds(seconds('ttl', ttl, least=0.001))]


class Cache:
    """The keys of a cluster, which Client.cache provides."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._fills: dict[int, Fills] = {}  # The child of a fork must not wait for the loads of its parent.
        self._marks: dict[int | None, bytes] = {}  # This has the log position that each Raft group last reported.
        self._watch_until: dict[Value, float] = {}  # by command

    async def get(self, key: str) -> bytes | None:
        """Returns the value of `key`, or None if it does not exist."""
        value: bytes | None = await request(self._cluster, Kind.READ, [b'GET', key])
        return value

    async def set(self, key: str, value: Value, *, ttl: Duration | None = None, fence: BaseLock | None = None) -> None:
        """Stores `value` for `ttl`, by default without limit.

        With `fence`, it raises LockLostError if that lock is lost, or if a later holder has written the key.
        The write takes effect at most once, so a lost reply may raise UnknownOutcomeError.
        """
        await self._write(b'SET', b'SET', [encode(key), encode(value), *_ttl_option(ttl), *fence_option(fence)])

    async def delete(self, key: str) -> None:
        """Deletes `key` if it exists. A fill that is under way is then not stored. A lost reply is as for set()."""
        await self._write(b'DEL', b'DELEX', [encode(key)])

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

    async def _write(self, plain: bytes, conditional: bytes, arguments: Command) -> None:
        """Writes a key with one of two commands, so that an attempt that was abandoned cannot undo a later write."""
        cluster = self._cluster
        cluster.check_open()
        deadline = now() + cluster.timeout
        with contextlib.closing(Channel(cluster, Lane.ORDINARY)) as channel:
            if kind := await self._write_since(channel, [conditional, *arguments], deadline):
                await channel.request(kind, [plain, *arguments], timeout=deadline - now())
        await cluster.runtime.wait_to_resume()

    async def _write_since(self, channel: Channel, command: Command, deadline: float) -> Kind | None:
        """Tries a write with the option SINCE. Returns None if it is done, or else how to send it without."""
        if now() < self._watch_until.get(command[0], -math.inf):
            return Kind.GUARDED
        group = self._cluster.group('keys', command[1])
        mark = self._marks.get(group, self._marks.get(None, b'0'))
        for _ in range(CONDITIONAL_ATTEMPTS):
            try:
                is_done, mark = await channel.request(Kind.MARKED, [*command, b'SINCE', mark],
                                                      timeout=deadline - now())
            except (DeniedError, RefusedError) as error:
                if not (str(error).startswith('ERR syntax error') or (command[0] == b'DELEX' and error.code == 'NOPERM')):
                    raise
                self._watch_until[command[0]] = now() + WATCH_TIME
                return Kind.GUARDED
            self._marks[group] = mark
            if is_done:
                return None
        return Kind.ONCE
