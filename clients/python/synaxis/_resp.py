"""Converts commands to RESP2, and RESP2 to replies."""
from collections.abc import Sequence
from typing import Any

from ._errors import error_from_reply
from ._protocol import Command, encode

CHUNK_BYTES = 1 << 16
_BULK, _ARRAY, _INTEGER, _STATUS, _ERROR = b'$*:+-'


def pack(commands: Sequence[Command]) -> list[bytes]:
    """Returns the bytes of commands. They are in one piece unless an argument is large, because that is not copied."""
    pieces: list[bytes] = []
    parts = []
    for command in commands:
        parts.append(b'*%d\r\n' % len(command))
        for argument in command:
            data = argument if type(argument) is bytes else encode(argument)
            if (length := len(data)) <= CHUNK_BYTES:
                parts.append(b'$%d\r\n%b\r\n' % (length, data))
            else:
                pieces += (b''.join(parts) + b'$%d\r\n' % length, encode(data))  # encode() checks the length.
                parts = [b'\r\n']
    pieces.append(b''.join(parts))
    return pieces


class Parser:
    """Appends to `replies` as their bytes arrive. An error reply becomes an instance of Error."""

    def __init__(self) -> None:
        self.replies: list[Any] = []
        self._arrays: list[tuple[list[Any], int]] = []  # These are incomplete, and each has its final length.
        self._rest: list[bytes] = []  # This is the beginning of a line or of a bulk string.
        self._missing = 0  # That needs at least this many more bytes.

    def is_empty(self) -> bool:
        return not (self.replies or self._arrays or self._rest)

    def feed(self, data: bytes) -> None:
        """Parses the next bytes of the connection, or raises ValueError."""
        if self._rest:
            self._rest.append(data)
            self._missing -= len(data)
            if self._missing > 0:
                return
            data, self._rest = b''.join(self._rest), []
        arrays, start, size = self._arrays, 0, len(data)
        value: Any
        while start < size:
            if (end := data.find(b'\r\n', start)) < 0:
                self._rest, self._missing = [data[start:]], 1
                return
            kind, value = data[start], data[start + 1:end]
            end += 2
            if kind == _BULK or kind == _ARRAY:
                if (length := int(value)) < 0:
                    value = None
                elif kind == _ARRAY:
                    value = []
                    if length:
                        arrays.append((value, length))
                        start = end
                        continue
                elif (after := end + length + 2) <= size:
                    value, end = data[end:after - 2], after
                else:
                    self._rest, self._missing = [data[start:]], after - size
                    return
            elif kind == _INTEGER:
                value = int(value)
            elif kind == _ERROR:
                value = error_from_reply(value.decode('utf-8', 'replace'))
            elif kind != _STATUS:
                raise ValueError('unknown type of reply')
            start = end
            while arrays:
                array, length = arrays[-1]
                array.append(value)
                if len(array) < length:
                    break
                value = arrays.pop()[0]
            else:
                self.replies.append(value)
