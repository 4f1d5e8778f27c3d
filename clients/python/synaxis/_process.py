"""Tells a process from its ancestors, however it was forked. See docs/internals/libraries.md, "Connections".

A fork is detected with a page that the kernel clears in every child. The process ID costs a system call, and can repeat
in a grandchild or in a new PID namespace, so it serves only where the kernel has no such page.
"""
import contextlib
import mmap
import os
import socket
import sys
import threading
import weakref

from ._errors import StoppedError

_MADV_WIPEONFORK = 18  # The module mmap lacks this constant.


class Process:
    """The owner of connections, mutexes and threads. An object records its Process, and only that one may use it."""

    def __init__(self, mark: int) -> None:
        self.pid = os.getpid()
        self.mark = mark  # The page holds this for as long as this is the current process.
        self.mutex = threading.RLock()  # It guards brief changes to what clients keep for each process.
        self.successors: dict[int, Process] = {}  # The threads of a child agree on its Process through this table.
        self.forked_by: int | None = None  # This is the thread or greenlet that called os.fork(), if one did.
        self.forking: set[int] = set()  # These threads are inside os.fork().
        self.forks = 0
        self.idle_writers: list[str] = []  # These names have no publish under way (_channel.request_publish).
        self._sockets: weakref.WeakKeyDictionary[socket.socket, int] = weakref.WeakKeyDictionary()  # with their inodes

    def check(self) -> None:
        """Raises StoppedError in a child, where the forking thread and its greenlets and tasks are still running."""
        if self is not this_process():
            raise StoppedError('the request belongs to the parent process')

    def new_socket(self, family: int) -> socket.socket | None:
        """Returns a socket that a child closes, or None if another thread may have forked before it was registered."""
        forks = self.forks
        sock = socket.socket(family, socket.SOCK_STREAM)
        self._sockets[sock] = _inode(sock)
        if not self.forking and self.forks == forks:
            return sock
        sock.close()
        return None

    def close_inherited_sockets(self) -> None:
        """Closes a child's copies of this process's sockets, which leaves their connections as they are."""
        with contextlib.suppress(KeyError):
            while True:
                sock, inode = self._sockets.popitem()
                with contextlib.suppress(OSError):
                    if _inode(sock) == inode:
                        sock.close()
                    else:  # The application has closed the descriptor since the fork, and may have reused its number.
                        sock.detach()


def _inode(sock: socket.socket) -> int:
    try:
        return os.fstat(sock.fileno()).st_ino
    except OSError:
        return -1


def _accepts(page: mmap.mmap, advice: int) -> bool:
    try:
        page.madvise(advice)
    except OSError:
        return False
    return True


_page: mmap.mmap | bytearray = bytearray(1)
_is_wiped_on_fork = False
if sys.platform == 'linux':
    _page = mmap.mmap(-1, mmap.PAGESIZE, flags=mmap.MAP_PRIVATE)
    # An emulator that ignores all advice also accepts an invalid one.
    _is_wiped_on_fork = _accepts(_page, _MADV_WIPEONFORK) and not _accepts(_page, -1)
_latest = Process(1)
_page[0] = _latest.mark


def this_process() -> Process:
    """Returns the current process. The first call in a child closes its copies of the parent's sockets."""
    global _latest
    process = _latest
    if _page[0] == process.mark and (_is_wiped_on_fork or process.pid == os.getpid()):
        return process
    child = process.successors.setdefault(os.getpid(), Process(process.mark % 255 + 1))
    process.close_inherited_sockets()
    _page[0] = child.mark
    _latest = child
    return child


def is_forking_thread() -> bool:
    """Returns False in a greenlet that has merely survived another's os.fork(). No other thread survives a fork."""
    return this_process().forked_by in (None, threading.get_ident())


def _before_fork() -> None:
    this_process().forking.add(threading.get_ident())


def _in_parent() -> None:
    process = this_process()
    process.forks += 1
    process.forking.discard(threading.get_ident())


def _in_child() -> None:
    _page[0] = 0
    this_process().forked_by = threading.get_ident()


# The hooks are for a child that never calls the library. Its copies would hide the parent's death from the nodes.
if hasattr(os, 'register_at_fork'):
    os.register_at_fork(before=_before_fork, after_in_parent=_in_parent, after_in_child=_in_child)
