"""Stores recurring messages. The calendar and the stored form are in schedule.lua (docs/internals/schedules.md)."""
import binascii
import contextlib
import functools
import hashlib
import importlib.resources
import itertools
import re
import zoneinfo
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone, tzinfo
from typing import Any

from ._channel import RETRY_PAUSE, Channel, Kind, Lane
from ._cluster import Cluster
from ._errors import Error
from ._protocol import Command, Value, as_dict, decode, encode, encode_json
from ._runtime import Stop
from ._time import DAY, now

OFFSET_DAYS = 400
SLOTS = 16384


@dataclass(frozen=True)
class ScheduleInfo:
    """A stored schedule, which has either a cron rule or an interval in seconds."""
    name: str
    payload: bytes
    cron: str | None
    every: float | None
    tz: str
    last: datetime | None
    next: datetime | None
    skip_overlap: bool = False
    skipped: datetime | None = None  # This is the latest occurrence that was skipped.


@functools.cache
def _script() -> bytes:
    return importlib.resources.files('synaxis').joinpath('schedule.lua').read_bytes()


@functools.cache
def _script_sha() -> str:
    return hashlib.sha1(_script(), usedforsecurity=False).hexdigest()


def _hash_tag(name: bytes) -> bytes:
    match = re.search(rb'\{([^}]*)\}', name)
    return match[1] if match else b''


def _slot(name: bytes) -> int:
    return binascii.crc_hqx(_hash_tag(name) or name, 0) % SLOTS


def _store_name(topic: bytes) -> bytes:
    """Returns the name of the topic that stores the schedules of `topic`, which is in the same slot."""
    store = topic + b':schedules'
    if b'{' not in topic and b'}' not in topic:
        return store + b'{%s}' % topic
    names = itertools.chain([store], (b'%s%d' % (store, number) for number in itertools.count()))
    return next(name for name in names if _slot(name) == _slot(topic))


def time_zone(name: str) -> tzinfo:
    try:
        return timezone.utc if name == 'UTC' else zoneinfo.ZoneInfo(name)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError):
        raise ValueError(f'the time zone {name!r} is unknown: use a name such as Europe/Berlin, '
                         'and install tzdata') from None


def _offsets(zone: tzinfo, around_ms: int) -> list[int]:
    """Returns UTC offsets that alternate with the Unix times at which they change, all in milliseconds."""
    def offset(time: int) -> int:
        return (datetime.fromtimestamp(time, zone).utcoffset() or timedelta()) // timedelta(milliseconds=1)

    start = around_ms // 1000 - OFFSET_DAYS * DAY
    result = [offset(start)]
    for day in range(2 * OFFSET_DAYS):
        before, after = start + day * DAY, start + (day + 1) * DAY
        if offset(after) != result[-1]:
            while after - before > 1:
                middle = (before + after) // 2
                before, after = (middle, after) if offset(middle) == result[-1] else (before, middle)
            result += [after * 1000, offset(after)]
    return result


def zone_arguments(name: bytes, now_ms: int) -> Command:
    """Returns the arguments that describe a time zone to the script."""
    return [name, now_ms, encode_json(_offsets(time_zone(decode(name)), now_ms))]


def _time(unix_ms: int | None) -> datetime | None:
    return datetime.fromtimestamp(unix_ms / 1000, timezone.utc) if unix_ms else None


class ScheduleStore:
    """The stored schedules of one topic, which gets `topic_options` if it has to be created."""

    def __init__(self, cluster: Cluster, topic: str, topic_options: Iterable[Value] = ()) -> None:
        cluster.check_open()
        self.cluster = cluster
        self._topic = encode(topic)
        self._topic_options = tuple(topic_options)
        self._store = _store_name(self._topic)
        self._may_use_sha = True

    async def call(self, operation: str, name: str, *arguments: Value, stop: Stop | None = None) -> Any:
        """Calls the script, and creates the topics if it misses one, which a script cannot do itself."""
        deadline = now() + self.cluster.timeout
        while True:
            try:
                return await self._evaluate([operation, name, *arguments], stop)
            except Error as error:
                if error.code != 'NOTOPIC' or now() >= deadline:
                    raise
            await self._create(self._topic, *self._topic_options)
            await self._create(self._store, 'PARTITIONS', 1, 'MAXAGE', 0, 'RETENTION', 0)
            await self.cluster.runtime.sleep(RETRY_PAUSE)

    async def states(self, ids: Command, stop: Stop | None = None) -> list[bytes]:
        """Returns the state of each message, over all consumer groups."""
        try:
            rows = await self._request(Kind.READ, ['QUEUE.STATE', self._topic, 'ID', *ids], stop)
        except Error as error:
            lacks_partition = 'is not a message ID' in str(error)  # The topic was recreated with fewer partitions.
            if lacks_partition and len(ids) > 1:
                return [(await self.states([one], stop))[0] for one in ids]
            if error.code != 'NOTOPIC' and not lacks_partition:
                raise
            return [b'unknown'] * len(ids)
        return [as_dict(row)['state'] for row in rows]

    async def remove(self, name: str) -> bool:
        return bool(await self._request(Kind.ONCE, self._command('EVAL', 'remove', name)))

    async def read(self) -> list[ScheduleInfo]:
        rows = map(as_dict, await self._request(Kind.READ, self._command('EVAL_RO', 'list', '')))
        return [ScheduleInfo(decode(row['name']), row['payload'], decode(row['cron']) if row['cron'] else None,
                             row['every_ms'] / 1000 if row['every_ms'] else None, decode(row['tz']),
                             _time(row['last_ms']), _time(row['next_ms']), bool(row['skip_overlap']),
                             _time(row['skipped_ms'])) for row in rows]

    async def _evaluate(self, arguments: Command, stop: Stop | None) -> Any:
        command = self._command('EVAL', *arguments)
        if self._may_use_sha and arguments[0] == 'poll':
            try:
                return await self._request(Kind.IDEMPOTENT, ['EVALSHA', _script_sha(), *command[2:]], stop)
            except Error as error:
                if error.code not in ('NOSCRIPT', 'NOPERM'):
                    raise
                self._may_use_sha = error.code != 'NOPERM'  # The user may have been granted only EVAL.
        return await self._request(Kind.IDEMPOTENT, command, stop)

    def _command(self, name: str, *arguments: Value) -> Command:
        return [name, _script(), 2, self._store, self._topic, *arguments]

    async def _create(self, *arguments: Value) -> None:
        try:
            await self._request(Kind.IDEMPOTENT, ['QUEUE.CREATE', *arguments])
        except Error as error:
            if error.code != 'TOPICEXISTS':
                raise

    async def _request(self, kind: Kind, command: Command, stop: Stop | None = None) -> Any:
        with contextlib.closing(Channel(self.cluster, Lane.ORDINARY)) as channel:
            return await channel.request(kind, command, stop=stop)
