"""What the clients of both APIs have in common."""
from typing import Any

from ._channel import Kind, Lane, request
from ._cluster import Cluster
from ._protocol import Value, stateless_command
from ._time import Duration, seconds


async def connected(cluster: Cluster) -> Cluster:
    """Returns the cluster once one of its nodes has accepted the login."""
    try:
        await request(cluster, Kind.READ, ['HELLO'])  # Unlike PING, HELLO needs no permission.
    except BaseException:
        cluster.close()
        raise
    return cluster


class BaseClient:
    """The operations of a client that both APIs have in the same form."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    async def command(self, name: str, *arguments: Value, idempotent: bool = False, wait: Duration = 0) -> Any:
        """Sends any command, and returns its RESP2 reply: bytes, an int, None, or a list of these.

        Connections are shared, so a command that changes one's state, such as SELECT or MULTI, raises ValueError.

        Args:
            idempotent: True if executing the command twice is harmless, even after later commands. It is then resent
                after a lost reply, which otherwise raises UnknownOutcomeError.
            wait: How long the command itself may block, which is added to the client's timeout.
        """
        wait = seconds('wait', wait)
        kind = Kind.IDEMPOTENT if idempotent else Kind.ONCE
        return await request(self._cluster, kind, stateless_command(name, *arguments),
                             timeout=self._cluster.timeout + wait, lane=Lane.WAITING if wait else Lane.ORDINARY)

    async def close(self) -> None:
        """Closes the connections, and stops workers and schedules. Held locks remain valid until released."""
        self._cluster.close()

    def __repr__(self) -> str:
        return f"<synaxis.Client {','.join(str(node.endpoint.address) for node in self._cluster.nodes)}>"
