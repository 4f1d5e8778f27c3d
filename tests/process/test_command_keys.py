"""COMMAND GETKEYS and COMMAND LIST give the same replies as Redis, for commands that both servers have."""
from harness import Cluster
from resp import Client, RespError
from streams_compare import Redis

LINES = """
GET a
SET a b EX 5
SET a b FENCE c 5
MGET a b c
MSET a 1 b 2
MSETNX a 1 b 2
MSET a 1 b
DEL a b
EXISTS a a
RENAME a b
COPY a b REPLACE
LCS a b LEN
BITCOUNT a 0 1
EXPIRE a 5 NX
OBJECT ENCODING a
MEMORY USAGE a
EVAL script 2 a b c
EVAL script 0 c
EVAL script 3 a b
EVAL script x a b
EVALSHA sha1 1 a
HSET a f v
ZRANGESTORE a b 0 -1
ZUNION 2 a b WEIGHTS 1 2
ZINTERCARD 1 a LIMIT 1
ZMPOP 2 a b MIN
ZDIFF 3 a b
XADD a * f v
XREAD COUNT 2 STREAMS a b 0 0
XREAD STREAMS a b 0
XREAD COUNT 2 a 0
XREADGROUP GROUP STREAMS c STREAMS a >
XINFO STREAM a
XGROUP CREATE a g 0
LMPOP 2 a b LEFT COUNT 2
LMOVE a b LEFT RIGHT
SINTERCARD 2 a b LIMIT 1
SUNIONSTORE a b c
BITOP AND a b c
SORT a BY STORE LIMIT 0 1 STORE b
PFMERGE a b c
GEORADIUS a 1 2 3 m COUNT 1 STOREDIST b
GEORADIUSBYMEMBER a STORE 3 m STORE b
SORT_RO a GET w*
PING
SCAN 0
GET
GET a b
NOSUCH a
"""


LIST_FILTERS = """
nonsense
FILTERBY
FILTERBY PATTERN
FILTERBY nonsense get
SORTBY PATTERN get
FILTERBY PATTERN get set
FILTERBY PATTERN get FILTERBY PATTERN set
FILTERBY ACLCAT nonsense
FILTERBY ACLCAT all
FILTERBY ACLCAT @string
FILTERBY MODULE nonsense
FILTERBY PATTERN nonsense
FILTERBY PATTERN [
FILTERBY PATTERN ge[t
filterby pattern GE?
FILTERBY PATTERN [F-H]ET
FILTERBY PATTERN CONFIG|G*
"""


def reply_of(port, subcommand, words):
    with Client(port) as client:
        try:
            return client.cmd('COMMAND', subcommand, *words)
        except RespError as error:
            return '-' + error.text


def compare(subcommand, lines):
    wrong = []
    with Redis() as redis, Cluster(1) as cluster:
        for line in lines.strip().splitlines():
            theirs, ours = (reply_of(port, subcommand, line.split()) for port in (redis.port, cluster.nodes[0].resp))
            if theirs != ours:
                wrong.append(f'{line}\n    Redis:   {theirs}\n    Synaxis: {ours}')
    assert not wrong, '\n'.join(wrong)


def test_getkeys_as_redis():
    compare('GETKEYS', LINES)


def test_list_filters_as_redis():
    compare('LIST', LIST_FILTERS)
