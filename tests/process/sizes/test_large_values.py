"""Values above 1 MiB, through every command and route, and with dying nodes, departing clients and full memory.

Transferring such a value must not block other clients.
"""
import os
import signal
import subprocess
import tempfile
import threading
import time

from harness import CALM, HEAVY, SLOW, Cluster, Skip, expect_error, needs_one_program, needs_raft, retry, wait_for, wait_raised
from resp import RespError, as_map, encode
from support.backups import back_up, restore
from support.large_values import MB, PATIENT, error_of, get, owed, put, read_bulk, value_of
from test_cache_coherence import clients_of, settled
from traits import traits

TRAITS = traits(tier='full', pbft=True, beside=True)

LONG = bool(os.environ.get('SYN_FULL'))


def elections(cluster):
    return sum(node.metric('synaxis_consensus_elections_total') for node in cluster.nodes if node.alive())


@traits(tier='extended')
def test_large_values_in_and_out():
    with Cluster(3, env=PATIENT) as cluster:
        wait_raised(cluster)
        clients = clients_of(cluster)
        assert as_map(clients[0].cmd('CONFIG', 'GET', 'proto-max-bulk-len'))['proto-max-bulk-len'] == str(512 * MB)
        first, second = value_of(2 * MB + 17), value_of(5 * MB, 2)
        assert put(clients[0], 'SET', 'k', first) == 'OK'
        for client in clients:
            assert get(client, 'GET', 'k') == first
            assert client.cmd('STRLEN', 'k') == len(first)
        assert get(clients[1], 'GETRANGE', 'k', 1000, 1500000) == first[1000:1500001]
        assert get(clients[1], 'SET', 'k', second, 'GET', 'EX', 1000) == first
        assert 900 < clients[2].cmd('TTL', 'k') <= 1000
        assert get(clients[2], 'GETSET', 'k', first) == second
        assert put(clients[0], 'SETNX', 'k', second) == 0 and put(clients[0], 'SETNX', '{k}2', second) == 1
        assert put(clients[2], 'SETEX', '{k}3', 100, second) == 'OK' and put(clients[2], 'PSETEX', '{k}3', 100000, first) == 'OK'
        assert clients[1].cmd('RENAME', '{k}2', '{k}4') == 'OK' and clients[1].cmd('COPY', '{k}4', '{k}5') == 1
        assert clients[0].cmd('DEL', '{k}4') == 1
        assert get(clients[0], 'GETDEL', '{k}5') == second
        assert get(clients[0], 'GETEX', '{k}3', 'PERSIST') == first
        assert [client.cmd('EXISTS', 'k', '{k}2', '{k}3', '{k}4', '{k}5') for client in clients] == [2] * 3
        for command in (('INCR', 'k'), ('CACHE.GET', 'k'), ('LCS', 'k', '{k}3')):
            error = error_of(clients[0].cmd, *command)
            assert error.startswith(('LIMIT the value has', 'ERR value is not an integer', 'ERR Insufficient memory')), error
        assert clients[0].cmd('SET', 'k', 'small') == 'OK' and get(clients[1], 'GET', 'k') == b'small'


def test_large_values_in_a_pipeline():
    """A pipeline reads its own large writes, replies keep their order, and no push interrupts a large reply."""
    needs_raft('there is no CLIENT TRACKING')
    with Cluster(1, env=PATIENT) as cluster:
        wait_raised(cluster)
        value = value_of(16 * MB)  # larger than the socket buffers
        with cluster.nodes[0].client(proto=3) as client, cluster.nodes[0].client() as other:
            client.sock.settimeout(60 * SLOW)
            assert client.cmd('CLIENT', 'TRACKING', 'ON') == 'OK'
            client.send(encode('SET', 'a', value) + encode('GET', 'a') + encode('STRLEN', 'a') + encode('SET', 'a', 'b') + encode('GET', 'a'))
            assert client.cmd_reply() == 'OK'
            assert read_bulk(client) == value
            assert [client.cmd_reply() for _ in range(3)] == [len(value), 'OK', 'b']
            assert put(client, 'SET', 'a', value) == 'OK'
            client.cmd('GET', 'b')
            client.send(encode('GET', 'a'))
            wait_for('an answer that stands half way, since its client does not read', lambda: owed(other) > 0)
            other.cmd('SET', 'b', 1)
            other.cmd('SET', 'a', 1)
            assert read_bulk(client) == value
            assert client.cmd('PING') == 'PONG'
            wait_for('both pushes', lambda: client.cmd('PING') and {key for push in client.pushes for key in push[1]} >= {'a', 'b'})


