"""Divides lock renewals into pipelines, so that an unavailable Raft group costs no lock of another group.

Replies arrive in order, so a renewal that waits hides the replies behind it. Each Raft group therefore has its own
pipelines, and names without a hash tag are all in one. Not every server reveals the groups of the other names. Each
group has one range of slots, however, so in one of the two orders by slot, a lock precedes an unavailable group. A retry
reverses the order, and uses several pipelines in case several groups are unavailable.
"""
import binascii
import collections
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from ._protocol import encode
from ._routes import SLOTS, hash_tag

if TYPE_CHECKING:
    from ._lock import Renewer

COMMANDS_MAX = 256
RETRY_RANGES = 16


def _split(locks: list['Renewer']) -> Iterator[list['Renewer']]:
    return (locks[start:start + COMMANDS_MAX] for start in range(0, len(locks), COMMANDS_MAX))


def batches(locks: Iterable['Renewer']) -> Iterator[tuple[list['Renewer'], bool]]:
    """Yields the locks of each pipeline in the order of sending, and whether they may be in several Raft groups."""
    by_group: dict[int | None, list['Renewer']] = collections.defaultdict(list)
    by_range: dict[tuple[int | None, bool], dict['Renewer', int]] = collections.defaultdict(dict)
    for lock in locks:
        group, tag = lock.grant.cluster.group('locks', lock.grant.name), hash_tag(encode(lock.grant.name))
        if group is not None or not tag:
            by_group[group].append(lock)
        else:
            slot = binascii.crc_hqx(tag, 0) % SLOTS
            by_range[slot * RETRY_RANGES // SLOTS if lock.attempts else None, lock.attempts % 2 == 1][lock] = slot
    for members in by_group.values():
        for batch in _split(members):
            yield batch, False
    for (_, is_reversed), slots in by_range.items():
        for batch in _split(sorted(slots, key=slots.__getitem__, reverse=is_reversed)):
            yield batch, slots[batch[0]] != slots[batch[-1]]
