#!/usr/bin/env python3
"""End-to-end test of the container image, compose.yaml and docker/compose.yml.

  tools/testing/engine.sh tests/containers/e2e.py [--pbft]      --pbft adds docker/compose.pbft.yml

It builds the image, starts the Compose project, uses all three services through the published ports, kills a leader,
recreates all containers, checks that the data is still there, and removes the project. While those nodes run,
three_nodes.py tests compose.yaml under the same project name, as in a directory called synaxis.

As root it contacts no registry: the images are based on the minimal Debian that tools/testing/bare-debian.sh creates.
Other users cannot create that, and use debian:bookworm-slim. The script prints one line per step, and finally
'containers: N steps passed' or the failure.
"""
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, 'tests', 'process'))

import data_tools  # noqa: E402
import three_nodes  # noqa: E402
from harness import Skip, acquire, expect_error, retry, wait_for  # noqa: E402
from project import Project  # noqa: E402
from resp import Client, RespError, as_map  # noqa: E402
from support.manifests import COMPOSE_CHOICES, parts, pod_environment, pod_secrets  # noqa: E402
from support.programs import check_program, javascript  # noqa: E402

PBFT = '--pbft' in sys.argv[1:]
NAME = f'synaxis-proof-{os.getpid()}'
REDIS = 'FROM {}\nRUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends redis-server\nWORKDIR /data\n'
FILES = ['compose.yml', 'compose.pbft.yml'] if PBFT else ['compose.yml']
# Variables in the environment override Compose's env file, which is the unmodified .env.example here.
ENV = {**os.environ, 'COMPOSE_PROJECT_NAME': NAME, 'COMPOSE_FILE': ':'.join(FILES), 'SYNAXIS_IMAGE': NAME, 'SYNAXIS_REDIS_IMAGE': f'{NAME}-redis',
       'SYNAXIS_PORT_PREFIX': '2', **COMPOSE_CHOICES}
PASSWORD = ENV['SYNAXIS_REQUIREPASS']
PORTS = {f'{kind}-{i + 1}': first + 10 * i for kind, first in (('lock', 27379), ('queue', 27479), ('cache', 27579)) for i in range(4 if PBFT else 3)}
PROJECT = Project(os.path.join(ROOT, 'docker'), ENV, '.env.example')
run, compose, container, health = PROJECT.run, PROJECT.compose, PROJECT.container, PROJECT.health


def client(service):
    return Client(PORTS[service], password=PASSWORD)


def ask(service, *words):
    """Sends one command on a new connection, and retries it while there is no leader."""
    with client(service) as connection:
        return retry(connection.cmd, *words)


def make_base():
    """Creates the minimal Debian image on which all other images are based."""
    if os.geteuid() != 0:
        ENV['SYNAXIS_BASE'] = 'debian:bookworm-slim'
        return
    folder = tempfile.mkdtemp(prefix='synaxis-base.', dir='/var/tmp')
    try:
        run(os.path.join(ROOT, 'tools', 'testing', 'bare-debian.sh'), folder)
        ENV['SYNAXIS_BASE'] = f'{NAME}-base'
        packed = subprocess.Popen(['tar', '-C', folder, '-c', '.'], stdout=subprocess.PIPE)
        run('docker', 'import', '-', ENV['SYNAXIS_BASE'], stdin=packed.stdout)
        assert packed.wait() == 0
    finally:
        shutil.rmtree(folder)


def without_settings():
    """Checks that starting without a .env file fails with instructions for creating one."""
    with tempfile.NamedTemporaryFile() as empty:
        PROJECT.expect_refusal('cp .env.example .env', 'config', env_file=empty.name, env={k: v for k, v in ENV.items() if not k.startswith('SYNAXIS')})


def build():
    compose('build')
    run('docker', 'build', '-t', ENV['SYNAXIS_REDIS_IMAGE'], '-', input=REDIS.format(ENV['SYNAXIS_BASE']))
    image = json.loads(run('docker', 'image', 'inspect', '--format', '{{json .Config}}', NAME))
    assert image['User'] not in ('', '0', 'root', '0:0'), image['User']
    assert image['Entrypoint'] == ['synaxis'], f"a shell would keep signals from the server: {image['Entrypoint']}"
    read = 'docker', 'run', '--rm', '--network', 'none', '--entrypoint', 'cat', NAME
    assert 'BEGIN CERTIFICATE' in run(*read, '/etc/ssl/certs/ca-certificates.crt')
    for name in 'LICENSE', 'licenses/liblua5.1-0-dev', 'licenses/lua-cjson-dev', 'licenses/lua-bitop-dev', 'licenses/node-llhttp':
        assert 'Permission is hereby granted' in run(*read, f'/usr/share/doc/synaxis/{name}'), name


def up():
    compose('up', '-d')
    for service in [*PORTS, 'redis']:
        wait_for(f'{service} to be healthy', lambda service=service: health(service) == 'healthy', 90)


