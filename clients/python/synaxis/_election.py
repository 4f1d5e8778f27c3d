"""Observes the leader of an election, which is the holder of an exclusive lock."""
from dataclasses import dataclass
from typing import Any

from ._channel import Kind, Lane, request
from ._cluster import Cluster
from ._errors import StoppedError, UnavailableError
from ._protocol import Command, as_dict, decode
from ._runtime import Stop
from ._time import milliseconds

WAIT_TIME = 20.0


@dataclass(frozen=True)
class Leader:
    """The winner of an election, with its fencing token and the value that it campaigned with."""
    token: int
    owner: str
    value: bytes


def _leader(reply: Any) -> Leader | None:
    fields = as_dict(reply)
    return Leader(fields['token'], decode(fields['owner']), fields['meta']) if fields['token'] else None


class BaseElection:
    """An election of either API."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self.name = name

    def __repr__(self) -> str:
        return f'<synaxis.Election {self.name!r}>'

    async def _current(self) -> Leader | None:
        return _leader(await request(self._cluster, Kind.READ, ['LOCK.OBSERVE', self.name]))

    async def _successor(self, known: Leader | None, stop: Stop | None = None) -> Leader | None:
        """Waits through any outage until the leader changes. Raises StoppedError at `stop` or when the client closes."""
        cluster = self._cluster
        command: Command = ['LOCK.OBSERVE', self.name, 'CHANGED', known.token if known else 0,
                            'WAIT', milliseconds(WAIT_TIME)]
        while not cluster.closed:
            try:
                reply = await request(cluster, Kind.READ, command, timeout=WAIT_TIME + cluster.timeout,
                                      stop=lambda: cluster.closed or bool(stop and stop()), lane=Lane.WAITING)
            except UnavailableError:
                continue
            if (leader := _leader(reply)) != known:
                return leader
        raise StoppedError('the client is closed')
