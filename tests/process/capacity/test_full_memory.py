"""Tests Redis' rule for a full memory: a script or transaction is refused before its first write, or not at all."""
from harness import CALM, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import Client
from streams_compare import Redis
from support.large_values import MIB, pipeline, transaction
from traits import traits

TRAITS = traits(pbft=True)

SMALL = {**CALM, 'CACHE_MEMORY': '8mb'}
ALLOW_OOM = '#!lua flags=allow-oom\n'
GROW = "return redis.call('SETRANGE', KEYS[1], ARGV[1], 'x')"
STORE = "return redis.call('RPUSH', 'results', 'r')"


def is_aborted_for_memory(client, commands):
    """Sends a transaction. The error OOM is the reply to a queued command, or part of the reply to EXEC."""
    replies = pipeline(client, [('MULTI',), *commands, ('EXEC',)])
    return str(replies[-1]).startswith('EXECABORT') and any('OOM ' in str(reply) for reply in replies)


def prepare(cluster):
    wait_raised(cluster)
    with cluster.nodes[0].client() as client:
        retry(client.cmd, 'SET', 'counter', 100)


def wait_for_bound(client):
    """Waits until the group may use most of CACHE_MEMORY, and no more."""
    def has_bound():
        fits, exceeds, _ = pipeline(client, [('SETRANGE', 'probe', 6 * MIB, 'x'), ('SETRANGE', 'probe', 9 * MIB, 'x'),
                                             ('DEL', 'probe')])
        return isinstance(fits, int) and str(exceeds).startswith('OOM')
    wait_for('the memory bound', has_bound)


def outcomes(client):
    client.cmd('SET', 'counter', 100)
    client.cmd('RPUSH', 'jobs', *range(100))
    client.cmd('XADD', 'events', '*', 'a', 1)
    client.cmd('SETRANGE', 'ballast', 6 * MIB, 'x')
    client.cmd('CONFIG', 'SET', 'maxmemory', '4mb')
    wait_for('the new limit', lambda: str(pipeline(client, [('RPUSH', 'probe', 1)])[0]).startswith('OOM'))
    firsts = ("'GET', 'counter'", "'INCR', 'counter'", "'LPOP', 'jobs'", "'DEL', 'absent'", "'EXPIRE', 'jobs', 999",
              "'RPUSH', 'jobs', 'new'", "'XADD', 'events', '*', 'a', 1", "'PUBLISH', 'channel', 1")
    bodies = ['return 1', STORE, "redis.pcall('SET', 'new', 1) " + STORE]
    bodies += [f'redis.call({first}) {STORE}' for first in firsts]
    results = {}
    for text in [line + body for line in ('', '#!lua\n', ALLOW_OOM, '#!lua flags=no-writes\n') for body in bodies]:
        reply, *state = pipeline(client, [('EVAL', text, 0), ('GET', 'counter'), ('LLEN', 'jobs'), ('XLEN', 'events')])
        results[text] = str(reply).split()[0], state
    return results


def test_scripts_are_refused_as_in_redis():
    with Redis('--maxmemory', '8mb') as redis, Client(redis.port) as reference, Cluster(1, SMALL) as cluster:
        prepare(cluster)
        with cluster.nodes[0].client() as client:
            wait_for_bound(client)
            expected = outcomes(reference)
            for text, outcome in outcomes(client).items():
                assert outcome == expected[text], (text, outcome, expected[text])
            for each in reference, client:
                expect_error('OOM', each.cmd, 'EVAL', "redis.call('RPOPLPUSH', 'jobs', 'active') " + STORE, 0)
            for commands in ([('DEL', 'jobs'), ('SET', 'new', 1)], [('EVAL', STORE, 0), ('DEL', 'jobs')]):
                assert is_aborted_for_memory(client, commands)
            assert transaction(client, [('DEL', 'jobs'), ('DEL', 'ballast')]) == [1, 1]


