"""A blocked XREAD sees its streams after each command of a writer's pipeline, as in Redis."""
from harness import SLOW, Cluster, needs_raft, wait_for, wait_raised
from resp import Client, RespError, encode
from streams_compare import Redis
from support.blocking import waits
from support.gateways import behind_gateways

ADD = ('XADD', 's', '2-0', 'f', 'v')
DELETE = ('DEL', 's')
SCRIPT = "redis.call('XADD', KEYS[1], '2-0', 'f', 'v')"
REMOVALS = [('XADD', 's', 'MAXLEN', 1, '3-0', 'f', 'v'), ('XTRIM', 's', 'MAXLEN', 0), ('XDEL', 's', '2-0'), DELETE,
            ('RENAME', 's', 't'), ('FLUSHDB',), ('FLUSHALL',), ('PEXPIRE', 's', 0), ('SET', 's', 'v')]

# Each pipeline is followed by the first ID that the reader gets. The entry 9-0 is added after the pipeline.
CASES = [([ADD, removal], '2-0') for removal in REMOVALS] + [
    ([DELETE, ADD, DELETE], '2-0'),
    ([('XADD', 's', '2-0', 'f', 'v' * 20000), DELETE], '2-0'),
    ([('XADD', 't', '2-0', 'f', 'v'), ('RENAME', 't', 's'), DELETE], '2-0'),
    ([('XADD', 't', '2-0', 'f', 'v'), ('COPY', 't', 's', 'REPLACE'), DELETE], '2-0'),
    ([('MULTI',), ADD, ('EXEC',), DELETE], '2-0'),
    ([('EVAL', SCRIPT, 1, 's'), DELETE], '2-0'),
    ([('MULTI',), ADD, REMOVALS[0], ('EXEC',), DELETE], '3-0'),
    ([('MULTI',), ADD, DELETE, ('EXEC',)], '9-0'),
    ([('EVAL', SCRIPT + " redis.call('DEL', KEYS[1])", 1, 's')], '9-0'),
]


def check(reader_port, writer_port, cases, *, exists=True, other_streams=0):
    keys = [f'other{i}' for i in range(other_streams)] + ['s']
    with (Client(reader_port, timeout=20 * SLOW) as reader, Client(reader_port, timeout=20 * SLOW) as observer,
          Client(writer_port, timeout=20 * SLOW) as writer):
        who = reader.cmd('CLIENT', 'ID')
        for client in reader, writer:
            client.cmd('SELECT', 1)  # All its keys are in one Raft group.
        for pipeline, expected in cases:
            writer.cmd('DEL', 's', 't')
            if exists:
                writer.cmd('XADD', 's', '1-0', 'f', 'v')
            reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', *keys, *['$'] * len(keys)))
            wait_for('the reader to block', lambda: waits(observer, who))
            commands = [*pipeline, DELETE, ('XADD', 's', '9-0', 'f', 'v')]
            writer.send(b''.join(encode(*command) for command in commands))
            for command in commands:
                assert not isinstance(writer.read(), RespError), command
            (key, entries), = reader.read()
            assert (key, entries[0][0]) == (b's', expected.encode()), (str(pipeline)[:200], exists, other_streams, entries[0][0])


def check_all(reader_port, writer_port):
    check(reader_port, writer_port, CASES)
    check(reader_port, writer_port, CASES, exists=False, other_streams=1)
    check(reader_port, writer_port, CASES[:4], other_streams=70)


def test_redis_behaves_as_expected():
    with Redis() as redis:
        check_all(redis.port, redis.port)


def test_at_a_node():
    """Followers and PBFT are left to test_blocked_read.c, because a leader change may let a reader miss an entry."""
    with Cluster(1, {'REQUEST_TIMEOUT': '30000'}) as cluster:
        wait_raised(cluster)
        port = cluster.nodes[0].resp
        check_all(port, port)
        check(port, port, [([('XADD', 's', '2-0', 'f', 'v' * 3000000)], '2-0')])
        check(port, port, [([('XADD', 's', 'MAXLEN', 0, '2-0', 'f', 'v')], '9-0')])  # Redis 7.0 sends an empty list.


def test_at_a_gateway():
    needs_raft('gateways need Raft')
    with behind_gateways(members=1) as (_, gateway):
        check_all(gateway.resp, gateway.resp)
