"""Fills a Redis server with every type of key, as the source of an import."""
import contextlib
import random

from harness import Cluster, wait_raised
from resp import Client
from streams_compare import Redis
from support.import_support import pipeline

HOUR = 3600
MIB = 1 << 20
BINARY_TEXT = b'\xff\x00\r\n$1\r\n'


@contextlib.contextmanager
def servers(*redis_options, nodes=1, **cluster_options):
    """Yields a Redis, a cluster, and a client of each."""
    with Redis(*redis_options) as redis, Cluster(nodes, **cluster_options) as cluster:
        wait_raised(cluster)
        with Client(redis.port) as old, cluster.nodes[0].client() as new:
            yield redis, cluster, old, new


def add_strings(client):
    pipeline(client, [
        *(('SET', f'k{i}', i) for i in range(600)),
        ('SET', BINARY_TEXT, BINARY_TEXT, 'EX', 5 * HOUR), ('SET', '', ''), ('SET', 'n' * 1024, 'longest name'),
        ('SET', 'one MiB', 'x' * MIB), ('SET', '{tag}large', random.Random(1).randbytes(2 * MIB + 5), 'EX', 7 * HOUR),
        ('SELECT', 15), ('SET', 'k0', 'in another database'), ('SELECT', 0)])


def add_streams(client):
    pipeline(client, [
        *(('XADD', 'log', f'{i}-1', 'n', i, BINARY_TEXT, BINARY_TEXT, 'n', 'again') for i in range(1, 1300)),
        ('XGROUP', 'CREATE', 'log', 'busy', 0), ('XGROUP', 'CREATE', 'log', 'late', 0),
        ('XGROUP', 'CREATE', 'log', BINARY_TEXT, '9999-9'), ('XGROUP', 'CREATECONSUMER', 'log', 'busy', 'unemployed'),
        ('XREADGROUP', 'GROUP', 'busy', 'ann', 'COUNT', 700, 'STREAMS', 'log', '>'),
        ('XREADGROUP', 'GROUP', 'busy', 'bob', 'COUNT', 500, 'STREAMS', 'log', '>'),
        ('XREADGROUP', 'GROUP', 'late', 'ann', 'COUNT', 4, 'STREAMS', 'log', '>'), ('XACK', 'log', 'busy', '20-1'),
        ('XCLAIM', 'log', 'busy', 'bob', 0, '30-1', 'IDLE', HOUR * 1000, 'RETRYCOUNT', 7),
        # These remove entries that are pending.
        ('XTRIM', 'log', 'MINID', '3-1'), ('XDEL', 'log', '50-1', '1299-1'), ('EXPIRE', 'log', 3 * HOUR),
        ('XGROUP', 'CREATE', 'never used', 'g', '$', 'MKSTREAM'),
        ('XADD', 'trimmed', '5-5', 'a', 1), ('XGROUP', 'CREATE', 'trimmed', 'g', 0),
        ('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'trimmed', '>'), ('XTRIM', 'trimmed', 'MAXLEN', 0),
        ('XADD', 'last ID', f'{2**64 - 1}-{2**64 - 1}', 'a', 1)])


def add_collections(client):
    many = [f'element {i}' for i in range(2500)]
    pipeline(client, [
        ('RPUSH', 'list', 'a', '', 'a', BINARY_TEXT), ('SADD', 'set', '', BINARY_TEXT), ('SADD', 'numbers', 3, 1, 2),
        ('HSET', 'hash', '', '', BINARY_TEXT, BINARY_TEXT), ('EXPIRE', 'hash', 2 * HOUR),
        ('ZADD', 'zset', '-inf', 'a', 'inf', 'b', 0.1, BINARY_TEXT, '1e-300', 'c', 2**53 + 2, 'd', '-0', 'e'),
        ('RPUSH', 'long list', *many), ('EXPIRE', 'long list', 4 * HOUR), ('SADD', 'long set', *many),
        ('HSET', 'long hash', *many), ('ZADD', 'long zset', *(word for i, m in enumerate(many) for word in (i / 7, m))),
        ('RPUSH', 'wide list', 'w' * 5 * MIB), ('SELECT', 3), ('RPUSH', 'list', *many), ('SELECT', 0)])


def add_everything(client):
    add_strings(client)
    add_streams(client)
    add_collections(client)


def run_lines(client, text):
    pipeline(client, (command.split() for line in text.strip().splitlines() for command in line.split(';')))


def write_every_kind(client):
    run_lines(client, """
        SET a 1 EX 7200; INCR a; INCRBYFLOAT a 0.5; SETEX b 7200 v; GETEX b PERSIST; PSETEX c 7200000 v; GETSET c w
        SETNX d 1; SET d 2 XX; EXPIRE d 50; EXPIRE d 7200 GT; APPEND d x; SETRANGE d 5 y; SETBIT {t}e 9 1; GETDEL c
        MSET m1 1 m2 2 m3 3 m4 4; MSETNX n1 1 n2 2 n3 3 n4 4; UNLINK m1 m2 m3; BITOP NOT {t}f {t}e; EXPIRE n1 -1
        RPUSH {t}l 5 3 4 1 2 6; BLPOP {t}l 0; BLMOVE {t}l {t}m LEFT RIGHT 0; BRPOPLPUSH {t}l {t}m 0; SORT {t}l STORE {t}o
        SADD {t}s a b c d e; SMOVE {t}s {t}u a; SPOP {t}s 2; SUNIONSTORE {t}v {t}s {t}u; HINCRBYFLOAT h f 0.1; HSET h g 1
        ZADD {t}z 1 a 2 b 3 c; BZPOPMIN {t}z 0; ZUNIONSTORE {t}y 2 {t}z {t}s; ZRANGESTORE {t}x {t}z 0 0; HDEL h g
        XADD x MAXLEN ~ 5 LIMIT 10 * LIMIT 1; XADD x * a 2; XADD x * a 3; XGROUP CREATE x g 0; XGROUP CREATE x late $
        XREADGROUP GROUP g ann COUNT 2 STREAMS x >; XAUTOCLAIM x g bob 0 0 COUNT 1; XADD x * a 4
        XREADGROUP GROUP late c NOACK STREAMS x >; XGROUP DELCONSUMER x g ann; XSETID x 9999999999999-0
        COPY x x1; COPY x x2; COPY x x3 DB 4; RENAME a a1; RENAME a1 a2; RENAME a2 a3; RENAME a3 a3; MOVE d 1; MOVE h 2
        MULTI; INCR n2; INCR n3; SELECT 6; SET gone 1; FLUSHDB; SET kept 1; SELECT 0; PUBLISH news hello; EXEC
        EVAL redis.call('SET','scripted',redis.call('TIME')[2]) 0""")
    client.cmd('RESTORE', 'restored', 2 * HOUR * 1000, *pipeline(client, [('DUMP', 'x')]))
