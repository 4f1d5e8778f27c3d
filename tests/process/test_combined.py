"""All features together, through all nodes, under kills, pauses, one-way partitions and wiped disks.

SYN_TEST_SEED chooses the order of the faults and their victims, and SYN_TEST_ROUNDS how often each fault happens.
"""
import contextlib
import os
import random
import shutil
import signal

from combined_load import CombinedLoad
from harness import PBFT, wait_raised
from proxy import ProxiedCluster

SEED = int(os.environ.get('SYN_TEST_SEED', '1'))
ROUNDS = int(os.environ.get('SYN_TEST_ROUNDS', '3' if os.environ.get('SYN_FULL') else '1'))
WITH_A_NODE_DOWN = ('pipeline', 'script', 'transaction')
EVERYTHING = WITH_A_NODE_DOWN + ('update under a lock', 'acknowledgement', 'refused intruder')


@contextlib.contextmanager
def killed(cluster, node):
    node.kill()
    yield
    node.start()


@contextlib.contextmanager
def wiped(cluster, node):
    node.kill()
    shutil.rmtree(node.data)
    yield
    node.start()


@contextlib.contextmanager
def paused(cluster, node):
    node.signal(signal.SIGSTOP)
    yield
    node.signal(signal.SIGCONT)


@contextlib.contextmanager
def deaf(cluster, node):
    for other in cluster.nodes:
        if other is not node:
            cluster.proxy.set(other.name, node.name, hold=True)
    yield
    cluster.proxy.heal()


@contextlib.contextmanager
def mute(cluster, node):
    for other in cluster.nodes:
        if other is not node:
            cluster.proxy.set(node.name, other.name, hold=True)
    yield
    cluster.proxy.heal()


def test_all_features_together_under_faults():
    chance = random.Random(SEED)
    faults = [killed, wiped, paused, deaf, mute] * ROUNDS
    chance.shuffle(faults)
    with ProxiedCluster(4 if PBFT else 3, {'REQUEST_TIMEOUT': '1000', 'GROUPS': '3'}) as cluster:
        wait_raised(cluster)
        victims = chance.sample(cluster.nodes, len(cluster.nodes))
        with CombinedLoad(cluster.nodes, SEED) as load:
            load.wait_for_progress('at the start', EVERYTHING, 5)
            for number, fault in enumerate(faults):
                node = victims[number % len(victims)]
                with fault(cluster, node):
                    load.wait_for_progress(f'while {node.name} is {fault.__name__}', WITH_A_NODE_DOWN, 30)
                cluster.wait_ready()
                load.wait_for_progress(f'after {node.name} was {fault.__name__}', EVERYTHING, 5)
            found = load.finish()
        print(dict(load.successes))
        assert not found, f'seed {SEED}, {len(found)} anomalies:\n' + '\n'.join(found[:10])
