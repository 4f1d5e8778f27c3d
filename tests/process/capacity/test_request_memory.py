"""No request ends a node of 512 MiB (docs/limits.md, "Memory for one request").

Each table gets a node with the settings of docs/sizing.md, which afterwards must replay the requests under its cap.
"""
import dataclasses
import struct
from collections.abc import Iterable, Iterator

from capacity.test_small_node import CAP_BYTES, CLOSED, HOUR, MIB, Command, documented_settings, peak_bytes, small_node
from harness import CALM, SANITIZER, Cluster, Node, Skip, expect_error, needs_raft, released, retry, wait_for, wait_raised
from resp import Client, RespError, encode
from support.gateways import GatewayCluster
from support.upgrades import stop
from traits import traits

TRAITS = traits(tier='full', long_timeout=True)

ANSWERED = 'answered'
WRITE = ('INCR', 'writes')
ALL_ENTRIES = ('XRANGE', 's', '-', '+')
VALUE = 'x' * MIB
TOO_MANY_REPLIES = 'the reply would be too large|ceiling for replies'  # The second is that of cluster version 12.


@dataclasses.dataclass
class Case:
    """A pipeline, and a part of the error that its last command gets, or else ANSWERED or CLOSED."""

    outcome: str
    commands: list[Command]


def alone(outcome: str, *command: str | int) -> Case:
    return Case(outcome, [command])


def transaction(outcome: str, *commands: Command) -> Case:
    return Case(outcome, [('MULTI',), *commands, ('EXEC',)])


def script(outcome: str, text: str, *keys: str) -> Case:
    return alone(outcome, 'EVAL', text, len(keys), *keys)


def loop(outcome: str, count: int, arguments: str) -> Case:
    """Returns a script that repeats a call, in which `i` is the round and `big` a string of 1 MiB."""
    return script(outcome, f"local big = string.rep(string.rep('x', 2^10), 2^10) for i = 1, {count} do redis.call({arguments}) end")


def outcome_of(client: Client, case: Case) -> str:
    try:
        client.send(b''.join(encode(*command) for command in case.commands))
        replies = [client.read() for _ in case.commands]
    except (ConnectionError, EOFError):
        return CLOSED
    last = replies[-1][-1] if case.commands[-1] == ('EXEC',) and isinstance(replies[-1], list) else replies[-1]
    return last.text if isinstance(last, RespError) else ANSWERED


def store(node: Node, data: Iterable[Command]) -> None:
    with node.client(timeout=120) as client:
        for command in data:
            retry(client.cmd, *command, timeout=120)


def check(data: Iterable[Command], cases: dict[str, Case], **settings: str) -> None:
    with small_node(**settings) as node:
        store(node, data)
        for title, case in cases.items():
            with node.client(timeout=300) as client:
                outcome = outcome_of(client, case)
            print(f'{title}: {outcome[:200]}')
            assert node.alive(), title
            print(f'  peak: {peak_bytes(node) // MIB} MiB')
            assert any(expected in outcome for expected in case.outcome.split('|')), title


def compressed_string(length: int) -> bytes:
    """Returns a payload for RESTORE, in which LZF compresses a string of about this length."""
    repeats = length // 264
    lzf = b'\x00x' + b'\xe0\xff\x00' * repeats
    payload = b'\x00\xc3' + struct.pack('>BIBI', 0x80, len(lzf), 0x80, 1 + 264 * repeats) + lzf + struct.pack('<H', 9)
    table = list(range(256))
    for _ in range(8):
        table = [value >> 1 ^ (0x95AC9329AC4BC9B5 if value & 1 else 0) for value in table]
    crc = 0
    for byte in payload:
        crc = table[(crc ^ byte) & 0xff] ^ crc >> 8
    return payload + struct.pack('<Q', crc)


