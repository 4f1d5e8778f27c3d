"""Publishes to a topic, and manages it."""
import itertools
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from ._channel import Kind, request
from ._cluster import Cluster
from ._errors import Error, RefusedError, UnknownOutcomeError
from ._lock import BaseLock, fence_option
from ._message import DeadMessage, dead_message_from_reply
from ._protocol import (OMITTED, Command, Value, as_dict, check_integer, decode, encode, encode_json, encode_payload,
                        random_id)
from ._schedule import Schedule, ScheduleInfo, ScheduleStore, time_zone
from ._time import Duration, milliseconds, seconds

PRIORITY_MAX = 3
PAYLOAD_BYTES_MAX = 1 << 20
# A longer list of payloads or IDs is split into several commands.
BATCH_COUNT_MAX = 1000
BATCH_BYTES_MAX = 512 << 10
BATCH_ID_BYTES_MAX = 100
COUNT_ALL = 2**32 - 1


def _publish_options(key: str | None, id: str | None, priority: int, delay: Duration,
                     headers: Mapping[str, str] | None, fence: BaseLock | None) -> Command:
    """Checks the arguments of a publish, and returns its options other than ID."""
    if id is not None and not id:
        raise ValueError('id must not be empty')
    options: list[Value] = [] if key is None else ['KEY', key]
    if priority := check_integer('priority', priority, 0, PRIORITY_MAX):
        options += ['PRIORITY', priority]
    if delay_ms := milliseconds(seconds('delay', delay)):
        options += ['DELAY', delay_ms]
    for name, value in (headers or {}).items():
        options += ['HEADER', name, value]
    return [*options, *fence_option(fence)]


def _as_list(name: str, items: Iterable[Any]) -> list[Any]:
    if isinstance(items, (str, bytes, bytearray, memoryview, Mapping)):
        raise TypeError(f'{name} must be a list, not {type(items).__name__}')
    return list(items)


def _split(items: Iterable[Value]) -> Iterator[tuple[int, list[bytes]]]:
    """Yields the parts of a batch, each with the index of its first item."""
    encoded = [encode(item) for item in items]
    if any(len(item) > PAYLOAD_BYTES_MAX for item in encoded):  # The server would refuse it after the earlier parts.
        raise ValueError(f'an item of a batch has at most {PAYLOAD_BYTES_MAX} bytes')
    start = size = 0
    for index, item in enumerate(encoded):
        if index > start and (index - start == BATCH_COUNT_MAX or size + len(item) > BATCH_BYTES_MAX):
            yield start, encoded[start:index]
            start, size = index, 0
        size += len(item)
    if encoded:
        yield start, encoded[start:]


