"""NODE_TYPE places data: every layout runs the command engine, and STREAMS_WITH says which nodes have the streams."""
import os
import random
import tempfile

from harness import FLOOR, Cluster, blocked, cluster_version, expect_error, needs_raft, released, retry, wait_for, wait_raised
from resp import Client, as_map, encode
from streams_compare import Redis
from support.backups import back_up, rescue, restore
from support.growth import newcomers
from support.layouts import CALL, THREE, WITH_CACHE, cluster_of, pipelined, started, transaction
from support.programs import celery_worker, check_program, javascript, python
from support.redis_state import RedisState
from support.upgrades import start_as
from traits import traits

TRAITS = traits(tier='full')


def scan(client, *options):
    cursor, keys = client.cmd('SCAN', 0, *options)
    while cursor != '0':
        cursor, page = client.cmd('SCAN', cursor, *options)
        keys += page
    return sorted(keys)


def check_streams(cluster, client):
    assert transaction(client, 'DEL s', 'XADD s 1-1 f v', 'EXPIRE s 1000', 'XLEN s') == [0, '1-1', 1, 1]
    assert client.cmd('TYPE', 's') == 'stream' and client.cmd('TTL', 's') > 0 and scan(client) == ['s']
    client.cmd('XGROUP', 'CREATE', 's', 'g', '$')
    for read, name in (('XREADGROUP GROUP g c BLOCK 0 STREAMS s >', 's'), ('XREAD BLOCK 0 STREAMS new 0', 'new')):
        with cluster.nodes[-1].client() as reader:
            reader.send(encode(*read.split()))
            wait_for('the reader to block', lambda: blocked(cluster.nodes[-1]))
            assert client.cmd('EVAL', CALL, 1, name, 'XADD', name, '2-1', 'f', 'v') == '2-1'
            assert reader.cmd_reply() == [[name, [['2-1', ['f', 'v']]]]]
    assert client.cmd('XREAD', 'BLOCK', 1, 'STREAMS', 's', 'absent', '$', '$') is None
    client.cmd('WATCH', 's')
    client.cmd('XADD', 's', '3-1', 'f', 'x' * 3_000_000)
    assert transaction(client, 'XLEN s') is None
    client.cmd('PEXPIRE', 'new', 1)
    wait_for('the stream to expire', lambda: client.cmd('DBSIZE') == 1)
    assert client.cmd('DEL', 's', 'new') == 1 and client.cmd('XLEN', 's') == 0


def check_layout(types, env=None):
    print(types, env)
    services = ','.join(types)
    with started(types, {'LOCK_TTL': '777000', **(env or {})}) as (cluster, client):
        if services != 'lock_manager':
            check_streams(cluster, client)
        if 'queue_node' in services:
            client.cmd('QUEUE.CREATE', 't', 'PARTITIONS', 1)
        for service, command in zip(THREE, ('LOCK.ACQUIRE r SHARED OWNER o', 'QUEUE.PUBLISH t m', 'HINCRBY h f 1')):
            words = command.split()
            if service in services:
                assert client.cmd('EVAL', CALL, 1, words[1], *words) and transaction(client, command)[0]
            else:
                expect_error('NOSERVICE', client.cmd, *words)
        if 'lock_manager' in services:
            assert as_map(client.cmd('EVAL', CALL, 1, 'l', 'LOCK.ACQUIRE', 'l', 'EXCLUSIVE', 'OWNER', 'o'))['ttl_ms'] == 777000
        if 'cache_node' not in services:
            expect_error('NOSERVICE', client.cmd, 'EVAL', CALL, 1, 'k', 'SET', 'k', 'v')


@traits(tier='default', pbft=True, redis_store=True)
def test_clusters_of_one_type():
    for word in THREE:
        check_layout([word])


@traits(tier='extended', redis_store=True)
def test_three_types():
    check_layout(THREE)
    check_layout(THREE, WITH_CACHE)


