"""Tests collections that are larger than a frame."""
import selectors
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from harness import CALM, HEAVY, SANITIZER, Cluster, needs_raft, retry, wait_for, wait_raised
from resp import encode, text
from traits import traits

TRAITS = traits(tier='full', pbft=True)

MIB = 1 << 20


def prepare(cluster):
    wait_raised(cluster)


def item(number, size):
    return f'{number:08}'.ljust(size, 'x')


def push(client, key, count, size):
    for number in range(count):
        retry(client.cmd, 'RPUSH', key, item(number, size))


@traits(tier='extended')
def test_long_replies_reach_every_node():
    with Cluster(env=CALM) as cluster:
        prepare(cluster)
        with cluster.nodes[0].client() as client:
            push(client, 'long', 14, MIB // 2)
        for node in cluster.nodes:
            with node.client(timeout=60) as client:
                client.send(encode('LRANGE', 'long', 0, -1) + encode('LLEN', 'long'))
                assert [text(value) for value in client.read()] == [item(i, MIB // 2) for i in range(14)]
                assert client.read() == 14
        with cluster.nodes[1].client() as client:
            assert client.cmd('LPOP', 'long', 14) == [item(i, MIB // 2) for i in range(14)]


def test_many_long_replies_take_turns():
    def read_all(number):
        with cluster.nodes[number % len(cluster.nodes)].client(timeout=120) as client:
            return len(retry(client.cmd, 'LRANGE', 'long', 0, 39))

    with Cluster(env=CALM) as cluster:
        prepare(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            push(client, 'long', 40, MIB // 2)
        with ThreadPoolExecutor(12) as pool:
            assert list(pool.map(read_all, range(12))) == [40] * 12


def test_long_replies_are_repeated_after_a_leader_change():
    """The new leader lacks the replies that the old one kept, whether the reader is its own client or another node's."""
    needs_raft('every node reads from its own replica')

    def read_all(node):
        with node.client(timeout=120) as client:
            while not done.is_set():
                assert len(retry(client.cmd, 'LRANGE', 'long', 0, -1)) == 24

    with Cluster(env=CALM) as cluster, cluster.nodes[0].client(timeout=60) as client, ThreadPoolExecutor(6) as pool:
        prepare(cluster)
        push(client, 'long', 24, MIB // 2)
        done = threading.Event()
        readers = [pool.submit(read_all, node) for node in cluster.nodes * 2]
        try:
            for node in cluster.nodes * (2 if SANITIZER else 10):  # A sanitized round takes up to a minute.
                retry(client.cmd, 'CLUSTER.TRANSFER', 0, node.name)
                assert len(retry(client.cmd, 'LRANGE', 'long', 0, -1)) == 24
        finally:
            done.set()
        for reader in readers:
            reader.result()


def test_a_short_read_overtakes_long_reads_that_wait_for_room():
    with Cluster(1, CALM) as cluster, ExitStack() as stack:
        prepare(cluster)
        client, *readers = (stack.enter_context(cluster.nodes[0].client(timeout=120)) for _ in range(201))
        push(client, 'long', 28, MIB)
        for reader in readers:
            reader.send(encode('LRANGE', 'long', 0, -1))
        readers[0].sock.recv(1)
        assert retry(client.cmd, 'LLEN', 'long', timeout=120) == 28
        with selectors.DefaultSelector() as answered:
            for reader in readers:
                answered.register(reader.sock, selectors.EVENT_READ)
            assert len(answered.select(0)) < len(readers) / 2


@traits(all_cores=True)
def test_a_million_elements_are_changed_copied_restarted_and_deleted():
    count, step = 1000000, 20000
    with Cluster(env={**CALM, **HEAVY}) as cluster:
        prepare(cluster)
        with cluster.nodes[0].client(timeout=120) as client:
            retry(client.cmd, 'DEL', 'set')
            for first in range(0, count, step):
                members = [item(i, 16) for i in range(first, first + step)]
                assert client.cmd('SADD', 'set', *members) == step
                assert client.cmd('RPUSH', 'list', *members) == first + step
            assert client.cmd('COPY', 'set', 'copy') == 1
            assert client.cmd('SREM', 'set', item(5, 16)) == 1
            assert client.cmd('SDIFF', 'copy', 'set') == [item(5, 16)]
            assert client.cmd('LTRIM', 'list', count - 2, -1) == 'OK'
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        with cluster.nodes[1].client(timeout=120) as client:
            assert retry(client.cmd, 'SCARD', 'set', timeout=120) == count - 1
            assert client.cmd('SMISMEMBER', 'copy', item(5, 16), item(count, 16)) == [1, 0]
            assert [text(value) for value in client.cmd('LRANGE', 'list', 0, -1)] == [item(count - 2, 16), item(count - 1, 16)]
            assert client.cmd('MEMORY', 'USAGE', 'copy') > 16 * count
            assert client.cmd('DEL', 'set', 'copy', 'list') == 3
        wait_for('the memory to be released', lambda: cluster.nodes[1].metric('synaxis_cache_memory_bytes') < MIB)
