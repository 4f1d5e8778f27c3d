"""Tests eviction: its policies and their scope, what it does to the readers of a key, and restarts and failovers."""
from harness import CALM, PBFT, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, as_map, encode
from support.compat_data import make_snapshots, speaker
from support.memory import DATABASES, connect, group_of, info, used
from test_cache_coherence import home, settled
from traits import traits

TRAITS = traits(tier='full', pbft=True)

LIMIT = 2 << 20
VALUE = 'x' * 4000
CAPACITY = LIMIT // len(VALUE)  # No more keys than this fit.
POLICIES = [f'{keys}-{rule}' for keys in ('allkeys', 'volatile') for rule in ('lru', 'lfu', 'random')] + ['volatile-ttl']


def new_cluster(count, policy='noeviction', start=True, **env):
    return Cluster(count, env={**CALM, 'CACHE_MEMORY': str(LIMIT), 'MAXMEMORY_POLICY': policy, **env}, start=start)


def await_policy(cluster, database, policy):
    for node in cluster.nodes:
        with connect(node, database) as client:
            wait_for(f'{node.name} to show {policy}', lambda client=client: info(client, 'maxmemory_policy') == policy)


def prepare(cluster, database, policy):
    """Waits for stable leaders, and until every group follows the policy, which CONFIG SET confirms."""
    wait_raised(cluster)
    await_policy(cluster, database, policy)
    clients = settled(cluster)
    assert retry(clients[0].cmd, 'CONFIG', 'SET', 'maxmemory-policy-db15', 'default') == 'OK'
    for client in clients:
        client.close()


def pipeline(client, commands):
    commands = list(commands)
    client.send(b''.join(encode(*command) for command in commands))
    return [client.cmd_reply() for _ in commands]


def write(client, prefix, count, *options, depth=50):
    """Writes `count` keys. Any error, such as OOM, fails the test."""
    for first in range(0, count, depth):
        pipeline(client, (('SET', f'{prefix}:{i}', VALUE, *options) for i in range(first, min(first + depth, count))))


def remaining(client, prefix, count):
    return sum(pipeline(client, (('EXISTS', f'{prefix}:{i}') for i in range(count))))


def await_limit(nodes, limit=LIMIT):
    wait_for('memory to be within its limit', lambda: all(used(node) <= limit for node in nodes))


@traits(tier='default')
def test_policies_are_set_for_the_cluster_and_for_databases():
    with new_cluster(3, 'volatile-ttl, 0:noeviction,2:ALLKEYS-LFU') as cluster:
        prepare(cluster, 1, 'volatile-ttl')
        with connect(cluster.nodes[1], 2) as client:
            def policies():
                shown = as_map(client.cmd('CONFIG', 'GET', 'maxmemory-policy*'))
                assert shown['maxmemory-policy'] == shown['maxmemory-policy-db2'] == info(client, 'maxmemory_policy')
                return [shown[f'maxmemory-policy-db{database}'] for database in range(3)]

            assert policies() == ['noeviction', 'volatile-ttl', 'allkeys-lfu']
            for policy in POLICIES:
                assert client.cmd('CONFIG', 'SET', 'maxmemory-policy', policy) == 'OK'
                assert policies() == ['noeviction', policy, 'allkeys-lfu']
            replies = pipeline(client, [('CONFIG', 'SET', 'maxmemory-policy-db2', 'allkeys-random', 'maxmemory-policy',
                                         'noeviction'), ('CONFIG', 'GET', 'maxmemory-policy')])
            assert replies == ['OK', ['maxmemory-policy', 'allkeys-random']]
            await_policy(cluster, 2, 'allkeys-random')
            for wrong in (('maxmemory-policy', 'lru'), ('maxmemory-policy-db16', 'noeviction'), ('save', '1 1')):
                expect_error('ERR', client.cmd, 'CONFIG', 'SET', 'maxmemory-policy-db0', 'allkeys-lru', *wrong)
            assert policies() == ['noeviction', 'noeviction', 'allkeys-random']
            assert client.cmd('CONFIG', 'SET', 'maxmemory-policy', 'default', 'maxmemory-policy-db2', 'default') == 'OK'
            assert policies() == ['noeviction', 'volatile-ttl', 'allkeys-lfu']
            expect_error('ERR unknown command', client.cmd, 'EVICTION.EVICT', 'x')
            expect_error('ERR Unknown Redis command', client.cmd, 'EVAL', "return redis.call('EVICTION.EVICT', 'x')", 0)


