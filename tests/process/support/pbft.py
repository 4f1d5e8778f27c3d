"""Helps tests of PBFT clusters: the lying build, node keys, and restores on every node."""
import os
import shutil
import subprocess
import time

from harness import BINARY, SLOW
from support.backups import tool

LIAR = os.path.join(os.path.dirname(BINARY), 'tests', 'liar', 'synaxis-liar')


def destroy(nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        shutil.rmtree(node.data, ignore_errors=True)


def restore(path, nodes, cluster_time=None):
    cluster_time = cluster_time or int(time.time())
    for node in nodes:
        assert 'restore the other nodes' in tool('restore', path, '--cluster-time', str(cluster_time), '--lock-pause', '0', env=node.env)


def keygen(*words, cwd):
    return subprocess.run([BINARY, 'keygen', *words], capture_output=True, text=True, timeout=20 * SLOW, check=False, cwd=cwd, umask=0)


def keyed(cluster):
    """Generates keys for an unstarted cluster, and gives each node its own PEER_KEYS directory."""
    names = [node.name for node in cluster.nodes]
    assert keygen(*names, cwd=cluster.base).returncode == 0
    for node in cluster.nodes:
        node.env['PEER_KEYS'] = os.path.join(cluster.base, node.name + '-keys')
        os.mkdir(node.env['PEER_KEYS'])
        copy(cluster, node, f'{node.name}.key', *(f'{name}.pub' for name in names))
    return cluster


def copy(cluster, node, *files, source='keys'):
    for file in files:
        shutil.copy(os.path.join(cluster.base, source, file), node.env['PEER_KEYS'])
