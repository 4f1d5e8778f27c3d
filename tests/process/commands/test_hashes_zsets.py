"""Tests hashes and sorted sets together with other features, and their parts that Redis 7.0 lacks.

test_random_commands.py compares the commands themselves with Redis.
"""
import contextlib
import time

from harness import CALM, SLOW, expect_error, needs_raft, wait_for
from resp import RespError
from support.compat_data import speaker
from support.keyspace import cluster_with_engine
from support.large_values import PATIENT
from test_cache_coherence import BACK
from traits import traits

TRAITS = traits(pbft=True, redis_store=True, tls=True)

HOUR = 3600


def test_replies_that_are_newer_than_redis_7_0():
    with cluster_with_engine(1) as cluster, cluster.nodes[0].client() as old, cluster.nodes[0].client(proto=3) as new:
        assert old.cmd('ZADD', 'z', '0.1', 'a', '1e19', 'b', '-0', 'c', '0', 'bb') == 4
        assert old.cmd('ZRANGE', 'z', 0, -1, 'WITHSCORES') == ['bb', '0', 'c', '0', 'a', '0.1', 'b', '1e+19']
        assert old.cmd('ZRANK', 'z', 'a', 'WITHSCORE') == [2, '0.1'] and new.cmd('ZREVRANK', 'z', 'a', 'WITHSCORE') == [1, 0.1]
        assert old.cmd('ZRANK', 'z', 'none', 'WITHSCORE') is None
        assert new.cmd('EVAL', "return redis.call('ZPOPMAX', 'z', 2)", 0) == ['b', '1e+19', 'a', '0.1']
        assert old.cmd('EVAL', "redis.setresp(3) return redis.call('ZINCRBY', 'z', 1.5, 'c').double * 2", 0) == 3
        old.cmd('HSET', 'h', 'f', 'v')
        assert old.cmd('HSCAN', 'h', 0, 'NOVALUES') == ['0', ['f']]


def test_conditions_of_field_expiry():
    with cluster_with_engine(1) as cluster:
        say, later = speaker(cluster.nodes[0]), int(time.time()) + 5 * HOUR
        say('HSET', 'h', 'a', 1, 'b', 2, 'c', 3)
        assert say('HEXPIRE', 'h', HOUR, 'FIELDS', 2, 'a', 'none') == [1, -2]
        assert say('HEXPIRE', 'h', 2 * HOUR, 'XX', 'FIELDS', 2, 'a', 'b') == [1, 0]
        assert say('HEXPIRE', 'h', HOUR, 'GT', 'FIELDS', 2, 'a', 'b') == [0, 0]
        assert say('HEXPIRE', 'h', 3 * HOUR, 'LT', 'FIELDS', 2, 'a', 'b') == [0, 1]
        assert say('HEXPIREAT', 'h', later, 'NX', 'FIELDS', 2, 'a', 'c') == [0, 1]
        assert abs(say('HEXPIRETIME', 'h', 'FIELDS', 1, 'c')[0] - later) < HOUR / 2

        # An increment keeps the expiry, and HSET removes it.
        say('HINCRBY', 'h', 'a', 1)
        say('HINCRBYFLOAT', 'h', 'a', 0.5)
        say('HSET', 'h', 'b', 5)
        kept, removed = say('HTTL', 'h', 'FIELDS', 2, 'a', 'b')
        assert HOUR < kept <= 2 * HOUR and removed == -1
        assert say('HPERSIST', 'h', 'FIELDS', 3, 'a', 'b', 'none') == [1, -1, -2]
        assert say('HPEXPIREAT', 'h', 1, 'FIELDS', 4, 'a', 'b', 'c', 'a') == [2, 2, 2, -2] and say('EXISTS', 'h') == 0
        assert say('HPTTL', 'h', 'FIELDS', 1, 'a') == [-2]


