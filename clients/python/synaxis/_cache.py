"""Reads, writes and fills keys."""
import contextlib
import logging
from collections.abc import Callable

from ._channel import Kind, request
from ._cluster import Cluster
from ._errors import TRANSIENT, Error, RefusedError
from ._lock import Lock, fence_option
from ._protocol import Command, Value, as_dict, encode
from ._time import Duration, milliseconds, seconds

log = logging.getLogger('synaxis')

ABANDON_TIMEOUT = 2.0


def _ttl_option(ttl: Duration | None) -> Command:
    return [] if ttl is None else ['PX', milliseconds(seconds('ttl', ttl, least=0.001))]


class Cache:
    """The keys of a cluster, which Client.cache provides."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def get(self, key: str) -> bytes | None:
        """Returns the value of `key`, or None if it does not exist."""
        value: bytes | None = request(self._cluster, Kind.READ, ['GET', key])
        return value

    def set(self, key: str, value: Value, *, ttl: Duration | None = None, fence: Lock | None = None) -> None:
        """Stores `value` for `ttl`, by default without limit.

        With `fence`, it raises LockLostError if that lock is lost, or if a later holder has written the key.
        Once it has returned, no attempt that a failover left behind can undo a later write.
        """
        request(self._cluster, Kind.GUARDED, ['SET', key, value, *_ttl_option(ttl), *fence_option(fence)])

    def delete(self, key: str) -> None:
        """Deletes `key` if it exists. A fill that is under way is then not stored."""
        request(self._cluster, Kind.GUARDED, ['DEL', key])

    def get_or_fill(self, key: str, load: Callable[[str], Value], *, ttl: Duration | None = None) -> bytes:
        """Returns the value of `key`. If it is missing, one caller in the cluster stores `load(key)` for `ttl`.

        The other callers wait for that value. If `load` raises, the exception propagates and the next caller loads. A
        loaded value is returned even if it is not stored, because the key was written meanwhile or the cluster is full
        or has become unavailable.
        """
        expiry = _ttl_option(ttl)
        value, token = self._lease(key)
        if value is not None:
            return value
        if token is None:
            return encode(load(key))
        try:
            value = encode(load(key))
        except BaseException:
            self._abandon(key, token)
            raise
        self._fill(key, value, expiry, token)
        return value

    def _lease(self, key: str) -> tuple[bytes | None, int | None]:
        """Returns the value or a fill token, or neither if others have held the lease for the whole timeout."""
        timeout = self._cluster.timeout
        try:
            reply = request(self._cluster, Kind.READ, ['CACHE.LEASE', key, 'WAIT', milliseconds(timeout)], 2 * timeout)
        except RefusedError as error:
            if error.code != 'LIMIT':
                raise
            return self.get(key), None  # Only GET returns a value of more than 1 MiB.
        fields = as_dict(reply)
        return fields.get('value'), fields.get('token')

    def _fill(self, key: str, value: bytes, expiry: Command, token: int) -> None:
        """Stores a loaded value. It raises only what the application must correct, such as a missing permission."""
        try:
            request(self._cluster, Kind.IDEMPOTENT, ['SET', key, value, *expiry, 'FILL', token])
        except Error as error:
            if error.code == 'STALEFILL':
                return
            if not isinstance(error, TRANSIENT):
                self._abandon(key, token)
                if error.code not in ('OOM', 'FULL'):
                    raise
            log.warning('caching the key %r failed: %s', key, error)

    def _abandon(self, key: str, token: int) -> None:
        """Gives up a lease, so that the next caller need not wait for it to expire."""
        with contextlib.suppress(Error):
            request(self._cluster, Kind.IDEMPOTENT, ['CACHE.LEASE', key, 'ABANDON', token], ABANDON_TIMEOUT)
