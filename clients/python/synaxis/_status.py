"""What the server reports about one message, and about a consumer group."""
from dataclasses import dataclass
from typing import Any, Literal, TypeAlias, cast

from ._outcome import split_reason
from ._protocol import as_dict, decode

ListedState: TypeAlias = Literal['delayed', 'waiting', 'blocked', 'in_flight', 'retrying', 'dead', 'ended']
State: TypeAlias = Literal['ready', 'delayed', 'waiting', 'blocked', 'in_flight', 'retrying', 'dead', 'succeeded', 'cancelled',
                           'purged', 'skipped', 'expired', 'discarded', 'outcome_expired', 'finished', 'unknown']


@dataclass(frozen=True)
class MessageState:
    """What has become of a message in one consumer group. One that kept no outcome ends as 'finished'."""
    id: str
    state: State
    deliveries: int
    consumer: str | None  # This is set while the message is in flight.
    remaining: float | None  # the seconds until it is due, or until its visibility timeout
    reason: str  # why it is dead, or why its last delivery failed
    trace: str  # where its handler failed
    ended: float | None = None  # the Unix time of its outcome


def state_from_reply(reply: list[Any]) -> MessageState:
    fields = as_dict(reply)
    consumer, remaining_ms = fields['consumer'], fields['remaining_ms']
    return MessageState(decode(fields['id']), cast(State, decode(fields['state'])), fields['deliveries'],
                        decode(consumer) if consumer else None, None if remaining_ms is None else remaining_ms / 1000,
                        *split_reason(fields['reason']), fields['ended'] / 1000 if fields.get('ended') else None)


@dataclass(frozen=True)
class Counts:
    """A consumer group's numbers of messages, as in QUEUE.LAG, and its limits, where 0 means none."""
    ready: int
    delayed: int
    in_flight: int
    waiting: int
    dead: int
    oldest_ready: float  # in seconds
    paused: bool
    concurrency: int
    rate: int
    per: float  # in seconds
    burst: int
    limited: bool  # A limit is reached, so more workers would not help.
    pause_remaining: float = 0  # the seconds until a pause with a duration ends


def counts_from_reply(reply: list[Any]) -> Counts:
    fields = as_dict(reply)
    return Counts(fields['ready'], fields['delayed'], fields['in_flight'], fields['waiting'], fields['dead'],
                  fields['oldest_ready_ms'] / 1000, bool(fields['paused']), fields.get('concurrency', 0),
                  fields.get('rate', 0), fields.get('rate_ms', 0) / 1000, fields.get('burst', 0),
                  bool(fields.get('limited')), fields.get('pause_remaining_ms', 0) / 1000)
