"""Starts a throwaway server for an application's tests, or runs its tasks without one.

    with synaxis.testing.Server() as server, synaxis.connect(server.url) as client:
        ...

Installing the package also gives pytest the fixtures `synaxis_server` and `synaxis_client`, which are new for each test.
"""
import atexit
import contextlib
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from ._blocking import Client, connect
from ._endpoint import Address, FilePath, test_servers
from ._process import this_process
from ._testing_tasks import Run, captured, run_task
from ._time import now

__all__ = ['Run', 'Server', 'captured', 'run_task']

HOST = '127.0.0.1'
START_TIMEOUT = 60.0
START_ATTEMPTS = 5
POLL_INTERVAL = 0.02
SUPERVISOR = Path(__file__).absolute().with_name('_testing_supervisor.py')


def _free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(count)]
    return ports


class Server:
    """One node on free loopback ports, with a temporary data directory. It is ready when the constructor returns.

    Args:
        binary: The default is $SYNAXIS_BINARY, or else the program `synaxis` on the PATH.
        settings: These are passed on, such as CACHE_MEMORY='16mb'. Settings in the environment are ignored.
    """

    def __init__(self, binary: FilePath | None = None, **settings: object) -> None:
        wanted = os.fspath(binary or os.environ.get('SYNAXIS_BINARY') or 'synaxis')
        if not (program := shutil.which(wanted)):
            raise FileNotFoundError(f'the program {wanted!r} was not found: install Synaxis, or set SYNAXIS_BINARY')
        self._settings = {name.upper(): str(value) for name, value in settings.items()}
        for _ in range(START_ATTEMPTS):
            if (log := self._start(os.path.abspath(program))) is None:
                test_servers.add(Address(HOST, self.port))
                return
            if 'in use' not in log:  # Another process may have taken a port before the server could.
                break
        raise RuntimeError(f'the server did not start:\n{log}')

    @property
    def url(self) -> str:
        """The address for a Redis driver, or for synaxis.connect(), which then ignores the environment's login and TLS."""
        return f'redis://{HOST}:{self.port}'

    @property
    def http_url(self) -> str:
        """The address of the HTTP API and the console."""
        return f'http://{HOST}:{self.http_port}'

    def connect(self) -> Client:
        """Returns a blocking client."""
        return connect(self.url, password=self._settings.get('REQUIREPASS'), timeout=START_TIMEOUT)

    def close(self) -> None:
        """Ends the server and deletes its data. This also happens when the interpreter exits or is killed."""
        atexit.unregister(self.close)
        test_servers.discard(Address(HOST, self.port))
        if self._owner is this_process():
            with self._supervisor:  # Leaving the block closes its pipes and waits for it.
                self._supervisor.terminate()

    def __enter__(self) -> 'Server':
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _start(self, program: str) -> str | None:
        """Starts the server, and returns the end of its log if it does not become ready."""
        self._owner = this_process()
        ports = dict(zip(('RESP_PORT', 'NODE_PORT', 'PEER_PORT'), map(str, _free_ports(3))))
        settings = {'NODE_HOST': HOST, **ports, **self._settings}
        self.port, self.http_port = int(settings['RESP_PORT']), int(settings['NODE_PORT'])
        request = {'program': program, 'settings': settings, 'temporary_root': os.path.abspath(tempfile.gettempdir()),
                   'parent_pid': self._owner.pid}
        # The supervisor has its own session so that it can clean up after a signal to the tests' whole process group.
        self._supervisor = subprocess.Popen([sys.executable, '-I', '-S', SUPERVISOR], start_new_session=True,
                                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        atexit.register(self.close)
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.close)
            assert self._supervisor.stdin
            self._supervisor.stdin.write(json.dumps(request).encode() + b'\n')
            self._supervisor.stdin.flush()
            deadline = now() + START_TIMEOUT
            while self._supervisor.poll() is None and now() < deadline:
                if self._is_ready():
                    on_failure.pop_all()
                    return None
                time.sleep(POLL_INTERVAL)
            self._supervisor.terminate()
            log, _ = self._supervisor.communicate()
        if (number := self._supervisor.returncode) > 0 and not log:
            raise OSError(number, os.strerror(number), program)
        return log.decode('utf-8', 'replace')

    def _is_ready(self) -> bool:
        with contextlib.closing(http.client.HTTPConnection(HOST, self.http_port, timeout=1)) as connection:
            try:
                connection.request('GET', '/readyz')
                return connection.getresponse().status == 200
            except (OSError, http.client.HTTPException):
                return False
