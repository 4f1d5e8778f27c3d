"""Looks up names and opens sockets, which the child of a fork does not keep."""
import contextlib
import math
import os
import socket
import threading
from typing import Any

from . import _uwsgi
from ._endpoint import Address, parse_ip
from ._process import Process, this_process
from ._runtime import Runtime
from ._time import now

LOOKUP_INTERVAL = 1.0  # A name is looked up again when its addresses are this old.
LOOKUP_WAIT = 0.05  # If that takes longer than this, the old addresses are used.
LOOKUP_POLL = 0.005
_KEEPALIVE = {'TCP_KEEPIDLE': 5, 'TCP_KEEPINTVL': 2, 'TCP_KEEPCNT': 3}


class Dialer:
    """Connects to one host. getaddrinfo() has no timeout, so it runs on a thread that outlives a caller who gives up."""

    def __init__(self, address: Address, runtime: Runtime) -> None:
        self._address = address
        self._runtime = runtime
        self._targets: list[tuple[int, Any]] = []  # Each has an address family and a socket address.
        self._failed_at: dict[Any, float] = {}
        self._lookup_error = ''
        self._looking_up: Process | None = None  # This process runs a lookup.
        self._lookup_began = self._resolved_at = -math.inf
        self._refresh()

    async def dial(self, deadline: float) -> tuple[socket.socket, Any]:
        """Returns a non-blocking socket and the first address that accepts. Each gets an equal share of the time."""
        targets = sorted(await self._resolve(deadline), key=lambda pair: self._failed_at.get(pair[1], -math.inf))
        failure = OSError('the host has no address')
        for index, (family, target) in enumerate(targets):
            try:
                return await self._connect(family, target, now() + (deadline - now()) / (len(targets) - index)), target
            except OSError as error:
                self.demote(target)
                failure = error
        raise failure

    def demote(self, target: Any) -> None:
        """Makes later connections try the host's other addresses first."""
        self._failed_at = {known: now() if known == target else self._failed_at.get(known, -math.inf)
                           for _, known in self._targets}

    async def _resolve(self, deadline: float) -> list[tuple[int, Any]]:
        self._refresh()
        while self._looking_up and now() < (self._lookup_began + LOOKUP_WAIT if self._targets else deadline):
            await self._runtime.sleep(LOOKUP_POLL)
        if not self._targets:
            raise OSError(self._lookup_error or 'the name server does not answer')
        return self._targets

    def _refresh(self) -> None:
        if self._looking_up is this_process() or now() < self._resolved_at + LOOKUP_INTERVAL:
            return
        self._looking_up, self._lookup_began = this_process(), now()
        if parse_ip(self._address.host) or _uwsgi.forbids_threads():
            self._look_up()
            return
        try:
            threading.Thread(target=self._look_up, name='synaxis-lookup', daemon=True).start()
        except RuntimeError as error:
            self._looking_up, self._lookup_error = None, str(error)

    def _look_up(self) -> None:
        try:
            found = socket.getaddrinfo(self._address.host, self._address.port, type=socket.SOCK_STREAM)
            self._targets = [(family, target) for family, _, _, _, target in found]
            self._resolved_at = math.inf if parse_ip(self._address.host) else now()
        except OSError as error:
            self._lookup_error = str(error)
        finally:
            self._looking_up = None

    async def _connect(self, family: int, target: Any, deadline: float) -> socket.socket:
        while not (sock := this_process().new_socket(family)):
            await self._runtime.sleep(LOOKUP_POLL)
        try:
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option, value in _KEEPALIVE.items():
                if hasattr(socket, option):
                    sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
            with contextlib.suppress(BlockingIOError):
                sock.connect(target)
            while not await self._runtime.wait_for_socket(sock, writing=True):
                if now() >= deadline:
                    raise TimeoutError('timed out')
            if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(code, os.strerror(code))
        except BaseException:
            sock.close()
            raise
        return sock
