"""Defines the data sets of clusters that were stopped in an unusual state.

Each function takes a started cluster of a release, brings it into its state and stops it. The contents are small, because
the other data sets cover the kinds of record.
"""
import contextlib
import os
import pathlib
import shutil
from collections.abc import Iterator

from harness import Cluster, Node, wait_for
from proxy import ProxiedCluster
from resp import RespError, encode
from support.backups import tool
from support.compat_contents import DAY_MS, Command, Say
from support.compat_data import make_snapshots, speaker, tags_of
from support.upgrades import start_as, stop, upgrade_cluster

TIMES = ('early', 'late')
WRITE_BACK = {'CACHE_WRITE_POLICY': 'back', 'CACHE_FLUSH_INTERVAL': '60000'}
DISK = '200m'


def all_tags(say: Say) -> list[str]:
    tags: list[str] = tags_of(say, len(say('CLUSTER.GROUPS')))
    return tags


def writes(name: str) -> list[Command]:
    """Returns one write for each service. The log entry of each contains its last argument."""
    return [['SET', f'{name}:key', f'{name}:value'], ['XADD', f'{name}:stream', '2-1', 'field', f'{name}:entry'],
            ['QUEUE.PUBLISH', f'{name}:jobs', f'{name}:job'], ['LOCK.ACQUIRE', f'{name}:lock', 'EXCLUSIVE', 'TTL', DAY_MS, 'OWNER', f'{name}:owner']]


def create(say: Say, name: str) -> None:
    say('QUEUE.CREATE', f'{name}:jobs', 'PARTITIONS', 1, 'VISIBILITY', DAY_MS)
    say('QUEUE.PUBLISH', f'{name}:jobs', 'first job')
    say('XADD', f'{name}:stream', '1-1', 'field', 'first entry')


def fill(say: Say, *times: str) -> None:
    for name in (f'{{{tag}}}{when}' for when in times for tag in all_tags(say)):
        create(say, name)
        for command in writes(name):
            say(*command)


def commands(say: Say) -> tuple[list[Command], list[Command]]:
    """Returns the reads that check a data set, and the commands with which workers take its waiting jobs."""
    names = [f'{{{tag}}}{when}' for when in TIMES for tag in all_tags(say)]
    reads = [read for name in names for read in (['GET', f'{name}:key'], ['XRANGE', f'{name}:stream', '-', '+'], ['LOCK.INFO', f'{name}:lock'],
                                                 ['QUEUE.PEEK', f'{name}:jobs', 0, 0, 'COUNT', 10])]
    reads = [read for read in reads if read[0] != 'XRANGE' or say(*read)]  # idle_groups() stores no streams.
    return reads, [['QUEUE.CONSUME', f'{name}:jobs', 'GROUP', 'workers', 'CONSUMER', 'one', 'COUNT', 10, 'BLOCK', 5000] for name in names]


def kill_all(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.kill()


def commit_indexes(node: Node) -> list[int]:
    return [row['commit_index'] for row in speaker(node)('CLUSTER.GROUPS')]


def idle_groups(cluster: Cluster, upgrade_to: str) -> None:
    """The release `upgrade_to` raises the cluster. A group gets the new version only with its next entry, and most get none.

    There are no streams, because their adoption as keys would be such an entry.
    """
    node = cluster.nodes[0]
    say = speaker(node)
    fill(lambda *command: None if command[0] == 'XADD' else say(*command), *TIMES)
    for each in cluster.nodes:
        stop(each)
    start_as(cluster, upgrade_to)
    cluster.settle_leaders()
    say = speaker(node)
    for tag in all_tags(say):
        say('LOCK.INFO', f'{{{tag}}}late:lock')
    before = commit_indexes(node)
    upgrade_cluster(cluster)
    after = commit_indexes(node)
    kill_all(cluster)
    assert sum(old == new for old, new in zip(before, after)) >= 2, (before, after)


def has_stored(node: Node, text: str) -> bool:
    return any(text.encode() in file.read_bytes() for file in pathlib.Path(node.data).glob('log-*'))


def unapplied(cluster: ProxiedCluster) -> None:
    """Every node has the late writes in its log, but the leader gets no acknowledgement, so none is committed. There is one group."""
    leader = cluster.preferred_leader()
    say = speaker(leader)
    fill(say, 'early')
    name = f'{{{all_tags(say)[0]}}}late'
    create(say, name)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(leader.client()) for _ in writes(name)]
        for follower in cluster.followers():
            cluster.proxy.set(follower.name, leader.name, hold=True)
        for client, command in zip(clients, writes(name)):
            client.send(encode(*command))
        wait_for('the entries', lambda: all(has_stored(node, command[-1]) for node in cluster.nodes for command in writes(name)))
        kill_all(cluster)
    cluster.proxy.heal()


def lagging(cluster: Cluster) -> None:
    """The last node misses the late records. In the first group, the others then have them only in snapshots."""
    say = speaker(cluster.nodes[0])
    fill(say, 'early')
    cluster.nodes[-1].kill()
    fill(say, 'late')
    make_snapshots(say, cluster.nodes[:-1], all_tags(say)[:1] * 3)
    kill_all(cluster)


def switch(cluster: Cluster, binary: str, *options: str) -> None:
    tool('switch', *options, '--nodes', ','.join(f'127.0.0.1:{node.resp}' for node in cluster.nodes), binary=binary)


def sealed(cluster: Cluster, binary: str) -> None:
    fill(speaker(cluster.nodes[0]), *TIMES)
    switch(cluster, binary, '--force')
    kill_all(cluster)


def write_back(cluster: Cluster) -> None:
    """The nodes own the late keys, and have changed them again without a flush. The kill loses only those changes."""
    say = speaker(cluster.nodes[0])
    fill(say, *TIMES)
    for node in cluster.nodes:
        speaker(node)('CACHE.FLUSH')
    for node, tag in zip(cluster.nodes, all_tags(say)):
        speaker(node)('SET', f'{{{tag}}}late:key', 'unflushed')
        assert 'M' in [row['state'] for row in say('CACHE.STATE', f'{{{tag}}}late:key')['nodes']]
    assert not any(has_stored(node, 'unflushed') for node in cluster.nodes)
    kill_all(cluster)


@contextlib.contextmanager
def ballast(place: str, free_bytes: int) -> Iterator[None]:
    """Fills the file system of a folder until only this much is free, for as long as the block runs."""
    path = os.path.join(place, 'ballast')
    with open(path, 'wb') as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(place).free - free_bytes)
    yield
    os.remove(path)


def is_refused(say: Say) -> bool:
    """Returns whether the cluster refuses a new message for lack of disk space."""
    try:
        say('QUEUE.PUBLISH', 'backlog', 'x' * 1000)
    except RespError as error:
        assert error.word == 'FULL', error
        return True
    return False


def full_disk(cluster: Cluster) -> None:
    """The only node has a small file system of its own. Another file fills it, and the release then refuses messages."""
    [node] = cluster.nodes
    say = speaker(node)
    fill(say, *TIMES)
    with ballast(os.path.dirname(node.data), 1 << 20):
        wait_for('the refusal', lambda: is_refused(say))
        node.kill()
