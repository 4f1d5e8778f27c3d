"""Ties the lives of a job's subprocesses to its worker process, and the life of that to its supervisor."""
import contextlib
import glob
import multiprocessing
import os
import signal
import sys
from collections.abc import Container


def lead_group() -> None:
    """Makes this worker process the leader of a process group, which is killed if the supervisor dies."""
    parent = multiprocessing.parent_process()
    assert parent
    if sys.platform != 'win32':
        os.setsid()
    if sys.platform == 'linux':
        # The kernel sends this signal when the supervisor's end of the pipe closes, even if a job keeps the GIL.
        import fcntl
        fcntl.fcntl(parent.sentinel, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(parent.sentinel, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(parent.sentinel, fcntl.F_SETFL, os.O_ASYNC)
    if not parent.is_alive():
        kill_group(os.getpid())


def kill_group(leader: int) -> None:
    """Kills what remains of a worker process's group."""
    if sys.platform != 'win32':
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(leader, signal.SIGKILL)


def children(pid: int, thread: int | str = '*') -> set[int]:
    """Returns the children that a thread of a process has started, or nothing where there is no /proc."""
    found: set[int] = set()
    for path in glob.glob(f'/proc/{pid}/task/{thread}/children'):
        with contextlib.suppress(OSError), open(path, 'rb') as stream:
            found.update(map(int, stream.read().split()))
    return found


def kill_trees(pids: set[int]) -> None:
    """Kills these processes and their descendants, except those that have left this process's group."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            if sys.platform == 'linux' and os.getpgid(pid) == os.getpid():
                os.kill(pid, signal.SIGSTOP)  # It must not start further children meanwhile.
                kill_trees(children(pid))
                os.kill(pid, signal.SIGKILL)


def has_children() -> bool:
    """Returns False if this process is known to have no child."""
    try:
        if sys.platform == 'linux':
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def reap_orphans(own: Container[int]) -> None:
    """Collects the dead processes that PID 1 inherits. It leaves those in `own`, whose exit codes the caller needs."""
    if sys.platform == 'linux' and os.getpid() == 1:
        with contextlib.suppress(ChildProcessError):
            while (dead := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and dead.si_pid not in own:
                os.waitpid(dead.si_pid, 0)
