"""Makes TLS contexts from PEM files, and follows the renewal of those files."""
import contextlib
import math
import os
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path

from ._process import Process, this_process
from ._time import now

RETRY_INTERVAL = 1.0  # Unchanged files are tried again, because a failure may have another cause, such as EMFILE.


class TlsFiles:
    """The CA, certificate and key of a client. `error` says why the current files are not in use, or is empty."""

    def __init__(self, ca: str | None, cert: str | None, key: str | None, checks_name: dict[str, bool]) -> None:
        """`checks_name` says for each host whether the name in its certificate is checked."""
        # The paths must survive chdir(). Symbolic links are not resolved, because a renewal may replace them.
        paths = [Path(file).absolute() if file else None for file in (ca, cert, key or cert)]
        self._ca, self._cert, self._key = paths
        self._checks_name = checks_name
        self._mutexes: dict[Process, threading.RLock] = {}  # A fork may copy a mutex that is held.
        self._retry_at = math.inf
        self._load_error = self.error = ''
        try:
            self._contents = {path: path.read_bytes() for path in dict.fromkeys(paths) if path}
            self._renewable = {path for path in self._contents if path.is_file()}  # A pipe can be read only once.
            self._contexts = {check: self._load(check, self._renewable, None) for check in set(checks_name.values())}
        except (OSError, ValueError) as error:
            files = ', '.join(file for file in (ca, cert, key) if file)
            raise ValueError(f'cannot load the TLS files ({files}): {error}') from error

    def context(self, host: str) -> ssl.SSLContext:
        """Returns the context for a new connection, made from the latest usable files."""
        with self._mutexes.setdefault(this_process(), threading.RLock()):
            self._reload()
            return self._contexts[self._checks_name[host]]

    def _reload(self) -> None:
        """A file that cannot be read keeps its previous contents, and all do if they cannot be used together."""
        fresh, read_error = {}, ''
        for path in self._renewable:
            try:
                fresh[path] = path.read_bytes()
            except OSError as error:
                read_error = str(error)
        if now() >= self._retry_at or any(data != self._contents[path] for path, data in fresh.items()):
            self._retry_at = now() + RETRY_INTERVAL
            self._contents.update(fresh)
            try:
                # The empty password keeps OpenSSL from prompting at the terminal.
                self._contexts = {check: self._load(check, set(fresh), '') for check in self._contexts}
                self._retry_at, self._load_error = math.inf, ''
            except (OSError, ValueError) as error:
                self._load_error = str(error)
        self.error = read_error or self._load_error

    def _load(self, checks_name: bool, readable: set[Path], password: str | None) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = checks_name
        if self._cert and self._key:
            with self._as_file(self._cert, readable) as cert, self._as_file(self._key, readable) as key:
                context.load_cert_chain(cert, key, password)
        if self._ca is None:
            context.load_default_certs()
        elif self._ca in readable:
            context.load_verify_locations(self._ca)
        else:
            context.load_verify_locations(cadata=self._contents[self._ca].decode('ascii', 'ignore'))
        return context

    @contextlib.contextmanager
    def _as_file(self, path: Path, readable: set[Path]) -> Iterator[Path | str]:
        """Yields `path`, or a pipe with its last contents, because the ssl module takes keys only from files."""
        if path in readable or os.name != 'posix':
            yield path
            return
        reader, writer = os.pipe()
        with open(reader, 'rb'):
            with open(writer, 'wb') as stream:
                os.set_blocking(writer, False)  # Contents that do not fit raise an error instead of blocking.
                stream.write(self._contents[path])
            yield f'/dev/fd/{reader}'
