"""The parts of Redis 7.4's script API that Redis 7.0, the oracle of the other tests, lacks or answers differently."""
from harness import Cluster, expect_error, retry, wait_raised
from traits import traits

TRAITS = traits(pbft=True)


def test_acl_check_cmd_follows_the_rules_of_the_caller():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)

        def check(line):
            return client.cmd('EVAL', 'return tostring(redis.acl_check_cmd(unpack(ARGV)))', 0, *line.split())
        assert check('FLUSHALL') == 'true'
        retry(client.cmd, 'ACL', 'SETUSER', 'bob', 'on', 'nopass', '+eval', '+set', '+exists', '+publish', '+config|get', '~x*', '&news')
        client.cmd('SELECT', 3)
        retry(client.cmd, 'AUTH', 'bob', 'any')
        assert [check(line) for line in ('set xx 1', 'PUBLISH news a', 'CONFIG GET port')] == ['true'] * 3
        assert [check(line) for line in ('SET yy 1', 'HSET xx f 1', 'PUBLISH other a', 'CONFIG SET a b')] == ['false'] * 4
        assert client.cmd('EXISTS', 'xx') == 0
        for line, text in {'NOSUCH a': 'Invalid command', 'SET': 'Wrong number', '': 'at least one argument'}.items():
            assert text in expect_error('ERR', check, line)


def test_version_clock_and_connection_commands():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)

        def run(script):
            return client.cmd('EVAL', script, 0)
        text, number = run('return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}')
        assert f'redis_version:{text}\r' in client.cmd('INFO') and number.to_bytes(3, 'big') == bytes(map(int, text.split('.')))
        spin = 'local start, n = os.clock(), 0 while os.clock() - start < 0.001 do n = n + 1 end return n'
        assert run(spin) == run(spin) > 100
        assert run("return {redis.call('SELECT', 0), redis.call('WAIT', 9, 0), redis.call('WAITAOF', 1, 9, 0)}") == ['OK', 0, [0, 0]]
        assert 'out of range' in expect_error('ERR', run, "redis.call('SELECT', 16)")
        assert 'another database' in expect_error('ERR', run, "redis.call('SELECT', 1)")