@traits(tier='default', pbft=True)
def test_pairs_on_the_same_nodes():
    for absent in THREE:
        check_layout([','.join(word for word in THREE if word != absent)])


def test_pairs_apart_and_overlapping_types():
    for absent in THREE:
        pair = [word for word in THREE if word != absent]
        check_layout(pair)
        check_layout([absent, ','.join(pair)])
    check_layout(['lock_manager,queue_node', 'queue_node,cache_node', 'cache_node'])
    check_layout(THREE, {'CACHE_WRITE_POLICY': 'back'})


@traits(tier='default')
def test_watch_is_honoured_or_refused():
    for policy in ('through', 'back'):
        with started(env={'CACHE_WRITE_POLICY': policy}) as (_, client):
            for i, (write, body) in enumerate((w, b) for w in ('PING {}', 'SET {} v', 'XADD {} * f v') for b in ('SET {} v', 'XADD {} * f v')):
                client.cmd('WATCH', i)
                client.cmd(*write.format(i).split())
                assert (transaction(client, body.format(i)) is not None) == write.startswith('PING'), (write, body)
            client.cmd('XADD', 'stream', '*', 'f', 'v')
            client.cmd('SET', 'string', 'v')
            for watched, body in (('stream', 'SET done 1'), ('string', 'XADD done * f v'), ('absent', 'XADD done * f v')):
                client.cmd('WATCH', watched)
                assert 'STREAMS_WITH' in expect_error('CROSSGROUP', transaction, client, body)
            assert client.cmd('EXISTS', 'done') == 0
            client.cmd('WATCH', 'stream')
            assert transaction(client, 'DEL stream') == [1]


@traits(tier='default')
def test_streams_combine_with_topics_and_not_with_keys():
    with started() as (_, client):
        client.cmd('QUEUE.CREATE', 't', 'PARTITIONS', 1)
        assert transaction(client, 'XADD s 1-1 f v', 'QUEUE.PUBLISH t m') == ['1-1', 't:0:0']
        script = "redis.call('EXISTS', 's') redis.pcall('XADD', 's', '*', 'f', 'v') redis.call('EXPIRE', 's', 999) return redis.call(unpack(ARGV))"
        replies = pipelined(client, [('EVAL', script, 0, 'QUEUE.PUBLISH', 't', 'm'), ('INCR', 'k'), ('XLEN', 's')] * 5)
        assert replies == [reply for i in range(1, 6) for reply in (f't:0:{i}', i, i + 1)], replies
        assert client.cmd('EVAL', script, 1, 'copy', 'COPY', 's', 'copy') == 1
        assert client.cmd('EVAL', "for i = 1, 20000 do redis.call('XLEN', i) end return redis.call('DEL', 19000, 'copy')", 0) == 1
        for other in ('SET k v', 'DEL k', 'PUBLISH news x', 'LOCK.INFO r'):
            expect_error('CROSSGROUP', transaction, client, 'XADD never * f v', other)
            expect_error('CROSSGROUP', client.cmd, 'EVAL', script, 0, *other.split())
        assert 'STREAMS_WITH' in expect_error('CROSSGROUP', client.cmd, 'EVAL', "redis.call('INCR', 'k') redis.call('XLEN', 's')", 0)
        assert client.cmd('GET', 'k') == '6' and client.cmd('EXISTS', 'never') == 0
        expect_error('ERR', client.cmd, 'EVAL', CALL, 0, 'DBSIZE')


