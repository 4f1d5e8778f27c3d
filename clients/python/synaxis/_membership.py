"""A consumer's names in its consumer group (docs/internals/libraries.md, "Messages that no handler began")."""
import collections
import contextlib
import functools
import logging
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ._channel import Channel, Kind, Lane, request
from ._delivery import Delivery
from ._errors import Error, lacks_room
from ._protocol import Command, unique_name
from ._runtime import Stop
from ._time import now

if TYPE_CHECKING:
    from ._worker import Worker

log = logging.getLogger('synaxis')

JOIN_INTERVAL = 3.0  # how often a busy consumer confirms its membership
JOIN_TIMEOUT = 1.0
LEAVE_TIMEOUT = 3.0  # how long one attempt to leave may take
LEAVE_INTERVAL = 1.0
# Within this time after a name has left, a node that still has its abandoned request finds that out.
WITHDRAWAL_TIME = 5.0
UNREPORTED_MAX = 1024
RETIRED_MAX = 64  # During a long outage, the oldest further names are left to expire.


@dataclass(eq=False)
class Member:
    """A name in the consumer group, and the unsettled deliveries to that name."""
    name: str
    deliveries: set[Delivery] = field(default_factory=set)
    # The handlers of these receipts have run, but the server was not told. Returning them would hide that attempt.
    unreported: collections.deque[bytes] = field(default_factory=lambda: collections.deque(maxlen=UNREPORTED_MAX))
    is_used: bool = False
    has_left: bool = False
    join_at: float = math.inf
    first_left_at: float = math.inf

    def kept_receipts(self) -> list[bytes]:
        """Returns the receipts that must stay in flight when the name leaves."""
        return [delivery.receipt for delivery in list(self.deliveries)] + list(self.unreported)


class Membership:
    """Keeps the current name listed, and makes the retired ones leave. Only the consumer calls retire() and end()."""

    def __init__(self, worker: 'Worker') -> None:
        self.current = Member(unique_name(worker.program))
        self._worker = worker
        self._retired: list[Member] = []
        self._leave_at = -math.inf
        self._is_leaving = False

    def maintain(self) -> None:
        """Starts the commands that are due."""
        worker, member = self._worker, self.current
        if now() >= member.join_at and not worker.is_cancelled:
            member.join_at = now() + JOIN_INTERVAL
            worker.spawn_or_run(functools.partial(self._join, member), 'synaxis-join')
        if now() >= self._leave_at and not self._is_leaving and (members := self._still_leaving()):
            self._is_leaving = True
            worker.spawn_or_run(functools.partial(self._leave_in_background, members), 'synaxis-leave')

    async def retire(self, channel: Channel) -> None:
        """Takes a new name after a request was abandoned, and returns the messages that the request has taken."""
        worker, member = self._worker, self.current
        self.current = Member(unique_name(worker.program))
        if not worker.should_stop():  # This keeps those messages ahead of the ones that the next request takes.
            await self._leave(channel, [member], worker.should_stop)
        self._leave_at = now() + LEAVE_INTERVAL if member.first_left_at < math.inf else -math.inf
        self._retired = [*(other for other in self._retired[1 - RETIRED_MAX:] if not other.has_left), member]

    async def end(self, channel: Channel) -> None:
        """Makes all names leave. Their deliveries are settled."""
        members, self._retired = [*self._still_leaving(), self.current], []
        await self._leave(channel, [member for member in members if member.is_used])

    def _still_leaving(self) -> list[Member]:
        return [member for member in self._retired if not member.has_left]

    async def _join(self, member: Member) -> None:
        """Keeps a busy consumer listed. Its deliveries do not depend on that, so a failure is ignored."""
        command = self._worker.command('QUEUE.JOIN', 'CONSUMER', member.name, 'SHARED')
        with contextlib.suppress(Error):
            await request(self._worker.cluster, Kind.READ, command, timeout=JOIN_TIMEOUT, lane=Lane.URGENT)

    async def _leave_in_background(self, members: list[Member]) -> None:
        try:
            with contextlib.closing(Channel(self._worker.cluster, Lane.ORDINARY)) as channel:
                await self._leave(channel, members)
        finally:
            self._leave_at, self._is_leaving = now() + LEAVE_INTERVAL, False

    def _leave_command(self, member: Member) -> Command:
        return self._worker.command('QUEUE.LEAVE', 'CONSUMER', member.name, 'KEEP', *member.kept_receipts())

    async def _leave(self, channel: Channel, members: list[Member], stop: Stop | None = None) -> None:
        """Makes one attempt to leave under these names."""
        if not members:
            return
        sent_at, commands = now(), [*map(self._leave_command, members)]
        try:
            replies = await channel.request(Kind.PIPELINE, *commands, timeout=LEAVE_TIMEOUT, stop=stop)
        except Error as error:
            log.info('the consumer %s could not leave: %s', members[0].name, error)
            return
        for member, reply in zip(members, replies):
            if not isinstance(reply, Error):
                member.first_left_at = min(member.first_left_at, now())
                member.has_left = sent_at >= member.first_left_at + WITHDRAWAL_TIME
            elif not lacks_room(reply):
                member.has_left = True
                log.info('the consumer %s could not leave, and will expire: %s', member.name, reply)