def backlog(mebibytes: int) -> Iterator[Command]:
    for _ in range(mebibytes):
        yield 'EVAL', "for i = 1, 16 do redis.call('XADD', 's', '*', 'f', ARGV[1]) end", 1, 's', VALUE[:MIB // 16]


def in_calls(count: int, arguments: str) -> Iterator[Command]:
    """Yields scripts that together make so many calls. `i` is the round, and `m` has 100 numbers that no other round has."""
    for first in range(0, count, 1000):
        yield 'EVAL', (f'for i = {first}, {min(first + 1000, count) - 1} do local m = {{}} for k = 1, 100 do m[k] = i * 100 + k end '
                       f'redis.call({arguments}) end'), 0


SMALL_DATA = [('SET', 'value', VALUE), ('SADD', 'set', VALUE), ('HSET', 'hash', 'f', VALUE), ('ZADD', 'zset', 1, VALUE),
              ('RPUSH', 'list', *['value'] * 600), ('QUEUE.CREATE', 'topic', 'PARTITIONS', 1)]
GETS = [('GET', 'value')] * 600
AMPLIFIERS = {
    'replies below the limit': transaction(ANSWERED, WRITE, *GETS[:20]),
    'replies before a write': transaction('more than 32 MiB: nothing was done', *GETS, WRITE),
    'replies after a write': transaction(TOO_MANY_REPLIES, ('SADD', 'written', 1), *GETS),
    'a call before a write': script('LIMIT', "return redis.call('SRANDMEMBER', 'set', -600)"),
    'a call after a write': script('SCRIPT_MEMORY', "redis.call('INCR', 'writes') return redis.call('SRANDMEMBER', 'set', -600)"),
    'random fields': alone('LIMIT', 'HRANDFIELD', 'hash', -600, 'WITHVALUES'),
    'random members': alone('LIMIT', 'ZRANDMEMBER', 'zset', -600),
    'a repeated key': alone(f'LIMIT|{CLOSED}', 'MGET', *['value'] * 600),
    'a repeated field': alone('LIMIT', 'HMGET', 'hash', *'f' * 600),
    'values that SORT returns': alone('LIMIT', 'SORT', 'list', 'BY', 'nosort', 'GET', '*'),
    'values that SORT compares': alone('raise SCRIPT_MEMORY', 'SORT', 'list', 'BY', '*', 'ALPHA'),
    'values that SORT stores': alone('raise SCRIPT_MEMORY', 'SORT', 'list', 'BY', 'nosort', 'GET', '*', 'STORE', 'sorted'),
    'stream entries of a script': loop('SCRIPT_MEMORY', 600, "'XADD', 'added', '*', 'f', big"),
    'messages of a script': loop('SCRIPT_MEMORY', 600, "'QUEUE.PUBLISH', 'topic', big"),
    'the memory of Lua': script('SCRIPT_MEMORY', "local t = {} for i = 1, 600 do t[i] = string.rep('x', 2^20) .. i end"),
    'the reply of Lua': script('SCRIPT_MEMORY', "local t, big = {}, string.rep('x', 2^20) for i = 1, 600 do t[i] = big end return t"),
    'a long string': alone('exceeds maximum allowed size', 'SETRANGE', 'long', 500 * MIB, 'x'),
    'a long string in a transaction': transaction('OOM', ('SETBIT', 'long', 4000 * MIB, 1)),
}
LONG_RUNS = {
    'published messages': loop(ANSWERED, 600, "'PUBLISH', 'channel', big"),
    'names of written keys': loop('SCRIPT_MEMORY', 60_000, "'INCR', big:sub(1, 16000)"),
    'locks of a script': loop('SCRIPT_MEMORY|OOM', 3_000_000, f"'LOCK.ACQUIRE', big:sub(1, 900) .. i, 'EXCLUSIVE', 'TTL', {HOUR}"),
    'delayed messages of a script': loop('SCRIPT_MEMORY|OOM', 3_000_000, f"'QUEUE.PUBLISH', 'topic', 'm', 'DELAY', {HOUR}"),
}
LONG_MESSAGES = {
    'many long replies': Case(ANSWERED, transaction('', WRITE, *GETS[:8]).commands * 3),
    'a large request': alone(ANSWERED, 'RPUSH', 'large', VALUE * 24),
    'its element': alone(ANSWERED, 'LPOP', 'large'),
    'too large a request': alone(f'LIMIT|{CLOSED}', 'RPUSH', 'large', *[VALUE] * 100),
}


@traits(tier='extended')
def test_short_requests_for_much_memory() -> None:
    check(SMALL_DATA, AMPLIFIERS)


def test_long_runs() -> None:
    check(SMALL_DATA, LONG_RUNS)


def test_long_messages() -> None:
    check(SMALL_DATA, {**LONG_MESSAGES, 'a compressed payload': Case('LIMIT', [('RESTORE', 'k', 0, compressed_string(500 * MIB))])})


def test_the_default_of_script_memory() -> None:
    check(SMALL_DATA, AMPLIFIERS, SCRIPT_MEMORY=str(CAP_BYTES // 8))


def test_a_long_stream() -> None:
    check([*backlog(300), ('XGROUP', 'CREATE', 's', 'g', 0)], {
        'a range': alone('LIMIT', *ALL_ENTRIES),
        'a range before a write': transaction('nothing was done', ALL_ENTRIES, ('XTRIM', 's', 'MAXLEN', 0)),
        'a range after a write': transaction(TOO_MANY_REPLIES, ('SADD', 'written', 1), ALL_ENTRIES),
        'a range in a script': script('LIMIT', "return #redis.call('XRANGE', 's', '-', '+')"),
        'new entries in a transaction': transaction('LIMIT', ('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>')),
        'a read': alone(ANSWERED, 'XREAD', 'STREAMS', 's', 0),
        'new entries': Case(ANSWERED, [('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 100, 'STREAMS', 's', '>')] * 50),
        'pending entries': alone(f'{ANSWERED}|{CLOSED}', 'XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', 0),
        'claimed entries': alone(f'{ANSWERED}|{CLOSED}', 'XAUTOCLAIM', 's', 'g', 'd', 0, 0, 'COUNT', 5000),
        'a description': alone('LIMIT', 'XINFO', 'STREAM', 's', 'FULL', 'COUNT', 0),
        'a dump': alone('LIMIT', 'DUMP', 's'),
        'a copy': alone('raise SCRIPT_MEMORY', 'COPY', 's', 'copy'),
    })


def test_a_long_list() -> None:
    push = "local m = {} for k = 1, 5000 do m[k] = '1' end for i = 1, 100 do redis.call('RPUSH', 'list', unpack(m)) end"
    check([('EVAL', push, 0)] * 10, {
        'sorting': alone('raise SCRIPT_MEMORY', 'SORT', 'list', 'LIMIT', 0, 1),
        'all positions': alone('LIMIT', 'LPOS', 'list', 1, 'COUNT', 0),
        'removing all': alone('raise SCRIPT_MEMORY', 'LREM', 'list', 0, 1),
        'all items': alone('LIMIT', 'LRANGE', 'list', 0, -1),
        'popping all': alone('LIMIT', 'LPOP', 'list', 5_000_000),
    })


def test_many_small_sets() -> None:
    sets = range(6000)
    check(in_calls(len(sets), "'SADD', i, unpack(m)"), {
        'a sorted union': alone('raise SCRIPT_MEMORY', 'ZUNIONSTORE', 'union', len(sets), *sets),
        'a union that fits': alone(ANSWERED, 'ZUNIONSTORE', 'union', 100, *sets[:100]),
    })


def test_long_names() -> None:
    check([('EVAL', f"for i = 1, 100 do redis.call('SET', string.rep('x', 16000) .. '{part}:' .. i, 1) end", 0) for part in range(22)], {
        'all keys': alone('LIMIT', 'KEYS', '*'),
        'all keys in a transaction': transaction('LIMIT', ('KEYS', '*'), WRITE),
    })


def test_large_strings() -> None:
    check([('SETRANGE', 'long', 60 * MIB, 'x'), ('SETRANGE', 'short', 11_000, 'x')], {
        'a read': alone('LIMIT', 'GET', 'long'),
        'a read in a transaction': transaction('LIMIT', ('GET', 'long'), WRITE),
        'a dump': alone('LIMIT', 'DUMP', 'long'),
        'an inverse': alone('OOM', 'BITOP', 'NOT', 'inverse', 'long'),
        'a copy': alone(f'OOM|{ANSWERED}', 'COPY', 'long', 'copy'),
        'a subsequence of long strings': alone('raise SCRIPT_MEMORY', 'LCS', 'absent', 'long'),
        'a subsequence of short strings': alone(ANSWERED, 'LCS', 'short', 'short', 'IDX'),
    })


@traits(tier='extended')
def test_a_gateway_with_more_memory() -> None:
    needs_raft('there are no gateways')
    with GatewayCluster(1, {**CALM, 'REQUEST_TIMEOUT': '60s', **documented_settings()}) as cluster:
        wait_raised(cluster)
        with cluster.gateway(CLIENT_MEMORY='512mb').client(timeout=60) as client:
            retry(client.cmd, 'EVAL', "return redis.call('INCR', 'writes')", 0)  # A script waits for the group's ceiling.
            assert 'more than 32 MiB' in expect_error('LIMIT', client.cmd, 'RPUSH', 'list', *[VALUE] * 33)
            assert client.cmd('RPUSH', 'list', *[VALUE] * 3) == 3
            client.cmd('SET', 'value', VALUE)
            assert 'more than 32 MiB' in expect_error('LIMIT', client.cmd, 'MGET', 'absent', *['value'] * 40)


def test_the_log_that_ended_a_node_of_release_0_9_is_replayed() -> None:
    """The other replicas have no cap, so their digests show what the result must be."""
    needs_raft('three nodes are too few')
    if SANITIZER:
        raise Skip('a sanitizer needs more memory than the cap allows')
    old = released('5c298e9')
    with Cluster(3, env={**CALM, 'REQUEST_TIMEOUT': '60s', **documented_settings()}, start=False) as cluster:
        first, _, small = cluster.nodes
        small.wrapper = ['prlimit', f'--data={CAP_BYTES}', '--core=0']
        for node in cluster.nodes:
            node.start(old)
        cluster.wait_ready()
        wait_raised(cluster)
        store(first, backlog(300))
        with first.client(timeout=120) as client:
            # This reply is measured first and then built. The node that receives it has no room to deliver it.
            outcome_of(client, transaction('', ('SADD', 'written', 1), (*ALL_ENTRIES, 'COUNT', 16 * 34)))
        with first.client(timeout=120) as client:
            assert 'more than 256 MiB' in outcome_of(client, transaction('', ALL_ENTRIES, ('XTRIM', 's', 'MAXLEN', 0)))
        small.wait(120)
        open(small.log_path, 'wb').close()  # The old release has reported its failed allocation there.
        for node in cluster.nodes[:2]:
            stop(node)
        for node in cluster.nodes:
            node.start()
        wait_for('the replay', lambda: not small.alive() or first.ready(), 300)
        store(first, [WRITE])
        wait_for('the comparison of the digests', lambda: not small.alive() or small.metric('synaxis_replica_checks_total') > 0, 300)
        with small.client(timeout=120) as client:
            assert retry(client.cmd, 'XLEN', 's') == 300 * 16
        print(f'peak: {peak_bytes(small) // MIB} MiB')
