"""Runs recurring messages. The calendar and the stored form are in schedule.lua (docs/internals/schedules.md)."""
import binascii
import contextlib
import functools
import importlib.resources
import itertools
import logging
import os
import re
import zoneinfo
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone, tzinfo
from typing import Any

from ._channel import RETRY_PAUSE, Channel, Kind, Lane
from ._cluster import Cluster
from ._errors import Error, StoppedError, may_pass
from ._protocol import Command, Value, as_dict, decode, encode, encode_json
from ._runtime import Stop
from ._time import DAY, now

log = logging.getLogger('synaxis')

CHECK_INTERVAL = 5.0  # A schedule notices within this time that another process has changed or removed it.
ERROR_PAUSE = 1.0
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


@functools.cache
def _script() -> bytes:
    return importlib.resources.files('synaxis').joinpath('schedule.lua').read_bytes()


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


def _time(unix_ms: int | None) -> datetime | None:
    return datetime.fromtimestamp(unix_ms / 1000, timezone.utc) if unix_ms else None


class ScheduleStore:
    """The stored schedules of one topic."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        cluster.check_open()
        self.cluster = cluster
        self._topic = encode(topic)
        self._store = _store_name(self._topic)

    async def call(self, operation: str, name: str, *arguments: Value, stop: Stop | None = None) -> Any:
        """Calls the script, and creates the topics if it misses one, which a script cannot do itself."""
        deadline = now() + self.cluster.timeout
        while True:
            try:
                return await self._request(Kind.IDEMPOTENT, self._command('EVAL', operation, name, *arguments), stop)
            except Error as error:
                if error.code != 'NOTOPIC' or now() >= deadline:
                    raise
            await self._create(self._topic)
            await self._create(self._store, 'PARTITIONS', 1, 'MAXAGE', 0, 'RETENTION', 0)
            await self.cluster.runtime.sleep(RETRY_PAUSE)

    async def remove(self, name: str) -> bool:
        return bool(await self._request(Kind.ONCE, self._command('EVAL', 'remove', name)))

    async def read(self) -> list[ScheduleInfo]:
        rows = map(as_dict, await self._request(Kind.READ, self._command('EVAL_RO', 'list', '')))
        return [ScheduleInfo(decode(row['name']), row['payload'], decode(row['cron']) if row['cron'] else None,
                             row['every_ms'] / 1000 if row['every_ms'] else None, decode(row['tz']),
                             _time(row['last_ms']), _time(row['next_ms'])) for row in rows]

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


class Schedule:
    """Publishes the occurrences of one schedule in the background. Queue.schedule() returns it."""

    def __init__(self, store: ScheduleStore, name: str) -> None:
        self.name = name
        self._store = store
        self._runtime = store.cluster.runtime
        self._pid = os.getpid()
        self._stopped = False
        self._woken, self._ended = self._runtime.event(), self._runtime.event()
        self._failure: Exception | None = None
        self._zone: Command = ['', 0, '']  # These are the arguments of the script's operation `tick`.
        self._runtime.spawn(self._run(), 'synaxis-schedule')

    async def stop(self) -> None:
        """Stops publishing from this process. The definition stays, and other processes go on."""
        self._stopped = True
        self._woken.set()
        await self._join()

    async def wait(self) -> None:
        """Waits until the schedule is stopped or removed, or raises an error that retrying cannot cure."""
        await self._join()
        if self._failure:
            raise self._failure

    async def _join(self) -> None:
        while self._pid == os.getpid() and not await self._ended.wait(CHECK_INTERVAL):
            pass

    def _should_stop(self) -> bool:
        return self._stopped or self._store.cluster.closed or self._pid != os.getpid()

    async def _run(self) -> None:
        try:
            while not self._should_stop():
                pause = await self._tick()
                due = now() + pause
                while now() < due and not self._should_stop():
                    await self._woken.wait(min(due - now(), self._runtime.clock_interval))
        except StoppedError:
            pass
        except Exception as error:
            log.error('the schedule %r has stopped: %s', self.name, error)
            self._failure = error
        finally:
            self._ended.set()

    async def _tick(self) -> float:
        """Publishes an occurrence if one is due, and returns the time until the next call."""
        try:
            reply = as_dict(await self._store.call('tick', self.name, *self._zone, stop=self._should_stop))
        except Error as error:
            if not may_pass(error):
                raise
            log.warning('the schedule %r continues after an error: %s', self.name, error)
            return ERROR_PAUSE
        if reply['status'] == b'removed':
            raise StoppedError('the schedule was removed')
        if reply['status'] == b'zone':
            offsets = _offsets(time_zone(decode(reply['tz'])), reply['now_ms'])
            self._zone = [reply['tz'], reply['now_ms'], encode_json(offsets)]
            return 0
        return min(float(reply['next_ms'] - reply['now_ms']) / 1000, CHECK_INTERVAL)
