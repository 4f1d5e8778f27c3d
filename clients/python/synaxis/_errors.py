"""The library's exceptions. A wrong argument raises TypeError or ValueError instead, before anything is sent."""
import re
from collections.abc import Sequence
from typing import Any


class Error(Exception):
    """The base of all failures. `code` is the server's error code, such as 'DEADLOCK', or '' if there is none."""

    def __init__(self, message: str, code: str = '') -> None:
        super().__init__(message)
        self.code = code


class LockedError(Error):
    """The lock was not granted within the wait."""


class LockLostError(Error):
    """The lock may have another holder. A fenced write was not done."""


class UnavailableError(Error):
    """No node could serve the request in time. It was not executed."""


class UnknownOutcomeError(Error):
    """The request may have been executed, or may still be."""


class DeniedError(Error):
    """The password, the user's permissions or a certificate were refused."""


class RefusedError(Error):
    """The server replied with another error, which `code` names."""


class CommitError(Error):
    """A command of Message.commit() has failed. The others took effect, so the message is a dead letter.

    `code` is that of the first failure. `replies` has each command's reply, which is an Error if it has failed.
    """

    def __init__(self, message: str, code: str = '', replies: Sequence[Any] = ()) -> None:
        super().__init__(message, code)
        self.replies = list(replies)


class JobError(Error):
    """Queue.call() or Job.result() has no result for the message `message_id`. `code` says why:

    DEAD: The message is a dead letter. `reason` and `trace` are those of its last failure.
    CANCELLED: The job of a task was cancelled, purged or skipped, or has expired in its queue.
    FAILED: The handler raised an exception after its commit.
    BADRESULT: The handler has done its work, but its result is too large or cannot be serialised.
    NORESULT: No result was stored, or it has expired. Queue.call() also raises this instead of CANCELLED.
    """

    def __init__(self, message: str, code: str = '', message_id: str = '', reason: str = '', trace: str = '') -> None:
        super().__init__(message, code)
        self.message_id = message_id
        self.reason = reason
        self.trace = trace


class JobTimeoutError(JobError):
    """No result has arrived within the timeout. The job is not cancelled."""


class StoppedError(Error):
    """The `stop` event was set, or the client was closed during a wait."""


_CLASS_OF_CODE: dict[str, type[Error]] = {
    'LOCKED': LockedError, 'TIMEOUT': LockedError,
    'STALE': LockLostError, 'FENCED': LockLostError,
    'LOADING': UnavailableError, 'NOQUORUM': UnavailableError, 'BUSY': UnavailableError,
    'NOREPLICAS': UnavailableError, 'SEALED': UnavailableError,
    'UNCERTAIN': UnknownOutcomeError,
    'NOAUTH': DeniedError, 'WRONGPASS': DeniedError, 'NOPERM': DeniedError,
}

# These failures can pass without any change to the request.
TRANSIENT = (UnavailableError, UnknownOutcomeError)
# A worker or a schedule also continues after these errors. Its next request creates what has been deleted.
_PASSING_CODES = ('STALERECEIPT', 'UNBLOCKED', 'NOTOPIC', 'NOGROUP')
_ABORTED_FOR_ROOM = 'EXECABORT Transaction discarded because of: OOM '  # the reply to EXEC
_OVERSIZED = 'is larger than that whole limit'  # No waiting can cure this refusal.
_TOO_OLD = re.compile(r"(?i)needs version 13 of the cluster|unknown (command|option) '(OUTCOME|QUEUE\.(WAIT|DESCRIBE))")


def may_pass(error: Error) -> bool:
    """Returns True if work in the background should continue after this error."""
    return isinstance(error, TRANSIENT) or error.code in _PASSING_CODES or lacks_room(error)


def lacks_room(error: BaseException) -> bool:
    """Returns True if the server refuses a request until its database has more memory or disk space."""
    if not isinstance(error, (RefusedError, UnknownOutcomeError)) or _OVERSIZED in str(error):
        return False
    return error.code in ('OOM', 'FULL') or (error.code == 'EXECABORT' and _ABORTED_FOR_ROOM in str(error))


def is_absent(error: Error) -> bool:
    """Returns True if the server lacks the topic or the partition that a message's ID names."""
    return error.code == 'NOTOPIC' or 'is not a message ID' in str(error)


def needs_upgrade(error: Error) -> bool:
    return bool(_TOO_OLD.search(str(error)))


def with_upgrade_advice(error: Error) -> Error:
    """Returns a clearer error if a cluster is too old for a command or an option that concerns outcomes."""
    advice = f'ERR tasks and call() need cluster version 13: upgrade the cluster. The server said: {error}'
    return RefusedError(advice, 'ERR') if needs_upgrade(error) else error


def error_from_reply(text: str) -> Error:
    """Returns the exception for an error reply."""
    code = text.partition(' ')[0]
    return _CLASS_OF_CODE.get(code, RefusedError)(text, code)
