"""Runs programs at a pseudo-terminal."""
import contextlib
import os
import pty
import re
import select
import signal
import subprocess
import termios
from collections.abc import Iterator

from harness import wait_for


class Session:
    """A program that leads a session, with or without a controlling terminal. Its output goes to a terminal either way."""

    def __init__(self, command: list[str], env: dict[str, str], cwd: str, has_terminal: bool) -> None:
        self.master, self.slave = pty.openpty()
        os.set_blocking(self.master, False)
        modes = termios.tcgetattr(self.slave)
        modes[1] &= ~termios.OPOST
        modes[3] = modes[3] & ~termios.ECHO | termios.NOFLSH
        termios.tcsetattr(self.slave, termios.TCSANOW, modes)
        self.unread = ''
        self.child = subprocess.Popen(['env', '--default-signal', 'setsid', *['--ctty'] * has_terminal, *command], env={**os.environ, **env}, cwd=cwd,
                                      stdin=self.slave if has_terminal else subprocess.DEVNULL, stdout=self.slave, stderr=self.slave)

    def type(self, text: str) -> None:
        os.write(self.master, text.encode())

    def find(self, pattern: str) -> re.Match[str] | None:
        """Searches the output that has arrived, and removes the match from it."""
        with contextlib.suppress(BlockingIOError):
            self.unread += os.read(self.master, 65536).decode()
        found = re.search(pattern, self.unread)
        if found:
            self.unread = self.unread[:found.start()] + self.unread[found.end():]
        return found

    def expect(self, pattern: str) -> str:
        """Waits for a match in the output, and returns its last group, or else all of it."""
        found = self.find(pattern)
        if not found:
            select.select([self.master], [], [], 0.02)  # This is usually quicker than the pause of wait_for.
            found = wait_for(repr(pattern), lambda: self.find(pattern))
        return str(found[found.lastindex or 0])

    def hang_up(self) -> None:
        os.close(self.master)
        self.master = os.open(os.devnull, os.O_RDONLY)

    def close(self) -> None:
        """Kills all processes of the session."""
        for pid in map(int, filter(str.isdigit, os.listdir('/proc'))):
            with contextlib.suppress(OSError):
                if os.getsid(pid) == self.child.pid:
                    os.kill(pid, signal.SIGKILL)
        self.child.kill()
        self.child.wait()
        os.close(self.master)
        os.close(self.slave)


@contextlib.contextmanager
def session(command: list[str], env: dict[str, str], cwd: str, has_terminal: bool = True) -> Iterator[Session]:
    running = Session(command, env, cwd, has_terminal)
    try:
        yield running
    except BaseException:
        print(f'--- unread output of {command}\n{running.unread}')
        raise
    finally:
        running.close()
