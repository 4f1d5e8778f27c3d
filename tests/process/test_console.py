"""The console in a real browser: Debian's Chromium on a live cluster, driven by the scripts of tests/console."""
import json
import os
import shutil
import signal
import subprocess
import tempfile
import threading

from harness import CALM, ROOT, SLOW, Cluster, Skip, needs_one_program, network_interfaces, released, wait_raised
from proxy import ProxiedCluster

PACKAGES = os.path.join(ROOT, '.run', 'tools', 'console', 'node_modules')

# What a script can do to the cluster with fault() of browser.mjs. The last three need a ProxiedCluster.
FAULTS = {
    'kill': lambda cluster, node: node.kill(),
    'freeze': lambda cluster, node: node.signal(signal.SIGSTOP),
    'restart': lambda cluster: cluster.start(),
    'cut': lambda cluster, a, b: [cluster.proxy.set(one.name, other.name, hold=True) for one, other in ((a, b), (b, a))],
    'isolate': lambda cluster, node: cluster.proxy.isolate(node.name),
    'heal': lambda cluster: cluster.proxy.heal(),
}


def run_script(script, cluster, env):
    """Runs a script to its end, and applies the faults that it asks for on its standard output."""
    by_name = {node.name: node for node in cluster.nodes}
    command = ['node', os.path.join(ROOT, 'tests', 'console', script)]
    pipes = {'stdin': subprocess.PIPE, 'stdout': subprocess.PIPE, 'text': True}
    with tempfile.TemporaryFile('w+') as errors, subprocess.Popen(command, env=env, stderr=errors, **pipes) as child:
        deadline = threading.Timer(90 * SLOW, child.kill)
        deadline.start()
        try:
            for line in child.stdout:
                if line.startswith('FAULT '):
                    kind, *names = line.split()[1:]
                    FAULTS[kind](cluster, *(by_name[name] for name in names))
                    print('done', file=child.stdin, flush=True)
                else:
                    print(line, end='')
            code = child.wait()
        finally:
            deadline.cancel()
            child.kill()
        errors.seek(0)
        assert code == 0, f'{script} ended with {code}: {errors.read()[:6000]}'


def browse(script, cluster_class=Cluster, site='http://127.0.0.1', **options):
    """Runs a script of tests/console against a new cluster. If the script fails, its output is the failure message.
    `site` is the scheme and host by which the browser reaches the first node."""
    needs_one_program('it has no console')
    if not shutil.which('node') or not os.path.isdir(os.path.join(PACKAGES, 'playwright-core')):
        raise Skip('playwright-core is not there: tools/setup.sh test could not fetch it from npm')
    if not shutil.which('chromium'):
        raise Skip('chromium is not installed: tools/setup.sh test could not install it')
    with network_interfaces(changing=False), cluster_class(3, **options) as cluster:
        nodes = [{'name': node.name, 'resp': node.resp, 'http': node.http, 'pid': node.proc.pid} for node in cluster.nodes]
        env = {**os.environ, 'SYNAXIS_NODES': json.dumps(nodes), 'SYNAXIS_SITE': site, 'REDISCLI_AUTH': cluster.nodes[0].env.get('REQUIREPASS', '')}
        run_script(script, cluster, env)


def test_tabs_show_what_clients_did():
    browse('panels.mjs')


def test_actions_ask_first():
    browse('actions.mjs')


def test_keyboard_alone():
    browse('keyboard.mjs')


def test_the_protocol_step_by_step():
    browse('protocol.mjs')


def test_accessibility_and_phone_layout():
    browse('accessibility.mjs')


def test_tiles_with_dead_nodes():
    browse('dead_nodes.mjs')


def test_tiles_with_broken_links():
    """Which nodes are ready depends on who leads, so a busy machine must not cause an election."""
    browse('partitions.mjs', cluster_class=ProxiedCluster, sharded=True, env=CALM)


def test_switching_nodes_under_tls_by_an_alias():
    browse('failover.mjs', site='https://localhost', env={'REQUIREPASS': 'secret'}, tls=True)


def test_switching_between_hosts():
    hosts = {f'n{number}': f'127.0.0.{number}' for number in (1, 2, 3)}
    browse('failover.mjs', env={'REQUIREPASS': 'secret'}, listed=lambda name, port: f'{name}@{hosts[name]}:{port}',
           per_node={name: {'NODE_HOST': host} for name, host in hosts.items()})


class UpgradingCluster(Cluster):
    """A cluster of the last release whose first node has been upgraded."""

    def start(self):
        for node in self.all:
            node.start(released('a027c02'))
        self.wait_ready()
        wait_raised(self)
        self.all[0].terminate()
        super().start()


def test_during_an_upgrade():
    browse('mixed_versions.mjs', cluster_class=UpgradingCluster)


def test_a_password():
    browse('password.mjs', env={'REQUIREPASS': 'secret'})