def test_every_policy_makes_room():
    with new_cluster(1) as cluster, cluster.nodes[0].client() as client:
        prepare(cluster, 0, 'noeviction')
        for policy in POLICIES:
            assert client.cmd('FLUSHALL') == client.cmd('CONFIG', 'SET', 'maxmemory-policy', policy) == 'OK'
            before = int(info(client, 'evicted_keys'))
            write(client, 'persistent', 100)
            write(client, 'late', 50, 'EX', 90000)
            write(client, 'soon', 2 * CAPACITY, 'EX', 9000)
            await_limit(cluster.all)
            kept = client.cmd('DBSIZE')
            assert 0.8 * CAPACITY < kept <= CAPACITY, (policy, kept)
            assert int(info(client, 'evicted_keys')) - before == 150 + 2 * CAPACITY - kept
            assert (remaining(client, 'persistent', 100) == 100) == policy.startswith('volatile'), policy
            assert (remaining(client, 'late', 50) >= 48) == (policy == 'volatile-ttl'), policy
        total = int(info(client, 'evicted_keys'))
        wait_for('the metric', lambda: sum(n.metric('synaxis_cache_memory_evicted_total') for n in cluster.all) == total)


@traits(tier='default')
def test_writes_are_refused_if_no_key_may_be_evicted():
    with new_cluster(1, 'volatile-lru') as cluster, cluster.nodes[0].client() as client:
        prepare(cluster, 0, 'volatile-lru')
        written = 0
        try:
            while written < 2 * CAPACITY:
                client.cmd('SET', f'job:{written}', VALUE)
                written += 1
        except RespError as error:
            assert error.word == 'OOM', error.text
        assert 0.8 * CAPACITY < written < 1.5 * CAPACITY and client.cmd('DBSIZE') == written
        assert client.cmd('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-random') == 'OK'
        assert retry(client.cmd, 'SET', 'more', VALUE, words=('OOM',)) == 'OK'


