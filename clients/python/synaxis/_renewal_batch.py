"""Pipelines the renewals that tasks send at about the same time, which costs a fraction of separate requests."""
import weakref
from typing import Any

from ._channel import Kind, Lane, request
from ._cluster import Cluster
from ._connection import checked
from ._errors import Error, UnavailableError
from ._protocol import Command
from ._runtime import Stop
from ._time import now

COLLECT_TIME = 0.003
COMMANDS_MAX = 128


class _Batch:
    def __init__(self, cluster: Cluster) -> None:
        self.commands: list[Command] = []
        self.callers: dict[int, Stop | None] = {}  # These still wait, by the index of their command.
        self.replies: list[Any] = []
        self.deadline = 0.0
        self.is_open = True
        self.done = cluster.runtime.event()

    async def send(self, cluster: Cluster) -> None:
        await cluster.runtime.sleep(COLLECT_TIME)
        self.is_open = False
        try:
            self.replies = await request(cluster, Kind.PIPELINE, *self.commands, timeout=self.deadline - now(),
                                         stop=self._is_unwanted, lane=Lane.URGENT)
        except Error as error:
            self.replies = [type(error)(str(error), error.code) for _ in self.commands]
        self.done.set()

    def _is_unwanted(self) -> bool:
        return all(stop and stop() for stop in self.callers.values())


_latest: weakref.WeakKeyDictionary[Cluster, _Batch] = weakref.WeakKeyDictionary()


async def renew_in_batch(cluster: Cluster, command: Command, timeout: float, stop: Stop | None) -> None:
    """Sends a renewal together with others. All must be for one Raft group, because they wait for each other."""
    batch = _latest.get(cluster)
    if not (batch and batch.is_open and batch.callers and len(batch.commands) < COMMANDS_MAX):
        batch = _latest[cluster] = _Batch(cluster)
        cluster.runtime.spawn(batch.send(cluster), 'synaxis-renewals')
    index = len(batch.commands)
    batch.commands.append(command)
    batch.callers[index] = stop
    batch.deadline = max(batch.deadline, now() + timeout)
    try:
        if not await batch.done.wait(timeout):
            raise UnavailableError('no node confirmed the renewal in time')
    finally:
        del batch.callers[index]
    checked(batch.replies[index])
