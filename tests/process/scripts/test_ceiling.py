"""Scripts finish what they finish on Redis, and only WORK_CEILING and SCRIPT_MEMORY stop them."""
from harness import CALM, MEMORY_SLACK, SLOW, Cluster, expect_error, needs_one_program, retry, wait_for, wait_raised
from resp import RespError, encode
from traits import traits

TRAITS = traits(pbft=True)

MIB = 1024 * 1024
REACHED = 'synaxis_ceiling_reached_total'
WRITE_THEN_LOOP = "redis.call('INCR', KEYS[1]) for i = 1, tonumber(ARGV[1]) do end return 1"
# This reaches SCRIPT_MEMORY at once, so it can be used with a WORK_CEILING under which no restraint expires.
WRITE_THEN_GROW = "redis.call('INCR', KEYS[1]) local s = 'x' for i = 1, tonumber(ARGV[1]) do s = s .. s end return 1"
LASTING_RESTRAINTS = {'WORK_CEILING': '100000', 'SCRIPT_MEMORY': '16mb'}


def cluster_with(count, **env):
    return Cluster(count, env={**CALM, **env})


def connect(cluster):
    """Returns a client once the first database follows the nodes' settings."""
    wait_raised(cluster)
    for node in cluster.all:
        retry(node.client().cmd, 'EVAL', 'return 1', 0)
    return cluster.nodes[0].client(timeout=120)


def outcome(client, *command):
    try:
        return client.cmd(*command)
    except RespError as error:
        return error.word


def test_scripts_beyond_the_former_limits():
    with cluster_with(1) as cluster, connect(cluster) as client:
        text = ('local n = 0 ' + 'if n >= 0 and KEYS then n = n + 1 end ' * 27000 + 'return n').ljust(MIB)
        assert client.cmd('EVAL', text, 0) == 27000
        assert client.cmd('EVALSHA', client.cmd('SCRIPT', 'LOAD', text), 0) == 27000
        assert 'at most' in expect_error('ERR', client.cmd, 'EVAL', text + ' ', 0)
        assert client.cmd('EVAL', WRITE_THEN_LOOP, 1, 'n', 3e7) == 1
        assert client.cmd('EVAL', "redis.call('DEL', 'n') return ('abcde'):rep(2 ^ 20)", 0) == 'abcde' * MIB
        nested = 'local t = 7 for i = 1, tonumber(ARGV[1]) do t = {t} end return t'
        for depth in (250, 251):
            reply = client.cmd('EVAL', nested, 0, depth)
            for _ in range(250):
                reply, = reply
            assert reply == 7 if depth == 250 else 'stack limit' in reply.text
        assert cluster.nodes[0].metric(REACHED) == 0


@traits(tier='full')
def test_the_largest_values_pass_through_a_script():
    script = '''local job = {data = ('12345678'):rep(2 ^ 23)}
                return cmsgpack.unpack(cmsgpack.pack(cjson.decode(cjson.encode(job)))).data == job.data'''
    with cluster_with(1, SCRIPT_MEMORY='1gb') as cluster, connect(cluster) as client:
        before = cluster.nodes[0].memory_kib()
        assert client.cmd('EVAL', script, 0) == 1
        assert MEMORY_SLACK > 1 or cluster.nodes[0].memory_kib() - before < 64 * 1024


def test_similar_long_strings_take_linear_work():
    """Lua's own hash ignores the bytes in which these strings differ, and would compare 25 GB."""
    script = '''local text, seen, all = ('x'):rep(2000), {}, {}
                for i = 1, 5000 do all[i] = (10000 + i) .. text seen[all[i]] = i end
                table.sort(all)
                local joined, at, found = table.concat(all, ','), 0, 0
                while at do at, found = joined:find(',', at + 1, true), found + 1 end
                return {seen[10007 .. text], found}'''
    with cluster_with(1, WORK_CEILING='100ms') as cluster, connect(cluster) as client:
        assert client.cmd('EVAL', script, 0) == [7, 5000]


