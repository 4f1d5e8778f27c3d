"""Fills disks, and waits for the cluster to react to a full or sick one."""
import contextlib
import os
import shutil
import signal
import subprocess

from harness import BINARY, SLOW, wait_for
from resp import RespError, as_map, encode
from test_disk import small_tmpfs

MIB = 1 << 20
LEFT_ON_FULL_DISK = 3 * MIB


def send_all(client, commands):
    """Sends the commands as one pipeline, and returns the replies with errors as values."""
    client.send(b''.join(encode(*c) for c in commands))
    replies = []
    for _ in commands:
        try:
            replies.append(client.cmd_reply(60 * SLOW))
        except RespError as error:
            replies.append(error)
    return replies


def give_small_disks(stack, cluster):
    for node in cluster.all:
        node.env['DATA_DIR'] = node.data = os.path.join(stack.enter_context(small_tmpfs('200m')), 'data')


def ballast_of(node):
    return os.path.join(os.path.dirname(node.data), 'ballast')


def leave_free(node, size):
    """Takes all but `size` bytes of the node's disk, as another program would."""
    with open(ballast_of(node), 'ab') as ballast, contextlib.suppress(OSError):
        os.posix_fallocate(ballast.fileno(), ballast.tell(), shutil.disk_usage(node.data).free - size)


def fill(nodes, leaving=LEFT_ON_FULL_DISK):
    def all_are_full():
        for node in nodes:
            leave_free(node, leaving)
        return all(node.metric('synaxis_wal_space_low') == 1 for node in nodes)
    wait_for('the full disks to be noticed', all_are_full)


def fill_together(nodes):
    """Fills all disks before any node can react.

    Under PBFT, all nodes write a snapshot once f+1 disks are full. A node that has streams or topics and still has room
    then sets 16 MiB aside for compaction. That counts as free space, so the node might never report a full disk."""
    with contextlib.ExitStack() as stack:
        for node in nodes:
            node.freeze()
            stack.callback(node.signal, signal.SIGCONT)
        for node in nodes:
            leave_free(node, LEFT_ON_FULL_DISK)
    fill(nodes)


def wait_for_redundancy(cluster):
    wait_for('all nodes to count again', lambda: all(
        node.ready() and node.metric('synaxis_consensus_groups_lacking_redundancy') == 0 for node in cluster.all), 60)


def leaders(node):
    """Returns the term and the leader of each group."""
    with node.client() as client:
        return [(as_map(row)['term'], as_map(row)['leader']) for row in client.cmd('CLUSTER.GROUPS')]


def wait_until_it_leads_nothing(cluster, sick):
    other = next(node for node in cluster.all if node is not sick)
    wait_for('the handovers', lambda: all(name not in (None, '', sick.name) for _, name in leaders(other)))
    return other


def status(node):
    done = subprocess.run([BINARY, 'status', '--nodes', f'127.0.0.1:{node.resp}'], capture_output=True, text=True, check=False)
    return done.stdout
