"""HSCAN, SSCAN and ZSCAN ignore COUNT for exactly those collections that Redis stores compactly by default."""
from harness import Cluster, wait_raised
from resp import Client
from streams_compare import Redis

CALL = 'return redis.call(unpack(ARGV))'


def strings(count, length):
    return [f'{i:x>{length}}' for i in range(count)]


def hash_of(count, field_length, value_length):
    return 'HSET', [word for field in strings(count, field_length) for word in (field, 'v' * value_length)]


def zset_of(count, length):
    return 'ZADD', [word for member in strings(count, length) for word in (1, member)]


def whole_scan(client, command, elements):
    """Returns the sorted strings of the collection if the first call has all of them, and otherwise None."""
    client.cmd('DEL', 'k')
    client.cmd(command, 'k', *elements)
    scan = (command[0] + 'SCAN', 'k', 0, 'COUNT', 1)
    cursor, page = client.cmd(*scan)
    for other in (('EVAL', CALL, 0, *scan), (*scan, 'MATCH', 'none')):
        assert (client.cmd(*other)[0] == '0') == (cursor == '0'), other
    return sorted(page) if cursor == '0' else None


def test_one_call_suffices_up_to_the_thresholds_of_redis():
    within = [hash_of(512, 64, 64), zset_of(128, 64), ('SADD', range(-2 ** 63, -2 ** 63 + 512))]
    beyond = [hash_of(513, 4, 1), hash_of(100, 65, 1), hash_of(100, 4, 65), zset_of(129, 4), zset_of(100, 65),
              ('SADD', range(513)), ('SADD', strings(129, 4)), ('SADD', strings(100, 65))]
    with Cluster(1) as cluster, cluster.nodes[0].client() as ours, Redis() as redis, Client(redis.port) as theirs:
        wait_raised(cluster)
        for case in within + beyond:
            expected = whole_scan(theirs, *case)
            assert (expected is not None) == (case in within) and whole_scan(ours, *case) == expected, (case[0], len(case[1]))
        # Redis has listpacks for sets only since 7.2.
        assert whole_scan(ours, 'SADD', strings(128, 64)) == sorted(strings(128, 64))
