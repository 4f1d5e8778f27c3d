"""The process that owns a server of testing.py and its directory, and removes both even if its parent is killed.

It runs as a script, and reads the arguments of supervise() from one line of JSON. When it ends, it prints the end of
the server's log. If it cannot start the server, it prints nothing, and its exit code is the error's number.
"""
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

POLL_INTERVAL = 0.02
LOG_CHARACTERS_SHOWN = 2000


def supervise(program: str, settings: dict[str, str], temporary_root: str, parent_pid: int) -> str:
    """Runs the server until it ends, the parent ends, or a signal arrives. Returns the end of its log."""
    received: list[int] = []
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda arrived, _: received.append(arrived))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])  # The parent's signal mask is inherited.
    with tempfile.TemporaryDirectory(prefix='synaxis-', dir=temporary_root) as folder:
        environment = {f'SYNAXIS_{name}': value for name, value in {'DATA_DIR': f'{folder}/data', **settings}.items()}
        with open(Path(folder, 'log'), 'wb') as log:
            server = subprocess.Popen([program, 'server'], env=environment, cwd=folder,
                                      stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        # A pipe would not reveal the parent's death, because a process that the parent forked would keep it open.
        while server.poll() is None and os.getppid() == parent_pid and not received:
            time.sleep(POLL_INTERVAL)
        ending = '' if server.returncode is None else f'{program} ended with exit code {server.returncode}'
        server.kill()
        server.wait()
        return Path(folder, 'log').read_text('utf-8', 'replace')[-LOG_CHARACTERS_SHOWN:] + ending


if __name__ == '__main__':
    try:
        sys.stdout.buffer.write(supervise(**json.loads(input())).encode('utf-8', 'replace'))
    except OSError as error:
        sys.exit(error.errno)