def check_that_fields_expire(env):
    with cluster_with_engine(3, env=env) as cluster:
        one, two = speaker(cluster.nodes[0]), speaker(cluster.nodes[1])
        for size in (3, 1000):
            fields = [f'f{i}' for i in range(size)]
            assert one('HSET', 'h', *(word for field in fields for word in (field, 7))) == size
            assert two('EXISTS', 'h') == 1
            assert one('HPEXPIRE', 'h', 30, 'FIELDS', size - 1, *fields[1:]) == [1] * (size - 1)
            wait_for('the fields to expire', lambda: two('HGET', 'h', 'f1') is None)
            assert (two('HLEN', 'h'), two('HGETALL', 'h'), two('HRANDFIELD', 'h', -2)) == (1, {'f0': '7'}, ['f0', 'f0'])
            assert two('HSCAN', 'h', 0, 'COUNT', 2000) == ['0', ['f0', '7']]
            assert two('HINCRBY', 'h', 'f1', 1) == 1 and two('HTTL', 'h', 'FIELDS', 2, 'f1', 'f2') == [-1, -2]

            # The key goes with its last field, also where a node has cached that it exists.
            assert one('HPEXPIRE', 'h', 30, 'FIELDS', 2, 'f0', 'f1') == [1, 1]
            wait_for('the last field to expire', lambda: two('HLEN', 'h') == 0)
            assert (two('EXISTS', 'h'), two('TYPE', 'h'), one('GET', 'h')) == (0, 'none', None)
            wait_for('the key to be removed', lambda: two('DBSIZE') == 0)


def test_fields_expire():
    check_that_fields_expire(CALM)


def test_fields_expire_with_write_back():
    needs_raft('there is no write-back')
    check_that_fields_expire(BACK)


def expire_many_fields(say, kept):
    """Fills the hash h, and lets all fields from `kept` on expire. Removing them takes many log entries.

    The short reply of a script lets the caller's next command arrive before that is done.
    """
    say('HSET', 'h', *(word for i in range(20000) for word in (i, '')))
    say('EVAL', "for i = 0, #ARGV - 1, 1000 do redis.call('HPEXPIRE', 'h', 1, 'FIELDS', 1000, unpack(ARGV, i + 1, i + 1000)) end",
        0, *range(kept, 20000))


def test_random_fields_exclude_expired_ones_that_are_not_yet_removed():
    sample = "if redis.call('HLEN', 'h') == 1000 then return redis.call('HRANDFIELD', 'h', 999) end"
    with cluster_with_engine(1, env=PATIENT) as cluster:
        say = speaker(cluster.nodes[0])
        expire_many_fields(say, kept=1000)
        fields = wait_for('the fields to expire', lambda: say('EVAL', sample, 0))
        assert len(set(fields)) == 999 and max(map(int, fields)) < 1000


def test_a_hash_is_absent_as_soon_as_its_last_field_expires():
    look = """if redis.call('HLEN', 'h') == 0 then
        return {redis.call('EXISTS', 'h'), redis.call('TYPE', 'h'), redis.call('TTL', 'h'), redis.call('ZADD', 'h', 1, 'm')} end"""
    # The script succeeds only once, so its reply must not be lost to a request timeout.
    with cluster_with_engine(1, env=PATIENT) as cluster:
        say = speaker(cluster.nodes[0])
        expire_many_fields(say, kept=0)
        assert wait_for('the fields to expire', lambda: say('EVAL', look, 0)) == [0, 'none', -2, 1]
        assert say('ZRANGE', 'h', 0, -1) == ['m']


