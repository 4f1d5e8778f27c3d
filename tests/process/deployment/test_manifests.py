"""Checks deploy/kubernetes and docker/compose*.yml against their schemas, and for mistakes that schemas miss."""
import json
import os
import pathlib
import re
import subprocess
import tempfile

from harness import BINARY, ROOT, SLOW
from support.manifests import (COMPOSE, COMPOSE_CHOICES, HERE, SIDECAR, compose_config, installed, kubernetes, node, parts, pod_environment, pod_secrets,
                               read, settings)
from traits import traits

TRAITS = traits(tier='full')

TYPES = {'StatefulSet': 'apps/v1', 'Service': 'core/v1', 'PodDisruptionBudget': 'policy/v1', 'NetworkPolicy': 'networking/v1',
         'ServiceAccount': 'core/v1', 'Role': 'rbac/v1', 'RoleBinding': 'rbac/v1', 'Deployment': 'apps/v1', 'CronJob': 'batch/v1',
         'PersistentVolumeClaim': 'core/v1'}


def test_manifests_have_kubernetes_types():
    lines = [f"import type {{ {kind} }} from 'kubernetes-types/{place}';" for kind, place in TYPES.items()]
    for number, document in enumerate([*kubernetes().values(), *read(SIDECAR)]):
        # In a manifest, null removes a field, which TypeScript's types call undefined.
        lines.append(f"export const d{number}: {document['kind']} = {json.dumps(document).replace(': null', ': undefined')};")
    # Plant a misspelled field that the compiler must reject, to prove that the check works.
    planted = json.dumps(kubernetes()['StatefulSet', 'synaxis']).replace('"periodSeconds"', '"periodsSeconds"').replace(': null', ': undefined')
    lines += ['// @ts-expect-error', f'export const planted: StatefulSet = {planted};']
    source = os.path.join(HERE, 'node_modules', 'manifests.ts')
    with open(source, 'w', encoding='utf-8') as stream:
        stream.write('\n'.join(lines))
    code, output = node('node_modules/typescript/bin/tsc', '--noEmit', '--strict', '--skipLibCheck', '--module', 'es2022', '--moduleResolution', 'bundler',
                        source)
    assert code == 0, output


def test_services_and_the_budget_find_the_pods():
    nodes, pods, container = parts()
    labels, ports = pods['metadata']['labels'], {port['name']: port['containerPort'] for port in container['ports']}
    assert nodes['selector']['matchLabels'].items() <= labels.items()
    for (kind, name), document in kubernetes().items():
        if kind == 'Service':
            assert document['spec']['selector'].items() <= labels.items(), name
            assert all(port['targetPort'] in ports and port['port'] == ports[port['targetPort']] for port in document['spec']['ports']), name
    assert kubernetes()['Service', 'synaxis']['spec'].get('clusterIP') is None, 'clients use its one address'
    headless = kubernetes()['Service', nodes['serviceName']]['spec']
    assert headless['clusterIP'] == 'None' and headless['publishNotReadyAddresses'], 'nodes must find each other before they are ready'
    assert nodes['podManagementPolicy'] == 'Parallel', 'the first would wait for ever to be ready alone'
    budget = kubernetes()['PodDisruptionBudget', 'synaxis']['spec']
    assert budget['selector']['matchLabels'].items() <= labels.items() and budget['maxUnavailable'] == 1 <= (nodes['replicas'] - 1) // 2


@traits(tier='extended')
def test_pods_are_what_kubernetes_lets_run():
    """Checks users, volumes and probes, which the type check does not cover."""
    nodes, pods, container = parts()
    with open(os.path.join(ROOT, 'Dockerfile'), encoding='utf-8') as stream:
        user = int(re.search(r'^USER (\d+)', stream.read(), re.M)[1])
    security = pods['spec']['securityContext']
    assert security['runAsNonRoot'] and user == security['runAsUser'] == security['fsGroup'] != 0, 'the volume is for the image\'s user'
    volumes = [*(claim['metadata'] for claim in nodes['volumeClaimTemplates']), *pods['spec']['volumes']]
    assert {mount['name'] for mount in container['volumeMounts']} == {volume['name'] for volume in volumes}
    written = next(one['value'] for one in container['env'] if one['name'] == 'SYNAXIS_DATA_DIR')
    assert written.startswith(container['volumeMounts'][0]['mountPath'] + '/'), 'all else cannot be written'
    ports = {port['name'] for port in container['ports']}
    probes = {name: container[name]['httpGet'] for name in ('startupProbe', 'livenessProbe', 'readinessProbe')}
    assert {name: probe['path'] for name, probe in probes.items()} == {'startupProbe': '/livez', 'livenessProbe': '/livez', 'readinessProbe': '/servez'}
    assert {probe['port'] for probe in probes.values()} <= ports


def test_the_server_accepts_the_environment_of_a_pod():
    nodes, _, container = parts()
    members = next(one['value'] for one in container['env'] if one['name'] == 'SYNAXIS_CLUSTER_NODES').split(',')
    peers = next(port['containerPort'] for port in container['ports'] if port['name'] == 'peers')
    assert members == [f"synaxis-{i}.{nodes['serviceName']}:{peers}" for i in range(nodes['replicas'])], 'the names that pods have in DNS'
    assert pod_environment(1)['SYNAXIS_ANNOUNCE_HOST'] == f"synaxis-1.{nodes['serviceName']}.shop.svc"
    with tempfile.TemporaryDirectory() as folder:
        files = {path: pathlib.Path(folder, os.path.basename(path)) for path in pod_secrets()}
        for path, content in pod_secrets().items():
            files[path].write_text(content)
        for number in range(nodes['replicas']):
            env = {**{name: files.get(value, value) for name, value in pod_environment(number).items()}, 'SYNAXIS_DATA_DIR': f'{folder}/data'}
            done = subprocess.run([BINARY, 'server', '--check-config'], env=env, cwd=folder, capture_output=True, text=True, timeout=30 * SLOW, check=False)
            assert done.returncode == 0, done.stderr


