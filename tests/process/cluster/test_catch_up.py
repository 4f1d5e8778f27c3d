"""Tests that a replica catches up, and that a backup finishes, while clients keep writing and snapshots are replaced.

Clients write in proportion to the bytes transferred, so no result depends on the speed of the machine."""
import base64
import glob
import os
import random
import shutil
import subprocess

from harness import BINARY, CALM, HEAVY, IN_REDIS, MEMORY_SLACK, PBFT, SMALL_QUARANTINE, Cluster, needs_raft, retry, wait_for, wait_raised
from proxy import ProxiedCluster
from queue_help import spread
from resp import encode
from support.backups import tool
from support.pbft import destroy, restore
from test_disk import small_tmpfs
from traits import traits

TRAITS = traits(tier='full', pbft=True)

MIB, PER_MIB = 1 << 20, 16
SETTINGS = {**CALM, **HEAVY, 'GROUPS': '1', 'REQUEST_TIMEOUT': '60s'}


def value(kind, number):
    """Returns 64 KiB of text that compresses only to three quarters."""
    return base64.b64encode(random.Random(f'{kind} {number}').randbytes(MIB // PER_MIB * 3 // 4)).decode()


def send(client, commands):
    client.send(b''.join(encode(*command) for command in commands))
    return [client.cmd_reply() for _ in commands]


class Data:
    """Writes keys, a stream and a topic, and checks later that a node has all of them."""

    def __init__(self, node):
        self.client = node.client(timeout=60)
        self.counts = {'key': 0, 'stream': 0, 'topic': 0}
        self.churned = 0
        retry(self.client.cmd, 'QUEUE.CREATE', 'topic', 'PARTITIONS', 2, *spread(self.client.cmd))

    def add(self, **mebibytes):
        commands = {'key': lambda i: ('SET', f'key{i}', value('key', i)),
                    'stream': lambda i: ('XADD', 'stream', f'{i + 1}-1', 'f', value('stream', i)),
                    'topic': lambda i: ('QUEUE.PUBLISH', 'topic', value('topic', i))}
        for kind, count in mebibytes.items():
            for _ in range(count):
                send(self.client, [commands[kind](self.counts[kind] + i) for i in range(PER_MIB)])
                self.counts[kind] += PER_MIB

    def churn(self, mebibytes):
        """Lengthens the log without adding data."""
        for _ in range(mebibytes):
            send(self.client, [('SET', 'churn', value('churn', self.churned))] * PER_MIB)
            self.churned += 1

    def mebibytes(self):
        return sum(self.counts.values()) // PER_MIB

    def check(self, node):
        with node.client(timeout=60) as client:
            for i in range(self.counts['key']):
                assert retry(client.cmd, 'GET', f'key{i}') == value('key', i), i
            for first in range(0, self.counts['stream'], PER_MIB):
                entries = retry(client.cmd, 'XRANGE', 'stream', f'{first + 1}-1', '+', 'COUNT', PER_MIB)
                assert [fields[1] for _, fields in entries] == [value('stream', first + i) for i in range(PER_MIB)], first
        with node.client(proto=3, timeout=60) as client:
            missing = {value('topic', i)[:16] for i in range(self.counts['topic'])}
            while missing:
                messages = retry(client.cmd, 'QUEUE.CONSUME', 'topic', 'GROUP', 'g', 'CONSUMER', 'c', 'COUNT', PER_MIB, 'BLOCK', 20000)
                assert messages, f'{len(missing)} messages are missing'
                missing -= {message['payload'][:16] for message in messages}
                retry(client.cmd, 'QUEUE.ACK', 'topic', 'GROUP', 'g', *[message['receipt'] for message in messages])


def take_snapshot(node):
    """Makes the leader, or under PBFT every replica, replace its snapshot, as the start of a backup does."""
    with node.client(timeout=60) as client:
        retry(client.cmd, 'INCR', 'snapshots')
        if PBFT:
            index = client.cmd('CLUSTER.BACKUP', 'MANIFEST', 0)
            wait_for('a snapshot', lambda: client.cmd('CLUSTER.BACKUP', 'MANIFEST', index), 60)
        else:
            index = client.cmd('CLUSTER.BACKUP', 'CUT', 0, 0)[1]
            wait_for('a snapshot', lambda: client.cmd('CLUSTER.BACKUP', 'CUT', 0, index)[0], 60)


def roles(cluster):
    """Returns the leader and a follower, once the preferred leader leads."""
    wait_raised(cluster)
    leader = cluster.all[0] if PBFT else cluster.preferred_leader()
    return leader, next(node for node in reversed(cluster.all) if node is not leader)


def downloaded(node):
    return node.metric('synaxis_peer_bytes_in_total') / MIB


def installs(node):
    return node.metric('synaxis_snapshot_installs_total')


def make_leader(node):
    if not PBFT:
        with node.client(timeout=60) as client:
            wait_for(f'{node.name} to lead', lambda: client.cmd('CLUSTER.TRANSFER', 0, node.name) and node.raft()['role'] == 'LEADER', 60)


def check_own_copy(node, data):
    """Checks the data on the node's own replica, which under Raft must lead for that."""
    make_leader(node)
    data.check(node)


def catch_up(node, data, meanwhile=lambda mebibytes: None):
    """Starts the node, and writes half as much as is transferred until it is ready. Returns the MiB that it downloaded."""
    before = data.churned
    node.start()

    def step():
        ready = node.ready()
        assert not ready or installs(node) > 0, 'the node is ready before it has the snapshot'
        got = downloaded(node)
        assert got < 10 * data.mebibytes(), 'the transfer does not end'
        meanwhile(got)
        written = data.churned - before
        transferred = got - written if PBFT else got  # A PBFT replica also gets each new batch, which it cannot use yet.
        data.churn(0 if ready else min(int(transferred / 2) - written, 4))
        return ready
    wait_for(f'{node.name} to catch up', step, 240)
    return downloaded(node)


@traits(all_cores=True)
def test_a_transfer_outlasts_newer_snapshots_and_a_broken_link():
    with ProxiedCluster(4 if PBFT else 3, env=SETTINGS) as cluster:
        leader, away = roles(cluster)
        data = Data(leader)
        away.kill()
        data.add(key=4 if PBFT else 12, stream=12, topic=12)
        take_snapshot(leader)
        cluster.proxy.isolate(away.name, bytes_per_s=16 * MIB)

        def break_link():
            harmed = cluster.proxy.harmed()
            cluster.proxy.isolate(away.name, truncate=1.0)
            wait_for('a broken link', lambda: cluster.proxy.harmed() > harmed)
            cluster.proxy.isolate(away.name, truncate=0.0)

        # The threshold is in MiB downloaded. Under PBFT a requested snapshot restarts the transfer of the keys, but not of the messages.
        events = [(6, break_link), (12, lambda: take_snapshot(leader)), (18, break_link), (22, lambda: take_snapshot(leader))]
        got = catch_up(away, data, lambda got: events and got >= events[0][0] and events.pop(0)[1]())
        assert PBFT or installs(away) == 1
        assert got < data.mebibytes() + data.churned * (2 if PBFT else 1) + 12, (got, data.churned)
        cluster.proxy.heal()
        check_own_copy(away, data)


@traits(all_cores=True)
def test_an_empty_node_catches_up_while_the_log_outgrows_the_state():
    with Cluster(env=SETTINGS) as cluster:
        leader, away = roles(cluster)
        data = Data(leader)
        data.add(key=40, stream=200, topic=80)
        away.kill()
        if not IN_REDIS:
            shutil.rmtree(away.data)
        got = catch_up(away, data)
        assert got < 1.2 * data.mebibytes() + data.churned * (2 if PBFT else 1), (got, data.churned)
        check_own_copy(away, data)


@traits(redis_store=True)
def test_messages_that_a_follower_has_are_not_sent_again():
    with Cluster(env=SETTINGS) as cluster:
        leader, away = roles(cluster)
        data = Data(leader)
        data.add(stream=16, topic=16)
        take_snapshot(leader)
        committed = leader.raft()['commit_index']
        wait_for('the follower to have all messages', lambda: away.raft()['applied_index'] >= committed, 60)
        away.terminate(30)
        data.add(stream=1, topic=1)
        data.churn(24)
        take_snapshot(leader)
        away.start()
        wait_for('the follower to catch up', lambda: installs(away) == 1 and away.ready(), 60)
        assert downloaded(away) < 12
        away.kill()  # The snapshot that it has put together must also open.
        away.start()
        cluster.wait_ready()
        check_own_copy(away, data)


def peak_mib(node):
    with open(f'/proc/{node.proc.pid}/status', encoding='ascii') as stream:
        return next(int(line.split()[1]) for line in stream if line.startswith('VmHWM')) >> 10


@traits(all_cores=True)
def test_catching_up_needs_memory_for_one_copy_of_the_keys():
    size, constant = 200, 80
    with Cluster(env={**SETTINGS, **SMALL_QUARANTINE}) as cluster:
        leader, away = roles(cluster)
        data = Data(leader)
        data.add(key=size)
        committed = leader.raft()['commit_index']
        wait_for('the follower to have all keys', lambda: away.raft()['applied_index'] >= committed, 60)
        away.terminate(30)
        data.churn(24)
        take_snapshot(leader)
        away.start()
        wait_for('the follower to catch up', lambda: installs(away) == 1 and away.ready(), 120)
        assert size < peak_mib(away) < (1.3 * size + constant) * MEMORY_SLACK, peak_mib(away)
        check_own_copy(away, data)


@traits(redis_store=True)
def test_a_slow_backup_reads_each_byte_once():
    with Cluster(env=SETTINGS) as cluster:
        leader, follower = roles(cluster)
        data = Data(leader)
        data.add(key=8, stream=8, topic=8)
        path, taken = os.path.join(cluster.base, 'backup'), 0
        words = [BINARY, 'backup', '-', '--quiet', '--nodes', f'127.0.0.1:{follower.resp}', *leader.tls_options()]
        with subprocess.Popen(words, stdout=subprocess.PIPE) as backup, open(path, 'wb') as out:
            while piece := backup.stdout.read(4 * MIB):
                taken += out.write(piece)
                assert taken < 1.2 * data.mebibytes() * MIB
                data.churn(2)
                if taken == 4 * MIB:
                    retry(data.client.cmd, 'DEL', 'stream')  # Only the held snapshot still needs its files.
                take_snapshot(leader)
                if taken == 12 * MIB:
                    make_leader(follower)
        assert backup.returncode == 0
        destroy(cluster.all)
        if IN_REDIS:
            return
        if PBFT:
            restore(path, cluster.all)
        else:
            tool('restore', path, env=leader.env)
        cluster.start()
        data.check(leader)


@traits(tier='default')
def test_a_held_snapshot_is_removed_after_its_backup():
    needs_raft('the same code holds the snapshot')
    with Cluster(1, env={**SETTINGS, 'STATE_STORE': 'embedded'}) as cluster:
        node, = cluster.nodes

        def stored():
            return len(glob.glob(os.path.join(node.data, 'snap-*[0-9a-f]')))
        with node.client() as client:
            retry(client.cmd, 'SET', 'k', 'v')
            index = client.cmd('CLUSTER.BACKUP', 'CUT', 0, 0)[1]
            _, index, origin = wait_for('a snapshot', lambda: (reply := client.cmd('CLUSTER.BACKUP', 'CUT', 0, index))[0] and reply)
            take_snapshot(node)
            assert stored() == 2
            assert client.cmd('CLUSTER.BACKUP', 'READ', 0, origin, index, 0)[1] == 1
            wait_for('the older snapshot to be removed', lambda: stored() == 1)
            assert client.cmd('CLUSTER.BACKUP', 'READ', 0, origin, index, 0) is None


def test_a_transfer_that_runs_out_of_space_leaves_nothing_behind():
    with small_tmpfs('200m') as disk, Cluster(env={**SETTINGS, 'STATE_STORE': 'embedded'}) as cluster:
        leader, away = roles(cluster)
        data = Data(leader)
        away.kill()
        data.add(key=24, stream=24)
        take_snapshot(leader)
        away.env['DATA_DIR'] = away.data = shutil.move(away.data, os.path.join(disk, 'data'))
        ballast = os.path.join(disk, 'ballast')
        with open(ballast, 'wb') as stream:  # The messages fit, but the keys after them do not.
            os.posix_fallocate(stream.fileno(), 0, shutil.disk_usage(disk).free - 36 * MIB)
        away.start()
        wait_for('a failed transfer', lambda: 'could not be written' in away.log(), 60)
        wait_for('its files to be removed', lambda: not glob.glob(os.path.join(away.data, 'back-*')), 60)
        os.remove(ballast)
        wait_for('the follower to catch up', lambda: installs(away) == 1 and away.ready(), 60)
        check_own_copy(away, data)
        away.kill()
