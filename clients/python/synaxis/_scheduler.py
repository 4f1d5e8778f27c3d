"""Runs a client's schedules, with one thread or task for each topic (docs/internals/schedules.md)."""
import logging
import math
from typing import Any

from . import _uwsgi
from ._cluster import Cluster
from ._errors import Error, StoppedError, may_pass
from ._process import Process, this_process
from ._protocol import Command, as_dict
from ._schedule import ScheduleStore, zone_arguments
from ._time import now

log = logging.getLogger('synaxis')

# Idle schedules are checked for changes by other processes. The more there are, the less often that is done.
CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX = 5.0, 60.0
CHECKS_PER_SECOND = 10
ERROR_PAUSE = 1.0
BATCH_MAX = 1000

Definition = tuple[bytes, Command]  # These are the script's reply to a definition, and the call that made it.


class Schedule:
    """Publishes the occurrences of one schedule in the background. Queue.schedule() returns it."""

    def __init__(self, store: ScheduleStore, topic: str, name: str, definition: Definition) -> None:
        self.name = name
        self._process = store.cluster.enter()
        self._entry = _Entry(store.cluster, name, definition)
        self._poller = _Poller.add(store, topic, self._entry)
        if _uwsgi.pauses_threads():
            log.warning('the schedule %r may be late, because %s', name, _uwsgi.ADVICE)

    async def stop(self) -> None:
        """Stops publishing from this process. The definition stays, and other processes go on."""
        if self._process is this_process():
            self._entry.stopped = True
            self._poller.woken.set()
        await self._join()

    async def wait(self) -> None:
        """Waits until the schedule is stopped or removed, or raises an error that retrying cannot cure."""
        await self._join()
        if self._entry.failure:
            raise self._entry.failure

    async def _join(self) -> None:
        while self._process is this_process() and not await self._entry.ended.wait(CHECK_INTERVAL_MIN):
            pass


def stop_copies(cluster: Cluster, topic: str, name: str) -> None:
    """Makes this client's copies of a schedule stop."""
    if poller := _pollers.get(this_process(), {}).get((cluster, topic)):
        poller.stop(name)


class _Entry:
    """What a poller knows about one running schedule."""

    def __init__(self, cluster: Cluster, name: str, definition: Definition) -> None:
        self.name = name
        self.definition = definition
        self.due = 0.0  # This is the time of its next poll, on the cluster's clock.
        self.zone: Command = ['', 0, '']
        self.previous_id = b''  # The script has asked for the state of this message.
        self.stopped = False
        self.failure: Exception | None = None
        self.ended = cluster.runtime.event()


