"""The state of one delivery, and its commit."""
import contextlib
import logging
import math
import re
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from ._channel import Channel, Kind, Lane
from ._errors import CommitError, Error, RefusedError, UnknownOutcomeError
from ._protocol import Command, Value, encode, transaction_command
from ._result import ReplyAddress
from ._runtime import BlockingEvent
from ._time import now

if TYPE_CHECKING:
    from ._worker import Worker

log = logging.getLogger('synaxis')

SHOWN_BYTES_MAX = 200
CLOCK_INTERVAL = 1.0  # A wait reads the clock this often, because its timer stops while the machine is suspended.


def _shown(value: Value) -> str:
    return encode(value)[:SHOWN_BYTES_MAX].decode('utf-8', 'backslashreplace')


def _first_key(command: Command) -> str:
    """Returns the argument that is usually a command's first key, or '' if there is none."""
    if encode(command[0]).upper().startswith((b'EVAL', b'FCALL')):
        return _shown(command[3]) if len(command) > 3 and encode(command[2]) != b'0' else ''
    return _shown(command[1]) if len(command) > 1 else ''


def _hash_tag(name: str) -> str:
    match = re.search(r'{([^}]*)}', name)
    return match[1] if match else ''


def _with_naming_advice(error: Error, topic: str, commands: Sequence[Command]) -> Error:
    """Returns a CROSSGROUP error that says how to name the topic and the keys."""
    key = next(filter(None, map(_first_key, commands)), 'key')
    tag = _hash_tag(topic) or _hash_tag(key) or 'app'
    topic, key = (name if _hash_tag(name) == tag else f'{{{tag}}}{name}' for name in (topic, key))
    return type(error)('CROSSGROUP commit() needs the topic and its keys in one Raft group: give them the same hash '
                       f"tag, as in the topic '{topic}' and the key '{key}'. The server said: {error}", error.code)


def _first_error(reply: object) -> Error | None:
    """Returns the error in a reply. That of a batch or a script may be an element of an array."""
    if isinstance(reply, list):
        return next(filter(None, map(_first_error, reply)), None)
    return reply if isinstance(reply, Error) else None


def _failed_commands(message_id: str, commands: Sequence[Command], replies: list[Any]) -> Iterator[CommitError]:
    """Yields an error for each failed command of a commit. It names no values, which may be confidential."""
    for number, (command, reply) in enumerate(zip(commands, replies), 1):
        if error := _first_error(reply):
            shown = f'{_shown(command[0])} {_first_key(command)}'.rstrip()
            yield CommitError(f'the message {message_id} was acknowledged, but command {number} of its commit '
                              f'({shown}) failed: {error}', error.code, replies)


class Delivery:
    """A worker's claim to a message. The defaults are for a message that a test has constructed."""

    def __init__(self, worker: 'Worker | None' = None, id: str = '', receipt: bytes = b'', visibility: float = math.inf,
                 expires_at: float = math.inf, extend_at: float = math.inf, number: int = 1) -> None:
        self.worker = worker
        self.id = id
        self.number = number  # The first delivery of a message is number 1.
        self.receipt = receipt
        self.visibility = visibility
        self.expires_at = expires_at
        self.extend_at = extend_at
        self.limit_at = math.inf
        self.cancel: Callable[[], object] | None = None  # This cancels the handler's task.
        self._cancelled = BlockingEvent()
        self.stale = self.abandoned = self.committing = self.committed = False
        self.has_started = self.has_returned = self.is_settling = False
        self.has_exited = False  # A subtask of its handler has ended the event loop.
        self.is_excused = False  # The message is returned, and the delivery does not count as a failed one.
        self.return_delay = 0.0
        self.reply_to: ReplyAddress | None = None
        self.commit_failure: BaseException | None = None

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        """Applies the time limit to the block, which runs the handler."""
        assert self.worker
        self.limit_at = min(self.limit_at, now() + self.worker.time_limit)
        self.has_started = True
        try:
            yield
            self.has_returned = True
        finally:
            if not self.is_overdue:
                self.limit_at = math.inf

    @property
    def is_overdue(self) -> bool:
        return now() >= self.limit_at

    @property
    def lost(self) -> bool:
        return self.is_overdue or (not self.committed and (self.stale or now() >= self.expires_at))

    def __getstate__(self) -> dict[str, Any]:
        """Lets a handler pickle its message for a process pool. The copy cannot commit, and sees no extensions."""
        return {**vars(self), 'worker': None, 'cancel': None, 'commit_failure': None, '_cancelled': BlockingEvent()}

    async def wait_lost(self, timeout: float) -> bool:
        """Blocks its thread until `lost` is true, for at most `timeout` seconds, and returns `lost`."""
        deadline = now() + timeout
        while not self.lost and now() < deadline:
            until = min(deadline, self.limit_at, math.inf if self.committed else self.expires_at)
            event = BlockingEvent() if self.committed else self._cancelled  # Only the time limit applies after a commit.
            await event.wait(min(until - now(), CLOCK_INTERVAL))
        return self.lost

    def signal_cancellation(self) -> None:
        self._cancelled.set()
        cancel, self.cancel = self.cancel, None
        if cancel:
            cancel()

    def commit(self, commands: Sequence[Command], raise_on_error: bool) -> Coroutine[Any, Any, list[Any]]:
        """Returns a coroutine that executes commands with the acknowledgement. Unless it succeeds, the delivery fails."""
        if not self.worker or self.committed or self.committing:
            raise ValueError('only a message from a worker can be committed, and only once')
        self.commit_failure = RuntimeError('the commit was not awaited')
        return self._commit(self.worker, commands, raise_on_error)

    async def _commit(self, worker: 'Worker', commands: Sequence[Command], raise_on_error: bool) -> list[Any]:
        self.committing = True
        try:
            commands = [*map(transaction_command, commands)]
            replies = await self._execute(worker, commands)
            self.committed = True
        except BaseException as error:
            self.commit_failure = error
            raise
        finally:
            self.committing = False
        failures = list(_failed_commands(self.id, commands, replies))
        for failure in failures:
            log.error('%s', failure)
        if failures and raise_on_error:
            raise failures[0]
        return replies

    async def _execute(self, worker: 'Worker', commands: Sequence[Command]) -> list[Any]:
        """Sends the transaction, and returns the replies to the application's commands."""
        await worker.answer(self, 'committing')  # The caller would otherwise take the acknowledgement for the end.
        if self.is_overdue:
            raise RefusedError('STALERECEIPT the handler has exceeded its time limit', 'STALERECEIPT')
        transaction = [*commands, worker.command('QUEUE.ACK', self.receipt)]
        try:
            with contextlib.closing(Channel(worker.cluster, Lane.ORDINARY)) as channel:
                *replies, ack = await channel.request(Kind.TRANSACTION, *transaction)
        except Error as error:
            if error.code == 'CROSSGROUP':
                raise _with_naming_advice(error, _shown(worker.topic), commands) from None
            raise
        if isinstance(ack, Error):
            raise UnknownOutcomeError(f'the commands were executed without the acknowledgement: {ack}', ack.code)
        return list(replies)
