"""All features together, through all nodes, under kills, pauses, one-way partitions and wiped disks.

SYN_TEST_SEED chooses the order of the faults and their victims, and SYN_TEST_ROUNDS how often each fault happens.
"""
import contextlib
import os
import random
import shutil
import signal

from cluster.combined_load import CombinedLoad, administrator
from harness import PBFT, needs_one_program, needs_raft, released, wait_for, wait_raised
from proxy import ProxiedCluster
from traits import traits

TRAITS = traits(tier='full', pbft=True, long_timeout=True, starts_first=True)

SEED = int(os.environ.get('SYN_TEST_SEED', '1'))
ROUNDS = int(os.environ.get('SYN_TEST_ROUNDS', '3' if os.environ.get('SYN_FULL') else '1'))
WITH_A_NODE_DOWN = ('command', 'script', 'transaction')
EVERYTHING = WITH_A_NODE_DOWN + ('update under a lock', 'acknowledgement', 'refused intruder', 'loaded script', 'drain by a script',
                                 'drain by a transaction')
SETTINGS = {'REQUEST_TIMEOUT': '1000', 'GROUPS': '3'}
WRITE_BACK = {**SETTINGS, 'CACHE_WRITE_POLICY': 'back'}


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


@contextlib.contextmanager
def replaced(cluster, node):
    assert node.terminate() == 0
    yield
    node.start()


def survive(cluster, load, fault, node):
    with load.fault():
        with fault(cluster, node):
            load.wait_for_progress(f'while {node.name} is {fault.__name__}', WITH_A_NODE_DOWN, 30)
        cluster.wait_ready()
    load.wait_for_progress(f'after {node.name} was {fault.__name__}', EVERYTHING, 5)


def survive_all_faults(cluster, load):
    chance = random.Random(SEED)
    faults = [killed, wiped, paused, deaf, mute] * ROUNDS
    chance.shuffle(faults)
    victims = chance.sample(cluster.nodes, len(cluster.nodes))
    load.wait_for_progress('before the faults', EVERYTHING, 5)
    for number, fault in enumerate(faults):
        survive(cluster, load, fault, victims[number % len(victims)])
    wait_for('a drain under WATCH, which most often aborts', lambda: load.successes['drain under WATCH'], 60)
    found = load.finish()
    assert not found, f'seed {SEED}, {len(found)} anomalies:\n' + '\n'.join(found[:10])


def in_a_new_cluster(settings):
    with ProxiedCluster(4 if PBFT else 3, settings) as cluster:
        wait_raised(cluster)
        with CombinedLoad(cluster.nodes, SEED) as load:
            survive_all_faults(cluster, load)


def across_the_upgrade(settings):
    needs_one_program('this test has its own')
    old = released()
    with ProxiedCluster(4 if PBFT else 3, settings, start=False) as cluster:
        for node in cluster.nodes:
            node.start(old)
        cluster.wait_ready()
        wait_raised(cluster)
        with CombinedLoad(cluster.nodes, SEED) as load:
            load.wait_for_progress('at the start', EVERYTHING, 5)
            for node in random.Random(SEED).sample(cluster.nodes, len(cluster.nodes)):
                survive(cluster, load, replaced, node)
            survive(cluster, load, killed, cluster.nodes[SEED % len(cluster.nodes)])
            with administrator(cluster.nodes[0]) as say:
                wait_for('the cluster to be raised', lambda: say('CLUSTER.UPGRADE') == 'OK', 60)
            survive_all_faults(cluster, load)


@traits(tier='extended', pbft_in_ci=True)
def test_all_features_together_under_faults():
    in_a_new_cluster(SETTINGS)


def test_all_features_together_with_write_back():
    needs_raft('there is no write-back')
    in_a_new_cluster(WRITE_BACK)


def test_all_features_together_across_the_upgrade():
    across_the_upgrade(SETTINGS)


def test_all_features_together_across_the_upgrade_with_write_back():
    needs_raft('there is no write-back')
    across_the_upgrade(WRITE_BACK)
