"""Adapts to uWSGI without --enable-threads, which keeps the GIL whenever it is not running Python.

In a worker, the library's threads then run only during requests. In the process that forks the workers, a thread that
waits for the GIL freezes every later worker, which hands the GIL to that thread although it does not exist there.
"""
import os
import sys
import threading

ADVICE = 'uWSGI runs threads only during requests: start it with --enable-threads'
LOCK_THREADS = ('synaxis-locks', 'synaxis-renew')  # These end with the last lock, which is normally before the fork.
JOIN_TIMEOUT = 2.0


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


def join_lock_threads() -> None:
    """Waits for the threads that have renewed locks, if this process must not fork beside them."""
    for thread in threading.enumerate() if forbids_threads() else ():
        if thread.name in LOCK_THREADS and thread is not threading.current_thread():
            thread.join(JOIN_TIMEOUT)


def check_thread(name: str) -> None:
    """Raises RuntimeError if this process must not start the thread with this name."""
    if forbids_threads() and name not in LOCK_THREADS:
        raise RuntimeError('this call needs a thread, which would freeze the workers that uWSGI forks later: '
                           'start uWSGI with --enable-threads')
