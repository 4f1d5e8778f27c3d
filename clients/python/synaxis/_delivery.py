"""The state of one delivery, and its commit."""
import contextlib
import logging
import math
import re
import threading
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from ._channel import RETRY_PAUSE, Channel, Kind, Lane
from ._errors import CommitError, Error, RefusedError, UnknownOutcomeError, lacks_room
from ._protocol import Command, Value, encode, transaction_command
from ._runtime import BlockingEvent
from ._time import now

if TYPE_CHECKING:
    from ._task_run import RunningJob
    from ._worker import Worker

log = logging.getLogger('synaxis')

NOT_EXTENDED = 'the delivery could not be extended in time'
SHOWN_BYTES_MAX = 200
ROOM_PAUSE_MAX = 1.0  # the longest pause before a request that a full database has refused is repeated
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
            yield CommitError(f'command {number} ({shown}) has failed in the commit of the message {message_id}, which is '
                              f'not delivered again: {error}', error.code, replies)


class Delivery:
    """A worker's claim to a message. The defaults are for a message that a test has constructed."""

    def __init__(self, worker: 'Worker | None' = None, id: str = '', receipt: bytes = b'', visibility: float = math.inf,
                 expires_at: float = math.inf, extend_at: float = math.inf, number: int = 1,
                 previous: bytes | None = None, has_outcome: bool = False) -> None:
        self.worker = worker
        self.id = id
        self.number = number  # The first delivery of a message is number 1.
        self.number_max: int | None = None  # If this is set, it replaces the topic's limit on deliveries.
        self.previous = previous  # This is how the previous delivery ended, in the server's words.
        self.receipt = receipt
        self.visibility = visibility
        self.expires_at = expires_at
        self.is_sole = bool(worker and worker.is_sole)  # No other worker can get the message, even after `expires_at`.
        self.extend_at = extend_at
        self.is_extension_late = False  # The last extension got no reply.
        self.time_limit = worker.time_limit if worker else math.inf
        self.limit_at = math.inf
        self.thread_id = 0  # This thread runs the handler.
        self.cancel: Callable[[], object] | None = None  # This cancels the handler's task.
        self._cancelled = BlockingEvent()
        self.stale = self.abandoned = self.committing = self.committed = False
        self.has_started = self.has_returned = self.is_settling = False
        self.is_waiting_for_room = False  # A full database has refused the commit, which is being repeated.
        self.is_hang_reported = False  # The handler has ignored its time limit, and the worker has sent the report.
        self.hang_report_failure: Error | None = None
        self._reports = [True]  # Whoever pops this reports the outcome. Unlike a mutex, it can be pickled.
        self._was_lost = self.knows_of_loss = False
        self._time_left = math.inf  # This remains of the time limit while the commit waits for room.
        self.has_exited = False  # A subtask of its handler has ended the event loop.
        self.is_excused = False  # The message is returned, and the delivery does not count as a failed one.
        self.return_delay = 0.0
        self.job: 'RunningJob | None' = None  # This is set if the message calls a task.
        self.has_outcome = has_outcome  # The queue keeps a result, so a commit leaves the message in flight until then.
        self.result_options: Command = ()  # QUEUE.ACK has these after the receipt.
        self.commit_failure: BaseException | None = None

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        """Applies the time limit to the block, which runs the handler."""
        self.limit_at = min(self.limit_at, now() + self.time_limit)
        self.has_started, self.thread_id = True, threading.get_ident()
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
    def is_settled(self) -> bool:
        """True if a commit has ended the delivery, so that nothing remains to be extended or reported."""
        return self.committed and not self.has_outcome

    @property
    def lost_at(self) -> float:
        """The time at which the delivery is lost, unless it is extended. Only the time limit applies after a commit."""
        return min(self.limit_at, math.inf if self.committed or self.is_sole else self.expires_at)

    @property
    def lost(self) -> bool:
        """Once this is true it stays so, because a cancellation cannot be undone."""
        if (self.stale and not self.committed) or now() >= self.lost_at:
            self._was_lost = True
        return self._was_lost

    def tell_lost(self) -> bool:
        """Returns `lost` to the handler, and records whether it knows of the loss."""
        if (lost := self.lost) and not self.has_returned:
            self.knows_of_loss = True
        return lost

    def note_extension(self, expires_at: float) -> None:
        """Records the server's new deadline. One that arrives too late does not undo the loss."""
        if now() >= self.lost_at:
            self._was_lost = True
        self.expires_at, self.is_extension_late = expires_at, False

    def note_stale_receipt(self) -> None:
        """Records that the server has taken the message back, unless this delivery's own report may be the cause."""
        if self.committed:
            self.stale = True
        elif not (self.committing or self.is_settling):
            self.stale = True
            self.signal_cancellation()

    def take_report(self) -> bool:
        """Returns True to the first caller, who must report the outcome."""
        try:
            return self._reports.pop()
        except IndexError:
            return False

    def __getstate__(self) -> dict[str, Any]:
        """Lets a handler pickle its message for a process pool. The copy cannot commit, and never expires."""
        return {**vars(self), 'worker': None, 'cancel': None, 'commit_failure': None, '_cancelled': BlockingEvent(),
                'expires_at': math.inf}

    async def wait_lost(self, timeout: float) -> bool:
        """Blocks its thread until `lost` is true, for at most `timeout` seconds, and returns `lost`."""
        deadline = now() + timeout
        while not self.lost and now() < deadline:
            await self._cancelled.wait(min(min(deadline, self.lost_at) - now(), CLOCK_INTERVAL))
        return self.tell_lost()

    def signal_cancellation(self) -> None:
        self._was_lost = True
        self._cancelled.set()
        cancel, self.cancel = self.cancel, None
        if cancel:
            self.tell_lost()
            cancel()

    def commit(self, commands: Sequence[Command], raise_on_error: bool) -> Coroutine[Any, Any, list[Any]]:
        """Returns a coroutine that executes commands with the acknowledgement. Unless it succeeds, the delivery fails."""
        if not self.worker or self.committed or self.committing or self.is_waiting_for_room:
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
        """Repeats the transaction until the database has room, and returns the replies to the application's commands."""
        pause, uncertainty = RETRY_PAUSE, None
        try:
            while True:
                try:
                    return await self._transact(worker, commands)
                except Error as error:
                    if not lacks_room(error):
                        raise uncertainty or error from None  # A refusal may be the effect of an earlier attempt.
                    if isinstance(error, UnknownOutcomeError):
                        uncertainty = error
                    worker.report_no_room(error)
                    if not await self._wait_for_room(worker, pause):
                        raise uncertainty or error from None
                pause = min(2 * pause, ROOM_PAUSE_MAX)
        finally:
            if self.is_waiting_for_room:
                self.is_waiting_for_room = False
                self.limit_at = min(self.limit_at, now() + self._time_left)

    async def _wait_for_room(self, worker: 'Worker', pause: float) -> bool:
        """Pauses, with the time limit suspended. Returns False if the message must be returned instead."""
        if not self.is_waiting_for_room and not self.lost:
            self.is_waiting_for_room, self._time_left, self.limit_at = True, self.limit_at - now(), math.inf
        self.committing, self.is_excused = False, True  # A cancellation during the pause is not the job's fault.
        await worker.stopping.wait(pause)
        if self.lost or worker.should_stop():
            return False
        self.committing, self.is_excused = True, False
        return True

    async def _transact(self, worker: 'Worker', commands: Sequence[Command]) -> list[Any]:
        if self.is_overdue:
            raise RefusedError('STALERECEIPT the handler has exceeded its time limit', 'STALERECEIPT')
        transaction = [*commands, worker.command('QUEUE.ACK', self.receipt, *['EARLY'] * self.has_outcome)]
        try:
            with contextlib.closing(Channel(worker.cluster, Lane.ORDINARY)) as channel:
                *replies, ack = await channel.request(Kind.TRANSACTION, *transaction)
        except Error as error:
            if error.code == 'CROSSGROUP':
                raise _with_naming_advice(error, _shown(worker.topic), commands) from None
            raise
        if isinstance(ack, Error) and ack.code == 'DEADLETTER':
            self.has_outcome = False  # No result can follow.
        elif isinstance(ack, Error):
            raise UnknownOutcomeError(f'the commands were executed without the acknowledgement: {ack}', ack.code)
        return list(replies)


def acknowledgements(deliveries: list[Delivery]) -> list[Value]:
    """Returns the arguments of QUEUE.ACK that follow the consumer group."""
    return [word for delivery in deliveries for word in (delivery.receipt, *delivery.result_options)]
