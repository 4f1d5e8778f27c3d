"""PBFT clusters under faults: restarts, a dead primary, a lost disk, a new machine, a Byzantine node, wrong clocks."""
import os
import re
import shutil
import signal
import subprocess
import threading
import time

from faults import Faults
from harness import BINARY, CALM, HEAVY, RETRY_WORDS, SLOW, Cluster, Skip, acquire, expect_error, retry, wait_for, wait_raised
from resp import as_map
from support.pbft import LIAR
from traits import traits

TRAITS = traits(tier='extended', pbft=True, tls=True)


def state(node):
    return node.request('GET', '/consensus/state')[1]


def primary(cluster):
    """Returns the node that at least 2f+1 live nodes report as the primary."""
    def look():
        said = [state(node)['primary'] for node in cluster.all if node.alive()]
        name = max(set(said), key=said.count)
        return name is not None and said.count(name) >= 3 and next(node for node in cluster.all if node.name == name)
    return wait_for('a primary', look)


def keep_busy(cluster, batches):
    """Writes keys until `batches` more batches have been executed."""
    node = next(node for node in cluster.all if node.alive())
    until = state(node)['executed'] + batches
    with node.client() as client:
        while state(node)['executed'] < until:
            for i in range(200):
                retry(client.cmd, 'SET', f'busy{i % 10}', i)


def works_everywhere(cluster, name):
    for node in cluster.all:
        if node.alive():
            with node.client() as client:
                got = acquire(client, f'{name}-{node.name}', 'OWNER', 'a', 'TTL', 60000)
                assert retry(client.cmd, 'LOCK.RELEASE', f'{name}-{node.name}', got['lock_id']) == 1


def test_a_primary_dies_again_and_again():
    with Cluster(4, pbft=True) as cluster:
        token = 0
        for turn in range(4):
            victim = primary(cluster)
            other = next(node for node in cluster.all if node is not victim)
            with other.client() as client:
                got = acquire(client, 'l', 'OWNER', f'o{turn}', 'TTL', 600000)
                assert got['token'] > token
                token = got['token']
                victim.kill()
                assert retry(client.cmd, 'LOCK.CHECK', 'l', token) == 1
                assert retry(client.cmd, 'LOCK.RELEASE', 'l', got['lock_id']) == 1
            victim.start()
            cluster.wait_ready([victim])
        works_everywhere(cluster, 'after')


def test_all_restart_and_have_everything():
    with Cluster(4, pbft=True) as cluster:
        with cluster.all[0].client() as client:
            held = acquire(client, 'l', 'OWNER', 'a', 'TTL', 600000)
            for i in range(300):
                retry(client.cmd, 'SET', f'k{i}', i)
            retry(client.cmd, 'XADD', 's', '1-1', 'f', 'v')
        for node in cluster.all:
            node.kill()
        cluster.start()
        with cluster.all[2].client() as client:
            assert retry(client.cmd, 'LOCK.CHECK', 'l', held['token']) == 1
            assert retry(client.cmd, 'GET', 'k299') == '299'
            assert retry(client.cmd, 'XLEN', 's') == 1
        works_everywhere(cluster, 'again')


def test_a_lost_disk_is_filled_again_and_votes_later():
    with Cluster(4, pbft=True) as cluster:
        lost = cluster.all[3]
        with cluster.all[0].client() as client:
            for i in range(100):
                retry(client.cmd, 'SET', f'k{i}', 'x' * 1000)
        lost.kill()
        shutil.rmtree(lost.data)
        lost.start()
        wait_for('the state to be there', lambda: lost.client().cmd('GET', 'k99') == 'x' * 1000, 60)
        assert state(lost)['lost_disk'] == 1
        keep_busy(cluster, 700)
        wait_for('it to vote again', lambda: state(lost)['lost_disk'] == 0, 60)
        cluster.all[0].kill()
        with lost.client() as client:
            acquire(client, 'needs-three', 'OWNER', 'a')


