"""Tests online backups of a PBFT cluster, also with a node that lies, and their restore on every node."""
import contextlib
import hashlib
import os
import socket
import socketserver
import struct
import subprocess
import threading
import time

from harness import BINARY, Cluster, acquire, expect_error, retry, wait_for, wait_raised
from resp import encode
from support.backups import Work, check_restored, consume_all, fill, inspect, tool
from support.compat_data import data_sets, open_stored, speaker, stored_backup
from support.pbft import destroy, restore
from traits import traits

TRAITS = traits(tier='full')


@contextlib.contextmanager
def pbft_cluster(**options):
    with Cluster(4, pbft=True, **options) as cluster:
        wait_raised(cluster)
        yield cluster


def back_up(ports, path, *options, code=0):
    return tool('backup', path, '--nodes', ','.join(f'127.0.0.1:{port}' for port in ports), *options, code=code)


def ports_of(nodes):
    return [node.resp for node in nodes]


def fill_large(say):
    """Stores enough that a snapshot has several pieces, and several chunks of messages. Returns the messages."""
    messages = [f'{i} {os.urandom(20000).hex()}' for i in range(40)]
    for i, message in enumerate(messages):
        say('QUEUE.PUBLISH', 'large', message, 'KEY', 'one partition')
        say('SET', f'large{i}', message)
    say('HSET', 'hash', *[f'{word}{i}' for i in range(300) for word in ('field', 'value')])
    say('RPUSH', 'list', *range(300))
    return messages


def test_a_backup_that_an_earlier_release_wrote():
    paths = data_sets('engine_pbft')
    assert paths
    for path in paths:
        cluster, stages = open_stored(path)
        with cluster:
            destroy(cluster.nodes)
            restore(stored_backup(path, cluster.base), cluster.nodes)
            check_restored(path, cluster, stages[0])