def read_array(client):
    while b'\r\n' not in client.buffer:
        client.buffer += client.sock.recv(65536)
    head, _, client.buffer = client.buffer.partition(b'\r\n')
    assert head[:1] == b'*', head[:200]
    return [read_bulk(client) for _ in range(int(head[1:]))]


def test_large_values_in_mget():
    """MGET returns large values, also when it has so many keys that it runs in batches.

    Deleting the keys while the client reads does not change the reply.
    """
    with Cluster(3, env=PATIENT) as cluster:
        wait_raised(cluster)
        clients = clients_of(cluster)
        first, second = value_of(3 * MB), value_of(9 * MB, 2)
        assert put(clients[0], 'SET', 'a', first) == 'OK' and put(clients[1], 'SET', 'b', second) == 'OK' and clients[2].cmd('SET', 'c', 'short') == 'OK'
        wanted = [b'short', first, None, second, first, b'short', None]
        for client in clients:
            client.sock.settimeout(60 * SLOW)
            client.send(encode('MGET', 'c', 'a', 'none', 'b', 'a', 'c', 'none') + encode('MGET', 'b') + encode('GET', 'c'))
            assert read_array(client) == wanted and read_array(client) == [second] and read_bulk(client) == b'short'
        clients[0].send(encode('MGET', 'c', 'a', 'none', 'b', 'a', 'c', 'none'))
        clients[0].buffer += clients[0].sock.recv(10)
        assert clients[1].cmd('DEL', 'a', 'b', 'c') == 3
        assert read_array(clients[0]) == wanted
        assert put(clients[0], 'SET', 'a', first) == 'OK'
        names = [f'n{i}' for i in range(1500)]
        clients[1].send(encode('MGET', *names, 'a', *names, 'a'))
        assert read_array(clients[1]) == [None] * 1500 + [first] + [None] * 1500 + [first]
        assert clients[1].cmd('PING') == 'PONG'


@traits(tier='default')
def test_large_values_that_are_refused():
    with Cluster(1, env=PATIENT) as cluster:
        wait_raised(cluster)
        value = value_of(2 * MB)
        with cluster.nodes[0].client() as client:
            assert client.cmd('SET', 'k', 'old') == 'OK'
            assert put(client, 'SET', 'k', value, 'NX') is None
            for words, command in (('syntax error', ('SET', 'k', value, 'WHAT')),
                                   ('the key has', ('SET', 'k' * 20000, value)), ('without FILL', ('SET', 'k', value, 'FILL', 1))):
                error = error_of(put, client, *command)
                assert words in error, error
            assert client.cmd('ACL', 'SETUSER', 'reader', 'on', 'nopass', '~*', '+get', '+auth') == 'OK'
            wait_for('the user', lambda: client.cmd('AUTH', 'reader', 'x') == 'OK')
            expect_error('NOPERM', put, client, 'SET', 'k', value)
            assert client.cmd('GET', 'k') == 'old'
        with cluster.nodes[0].client() as client:
            wait_for('memory to have nothing of them', lambda: as_map(client.cmd('CACHE.STATS'))['memory_bytes'] < MB)
        cluster.nodes[0].kill()
        cluster.nodes[0].start()
        cluster.wait_ready()
        with cluster.nodes[0].client() as client:  # The restarted node has replayed the parts of the refused values.
            assert retry(client.cmd, 'GET', 'k') == 'old'


