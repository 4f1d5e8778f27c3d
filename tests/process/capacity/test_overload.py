"""Many clients at once, each within its own limits: the node's work and memory stay bounded in total."""
import contextlib
import re
import resource
import signal
import socket
import struct
import subprocess

from harness import BINARY, CALM, MEMORY_SLACK, SLOW, Cluster, Skip, blocked, expect_error, needs_one_program, released, retry, wait_for, wait_raised
from resp import RespError, encode
from support.upgrades import replace_all
from traits import traits

MIB = 1024 * 1024
BATCH = 1000
VALUE = 'v' * 32


@contextlib.contextmanager
def connections(node, count):
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(socket.create_connection((node.host, node.resp), 60 * SLOW)) for _ in range(count)]


def status_of(node, field):
    with open(f'/proc/{node.proc.pid}/status', encoding='ascii') as stream:
        return next(line.split()[1] for line in stream if line.startswith(field + ':'))


def needs_plain_build():
    if MEMORY_SLACK != 1:
        raise Skip('a sanitizer changes how much memory the process takes')


def set_batch(client, first):
    """Sets BATCH small keys with one MSET."""
    client.cmd('MSET', *(word for i in range(first, first + BATCH) for word in (f'key:{i:012}', VALUE)))


def fill(client):
    """Sets keys until memory is full, and returns how many were acknowledged."""
    for first in range(0, 1000 * BATCH, BATCH):
        try:
            retry(set_batch, client, first)
        except RespError as error:
            assert error.word == 'OOM', error.text
            return first
    raise AssertionError('memory never became full')


@traits(tier='extended')
def test_pipelines_back_up_during_an_outage():
    """Without a quorum the node holds a bounded number of the 100,000 reads. All are answered after the outage."""
    with Cluster(3, env={**CALM, 'REQUEST_TIMEOUT': '500ms'}) as cluster:
        node, others = cluster.nodes[0], cluster.nodes[1:]
        with node.client(timeout=60) as probe, connections(node, 100) as sockets:
            for other in others:
                other.signal(signal.SIGSTOP)
            for number, door in enumerate(sockets):
                door.sendall(b''.join(encode('GET', f'{number}:{i}') for i in range(BATCH)))
            assert probe.cmd('PING') == 'PONG'
            info = probe.cmd('INFO', 'all')
            begun = int(re.search(r'cache_misses:(\d+)', info).group(1))
            timed_out = sum(int(count) for count in re.findall(r'errorstat_\w+:count=(\d+)', info))
            assert begun - timed_out < 30 * BATCH, f'{begun} reads were begun, and {timed_out} have timed out'
            assert sockets[0].recv(1, socket.MSG_PEEK) == b'-', 'the first read times out'
            for other in others:
                other.signal(signal.SIGCONT)
            for door in sockets:
                with door.makefile('rb') as replies:
                    assert all(replies.readline()[:1] in (b'-', b'$') for _ in range(BATCH))


