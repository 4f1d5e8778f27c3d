"""Interprets the ways in which a handler can end."""
import contextlib
import inspect
import logging
import os
import sys
import traceback
from typing import NoReturn

from ._protocol import Command
from ._time import DAY, Duration, milliseconds, seconds

log = logging.getLogger('synaxis')

REASON_LENGTH_MAX = 1024
REASON_BYTES_MAX = 4096  # including the stack trace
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


def _trace(failure: BaseException) -> str:
    """Returns the application's frames. The innermost comes first, because the server truncates a reason."""
    # The error for a time limit was never raised, but its cause shows where the handler was waiting.
    stack = failure.__traceback__ or (failure.__cause__.__traceback__ if failure.__cause__ else None)
    return ''.join(f'{FRAME_PREFIX}{frame.f_code.co_name} ({frame.f_code.co_filename}:{line})'
                   for frame, line in reversed(list(traceback.walk_tb(stack)))
                   if frame.f_globals.get('__package__') != __package__)


def failure_reason(failure: BaseException) -> bytes:
    """Describes a handler's exception, with its stack trace unless it was raised to settle the message."""
    if isinstance(failure, (Retry, DeadLetter)):
        reason = _text(failure) or 'the handler failed'
    else:
        reason = f'{type(failure).__name__}: {_text(failure)}{_trace(failure)}'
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