class _Poller:
    """Polls for all schedules that one client runs on one topic."""

    def __init__(self, store: ScheduleStore, topic: str) -> None:
        self.woken = store.cluster.runtime.event()
        self._cluster = store.cluster
        self._topic = topic
        self._store = store
        self._process = this_process()
        self._mutex = self._process.mutex  # This guards the table of pollers, and the replacement of their entries.
        self._pollers = _pollers.setdefault(self._process, {})
        self._entries: list[_Entry] = []
        self._clock_offset = 0.0  # This is the cluster's time minus now().
        self._next_check = self._next_warning = self._interval = 0.0

    @classmethod
    def add(cls, store: ScheduleStore, topic: str, entry: _Entry) -> '_Poller':
        """Gives the entry to the topic's poller, which is started if there is none."""
        cluster, new = store.cluster, cls(store, topic)
        with new._mutex:
            poller = new._pollers.setdefault((cluster, topic), new)
            for other in poller._entries:
                if other.name == entry.name:  # A client runs only its latest definition.
                    other.definition = entry.definition
            poller._entries = [*poller._entries, entry]
        poller.woken.set()
        if poller is new:
            try:
                cluster.runtime.spawn(poller._run(), 'synaxis-schedule')
            except RuntimeError as error:
                poller._fail(poller._entries, error)
                poller._release(everything=True)
                raise
        return poller

    def stop(self, name: str) -> None:
        for entry in self._entries:
            if entry.name == name:
                entry.stopped = True
        self.woken.set()

    def _is_closed(self) -> bool:
        return self._cluster.closed or self._process is not this_process()

    def _release(self, everything: bool) -> list[_Entry]:
        """Ends the entries that have stopped, and returns the others. A poller that has none left gets no more."""
        kept: list[_Entry] = []
        ended: list[_Entry] = []
        with self._mutex:
            for entry in self._entries:
                (ended if everything or entry.stopped else kept).append(entry)
            self._entries = kept
            if not kept and self._pollers.get((self._cluster, self._topic)) is self:
                del self._pollers[self._cluster, self._topic]
        for entry in ended:
            entry.ended.set()
        return kept

    async def _run(self) -> None:
        try:
            while entries := self._release(everything=self._is_closed()):
                await self._poll_due(entries)
                await self._wait()
        finally:
            self._release(everything=True)

    async def _wait(self) -> None:
        self.woken = self._cluster.runtime.event()  # The entries are read afterwards, so no change is missed.
        end = min(self._next_check, *(0 if entry.stopped else entry.due - self._clock_offset for entry in self._entries))
        while now() < end and not self._is_closed():
            if await self.woken.wait(min(end - now(), self._cluster.runtime.clock_interval)):
                return

    async def _poll_due(self, entries: list[_Entry]) -> None:
        if now() >= self._next_check:
            with self._mutex:
                count = sum(len(poller._entries) for poller in self._pollers.values())
            self._interval = min(max(count / CHECKS_PER_SECOND, CHECK_INTERVAL_MIN), CHECK_INTERVAL_MAX)
            self._next_check = now() + self._interval
            for entry in entries:
                entry.due = 0
        time = now() + self._clock_offset
        if batch := [entry for entry in entries if entry.due <= time][:BATCH_MAX]:
            await self._poll(batch)

    async def _poll(self, batch: list[_Entry]) -> None:
        def stop() -> bool:
            return self._is_closed() or any(entry.stopped for entry in batch)

        states: dict[_Entry, bytes] = {}
        if asking := [entry for entry in batch if entry.previous_id]:
            try:
                states = dict(zip(asking, await self._store.states([entry.previous_id for entry in asking], stop),
                                  strict=True))
            except Exception as error:
                self._fail(asking, error)
                return
        arguments = [value for entry in batch
                     for value in (entry.name, *entry.zone, entry.previous_id, states.get(entry, ''),
                                   entry.definition[0], round(self._interval * 1000))]
        try:
            replies = await self._store.call('poll', '', *arguments, stop=stop)
        except Exception as error:
            self._fail(batch, error)
            return
        received = now()
        zones: dict[bytes, Command] = {}
        for entry, reply in zip(batch, replies, strict=True):
            try:
                if isinstance(reply, Error):
                    raise reply
                self._apply(entry, as_dict(reply), received, zones)
                if as_dict(reply)['status'] == b'resume':
                    await self._store.call('resume', entry.name, *entry.definition[1], stop=stop)
            except (Error, ValueError) as error:
                self._fail([entry], error)

    def _apply(self, entry: _Entry, reply: dict[str, Any], received: float, zones: dict[bytes, Command]) -> None:
        status = reply['status']
        if status == b'removed':
            entry.stopped = True
            return
        self._clock_offset = reply['now_ms'] / 1000 - received
        entry.due = min(reply.get('next_ms', 0), reply.get('wake_ms') or math.inf) / 1000
        entry.previous_id = reply['id'] if status == b'check' else b''
        if status == b'zone':
            entry.zone = zones[reply['tz']] = zones.get(reply['tz']) or zone_arguments(reply['tz'], reply['now_ms'])
        elif reply.get('skips'):
            log.warning('the schedule %r has skipped %d occurrences in a row, because a consumer group has not '
                        'finished its previous message', entry.name, reply['skips'])
        elif status == b'skipped':
            log.info('the schedule %r skips an occurrence, because its previous message is unfinished', entry.name)
        if reply.get('reset_ms'):
            log.warning("the cluster's clock went back by %d s; the schedule %r continues from the present",
                        reply['reset_ms'] // 1000, entry.name)

    def _fail(self, entries: list[_Entry], error: Exception) -> None:
        if isinstance(error, StoppedError):  # The next poll is for the entries that remain.
            return
        passes = isinstance(error, Error) and may_pass(error)
        if passes and now() >= self._next_warning:
            self._next_warning = now() + ERROR_PAUSE
            log.warning('the schedule %r continues after an error: %s', entries[0].name, error)
        due = now() + self._clock_offset + ERROR_PAUSE
        for entry in entries:
            entry.due = due
            if not passes:
                log.error('the schedule %r has stopped: %s', entry.name, error)
                entry.stopped, entry.failure = True, error


_pollers: dict[Process, dict[tuple[Cluster, str], _Poller]] = {}
