"""Tests that collections of every type and size survive snapshots, restarts, and a backup."""
import os
import shutil

from harness import CALM, Cluster, needs_raft, wait_for, wait_raised
from support.backups import back_up, restore
from support.compat_data import make_snapshots, restart, speaker
from traits import traits

TRAITS = traits(pbft=True, tls=True)

HOUR = 3600
# The number of elements, and the bytes of padding in each.
SIZES = {'small': (5, 0), 'many': (5000, 0), 'wide': (4, 100000)}


def members_of(size):
    count, padding = SIZES[size]
    return [f'm{i}' + 'x' * padding for i in range(count)]


def fill(say):
    for size in SIZES:
        members = members_of(size)
        say('RPUSH', f'list:{size}', *members)
        say('SADD', f'set:{size}', *members)
        say('ZADD', f'zset:{size}', *(word for i, member in enumerate(members) for word in (-i / 3, member)))
        say('HSET', f'hash:{size}', *(word for i, member in enumerate(members) for word in (i, member)))
        even = range(0, len(members), 2)
        say('HEXPIRE', f'hash:{size}', 2 * HOUR, 'FIELDS', len(even), *even)
        say('EXPIRE', f'zset:{size}', 2 * HOUR)


def check(say):
    for size in SIZES:
        members = members_of(size)
        assert say('LRANGE', f'list:{size}', 0, -1) == members
        assert sorted(say('SMEMBERS', f'set:{size}')) == sorted(members) and say('SISMEMBER', f'set:{size}', members[3]) == 1
        assert say('ZRANGE', f'zset:{size}', 0, -1, 'REV', 'WITHSCORES') == [[member, -i / 3] for i, member in enumerate(members)]
        assert say('ZREVRANK', f'zset:{size}', members[3]) == 3 and HOUR < say('TTL', f'zset:{size}') <= 2 * HOUR
        assert say('HGETALL', f'hash:{size}') == {str(i): member for i, member in enumerate(members)}
        ttls = say('HTTL', f'hash:{size}', 'FIELDS', len(members), *range(len(members)))
        assert all(HOUR < ttl <= 2 * HOUR for ttl in ttls[::2]) and set(ttls[1::2]) == {-1}


def change_and_undo(say):
    """Changes every collection and leaves it as it was. Replicas that loaded it must still agree with the others."""
    for size in SIZES:
        assert say('LPUSH', f'list:{size}', 'new') == SIZES[size][0] + 1 and say('LPOP', f'list:{size}') == 'new'
        assert say('SADD', f'set:{size}', 'new') == say('SREM', f'set:{size}', 'new') == 1
        assert say('ZADD', f'zset:{size}', 1, 'new') == 1 and say('ZPOPMAX', f'zset:{size}') == ['new', 1]
        assert say('HSET', f'hash:{size}', 'new', 1) == 1 and say('HPEXPIRE', f'hash:{size}', 1, 'FIELDS', 1, 'new') == [1]
        wait_for('the field to expire', lambda size=size: say('HLEN', f'hash:{size}') == SIZES[size][0])


@traits(tier='full')
def test_collections_survive_snapshots_and_restarts():
    with Cluster(3, env=CALM) as cluster:
        wait_raised(cluster)
        say, lost = speaker(cluster.nodes[0]), cluster.nodes[2]
        fill(say)
        make_snapshots(say, cluster.all, ['a'])
        lost.kill()
        shutil.rmtree(lost.data)
        lost.start()
        wait_for('the snapshot to arrive', lambda: 'caught up by a snapshot' in lost.log(), 60)
        change_and_undo(speaker(lost))
        check(speaker(lost))
        restart(cluster)
        say = speaker(cluster.nodes[1])
        check(say)
        change_and_undo(say)


@traits(tier='extended', redis_store=True)
def test_collections_survive_a_backup():
    needs_raft('it restores one node only; test_backup_pbft covers PBFT')
    with Cluster(3, env=CALM) as cluster:
        wait_raised(cluster)
        say, path = speaker(cluster.nodes[0]), os.path.join(cluster.base, 'backup')
        fill(say)
        back_up(cluster, path)
        with Cluster(1, start=False, env={'GROUPS': str(len(say('CLUSTER.GROUPS')))}) as restored:
            restore(path, restored)
            restored.start()
            say = speaker(restored.nodes[0])
            check(say)
            say('SADD', 'new', *members_of('many'))
            change_and_undo(say)
            check(say)
