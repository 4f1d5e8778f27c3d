"""Finds what the throwaway servers of the libraries leave running."""
import contextlib
import os
from pathlib import Path


def processes_using(folder: str) -> list[int]:
    """Returns the processes whose environment names the folder: the program, its supervisors and their servers."""
    found = []
    for path in Path('/proc').glob('[0-9]*/environ'):
        with contextlib.suppress(OSError):
            if os.fsencode(folder) in path.read_bytes():
                found.append(int(path.parent.name))
    return found