@traits(tier='default')
def test_the_cache_evicts_and_publishes_and_needs_no_queue_node():
    env = {'CACHE_MEMORY': '1mb', 'MAXMEMORY_POLICY': 'allkeys-lru'}
    with started(env=env) as (cluster, client), cluster.nodes[2].client() as subscriber:
        assert pipelined(client, [('XADD', f's{i}', '1-1', 'f', 'x' * 20_000) for i in range(100)]) == ['1-1'] * 100
        pipelined(client, [('RPUSH', f'l{i}', 'x' * 20_000) for i in range(100)])
        wait_for('lists to be evicted', lambda: len(scan(client, 'TYPE', 'list')) < 60)
        assert len(scan(client, 'TYPE', 'stream')) == 100
        assert client.cmd('FLUSHALL') == 'OK' and client.cmd('DBSIZE') == 0
        cluster.nodes[1].kill()
        subscriber.cmd('SUBSCRIBE', 'news')
        client.cmd('PUBLISH', 'news', 'x')
        assert subscriber.cmd_reply() == ['message', 'news', 'x']
        commands = ('SADD k v', 'TYPE k', 'PERSIST k', 'RENAME k l', 'DEL l', 'SCRIPT FLUSH')
        assert [retry(client.cmd, *command.split()) for command in commands] == [1, 'set', 0, 'OK', 1, 'OK']


def test_generic_commands_on_many_and_long_names():
    for policy in ('through', 'back'):
        with started(env={'CACHE_WRITE_POLICY': policy, 'GROUPS': '3'}) as (_, client):
            names = [*map(str, range(1500)), 'n' * 16384]
            client.cmd('SELECT', 1)
            pipelined(client, [('XADD', name, '*', 'f', 'v') for name in names] + [('SET', name, 'v') for name in names[:100]])
            assert client.cmd('EXISTS', 'absent', *names) == len(names) and client.cmd('RANDOMKEY') in names
            assert [client.cmd('COPY', 200, 0, *more) for more in ((), ('REPLACE',))] == [0, 1] and client.cmd('TYPE', 0) == 'stream'
            assert client.cmd('MOVE', 200, 3) == 1
            assert client.cmd('DEL', *names[200:]) == len(names) - 201
            assert client.cmd('FLUSHDB') == 'OK' and client.cmd('EXISTS', *names) == 0


# --- Random commands. S stands for the name of a stream, K for that of a string, and A for either.

COMMANDS = ['XADD S ID f v'] * 5 + ['SET K v'] * 3 + """XLEN S, XRANGE S - +, XREAD STREAMS S 0, GET K, DEL A, UNLINK A A A, EXISTS A, EXISTS A A A,
    TOUCH A, TYPE A, EXPIRE A 9000, EXPIRE A 9000 NX, EXPIRE A 9000 XX, EXPIRE A 0, PERSIST A, TTL A, EXPIRETIME A, OBJECT REFCOUNT A,
    RENAME S S, RENAME K K, RENAMENX S S, RENAMENX K K, XGROUP CREATE S g 0 MKSTREAM, XREADGROUP GROUP g c STREAMS S >""".split(',')
LISTINGS = ['DBSIZE', 'KEYS *']


def compare(ours, theirs, templates, names, depth, count=1000):
    rng = random.Random(count)
    names = {**names, 'A': names['S'] + names['K']}
    commands = [[rng.choice(names[word]) if word in names else f'{i}-1' if word == 'ID' else word for word in rng.choice(templates).split()]
                for i in range(count)]
    for at in range(0, count, depth):
        part = commands[at:at + depth]
        for i, (our, their) in enumerate(zip(pipelined(ours, part), pipelined(theirs, part)), at):
            assert our == their, f'{our} instead of {their} for the last of {[" ".join(c) for c in commands[max(0, i - 25):i + 1]]}'


def test_random_pipelines_as_redis():
    more = ['COPY S S', 'COPY S S REPLACE', 'COPY K K', 'SADD K m', 'SELECT 0', 'SELECT 1']
    for env, listings in (({}, [*LISTINGS, 'FLUSHDB']), ({'KEYSPACE': 'sharded'}, LISTINGS), ({'CACHE_WRITE_POLICY': 'back'}, [])):
        with Redis() as redis, Client(redis.port) as theirs, started(env=env) as (_, ours):
            compare(ours, theirs, COMMANDS + more + listings, {'S': ['{a}s', '{a}t'], 'K': ['{a}k', '{a}l']}, 50)


