"""Divides lock renewals into pipelines, so that an unavailable Raft group costs no lock of another group.

Replies arrive in order, so a renewal that waits hides the replies behind it. Names without a hash tag are all in one
Raft group. The others are placed by their slots, of which each group has one range. Not every server reveals those
ranges, but in order of slots, every other lock precedes an unavailable group in one of the two directions. A retry
therefore reverses the order. It also uses several pipelines, in case several groups are unavailable.
"""
import binascii
import collections
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._lock import Renewer

COMMANDS_MAX = 256
SLOTS = 16384
RETRY_RANGES = 16
UNTAGGED = -1


def tag_slot(name: bytes) -> int:
    """Returns the slot of a name's hash tag, or UNTAGGED."""
    tag, brace, _ = name.partition(b'{')[2].partition(b'}')
    return binascii.crc_hqx(tag, 0) % SLOTS if tag and brace else UNTAGGED


def batches(locks: Iterable['Renewer']) -> Iterator[list['Renewer']]:
    """Yields the locks of each pipeline, in the order in which they must be sent."""
    untagged, first_attempts = [], []
    retries: dict[tuple[int, int], list['Renewer']] = collections.defaultdict(list)
    for lock in sorted(locks, key=lambda lock: lock.slot):
        if lock.slot == UNTAGGED:
            untagged.append(lock)
        elif not lock.attempts:
            first_attempts.append(lock)
        else:
            retries[lock.slot * RETRY_RANGES // SLOTS, -1 if lock.attempts % 2 else 1].append(lock)
    for series in untagged, first_attempts, *(part[::direction] for (_, direction), part in retries.items()):
        for start in range(0, len(series), COMMANDS_MAX):
            yield series[start:start + COMMANDS_MAX]