def test_large_values_with_write_back():
    needs_raft('no node holds lines')
    env = {**CALM, 'CACHE_WRITE_POLICY': 'back', 'CACHE_FLUSH_INTERVAL': '600000', 'CACHE_LEASE': '1000'}
    with Cluster(3, env=env) as cluster:
        wait_raised(cluster)
        clients = clients_of(cluster)
        first, second = value_of(2 * MB), value_of(3 * MB, 5)
        assert clients[0].cmd('SET', 'k', 'dirty') == 'OK'
        assert get(clients[1], 'SET', 'k', first, 'GET') == b'dirty'
        assert get(clients[2], 'GET', 'k') == first
        assert clients[0].cmd('EXPIRE', 'k', 1000) == 1
        assert get(clients[1], 'GET', 'k') == first and clients[1].cmd('TTL', 'k') > 900
        assert put(clients[2], 'SET', 'k', second) == 'OK' and get(clients[0], 'GETDEL', 'k') == second
        assert clients[1].cmd('EXISTS', 'k') == 0
        clients[0].send(encode('SET', 'k', 'dirty') + encode('SET', 'k', first) + encode('GET', 'k') + encode('SET', 'k', 'x') + encode('GET', 'k'))
        assert [clients[0].cmd_reply() for _ in range(2)] == ['OK', 'OK'] and read_bulk(clients[0]) == first
        assert [clients[0].cmd_reply() for _ in range(2)] == ['OK', 'x']


def curl(node, *words):
    command = ['curl', '-s', '-w', '%{stderr}%{http_code}', *words[:-1], f'http://127.0.0.1:{node.http}{words[-1]}']
    done = subprocess.run(command, capture_output=True, timeout=60, check=False)
    return int(done.stderr or 0), done.stdout


def test_large_values_by_http():
    with Cluster(3, env=PATIENT) as cluster, tempfile.NamedTemporaryFile() as file:
        wait_raised(cluster)
        first, second = cluster.nodes[:2]
        value = value_of(7 * MB + 3)
        file.write(value)
        file.flush()
        assert curl(first, '-T', file.name, '/value/k?ttl=1000') == (200, b'{"ok":true}')
        assert curl(second, '/value/k') == (200, value) and curl(second, '/value?key=none')[0] == 404
        with second.client() as client:
            assert get(client, 'GET', 'k') == value and 900 < client.cmd('TTL', 'k') <= 1000
            assert curl(second, '--data-binary', 'small', '-X', 'PUT', '/value/k') == (200, b'{"ok":true}') and client.cmd('GET', 'k') == 'small'
        assert curl(first, '/value/k') == (200, b'small')
        assert curl(first, '-T', file.name, '/value/k?db=3') == (200, b'{"ok":true}') and curl(second, '/value/k?db=3', )[1] == value
        head = curl(first, '-I', '/value/k?db=3')
        assert head[0] == 200 and b'Content-Length: %d' % len(value) in head[1], head
        for path, status in (('/value/k?ttl=x', 400), ('/session/1', 413)):
            got = curl(first, '-T', file.name, path)
            assert got[0] == status, (path, got)
        assert curl(first, '/cache/k?db=3')[0] == 422, 'as JSON it has no room'
        assert curl(first, '/value/k') == (200, b'small')


def test_large_values_through_a_node_without_a_replica():
    """A node without a replica fetches the parts from the leader. A read completes even if its key is overwritten."""
    needs_raft('every node has every group')
    with Cluster(3, env={**CALM, 'REPLICATION_FACTOR': '1', 'GROUPS': '3'}, sharded=True) as cluster:
        cluster.wait_placed(factor=1)
        wait_raised(cluster)
        clients = clients_of(cluster)
        for i in range(3):
            value = value_of(4 * MB, i)
            assert put(clients[i], 'SET', f'k{i}', value) == 'OK'
            for client in clients:
                assert get(client, 'GET', f'k{i}') == value
        value = value_of(20 * MB)
        for i in range(3):
            assert put(clients[0], 'SET', f'k{i}', value) == 'OK'
            clients[1].send(encode('GET', f'k{i}'))
            clients[1].buffer = clients[1].sock.recv(10)
            assert clients[2].cmd('SET', f'k{i}', 'new') == 'OK'
            assert read_bulk(clients[1]) == value and get(clients[1], 'GET', f'k{i}') == b'new'


