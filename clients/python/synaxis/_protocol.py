"""The arguments of commands, and the forms of their replies."""
import os
import secrets
import socket
from collections.abc import Sequence
from typing import Any, TypeAlias

Value: TypeAlias = bytes | bytearray | memoryview | str | int | float
Command: TypeAlias = Sequence[Value]

ARGUMENT_BYTES_MAX = 512 << 20


def encode(value: Value) -> bytes:
    """Returns the bytes that the server receives for an argument."""
    if isinstance(value, str):
        data = value.encode('utf-8', 'surrogateescape')
    elif isinstance(value, (bytes, bytearray, memoryview)):
        data = bytes(value)
    elif isinstance(value, (int, float)) and not isinstance(value, bool):
        data = b'%d' % value if isinstance(value, int) else b'%r' % float(value)
    else:
        raise TypeError(f'expected bytes, str or a number, not {type(value).__name__}: serialise the value first')
    if len(data) > ARGUMENT_BYTES_MAX:
        raise ValueError(f'an argument has {len(data)} bytes, and the limit is {ARGUMENT_BYTES_MAX}')
    return data


def decode(name: bytes) -> str:
    """Returns a name as text. Even if it is not UTF-8, encode() restores its bytes."""
    return name.decode('utf-8', 'surrogateescape')


def as_dict(reply: Sequence[Any]) -> dict[str, Any]:
    """Returns a map that RESP2 has sent as alternating names and values."""
    return dict(zip(map(decode, reply[::2]), reply[1::2]))


def random_id() -> str:
    """Returns an ID by which the server recognises a repeated request."""
    return secrets.token_hex(8)


def unique_name() -> str:
    """Returns a new name for an owner or a consumer, which shows an operator the host and the process."""
    return f'python:{socket.gethostname()[:63]}/{os.getpid()}/{random_id()}'
