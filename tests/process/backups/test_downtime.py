"""Key TTLs count downtime after a restart and after a restore, and restored clusters hand out tokens that Lua keeps exact.

An hour of downtime is simulated by moving the wall clocks of stopped nodes. tests/nodes/test_time.c checks the exact
bounds in virtual time.
"""

import os
import subprocess
import time

from faults import Faults
from harness import BINARY, CALM, Cluster, acquire, needs_raft, released, wait_for, wait_raised
from support.backups import back_up, restore
from support.compat_data import make_snapshots, speaker
from traits import traits

TRAITS = traits(tier='full', pbft=True)

HOUR_MS = 3600 * 1000
ONE_GROUP = {**CALM, 'GROUPS': '1'}


def fill(say):
    say('SET', 'short', 'v', 'EXAT', int(time.time()) + 1800)
    say('SET', 'long', 'v', 'EX', 7200)
    say('XADD', 'stream', '*', 'field', 'v')
    say('EXPIRE', 'stream', 1800)
    say('QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'MAXAGE', HOUR_MS // 2)
    say('QUEUE.PUBLISH', 'jobs', 'kept')


def check_an_hour_later(say):
    assert say('GET', 'short') is None
    assert 3000 < say('TTL', 'long') <= 3601
    wait_for('the stream to expire', lambda: say('EXISTS', 'stream') == 0)
    assert len(say('QUEUE.PEEK', 'jobs', 0, 0)) == 1


def restart_with_clocks(cluster, clocks, offsets_ms):
    for node in cluster.all:
        node.kill()
    for clock, offset_ms in zip(clocks, offsets_ms):
        clock.set(wall_ms=offset_ms)
    cluster.start()
    return speaker(cluster.nodes[0])


def test_downtime_counts_for_keys_but_not_for_retention():
    with Cluster(1, env={'GROUPS': '1'}, start=False) as cluster:
        clocks = [Faults(node) for node in cluster.all]
        cluster.start()
        wait_raised(cluster)
        fill(speaker(cluster.nodes[0]))
        say = restart_with_clocks(cluster, clocks, [HOUR_MS] * len(clocks))
        check_an_hour_later(say)
        make_snapshots(say, cluster.all, ['tag'])
        check_an_hour_later(restart_with_clocks(cluster, clocks, [HOUR_MS] * len(clocks)))


@traits(tier='extended')
def test_one_wrong_clock_expires_nothing():
    with Cluster(3, start=False) as cluster:
        clocks = [Faults(node) for node in cluster.all]
        cluster.start()
        wait_raised(cluster)
        # Each node leads the group of some of these keys.
        say, keys = speaker(cluster.nodes[0]), [f'key{i}' for i in range(50)]
        for key in keys:
            say('SET', key, 'v', 'EX', 1800)
        restart_with_clocks(cluster, clocks, [0, HOUR_MS, 0, 0])
        assert speaker(cluster.nodes[0])('EXISTS', *keys) == len(keys)


@traits(tier='extended')
def test_one_fast_clock_does_not_shorten_an_absolute_expiry():
    needs_raft('the time is that of the primary')
    with Cluster(3, env={**ONE_GROUP, 'REQUEST_TIMEOUT': '60s'}, start=False) as cluster:
        fast, correct, third = cluster.all
        clock = Faults(fast)

        def lost_ms():
            """Returns an upper bound on how early a new key expires. Any delay raises it."""
            write, read = speaker(fast), speaker(correct)
            write('SET', 'key', 'v', 'PXAT', int(time.time() * 1000) + HOUR_MS // 2)
            return HOUR_MS // 2 - read('PTTL', 'key')

        def check(ahead_ms):
            fast.kill()
            clock.set(wall_ms=ahead_ms)
            cluster.wait_ready([fast.start()])
            assert lost_ms() < HOUR_MS // 4
            # A clock sample is only as exact as its round trip, so this may need a later one.
            wait_for('a key to keep its expiry', lambda: lost_ms() < min(1000, ahead_ms - 50), 60)

        cluster.start()
        wait_raised(cluster)
        check(1900)
        third.kill()
        correct.kill()  # It forgets the third clock.
        correct.start()
        check(380)
        check(HOUR_MS)
        speaker(fast)('SET', 'key', 'v', 'PX', HOUR_MS)  # The leader's limit does not affect a relative TTL.
        assert HOUR_MS // 2 < speaker(correct)('PTTL', 'key') <= HOUR_MS


def restored(source, count=1, binary=BINARY):
    """Backs a cluster up, and returns a new one that was restored from it but not started."""
    path = os.path.join(source.base, 'backup')
    back_up(source, path, binary=binary)
    cluster = Cluster(count, env=ONE_GROUP, start=False)
    restore(path, cluster)
    return cluster


def check_restore(binary=BINARY):
    needs_raft('there is no restore')
    with Cluster(1, env=ONE_GROUP, start=False) as old:
        old.nodes[0].start(binary)
        old.wait_ready()
        wait_raised(old)
        fill(speaker(old.nodes[0]))
        with restored(old, 3, binary) as new:
            for node in new.nodes:
                Faults(node).set(wall_ms=HOUR_MS)
            new.start()
            check_an_hour_later(speaker(new.nodes[0]))


@traits(tier='extended')
def test_keys_expire_while_they_are_in_a_backup():
    check_restore()


def test_keys_expire_while_they_are_in_a_backup_of_an_earlier_release():
    check_restore(released('a027c02'))


def next_token(cluster):
    with cluster.nodes[0].client() as client:
        lock = acquire(client, 'report')
        client.cmd('LOCK.RELEASE', 'report', lock['lock_id'])
    return int(lock['token'])


@traits(tier='extended')
def test_tokens_stay_exact_in_lua_after_two_restores():
    needs_raft('there is no restore')
    script = "local t = tonumber(ARGV[1]) return {'' .. t, cjson.encode(t)}"
    with Cluster(1, env=ONE_GROUP) as first, restored(first) as second:
        second.start()
        with restored(second) as third:
            after_backup = next_token(second)
            third.start()
            tokens = [next_token(first), after_backup, next_token(third)]
            assert tokens == sorted(set(tokens)), tokens
            for token in tokens:
                assert speaker(third.nodes[0])('EVAL', script, 0, token) == [str(token)] * 2


def test_tokens_of_15_digits_keep_growing():
    """Release 0.4 issued tokens of 15 digits after a restore."""
    needs_raft('there is no restore')
    with Cluster(1, env=ONE_GROUP, start=False) as first, Cluster(1, env=ONE_GROUP, start=False) as second:
        earlier, path = released('a027c02'), os.path.join(first.base, 'backup')
        first.nodes[0].start(earlier)
        first.wait_ready()
        back_up(first, path, binary=earlier)
        subprocess.run([earlier, 'restore', path], env=second.nodes[0].env, check=True, capture_output=True)
        second.start()
        with restored(second) as third:
            third.start()
            assert 10**14 <= next_token(second) < next_token(third)