def test_tracked_reads_are_invalidated():
    needs_raft('CLIENT TRACKING is refused')
    with cluster_with_engine(3) as cluster, cluster.followers()[0].client(proto=3) as reader:
        say = speaker(cluster.followers()[1])
        say('HSET', 'h', 'a', 1, 'b', 2)
        say('ZADD', 'z', 1, 'a')
        reader.cmd('CLIENT', 'TRACKING', 'ON')
        for read, write, key in ((('HGET', 'h', 'a'), ('HINCRBY', 'h', 'a', 1), 'h'),
                                 (('ZRANGE', 'z', 0, -1), ('ZADD', 'z', 2, 'b'), 'z'),
                                 (('ZUNION', 2, 'z', 'other'), ('ZRANGESTORE', 'other', 'z', 0, -1), 'other'),
                                 (('ZCARD', 'z'), ('EVAL', "redis.call('ZPOPMIN', 'z')", 0), 'z')):
            reader.cmd(*read)
            say(*write)
            assert reader.read_push(10 * SLOW) == ['invalidate', [key]], write

        # The read must come before the expiry, which a slow machine may need several attempts for.
        for ttl_ms in (300, 3000, 30000):
            say('HSET', f'h{ttl_ms}', 'stays', 1, 'goes', 2)
            say('HPEXPIRE', f'h{ttl_ms}', ttl_ms, 'FIELDS', 1, 'goes')
            if reader.cmd('HGET', f'h{ttl_ms}', 'goes') == '2':
                break
        while reader.read_push(ttl_ms / 1000 + 10 * SLOW) != ['invalidate', [f'h{ttl_ms}']]:
            pass
        assert reader.cmd('HGETALL', f'h{ttl_ms}') == {'stays': '1'}


def test_combinations_on_both_sides_of_the_packed_size():
    def stored(client, command, *arguments):
        """Runs a command that stores a sorted set, and reads that both by rank and by member."""
        client.cmd(command, 'out', *arguments)
        members = client.cmd('ZRANGE', 'out', 0, -1)
        return [(float(score), member) for score, member in zip(client.cmd('ZMSCORE', 'out', *members), members)]

    with cluster_with_engine(1) as cluster, cluster.nodes[0].client() as client:
        for size in 127, 128, 129, 3000:
            a = {f'm{i}': i * 7 % 50 for i in range(size)}
            b = {f'm{i}': -i for i in range(0, size, 3)}
            client.cmd('DEL', 'a', 'b')
            for key, scores in ('a', a), ('b', b):
                client.cmd('ZADD', key, *(word for member, score in scores.items() for word in (score, member)))
            assert stored(client, 'ZUNIONSTORE', 2, 'a', 'b', 'WEIGHTS', 1, 2) == sorted((a[m] + 2 * b.get(m, 0), m) for m in a)
            assert client.cmd('OBJECT', 'ENCODING', 'out') == ('listpack' if size <= 128 else 'skiplist')
            assert stored(client, 'ZINTERSTORE', 2, 'a', 'b', 'AGGREGATE', 'MIN') == sorted((b[m], m) for m in b)
            assert stored(client, 'ZDIFFSTORE', 2, 'a', 'b') == sorted((a[m], m) for m in a if m not in b)
            assert stored(client, 'ZRANGESTORE', 'a', 0, -1) == sorted((a[m], m) for m in a)
            assert client.cmd('ZREM', 'out', *a) == size and client.cmd('EXISTS', 'out') == 0


def test_several_keys_need_one_group():
    needs_raft('there is only one group')
    with cluster_with_engine(3, sharded=True) as cluster:
        say = speaker(cluster.nodes[0])
        home = say('CACHE.STATE', '{a}')['group']
        far = next(name for name in map(str, range(100)) if say('CACHE.STATE', name)['group'] != home)
        say('ZADD', '{a}z', 1, 'm')
        for command in (('ZUNION', 2, '{a}z', far), ('ZINTERCARD', 2, far, '{a}z'), ('ZMPOP', 2, '{a}z', far, 'MIN'),
                        ('ZDIFFSTORE', far, 1, '{a}z'), ('ZUNIONSTORE', '{a}z', 1, far), ('ZRANGESTORE', far, '{a}z', 0, -1)):
            expect_error('CROSSGROUP', say, *command)
        assert say('ZINTERSTORE', '{a}d', 1, '{a}z', 'WEIGHTS', 3) == 1 and say('ZSCORE', '{a}d', 'm') == 3

        # In another database all keys are together, and replies show them without their prefix.
        say('SELECT', 3)
        say('ZADD', '{a}z', 5, 'n')
        assert say('ZUNIONSTORE', far, 1, '{a}z') == 1 and say('ZMPOP', 2, 'none', far, 'MAX') == [far, [['n', 5]]]
        assert say('EVAL', "return redis.call('ZMPOP', 1, '{a}z', 'MIN')", 0) == ['{a}z', [['n', '5']]]


