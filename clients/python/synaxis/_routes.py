"""Maps commands to Raft groups, from a node's reply to HELLO 2 ROUTES."""
import binascii
from typing import Any

from ._protocol import Value, as_dict, encode

SLOTS = 16384
_KEY_COMMANDS = frozenset({b'GET', b'MGET', b'SET', b'DEL', b'DELEX', b'CACHE.LEASE'})


def service_of(command: bytes) -> str | None:
    """Returns the list of groups that serves a command, or None if the command is not routed."""
    if command in _KEY_COMMANDS:
        return 'keys'
    if command.startswith(b'LOCK.'):
        return 'locks'
    return 'topics' if command.startswith(b'QUEUE.') else None


def hash_tag(name: bytes) -> bytes:
    """Returns the part of a name between its first braces, which is empty if there is none."""
    tag, closed, _ = name.partition(b'{')[2].partition(b'}')
    return tag if closed else b''


class Routes:
    """One node's view of its cluster. The constructor raises ValueError if the reply has another form."""

    def __init__(self, reply: Any) -> None:
        try:
            fields = as_dict(reply)
            self.cluster: bytes = fields['cluster']
            # These are the groups that the node leads. A gateway and a PBFT replica have None.
            self.leads = None if fields['leads'] is None else list(map(int, fields['leads']))
            self._groups = {name: list(map(int, fields[name])) for name in ('keys', 'topics', 'locks', 'untagged_locks')}
        except (AttributeError, KeyError, TypeError) as error:
            raise ValueError('the reply has no routes') from error

    def group(self, service: str, name: Value) -> int | None:
        """Returns the Raft group of a key, a topic or a lock."""
        groups = self._groups['untagged_locks' if service == 'locks' and not hash_tag(encode(name)) else service]
        if len(groups) < 2:
            return groups[0] if groups else None
        data = encode(name)
        return groups[binascii.crc_hqx(hash_tag(data) or data, 0) % SLOTS * len(groups) // SLOTS]
