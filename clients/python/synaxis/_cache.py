"""Reads, writes and fills keys."""
import contextlib
import itertools
import math
from collections.abc import Awaitable, Callable, Iterator

from ._channel import Channel, Kind, Lane, request
from ._cluster import Cluster
from ._errors import DeniedError, Error, RefusedError, UnavailableError, UnknownOutcomeError
from ._fill import FillCall, Fills
from ._lock import BaseLock, fence_option
from ._process import Process, this_process
from ._protocol import Command, Value, encode, random_id
from ._time import Duration, milliseconds, now, seconds

CONFLICTS_MAX = 2  # After these, the key has other writers, which could starve a conditional write.
VERSION_12_ASSUMED_TIME = 60  # After a refusal, the client waits this long to try whether the version has been raised.
VERSION_12_REFUSALS_OF_DELEX = ("the 'delex' command", 'DELEX has no SINCE')
UPGRADE_ADVICE = 'ERR this library needs cluster version 12: upgrade the cluster. The server said: '


def _ttl_option(ttl: Duration | None) -> Command:
    return [] if ttl is None else ['PX', milliseconds(seconds('ttl', ttl, least=0.001))]


def _new_writer() -> Iterator[bytes]:
    """Returns the suffixes that number the marks of a series of writes. Each write must end before the next begins."""
    name = random_id().encode()
    return (b'/%d/%b' % (number, name) for number in itertools.count(1))


class _Sender:
    """The identity under which one process of a client writes keys."""

    def __init__(self) -> None:
        self.name = random_id().encode()
        self.epoch = 0  # This counts the writes that were given up while an attempt could still arrive.
        self.idle_writers: list[Iterator[bytes]] = []


class Cache:
    """The keys of a cluster, which Client.cache provides."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._fills: dict[Process, Fills] = {}  # The child of a fork must not wait for the loads of its parent.
        self._marks: dict[int | None, bytes] = {}  # This has the log position that each Raft group last reported.
        self._watch_until = self._omit_epoch_until = -math.inf
        self._senders: dict[Process, _Sender] = {}  # The child of a fork needs its own.

    async def get(self, key: str) -> bytes | None:
        """Returns the value of `key`, or None if it does not exist."""
        value: bytes | None = await request(self._cluster, Kind.READ, [b'GET', key])
        return value

    async def set(self, key: str, value: Value, *, ttl: Duration | None = None, fence: BaseLock | None = None) -> None:
        """Stores `value` for `ttl`, by default without limit.

        With `fence`, it raises LockLostError if that lock is lost, or has passed to a later holder.
        The write takes effect at most once, and is resent after a lost reply. It raises UnknownOutcomeError if the
        cluster cannot tell in time whether it was done. Even then, it cannot overwrite a later write of this client.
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
        fills = self._fills.get(process := this_process()) or self._fills.setdefault(process, Fills())
        return await FillCall(self._cluster, key, load, _ttl_option(ttl), fallback).run(fills)

    async def _write(self, plain: bytes, conditional: bytes, arguments: Command) -> None:
        """Writes a key with one of two commands, so that an attempt that was abandoned cannot undo a later write."""
        cluster = self._cluster
        cluster.check_open()
        deadline = now() + cluster.timeout
        sender = self._senders.get(process := this_process()) or self._senders.setdefault(process, _Sender())
        try:
            writer = sender.idle_writers.pop()
        except IndexError:
            writer = _new_writer()
        with contextlib.closing(Channel(cluster, Lane.ORDINARY)) as channel:
            try:
                kind = await self._write_since(channel, [conditional, *arguments], sender, next(writer), deadline)
            except BaseException as error:  # A call that is cancelled or interrupted leaves its attempt behind too.
                if isinstance(error, UnknownOutcomeError) or not isinstance(error, Error):
                    with process.mutex:
                        sender.epoch += 1
                raise
            if kind:
                await channel.request(kind, [plain, *arguments], timeout=deadline - now())
        sender.idle_writers.append(writer)
        await cluster.runtime.wait_to_resume()

    async def _write_since(self, channel: Channel, command: Command, sender: _Sender, suffix: bytes,
                           deadline: float) -> Kind | None:
        """Tries a write with the option SINCE. Returns None if it is done, or else how to send it without."""
        began, conflicts = now(), 0
        if command[0] == b'DELEX' and began < self._watch_until:
            return Kind.GUARDED
        group = self._cluster.group('keys', command[1])
        mark = self._marks.get(group, self._marks.get(None, b'0'))
        is_named = began >= self._omit_epoch_until
        while conflicts <= CONFLICTS_MAX or now() < deadline:
            prefix = b'%b:%d:' % (sender.name, sender.epoch) if is_named else b''
            try:
                reply = await channel.request(Kind.MARKED, [*command, b'SINCE', prefix + mark + suffix],
                                              timeout=deadline - now())
            except (DeniedError, RefusedError, UnknownOutcomeError) as error:
                if is_named and 'ERR the mark of SINCE' in str(error):
                    is_named, self._omit_epoch_until = False, now() + VERSION_12_ASSUMED_TIME
                    continue
                if not channel.in_doubt and any(text in str(error) for text in VERSION_12_REFUSALS_OF_DELEX):
                    self._watch_until = now() + VERSION_12_ASSUMED_TIME
                    return Kind.GUARDED
                if str(error).startswith(('ERR syntax error', 'ERR the mark of SINCE')):
                    raise RefusedError(f'{UPGRADE_ADVICE}{error}', error.code) from None
                raise
            self._marks[group] = mark = reply[1]
            if reply[0]:
                return None
            remembered_ms = reply[2]  # The write was not done within this period.
            if channel.in_doubt and milliseconds(now() - began) >= remembered_ms:
                raise UnknownOutcomeError(
                    'the request may or may not have been executed: its reply was lost, and the key has changed')
            conflicts += not channel.in_doubt
            channel.in_doubt = False
            if conflicts >= CONFLICTS_MAX:
                if not is_named:
                    return Kind.ONCE
                mark = reply[3]  # This mark overrides the writes of other clients.
        raise UnavailableError('the write was refused until its time ran out')