class BaseQueue:
    """The operations on a topic that both APIs have in the same form."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self._cluster = cluster
        self.topic = topic

    async def create(self, *, partitions: int | None = None, ordered: bool = False, visibility: Duration | None = None,
                     max_deliveries: int | None = None, backoff: Duration | None = None,
                     backoff_max: Duration | None = None, max_age: Duration | None = None,
                     retention_bytes: int | None = None) -> None:
        """Creates the topic with the options of QUEUE.CREATE. If it has others, the code TOPICEXISTS is raised."""
        command: list[Value] = ['QUEUE.CREATE', self.topic, *(['ORDERED', 'key'] if ordered else [])]
        for option, count in ('PARTITIONS', partitions), ('MAXDELIVER', max_deliveries), ('RETENTION', retention_bytes):
            if count is not None:
                command += [option, count]
        durations = {'visibility': visibility, 'backoff': backoff, 'backoff_max': backoff_max, 'max_age': max_age}
        for name, duration in durations.items():
            if duration is not None:
                command += [name.replace('_', '').upper(), milliseconds(seconds(name, duration))]
        await request(self._cluster, Kind.IDEMPOTENT, command)

    async def publish(self, payload: Value | None = None, *, json: object = OMITTED, key: str | None = None,
                      id: str | None = None, priority: int = 0, delay: Duration = 0,
                      headers: Mapping[str, str] | None = None, fence: BaseLock | None = None) -> str:
        """Publishes a message, and returns its Message.id once it is durable. Retries never add a second message.

        Args:
            json: This is serialised, and sent instead of `payload`.
            key: Messages with the same key go to one partition.
            id: A publish with the same ID within two minutes adds nothing. The default is random; choose one to repeat
                the call safely after UnknownOutcomeError.
            priority: From 0 to 3. Higher priorities are delivered first.
            delay: The message is not delivered before this time has passed.
            headers: The handler receives these with the payload.
            fence: The message is refused with LockLostError if this lock is lost.
        """
        options = _publish_options(key, id, priority, delay, headers, fence)
        command: Command = ['QUEUE.PUBLISH', self.topic, encode_payload(payload, json), 'ID', id or random_id(), *options]
        return decode(await request(self._cluster, Kind.IDEMPOTENT, command))

    async def publish_batch(self, payloads: Iterable[Value] | None = None, *, json: Iterable[object] | None = None,
                            key: str | None = None, id: str | None = None, priority: int = 0, delay: Duration = 0,
                            headers: Mapping[str, str] | None = None, fence: BaseLock | None = None) -> list[str]:
        """Publishes any number of messages with the options of publish(), and returns their IDs.

        A batch is not atomic. After UnknownOutcomeError, a call with the same `id` and payloads adds the missing ones.
        """
        if payloads is None and json is not None:
            payloads = map(encode_json, _as_list('json', json))
        elif payloads is None or json is not None:
            raise TypeError('give either payloads or json=')
        options = _publish_options(key, id, priority, delay, headers, fence)
        if len(batch_id := encode(id or random_id())) > BATCH_ID_BYTES_MAX:
            raise ValueError(f'the id of a batch has at most {BATCH_ID_BYTES_MAX} bytes')
        replies = await self._send_parts(Kind.BATCH, (
            ['QUEUE.PUBLISHBATCH', self.topic, len(part), *part, 'ID', b'%s/%d' % (batch_id, start), *options]
            for start, part in _split(_as_list('payloads', payloads))))
        return [decode(message_id) for reply in replies for message_id in reply]

    async def cancel(self, *ids: str) -> int:
        """Deletes messages that are not in flight, for all consumer groups, and returns how many."""
        return sum(await self._send_parts(Kind.ONCE, (['QUEUE.CANCEL', self.topic, *part] for _, part in _split(ids))))

    async def dead_letters(self, *, group: str = 'workers', count: int = 100,
                           after: str | None = None) -> list[DeadMessage]:
        """Returns at most `count` dead letters of a consumer group, in the order in which they died.

        For the next page, pass the last one's `cursor` as `after`. Only an empty page marks the end.
        """
        command: Command = ['QUEUE.DLQ', self.topic, 'GROUP', group, 'COUNT', count]
        reply = await request(self._cluster, Kind.READ, command if after is None else [*command, 'AFTER', after])
        return [dead_message_from_reply(as_dict(fields)) for fields in reply]

    async def redrive(self, ids: Iterable[str] | None = None, *, group: str = 'workers') -> int:
        """Delivers the dead letters with these IDs again, by default all of them, and returns how many."""
        return await self._count_letters(['QUEUE.REDRIVE', self.topic, 'GROUP', group], ids)

    async def discard_dead_letters(self, ids: Iterable[str] | None = None, *, group: str = 'workers') -> int:
        """Deletes the dead letters with these IDs, by default all of them, and returns how many."""
        return await self._count_letters(['QUEUE.DISCARD', self.topic, 'GROUP', group], ids)

    async def _count_letters(self, command: Command, ids: Iterable[str] | None) -> int:
        selections: list[Command] = [['COUNT', COUNT_ALL]]
        if ids is not None:
            selections = [['ID', *part] for _, part in _split(_as_list('ids', ids))]
        return sum(await self._send_parts(Kind.ONCE, ([*command, *selection] for selection in selections)))

    async def schedule(self, name: str, payload: Value | None = None, *, json: object = OMITTED,
                       cron: str | None = None, every: Duration | None = None, tz: str = 'UTC', priority: int = 0,
                       headers: Mapping[str, str] | None = None) -> Schedule:
        """Defines a recurring message, whose payload is `name` by default, and publishes it in the background.

        Give either a `cron` rule of five fields, in the time zone `tz`, or the interval `every`. Messages are published
        only while a process that has called this is running, and each only once however many there are.
        """
        if (cron is None) == (every is None) or (cron is None and tz != 'UTC'):
            raise TypeError('give either every=, or cron= with an optional tz=')
        time_zone(tz)
        every_ms = 0 if every is None else milliseconds(seconds('every', every, 0.1))
        data = encode_payload(name if payload is None and json is OMITTED else payload, json)
        definition: Command = [every_ms, cron or '', tz, data, check_integer('priority', priority, 0, PRIORITY_MAX),
                               *itertools.chain.from_iterable((headers or {}).items())]
        store = ScheduleStore(self._cluster, self.topic)
        try:
            await store.call('define', name, *definition)
        except RefusedError as error:
            if str(error).startswith('ERR invalid schedule'):
                raise ValueError(str(error).removeprefix('ERR ')) from None
            raise
        return Schedule(store, name)

    async def unschedule(self, name: str) -> bool:
        """Removes a schedule, which stops it in every process, and returns whether it existed."""
        return await ScheduleStore(self._cluster, self.topic).remove(name)

    async def schedules(self) -> list[ScheduleInfo]:
        """Returns the topic's schedules, including those that no process is running."""
        return await ScheduleStore(self._cluster, self.topic).read()

    def __repr__(self) -> str:
        return f'<synaxis.Queue {self.topic!r}>'

    async def _send_parts(self, kind: Kind, commands: Iterable[Command]) -> list[Any]:
        replies = []
        try:
            for command in commands:
                replies.append(await request(self._cluster, kind, command))
        except Error as error:
            if replies:
                raise UnknownOutcomeError(f'a part of the request was executed: {error}', error.code) from None
            raise
        return replies
