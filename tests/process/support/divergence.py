"""Makes a replica diverge, and waits for the comparison of replicas."""
import os
import re
import signal

from harness import CALM, Skip, retry, wait_for

VALUE = 'a value that faulty memory will change'
# CORE_DUMPS=on lets a test without root access the nodes' memory.
SETTINGS = {**CALM, 'GROUPS': '1', 'CORE_DUMPS': 'on'}


def damage_memory(node):
    """Changes one letter in every copy of VALUE that the process has."""
    node.signal(signal.SIGSTOP)
    found = 0
    try:
        with open(f'/proc/{node.proc.pid}/maps', encoding='utf-8') as maps, \
                open(f'/proc/{node.proc.pid}/mem', 'r+b', buffering=0) as memory:
            for first, end in re.findall(r'^(\w+)-(\w+) rw-p \S+ \S+ 0 ', maps.read(), re.M):
                start, size = int(first, 16), int(end, 16) - int(first, 16)
                data = os.pread(memory.fileno(), size, start) if size <= 256 << 20 else b''
                for place in re.finditer(VALUE.encode(), data):
                    found += os.pwrite(memory.fileno(), b'A', start + place.start())
    except PermissionError as error:
        raise Skip("this machine does not let a test write its child's memory") from error
    finally:
        node.signal(signal.SIGCONT)
    assert found, 'the node does not have the value'


def wait_compared(nodes):
    for node in nodes:
        before = node.metric('synaxis_replica_checks_total')
        wait_for(f'{node.name} to compare', lambda n=node, b=before: n.metric('synaxis_replica_checks_total') > b)
        assert node.metric('synaxis_replica_diverged') == 0


def diverge(cluster, node):
    """Corrupts a value in the memory of `node` only, then runs a script that copies the value on every replica."""
    cluster.may_diverge = True
    client = cluster.nodes[0].client()
    retry(client.cmd, 'SET', '{a}from', VALUE)
    commit = cluster.leader().metric('synaxis_consensus_commit_index')
    live = [each for each in cluster.nodes if each.alive()]
    wait_for('the value to be applied', lambda: all(n.metric('synaxis_consensus_applied_index') >= commit for n in live))
    damage_memory(node)
    retry(client.cmd, 'EVAL', "redis.call('SET', KEYS[2], redis.call('GET', KEYS[1]))", 2, '{a}from', '{a}to')
