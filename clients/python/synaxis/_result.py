"""Writes a handler's result into its acknowledgement, and reads it from the message's outcome."""
import json
from typing import Any, TypeAlias

from ._errors import JobError
from ._json import Codec
from ._outcome import split_reason
from ._protocol import Command, decode, encode_json

Description: TypeAlias = dict[str, Any]  # the reply to QUEUE.DESCRIBE

RESULT_BYTES_MAX = 1 << 20
ABSENT: Description = {'state': b'unknown'}
FAILED = (b'dead', b'discarded')
REMOVED = {b'cancelled': 'was cancelled', b'purged': 'was purged', b'skipped': 'was skipped by its consumer group',
           b'expired': 'has expired in its queue'}
FORGOTTEN = (b'finished', b'outcome_expired', b'unknown')
_BYTES = (bytes, bytearray, memoryview)


def is_over(description: Description) -> bool:
    return description['state'] in (b'succeeded', *FAILED, *REMOVED, *FORGOTTEN)


def result_options(result: object, codec: Codec) -> Command:
    """Returns the options of QUEUE.ACK for a handler's result. The value is the second."""
    try:
        value = bytes(result) if isinstance(result, _BYTES) else encode_json(codec.plain(result, 'it'))
    except Exception as error:
        reason = f'the result is neither bytes nor JSON: {error}'
    else:
        if len(value) <= RESULT_BYTES_MAX:
            return [b'RESULT', value] if isinstance(result, _BYTES) else [b'RESULT', value, b'TYPE', b'json']
        reason = f'the result has {len(value)} bytes, and the limit is {RESULT_BYTES_MAX}'
    return ['RESULT', reason.encode('utf-8', 'backslashreplace'), 'TYPE', 'invalid']


def result_of(id: str, description: Description, codec: Codec, removed_code: str = 'NORESULT') -> Any:
    """Returns the result of a message that is over, or raises the reason why it has none."""
    state, value, kind = description['state'], description.get('result'), description.get('result_type')
    if state in REMOVED:
        raise JobError(f'the job {id} {REMOVED[state]}', removed_code, id)
    if state in FAILED:
        code, value = 'DEAD', description['reason'] or b'it has used up its deliveries'
    elif value is None:
        why = 'its worker has stored no result' if state == b'succeeded' else 'no outcome is kept'
        raise JobError(f'the job {id} has the state {decode(state)}, and {why}', 'NORESULT', id)
    elif kind in (b'invalid', b'error'):
        code = 'BADRESULT' if kind == b'invalid' else 'FAILED'
    else:
        try:
            result = json.loads(value) if kind == b'json' else value
        except (ValueError, RecursionError):
            code, value = 'BADRESULT', b'the result cannot be parsed as JSON'
        else:
            return codec.restored(result)
    reason, trace = split_reason(value)
    raise JobError(f'the job {id} has failed: {reason}\n{trace}'.rstrip(), code, id, reason, trace)
