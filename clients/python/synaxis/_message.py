"""The messages that handlers receive, and dead letters."""
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

from ._delivery import Delivery
from ._json import NO_HOOKS, Codec
from ._outcome import split_reason
from ._protocol import as_dict, decode

_M = TypeVar('_M', bound='BaseMessage')


@dataclass(frozen=True)
class BaseMessage:
    """One delivery of a message, in either API."""
    payload: bytes
    id: str = ''  # topic:partition:offset
    key: str | None = None
    headers: Mapping[str, str] = field(default_factory=dict, hash=False)
    deliveries: int = 1
    _delivery: Delivery = field(default_factory=Delivery, repr=False, compare=False)
    _codec: Codec = field(default=NO_HOOKS, repr=False, compare=False)

    @property
    def lost(self) -> bool:
        """True after the time limit, or if the message was cancelled or may have gone to another worker.

        A handler that has seen this as true is not acknowledged, because it may have stopped early.
        """
        return self._delivery.tell_lost()

    def json(self) -> Any:
        """Returns the payload, parsed as JSON."""
        return self._codec.restored(json.loads(self.payload))


def message_from_reply(kind: type[_M], fields: dict[str, Any], delivery: Delivery) -> _M:
    return kind(fields['payload'], delivery.id, _key(fields), _headers(fields), fields['deliveries'], delivery,
                delivery.worker.cluster.codec if delivery.worker else NO_HOOKS)


@dataclass(frozen=True)
class DeadMessage:
    """A dead letter, with the reason of its last failure."""
    id: str
    key: str | None
    payload: bytes
    reason: str
    deliveries: int
    headers: Mapping[str, str] = field(default_factory=dict, compare=False)
    cursor: str = field(default='', compare=False)  # for dead_letters(after=...)
    trace: str = field(default='', compare=False)  # where the handler failed, innermost frame first
    _codec: Codec = field(default=NO_HOOKS, repr=False, compare=False)

    def json(self) -> Any:
        """Returns the payload, parsed as JSON."""
        return self._codec.restored(json.loads(self.payload))


def dead_message_from_reply(fields: dict[str, Any], codec: Codec) -> DeadMessage:
    reason, trace = split_reason(fields['reason'])
    return DeadMessage(decode(fields['id']), _key(fields), fields['payload'], reason, fields['deliveries'],
                       _headers(fields), decode(fields.get('cursor', b'')), trace, codec)


def _headers(fields: dict[str, Any]) -> dict[str, str]:
    return {name: decode(value) for name, value in as_dict(fields.get('headers', [])).items()}


def _key(fields: dict[str, Any]) -> str | None:
    return decode(fields['key']) if fields['key'] else None