def test_the_memory_ceiling_counts_no_garbage():
    keep = "local t, s = {}, ('12345678'):rep(2 ^ 17) for i = 1, 100 do t[i % ARGV[1]] = s .. i end return 1"
    with cluster_with(1, SCRIPT_MEMORY='40mb') as cluster, connect(cluster) as client:
        assert client.cmd('EVAL', keep, 0, 28) == 1
        assert 'SCRIPT_MEMORY' in expect_error('ERR', client.cmd, 'EVAL', keep, 0, 40)
        endless_reply = "local t = {('x'):rep(1000)} t[2] = t t[3] = t return t"
        assert 'SCRIPT_MEMORY' in expect_error('ERR', client.cmd, 'EVAL', endless_reply, 0)


@traits(tier='full')
def test_a_replay_stops_where_the_run_stopped():
    with cluster_with(3, WORK_CEILING='10ms') as cluster:
        client = connect(cluster)
        error = expect_error('ERR', client.cmd, 'EVAL', "while true do redis.call('INCR', 'n') end", 0)
        assert 'WORK_CEILING' in error and 'What it wrote stays' in error
        count = client.cmd('GET', 'n')
        assert outcome(client, 'EVAL', WRITE_THEN_LOOP, 1, 'k', 3e7) == 'ERR'
        for node in cluster.all:
            wait_for('the metric', lambda: node.metric(REACHED) == 2)
            wait_for('the log line', lambda: error.split()[-1] + ' was stopped at WORK_CEILING' in node.log())
        for node in cluster.all:
            node.kill()
            node.env['WORK_CEILING'] = '1000'
        cluster.start()
        client = connect(cluster)
        assert client.cmd('GET', 'n') == count
        assert client.cmd('EVAL', WRITE_THEN_LOOP, 1, 'k', 3e7) == 1


@traits(tier='full')
def test_under_pbft_one_member_cannot_choose_the_ceiling():
    votes = {f'n{i + 1}': {'SCRIPT_MEMORY': size} for i, size in enumerate(('16mb', '64mb', '64mb', '3gb'))}
    with Cluster(4, env=CALM, per_node=votes, pbft=True) as cluster, connect(cluster) as client:
        assert outcome(client, 'EVAL', WRITE_THEN_GROW, 1, 'k', 23) == 1
        assert outcome(client, 'EVAL', WRITE_THEN_GROW, 1, 'k', 26) == 'ERR'


@traits(tier='full')
def test_ordinary_scripts_wait_for_a_long_one():
    """The long script spends its group's budget many times over, and runs for longer than REQUEST_TIMEOUT."""
    with cluster_with(3, WORK_CEILING='1500') as cluster, connect(cluster) as client:
        others = [cluster.nodes[i % 3].client(timeout=120) for i in range(30)]
        client.send(encode('EVAL', WRITE_THEN_LOOP, 1, 'n', 1e15))
        for other in others:
            other.send(encode('EVAL', WRITE_THEN_LOOP, 1, 'n', 1) * 3)
        assert [other.cmd_reply(120 * SLOW) for other in others for _ in range(3)] == [1] * 90
        assert 'WORK_CEILING' in expect_error('ERR', client.cmd_reply, 120 * SLOW)


@traits(tier='full')
def test_a_transaction_says_whether_its_writes_remain():
    needs_one_program('earlier releases skip the remaining commands', since=13)
    with cluster_with(1, WORK_CEILING='10ms') as cluster, connect(cluster) as client:
        client.cmd('SET', 'bits', 'x' * 1000000)
        for writes in (False, True):
            client.cmd('MULTI')
            for command in [('RPUSH', 'list', 'a')] * writes + [('BITCOUNT', 'bits')] * 1000:
                client.cmd(*command)
            if writes:
                assert 'writes remain' in client.cmd('EXEC')[-1].text
            else:
                assert 'nothing was done' in expect_error('LIMIT', client.cmd, 'EXEC')
        assert client.cmd('LLEN', 'list') == 1 and cluster.nodes[0].metric(REACHED) >= 2


