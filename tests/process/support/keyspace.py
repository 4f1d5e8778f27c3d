"""Provides a cluster with the command engine, and sample commands for its types of key."""
from harness import CALM, Cluster, expect_error, retry, wait_raised

# Each row has a command, its reply and its keyspace notifications.
HASHES = [
    ('HSETEX h FXX FIELDS 1 a 1', 0, ''),
    ('HSETEX h XX FIELDS 1 a 1', 0, ''),
    ('HSETEX h NX FNX EX 9000 FIELDS 3 a 1 b 2 c 3', 1, 'hset hexpire'),
    ('HSETEX h NX FIELDS 1 d 1', 0, ''),
    ('HSETEX h FNX FIELDS 2 d 4 a 4', 0, ''),
    ('HSETEX h FXX FIELDS 2 a 4 d 4', 0, ''),
    ('HSETEX h FIELDS 2 a 5 d 6 KEEPTTL', 1, 'hset'),
    ('HSETEX h FXX FIELDS 1 b 7', 1, 'hset'),
    ('HPERSIST h FIELDS 3 a b d', [1, -1, -1], 'hpersist'),
    ('HGETEX h FIELDS 2 c none', ['3', None], ''),
    ('HGETEX h PERSIST FIELDS 1 c', ['3'], 'hpersist'),
    ('HGETEX h PERSIST FIELDS 1 c', ['3'], ''),
    ('HGETEX h PX 9000000 FIELDS 2 a b', ['5', '7'], 'hexpire'),
    ('HEXPIRE h 9001 GT FIELDS 2 a c', [1, 0], 'hexpire'),
    ('HGETEX h EXAT 9000 FIELDS 2 a a', ['5', None], 'hdel'),
    ('HGETDEL h FIELDS 4 b b c d', ['7', None, '3', '6'], 'hdel del'),
    ('HGETDEL h FIELDS 1 b', [None], ''),
    ('HSETEX h EX 0 FIELDS 1 a 1', 1, 'hset hdel del'),
    ('HGETEX h FIELDS 2 a', 'ERR wrong number of arguments', ''),
    ('HGETEX h FIELDS 0 a', 'ERR invalid number of fields', ''),
    ('HGETEX h FIELDS 1 a EX', 'ERR missing expire time', ''),
    ('HGETEX h KEEPTTL FIELDS 1 a', 'ERR unknown argument: KEEPTTL', ''),
    ('HGETEX h EX -1 FIELDS 1 a', 'ERR invalid expire time, must be >= 0', ''),
    ('HSETEX h FNX FXX FIELDS 1 a 1', 'ERR Only one of FXX or FNX arguments can be specified', ''),
    ('HSETEX h FIELDS 2 a 1 b', 'ERR wrong number of arguments', ''),
    ('EXISTS h', 0, ''),
]
STRINGS = [
    ('MSETEX 2 a 1 b 2 NX EX 9000', 1, 'set expire set expire'),
    ('MSETEX 2 c 3 a 3 NX', 0, ''),
    ('MSETEX 2 a 3 c 3 XX', 0, ''),
    ('MSETEX 2 a NX c EX KEEPTTL', 1, 'set set'),
    ('MSETEX 1 b 4 XX', 1, 'set'),
    ('MGET a b c', ['NX', '4', 'EX'], ''),
    ('PERSIST a', 1, 'persist'),
    ('TTL b', -1, ''),
    ('MSETEX 0 a 1', 'ERR invalid numkeys value', ''),
    ('MSETEX 2 a 1 b', 'ERR wrong number of key-value pairs', ''),
    ('MSETEX 1 a 1 IFEQ 1', 'ERR syntax error', ''),
    ('MSETEX 1 a 1 EX 0', "ERR invalid expire time in 'msetex' command", ''),
    ('DELIFEQ b 5', 0, ''),
    ('DELIFEQ b 4', 1, 'del'),
    ('DELIFEQ b 4', 0, ''),
    ('BITCOUNT none 0', 'ERR syntax error', ''),
    ('BITCOUNT a -1 -2 x', 'ERR syntax error', ''),
    ('BITPOS none 0 1 2 x', 'ERR syntax error', ''),
    ('SADD set m', 1, 'sadd'),
    ('BITCOUNT set x 1', 'ERR value is not an integer or out of range', ''),
    ('BITPOS set 0 x', 'ERR value is not an integer or out of range', ''),
]


def cluster_with_engine(count, **options):
    cluster = Cluster(count, **{'env': CALM, **options})
    try:
        wait_raised(cluster)
    except BaseException as error:
        cluster.__exit__(type(error))
        raise
    return cluster


def check_redissons_probe(node):
    """Redisson does without WAITAOF only if the error begins like this."""
    with node.client() as client:
        assert expect_error('ERR', retry, client.cmd, 'WAITAOF', 0, 0, 0).startswith("ERR unknown command 'WAITAOF'")