def test_others_are_served_while_many_connections_close():
    """The node finds 800 resets and then a command in one loop iteration. It answers before it has closed them all."""
    with Cluster(1, env=CALM) as cluster:
        node = cluster.nodes[0]
        with node.client(timeout=60) as probe, connections(node, 800) as sockets:
            retry(probe.cmd, 'LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'TTL', 600_000)
            for door in sockets:
                door.sendall(encode('LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'WAIT', 600_000))
            wait_for('all clients to block', lambda: blocked(node) == len(sockets), 60)
            node.signal(signal.SIGSTOP)
            wait_for('the node to stop', lambda: status_of(node, 'State') == 'T')
            for door in sockets:
                door.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
                door.close()
            probe.send(encode('INFO', 'clients'))
            node.signal(signal.SIGCONT)
            connected = int(re.search(rb'connected_clients:(\d+)', probe.read(60 * SLOW)).group(1))
            assert connected > len(sockets) // 2, f'only {connected} connections were left when INFO ran'
            wait_for('all waits to be cancelled', lambda: blocked(node) == 0, 60)


@traits(tier='extended')
def test_client_memory_holds_when_all_send_at_once():
    """300 clients each send most of a 1 MiB value, which is nine times CLIENT_MEMORY."""
    needs_plain_build()
    bound = 32 * MIB
    with Cluster(1, env={**CALM, 'CLIENT_MEMORY': str(bound)}) as cluster:
        node = cluster.nodes[0]
        before = node.memory_kib()
        with connections(node, 300) as sockets:
            for piece in [b'*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1048576\r\n'] + [b'x' * 50_000] * 20:
                for door in sockets:
                    with contextlib.suppress(ConnectionError):
                        door.sendall(piece)
            wait_for('most clients to be closed', lambda: node.refused('output') >= 260, 60)
            assert node.metric('synaxis_client_bytes') <= bound
            peak = (int(status_of(node, 'VmHWM')) - before) * 1024
            assert peak < 2.5 * bound, f'the process grew by {peak // MIB} MiB'


def setting_with_memory(name, limit, *flags):
    def set_limit():
        resource.setrlimit(resource.RLIMIT_AS, (limit, limit))
    printed = subprocess.run([BINARY, 'server', '--print-config', *flags], env={}, preexec_fn=set_limit,
                             capture_output=True, text=True, check=True).stdout
    return re.search(rf'^{name}=(\S+)', printed, re.M).group(1)


def test_default_cache_memory_follows_the_available_memory():
    needs_plain_build()
    assert setting_with_memory('CACHE_MEMORY', 512 * MIB) == '256mb'
    assert setting_with_memory('CACHE_MEMORY', 512 * MIB, '--cache-memory', '2gb') == '2gb'


def test_default_client_memory_follows_the_spare_memory():
    needs_plain_build()
    assert [setting_with_memory('CLIENT_MEMORY', mib * MIB) for mib in (512, 4096, 16384)] == ['16mb', '192mb', '512mb']


@traits(tier='extended')
def test_accounting_is_close_to_resident_memory():
    needs_plain_build()
    with Cluster(1, env={**CALM, 'CACHE_SIZE': '1mb', 'CACHE_MEMORY': '2gb'}) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        before = node.memory_kib()
        with node.client(timeout=60) as client:
            for first in range(0, 400 * BATCH, BATCH):
                retry(set_batch, client, first)
                # MSET leaves no cached copies. Reading the keys fills the directory, for which memory is reserved.
                client.send(b''.join(encode('GET', f'key:{i:012}') for i in range(first, first + BATCH)))
                assert all(client.cmd_reply(60) is not None for _ in range(BATCH))
        counted, resident = node.metric('synaxis_cache_memory_bytes'), (node.memory_kib() - before) * 1024
        assert 0.75 * resident < counted < 1.25 * resident, f'{counted // MIB} MiB counted, {resident // MIB} resident'


@traits(tier='full')
def test_a_full_cache_of_a_release_survives_the_new_accounting():
    """Memory accounting changes when the cluster version is raised. All keys then remain, but new ones get OOM."""
    needs_one_program('it chooses its programs itself')
    with Cluster(1, env={**CALM, 'CACHE_MEMORY': '4mb', 'GROUPS': '1'}, start=False) as cluster:
        node = cluster.nodes[0].start(released('a027c02'))
        cluster.wait_ready()
        wait_raised(cluster)
        with node.client(timeout=60) as client:
            count = fill(client)
            keys = client.cmd('DBSIZE')
        counted = node.metric('synaxis_cache_memory_bytes')
        replace_all(cluster)
        with node.client(timeout=60) as client:
            assert retry(client.cmd, 'DBSIZE') == keys
            assert retry(client.cmd, 'SET', f'key:{0:012}', VALUE.upper()) == 'OK'
            assert node.metric('synaxis_cache_memory_bytes') == counted + 4 * MIB // 8
        node.terminate()
        node.start()
        cluster.wait_ready()
        with node.client(timeout=60) as client:
            assert retry(client.cmd, 'DBSIZE') == keys
            for first in range(0, count, BATCH):
                assert retry(client.cmd, 'EXISTS', *(f'key:{i:012}' for i in range(first, first + BATCH))) == BATCH
            expect_error('OOM', client.cmd, 'SET', 'one more', VALUE)
            wait_for('the directory to shrink to its share of memory',
                     lambda: node.metric('synaxis_cache_directory_keys') < 4000)