def test_a_backup_under_load_is_restored_on_every_node():
    with pbft_cluster() as cluster:
        nodes, path = cluster.nodes, os.path.join(cluster.base, 'backup')
        say = speaker(nodes[0])
        _, _, taken = fill(say)
        messages = fill_large(say)
        say('SET', 'expiring', 'x', 'EX', 3600)
        held = acquire(nodes[0].client(), 'payroll', 'OWNER', 'alice', 'TTL', 600000)
        waiter = nodes[1].client()
        waiter.send(encode('LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob', 'WAIT', 600000))
        wait_for('the waiter', lambda: say('LOCK.INFO', 'payroll')['waiters'])
        workers = [Work(node, f'w{i}') for i, node in enumerate(nodes[:2])]
        for worker in workers:
            worker.start()
        wait_for('some work', lambda: all(len(worker.tokens) > 5 for worker in workers))
        back_up(ports_of(nodes), path, '--verify')
        assert 'n1,n2,n3,n4' in tool('inspect', path)
        for worker in workers:
            worker.stop()
        say('SET', 'key0', 'after the backup')
        destroy(nodes)

        restore(path, nodes)
        assert inspect(nodes[1].data)['cluster_nodes'] == nodes[1].env['CLUSTER_NODES']
        cluster.start()
        for node in nodes:
            say = speaker(node)
            assert say('MGET', *[f'key{i}' for i in range(200)]) == [f'value{i}' for i in range(200)]
        assert [say('GET', f'large{i}') for i in range(40)] == messages
        assert say('HLEN', 'hash') == say('LLEN', 'list') == 300 and 3000 < say('TTL', 'expiring') <= 3600
        assert say('XRANGE', 'stream', '-', '+') == [['5-1', ['field', 'value']]]
        assert [message['payload'] for message in consume_all(say, 'large', 'readers')] == messages
        came = {message['payload'] for message in consume_all(say, 'jobs', 'billing')}
        assert came == {f'job{i}' for i in range(60)} - {message['payload'] for message in taken}
        assert not say('LOCK.INFO', 'payroll')['waiters']
        expect_error('LOCKED', retry, nodes[1].client().cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')
        say('LOCK.RELEASE', 'payroll', held['lock_id'])
        highest = max(number for worker in workers for number in worker.tokens + worker.offsets + worker.sessions)
        assert highest < int(acquire(nodes[0].client(), 'payroll', 'OWNER', 'carol')['token']) < 10 ** 14
        assert int(say('QUEUE.PUBLISH', 'jobs', 'new').split(':')[2]) > highest


def test_a_restored_cluster_survives_restarts_and_fills_an_empty_node():
    with pbft_cluster(env={'NODE_TYPE': 'lock_manager,queue_node,cache_node'}) as cluster:
        nodes, path = cluster.nodes, os.path.join(cluster.base, 'backup')
        *restored, empty = nodes
        messages = fill_large(speaker(nodes[0]))
        assert 'trusts one node' in back_up([nodes[2].resp], path, '--quiet')
        for round_number in range(2):  # The second round restores a backup of the restored cluster.
            destroy(nodes)
            restore(path, restored)
            cluster.start()
            # The empty node must never answer from an empty state.
            assert speaker(empty)('GET', 'large7') == messages[7]
            assert speaker(empty)('INCR', 'restores') == round_number + 1
            for node in nodes:
                node.kill()
            cluster.start()
            assert speaker(empty)('GET', 'restores') == str(round_number + 1)
            back_up([empty.resp], path)
        wait_for('the empty node to vote', lambda: empty.request('GET', '/consensus/state')[1]['lost_disk'] == 0, 90)
        nodes[0].kill()
        assert [message['payload'] for message in consume_all(speaker(empty), 'large', 'readers')] == messages


def test_nodes_with_another_state_are_refused():
    with pbft_cluster() as cluster:
        nodes, path = cluster.nodes, os.path.join(cluster.base, 'backup')
        *restored, other = nodes
        say = speaker(nodes[0])
        say('SET', 'key', 'before')
        back_up(ports_of(nodes), path, '--verify')
        say('SET', 'key', 'after')
        other.kill()
        destroy(restored)
        env, now = nodes[0].env, int(time.time())
        assert 'add --cluster-time' in tool('restore', path, env=env, code=2)
        for wrong in (now - 7200, now + 7200):
            assert 'within the last hour' in tool('restore', path, '--cluster-time', str(wrong), env=env, code=2)
        renamed = {**env, 'CLUSTER_NODES': env['CLUSTER_NODES'].replace('n4@', 'n5@')}
        assert 'must name n1,n2,n3,n4' in tool('restore', path, '--cluster-time', str(now), env=renamed, code=2)
        assert not os.path.exists(nodes[0].data)
        restore(path, restored, now)
        for node in restored:
            node.start()
        cluster.wait_ready(restored)

        def is_refused():
            before = sum(node.refused('peer') for node in restored)
            other.start()
            wait_for('the refusal', lambda: sum(node.refused('peer') for node in nodes) > before)
            assert not other.ready() and speaker(nodes[1])('GET', 'key') == 'before'
            destroy([other])

        is_refused()  # It still has the old cluster's data.
        restore(path, [other], now + 1)
        is_refused()
        assert 'same --cluster-time' in other.log() + nodes[0].log()


class Forger(socketserver.BaseRequestHandler):
    """Relays a client to a node, but gives a consistent forged snapshot for a backup."""

    PART = b'not the state of the cluster'

    def handle(self):
        manifest = struct.pack('<QQQII', 10 ** 6, 1, 10 ** 6, 0, 1) + hashlib.sha256(self.PART).digest()
        with contextlib.suppress(OSError), socket.create_connection(('127.0.0.1', self.server.node.resp)) as node:
            while command := self.request.recv(65536):
                if b'\r\nMANIFEST\r\n$1\r\n0\r\n' in command:
                    self.request.sendall(b':1\r\n')
                elif b'\r\nMANIFEST\r\n' in command or b'\r\nPART\r\n' in command:
                    data = manifest if b'MANIFEST' in command else self.PART
                    self.request.sendall(b'$%d\r\n%s\r\n' % (len(data), data))
                else:
                    node.sendall(command)
                    self.request.sendall(node.recv(65536))


def test_a_download_finishes_although_other_backups_replace_its_snapshot():
    with pbft_cluster() as cluster:
        say, path = speaker(cluster.nodes[0]), os.path.join(cluster.base, 'other')
        fill_large(say)
        arguments = [BINARY, 'backup', '-', '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}']
        with subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as child:
            # The snapshot is many times larger than the pipe, so another backup replaces it before its last part is read.
            size = 0
            while piece := child.stdout.read(200000):
                size += len(piece)
                back_up(ports_of(cluster.nodes), path)
            assert child.wait() == 0 and size < 1.2 * os.path.getsize(path)


@traits(tier='extended')
def test_verify_ignores_a_node_that_forges_the_snapshot():
    with pbft_cluster() as cluster, socketserver.ThreadingTCPServer(('127.0.0.1', 0), Forger) as forger:
        nodes, path = cluster.nodes, os.path.join(cluster.base, 'backup')
        forger.node, forger.daemon_threads = nodes[0], True
        threading.Thread(target=forger.serve_forever, daemon=True).start()
        try:
            ports = [forger.server_address[1], *ports_of(nodes[1:])]
            speaker(nodes[1])('SET', 'key', 'old')
            back_up(ports[:1], path)
            with open(path, 'rb') as stream:
                assert Forger.PART in stream.read(), 'with one address the forgery should have succeeded'
            back_up(ports_of(nodes), path)  # This leaves an older snapshot that the forger could point to.
            speaker(nodes[1])('SET', 'key', 'new')
            for options in ['--verify'], []:
                assert 'does not match its digest' in back_up(ports, path, *options)
        finally:
            forger.shutdown()
        destroy(nodes)
        restore(path, nodes)
        cluster.start()
        assert speaker(nodes[0])('GET', 'key') == 'new'
