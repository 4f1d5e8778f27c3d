"""MAXCLIENTS: the limit on a node's connections, how it is shown, and how it meets the limit on open files."""
import contextlib
import resource
import socket
import subprocess

from harness import CALM, MEMORY_SLACK, SLOW, Cluster, Node, Skip, expect_error, tls_settings, wait_for
from resp import Client, RespError, as_map, encode
from support.gateways import GatewayCluster
from support.status import run
from traits import traits

FULL = b'-ERR max number of clients reached\r\n'
SPARE = 32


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
    with Cluster(1, env={'MAXCLIENTS': '50000'}, wrapper=['prlimit', '--nofile=300:1000']) as cluster:
        with cluster.nodes[0].client() as client:
            assert shown_limit(client) == 744
        assert 'MAXCLIENTS is lowered from 50000 to 744' in cluster.nodes[0].log() and 'to 50256' in cluster.nodes[0].log()


@traits(tier='extended')
def test_fifty_thousand_connections():
    """Where the system allows fewer open files, this uses as many as it allows."""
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


def leak(node: Node, stack: contextlib.ExitStack) -> None:
    """Takes all ten connections, as earlier ones close, and checks that the next client gets Redis' error."""
    def connect() -> bool:
        with contextlib.suppress(RespError):
            return stack.enter_context(node.client()).cmd('CLIENT', 'SETNAME', 'leak') == 'OK'
        return False
    for _ in range(10):
        wait_for('a connection', connect)
    with node.client() as client:
        assert 'max number of clients reached' in expect_error('ERR', client.cmd, 'PING')


@traits(tier='extended')
def test_an_administrator_closes_leaked_connections() -> None:
    env = {'MAXCLIENTS': '10', 'REQUIREPASS': 'right', 'GATEWAY_SECRET': 'a' * 32}
    with GatewayCluster(1, env, start=False) as cluster, contextlib.ExitStack() as stack:
        member = cluster.all[0]
        tls = tls_settings(cluster.base, [member.name, 'gateway1'])
        member.env.update(tls[member.name])
        cluster.start()
        gateway = cluster.gateway(**env, **tls['gateway1'])
        options = ['--password', 'right', *member.tls_options()]
        with member.client() as client:
            client.cmd('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '+@all', '-@admin')
        for node, named in (member, member.name), (gateway, 'gateway gateway1'):
            leak(node, stack)
            wait_for('status to name it', lambda node=node, named=named: (line := run([node], 'status', *options).stdout.split('\n')[0])
                     .startswith('DEGRADED') and named in line and 'has reached MAXCLIENTS' in line)
            assert 'has reached MAXCLIENTS' in run([node], 'cache', 'get', 'k', *options).stderr
            assert 'has reached MAXCLIENTS' in run([node], 'status', '--user', 'app', '--password', 'secret', *member.tls_options()).stderr
            assert 'WRONGPASS' in run([node], 'status', '--password', 'wrong', *member.tls_options()).stderr
            assert run([node], 'user', 'list', *options).returncode == 0
            assert node.request('GET', '/readyz')[0] == 200 and node.refused('connections') >= 3
            status, body = node.request('GET', '/cache/k')
            assert status == 503 and body['error'] == 'max number of clients reached', body
            for command in (('HELLO', 3, 'AUTH', 'default', 'right'), ('AUTH', 'app', 'secret'), ('CLIENT', 'KILL', 'USER', 'default'),
                            ('HELLO', 3, 'AUTH', 'app', 'secret', 'SETNAME', 'synaxis-admin')):
                with Client(node.resp, tls=node.tls()) as client:
                    assert 'max number of clients' in expect_error('ERR', client.cmd, *command) and client.closed_by_server(10 * SLOW)

            redis_cli = ['redis-cli', '-p', str(node.resp), '-a', 'right', *node.tls_options(), 'CLIENT']
            assert subprocess.run([*redis_cli, 'LIST'], capture_output=True, text=True, check=True).stdout.count('name=leak') == 10
            subprocess.run([*redis_cli, 'KILL', 'TYPE', 'normal'], capture_output=True, check=True)
            wait_for('room', lambda node=node: run([node], 'cache', 'set', 'k', 'v', *options).returncode == 0)


def test_a_command_passes_over_a_full_node() -> None:
    with Cluster(1, env={'MAXCLIENTS': '10'}) as full, Cluster(1) as free, contextlib.ExitStack() as stack:
        leak(full.nodes[0], stack)
        done = run([full.nodes[0], free.nodes[0]], 'cache', 'set', 'k', 'v')
        assert done.returncode == 0, done.stderr


def test_a_leak_cannot_hold_the_spare_connections() -> None:
    with Cluster(1, env={**CALM, 'MAXCLIENTS': '10'}) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        leak(node, stack)
        admin = stack.enter_context(node.client())
        admin.cmd('CLIENT', 'SETNAME', 'synaxis-admin')
        silent = []
        for _ in range(4 * SPARE):
            silent += [stack.enter_context(socket.create_connection((node.host, port), 20 * SLOW)) for port in (node.resp, node.http)]
            assert len(admin.cmd('CLIENT', 'LIST').splitlines()) <= 10 + 2 * SPARE
        assert node.request('GET', '/readyz')[0] == 200
        assert silent[0].recv(100) == FULL and silent[1].recv(100).startswith(b'HTTP/1.1 503 ')

        # Even connections that have shown an administrator's purpose make way.
        for _ in range(2 * SPARE):
            assert 'name=leak' in stack.enter_context(node.client()).cmd('CLIENT', 'LIST')
        with node.client() as last:
            assert last.cmd('CLIENT', 'KILL', 'TYPE', 'normal') >= 10
        wait_for('room', lambda: stack.enter_context(node.client()).cmd('PING') == 'PONG')
