"""Tests that databases and groups share CACHE_MEMORY by use, and that the guards of expired keys do not fill it."""
from concurrent.futures import ThreadPoolExecutor

from harness import CALM, PBFT, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, encode
from support.memory import DATABASES, connect, group_of, used
from test_cache_coherence import settled
from traits import traits

TRAITS = traits(tier='full', pbft=True)

MIB = 1 << 20
LIMIT = 12 * MIB
VALUE = 'x' * 20000
SETTINGS = {**CALM, 'CACHE_MEMORY': str(LIMIT)}


def prepare(cluster):
    wait_raised(cluster)
    for client in settled(cluster):
        client.close()


def fill(node, database, depth):
    """Writes pipelines of `depth` values until one is refused. Returns the number of bytes that were stored."""
    stored = 0
    with connect(node, database) as client:
        for first in range(0, 2 * LIMIT // len(VALUE), depth):
            client.send(b''.join(encode('SET', f'page:{first + i}', VALUE) for i in range(depth)))
            errors = [reply.text for reply in (client.read() for _ in range(depth)) if isinstance(reply, RespError)]
            assert all(error.startswith('OOM') for error in errors), errors
            stored += (depth - len(errors)) * len(VALUE)
            if errors:
                return stored
    raise AssertionError(f'database {database} took twice CACHE_MEMORY')


def accepts(client, value):
    try:
        return retry(client.cmd, 'SET', 'probe', value) == 'OK' and client.cmd('DEL', 'probe') == 1
    except RespError as error:
        assert error.text.startswith('OOM'), error.text
        return False


def test_one_database_can_use_all_memory_and_give_it_back():
    with Cluster(3, env=SETTINGS) as cluster:
        prepare(cluster)
        node = cluster.nodes[0]
        with connect(node, 1) as first, node.client() as other:
            info = dict(line.split(':') for line in first.cmd('INFO', 'memory').splitlines() if ':' in line)
            assert (info['maxmemory'], info['maxmemory_human']) == (str(LIMIT), '12.00M')
            assert info['maxmemory_policy'] == 'noeviction'
            apart = any(other.cmd('SELECT', database) and group_of(other) != group_of(first) for database in DATABASES)
            assert apart or PBFT, 'only PBFT has a single group'

            assert 0.97 * LIMIT < fill(node, 1, depth=200) < LIMIT
            wait_for('another database to have only the reserve', lambda: not accepts(other, VALUE * 50))
            assert first.cmd('FLUSHDB') == 'OK'
            wait_for('the other database to get the memory', lambda: accepts(other, VALUE * 50))


def fill_all_databases(cluster):
    """Fills several databases at once, and asserts that the fullest node ends up at CACHE_MEMORY."""
    with ThreadPoolExecutor(len(DATABASES)) as pool:
        list(pool.map(lambda database: fill(cluster.nodes[database % len(cluster.nodes)], database, 1), DATABASES))
    wait_for('a node to be full', lambda: max(used(node) for node in cluster.nodes) > 0.95 * LIMIT)
    assert max(used(node) for node in cluster.nodes) < 1.25 * LIMIT


def test_groups_that_fill_at_once_share_one_limit():
    with Cluster(3, env=SETTINGS) as cluster:
        prepare(cluster)
        fill_all_databases(cluster)


def test_the_limit_holds_on_nodes_that_host_different_groups():
    needs_raft('PBFT has a single group')
    with Cluster(4, env={**SETTINGS, 'REPLICATION_FACTOR': '2', 'GROUPS': '6'}) as cluster:
        prepare(cluster)
        fill_all_databases(cluster)


def expired_guards_do_not_fill_memory(policy):
    """Without folding, these guards would take 1.5 MB."""
    resource = 'lock:' + 'r' * 200
    with Cluster(1, env={**CALM, 'CACHE_MEMORY': '1mb', 'CACHE_WRITE_POLICY': policy}) as cluster:
        prepare(cluster)
        with connect(cluster.nodes[0], 1) as client:
            for first in range(0, 1200, 100):
                names = [f'{i}:' + 'k' * 1000 for i in range(first, first + 100)]
                client.send(b''.join(encode('SET', name, 'v', 'PX', 1, 'FENCE', resource, 50) for name in names))
                assert [client.cmd_reply() for _ in names] == ['OK'] * len(names)
            client.cmd('CACHE.FLUSH')  # Guards in dirty copies would not be counted yet.
            wait_for('the guards to be folded', lambda: used(cluster.nodes[0]) <= MIB // 16)

            oldest = '0:' + 'k' * 1000
            assert client.cmd('GET', oldest) is None
            expect_error('FENCED', client.cmd, 'SET', oldest, 'stale', 'FENCE', resource, 49)
            assert client.cmd('GET', oldest) is None, 'the cached copy took a refused write'
            expect_error('FENCED', client.cmd, 'EVAL', "return redis.call('SET', KEYS[1], 'v', 'FENCE', ARGV[1], 49)", 1,
                         oldest, resource)
            client.cmd('MULTI')
            client.cmd('SET', oldest, 'stale', 'FENCE', resource, 49)
            expect_error('FENCED', client.cmd, 'EXEC')
            assert client.cmd('CACHE.RESETFENCE', oldest, resource, 40) == 1
            expect_error('FENCED', client.cmd, 'SET', oldest, 'stale', 'FENCE', resource, 39)
            assert client.cmd('SET', oldest, 'fresh', 'FENCE', resource, 40) == 'OK'
            assert client.cmd('GET', oldest) == 'fresh'


@traits(tier='default')
def test_expired_guards_do_not_fill_memory():
    expired_guards_do_not_fill_memory('through')


@traits(tier='default')
def test_expired_guards_do_not_fill_memory_under_write_back():
    needs_raft('PBFT has no write-back')
    expired_guards_do_not_fill_memory('back')
