"""Tests server and connection commands inside MULTI, and transactions on a full memory."""
from harness import Cluster, expect_error, wait_for, wait_raised
from resp import RespError, as_map
from support.transactions import together
from traits import traits

TRAITS = traits(pbft=True)


def test_server_commands_run_in_order_after_the_commit():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        for proto, database, policy in (2, 0, 'volatile-lru'), (3, 5, 'volatile-ttl'):
            with cluster.nodes[0].client(proto) as client:
                client.cmd('SELECT', database)
                got = together(client, ('CLIENT', 'GETNAME'), ('INCR', 'n'), ('CLIENT', 'SETNAME', 'a'),
                               ('CONFIG', 'SET', 'maxmemory-policy', policy), ('CONFIG', 'GET', 'maxmemory-policy'),
                               ('CONFIG', 'SET', 'maxmemory', 'x'), ('INFO',), ('PUBSUB', 'NUMSUB', 'c'),
                               ('CLIENT', 'GETNAME'), ('GET', 'n'))
                assert got[:4] == [None, 1, 'OK', 'OK'] and as_map(got[4]) == {'maxmemory-policy': policy}, got
                assert isinstance(got[5], RespError) and 'redis_version' in got[6], got
                assert got[7:] == [['c', 0], 'a', '1'], got
                assert together(client, *[('CLIENT', 'GETNAME')] * 200) == ['a'] * 200


def test_server_commands_of_an_aborted_transaction_have_no_effect():
    with Cluster(1) as cluster, cluster.nodes[0].client(3) as client:
        wait_raised(cluster)
        client.send(b'SUBSCRIBE c\r\n')
        client.read_push()
        commands = ('CLIENT', 'SETNAME', 'a'), ('UNSUBSCRIBE', 'c')
        client.cmd('WATCH', 'k')
        client.cmd('SET', 'k', 1)
        assert together(client, *commands) is None
        for refused in 'SHUTDOWN', 'SAVE', 'CLIENT REPLY OFF', 'CLIENT TRACKING ON', 'SUBSCRIBE d':
            assert client.cmd('MULTI') == 'OK' and client.cmd(*commands[0]) == 'QUEUED'
            assert 'Command not allowed inside a transaction' in expect_error('ERR', client.cmd, *refused.split())
            expect_error('EXECABORT', client.cmd, 'EXEC')
        assert client.cmd('CLIENT', 'GETNAME') is None and client.cmd('PUBSUB', 'NUMSUB', 'c') == ['c', 1]
        assert together(client, *commands) == ['OK', ['unsubscribe', 'c', 0]]


def test_a_full_memory_aborts_a_transaction():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        assert client.cmd('SET', 'k', 1) == 'OK'
        assert client.cmd('MULTI') == 'OK' and client.cmd('SET', 'new', 1) == 'QUEUED'
        with cluster.nodes[0].client() as admin:
            admin.cmd('CONFIG', 'SET', 'maxmemory', 1)
            wait_for('the limit', lambda: is_refused(admin, b'RPUSH list x\r\n'))
        assert 'OOM' in expect_error('EXECABORT', client.cmd, 'EXEC')
        assert together(client, ('GET', 'k'), ('DEL', 'new')) == ['1', 0]
        client.cmd('MULTI')
        wait_for('a refusal', lambda: is_refused(client, b'SET new 1\r\n'))
        expect_error('EXECABORT', client.cmd, 'EXEC')


def is_refused(client, line):
    client.send(line)
    return getattr(client.read(), 'word', None) == 'OOM'