def test_random_commands_as_the_released_version():
    """A name can be both a string and a stream here."""
    for env in ({'GROUPS': '3'}, {'KEYSPACE': 'sharded', 'GROUPS': '8'}):
        with cluster_of(THREE, env, start=False) as old, started(env=env) as (_, ours):
            start_as(old, released('68e3423'))
            with old.nodes[0].client() as theirs:
                retry(theirs.cmd, 'CLUSTER.UPGRADE')
                wait_raised(old)
                compare(ours, theirs, [*COMMANDS, *LISTINGS, 'MOVE A 1'], {'S': list('abcd'), 'K': list('cdef')}, 1)


# --- STREAMS_WITH

def check_streams_are_with_keys(node):
    with node.client() as client:
        assert retry(client.cmd, 'XREAD', 'STREAMS', 's', 0) == [['s', [['1-1', ['f', 'v']]]]]
        assert transaction(client, 'XLEN s', 'SET k v') == [1, 'OK']
        assert client.cmd('CONFIG', 'GET', 'streams-with') == ['streams-with', 'cache']


def test_streams_with_cache_stays_with_the_cluster():
    with started(env=WITH_CACHE) as (cluster, client):
        client.cmd('QUEUE.PUBLISH', 's', 'A topic may have the name of a stream.')
        client.cmd('XADD', 's', '1-1', 'f', 'v')
        late, = newcomers(cluster, ['n4'], {'NODE_TYPE': 'lock_manager', 'STREAMS_WITH': 'queue'})
        retry(client.cmd, 'CLUSTER.ADD', f'n4@127.0.0.1:{late.peer}')
        late.start()
        assert late.wait(30) == 65 and 'STREAMS_WITH=queue is set, but the cluster was created with cache' in late.log()
        del late.env['STREAMS_WITH']
        late.start()
        cluster.wait_ready()
        check_streams_are_with_keys(late)
        with late.client() as other:
            assert as_map(other.cmd('QUEUE.INFO', 's'))['kind'] == 'queue'
        path = os.path.join(cluster.base, 'backup')
        back_up(cluster, path)
        cluster.nodes[2].terminate()
        for reseed in (lambda new: restore(path, new), lambda new: rescue(cluster.nodes[2].data, new, '--yes')):
            with Cluster(1, start=False) as new:
                reseed(new)
                new.start()
                check_streams_are_with_keys(new.nodes[0])


@traits(tier='default')
def test_a_cluster_is_not_created_until_its_nodes_agree_on_streams_with():
    with cluster_of(THREE, WITH_CACHE, start=False) as cluster:
        odd = cluster.nodes[1]
        del odd.env['STREAMS_WITH']
        for node in cluster.nodes:
            node.start()
        wait_for('all nodes to name the setting', lambda: all('set the same STREAMS_WITH' in node.log() for node in cluster.nodes))
        odd.kill()
        odd.env.update(WITH_CACHE)
        cluster.start()
        assert cluster_version(odd) >= FLOOR


# --- Job queues

def check_bullmq(cluster):
    check_program(javascript('bullmq.mjs'), 'priorities, flows, queueEvents', url=f'redis://127.0.0.1:{cluster.nodes[0].resp}')


def check_cache_only(env):
    with started(['cache_node'], {'REQUEST_TIMEOUT': '60000', **env}) as (cluster, _):
        check_bullmq(cluster)
        check_program(python('celery', 'celery_tasks.py'), 'results, control, events', celery_worker('celery_tasks'),
                      url=f'redis://127.0.0.1:{cluster.nodes[0].resp}')


def test_job_queues_on_cache_nodes():
    check_cache_only({})


def test_job_queues_on_cache_nodes_with_the_redis_store():
    needs_raft('it configures the store of one node')
    with tempfile.TemporaryDirectory() as base, RedisState(base) as redis:
        check_cache_only(redis.of_node('n1'))


def test_bullmq_on_three_types():
    with started(env={'REQUEST_TIMEOUT': '60000', **WITH_CACHE}) as (cluster, _):
        check_bullmq(cluster)
