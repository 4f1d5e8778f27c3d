"""Tests an archive's marks while clocks are set, and while a Raft group has no leader."""
import itertools
import pathlib
import re
import signal
import struct
import time

from backups.test_replay import Standby, forged, inspect, iso, source
from faults import Faults
from harness import CALM, Cluster, wait_for
from support.archiver import Archiver, mark_times
from support.backups import tool
from support.compat_data import speaker
from traits import traits

TRAITS = traits(tier='extended')

HOUR_MS = 3600 * 1000
MONTH_MS = 30 * 24 * HOUR_MS


def marks(archive: Archiver) -> list[int]:
    """Returns the times of all marks in the order in which they were written."""
    times = wait_for('a mark', lambda: [t for segment in archive.files('log-*') for t in mark_times(segment)])
    return [t for t, _ in itertools.groupby(times)]


def catch_up(archive: Archiver) -> int:
    """Works like Archiver.catch_up, whatever the clocks show."""
    wait_for('a base', lambda: archive.files('base-*'), timeout=60)
    count = len(marks(archive))
    return int(wait_for('two marks', lambda: marks(archive)[count + 1:], timeout=60)[-1])


def restore(archive: Archiver, expected: object, *options: str) -> str:
    """Restores the archive, checks the value of `key`, and returns what the command has printed."""
    with Cluster(1, start=False) as new:
        said = str(tool('restore', archive.path, *options, env=new.nodes[0].env))
        new.start()
        assert speaker(new.nodes[0])('GET', 'key') == str(expected), said
    return said


@traits(tier='default')
def test_marks_ignore_the_archivers_clock() -> None:
    with source() as old:
        archive = Archiver(old)
        Faults(archive).set(wall_ms=MONTH_MS)
        with archive:
            speaker(old.nodes[0])('SET', 'key', 'value')
            last_ms = catch_up(archive)
            assert abs(last_ms - time.time() * 1000) < HOUR_MS
            restore(archive, 'value', '--until', iso(last_ms), '--cluster-time', str(int(time.time()) + 1))


def test_steps_of_all_clocks_lose_neither_writes_nor_history() -> None:
    with source(start=False) as old, Cluster(1, start=False) as new:
        archive, shifts = Archiver(old), [0, MONTH_MS, -MONTH_MS, 9000, 0]
        clocks = [Faults(old.nodes[0]), Faults(archive)]
        old.start()
        say, times = speaker(old.nodes[0]), []
        with archive:
            for number, shift_ms in enumerate(shifts):
                for clock in clocks:
                    clock.set(wall_ms=shift_ms)
                say('SET', 'key', number)
                times.append(catch_up(archive))
                say('FLUSHALL')
                archive.stop()
                catch_up(archive.start())
            say('SET', 'key', 'last')
            archive.stop()
        found = inspect(archive.path)
        assert len(found['deletions']) == len(shifts), found
        for number, deletion in enumerate(found['deletions']):
            restore(archive, number, '--until', deletion['restore_until'])
        restore(archive, 2, '--until', iso(times[2] + 1))
        restore(archive, 'last')
        for until in (until for row in found['restorable'] for until in row.values()):
            assert until in tool('restore', archive.path, '--check', '--until', until, env=new.nodes[0].env)


def test_old_marks_may_repeat_a_time_or_jump_within_a_segment() -> None:
    with source() as old, Archiver(old) as archive:
        say = speaker(old.nodes[0])
        for number in range(3):
            say('SET', 'key', number)
            catch_up(archive)
            say('FLUSHALL')
        archive.stop()
        times = {iso(time_ms): time_ms for time_ms in marks(archive)}
        first, second, third = (times[row['restore_until']] for row in inspect(archive.path)['deletions'])
        for segment in map(pathlib.Path, archive.files('log-*')):
            for change in (second, second + HOUR_MS), (third, first):
                segment.write_bytes(forged(segment.read_bytes(), *(struct.pack('<Q', time_ms) for time_ms in change), b'M'))
        for number, deletion in enumerate(inspect(archive.path)['deletions']):
            restore(archive, number, '--until', deletion['restore_until'])


@traits(tier='full')
def test_healthy_groups_are_archived_while_another_has_no_leader() -> None:
    with source(5, env=CALM) as old, Archiver(old) as archive, Cluster(1, start=False) as new:
        groups = old.wait_placed()
        names = next(set(pair) for group in groups for pair in itertools.combinations(sorted(group), 2) if set(pair) - groups[0])
        down = [node for node in old.nodes if node.name in names]
        survivor = next(node for node in old.nodes if node not in down)
        say = speaker(survivor)
        say('SET', 'key', 'common')
        catch_up(archive)
        for node in down:
            node.kill()
        catch_up(archive)
        archive.proc.send_signal(signal.SIGUSR1)
        wait_for('the state', lambda: 'state=partial' in say('INFO', 'synaxis'))
        assert 'archives_healthy:0' in say('INFO', 'synaxis')
        archive.stop()
        say('SET', 'key', 'later')
        catch_up(archive.start())
        common = inspect(archive.path)['partial'][-1]['all_groups_until']
        assert 'no leader' not in restore(archive, 'common', '--until', common)
        reach = re.findall(r'group \d+ reaches (\S+)', restore(archive, 'later'))
        assert len(reach) == len(groups) and min(reach) == common, reach
        assert all(until < reach[0] for until, group in zip(reach, groups) if names <= group), reach
        assert iso(int(survivor.metric('synaxis_archive_last_mark_timestamp_seconds')) * 1000) <= common
        with Standby(archive.path, new.nodes[0]) as standby:
            standby.wait(lambda status: iso(status['replayed_until_ms']) == common)
            for node in down:
                node.start()
            end_ms = standby.reach(catch_up(archive))['replayed_until_ms']
        assert 'no leader' not in restore(archive, 'later', '--until', iso(end_ms))
        assert len(archive.files('base-*')) == 1 and not inspect(archive.path)['problems']
