"""Lets signals stop a worker of the blocking API, or the worker command."""
import contextlib
import math
import os
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._process import this_process
from ._time import now

# A terminal or systemd signals both a launcher and its child, and the launcher then forwards its copy. Signals that
# arrive within this time of the first are therefore one request.
ECHO_TIME = 1.0

_replaced: dict[int, Any] = {}  # the application's handlers, by signal
_forking = threading.local()


def catch(numbers: Iterable[int], callback: Callable[[int], None]) -> None:
    """Passes these signals to `callback` until restore(). A child of this process gets the previous handlers."""
    process = this_process()

    def on_signal(number: int, frame: object) -> None:
        if process is this_process():
            return callback(number)
        restore()  # This process was forked without Python's hooks.
        signal.raise_signal(number)

    for number in numbers:
        # A handler that was not installed from Python cannot be restored, so it stays.
        if (handler := signal.getsignal(number)) is not None:
            _replaced.setdefault(number, handler)
            signal.signal(number, on_signal)


def restore() -> None:
    """Reinstalls the handlers that catch() has replaced."""
    while _replaced:
        signal.signal(*_replaced.popitem())


@contextlib.contextmanager
def set_on_signal(event: threading.Event) -> Iterator[None]:
    """Sets the event at the first SIGINT or SIGTERM. A second request has the signal's previous effect."""
    echo_until = -math.inf

    def on_signal(number: int) -> None:
        nonlocal echo_until
        if echo_until == -math.inf:
            echo_until = now() + ECHO_TIME
            event.set()
        elif now() >= echo_until:
            restore()
            signal.raise_signal(number)

    try:
        catch((signal.SIGINT, signal.SIGTERM), on_signal)
        yield
        time.sleep(max(echo_until - now(), 0))  # An echo would interrupt the application's own shutdown.
    finally:
        restore()


def _before_fork() -> None:
    """Defers the signals, because Python discards one that reaches a child before its hooks have run."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, list(_replaced))


def _after_fork() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


if hasattr(os, 'register_at_fork'):
    os.register_at_fork(after_in_child=restore)
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork)
