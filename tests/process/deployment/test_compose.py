"""Checks compose.yaml without a Docker engine. tests/containers/e2e.py starts it."""
import functools
import os
import pathlib
import re
import subprocess
import tempfile

from harness import BINARY, ROOT, SLOW, Cluster, wait_raised
from support.manifests import COMPOSE, compose_config, installed, node, read, settings
from traits import traits

PATH = os.path.join(ROOT, 'compose.yaml')
NODES = ('n1', 'n2', 'n3')
# These settings describe the containers themselves, or need files inside them.
FIXED = """NODE_ID NODE_HOST NODE_PORT NODE_TYPE NODE_ZONE STREAMS_WITH CLUSTER_NODES RESP_PORT PEER_PORT METRICS_PORT PROBE_PORT DATA_DIR
           CONSENSUS_TYPE TLS_CERT TLS_KEY TLS_CA TLS_AUTH_CLIENTS TLS_PLAIN ACL_FILE PEER_KEYS UNIX_SOCKET UNIX_SOCKET_MODE
           SENTINEL_PORT ANNOUNCE_HOST ANNOUNCE_PORT ANNOUNCE_SENTINEL_PORT ANNOUNCE_TO GATEWAY_GRACE_PERIOD
           HTTP_HOSTS""".split()


@functools.cache
def documents():
    """Returns compose.yaml, followed by the files in docker/."""
    return read(PATH, *COMPOSE)


def make_secrets(volume, **variables):
    """Runs the command of the service `secrets` in a directory, and returns the files' contents by name."""
    service = documents()[0]['services']['secrets']
    command = [word.replace('$$', '$') for word in service['entrypoint'] + service['command']]
    done = subprocess.run(command, cwd=volume, env={'PATH': os.environ['PATH'], **variables}, capture_output=True, text=True, timeout=60 * SLOW, check=True)
    secrets = {path.name: path.read_text().strip() for path in pathlib.Path(volume).iterdir()}
    for name, secret in secrets.items():
        assert f'cat /secrets/{name}' in done.stdout and secret not in done.stdout + done.stderr, done.stdout
    return secrets


@traits(tier='extended')
def test_secrets_are_generated_once_and_never_printed():
    with tempfile.TemporaryDirectory() as volume:
        first = make_secrets(volume)
        assert len(set(first.values())) == 4 and all(re.fullmatch('[0-9a-f]{48}', secret) for secret in first.values())
        assert make_secrets(volume) == first
        assert make_secrets(volume, SYNAXIS_REQUIREPASS='my $own') == make_secrets(volume) == {**first, 'password': 'my $own'}


@traits(tier='extended')
def test_the_server_accepts_the_settings_only_with_the_secrets():
    def check(env):
        return subprocess.run([BINARY, 'server', '--print-config'], env={'SYNAXIS_NODE_HOST': '0.0.0.0', **env},
                              capture_output=True, text=True, timeout=30 * SLOW, check=False)
    with tempfile.TemporaryDirectory() as volume:
        make_secrets(volume)
        for name in NODES:
            env = {key: value.replace('/secrets', volume) for key, value in documents()[0]['services'][name]['environment'].items() if value}
            env = {key: re.sub(r'\$\{\w+:-(.*?)\}', r'\1', value) for key, value in env.items()}
            done = check(env)
            assert done.returncode == 0 and 'STATE_STORE=embedded' in done.stdout and f'NODE_ID={name}' in done.stdout, done.stderr
        assert 'REQUIREPASS for clients' in check({**env, 'SYNAXIS_REQUIREPASS_FILE': ''}).stderr


@traits(tier='full')
def test_it_needs_no_variables_and_publishes_on_loopback():
    installed()
    assert node('manifests.mjs', 'compose', PATH) == (0, '')
    services = documents()[0]['services']
    assert set(re.findall(r'\$\{\w+(..)', str(services))) == {':-'}, 'every variable needs a default'
    assert {name for name, service in services.items() if 'profiles' not in service} == {'secrets', 'backup', *NODES}
    for name, service in services.items():
        address = '127.0.0.1:' if name == 'cluster-prometheus' else '${SYNAXIS_BIND:-127.0.0.1}:'
        assert all(port.startswith(address) for port in service.get('ports', [])), name
        assert all(pathlib.Path(ROOT, mount.split(':')[0]).exists() for mount in service['volumes'] if mount.startswith('.')), name
    [prometheus] = read(os.path.join(ROOT, services['cluster-prometheus']['volumes'][1].split(':')[0]))
    assert prometheus['scrape_configs'][0]['static_configs'][0]['targets'] == [f'{name}:8000' for name in NODES]
    login = {'username': 'metrics', 'password_file': services['n1']['environment']['SYNAXIS_METRICS_PASSWORD_FILE']}
    assert prometheus['scrape_configs'][0]['basic_auth'] == login and 'secrets:/secrets:ro' in services['cluster-prometheus']['volumes']


