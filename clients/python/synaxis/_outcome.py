"""Interprets the ways in which a handler can end."""
import contextlib
import inspect
import logging
import os
import sys
from typing import NoReturn

from ._protocol import Command
from ._time import DAY, Duration, milliseconds, seconds

log = logging.getLogger('synaxis')

REASON_LENGTH_MAX = 1024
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


def check_result(result: object) -> None:
    """Refuses the result of a handler whose body has not run."""
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(f'the handler returned {result!r} instead of doing its work')


def nack_options(failure: BaseException, message_id: str, deliveries: int) -> Command:
    """Logs a handler's exception, and returns the matching options of QUEUE.NACK."""
    try:
        reason = str(failure)
    except Exception:
        reason = 'the exception has no text'
    options: Command
    if isinstance(failure, Retry):
        options = ['FAIL', 'DELAY', milliseconds(failure.delay)]
    elif isinstance(failure, DeadLetter):
        log.warning('the handler made the message %s a dead letter: %s', message_id, reason)
        options, reason = ['FATAL'], reason or 'the handler failed'
    else:
        log.error('the handler failed on delivery %d of the message %s', deliveries, message_id, exc_info=failure)
        options, reason = ['FAIL'], f'{type(failure).__name__}: {reason}'
    return [*options, 'REASON', reason[:REASON_LENGTH_MAX].encode('utf-8', 'backslashreplace')]


def exit_child(failure: BaseException | None) -> NoReturn:
    """Ends a process that a handler has forked, when it leaves the handler. The message belongs to its parent."""
    code = failure.code if isinstance(failure, SystemExit) else failure
    with contextlib.suppress(Exception):
        if not (code is None or isinstance(code, int)):
            log.error('the child process of a handler failed', exc_info=failure)
        sys.stdout.flush()
        sys.stderr.flush()
    os._exit(code & 255 if isinstance(code, int) else int(code is not None))