def test_producers_stop_at_the_limit_and_consumers_finish():
    produce = "redis.call('INCR', 'counter') return redis.call('RPUSH', 'jobs', ARGV[1])"
    consume = "return redis.call('RPUSH', 'results', redis.call('LPOP', 'jobs') .. ('r'):rep(10000))"
    with Cluster(1, SMALL) as cluster, cluster.nodes[0].client(timeout=60) as client:
        prepare(cluster)
        wait_for_bound(client)
        pipeline(client, [('EVAL', produce, 0, 'j' * 100000)] * 100)
        jobs = client.cmd('LLEN', 'jobs')
        assert 50 < jobs < 80 and int(client.cmd('GET', 'counter')) == 100 + jobs, jobs
        expect_error('OOM', client.cmd, 'MSET', 'counter', 0, 'new', 'x' * 3 * MIB)
        assert client.cmd('GET', 'counter') != '0'
        assert pipeline(client, [('EVAL', consume, 0)] * jobs) == list(range(1, jobs + 1))


def test_a_transaction_that_has_written_runs_to_its_end():
    with Cluster(1, SMALL) as cluster, cluster.nodes[0].client(timeout=60) as client:
        prepare(cluster)
        wait_for_bound(client)
        grow = ('SETRANGE', 'big', 30 * MIB, 'x')
        assert is_aborted_for_memory(client, [grow, ('INCR', 'counter')])
        assert transaction(client, [('INCR', 'counter'), grow, ('SADD', 'set', 1)]) == [101, 30 * MIB + 1, 1]


@traits(tier='full')
def test_the_overdraft_bounds_the_sum_of_scripts():
    with Cluster(1, SMALL) as cluster, cluster.nodes[0].client(timeout=60) as client:
        prepare(cluster)
        wait_for_bound(client)
        client.cmd('EVAL', ALLOW_OOM + GROW, 1, 0, 10 * MIB)
        for text in ALLOW_OOM + STORE, "redis.call('DEL', 'counter') " + STORE:
            expect_error('OOM', client.cmd, 'EVAL', text, 0)
        assert is_aborted_for_memory(client, [('DEL', 'counter'), ('EVAL', STORE, 0)])
        assert is_aborted_for_memory(client, [('DEL', 'counter'), ('XADD', 'new', '*', 'a', 1)])
        assert client.cmd('EVAL', "return redis.call('GET', 'counter')", 0) == '100'
        client.cmd('DEL', 0)
        assert client.cmd('EVAL', ALLOW_OOM + STORE, 0) == 1


def test_writes_after_a_large_one_wait_for_eviction():
    with Cluster(1, {**SMALL, 'MAXMEMORY_POLICY': 'allkeys-lru'}) as cluster, cluster.nodes[0].client(timeout=60) as client:
        prepare(cluster)
        retry(client.cmd, 'SETRANGE', 'probe', 20 * MIB, 'x', words=('OOM',))
        commands = [('SETRANGE', key, 50 * MIB, 'x') for key in range(3)] + [('EVAL', GROW, 1, 'last', 50 * MIB)]
        assert pipeline(client, commands) == [50 * MIB + 1] * 4


def test_a_refused_stream_read_frees_no_memory_outside_the_log():
    """The deleted large value stays in memory for a minute. If only the leader dropped it, the replicas would differ."""
    with Cluster(1, {**CALM, 'CACHE_MEMORY': '12mb', 'GROUPS': '1'}) as cluster, cluster.nodes[0].client(timeout=60) as client:
        needs_raft('the leader checks a read before it proposes it')
        prepare(cluster)
        client.cmd('SET', 'large', 'x' * 2 * MIB)
        client.cmd('EVAL', """for i = 1, 20010 do redis.call('XADD', 's', '*', 'a', 'b') end
                              redis.call('XGROUP', 'CREATE', 's', 'g', 0)
                              redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 20000, 'STREAMS', 's', '>')
                              for i = 1, 20 do redis.call('SET', i, string.rep('x', 500000)) end""", 0)
        client.cmd('DEL', 'large')
        used = cluster.nodes[0].metric('synaxis_cache_memory_bytes')
        pipeline(client, [('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>')])
        assert cluster.nodes[0].metric('synaxis_cache_memory_bytes') >= used
