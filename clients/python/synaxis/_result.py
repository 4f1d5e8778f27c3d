"""The format in which workers answer Queue.call(). docs/internals/libraries.md specifies it for all libraries."""
import re
from dataclasses import dataclass
from typing import Any

from ._protocol import Command, Value, as_dict, encode, encode_json

REPLY_HEADER = 'synaxis-reply'
RESULT_BYTES_MAX = 1 << 20
RESULT_TTL_MS = 300_000
_ADDRESS = re.compile(rb'([0-9a-f]{32}):([0-9a-f]{16}):(.+)', re.DOTALL)


def results_key(topic: str, inbox: Value) -> bytes:
    """Returns the name of the stream in which one client receives a topic's results."""
    return b'%s:results:%s' % (encode(topic), encode(inbox))


@dataclass(frozen=True)
class ReplyAddress:
    """Identifies the call that waits for a message's result."""
    key: bytes
    call: bytes

    def commands(self, kind: str, value: Value) -> list[Command]:
        """Returns the transaction that sends the caller an entry."""
        return [['XADD', self.key, '*', 'call', self.call, 'kind', kind, 'value', value],
                ['PEXPIRE', self.key, RESULT_TTL_MS]]


def reply_address(topic: str, group: str, fields: dict[str, Any]) -> ReplyAddress | None:
    """Returns where this consumer group answers a message. The producer chooses only the key's hexadecimal suffix."""
    match = _ADDRESS.fullmatch(as_dict(fields.get('headers', [])).get(REPLY_HEADER, b''))
    return ReplyAddress(results_key(topic, match[1]), match[2]) if match and match[3] == encode(group) else None


def encode_result(result: object) -> tuple[str, bytes]:
    """Returns the kind and the value of the entry for a handler's result."""
    try:
        if isinstance(result, (bytes, bytearray, memoryview)):
            kind, value = 'bytes', bytes(result)
        else:
            kind, value = 'json', encode_json(result)
    except Exception as error:
        return 'invalid', f'the result is neither bytes nor JSON: {error}'.encode('utf-8', 'backslashreplace')
    if len(value) > RESULT_BYTES_MAX:
        return 'invalid', b'the result has %d bytes, and the limit is %d' % (len(value), RESULT_BYTES_MAX)
    return kind, value