def use():
    """Writes to each service through one node, and checks it through another. Returns the lock's fencing token."""
    with client('lock-1') as first, client('lock-2') as second:
        held = acquire(first, 'nightly', 'OWNER', 'ann', 'TTL', 3600000)
        expect_error('LOCKED', second.cmd, 'LOCK.ACQUIRE', 'nightly', 'EXCLUSIVE')
    ask('queue-1', 'QUEUE.PUBLISH', 'mail', 'to berlin', 'KEY', 'ann')
    ask('queue-2', 'QUEUE.PUBLISH', 'mail', 'to paris', 'KEY', 'ann')
    ask('cache-1', 'SET', 'price', '10')
    assert ask('cache-3', 'GET', 'price') == '10'
    with client('lock-1') as locks:
        expect_error('NOSERVICE', locks.cmd, 'SET', 'price', '10')
    try:
        Client(PORTS['lock-1'], password='guessed')
    except RespError as error:
        assert error.word == 'WRONGPASS', error
    else:
        raise AssertionError('a wrong password is taken')
    return int(held['token'])


def use_the_engine():
    """Checks that streams are keys in the queue cluster, and that BullMQ runs on the cache cluster."""
    ask('queue-1', 'XADD', 'events', '*', 'page', 'index')
    assert ask('queue-2', 'TYPE', 'events') == 'stream'
    assert ask('queue-2', 'EXPIRE', 'events', 3600) == 1 and ask('queue-3', 'TTL', 'events') > 0
    assert ask('queue-3', 'DEL', 'events') == 1 and ask('queue-1', 'XLEN', 'events') == 0
    check_program(javascript('bullmq.mjs'), 'priorities, flows, queueEvents', seconds=180, url=f"redis://default:{PASSWORD}@127.0.0.1:{PORTS['cache-1']}")


def refuse_pbft():
    """Checks that CONSENSUS_TYPE=pbft without its file names that file, and leaves the running nodes alone."""
    before = container('lock-1')
    PROJECT.expect_refusal('-f compose.pbft.yml', 'up', '-d', env={**ENV, 'COMPOSE_FILE': 'compose.yml', 'SYNAXIS_CONSENSUS_TYPE': 'pbft'})
    assert container('lock-1') == before


def leader_of(first):
    """Returns the name of the Compose service whose node leads the group that holds untagged locks."""
    with client(first) as connection:
        return as_map(retry(connection.cmd, 'CLUSTER.GROUPS')[0])['leader']


def kill_a_leader():
    """Kills the lock leader. The other nodes must keep serving without losing a lock, and the node must rejoin."""
    killed = leader_of('lock-1')
    other = next(name for name in PORTS if name.startswith('lock') and name != killed)
    run('docker', 'kill', container(killed))
    with client(other) as connection:
        acquire(connection, 'while one is dead')
        expect_error('LOCKED', connection.cmd, 'LOCK.ACQUIRE', 'nightly', 'EXCLUSIVE')
    run('docker', 'start', container(killed))
    wait_for(f'{killed} to be back', lambda: health(killed) == 'healthy', 60)


def restart_redis(token):
    """Restarts Redis. The nodes must wait for it and keep their state."""
    run('docker', 'restart', container('redis'))
    with client('lock-1') as connection:
        acquire(connection, 'after Redis')
        assert f'token {token}' in expect_error('LOCKED', connection.cmd, 'LOCK.ACQUIRE', 'nightly', 'EXCLUSIVE')


def find_all(token):
    """Checks that all data is intact after the containers were recreated with new addresses."""
    with client('lock-3') as connection:
        assert f'token {token}' in expect_error('LOCKED', connection.cmd, 'LOCK.ACQUIRE', 'nightly', 'EXCLUSIVE')
    messages, deadline = [], time.monotonic() + 30
    with client('queue-3') as connection:
        while len(messages) < 2 and time.monotonic() < deadline:
            for message in map(as_map, retry(connection.cmd, 'QUEUE.CONSUME', 'mail', 'GROUP', 'senders', 'CONSUMER', 'one', 'BLOCK', 1000) or []):
                messages.append(message['payload'])
                assert connection.cmd('QUEUE.ACK', 'mail', 'GROUP', 'senders', message['receipt']) == 1
    assert messages == ['to berlin', 'to paris'], messages
    assert ask('cache-2', 'GET', 'price') == '10'


def down():
    compose('down', '-v')
    assert not list(leftovers())


def is_ready(pod):
    return subprocess.run(['docker', 'exec', pod, 'synaxis', 'healthcheck'], capture_output=True, check=False).returncode == 0