@traits(tier='extended')
def test_the_backup_service_takes_one_backup_a_day():
    service = documents()[0]['services']['backup']
    with Cluster(1, env={'REQUIREPASS': 'secret'}) as cluster, tempfile.TemporaryDirectory() as volume:
        wait_raised(cluster)
        pathlib.Path(volume, 'password').write_text('secret\n', encoding='ascii')
        # The loop ends where it would sleep.
        script = service['command'][0].replace('$$', '$').replace('/secrets', volume).replace('sleep 60 &', 'exit')
        env = {'PATH': os.environ['PATH'], 'SYNAXIS_NODES': f'127.0.0.1:{cluster.nodes[0].resp}'}

        def backups_after_a_pass():
            subprocess.run([*service['entrypoint'], f'synaxis() {{ "$0" "$@"; }}\n{script}', BINARY], cwd=volume, env=env, capture_output=True,
                           timeout=60 * SLOW, check=True)
            return sorted(pathlib.Path(volume).glob('synaxis-*.backup'))
        [first] = backups_after_a_pass()
        assert backups_after_a_pass() == [first]
        os.utime(first.rename(first.with_name('synaxis-old.backup')), (0, 0))
        assert len(backups_after_a_pass()) == 2


@traits(tier='extended')
def test_each_node_announces_its_published_ports():
    for name in NODES:
        service = documents()[0]['services'][name]
        env, published = service['environment'], [port.split('}:', 1)[1] for port in service['ports']]
        assert f"{env['SYNAXIS_ANNOUNCE_PORT']}:7379" in published
        assert f"{env['SYNAXIS_ANNOUNCE_SENTINEL_PORT']}:{env['SYNAXIS_SENTINEL_PORT']}" in published


@traits(tier='extended')
def test_it_shares_no_name_with_the_nine_nodes():
    three, *others = documents()
    for kind in ('services', 'volumes', 'networks'):
        assert not set(three[kind]) & {name for other in others for name in other.get(kind, {})}, kind


@traits(tier='extended')
def test_temporary_files_go_to_a_writable_volume():
    for document in documents()[:2]:
        nodes = [service for service in document['services'].values() if 'SYNAXIS_CLUSTER_NODES' in service.get('environment', {})]
        assert nodes and all(any(volume.endswith(':' + node['environment']['TMPDIR']) for volume in node['volumes']) for node in nodes)


@traits(tier='extended')
def test_every_setting_is_passed_on_or_fixed():
    fixed = {f'SYNAXIS_{name}' for name in FIXED} | {'TMPDIR', 'SYNAXIS_STRICT_REDIS'}
    wanted = settings() - fixed
    for document in documents()[:2]:
        passed = {key.removesuffix('_FILE') for key in document['x-settings']} - fixed
        assert passed == wanted, f'update x-passed in the Compose files: {passed ^ wanted}'


@traits(tier='full')
def test_pbft_is_refused_without_its_file():
    for variable in ('CONSENSUS_TYPE', 'SYNAXIS_CONSENSUS_TYPE'):
        for file in ('compose.yml', PATH):
            done = compose_config(file, **{variable: 'pbft'})
            assert done.returncode != 0 and '-f compose.pbft.yml' in done.stderr, done.stderr
        done = compose_config('compose.yml', 'compose.pbft.yml', **{variable: 'pbft'})
        assert done.returncode == 0, done.stderr


@traits(tier='full')
def test_ports_without_tls_leave_this_machine_only_by_choice():
    for file in ('compose.yml', PATH):
        for choice in (None, 'no', 'false'):
            done = compose_config(file, SYNAXIS_BIND='0.0.0.0', SYNAXIS_ALLOW_NO_TLS=choice)
            assert done.returncode != 0 and 'SYNAXIS_ALLOW_NO_TLS' in done.stderr, done.stderr
        assert '0.0.0.0' in compose_config(file, SYNAXIS_BIND='0.0.0.0', SYNAXIS_ALLOW_NO_TLS='yes').stdout
        assert compose_config(file, SYNAXIS_BIND='127.0.0.1').returncode == 0