def test_sources_need_read_access_and_destinations_write_access():
    with cluster_with_engine(1) as cluster, cluster.nodes[0].client() as user:
        say = speaker(cluster.nodes[0])
        say('ZADD', 'in', 1, 'm')
        say('ACL', 'SETUSER', 'ann', 'on', '>secret', '%R~in', '%W~out', '+@sortedset', '+@hash')
        user.cmd('AUTH', 'ann', 'secret')
        assert user.cmd('ZUNIONSTORE', 'out', 1, 'in') == user.cmd('ZRANGESTORE', 'out', 'in', 0, -1) == 1
        for command in (('ZUNIONSTORE', 'in', 1, 'in'), ('ZINTERSTORE', 'out', 2, 'in', 'out'), ('ZRANGESTORE', 'out', 'out', 0, -1),
                        ('ZDIFF', 2, 'in', 'out'), ('ZPOPMIN', 'out'), ('ZMPOP', 1, 'in', 'MIN'), ('ZINCRBY', 'out', 1, 'm'),
                        ('HEXPIRE', 'in', 1, 'FIELDS', 1, 'f'), ('HGETALL', 'out')):
            expect_error('NOPERM', user.cmd, *command)


@traits(tier='full')
def test_large_requests_are_refused_and_change_nothing():
    with cluster_with_engine(1, env={**CALM, 'WORK_CEILING': '20ms'}) as cluster:
        say, large = speaker(cluster.nodes[0]), 'x' * 500000
        say('EVAL', 'return 1', 0)  # A script waits until the ceiling is in force.
        for i in range(8):
            say('HSET', 'h', i, large)
            say('ZADD', 'z', i, f'{i}{large}')
        say('ZADD', 'small', *(word for i in range(1000) for word in (i, i)))
        for command in (('HMGET', 'h', *[0] * 50000), ('HRANDFIELD', 'h', -2 ** 61),
                        ('ZRANDMEMBER', 'small', -2 ** 61, 'WITHSCORES'),
                        ('HEXPIRE', 'h', HOUR, 'FIELDS', 50000, *[0] * 50000),
                        ('ZINTERCARD', 50000, *['small'] * 50000), ('ZUNIONSTORE', 'h', 5000, *['small'] * 5000)):
            expect_error('LIMIT', say, *command)
        assert (len(say('HGETALL', 'h')), len(say('ZUNION', 1, 'z'))) == (8, 8)
        assert len(say('ZPOPMIN', 'small', 2 ** 63 - 1)) == 1000


def test_a_full_memory_refuses_growth_and_allows_removal():
    with cluster_with_engine(1, env={**CALM, 'CACHE_MEMORY': '8MiB'}) as cluster, cluster.nodes[0].client() as client:
        padding, stored = 'x' * 20000, 0
        client.cmd('HSET', 'h', 'f', 1)
        client.cmd('ZADD', 'copy', 1, 'old')
        with contextlib.suppress(RespError):
            while stored < 1000:
                stored += client.cmd('ZADD', 'z', stored, f'{stored}{padding}')
        for command in (('ZADD', 'z', 0, 'a', 0, padding * 4), ('HSET', 'h', 'f', 2, 'g', padding * 4), ('ZUNIONSTORE', 'copy', 1, 'z'),
                        ('ZRANGESTORE', 'copy', 'z', 0, -1)):
            expect_error('OOM', client.cmd, *command)
        assert (client.cmd('ZCARD', 'z'), client.cmd('HGETALL', 'h'), client.cmd('ZRANGE', 'copy', 0, -1)) == (stored, ['f', '1'], ['old'])
        assert client.cmd('ZREMRANGEBYRANK', 'z', 1, -1) == stored - 1
        wait_for('the memory to be freed', lambda: client.cmd('HSET', 'h', 'g', padding * 4) == 1)