def pods():
    """Starts the pods of deploy/kubernetes/no-tls as Kubernetes would.

    Each gets the manifest's variables, host name, user and secret files, and a new volume that belongs to the pod's group.
    """
    nodes, made = parts()[0], []
    run('docker', 'network', 'create', NAME)
    secrets = ['-v', f'{NAME}-secrets:{os.path.dirname(min(pod_secrets()))}']
    try:
        for path, content in pod_secrets().items():
            run('docker', 'run', '--rm', '--user', '0:10001', *secrets, '--entrypoint', 'sh', NAME, '-c', f'umask 337; echo {content} >{path}')
        for number in range(nodes['replicas']):
            disk = f'{NAME}-{number}'
            format_disk = 'mkdir /disk/lost+found; chown 0:10001 /disk; chmod 2775 /disk'
            run('docker', 'run', '--rm', '--user', '0', '-v', f'{disk}:/disk', '--entrypoint', 'sh', NAME, '-c', format_disk)
            variables = [word for name, value in pod_environment(number).items() for word in ('-e', f'{name}={value}')]
            made.append(run('docker', 'run', '-d', '--read-only', '--cap-drop', 'ALL', '-v', f'{disk}:/var/lib/synaxis', '--network', NAME,
                            '--network-alias', f"synaxis-{number}.{nodes['serviceName']}", *secrets, *variables, NAME))
        for pod in made:
            wait_for('the pods to be ready', lambda pod=pod: is_ready(pod), 60)
        assert '3 of 3 nodes up' in run('docker', 'exec', made[0], 'synaxis', 'status')
        run('docker', 'exec', made[0], *parts()[2]['lifecycle']['preStop']['exec']['command'])
        run('docker', 'exec', made[0], 'sh', '-c', 'curl --version && jq --version')  # The upgrade job needs both.
        data_tools.check(PROJECT, made[0])
    finally:
        for number, pod in enumerate(made):
            run('docker', 'rm', '-f', pod)
            run('docker', 'volume', 'rm', f'{NAME}-{number}')
        run('docker', 'volume', 'rm', '-f', f'{NAME}-secrets')
        run('docker', 'network', 'rm', NAME)


def prove():
    done = []

    def step(what, call, *args):
        print(f'containers: {what} ...', flush=True)
        begun = time.monotonic()
        result = call(*args)
        print(f'containers: {what}: good, {time.monotonic() - begun:.0f} s', flush=True)
        done.append(what)
        return result
    step('a bare Debian', make_base)
    step('no .env', without_settings)
    step('build', build)
    step(f'{len(PORTS)} nodes and Redis, healthy', up)
    token = step('locks, queues and cache', use)
    step('export and import in a container', run, 'docker', 'exec', container('cache-1'), 'sh', '-exc', data_tools.EXPORT_AND_IMPORT)
    step('streams as keys, and BullMQ on the cache', use_the_engine)
    step('PBFT without its file is refused', refuse_pbft)
    three_nodes.prove(step, NAME, ENV['SYNAXIS_BASE'])
    step('the leader is killed', kill_a_leader)
    step('Redis starts anew', restart_redis, token)
    step('all stopped and removed', compose, 'down')
    step('all started anew', up)
    step('everything is still there', find_all, token)
    step('taken down with its data', down)
    try:
        step('the pods of Kubernetes', pods)
    except Skip as skip:
        print(f'containers: the pods of Kubernetes: skipped, {skip}')
    return len(done)


def show_nodes():
    """Prints the container list and the end of each node's log, to diagnose a failure."""
    print(run('docker', 'ps', '-a'))
    for name in filter(container, [*PORTS, *three_nodes.PORTS]):
        print(f'== {name}', run('sh', '-c', f'docker logs --tail 8 {container(name)} 2>&1'), sep='\n')


def leftovers():
    """Yields the commands that remove the project's remaining containers, volumes and networks."""
    for kind, listing, remove in (('container', ['ls', '-a'], ['rm', '-fv']), ('volume', ['ls'], ['rm']), ('network', ['ls'], ['rm'])):
        found = run('docker', kind, *listing, '-q', '--filter', f'label=com.docker.compose.project={NAME}').split()
        if found:
            yield ['docker', kind, *remove, *found]


def clean_up():
    """Removes all that the test created, because the Docker engine may outlive it.

    It repeats until two passes find nothing: the engine may still be starting containers for an interrupted Compose.
    """
    seen_none = 0
    while seen_none < 2:
        found = list(leftovers())
        seen_none = 0 if found else seen_none + 1
        for words in found:
            subprocess.run(words, capture_output=True, check=False)
        time.sleep(0.5)
    images = [name for name in run('docker', 'images', '--format', '{{.Repository}}').split() if name.startswith(NAME)]
    subprocess.run(['docker', 'image', 'rm', *images], capture_output=True, check=False)


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # Exit through `finally`, so that clean-up runs.
    try:
        print(f'containers: {prove()} steps passed')
        return 0
    except Exception:  # noqa: BLE001 whatever it was: the report is its traceback and what the nodes said
        traceback.print_exc(file=sys.stdout)
        with contextlib.suppress(AssertionError):
            show_nodes()
        return 1
    finally:
        clean_up()


if __name__ == '__main__':
    sys.exit(main())
