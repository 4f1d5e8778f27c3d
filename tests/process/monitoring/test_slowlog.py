"""Tests SLOWLOG and LATENCY."""
import contextlib

from harness import Cluster, acquire, expect_error, wait_for, wait_raised
from resp import encode
from traits import traits

TRAITS = traits(pbft=True)


@contextlib.contextmanager
def logging_node(threshold_us):
    with Cluster(1) as cluster, cluster.nodes[0].client(3, timeout=60) as client:
        wait_raised(cluster)
        client.cmd('CONFIG', 'SET', 'slowlog-log-slower-than', threshold_us)
        yield cluster.nodes[0], client


def logged(client):
    return [entry[3] for entry in client.cmd('SLOWLOG', 'GET', -1)]


def test_entries_are_shortened_and_bounded():
    with logging_node(0) as (_, client):
        client.cmd('SELECT', 3)
        members = [str(i) for i in range(31)]
        for sent, shown in ((members[:30], members[:30]), (members, members[:29] + ['... (2 more arguments)']),
                            (['', 'x' * 128, 'x' * 129], ['', 'x' * 128, 'x' * 128 + '... (1 more bytes)'])):
            client.cmd('SADD', 's', *sent)
            assert logged(client)[0] == ['SADD', 's', *shown]
        for limit, length in (10**6, 4096), (3, 3), (0, 0):
            client.cmd('CONFIG', 'SET', 'slowlog-max-len', limit)
            client.send(b'PING\r\n' * 4200)
            assert all(client.cmd_reply() == 'PONG' for _ in range(4200))
            assert client.cmd('SLOWLOG', 'LEN') == length
        expect_error('ERR', client.cmd, 'CONFIG', 'SET', 'slowlog-max-len', -1)
        for threshold_us in -1, 10**12:
            client.cmd('CONFIG', 'SET', 'slowlog-max-len', 9, 'slowlog-log-slower-than', threshold_us)
            assert client.cmd('SET', 'k', 1) == 'OK' and not logged(client)


def test_secrets_are_not_shown():
    with logging_node(0) as (node, client), node.client() as limited:
        client.cmd('ACL', 'SETUSER', 'u', 'on', '>hunter2', '+slowlog')
        limited.cmd('AUTH', 'u', 'hunter2')
        limited.cmd('HELLO', 2, 'AUTH', 'u', 'hunter2')
        expect_error('ERR', client.cmd, 'CONFIG', 'SET', 'requirepass', 'hunter2')
        acquire(client, 'r', 'OWNER', 'o', 'KEY', 'hunter2' * 3)
        client.cmd('SET', 'k', 'v')
        assert logged(limited)[0] == ['SET', '... (2 more arguments)']
        entries = logged(client)
        assert 'hunter2' not in str(entries), entries
        assert {e[0] for e in entries if '(redacted)' in e} == {'ACL', 'AUTH', 'HELLO', 'CONFIG', 'LOCK.ACQUIRE'}


def test_a_long_script_is_slow_and_a_blocked_client_is_not():
    script = 'for i = 1, 10000000 do end'
    with logging_node(2000) as (node, client), node.client() as waiter:
        client.cmd('CONFIG', 'SET', 'latency-monitor-threshold', 2)
        client.cmd('CLIENT', 'SETNAME', 'me')
        waiter.send(encode('BLPOP', 'list', 0))
        wait_for('the client to block', lambda: 'blocked_clients:1' in client.cmd('INFO', 'clients'))
        client.cmd('EVAL', script, 0)
        entry = client.cmd('SLOWLOG', 'GET', 1)[0]
        assert entry[2] >= 2000 and entry[3] == ['EVAL', script, '0'] and entry[5] == 'me', entry
        client.cmd('RPUSH', 'list', 'x')
        assert waiter.cmd_reply() == ['list', 'x'] and 'BLPOP' not in str(logged(client))
        (name, second, latest_ms, worst_ms), = client.cmd('LATENCY', 'LATEST')
        assert name == 'command' and worst_ms * 1000 >= entry[2]
        assert client.cmd('LATENCY', 'HISTORY', name)[-1] == [second, latest_ms]
        assert f'high {worst_ms} ms' in client.cmd('LATENCY', 'GRAPH', name)
        assert [client.cmd('LATENCY', 'RESET', event) for event in ('other', name, name)] == [0, 1, 0]
        histograms = client.cmd('LATENCY', 'HISTOGRAM', 'EVAL', 'client', 'get')
        assert set(histograms) == {'eval', 'client|setname'}, histograms
        assert histograms['eval']['calls'] == 1 and list(histograms['eval']['histogram_usec'].values()) == [1]


def test_overwritten_arguments_are_not_shown():
    with logging_node(0) as (node, client), node.client() as waiter:
        waiter.send(encode('BLPOP', 'list', 0))
        wait_for('the client to block', lambda: 'blocked_clients:1' in client.cmd('INFO', 'clients'))
        client.send(encode('SMISMEMBER', *['x' * 128] * 31) * 300)
        assert all(client.cmd_reply() == [0] * 30 for _ in range(300))
        client.cmd('RPUSH', 'list', 'x')
        assert waiter.cmd_reply() == ['list', 'x']
        assert ['BLPOP', '... (arguments no longer known)'] in logged(client)
