"""The steps of e2e.py that test compose.yaml in the repository's root."""
import os
import pathlib
import re
import tempfile

import data_tools
from harness import ROOT, expect_error, retry, wait_for
from support.manual_examples import PYTHON
from support.manual_pages import examples
from project import Project
from resp import Client, as_map
from support.programs import check_program, javascript

PORTS = {'n1': 17379, 'n2': 17389, 'n3': 17399}
README = pathlib.Path(ROOT, 'README.md').read_text(encoding='utf-8')


def start(project):
    """Starts the cluster. Returns its secrets by file name, read with the commands that the log recommends."""
    project.compose('up', '-d')
    for node in PORTS:
        wait_for(f'{node} to be healthy', lambda node=node: project.health(node) == 'healthy', 90)
    log = project.compose('logs', '--no-color')
    commands = {name: command for command, name in re.findall(r'docker compose (exec .*/secrets/(\S+))', log)}
    assert commands['password'] in README
    secrets = {name: project.compose(*command.split()) for name, command in commands.items()}
    visible = log + str([project.inspect(service) for service in (*PORTS, 'secrets')])
    assert len(set(secrets.values())) == 4 and not any(secret in visible for secret in secrets.values())
    assert '3 of 3 nodes up' in project.compose('exec', '-T', 'n1', 'synaxis', 'status')
    return secrets


def check_protection(project, secrets):
    for node, port in PORTS.items():
        published = project.inspect(node)['HostConfig']['PortBindings']
        assert {binding['HostIp'] for bindings in published.values() for binding in bindings} == {'127.0.0.1'}, published
        with Client(port) as client:
            expect_error('NOAUTH', client.cmd, 'GET', 'price')
    once = 'run', '--rm', '-T', '--no-deps'
    project.expect_refusal('REQUIREPASS for clients', *once, '-e', 'SYNAXIS_REQUIREPASS_FILE=', 'n1', timeout=120)
    # Grafana's image needs a registry, so the nodes' image stands in for it, with Grafana's user.
    script = 'test ! -r /secrets/password && test ! -r /secrets/peer-secret && cat $GF_SECURITY_ADMIN_PASSWORD__FILE'
    assert project.compose(*once, '--user', '472:0', '--entrypoint', 'sh', 'cluster-grafana', '-c', script) == secrets['grafana-password']


def run_applications(project, password, node):
    """Runs the README's example and BullMQ against a node, as soon as it accepts writes."""
    port = PORTS[node]
    with Client(port, password=password) as client:
        retry(client.cmd, 'HSET', 'prices', 'tea', 10, timeout=60, words=('LOADING', 'NOREPLICAS', 'TRYAGAIN', 'UNCERTAIN'))
    example = next(block.code for block in examples(README) if block.language == 'python')
    assert 'Only one process' in project.run(PYTHON, '-c', example.replace('7379', str(port)), env={'SYNAXIS_PASSWORD': password})
    check_program(javascript('bullmq.mjs'), 'priorities, flows, queueEvents', seconds=180, url=f'redis://default:{password}@127.0.0.1:{port}')


def kill_the_leader(project, password):
    with Client(PORTS['n1'], password=password) as client:
        leader = wait_for('a leader', lambda: as_map(retry(client.cmd, 'CACHE.STATE', 'prices'))['home'])
    project.compose('kill', leader)
    run_applications(project, password, next(node for node in PORTS if node != leader))


def recreate(project, secrets):
    project.compose('down')
    assert start(project) == secrets
    for port in PORTS.values():
        with Client(port, password=secrets['password']) as client:
            assert retry(client.cmd, 'HGET', 'prices', 'tea') == '10'


def prove(step, name, base):
    """Runs the steps as the Compose project `name`, with an image that is built on `base`."""
    env = {key: value for key, value in os.environ.items() if not key.startswith(('SYNAXIS_', 'COMPOSE_'))}
    env.update(COMPOSE_PROJECT_NAME=name, SYNAXIS_BASE=base, SYNAXIS_IMAGE=f'{name}-local', SYNAXIS_GRAFANA_IMAGE=f'{name}-local', SYNAXIS_PORT_PREFIX='1')
    env['SYNAXIS_REQUEST_TIMEOUT'] = '60s'  # A busy machine must not fail the applications' commands.
    with tempfile.NamedTemporaryFile() as empty:  # This hides a developer's own .env.
        project = Project(ROOT, env, empty.name)
        secrets = step('compose.yaml starts three nodes', start, project)
        step('they need a password', check_protection, project, secrets)
        step('export, import, archive and restore in a container', data_tools.check, project, project.container('n1'))
        step("the README's example and BullMQ", run_applications, project, secrets['password'], 'n1')
        step('both again, without the leader', kill_the_leader, project, secrets['password'])
        step('new containers keep the secrets and the data', recreate, project, secrets)
        step('the three nodes are deleted', project.compose, '--profile', 'monitoring', 'down', '-v')
