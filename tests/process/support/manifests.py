"""Reads the Compose files and the Kubernetes manifests."""
import fcntl
import functools
import glob
import json
import os
import re
import shutil
import subprocess

from harness import BINARY, ROOT, SLOW, Skip

HERE = os.path.join(ROOT, 'tests', 'process', 'deployment', 'manifests')
SIDECAR = os.path.join(ROOT, 'deploy', 'gateway', 'sidecar.yaml')
COMPOSE = [os.path.join(ROOT, 'docker', name) for name in ('compose.yml', 'compose.pbft.yml', 'compose.secrets.yml', 'compose.pbft-secrets.yml')]
# The variables that docker/.env.example leaves to the operator.
COMPOSE_CHOICES = {'SYNAXIS_MANUAL_BACKUPS': 'yes', **{f'SYNAXIS_{name}': f'the-test-chose-this-{name}'
                                                       for name in ('REQUIREPASS', 'PEER_SECRET', 'METRICS_PASSWORD', 'GRAFANA_PASSWORD')}}


def node(*words):
    done = subprocess.run(['node', *words], cwd=HERE, capture_output=True, text=True, timeout=60 * SLOW, check=False)
    return done.returncode, done.stdout + done.stderr


def installed():
    if not shutil.which('npm'):
        raise Skip('npm is not installed')
    with open(os.path.join(HERE, 'package-lock.json'), encoding='utf-8') as guard:
        fcntl.flock(guard, fcntl.LOCK_EX)
        if not os.path.exists(os.path.join(HERE, 'node_modules', 'yaml')):
            words = ['npm', 'ci', '--no-audit', '--no-fund', '--ignore-scripts', '--fetch-retries=1']
            done = subprocess.run(words, cwd=HERE, capture_output=True, text=True, check=False)
            if done.returncode:
                raise Skip('npm cannot fetch the types: ' + (done.stderr.strip().splitlines() or ['no reason given'])[-1])


def read(*files):
    installed()
    code, output = node('manifests.mjs', 'read', *files)
    assert code == 0, output
    return json.loads(output)


@functools.lru_cache(None)
def kubernetes():
    """Returns the documents of deploy/kubernetes/no-tls, keyed by (kind, name)."""
    return {(one['kind'], one['metadata']['name']): one for one in read(*sorted(glob.glob(f'{ROOT}/deploy/kubernetes/no-tls/*.yaml')))}


def parts():
    """Returns the StatefulSet's spec, its pod template, and the template's only container."""
    nodes = kubernetes()['StatefulSet', 'synaxis']['spec']
    [container] = nodes['template']['spec']['containers']
    return nodes, nodes['template'], container


def pod_secrets():
    """Returns the paths of the files that a pod gets from its Secret, with contents for them."""
    mount = next(mount['mountPath'] for mount in parts()[2]['volumeMounts'] if mount['name'] == 'secrets')
    return {f'{mount}/{key}': f'the {key} of a secret' for key in ('requirepass', 'peer-secret')}


def pod_environment(number):
    """Returns the environment of a pod: the variables of the image and the manifest.

    It includes the variables that Kubernetes would add for each Service if the manifest did not disable them.
    """
    env = {'SYNAXIS_NODE_HOST': '0.0.0.0', 'KUBERNETES_SERVICE_HOST': '10.96.0.1', 'KUBERNETES_PORT': 'tcp://10.96.0.1:443'}
    for (kind, name), document in kubernetes().items():
        if kind == 'Service' and document['spec'].get('clusterIP') != 'None':
            prefix = name.upper().replace('-', '_')
            first = document['spec']['ports'][0]['port']
            env.update({f'{prefix}_SERVICE_HOST': '10.96.0.10', f'{prefix}_SERVICE_PORT': str(first), f'{prefix}_PORT': f'tcp://10.96.0.10:{first}'})
            for port in document['spec']['ports']:
                place = f"{prefix}_PORT_{port['port']}_TCP"
                env.update({f"{prefix}_SERVICE_PORT_{port['name'].upper()}": str(port['port']), place: f"tcp://10.96.0.10:{port['port']}",
                            f'{place}_PROTO': 'tcp', f'{place}_PORT': str(port['port']), f'{place}_ADDR': '10.96.0.10'})
    for one in parts()[2]['env']:
        # The first pod runs on a machine without a zone.
        fields = {'metadata.name': f'synaxis-{number}', 'metadata.namespace': 'shop',
                  "metadata.labels['topology.kubernetes.io/zone']": f'eu-west-{number}a' if number else ''}
        source = one.get('valueFrom', {})
        value = fields[source['fieldRef']['fieldPath']] if 'fieldRef' in source else 'the-value-of-a-secret' if source else one['value']
        env[one['name']] = re.sub(r'\$\((\w+)\)', lambda found: env[found[1]], value)
    return env


def settings():
    """Returns the names of the server's settings, with the SYNAXIS_ prefix."""
    shown = subprocess.run([BINARY, 'server', '--print-config'], env={}, capture_output=True, text=True, timeout=30 * SLOW, check=True).stdout
    return {f'SYNAXIS_{name}' for name in re.findall(r'^(\w+)=', shown, re.M)}


def compose_config(*names, **variables):
    """Runs `docker-compose config` in docker/ with these files and variables, of which None unsets one."""
    if not shutil.which('docker-compose'):
        raise Skip('docker-compose is not installed')
    files = [word for name in names for word in ('-f', name)]
    env = {name: value for name, value in {'PATH': os.environ['PATH'], **COMPOSE_CHOICES, **variables}.items() if value is not None}
    return subprocess.run(['docker-compose', '--env-file', '.env.example', *files, 'config'], cwd=os.path.join(ROOT, 'docker'),
                          env=env, capture_output=True, text=True, timeout=60 * SLOW, check=False)
