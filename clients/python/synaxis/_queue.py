"""Publishes to a topic, and manages it."""
import itertools
import math
from collections.abc import Awaitable, Iterable, Iterator, Mapping
from typing import Any

from ._channel import Kind, request, request_publish
from ._cluster import Cluster
from ._errors import Error, RefusedError, UnknownOutcomeError, with_upgrade_advice
from ._lock import BaseLock, fence_option
from ._message import DeadMessage, dead_message_from_reply
from ._protocol import (OMITTED, Command, Value, as_dict, check_integer, decode, encode, encode_json, encode_payload,
                        random_id)
from ._result import result_of
from ._schedule import ScheduleInfo, ScheduleStore, time_zone
from ._scheduler import Schedule, stop_copies
from ._status import Counts, ListedState, MessageState, counts_from_reply, state_from_reply
from ._time import DAY, Duration, milliseconds, now, seconds
from ._wait import Wait, check_access

PRIORITY_MAX = 3
PAYLOAD_BYTES_MAX = 1 << 20
# A longer list of payloads or IDs is split into several commands.
BATCH_COUNT_MAX = 1000
BATCH_BYTES_MAX = 512 << 10
BATCH_ID_BYTES_MAX = 100
OUTCOME_MAX = 365 * DAY
CALL_OUTCOME_MIN = 300  # A call that has timed out leaves its result to result() for this many seconds.
LIMIT_MAX = 10**9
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


def _outcome_options(outcome: Duration | None = None, group: str | None = None, batch: str | None = None) -> Command:
    """Checks the arguments of a publish that say who learns of the message's end, and returns their options."""
    if group is not None and (not group or (outcome is None and batch is None)):
        raise ValueError('group must not be empty, and needs outcome= or batch=')
    options: list[Value] = [] if outcome is None else ['OUTCOME', milliseconds(seconds('outcome', outcome, 0.001, OUTCOME_MAX))]
    return [*options, *([] if group is None else ['GROUP', group]), *([] if batch is None else ['BATCH', batch])]


def _nx_options(nx: bool, id: str | None) -> Command:
    """Returns the options with which the server refuses a used ID, unless this call's own retry repeats it."""
    if nx and id is None:
        raise TypeError('nx= needs id=')
    return ['NX', 'NONCE', random_id()] if nx else []


async def _in_turn(parts: Iterable[Awaitable[Any]]) -> list[Any]:
    """Returns the replies to the parts of a request, which are created and sent one after another."""
    replies = []
    try:
        for part in parts:
            replies.append(await part)
    except Error as error:
        if replies:
            raise UnknownOutcomeError(f'a part of the request was executed: {error}', error.code) from None
        raise
    return replies