@traits(tier='full')
def test_many_clients_with_one_runaway_script_reach_the_ceiling_a_few_times():
    with cluster_with(3, **LASTING_RESTRAINTS) as cluster, connect(cluster) as other:
        clients = [cluster.nodes[i % 3].client(timeout=60) for i in range(100)]
        for case, (keys_vary, arguments_vary, runs) in enumerate(((0, 0, 2), (1, 0, 3), (0, 1, 3), (1, 1, 4))):
            script = WRITE_THEN_GROW + ' ' * case
            calls = [('EVAL', script, 1, f'{case}:{i * keys_vary}', 50 + i * arguments_vary) for i in range(100)]
            for client, call in zip(clients, calls):
                client.send(encode(*call))
            assert sorted(client.read().word for client in clients) == ['BUSY'] * (100 - runs) + ['ERR'] * runs
            assert sum(int(count or 0) for count in other.cmd('MGET', *{call[3] for call in calls})) == runs
            assert runs == 4 or other.cmd('EVAL', script, 1, 'ordinary', 3) == 1
            for command in (('MULTI',), ('SET', 'before', 1), calls[0]):
                other.cmd(*command)
            assert outcome(other, 'EXEC') == 'BUSY' and other.cmd('EXISTS', 'before') == 0


def test_a_restraint_spares_ordinary_calls_and_expires():
    loop = "for i = 1, tonumber(redis.call('GET', 'size')) do end return redis.call('INCR', 'done')"
    with cluster_with(1, WORK_CEILING='10ms') as cluster, connect(cluster) as client:
        def given_up():
            client.cmd('SET', 'size', 1e12)
            return outcome(client, 'EVAL', loop, 0) == 'BUSY'
        wait_for('a repeated call to be given up', given_up)
        client.cmd('SET', 'size', 100)
        assert client.cmd('EVAL', loop, 0) == 1
        client.cmd('SET', 'size', 1e6)
        assert client.cmd('EVAL', loop, 0, 'another call') == 2
        wait_for('the restraint to expire', lambda: outcome(client, 'EVAL', loop, 0) == 3)
        # A trial never stops a script that has written.
        writer = "redis.call('INCR', 'begun') " + loop
        for size, expected in ((1e12, 'ERR'), (1e6, 4)):
            client.cmd('SET', 'size', size)
            assert outcome(client, 'EVAL', writer, 0) == expected


def test_the_arguments_of_one_call_count_against_script_memory():
    repeats = "local s, t = string.rep('x', 2^20), {} for i = 1, 100 do t[i] = s end return redis.call('SREM', 'set', unpack(t))"
    with cluster_with(1, SCRIPT_MEMORY='64mb') as cluster, connect(cluster) as client:
        assert 'SCRIPT_MEMORY' in expect_error('ERR', client.cmd, 'EVAL', repeats, 0)
        assert client.cmd('EVAL', "return {ok = string.rep('x', 100000)}", 0) == 'x' * 100000


def test_a_transaction_ends_when_the_read_of_its_script_is_refused():
    with cluster_with(1) as cluster, connect(cluster) as client:
        client.cmd('SADD', 'set', 'member')
        client.cmd('MULTI')
        client.cmd('EVAL', "return redis.call('SRANDMEMBER', 'set', -100000000)", 0)
        client.cmd('DEL', 'set')
        assert 'nothing was done' in expect_error('LIMIT', client.cmd, 'EXEC')
        assert client.cmd('EXISTS', 'set') == 1


def test_xdelex_pays_for_the_groups_that_it_moves():
    with cluster_with(1, WORK_CEILING='10ms') as cluster, connect(cluster) as client:
        def repeat(call):
            for first in range(1, 3001, 500):
                client.cmd('EVAL', f'for i = {first}, {first + 499} do redis.call({call}) end', 1, 's')
        repeat("'XADD', 's', i, 'f', 'v'")
        repeat("'XGROUP', 'CREATE', 's', i, 0")
        assert outcome(client, 'XDELEX', 's', 'IDS', 3000, *range(1, 3001)) == 'LIMIT'
        assert client.cmd('XDELEX', 's', 'IDS', 200, *range(1, 201)) == [1] * 200
