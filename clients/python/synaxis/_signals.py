"""Lets SIGINT and SIGTERM stop a worker of the blocking API."""
import contextlib
import signal
import threading
from collections.abc import Iterator

from ._process import this_process


@contextlib.contextmanager
def set_on_signal(event: threading.Event) -> Iterator[None]:
    """Sets the event at the first SIGINT or SIGTERM, and then restores the previous signal handlers."""
    process = this_process()
    # A handler that was not installed from Python cannot be restored, so it stays.
    previous = {number: handler for number in (signal.SIGINT, signal.SIGTERM)
                if (handler := signal.getsignal(number)) is not None}

    def restore() -> None:
        for number, handler in previous.items():
            signal.signal(number, handler)

    def on_signal(number: int, frame: object) -> None:
        restore()
        if process is this_process():
            event.set()
        else:  # A message handler has forked this process, which has no worker to stop.
            signal.raise_signal(number)

    try:
        for number in previous:
            signal.signal(number, on_signal)
        yield
    finally:
        restore()
