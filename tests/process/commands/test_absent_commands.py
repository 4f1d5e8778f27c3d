"""Tests the errors of the Redis commands that Synaxis leaves out, and ACL rules that name them."""
import os

from harness import Cluster, expect_error, needs_one_program, needs_raft, released, retry, wait_for, wait_raised
from resp import Client, RespError
from streams_compare import Redis
from support.keyspace import check_redissons_probe
from traits import traits

TRAITS = traits(pbft=True)

ABSENT = {'pfselftest': 'debugging',
          'MIGRATE h 1 k 0 1': 'MIGRATE', 'JSON.SET k $ 1': 'modules',
          'ft.search i q': 'modules', 'BGSAVE': 'persistence', 'REPLICAOF no one': 'replication'}
REFUSED = {'FCALL f 0': 'functions', 'FUNCTION LIST': 'functions', 'MODULE LOAD x': 'modules'}
RULES = '-debug +pfadd -@geo -config|rewrite -cluster|failover +debug|sleep -@json +json.get -SLAVEOF'.split()


def test_errors_say_what_is_not_supported():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for line, topic in {**ABSENT, **REFUSED}.items():
            words = line.split()
            alone = expect_error('ERR', client.cmd, *words)
            in_script = expect_error('ERR', client.cmd, 'EVAL', 'return redis.call(unpack(ARGV))', 0, *words)
            assert client.cmd('MULTI') == 'OK'
            queued = expect_error('ERR', client.cmd, *words)
            expect_error('EXECABORT', client.cmd, 'EXEC')
            assert all(topic in error for error in (alone, in_script, queued)), (alone, in_script, queued)
            assert 'does not support' in in_script and 'does not support' in queued
            if line in ABSENT:
                assert queued == f'{alone}. Command not allowed inside a transaction'
                assert alone.startswith(f"ERR unknown command '{words[0]}', with args beginning with: "), alone
                assert in_script.startswith('ERR Unknown Redis command called from script'), in_script
        for typo in ('PFAD', 'JSON.', 'GEO'):
            assert 'support' not in expect_error('ERR unknown command', client.cmd, typo)


def test_acl_rules_may_name_absent_commands():
    with Cluster(1, start=False) as cluster:
        node = cluster.nodes[0]
        path = node.env['ACL_FILE'] = os.path.join(cluster.base, 'users.acl')
        with open(path, 'w', encoding='utf-8') as stream:
            stream.write(f'user default on nopass ~* &* +@all\nuser app on nopass ~* +get {" ".join(RULES)}\n')
        cluster.start()
        wait_raised(cluster)
        with node.client() as client:
            wait_for('the file to be loaded', lambda: 'app' in retry(client.cmd, 'ACL', 'USERS'))
            assert ' '.join(RULES).lower() in ' '.join(client.cmd('ACL', 'LIST'))
            assert client.cmd('ACL', 'DRYRUN', 'app', 'GET', 'k') == 'OK'
            assert client.cmd('ACL', 'DRYRUN', 'app', 'PFADD', 'k') == 'OK'
            assert client.cmd('ACL', 'SETUSER', 'app', '+cluster|failover') == 'OK'
            for command in (('SET', 'k', 'v'), ('CLUSTER', 'INFO')):
                assert client.cmd('ACL', 'DRYRUN', 'app', *command) != 'OK', 'an absent name granted something else'
            for typo in ('-debgu', '+pfad', '-@geoo', '-config|rewrit', '-cluster|failove', '-debug|sleep', '+json.'):
                assert 'Unknown command' in expect_error('ERR', client.cmd, 'ACL', 'SETUSER', 'app', typo), typo


def test_acl_rules_may_name_everything_that_redis_has():
    with Redis() as redis, Client(redis.port) as theirs, Cluster(1) as cluster, cluster.nodes[0].client() as ours:
        wait_raised(cluster)
        refused = []
        for name in theirs.cmd('COMMAND', 'LIST') + [f'@{category}' for category in theirs.cmd('ACL', 'CAT')]:
            try:
                ours.cmd('ACL', 'SETUSER', 'app', f'+{name}', f'-{name}', 'reset')
            except RespError:
                refused.append(name)
        assert not refused, sorted(refused)


@traits(tier='full')
def test_scripts_of_version_8_get_the_errors_of_its_release():
    needs_one_program('the test chooses the releases itself')
    needs_raft('the version rises by itself')
    lines = [*'PFADD PFDEBUG GEOSEARCH HGETEX MSETEX DUMP MIGRATE WAITAOF BGSAVE'.split(), 'BITCOUNT k x', 'BITPOS k 1 x']

    def errors(node):
        with node.client() as client:
            return [retry(client.cmd, 'EVAL', 'return cjson.encode(redis.pcall(unpack(ARGV)))', 0, *line.split()) for line in lines]

    with Cluster(1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(released('68e3423'))
        cluster.wait_ready()
        wait_raised(cluster)
        expected = errors(node)
        node.terminate()
        cluster.start()
        assert errors(node) == expected
        check_redissons_probe(node)


@traits(tier='full')
def test_an_older_node_follows_rules_that_name_absent_commands():
    needs_one_program('the test chooses the releases itself')
    needs_raft('the rules are stored in the same way')
    with Cluster(3, start=False) as cluster:
        older, newer = cluster.nodes[:2]
        for node in cluster.nodes:
            node.start(released('a027c02'))
        cluster.wait_ready()
        wait_raised(cluster)
        newer.terminate()
        cluster.start()
        with newer.client() as writer, older.client() as reader:
            assert retry(writer.cmd, 'ACL', 'SETUSER', 'app', 'on', 'nopass', '~*', '+get', *RULES) == 'OK'
            wait_for('the older node to know the user', lambda: 'app' in retry(reader.cmd, 'ACL', 'USERS'))
            assert retry(reader.cmd, 'ACL', 'SETUSER', 'app', '+strlen') == 'OK'
            wait_for('equal users', lambda: retry(writer.cmd, 'ACL', 'LIST') == retry(reader.cmd, 'ACL', 'LIST'))
            assert ' '.join(RULES).lower() in ' '.join(reader.cmd('ACL', 'LIST'))
            assert retry(reader.cmd, 'AUTH', 'app', 'any') == 'OK'
            assert retry(reader.cmd, 'GET', 'k') is None
            expect_error('NOPERM', reader.cmd, 'SET', 'k', 'v')