def test_a_cache_gives_way_to_jobs_and_never_evicts_them():
    with new_cluster(3, 'allkeys-lru,0:noeviction') as cluster:
        prepare(cluster, 1, 'allkeys-lru')
        with connect(cluster.nodes[0], 0) as jobs, connect(cluster.nodes[1], 0) as cache:
            apart = any(cache.cmd('SELECT', database) and group_of(cache) != group_of(jobs) for database in DATABASES)
            assert apart or PBFT, 'only PBFT has a single group'
            write(jobs, 'early', 20, 'EX', 9000)
            write(cache, 'page', 3 * CAPACITY, depth=CAPACITY)
            await_limit(cluster.all)
            assert cache.cmd('DBSIZE') > 0.7 * CAPACITY
            write(jobs, 'job', CAPACITY // 2, depth=CAPACITY)
            write(cache, 'page', 2 * CAPACITY)
            await_limit(cluster.all)
            assert jobs.cmd('DBSIZE') == 20 + CAPACITY // 2
            assert 0.25 * CAPACITY < cache.cmd('DBSIZE') < 0.5 * CAPACITY


def keeps_keys_that_are_read_elsewhere(policy):
    """The hot keys are the oldest, and only the cached copies of a node that is not their leader are read.

    The test begins under LFU, because only there OBJECT FREQ shows that the leader has learnt of the reads.
    """
    hot = [f'hot:{i}' for i in range(40)]
    with new_cluster(3, 'allkeys-lfu') as cluster:
        prepare(cluster, 0, 'allkeys-lfu')
        with cluster.leader().client() as writer, cluster.followers()[0].client() as reader:
            def frequencies_after_reading():
                assert all(pipeline(reader, (('GET', key) for key in hot)))
                return pipeline(writer, (('OBJECT', 'FREQ', key) for key in hot))

            write(writer, 'hot', len(hot))
            frequencies_after_reading()
            write(writer, 'cold', 25)
            write(writer, 'filler', CAPACITY // 2)
            before = pipeline(writer, (('OBJECT', 'FREQ', key) for key in hot))
            wait_for('the reads to be reported', lambda: all(old < new <= 63 for old, new in zip(before, frequencies_after_reading())), 60)
            assert reader.cmd('EVAL', "return redis.call('OBJECT', 'FREQ', KEYS[1])", 1, hot[0]) == 0
            assert writer.cmd('CONFIG', 'SET', 'maxmemory-policy', policy) == 'OK'
            write(writer, 'new', CAPACITY // 2 + 50, depth=25)
            await_limit(cluster.all)
            assert remaining(writer, 'hot', len(hot)) >= 36
            assert remaining(writer, 'cold', 25) + remaining(writer, 'filler', CAPACITY // 2) < CAPACITY // 2 - 50


def test_lru_keeps_keys_that_are_read_elsewhere():
    keeps_keys_that_are_read_elsewhere('allkeys-lru')


def test_lfu_keeps_keys_that_are_read_elsewhere():
    keeps_keys_that_are_read_elsewhere('allkeys-lfu')


def evict_keys_with_short_ttl(client):
    """Under volatile-ttl, writes keys with a long time to live until all others have been evicted."""
    write(client, 'filler', 2 * CAPACITY, 'EX', 90000)
    wait_for('the others to be evicted', lambda: write(client, 'more', 100, 'EX', 90000) or not client.cmd('KEYS', 'victim:*'))


@traits(tier='extended')
def test_an_evicted_key_is_gone_for_everyone():
    with new_cluster(3, 'volatile-ttl', NOTIFY_KEYSPACE_EVENTS='Ke') as cluster:
        prepare(cluster, 0, 'volatile-ttl')
        with cluster.nodes[0].client() as writer, cluster.nodes[1].client(3) as reader, \
                cluster.nodes[2].client() as watcher, cluster.nodes[2].client() as subscriber:
            subscriber.cmd('SUBSCRIBE', '__keyspace@0__:victim:set')
            writer.cmd('SET', 'victim:string', 'v', 'FENCE', 'lock', 7)
            writer.cmd('SET', 'victim:large', 'x' * (LIMIT * 3 // 4))
            writer.cmd('XADD', 'victim:stream', '*', 'field', VALUE)
            writer.cmd('RPUSH', 'victim:list', *range(2000))
            writer.cmd('SADD', 'victim:set', *range(2000))
            writer.cmd('HSET', 'victim:hash', *range(2000))
            writer.cmd('ZADD', 'victim:zset', *range(2000))
            assert PBFT or reader.cmd('CLIENT', 'TRACKING', 'ON') == 'OK'
            victims = writer.cmd('KEYS', 'victim:*')
            pipeline(writer, (('EXPIRE', key, 9000) for key in victims))
            assert reader.cmd('GET', 'victim:string') == 'v' and watcher.cmd('WATCH', 'victim:list') == 'OK'

            evict_keys_with_short_ttl(writer)
            message = subscriber.cmd_reply()
            assert message == ['message', '__keyspace@0__:victim:set', 'evicted'], message
            assert PBFT or reader.read_push() == ['invalidate', ['victim:string']]
            assert reader.cmd('GET', 'victim:string') is None and reader.cmd('EXISTS', *victims) == 0
            assert pipeline(watcher, [('MULTI',), ('SET', 'result', 1), ('EXEC',)])[-1] is None
            expect_error('FENCED', writer.cmd, 'SET', 'victim:string', 'stale', 'FENCE', 'lock', 6)
            assert writer.cmd('XLEN', 'victim:stream') == 0
            await_limit(cluster.all)
            assert writer.cmd('DBSIZE') > 0.8 * CAPACITY, 'evicted keys still take memory'


def test_eviction_under_write_back():
    needs_raft('there is no write-back')
    with new_cluster(3, 'allkeys-lru', CACHE_WRITE_POLICY='back') as cluster:
        prepare(cluster, 0, 'allkeys-lru')
        with cluster.followers()[0].client() as writer, cluster.leader().client() as reader:
            for batch in range(2 * CAPACITY // 50):
                assert writer.cmd('INCR', 'counter') == batch + 1
                write(writer, f'page{batch}', 50)
                writer.cmd('CACHE.FLUSH')
            await_limit(cluster.all)
            assert 0.8 * CAPACITY < reader.cmd('DBSIZE') <= CAPACITY
            assert remaining(writer, 'page0', 50) == remaining(reader, 'page0', 50) < 10


def test_eviction_goes_on_after_a_failover_and_a_restart():
    with new_cluster(3) as cluster:
        prepare(cluster, 0, 'noeviction')
        with connect(cluster.nodes[0], 1) as client:
            assert client.cmd('CONFIG', 'SET', 'maxmemory-policy-db1', 'allkeys-lru') == 'OK'
            write(client, 'first', 2 * CAPACITY)
            leader = cluster.leader() if PBFT else next(n for n in cluster.all if n.name == home(client, 'first:0'))
        leader.kill()
        survivors = [node for node in cluster.all if node.alive()]
        with connect(survivors[0], 1) as client:
            retry(client.cmd, 'SET', 'probe', 1, words=('NOLEADER', 'LOADING', 'BUSY', 'UNCERTAIN'))
            write(client, 'second', 2 * CAPACITY)
            await_limit(survivors)
            assert remaining(client, 'first', 2 * CAPACITY) < 0.1 * CAPACITY
            keys = sorted(client.cmd('KEYS', '*'))
        cluster.start()
        await_limit(cluster.all)
        for node in cluster.all:
            node.kill()
        cluster.start()
        prepare(cluster, 1, 'allkeys-lru')
        await_policy(cluster, 0, 'noeviction')
        with connect(leader, 1) as client:
            after = set(retry(client.cmd, 'KEYS', '*'))
            assert after <= set(keys) and len(after) > 0.8 * CAPACITY
            write(client, 'third', 2 * CAPACITY)
            await_limit(cluster.all)


def test_policies_go_through_snapshots():
    with new_cluster(1) as cluster:
        prepare(cluster, 0, 'noeviction')
        node = cluster.nodes[0]
        with node.client() as client:
            assert client.cmd('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lfu') == 'OK'
        make_snapshots(speaker(node), cluster.all, ['a'])
        for each in cluster.all:
            each.kill()
        cluster.start()
        prepare(cluster, 0, 'allkeys-lfu')
        with node.client() as client:
            write(client, 'page', 2 * CAPACITY)
            await_limit(cluster.all)


def test_nodes_that_host_different_groups():
    needs_raft('there is a single group')
    with new_cluster(4, 'allkeys-lru', REPLICATION_FACTOR='2', GROUPS='6') as cluster:
        prepare(cluster, 0, 'allkeys-lru')
        for database in DATABASES:
            with connect(cluster.nodes[database % 4], database) as client:
                write(client, 'page', CAPACITY)
        await_limit(cluster.all)
        assert max(used(node) for node in cluster.all) > 0.8 * LIMIT


def test_writes_that_outrun_eviction_wait_instead_of_failing():
    """Each round trip adds 16 MB, and the eviction that follows it frees about 2 MB of small keys."""
    limit = 128 << 20
    script = "for i = 1, ARGV[2] do redis.call('SETRANGE', ARGV[1] .. i, ARGV[3], 'x') end"
    with new_cluster(1, 'allkeys-lru', CACHE_MEMORY=str(limit), REQUEST_TIMEOUT='60000') as cluster, \
            cluster.nodes[0].client(timeout=60) as client:
        prepare(cluster, 0, 'allkeys-lru')
        for batch in range(100):
            client.cmd('EVAL', script, 0, f'small{batch}:', 4000, 230)
        for batch in range(7):
            client.cmd('EVAL', script, 0, f'large{batch}:', 32, 500000)
        await_limit(cluster.all, limit)
        assert client.cmd('EXISTS', 'large0:1', 'large6:32') == 2