def test_compose_files_keep_to_the_schema():
    installed()
    assert node('manifests.mjs', 'compose', *COMPOSE) == (0, '')
    with tempfile.NamedTemporaryFile('w', suffix='.yml') as planted:
        planted.write('services: {one: {image: a, port: ["1:1"]}}\n')
        planted.flush()
        assert '"port"' in node('manifests.mjs', 'compose', planted.name)[1]


def test_compose_uses_only_existing_settings():
    known = settings()
    documents = read(*COMPOSE)
    assert documents[0]['x-passed'] == documents[1]['x-passed'], 'the fourth nodes must agree with the others'
    for document in documents:
        for name, service in document['services'].items():
            wrong = [key for key in service.get('environment', {}) if key.removesuffix('_FILE') not in known and not key.startswith(('GF_', 'TMPDIR'))]
            assert not wrong, f'{name}: {wrong}'


def test_compose_publishes_each_port_once_and_on_loopback():
    taken = []
    for document in read(*COMPOSE):
        for name, service in document['services'].items():
            for port in service.get('ports', []):
                address = '127.0.0.1' if name == 'prometheus' else '${SYNAXIS_BIND:-127.0.0.1}'
                assert port.startswith(address + ':${SYNAXIS_PORT_PREFIX:-}'), f'{name}: {port}'
                taken.append(port.split('}')[-1].split(':')[0])
    assert len(taken) == len(set(taken)) == 2 * 12 + 2, sorted(taken)


@traits(tier='default')
def test_each_variable_of_compose_is_ours():
    """All variables start with SYNAXIS_, so that those of other projects in the same shell have no effect."""
    for path in COMPOSE:
        with open(path, encoding='utf-8') as stream:
            used = set(re.findall(r'\$\{(\w+)', stream.read())) - {'CONSENSUS_TYPE'}  # That one is only checked.
        assert used and all(name.startswith('SYNAXIS_') for name in used), used


def test_the_example_settings_leave_the_secrets_and_the_backups_to_the_operator():
    assert compose_config('compose.yml').returncode == 0
    for name in COMPOSE_CHOICES:
        done = compose_config('compose.yml', **{name: None})
        assert done.returncode != 0 and name in done.stderr, done.stderr
    assert 'SYNAXIS_MANUAL_BACKUPS-must-be-yes' in compose_config('compose.yml', SYNAXIS_MANUAL_BACKUPS='no').stderr


def pbft_nodes(*more_files, **variables):
    """Returns the services of the twelve PBFT nodes, as Compose merges them with these further files and variables."""
    done = compose_config('compose.yml', 'compose.pbft.yml', *more_files, **variables)
    assert done.returncode == 0, done.stderr
    with tempfile.NamedTemporaryFile('w', suffix='.yml') as merged:
        merged.write(done.stdout)
        merged.flush()
        services = read(merged.name)[0]['services']
    return [services[f'{cluster}-{number}'] for cluster in ('lock', 'queue', 'cache') for number in range(1, 5)]


def test_compose_pbft_takes_a_redis_url_with_a_query():
    def urls(**variables):
        return {service['environment']['SYNAXIS_REDIS_URL'] for service in pbft_nodes(**variables)}
    assert urls() == {'redis://redis:6379?prefix=pbft'}
    assert urls(SYNAXIS_REDIS_URL='redis://redis?db=2', SYNAXIS_PBFT_REDIS_SUFFIX='&prefix=pbft') == {'redis://redis?db=2&prefix=pbft'}


def test_compose_pbft_gives_every_node_the_password_file():
    for service in pbft_nodes('compose.pbft-secrets.yml'):
        env = service['environment']
        assert [secret['source'] for secret in service['secrets']] == ['requirepass'], service
        assert env['SYNAXIS_REQUIREPASS_FILE'] == '/run/secrets/requirepass' and env['SYNAXIS_REQUIREPASS'] == env['SYNAXIS_PEER_SECRET'] == ''


@traits(tier='default')
def test_compose_pbft_gives_every_node_a_directory_for_its_witness_file():
    """Runs keys.sh on new volumes, and again on volumes that have keys but no such directory."""
    with tempfile.TemporaryDirectory() as base:
        script = pathlib.Path(ROOT, 'docker', 'keys.sh').read_text(encoding='utf-8').replace('/nodes/', f'{base}/').replace('/var/lib/synaxis', base)
        volumes = [pathlib.Path(base, 'lock', f'lock-{number}') for number in range(1, 5)]
        for volume in volumes:
            volume.mkdir(parents=True)
        for _ in range(2):
            subprocess.run(['sh', '-c', f'synaxis() {{ "$0" "$@"; }}\n{script}', BINARY], capture_output=True, timeout=30 * SLOW, check=True)
            for volume in volumes:
                assert (volume / 'keys' / f'{volume.name}.key').is_file() and (volume / 'data').is_dir()
                (volume / 'data').rmdir()
