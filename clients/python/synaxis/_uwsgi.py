"""Adapts to uWSGI without --enable-threads, which keeps the GIL whenever it is not running Python.

In a worker, the library's threads then run only during requests. In the process that forks the workers, a thread that
waits for the GIL freezes every later worker, which hands the GIL to that thread although it does not exist there.
"""
import os
import sys

ADVICE = 'uWSGI runs threads only during requests: start it with --enable-threads'


def pauses_threads() -> bool:
    """Returns True under uWSGI without --enable-threads."""
    return not getattr(sys.modules.get('uwsgi'), 'has_threads', True)


def forbids_threads() -> bool:
    """Returns True if, in addition, this process will fork workers."""
    if not pauses_threads():
        return False
    uwsgi = sys.modules['uwsgi']
    if master := uwsgi.masterpid():
        return bool(master == os.getpid())
    return bool(uwsgi.worker_id() == 0 and uwsgi.numproc > 1)


def check_threads() -> None:
    """Raises RuntimeError if this process must not start a thread."""
    if forbids_threads():
        raise RuntimeError('this call needs a thread, which would freeze the workers that uWSGI forks later: '
                           'start uWSGI with --enable-threads')