@traits(tier='full')
def test_a_lost_disk_is_filled_again_while_clients_write():
    """The snapshot transfer takes longer than the other replicas normally keep that checkpoint's manifest."""
    with Cluster(4, HEAVY, pbft=True) as cluster:
        lost, written, stop = cluster.all[3], 'x' * 200000, threading.Event()
        again = RETRY_WORDS + ('UNCERTAIN',)
        with cluster.all[0].client(timeout=30) as client:
            for i in range(450):
                retry(client.cmd, 'SET', f'k{i}', written, words=again)

        def write(node, key):
            with node.client() as client:
                while not stop.is_set():
                    retry(client.cmd, 'SET', key, '1', words=again)
        writers = [threading.Thread(target=write, args=(cluster.all[i % 3], f'busy{i}')) for i in range(6)]
        for writer in writers:
            writer.start()
        try:
            wait_for('all to have a snapshot', lambda: all(node.metric('synaxis_snapshots_total') > 0 for node in cluster.all), 60)
            lost.kill()
            shutil.rmtree(lost.data)
            lost.start()
            wait_for('the snapshot to be taken', lambda: 'caught up by a snapshot' in lost.log(), 60)
        finally:
            stop.set()
            for writer in writers:
                writer.join()
        taken = re.findall(r'fetching the state from other replicas, .* snapshot is at (\d+)', lost.log())
        assert taken and len(set(taken)) == len(taken), f'it began anew with a newer list: {taken}'
        wait_for('the state to be there', lambda: lost.client().cmd('GET', 'k449') == written, 60)


