"""Runs browser scripts against the web console."""
import json
import os
import shutil
import signal
import subprocess
import tempfile
import threading

from harness import ROOT, SLOW, Cluster, Skip, network_interfaces, retry, wait_for, wait_raised
from resp import as_map

PACKAGES = os.path.join(ROOT, '.run', 'tools', 'console', 'node_modules')


def use_copies(cluster):
    """Makes the first gateway read a key from its copy, and a write of that key wait for the gateway."""
    wait_raised(cluster)
    gateway = cluster.gateways[0]
    with cluster.nodes[0].client(timeout=60) as admin, gateway.client(timeout=60) as reader:
        retry(admin.cmd, 'CONFIG', 'SET', 'gateway-copies-db0', 'yes')

        def hits_after_read():
            retry(reader.cmd, 'GET', 'k')
            return as_map(reader.cmd('CACHE.STATS'))['hits']

        def write_waits():
            before = hits_after_read()
            wait_for('a hit', lambda: hits_after_read() > before, timeout=60)
            gateway.freeze()
            retry(admin.cmd, 'SET', 'k', 'v')
            gateway.signal(signal.SIGCONT)
            return any(node.metric('synaxis_cache_gateway_waits_total') for node in cluster.nodes)

        # On a busy machine, the lease may have expired before the write arrives.
        wait_for('a write that waits', write_waits, timeout=90)


# What a script can do to the cluster with fault() of browser.mjs. Those on gateways need a ProxiedGatewayCluster with
# GATEWAY_SECRET_OLD, and the last three a ProxiedCluster.
FAULTS = {
    'kill': lambda cluster, node: node.kill(),
    'freeze': lambda cluster, node: node.signal(signal.SIGSTOP),
    'restart': lambda cluster: cluster.start(),
    'start-gateway': lambda cluster: cluster.gateway(GATEWAY_SECRET=cluster.all[0].env['GATEWAY_SECRET_OLD']),
    'use-copies': use_copies,
    'cut-gateway': lambda cluster, node: cluster.break_link(cluster.gateways[0], node, 'reset'),
    'kill-gateway': lambda cluster: next(gateway for gateway in cluster.gateways if gateway.alive()).kill(),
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
        deadline = threading.Timer(150 * SLOW, child.kill)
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
    if not shutil.which('node') or not os.path.isdir(os.path.join(PACKAGES, 'playwright-core')):
        raise Skip('playwright-core is not there: tools/setup.sh test could not fetch it from npm')
    if not shutil.which('chromium'):
        raise Skip('chromium is not installed: tools/setup.sh test could not install it')
    with network_interfaces(changing=False), cluster_class(3, **options) as cluster:
        nodes = [{'name': node.name, 'resp': node.resp, 'http': node.http, 'pid': node.proc.pid} for node in cluster.nodes]
        env = {**os.environ, 'SYNAXIS_NODES': json.dumps(nodes), 'SYNAXIS_SITE': site, 'REDISCLI_AUTH': cluster.nodes[0].env.get('REQUIREPASS', '')}
        run_script(script, cluster, env)
