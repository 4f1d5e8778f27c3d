"""Messages that stay for long do not keep the finished ones around them on disk."""
import contextlib
import os
import shutil

from harness import CALM, Cluster, needs_one_program, needs_raft, retry, wait_for, wait_raised
from queue_help import ack, consume, dead, message, publish
from resp import RespError
from support.disks import fill, give_small_disks, leave_free
from test_disk import small_tmpfs
from test_queue_disk import backlog_files, payload_of
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

ROUNDS, JOB_BYTES, MIB = 400, 200_000, 1 << 20


def stored_bytes(node):
    total = 0
    for name in backlog_files(node):
        with contextlib.suppress(FileNotFoundError):
            total += os.path.getsize(name)
    return total


def test_delayed_dead_and_starved_messages_keep_only_their_own_bytes():
    with Cluster(3, env={'GROUPS': '1'}) as cluster:
        client, kept = cluster.nodes[0].client(timeout=60), {}
        retry(client.cmd, 'QUEUE.CREATE', 't', 'PARTITIONS', 1)
        kinds = [('dead', 'PRIORITY', 1), ('delayed', 'DELAY', 86_400_000), ('starved',), ('starved',)]
        for i in range(ROUNDS):
            kind, *options = kinds[i % len(kinds)]
            kept[publish(client, 't', f'{kind} {i}', *options)] = f'{kind} {i}'
            publish(client, 't', payload_of(i, JOB_BYTES), 'PRIORITY', 1)
        metric = 'synaxis_queue_topic_disk_bytes{'
        wait_for('the metric to show the backlog', lambda: cluster.nodes[0].metric(metric) > 64 * MIB)

        for _ in range(ROUNDS // len(kinds)):
            poison, *jobs = consume(client, 't', count=1 + len(kinds), block=20_000)
            retry(client.cmd, 'QUEUE.NACK', 't', 'GROUP', 'g', poison['receipt'], 'FATAL')
            assert ack(client, 't', jobs) == len(kinds)
        cluster.nodes[1].kill()
        cluster.nodes[1].start()
        for node in cluster.nodes:
            wait_for(f'{node.name} to free its disk', lambda node=node: stored_bytes(node) <= 48 * MIB, 60)

        cluster.nodes[2].kill()
        shutil.rmtree(cluster.nodes[2].data)
        cluster.nodes[2].start()
        cluster.wait_ready()
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        for node in cluster.nodes:
            client = node.client(timeout=60)
            found = map(message, retry(client.cmd, 'QUEUE.PEEK', 't', 0, 0, 'COUNT', ROUNDS))
            assert {m['id']: m['payload'] for m in found} == kept
            assert len(dead(client, 't')) == ROUNDS // len(kinds)
            assert 'differs from the state' not in node.log()


@traits(tier='full')
def test_compaction_frees_a_full_disk_without_using_up_its_reserve():
    with contextlib.ExitStack() as disks, Cluster(1, env={'GROUPS': '3'}, start=False) as cluster:
        for node in cluster.all:  # Under PBFT there are four nodes, and three of them would outvote one full disk.
            node.data = node.env['DATA_DIR'] = os.path.join(disks.enter_context(small_tmpfs('300m')), 'data')
        cluster.start()
        node = cluster.all[0]
        client, jobs = node.client(timeout=60), 0

        def accepts(*command):
            try:
                return bool(retry(client.cmd, *command))
            except RespError as error:
                assert str(error).startswith('FULL'), error
                return False

        command = ('QUEUE.PUBLISH', 't', payload_of(0, 60_000), 'KEY')
        while accepts(*command, jobs, 'DELAY', 86_400_000) and accepts(*command, jobs):
            jobs += 1
        full = stored_bytes(node)
        while jobs > 0:
            jobs -= ack(client, 't', consume(client, 't', count=20, block=20_000))
        wait_for('the files to shrink', lambda: stored_bytes(node) < 0.75 * full, 120)
        wait_for('a write', lambda: accepts('SET', 'key', 1), 60)


def check_stragglers_on_a_full_disk(kind, free_bytes, restarts=False):
    """One message in 50 stays, so no file of the backlog becomes obsolete by itself."""
    needs_one_program('it keeps no room for compaction', since=13)
    needs_raft('it runs a single node')
    with contextlib.ExitStack() as disks, Cluster(1, CALM, start=False) as cluster:
        give_small_disks(disks, cluster)
        cluster.start()
        wait_raised(cluster)
        node = cluster.nodes[0]
        client, bodies = node.client(timeout=60), [os.urandom(40_000) for _ in range(1800)]
        stays = set(bodies[::50])
        if kind == 'stream':
            ids = [client.cmd('XADD', 't', '*', 'f', body) for body in bodies]
        else:
            client.cmd('QUEUE.CREATE', 't', 'PARTITIONS', 1)
            for body in bodies:
                delay = ('DELAY', 86_400_000) if kind == 'delayed' and body in stays else ()
                client.cmd('QUEUE.PUBLISH', 't', body, *delay)
        fill([node], leaving=free_bytes)

        if kind == 'stream':
            assert client.cmd('XDEL', 't', *(id_ for i, id_ in enumerate(ids) if i % 50)) == len(bodies) - len(stays)
        else:
            messages = []
            while batch := consume(client, 't', count=100, visibility=3_600_000):
                messages += batch
            finished = [m for i, m in enumerate(messages) if kind == 'delayed' or i % 50]
            for m in messages[::50] if kind in ('dead', 'retrying') else []:
                how = ('FATAL',) if kind == 'dead' else ('DELAY', 3_600_000)
                assert client.cmd('QUEUE.NACK', 't', 'GROUP', 'g', m['receipt'], *how) == 1
            if restarts:
                leave_free(node, 0)
                node.kill()
                reports = node.log().count('disk is full')
                node.start()  # A node with a full disk never becomes ready.
                wait_for('the restart', lambda: node.log().count('disk is full') > reports)
                client = node.client(timeout=60)
            for i in range(0, len(finished), 500):
                assert ack(client, 't', finished[i:i + 500]) == len(finished[i:i + 500])
        wait_for('the files to shrink', lambda: stored_bytes(node) < 24 * MIB, 60)
        retry(client.cmd, 'QUEUE.PUBLISH', 'other', 'x', words=('FULL',))
        if kind == 'stream':
            assert client.cmd('XLEN', 't') == len(client.cmd('XRANGE', 't', '-', '+')) == len(stays)
        else:
            assert len(client.cmd('QUEUE.PEEK', 't', 0, 0, 'COUNT', 100)) == len(stays)


def test_delayed_messages_do_not_keep_a_disk_without_free_space_full():
    check_stragglers_on_a_full_disk('delayed', 0)


@traits(tier='full')
def test_no_kind_of_straggler_keeps_a_disk_full():
    for kind, free_bytes in (('delayed', 4 * MIB), ('dead', MIB), ('retrying', 0), ('in flight', 0), ('stream', 0)):
        print(kind)
        check_stragglers_on_a_full_disk(kind, free_bytes)


@traits(tier='full')
def test_a_node_that_restarts_without_free_space_compacts():
    check_stragglers_on_a_full_disk('delayed', 0, restarts=True)
