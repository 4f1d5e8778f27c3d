"""A node listens beyond loopback only with authentication.

With a password set, every port requires it, except on the routes that the OpenAPI document marks as open.
"""
import os
import subprocess

from harness import BINARY, Cluster, expect_error, free_port, needs_namespaces, wait_for
from openapi import load
from resp import Client
from traits import traits

PASSWORD, SECRET = {'REQUIREPASS': 'right'}, {'PEER_SECRET': 'sixteen bytes and more'}
GUARDED = {**PASSWORD, **SECRET}


def checked(env, *wrapper):
    """Runs `synaxis server --check-config` with these settings, and returns (exit code, output)."""
    done = subprocess.run([*wrapper, BINARY, 'server', '--check-config'], env={'PATH': os.environ['PATH'], 'DATA_DIR': '/tmp', **env},
                          capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_no_address_beyond_loopback_without_authentication():
    for host in ('0.0.0.0', '::', '0', '::ffff:0.0.0.0', '10.0.0.7', 'db1.example.com'):
        for given, wanted in (({}, ('REQUIREPASS for clients', 'PEER_SECRET or PEER_KEYS for peers')), (PASSWORD, ('PEER_SECRET',)), (SECRET, ('REQUIREPASS',)),
                              ({**GUARDED, 'REQUIREPASS': ''}, ('REQUIREPASS',))):
            code, text = checked({'NODE_HOST': host, 'METRICS_PORT': '9100', **given})
            assert code == 2 and f'NODE_HOST={host} can be reached from other machines' in text, text
            assert all(word in text for word in wanted) and ('REQUIREPASS' in text) == ('REQUIREPASS' in ' '.join(wanted)), text
    for host in ('0.0.0.0', '127.0.0.1', 'localhost'):
        code, text = checked({'NODE_HOST': host, **(GUARDED if host == '0.0.0.0' else {})})
        assert code == 0 and 'the settings are good' in text, text


def test_localhost_that_resolves_beyond_loopback_needs_authentication():
    needs_namespaces('the node needs a hosts file of its own')
    with Cluster(1, start=False) as cluster:
        hosts = os.path.join(cluster.base, 'hosts')
        with open(hosts, 'w', encoding='ascii') as stream:
            stream.write('0.0.0.0 localhost\n')
        wrapper = ['unshare', '--mount', 'sh', '-c', f'mount --bind {hosts} /etc/hosts && exec "$@"', 'sh']
        code, text = checked({'NODE_HOST': 'localhost'}, *wrapper)
        assert code == 2 and 'NODE_HOST=localhost means 0.0.0.0 here, which can be reached from other machines' in text, text
        assert checked({'NODE_HOST': 'localhost', **GUARDED}, *wrapper)[0] == 0


def test_every_port_asks_for_the_password():
    metrics = free_port()
    with Cluster(1, env={**GUARDED, 'METRICS_PORT': str(metrics)}) as cluster:
        node = cluster.nodes[0]
        with Client(node.resp) as stranger:
            for words in (('PING',), ('GET', 'a'), ('INFO',), ('CONFIG', 'GET', '*'), ('COMMAND',), ('CLUSTER.NODES',), ('SHUTDOWN',)):
                expect_error('NOAUTH', stranger.cmd, *words)
        opened = set()
        for port in (node.http, metrics):
            node.http = port
            for path, methods in load()['paths'].items():
                for method, operation in methods.items():
                    if method == 'parameters':
                        continue
                    if operation.get('security') == []:
                        opened.add(path)
                        continue
                    status, _ = node.request(method.upper(), path.replace('{', '').replace('}', ''), headers={'Authorization': ''})
                    # / and /health return a reduced response without a password.
                    assert status == 401 or path in ('/', '/health'), f'{method} {path} on {port}: {status}'
        assert opened == {'/docs', '/docs/{page}', '/console/{file}', '/livez', '/readyz', '/servez'}, opened


@traits(tier='full')
def test_a_peer_that_has_no_secret_is_named_whichever_node_dials():
    for guarded in ('n1', 'n2'):
        with Cluster(2, per_node={guarded: SECRET}, start=False) as cluster:
            for node in cluster.nodes:
                node.start()
            node = next(node for node in cluster.nodes if node.name == guarded)
            wait_for('the refusal', lambda node=node: 'closing link' in node.log())
            assert 'it has no PEER_SECRET' in node.log() and 'linked with' not in node.log()


def test_a_peer_without_the_secret_gets_nothing():
    with Cluster(3, env=SECRET, start=False) as cluster:
        odd = cluster.nodes[2]
        odd.env['PEER_SECRET'] = 'another one of sixteen bytes'
        for node in cluster.nodes:
            node.start()
        wait_for('the refusal', lambda: sum(node.refused('peer') for node in cluster.nodes))
        assert any('its PEER_SECRET differs' in node.log() for node in cluster.nodes)
        assert odd.request('GET', '/readyz')[0] == 503 and 'linked with' not in odd.log()
