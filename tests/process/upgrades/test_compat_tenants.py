"""The quotas, limits, full databases and failed deliveries that a release stored stay in force (compat_version_11.py)."""
import os
import pathlib
from collections.abc import Callable

from harness import CALM, Cluster, wait_for
from support.backups import check_restored, tool
from support.compat_contents import Say
from support.compat_data import agree, data_sets, open_stored, speaker
from support.compat_version_10 import consume
from support.compat_version_11 import FULL_OF_KEYS, FULL_OF_MESSAGES, GROUP, LARGEST, LIMITS, TIMES, VALUE, WITHOUT_ROOM, refusal, selected
from support.upgrades import raise_version, start_at_the_floor
from traits import traits

TRAITS = traits(tier='extended')

COMPRESSED_RECORD = b'\0\0\x28\xb5\x2f\xfd'  # the upper half of a record's length, and the magic number of zstd


def paths_of(name: str) -> list[str]:
    paths: list[str] = data_sets(name)
    assert paths
    return paths


def take(say: Say, topic: str, *options: str) -> list[dict[str, object]]:
    return say('QUEUE.CONSUME', topic, *GROUP, 'CONSUMER', 'one', 'COUNT', 100, 'SHARED', *options) or []


def check_is_full(say: Say, keys: int, messages: int) -> None:
    with selected(say, keys):
        # From cluster version 12, one write may cross the limit.
        assert (refusal(say, 'SET', 'crossing', VALUE * 2) or refusal(say, 'SET', 'more', VALUE * 2)) == 'OOM', keys
        say('DEL', 'crossing')
    with selected(say, messages):
        assert refusal(say, 'QUEUE.PUBLISH', 'poison', 'more') == 'OOM', messages
    assert not refusal(say, 'SET', 'neighbour', 'value') and say('DEL', 'neighbour') == 1


def drain(say: Say, keys: int, messages: int) -> None:
    """Frees memory in a full database, which then accepts writes again."""
    with selected(say, keys):
        assert say('DEL', *(f'key {number}' for number in range(1, 5))) == 4
        wait_for('room for a key', lambda: not refusal(say, 'SET', 'more', VALUE * 2))
    with selected(say, messages):
        assert say('QUEUE.DISCARD', 'poison', *GROUP) > 0
        wait_for('room for a message', lambda: not refusal(say, 'QUEUE.PUBLISH', 'poison', 'more'))


def check_is_enforced(say: Say) -> None:
    for when in TIMES:
        check_is_full(say, FULL_OF_KEYS[when], FULL_OF_MESSAGES[when])
        with selected(say, WITHOUT_ROOM[when]):
            assert refusal(say, 'LOCK.ACQUIRE', 'another', 'EXCLUSIVE') == 'OOM', when
            assert refusal(say, 'QUEUE.PUBLISH', 'stored', 'more') == 'FULL', when
        for kind in LIMITS:
            assert not take(say, f'{when}:{kind}'), (when, kind)


def continue_to_work(say: Say) -> None:
    """Acknowledgements free the slots of a concurrency, but a rate has only the rest of its burst."""
    for when in TIMES:
        drain(say, FULL_OF_KEYS[when], FULL_OF_MESSAGES[when])
        for kind, further in (('concurrent', 3), ('rated', 0), ('split', 2)):
            topic = f'{when}:{kind}'
            assert say('QUEUE.ACK', topic, *GROUP, *say('LRANGE', f'{topic}:receipts', 0, -1)) == LIMITS[kind][1], topic
            if further:
                consume(say, topic, 'workers', further)
            assert not take(say, topic), topic


def outlast_the_upgrade(name: str, check: Callable[[Say], None], recover: Callable[[Say], None]) -> None:
    for path in paths_of(name):
        cluster, (stored, continued) = open_stored(path)
        with cluster:
            start_at_the_floor(cluster)
            agree(cluster, {**stored, 'do': []}, f'{path}, before CLUSTER.UPGRADE')
            check(speaker(cluster.nodes[0]))
            raise_version(cluster, stored, continued)
            say = speaker(cluster.nodes[0])
            check(say)
            recover(say)


def test_quotas_limits_and_retries_outlast_the_upgrade() -> None:
    outlast_the_upgrade('tenants', check_is_enforced, continue_to_work)


@traits(tier='full')
def test_quotas_limits_and_retries_outlast_the_upgrade_under_pbft() -> None:
    outlast_the_upgrade('tenants_pbft', check_is_enforced, continue_to_work)


def test_a_full_node_stays_full_until_it_is_drained() -> None:
    outlast_the_upgrade('full', lambda say: check_is_full(say, LARGEST, LARGEST), lambda say: drain(say, LARGEST, LARGEST))


def test_a_compressed_archive_is_restored_with_its_quotas_and_limits() -> None:
    for path in paths_of('tenants'):
        old, (stored, _) = open_stored(path)
        with old, Cluster(1, env=CALM, start=False) as new:
            archive = os.path.join(old.base, 'archive')
            for pattern in ('base-*', 'log-*'):
                assert any(COMPRESSED_RECORD in file.read_bytes() for file in pathlib.Path(archive).glob(pattern)), pattern
            tool('restore', archive, '--lock-pause', '0', env=new.nodes[0].env)
            check_restored(archive, new, stored)
            say = speaker(new.nodes[0])
            check_is_enforced(say)
            continue_to_work(say)
            # From cluster version 12, a message remembers its failure, and its retry goes behind the ready messages.
            expected = [('handed back', None), ('nacked, due', 'failed')]
            if path in data_sets('tenants', version_max=11):
                expected = [('nacked, due', 'unknown'), ('handed back', None)]
            for when in TIMES:
                due = take(say, f'{when}:failed', 'PREVIOUS')
                assert [(message['payload'], message['previous']) for message in due] == expected, due