def _topic_options(max_deliveries: int | None, retention_bytes: int | None, **durations: Duration | None) -> Command:
    """Returns the options that QUEUE.CREATE and QUEUE.ALTER share."""
    options: list[Value] = []
    for option, count in ('MAXDELIVER', max_deliveries), ('RETENTION', retention_bytes):
        if count is not None:
            options += [option, count]
    for name, duration in durations.items():
        if duration is not None:
            options += [name.replace('_', '').upper(), milliseconds(seconds(name, duration))]
    return options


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

    _topic_options: tuple[Value, ...] = ()  # A schedule creates a missing topic with these.

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self._cluster = cluster
        self.topic = topic

    async def create(self, *, partitions: int | None = None, ordered: bool = False, visibility: Duration | None = None,
                     max_deliveries: int | None = None, backoff: Duration | None = None,
                     backoff_max: Duration | None = None, max_age: Duration | None = None,
                     retention_bytes: int | None = None, spread: bool = False, colocate: bool = False,
                     update: bool = False) -> None:
        """Creates the topic with the options of QUEUE.CREATE. If it has others, the code TOPICEXISTS is raised.

        `spread` distributes its partitions over the Raft groups, and `colocate` keeps them in one. With `update`, an
        existing topic gets the given options, as in alter(). Its placement, `partitions` and `ordered` cannot change.
        """
        layout: Command = [] if partitions is None else ['PARTITIONS', partitions]
        placement = ['SPREAD'] * spread + ['COLOCATE'] * colocate
        options = [*layout, *placement, 'ORDERED', 'key' if ordered else 'none', *_topic_options(
            max_deliveries, retention_bytes, visibility=visibility, backoff=backoff, backoff_max=backoff_max, max_age=max_age)]
        try:
            await request(self._cluster, Kind.IDEMPOTENT, ['QUEUE.CREATE', self.topic, *options])
        except Error as error:
            if error.code != 'TOPICEXISTS' or str(error).startswith('TOPICEXISTS a stream'):
                raise
            if not update:
                raise type(error)(f'{error}, as does create(update=True)', error.code) from None
            await request(self._cluster, Kind.IDEMPOTENT, ['QUEUE.ALTER', self.topic, *options])

    async def alter(self, *, visibility: Duration | None = None, max_deliveries: int | None = None,
                    backoff: Duration | None = None, backoff_max: Duration | None = None,
                    max_age: Duration | None = None, retention_bytes: int | None = None) -> None:
        """Changes the given options of an existing topic, and keeps the others."""
        options = _topic_options(max_deliveries, retention_bytes, visibility=visibility, backoff=backoff,
                                 backoff_max=backoff_max, max_age=max_age)
        if not options:
            raise TypeError('give at least one option')
        await request(self._cluster, Kind.IDEMPOTENT, ['QUEUE.ALTER', self.topic, *options])

    async def limit(self, *, concurrency: int | None = None, rate: int | None = None, per: Duration | None = None,
                    burst: int | None = None, split: bool = False, group: str | None = None) -> None:
        """Limits a consumer group over all its workers. An omitted limit is kept, and 0 removes one.

        A missing topic is created with one partition, so call create(partitions=1, ...) first for other options.

        Args:
            concurrency: The most messages that are in flight at once.
            rate: The most deliveries that start in the time `per`, which it requires. They are spread evenly.
            burst: How many may start at once after a pause. The default is what the rate allows in 0.1 s.
            split: This divides the limits evenly if the topic is in several Raft groups, which is otherwise refused.
            group: The default is 'workers', unless the topic has only other groups, which raises the code NOGROUP.
        """
        if rate is None and (concurrency is None or per is not None or burst is not None):
            raise TypeError('give concurrency=, or rate= with per= and an optional burst=, or both')
        if rate and per is None:
            raise TypeError('rate= needs per=, its period in seconds')
        command: list[Value] = ['QUEUE.LIMIT', self.topic, 'GROUP', 'workers' if group is None else group]
        if concurrency is not None:
            command += ['CONCURRENCY', check_integer('concurrency', concurrency, 0, LIMIT_MAX)]
        if rate is not None:
            period = 1 if per is None else seconds('per', per, 0.001, 31 * DAY)
            command += ['RATE', check_integer('rate', rate, 0, LIMIT_MAX), milliseconds(period)]
        if burst is not None:
            command += ['BURST', check_integer('burst', burst, 1, LIMIT_MAX)]
        if group is None and (names := await self._group_names()) and 'workers' not in names:
            raise RefusedError(f"NOGROUP the topic has the consumer group {min(names)!r}, but not 'workers': "
                               'give group=', 'NOGROUP')
        await request(self._cluster, Kind.IDEMPOTENT, [*command, 'SPLIT'] if split else command)

    async def _group_names(self) -> set[str]:
        """Returns the consumer groups that have members or positions, or none if the user may not list them."""
        try:
            rows = await request(self._cluster, Kind.READ, ['QUEUE.GROUPS', self.topic])
            info = as_dict(await request(self._cluster, Kind.READ, ['QUEUE.INFO', self.topic]))
        except Error as error:
            if error.code not in ('NOTOPIC', 'NOPERM'):
                raise
            return set()
        rows += [row for partition in info['partition_list'] for row in as_dict(partition).get('groups') or []]
        return {decode(as_dict(row)['group']) for row in rows}

    async def pause(self, *, duration: Duration | None = None, group: str = 'workers') -> None:
        """Stops the deliveries to an existing consumer group until resume(). Running handlers continue.

        With `duration`, deliveries resume after that time, unless the group is already paused for longer.
        """
        end: Command = [] if duration is None else ['FOR', milliseconds(seconds('duration', duration, 0.001, 366 * DAY))]
        await request(self._cluster, Kind.IDEMPOTENT, ['QUEUE.PAUSE', self.topic, 'GROUP', group, *end])

    async def resume(self, *, group: str = 'workers') -> None:
        """Resumes the deliveries to a paused consumer group."""
        await request(self._cluster, Kind.IDEMPOTENT, ['QUEUE.RESUME', self.topic, 'GROUP', group])

    async def counts(self, *, group: str = 'workers') -> Counts:
        """Returns a consumer group's numbers of messages, its limits, and whether it is paused."""
        return counts_from_reply(await request(self._cluster, Kind.READ, ['QUEUE.LAG', self.topic, 'GROUP', group]))

    async def publish(self, payload: Value | None = None, *, json: object = OMITTED, key: str | None = None,
                      id: str | None = None, priority: int = 0, delay: Duration = 0,
                      headers: Mapping[str, str] | None = None, fence: BaseLock | None = None,
                      nx: bool = False, outcome: Duration | None = None, group: str | None = None,
                      unique: str | None = None, batch: str | None = None, after: tuple[str, int] | None = None) -> str:
        """Publishes a message, and returns its Message.id once it is durable. Retries never add a second message.

        Args:
            json: This is serialised, and sent instead of `payload`.
            key: Messages with the same key go to one partition.
            id: A publish with the same ID within two minutes adds nothing, unless the message was removed, as by
                cancel(). Choose one to repeat the call safely after UnknownOutcomeError.
            priority: From 0 to 3. Higher priorities are delivered first.
            delay: The message is not delivered before this time has passed.
            headers: The handler receives these with the payload.
            fence: The message is refused with LockLostError if this lock is lost.
            nx: If another call has used `id`, the code DUPLICATE is raised.
            outcome: The queue keeps how the message ended for this long, for state() and result().
            group: This consumer group's end counts for `outcome` and `batch`. The default is the first to finish.
            unique: While a message with this name waits for its first delivery, the call stores nothing. It returns
                that message's ID, or with `nx` raises the code DUPLICATE.
            batch: The message is a member of this open batch.
            after: A name and a count, which open a batch. The message waits until that many members have ended.
        """
        options = [*_publish_options(key, id, priority, delay, headers, fence), *_outcome_options(outcome, group, batch),
                   *_nx_options(nx and (unique is None or id is not None), id)]
        if unique is not None:
            options += ['UNIQUE', unique]
        if after is not None:
            options += ['AFTER', after[0], after[1]]
        if id is not None:
            options += ['ID', id]
        head: Command = ['QUEUE.PUBLISH', self.topic, encode_payload(payload, json, self._cluster.codec)]
        try:
            reply = await request_publish(self._cluster, Kind.IDEMPOTENT, head, options)
        except Error as error:
            raise error if outcome is None else with_upgrade_advice(error) from None
        if unique is None:
            return decode(reply)
        if not (fields := as_dict(reply))['stored'] and nx:
            raise RefusedError(f"DUPLICATE the message {decode(fields['id'])} is waiting as {unique!r}", 'DUPLICATE')
        return decode(fields['id'])

    async def publish_batch(self, payloads: Iterable[Value] | None = None, *, json: Iterable[object] | None = None,
                            key: str | None = None, id: str | None = None, priority: int = 0, delay: Duration = 0,
                            headers: Mapping[str, str] | None = None, fence: BaseLock | None = None,
                            nx: bool = False, outcome: Duration | None = None, group: str | None = None,
                            batch: str | None = None) -> list[str]:
        """Publishes any number of messages with the options of publish(), and returns their IDs.

        A batch is not atomic. After UnknownOutcomeError, a call with the same `id` and payloads adds the missing ones.
        With `nx`, the code DUPLICATE comes as UnknownOutcomeError if the call has stored some of the messages.
        """
        if payloads is None and json is not None:
            payloads = [encode_json(self._cluster.codec.plain(value, f'message {number}'))
                        for number, value in enumerate(_as_list('json', json), 1)]
        elif payloads is None or json is not None:
            raise TypeError('give either payloads or json=')
        options = [*_publish_options(key, id, priority, delay, headers, fence), *_nx_options(nx, id),
                   *_outcome_options(outcome, group, batch)]
        if len(batch_id := encode(id or '')) > BATCH_ID_BYTES_MAX:
            raise ValueError(f'the id of a batch has at most {BATCH_ID_BYTES_MAX} bytes')
        replies = await _in_turn(
            request_publish(self._cluster, Kind.BATCH, ['QUEUE.PUBLISHBATCH', self.topic, len(part), *part],
                            ['ID', b'%s/%d' % (batch_id, start), *options] if batch_id else options)
            for start, part in _split(_as_list('payloads', payloads)))
        return [decode(message_id) for reply in replies for message_id in reply]

    async def call(self, payload: Value | None = None, *, json: object = OMITTED, timeout: Duration = 30,
                   group: str = 'workers', key: str | None = None, priority: int = 0, delay: Duration = 0,
                   headers: Mapping[str, str] | None = None, fence: BaseLock | None = None) -> Any:
        """Publishes a message as publish() does, and returns what its handler in the consumer group `group` returns.

        Bytes arrive as bytes, and any other result as JSON, up to 1 MiB. The call outlasts retries and failovers.
        It raises JobError if the job ends without a result, and JobTimeoutError after `timeout`. Neither a timeout nor
        an interruption cancels the job.
        """
        timeout = seconds('timeout', timeout, 0.001, OUTCOME_MAX)
        deadline = now() + timeout
        head: Command = ['QUEUE.PUBLISH', self.topic, encode_payload(payload, json, self._cluster.codec)]
        options = [*_publish_options(key, None, priority, delay, headers, fence),
                   *_outcome_options(max(timeout, CALL_OUTCOME_MIN), group)]
        await check_access(self._cluster, self.topic, min(timeout, self._cluster.timeout))
        id = decode(await request_publish(self._cluster, Kind.IDEMPOTENT, head, options,
                                          min(deadline - now(), self._cluster.timeout)))
        return result_of(id, await Wait(self._cluster, id, deadline - now(), may_be_over=False).run(), self._cluster.codec)

    async def result(self, id: str, *, timeout: Duration | None = None) -> Any:
        """Waits for a message that was published with `outcome`, and returns its result or raises as call() does."""
        wait = Wait(self._cluster, id, math.inf if timeout is None else seconds('timeout', timeout))
        if wait.topic != self.topic:
            raise ValueError(f'{id!r} is not a message of the topic {self.topic!r}')
        return result_of(id, await wait.run(), self._cluster.codec)

    async def state(self, id: str, *, group: str = 'workers') -> MessageState:
        """Returns what has become of a message in a consumer group."""
        reply = await request(self._cluster, Kind.READ, ['QUEUE.STATE', self.topic, 'GROUP', group, 'ID', id])
        return state_from_reply(reply[0])

    async def _scan_page(self, state: ListedState, group: str, cursor: bytes) -> tuple[list[MessageState], bytes]:
        """Returns a page of scan(), and the next cursor, which is empty after the last page."""
        command: Command = ['QUEUE.SCAN', self.topic, 'GROUP', group, 'CURSOR', cursor, 'STATE', state,
                            'COUNT', BATCH_COUNT_MAX]
        page = as_dict(await request(self._cluster, Kind.READ, command))
        return [*map(state_from_reply, page['messages'])], b'' if page['cursor'] == b'0' else page['cursor']

    async def cancel(self, *ids: str, force: bool = False) -> int:
        """Deletes messages for all consumer groups, and returns how many. Without `force`, it skips those in flight.

        A cancelled handler can no longer commit. At its next extension, which is within 10 s or a third of a short
        visibility timeout, Message.lost becomes true and its asyncio task is cancelled.
        """
        command = ['QUEUE.CANCEL', self.topic, *(['FORCE'] if force else [])]
        return sum(await self._send_parts(Kind.ONCE, ([*command, *part] for _, part in _split(ids))))

    async def promote(self, ids: Iterable[str], *, group: str | None = None) -> int:
        """Makes delayed or retrying messages ready now, by default in all consumer groups, and returns how many."""
        command = ['QUEUE.PROMOTE', self.topic, *([] if group is None else ['GROUP', group]), 'ID']
        return sum(await self._send_parts(Kind.ONCE, ([*command, *part] for _, part in _split(_as_list('ids', ids)))))

    async def dead_letters(self, *, group: str = 'workers', count: int = 100,
                           after: str | None = None) -> list[DeadMessage]:
        """Returns at most `count` dead letters of a consumer group, in the order in which they died.

        For the next page, pass the last one's `cursor` as `after`. Only an empty page marks the end.
        """
        command: Command = ['QUEUE.DLQ', self.topic, 'GROUP', group, 'COUNT', count]
        reply = await request(self._cluster, Kind.READ, command if after is None else [*command, 'AFTER', after])
        return [dead_message_from_reply(as_dict(fields), self._cluster.codec) for fields in reply]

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
                       headers: Mapping[str, str] | None = None, skip_overlap: bool = False) -> Schedule:
        """Defines a recurring message, whose payload is `name` by default, and publishes it in the background.

        Give either a `cron` rule of five fields, in the time zone `tz`, or the interval `every`. Messages are published
        only while a process that has called this is running, and each only once however many there are.
        With `skip_overlap`, an occurrence is skipped while the previous message is unfinished.
        """
        if (cron is None) == (every is None) or (cron is None and tz != 'UTC'):
            raise TypeError('give either every=, or cron= with an optional tz=')
        time_zone(tz)
        every_ms = 0 if every is None else milliseconds(seconds('every', every, 0.1))
        data = encode_payload(name if payload is None and json is OMITTED else payload, json, self._cluster.codec)
        definition: Command = [every_ms, cron or '', tz, data, check_integer('priority', priority, 0, PRIORITY_MAX),
                               *itertools.chain.from_iterable((headers or {}).items())]
        store = ScheduleStore(self._cluster, self.topic, self._topic_options)
        if skip_overlap:  # This fails if the cluster or the user lacks QUEUE.STATE.
            await store.states([f'{self.topic}:0:0'])
        operation = 'define_without_overlap' if skip_overlap else 'define'
        try:
            release = await store.call(operation, name, *definition)
        except RefusedError as error:
            if str(error).startswith('ERR invalid schedule'):
                raise ValueError(str(error).removeprefix('ERR ')) from None
            raise
        return Schedule(store, self.topic, name, (release, [operation, *definition]))

    async def unschedule(self, name: str) -> bool:
        """Removes a schedule, which stops it in every process, and returns whether it existed."""
        existed = await ScheduleStore(self._cluster, self.topic).remove(name)
        stop_copies(self._cluster, self.topic, name)
        return existed

    async def schedules(self) -> list[ScheduleInfo]:
        """Returns the topic's schedules, including those that no process is running."""
        return await ScheduleStore(self._cluster, self.topic).read()

    def __repr__(self) -> str:
        return f'<synaxis.Queue {self.topic!r}>'

    async def _send_parts(self, kind: Kind, commands: Iterable[Command]) -> list[Any]:
        return await _in_turn(request(self._cluster, kind, command) for command in commands)
