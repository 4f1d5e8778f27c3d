"""Runs the commands and settings of deploy/gateway/ and of the gateway's systemd unit as plain processes."""
import configparser
import contextlib
import os
import pathlib
import re
import signal
import subprocess

from harness import BINARY, ROOT, SLOW, free_port, wait_for
from resp import Client
from support.deployment import Listener
from support.gateways import behind_gateways
from support.manifests import SIDECAR, compose_config, kubernetes, node, parts, pod_environment, read
from support.programs import Process
from traits import traits

TRAITS = traits(tier='full')

COMPOSE_FILES = f'{ROOT}/compose.yaml', f'{ROOT}/deploy/gateway/compose.yaml'
SECRETS = {'REQUIREPASS': 'password', 'PEER_SECRET': 'the-secret-of-members', 'GATEWAY_SECRET': 'the-secret-of-gateways'}
VARIABLES = {f'SYNAXIS_{name}': SECRETS[name] for name in ('REQUIREPASS', 'GATEWAY_SECRET')}
IMAGE_ENV = {'SYNAXIS_NODE_HOST': '0.0.0.0', 'PATH': f"{os.path.dirname(os.path.abspath(BINARY))}:{os.environ['PATH']}"}


class Containers:
    """Runs an example's containers in front of a cluster, with free ports and this machine's addresses and paths."""

    def __init__(self, cluster, members):
        """`members` is the CLUSTER_NODES of the deployment that the example is for."""
        self.member = cluster.all[0]
        self.local = {members: self.member.env['CLUSTER_NODES'], 'gateway:': '127.0.0.1:', '0.0.0.0': '127.0.0.1',
                      '/etc/synaxis/secrets': cluster.base, **{port: str(free_port()) for port in ('7379', '7381', '7382', '8000')}}

    def translate(self, text):
        return re.sub('|'.join(map(re.escape, self.local)), lambda found: self.local[found[0]], text)

    def start(self, command, env):
        env = {'SYNAXIS_RESP_PORT': '7379', 'SYNAXIS_NODE_PORT': '8000', **IMAGE_ENV, **env}
        return Process([*map(self.translate, command)], {name: self.translate(value) for name, value in env.items()})

    def succeeds(self, command, env):
        with self.start(command, env) as probe:
            return probe.child.wait(30 * SLOW) == 0

    @contextlib.contextmanager
    def gateway(self, arguments, env, probe):
        """Runs a gateway during the block, which begins when the probe succeeds."""
        # This check sees the real NODE_HOST, which decides whether the gateway needs a password.
        host = {**IMAGE_ENV, **env}['SYNAXIS_NODE_HOST']
        settings = {**{name: self.translate(value) for name, value in env.items()}, 'SYNAXIS_NODE_HOST': host}
        subprocess.run([BINARY, *arguments, '--print-config'], env=settings, stdout=subprocess.DEVNULL, timeout=30 * SLOW, check=True)
        assert not self.succeeds(probe, env)
        with self.start(['synaxis', *arguments], env) as gateway:
            wait_for('the probe to succeed', lambda: self.succeeds(probe, env))
            yield
            gateway.child.terminate()
            assert gateway.child.wait(60 * SLOW) == 0

    def check_application(self, arguments, env):
        with self.start(['synaxis', *arguments], env) as application, self.member.client() as client:
            client.cmd('QUEUE.PUBLISH', 'mail', 'hello')
            wait_for('the application to get the message', lambda: 'hello' in application.text())
            application.child.terminate()
            assert application.child.wait(30 * SLOW) == 0
        failing = [*arguments[:arguments.index('--') + 1], 'false']
        with self.start(['synaxis', *failing], env), self.member.client(3) as client:
            client.cmd('QUEUE.ALTER', 'mail', 'MAXDELIVER', 1)
            client.cmd('QUEUE.PUBLISH', 'mail', 'fails')
            wait_for('the failed job to be kept', lambda: client.cmd('QUEUE.DLQ', 'mail', 'GROUP', 'workers'), 60)


