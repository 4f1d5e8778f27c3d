"""The arguments of commands, and the forms of their replies."""
import enum
import json
import os
import re
import socket
import sys
from collections.abc import Sequence
from typing import Any, TypeAlias

from ._json import Codec

Value: TypeAlias = bytes | bytearray | memoryview | str | int | float
Command: TypeAlias = Sequence[Value]

ARGUMENT_BYTES_MAX = 512 << 20
_JSON_ENCODER = json.JSONEncoder(separators=(',', ':'), allow_nan=False)
# These commands would affect the later users of a pooled connection.
_STATEFUL_COMMANDS = frozenset({
    'AUTH', 'HELLO', 'SELECT', 'RESET', 'QUIT', 'MULTI', 'WATCH', 'MONITOR', 'SUBSCRIBE', 'PSUBSCRIBE', 'SSUBSCRIBE',
    'UNSUBSCRIBE', 'PUNSUBSCRIBE', 'SUNSUBSCRIBE', 'LOCK.WATCH', 'LOCK.UNWATCH', 'CLIENT REPLY', 'CLIENT TRACKING'})


class Omitted(enum.Enum):
    """The default of an argument for which None is a value."""
    OMITTED = enum.auto()


OMITTED = Omitted.OMITTED


def encode(value: Value) -> bytes:
    """Returns the bytes that the server receives for an argument."""
    if isinstance(value, str):
        data = value.encode('utf-8', 'surrogateescape')
    elif type(value) is bytes:
        data = value
    elif type(value) is int:
        data = b'%d' % value
    elif isinstance(value, (bytes, bytearray, memoryview)):
        data = bytes(value)
    elif isinstance(value, (int, float)) and not isinstance(value, bool):
        data = b'%d' % value if isinstance(value, int) else b'%r' % float(value)
    else:
        raise TypeError(f'expected bytes, str or a number, not {type(value).__name__}: serialise the value first')
    if len(data) > ARGUMENT_BYTES_MAX:
        raise ValueError(f'an argument has {len(data)} bytes, and the limit is {ARGUMENT_BYTES_MAX}')
    return data


def encode_json(value: object) -> bytes:
    """Returns strict JSON, which the consumers in other languages can parse."""
    return _JSON_ENCODER.encode(value).encode()


def encode_payload(payload: Value | None, json_value: object, codec: Codec) -> bytes:
    """Returns the bytes of a message that was given either as a payload or with json=."""
    if (payload is None) == (json_value is OMITTED):
        raise TypeError('give either a payload or json=')
    return encode_json(codec.plain(json_value, 'the message')) if payload is None else encode(payload)


def stateless_command(name: Value, *arguments: Value) -> list[bytes]:
    """Encodes a command of the application, whose name may include its subcommand."""
    if not (words := encode(name).split()):
        raise ValueError('the name of the command is empty')
    command = [*words, *map(encode, arguments)]
    head = [decode(word[:16]).upper() for word in command[:2]]
    if head[0] in _STATEFUL_COMMANDS or ' '.join(head) in _STATEFUL_COMMANDS:
        raise ValueError(f'{head[0]} would change a shared connection: use redis-py for it')
    return command


def transaction_command(command: Command) -> Command:
    """Encodes a command that the application has passed to Message.commit()."""
    if isinstance(command, (str, bytes)):
        raise TypeError("each command must be a sequence, such as ('INCR', 'count')")
    encoded = stateless_command(*command)
    if encoded[0].upper() in (b'EXEC', b'DISCARD'):
        raise ValueError('commit() begins and ends the transaction itself')
    return encoded


def check_integer(name: str, value: int, least: int, most: int) -> int:
    """Checks the argument `name`, and returns it."""
    if not isinstance(value, (int, float)) or not least <= value <= most or value % 1:
        raise ValueError(f'{name} must be from {least} to {most}, not {value!r}')
    return int(value)


def decode(name: bytes) -> str:
    """Returns a name as text. Even if it is not UTF-8, encode() restores its bytes."""
    return name.decode('utf-8', 'surrogateescape')


def as_dict(reply: Sequence[Any]) -> dict[str, Any]:
    """Returns a map that RESP2 has sent as alternating names and values."""
    items = iter(reply)
    return {name.decode('utf-8', 'surrogateescape'): value for name, value in zip(items, items)}


def random_id() -> str:
    """Returns an ID by which the server recognises a repeated request."""
    return os.urandom(8).hex()


def program_name(client_name: str | None) -> str:
    """Returns a short name for this process: that of its client, or else of its script or package."""
    script = sys.argv[0].removesuffix(f'{os.sep}__main__.py') if sys.argv else ''
    return re.sub(r'[^A-Za-z0-9_.-]', '_', decode(encode(client_name or os.path.basename(script))))[:24]


def unique_name(program: str = '') -> str:
    """Returns a new name for an owner or a consumer, which shows an operator the host and the process."""
    prefix = f'{program}@' if program else ''
    return f'python:{prefix}{socket.gethostname()[:63]}/{os.getpid()}/{random_id()}'