def test_a_machine_is_replaced_under_its_name():
    """The replacement has an empty disk and a new key, which the other nodes read from their PEER_KEYS directories."""
    with Cluster(4, pbft=True) as cluster:
        old = cluster.all[1]
        with cluster.all[0].client() as client:
            retry(client.cmd, 'SET', 'k', 'v')
        old.kill()
        shutil.rmtree(old.data)
        made = os.path.join(cluster.base, 'keys')
        subprocess.run([BINARY, 'keygen', old.name, '--rotate', '--out', made], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
        for node in cluster.all:
            shutil.copy(os.path.join(made, f'{old.name}.pub'), node.env['PEER_KEYS'])
        shutil.copy(os.path.join(made, f'{old.name}.key'), old.env['PEER_KEYS'])
        for node in cluster.all:
            if node is not old:
                node.terminate()
                node.start()
                cluster.wait_ready([node])
        old.start()
        wait_for('it to have the state', lambda: old.client().cmd('GET', 'k') == 'v', 60)
        works_everywhere(cluster, 'replaced')


def test_a_liar_changes_nothing_for_the_others():
    if not os.path.exists(LIAR):
        raise Skip('tests/liar/synaxis-liar is not built')
    with Cluster(4, pbft=True) as cluster:
        honest, liar = cluster.all[:3], cluster.all[3]
        with honest[0].client() as client:
            held = acquire(client, 'l', 'OWNER', 'a', 'TTL', 600000)
            retry(client.cmd, 'QUEUE.CREATE', 't', 'PARTITIONS', 1)
        liar.terminate()
        liar.start(LIAR)
        cluster.wait_ready([liar])
        sent = []
        for i in range(200):
            node = honest[i % 3]
            with node.client() as client:
                sent.append(retry(client.cmd, 'QUEUE.PUBLISH', 't', f'm{i}', 'ID', f'm{i}'))
                assert retry(client.cmd, 'LOCK.CHECK', 'l', held['token']) == 1
        assert len(set(sent)) == 200
        got = []
        with honest[1].client() as client:
            while len(got) < 200:
                for message in map(as_map, retry(client.cmd, 'QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'c', 'COUNT', 100, 'BLOCK', 5000) or []):
                    got.append(message['payload'])
                    assert retry(client.cmd, 'QUEUE.ACK', 't', 'GROUP', 'g', message['receipt']) == 1
        assert got == [f'm{i}' for i in range(200)]
        assert sum(node.metric('synaxis_consensus_refused_total') for node in honest) > 0


@traits(tier='default')
def test_members_and_leaders_are_not_changed_by_command():
    with Cluster(4, pbft=True) as cluster, cluster.all[0].client() as client:
        for command in (['CLUSTER.ADD', 'n9@127.0.0.1:9999'], ['CLUSTER.REMOVE', 'n2'], ['CLUSTER.TRANSFER', 0, 'n2'], ['CLUSTER.REBALANCE'],
                        ['CLUSTER.SWITCH', 'BEGIN']):
            assert 'pbft' in expect_error('ERR', client.cmd, *command)


@traits(tier='default')
def test_without_a_quorum_nothing_is_done():
    with Cluster(4, pbft=True, env={'REQUEST_TIMEOUT': '1500'}) as cluster:
        with cluster.all[0].client() as client:
            retry(client.cmd, 'SET', 'k', 1)
        for node in cluster.all[2:]:
            node.kill()
        with cluster.all[0].client() as client:
            wait_for('a refusal', lambda: 'needs 3' in expect_error('NOQUORUM NOREPLICAS', client.cmd, 'SET', 'k', 2))
        cluster.start()
        with cluster.all[1].client() as client:
            assert retry(client.cmd, 'GET', 'k') == '1'


def test_a_suspended_replica_catches_up():
    with Cluster(4, pbft=True) as cluster:
        asleep = next(node for node in cluster.all if node is not primary(cluster))
        asleep.signal(19)
        begun = time.monotonic()
        awake = next(node for node in cluster.all if node is not asleep)
        with awake.client() as client:
            while time.monotonic() - begun < 3 * SLOW:
                for i in range(200):
                    retry(client.cmd, 'SET', f'k{i}', begun)
        asleep.signal(18)
        wait_for('what it missed', lambda: state(asleep)['executed'] >= state(awake)['executed'] - 1, 60)
        works_everywhere(cluster, 'awake')


@traits(tier='default')
def test_a_replica_that_timed_out_alone_votes_again():
    """One replica times out while the others are frozen. They notice nothing and stay in their view."""
    with Cluster(4, pbft=True) as cluster:
        wait_raised(cluster)
        first = primary(cluster)
        alone, *others = [node for node in cluster.all if node is not first]
        with alone.client() as client:
            retry(client.cmd, 'SET', 'a', '1')
            for node in (first, *others):
                node.signal(signal.SIGSTOP)
            client.send(b'SET a 2\r\n')
            wait_for('it to be unready', lambda: not alone.ready())
            expect_error('UNCERTAIN NOQUORUM NOREPLICAS LOADING', client.cmd_reply)  # This takes longer than the view change timeout.
            for node in (first, *others):
                node.signal(signal.SIGCONT)
        cluster.wait_ready()
        wait_for('all four to be active in one view',
                 lambda: {(s['active'], s['view']) for s in map(state, cluster.all)} == {(1, state(first)['view'])})
        works_everywhere(cluster, 'ready')


def test_a_primary_with_a_fast_clock_expires_no_key_early():
    ahead_ms, ttl_ms = 40000, 600000
    with Cluster(4, pbft=True, env={'CLOCK_SLACK': '60s'}, start=False) as cluster:
        clocks = {node: Faults(node) for node in cluster.all}
        cluster.start()
        wait_raised(cluster)
        keep_busy(cluster, 1)
        fast = primary(cluster)
        with next(node for node in cluster.all if node is not fast).client() as client:
            deadline_ms = int(time.time() * 1000) + ttl_ms
            retry(client.cmd, 'SET', 'key', 'v', 'PXAT', deadline_ms)
            clocks[fast].set(wall_ms=ahead_ms)
            keep_busy(cluster, 1)
            left_ms = retry(client.cmd, 'PTTL', 'key')
            assert deadline_ms - time.time() * 1000 - left_ms < ahead_ms / 2, left_ms


def test_correcting_a_primary_that_is_outvoted_shortens_no_lock():
    with Cluster(4, pbft=True, env={**CALM, 'CLOCK_SLACK': '60s'}, start=False) as cluster:
        clocks = {node: Faults(node) for node in cluster.all}
        cluster.start()
        wait_raised(cluster)
        keep_busy(cluster, 1)
        slow = primary(cluster)
        with slow.client() as client:
            began = time.monotonic()
            acquire(client, 'lock', 'OWNER', 'a', 'TTL', 600000)
            for node in set(cluster.all) - {slow}:
                clocks[node].set(wall_ms=900)
            retry(client.cmd, 'BLPOP', 'nothing', 2.5)  # The nodes sample each other's clocks every 2 s.
            for own_ms in (0, 900):  # The primary is outvoted first, and then its own clock is set too.
                clocks[slow].set(wall_ms=own_ms)
                keep_busy(cluster, 1)
                holder = as_map(as_map(retry(client.cmd, 'LOCK.INFO', 'lock'))['holders'][0])
                assert holder['ttl_ms'] > 600000 - 1000 * (time.monotonic() - began) - 100, (own_ms, holder)


def test_only_the_node_with_a_wrong_clock_logs_it():
    with Cluster(4, pbft=True, start=False) as cluster:
        wrong = cluster.all[2]
        Faults(wrong).set(wall_ms=-60000)
        cluster.start()
        with cluster.all[0].client() as client:
            def said():
                retry(client.cmd, 'SET', 'k', 1)
                return "this node's clock is" in wrong.log() and 'behind' in wrong.log()
            wait_for('a word in its log', said)
        assert not any("this node's clock is" in node.log() for node in cluster.all if node is not wrong)
        works_everywhere(cluster, 'clocks')