def test_large_values_are_in_a_backup():
    needs_one_program('it cannot open what this program restores')
    needs_raft('a backup of it is another test')
    with Cluster(3, env=PATIENT) as cluster, Cluster(3, env=CALM, start=False) as other:
        wait_raised(cluster)
        values = {f'k{i}': value_of(3 * MB, i) for i in range(3)}
        for key, value in values.items():
            with cluster.nodes[0].client() as client:
                assert put(client, 'SET', key, value) == 'OK'
        path = os.path.join(other.base, 'all.backup')
        back_up(cluster, path)
        restore(path, other)
        other.start()
        for node in other.nodes:
            with node.client() as client:
                wait_for('the keys', lambda client=client: client.cmd('STRLEN', 'k0') == 3 * MB)
                assert all(get(client, 'GET', key) == value for key, value in values.items())


def test_large_value_outlives_its_leader():
    """The leader dies in mid-upload, and the client's node continues with the next leader. Then all nodes restart."""
    needs_raft('a primary that is gone is another test')
    # The parts in flight wait for the election. After a split vote, that takes longer than the default REQUEST_TIMEOUT.
    with Cluster(3, env={**HEAVY, **PATIENT, 'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        value = value_of(24 * MB)
        leader = cluster.leader()
        near = next(node for node in cluster.nodes if node is not leader)
        command = encode('SET', 'k', value)
        with near.client(timeout=60) as client:
            client.sock.settimeout(60 * SLOW)
            client.send(command[:len(command) // 2])
            leader.kill()
            client.send(command[len(command) // 2:])
            assert client.cmd_reply(60 * SLOW) == 'OK'
            assert get(client, 'GET', 'k') == value
        leader.start()
        cluster.wait_ready()
        with leader.client() as client:
            wait_for('the node that was away to have it', lambda: client.cmd('STRLEN', 'k') == len(value))
            assert get(client, 'GET', 'k') == value
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        with leader.client() as client:
            assert retry(client.cmd, 'STRLEN', 'k') == len(value)
            assert get(client, 'GET', 'k') == value


@traits(tier='default')
def test_large_value_whose_client_leaves():
    with Cluster(1, env=PATIENT) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        with node.client() as watcher:
            def memory():
                return as_map(watcher.cmd('CACHE.STATS'))['memory_bytes']
            command = encode('SET', 'k', value_of(16 * MB))
            client = node.client()
            client.send(command[:8 * MB])
            wait_for('half of it to be in memory', lambda: memory() > 7 * MB)
            client.close()
            wait_for('memory to have nothing of it', lambda: memory() < MB)
            assert watcher.cmd('EXISTS', 'k') == 0
            assert put(watcher, 'SET', 'k', value_of(16 * MB)) == 'OK'
            client = node.client()
            client.send(encode('GET', 'k'))
            client.sock.recv(10)
            client.close()
            assert get(watcher, 'GET', 'k') == value_of(16 * MB)


def test_large_values_wait_for_slow_disks():
    """A stall that makes a small write time out does not abort a large write, as long as its group has a leader."""
    needs_raft('no node answers alone for a while')
    with Cluster(3, env={**CALM, 'GROUPS': '1', 'REQUEST_TIMEOUT': '200ms'}) as cluster:
        wait_raised(cluster)
        settled(cluster)
        leader = next(node for node in cluster.nodes if node.raft()['groups'][0]['role'] == 'LEADER')
        others = [node for node in cluster.nodes if node is not leader]
        value = value_of(8 * MB)
        command = encode('SET', 'k', value)
        with leader.client() as client, leader.client() as small:
            small.cmd('SET', 'small', 'x')
            for node in others:
                node.signal(signal.SIGSTOP)
            client.send(command[:2 * MB])
            for _ in range(2):  # By the second attempt, parts of the large value are in flight.
                expect_error('UNCERTAIN', small.cmd, 'SET', 'small', 'y')
            for node in others:
                node.signal(signal.SIGCONT)
            client.send(command[2 * MB:])
            assert client.cmd_reply(60) == 'OK'
            assert get(client, 'GET', 'k') == value


@traits(tier='default')
def test_large_values_respect_cache_memory():
    """A large value that exceeds CACHE_MEMORY gets OOM, and fits after another is deleted."""
    with Cluster(1, env={**PATIENT, 'GROUPS': '1', 'CACHE_MEMORY': '20mb'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            wait_for('the bound', lambda: as_map(client.cmd('CACHE.STATS'))['memory_bound'] == 20 * MB)
            value = value_of(9 * MB)
            assert put(client, 'SET', 'a', value) == 'OK' and put(client, 'SET', 'b', value) == 'OK'
            expect_error('OOM', put, client, 'SET', 'c', value)
            assert client.cmd('SET', 'small', 'x') == 'OK', 'nothing is left of what was refused'
            assert client.cmd('DEL', 'a') == 1 and put(client, 'SET', 'c', value) == 'OK'
            assert get(client, 'GET', 'c') == get(client, 'GET', 'b') == value


def lock_and_release(client, name):
    assert client.cmd('LOCK.RELEASE', name, as_map(client.cmd('LOCK.ACQUIRE', name, 'EXCLUSIVE'))['token']) == 1


def test_large_values_hold_up_nobody():
    """Locks keep working while large values are half sent or half read, and slow readers use little memory."""
    with Cluster(3, env=PATIENT) as cluster:
        wait_raised(cluster)
        settled(cluster)
        node, value = cluster.nodes[0], value_of(16 * MB)
        command = encode('SET', 'k', value)
        with node.client(timeout=60) as writer, node.client(timeout=60) as locker:
            writer.sock.settimeout(60 * SLOW)
            for at in range(0, len(command), MB):
                lock_and_release(locker, 'k')
                writer.send(command[at:at + MB])
            assert writer.cmd_reply() == 'OK'
            had = node.memory_kib()
            slow = [node.client() for _ in range(40)]
            for client in slow:
                client.send(encode('GET', 'k'))
            wait_for('answers that stand half way', lambda: owed(locker) == len(slow))
            lock_and_release(locker, 'k')
        grown = node.memory_kib() - had
        assert grown < 200 * 1024, f'{grown} KiB for forty readers of 16 MiB each'
        assert read_bulk(slow[0]) == value


@traits(tier='default')
def test_large_values_at_all_nodes_at_once():
    """Locks keep working during the transfers, and no election starts. Under PBFT this test writes 5 GB."""
    if not LONG:
        raise Skip('./test --long has it')
    with Cluster(3, env=PATIENT) as cluster:
        wait_raised(cluster)
        settled(cluster)
        value, before, errors = value_of(64 * MB), elections(cluster), []

        def in_and_out(node, key):
            try:
                with node.client(timeout=150) as client:
                    assert put(client, 'SET', key, value) == 'OK' and get(client, 'GET', key) == value
            except (AssertionError, OSError, RespError) as error:
                errors.append(error)
        threads = [threading.Thread(target=in_and_out, args=(node, f'k{i}')) for i, node in enumerate(cluster.nodes)]
        with cluster.nodes[1].client(timeout=60) as locker:
            for thread in threads:
                thread.start()
            locks = 0
            while any(thread.is_alive() for thread in threads):
                lock_and_release(locker, f'r{locks}')
                locks += 1
        assert not errors, errors
        assert locks > 20 and elections(cluster) == before, f'{locks} locks, {elections(cluster) - before} elections'


@traits(tier='default')
def test_large_value_of_512_mb():
    if not LONG:
        raise Skip('./test --long has it')
    with Cluster(3, env=PATIENT) as cluster:
        wait_raised(cluster)
        settled(cluster)
        value, before = value_of(512 * MB), elections(cluster)
        with cluster.nodes[0].client(timeout=120) as client:
            client.sock.settimeout(120)
            began = time.monotonic()
            client.send(encode('SET', 'k', value))
            assert client.cmd_reply(120) == 'OK'
            written = time.monotonic()
            assert get(client, 'GET', 'k') == value
            print(f'512 MiB: written in {written - began:.1f} s, read in {time.monotonic() - written:.1f} s')
            client.send(b'*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n' % (512 * MB + 1))
            assert 'invalid bulk length' in client.read(10).text
        assert elections(cluster) == before
        cluster.nodes[2].signal(signal.SIGTERM)
        cluster.nodes[2].wait(30)
        cluster.nodes[2].start()
        cluster.wait_ready()
        with cluster.nodes[2].client(timeout=120) as client:
            assert get(client, 'GET', 'k') == value
