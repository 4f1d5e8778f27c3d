"""MAXCLIENTS: the limit on a node's connections, how it is shown, and how it meets the limit on open files."""
import contextlib
import resource
import socket

from harness import CALM, MEMORY_SLACK, SLOW, Cluster, Skip, expect_error, needs_one_program, wait_for
from resp import as_map, encode

FULL = b'-ERR max number of clients reached\r\n'


def shown_limit(client):
    limit = int(as_map(client.cmd('CONFIG', 'GET', 'maxclients'))['maxclients'])
    assert f'maxclients:{limit}\r\n' in client.cmd('INFO', 'clients')
    return limit


def fill_with_connections(node, client, stack):
    """Opens connections up to the limit, and checks that each is served and that the next one is refused."""
    wait_for('other connections to close', lambda: 'connected_clients:1\r\n' in client.cmd('INFO', 'clients'))
    opened = []
    for i in range(shown_limit(client) - 1):
        # One source address has fewer ports than there may be connections.
        one = stack.enter_context(socket.socket())
        one.settimeout(20 * SLOW)
        one.bind((f'127.0.0.{2 + i // 5000}', 0))
        one.connect((node.host, node.resp))
        one.sendall(encode('PING'))
        assert one.recv(100) == b'+PONG\r\n', f'connection {i + 2}'
        opened.append(one)
    with socket.create_connection((node.host, node.resp), 20 * SLOW) as extra:
        assert extra.recv(100) == FULL
    return opened


def test_maxclients_limits_the_connections():
    needs_one_program('older nodes have no MAXCLIENTS')
    with Cluster(1, env={**CALM, 'MAXCLIENTS': '20'}) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        client = stack.enter_context(node.client())
        assert shown_limit(client) == 20 and 'MAXCLIENTS is lowered' not in node.log()
        assert client.cmd('CONFIG', 'SET', 'maxclients', 20) == 'OK'
        for name, setting in ('maxclients', 'MAXCLIENTS'), ('maxmemory-clients', 'CLIENT_MEMORY'):
            assert f'change the setting {setting} ' in expect_error('ERR', client.cmd, 'CONFIG', 'SET', name, 21)
        fill_with_connections(node, client, stack).pop().close()
        wait_for('a free place', lambda: stack.enter_context(node.client()).cmd('PING') == 'PONG')


def test_maxclients_is_lowered_to_the_limit_on_open_files():
    needs_one_program('older nodes have no MAXCLIENTS')
    with Cluster(1, env={'MAXCLIENTS': '50000'}, wrapper=['prlimit', '--nofile=300:1000']) as cluster:
        with cluster.nodes[0].client() as client:
            assert shown_limit(client) == 744
        assert 'MAXCLIENTS is lowered from 50000 to 744' in cluster.nodes[0].log() and 'to 50256' in cluster.nodes[0].log()


def test_fifty_thousand_connections():
    """Where the system allows fewer open files, this uses as many as it allows."""
    needs_one_program('older nodes have no MAXCLIENTS')
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if hard < 11_000:
        raise Skip('the system allows too few open files')
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with Cluster(1, env={**CALM, 'MAXCLIENTS': '50000'}) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        client = stack.enter_context(node.client())
        assert shown_limit(client) == min(50_000, hard - 256)
        before = node.memory_kib()
        opened = fill_with_connections(node, client, stack)
        assert node.memory_kib() - before < 8 * len(opened) * MEMORY_SLACK
        for one in opened:
            one.sendall(encode('INCR', 'visits'))
        assert sorted(int(one.recv(100)[1:]) for one in opened) == list(range(1, len(opened) + 1))
        assert node.request('GET', '/readyz')[0] == 200