def test_the_compose_example():
    def environment(service):
        return {name: re.sub(r'\$\{(\w+):\?.*\}', lambda found: VARIABLES[found[1]], value) for name, value in service['environment'].items()}
    base, example = read(*COMPOSE_FILES)
    assert node('manifests.mjs', 'compose', COMPOSE_FILES[1]) == (0, '')
    member, gateway, application = base['services']['n1'], example['services']['gateway'], example['services']['application']
    assert gateway['image'] == member['image'] and gateway['networks'] == member['networks'] + application['networks']
    with behind_gateways(0, members=1, env=SECRETS) as (cluster,):
        containers = Containers(cluster, member['environment']['SYNAXIS_CLUSTER_NODES'])
        with containers.gateway(gateway['command'], environment(gateway), ['synaxis', 'healthcheck']):
            containers.check_application(application['command'], environment(application))


def test_compose_merges_the_example():
    done = compose_config(*COMPOSE_FILES, **VARIABLES)
    assert done.returncode == 0, done.stderr
    services = re.search(r'^services:\n( .*\n|\n)+', done.stdout, re.M)[0]
    assert services.count(SECRETS['GATEWAY_SECRET']) == 4, 'only the three nodes and the gateway get the secret'
    assert 'set it in .env' in compose_config(*COMPOSE_FILES).stderr


def test_the_sidecar_example():
    secret = {name.lower().replace('_', '-'): value for name, value in SECRETS.items()}

    def environment(container):
        return {one['name']: one.get('value') or secret[one['valueFrom']['secretKeyRef']['key']] for one in container['env']}
    pod = read(SIDECAR)[0]['spec']['template']
    [gateway], [application], [volume] = (pod['spec'][part] for part in ('initContainers', 'containers', 'volumes'))
    assert gateway['restartPolicy'] == 'Always' and gateway['image'] == application['image'] == parts()[2]['image']
    assert any(peer['podSelector']['matchLabels'].items() <= pod['metadata']['labels'].items()
               for rule in kubernetes()['NetworkPolicy', 'synaxis']['spec']['ingress'] if {'port': 7380} in rule['ports'] for peer in rule['from'])
    with behind_gateways(0, members=1, env=SECRETS) as (cluster,):
        containers = Containers(cluster, pod_environment(0)['SYNAXIS_CLUSTER_NODES'])
        [item], [mount] = volume['secret']['items'], gateway['volumeMounts']
        assert mount['mountPath'] in containers.local and mount['name'] == volume['name']
        pathlib.Path(cluster.base, item['path']).write_text(secret[item['key']], encoding='utf-8')
        startup, liveness = (gateway[probe]['exec']['command'] for probe in ('startupProbe', 'livenessProbe'))
        with containers.gateway(gateway['args'], environment(gateway), startup):
            containers.check_application(application['args'], environment(application))
            cluster.all[0].kill()
            wait_for('the gateway to miss its cluster', lambda: not containers.succeeds(startup, environment(gateway)))
            assert containers.succeeds(liveness, environment(gateway))


@traits(tier='extended')
def test_the_systemd_unit():
    unit = configparser.ConfigParser(strict=False, interpolation=None)
    unit.read(f'{ROOT}/deploy/systemd/synaxis-gateway.service')
    program, *arguments, path = unit['Service']['ExecStart'].split()
    assert (program, path, unit['Service']['Type']) == ('/usr/bin/synaxis', unit['Unit']['ConditionPathExists'], 'notify')
    listener, port = Listener(f'@synaxis-test-{os.getpid()}'), free_port()
    with behind_gateways(0, members=1) as (cluster,):
        settings = pathlib.Path(cluster.base, 'gateway.conf')
        settings.write_text(f"CLUSTER_NODES={cluster.all[0].env['CLUSTER_NODES']}\nRESP_PORT={port}\nNODE_PORT={free_port()}\n", encoding='utf-8')
        command = [os.path.abspath(BINARY), *arguments, str(settings)]
        shown = subprocess.check_output([*command, '--print-config'], text=True)
        assert int(re.search(r'GATEWAY_GRACE_PERIOD=(\d+)', shown)[1]) < 1000 * int(unit['Service']['TimeoutStopSec'])
        with Process(command, {**listener.env, 'GATEWAY_GRACE_PERIOD': '600000'}) as gateway:
            listener.wait('READY=1')
            with Client(port, timeout=30 * SLOW) as client:
                gateway.child.send_signal(signal.SIGHUP)  # ExecReload sends this signal.
                assert client.cmd('INCR', 'k') == 1
                cluster.all[0].kill()
                listener.drain()
                for _ in range(2):  # An outage of the cluster must not make systemd kill the gateway.
                    listener.wait('WATCHDOG=1')
                gateway.child.terminate()
                listener.wait('STOPPING=1')
            assert gateway.child.wait(30 * SLOW) == 0
