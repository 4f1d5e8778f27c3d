"""Interprets the ways in which a handler can end."""
import contextlib
import inspect
import itertools
import os
import sys
import traceback
from collections.abc import Iterator
from types import FrameType, TracebackType
from typing import NoReturn

from ._errors import lacks_room
from ._log import logger
from ._protocol import Command
from ._time import DAY, Duration, milliseconds, seconds

log = logger('synaxis')

REASON_LENGTH_MAX = 1024
REASON_BYTES_MAX = 4096  # including the stack trace
DESCRIPTION_LENGTH_MAX = 2048  # including the causes
ERRORS_MAX = 8  # the most exceptions that a reason describes
FRAME_PREFIX = '\n    at '
RETRY_DELAY_MAX = 365 * DAY


class DeadLetter(Exception):
    """A handler raises this to make its message a dead letter at once. The exception's text is kept as the reason."""


class Retry(Exception):
    """A handler raises this to get its message again after `delay`. The delivery counts as a failed one."""

    def __init__(self, delay: Duration, reason: str = '') -> None:
        super().__init__(delay, reason)
        self.delay = seconds('delay', delay, 0, RETRY_DELAY_MAX)
        self.reason = reason

    def __str__(self) -> str:
        return str(self.reason) or 'the handler asked for a retry'


class Postpone(Exception):
    """A handler raises this to get its message again after `delay`, without using up a delivery."""

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = seconds('delay', delay, 0, RETRY_DELAY_MAX)


def check_result(result: object) -> None:
    """Refuses the result of a handler whose body has not run."""
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(f'the handler returned {result!r} instead of doing its work')


def _text(failure: BaseException) -> str:
    try:
        return str(failure)[:REASON_LENGTH_MAX]
    except Exception:
        return 'the exception has no text'


def _members(failure: BaseException) -> tuple[BaseException, ...]:
    """Returns the exceptions in a group. Before Python 3.11, the class comes from the package exceptiongroup."""
    is_group = any(base.__name__ == 'BaseExceptionGroup' for base in type(failure).__mro__)
    return tuple(getattr(failure, 'exceptions', ())) if is_group else ()


def _leaves(failure: BaseException) -> list[BaseException]:
    """Returns the exceptions in a group and in its subgroups, or the exception itself if it is not a group."""
    leaves, pending = [], [failure]
    while pending:
        members = _members(error := pending.pop())
        pending += reversed(members)
        leaves += [] if members else [error]
    return leaves


def _severity(failure: BaseException) -> tuple[int, float]:
    if isinstance(failure, (Postpone, Retry)):
        return 0 if isinstance(failure, Postpone) else 2, failure.delay
    return 1 if lacks_room(failure) else 4 if isinstance(failure, DeadLetter) else 3, 0


def decisive(failure: BaseException) -> BaseException:
    """Returns the most severe member of a group, or the group itself if that member is an ordinary error."""
    worst = max(_leaves(failure), key=_severity)
    return worst if isinstance(worst, (DeadLetter, Retry, Postpone)) or lacks_room(worst) else failure


def _descriptions(failure: BaseException) -> Iterator[str]:
    """Describes an exception, the exceptions inside it, and their causes. A cancellation is not worth a mention."""
    pending, seen = [('', failure)], set()
    while pending:
        relation, error = pending.pop()
        if id(error) in seen or (relation and not isinstance(error, Exception) and not _members(error)):
            continue
        seen.add(id(error))
        yield f'{relation}{type(error).__name__}: {_text(error)}'
        if error.__cause__ is not None:
            pending.append(('; caused by ', error.__cause__))
        elif error.__context__ is not None and not error.__suppress_context__:
            pending.append(('; while handling ', error.__context__))
        pending += [('; including ', member) for member in reversed(_members(error))]


def traceback_of(frame: FrameType | None) -> TracebackType | None:
    """Returns the frames that a running thread has entered since the library started it."""
    stack = whole = None
    while frame:
        stack = TracebackType(stack, frame, frame.f_lasti, frame.f_lineno or 0)
        whole = stack if frame.f_globals.get('__package__') == __package__ else whole
        frame = frame.f_back
    return whole


def _trace(failure: BaseException) -> str:
    """Returns the application's frames. The innermost comes first, because the server truncates a reason."""
    # The error for a time limit was never raised, but its cause shows where the handler was waiting.
    stacks = [failure.__traceback__ or (failure.__cause__.__traceback__ if failure.__cause__ else None)]
    if _members(failure):
        stacks.insert(0, max(_leaves(failure), key=_severity).__traceback__)
    return ''.join(f'{FRAME_PREFIX}{frame.f_code.co_name} ({frame.f_code.co_filename}:{line})'
                   for stack in stacks for frame, line in reversed(list(traceback.walk_tb(stack)))
                   if frame.f_globals.get('__package__') != __package__)


def failure_reason(failure: BaseException) -> bytes:
    """Describes a handler's exception, with its causes and stack trace unless it was raised to settle the message."""
    if isinstance(failure, (Retry, DeadLetter)):
        reason = _text(failure) or 'the handler failed'
    else:
        reason = ''.join(itertools.islice(_descriptions(failure), ERRORS_MAX))[:DESCRIPTION_LENGTH_MAX] + _trace(failure)
    return reason.encode('utf-8', 'backslashreplace')[:REASON_BYTES_MAX].decode('utf-8', 'ignore').encode()


def split_reason(stored: bytes | None) -> tuple[str, str]:
    """Returns the text and the stack trace of a failure that any library has described."""
    reason, prefix, trace = (stored or b'').decode('utf-8', 'replace').partition(FRAME_PREFIX)
    return reason, prefix[1:] + trace


def nack_options(failure: BaseException, message_id: str, deliveries: int) -> Command:
    """Logs a handler's exception, and returns the matching options of QUEUE.NACK."""
    options: Command
    if isinstance(failure, Retry):
        options = ['FAIL', 'DELAY', milliseconds(failure.delay)]
    elif isinstance(failure, DeadLetter):
        log.warning('the handler made the message %s a dead letter: %s', message_id, _text(failure))
        options = ['FATAL']
    else:
        log.error('the handler failed on delivery %d of the message %s', deliveries, message_id, exc_info=failure)
        options = ['FAIL']
    return [*options, 'REASON', failure_reason(failure)]


def exit_child(failure: BaseException | None) -> NoReturn:
    """Ends a process that a handler has forked, when it leaves the handler. The message belongs to its parent."""
    code = failure.code if isinstance(failure, SystemExit) else failure
    with contextlib.suppress(Exception):
        if not (code is None or isinstance(code, int)):
            log.error('the child process of a handler failed', exc_info=failure)
        sys.stdout.flush()
        sys.stderr.flush()
    os._exit(code & 255 if isinstance(code, int) else int(code is not None))
