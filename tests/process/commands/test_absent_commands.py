"""Tests the errors of the Redis commands that Synaxis leaves out, and ACL rules that name them."""
import os

from harness import Cluster, expect_error, retry, wait_for, wait_raised
from resp import Client, RespError
from streams_compare import Redis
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
