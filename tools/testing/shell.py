"""Runs the commands of a test step and measures their CPU time."""
import os
import subprocess
from collections.abc import Callable, Mapping, Sequence

from results import Outcome

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


def every_line(line: str) -> bool:
    return True


def no_line(line: str) -> bool:
    return False


def query(command: Sequence[str]) -> str:
    """Returns the standard output of a command that must succeed."""
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


class Shell:
    """Runs commands in the root of the repository. A background shell runs them at a lower priority and prints nothing.

    A step passes the outcome of each of its named tests to `record`.
    """

    def __init__(self, background: bool = False) -> None:
        self.background = background
        self.record: Callable[[Outcome], None] = lambda outcome: None
        self.cpu_seconds = 0.0

    def run(self, command: Sequence[str], env: Mapping[str, str] | None = None, show: Callable[[str], bool] = no_line) -> tuple[int, str]:
        """Returns the command's exit code and output. `env` is added to the environment, and `show` selects the lines to print at once."""
        # At the lowest priority, the background steps would starve on a machine that has other work.
        prefix = ['nice', '-n', '5'] if self.background else []
        lines = []
        try:
            child = subprocess.Popen([*prefix, *command], cwd=ROOT, env={**os.environ, **(env or {})}, stdin=subprocess.DEVNULL,
                                     stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors='replace')
        except OSError as error:
            return 127, f'{error}\n'
        with child:
            assert child.stdout is not None
            for line in child.stdout:
                lines.append(line)
                if show(line) and not self.background:
                    print(line, end='', flush=True)
            _, status, usage = os.wait4(child.pid, 0)
            child.returncode = os.waitstatus_to_exitcode(status)
        self.cpu_seconds += usage.ru_utime + usage.ru_stime
        return child.returncode, ''.join(lines)
