"""Disks that fill, fail, lie, belong to others or are damaged; ports and directories that are taken."""
import contextlib
import errno
import os
import shutil
import signal
import subprocess
import tempfile

from faults import Faults
from harness import Cluster, Skip, acquire, expect_error, retry, wait_for
from history import Load
from resp import RespError


def refuses_to_start(node, *words, code=None):
    """The node must end by itself, say a line holding every word, and not with code 0 or a crash. Returns its log."""
    node.start()
    status = node.wait(15)
    assert status > 0, f'exit code {status}'
    assert code is None or status == code, f'exit code {status}, expected {code}: {node.log()[-300:]}'
    for word in words:
        assert word.lower() in node.log().lower(), f'{word!r} not in: {node.log()[-400:]}'
    return node.log()


def log_files(node):
    """The node's log segments, oldest first, that hold anything."""
    found = []
    for folder, _, names in os.walk(node.data):
        found += [os.path.join(folder, n) for n in names if 'snap' not in n and os.path.getsize(os.path.join(folder, n)) >= 65536]
    return sorted(found)


def written_end(path):
    """Offset of the first sector that was never written: segments are preallocated and zeroed."""
    with open(path, 'rb') as stream:
        return (len(stream.read().rstrip(b'\0')) + 511) // 512 * 512


def test_a_data_directory_that_cannot_be_written():
    with Cluster(1, start=False) as cluster:
        node = cluster.nodes[0]
        with open(os.path.join(cluster.base, 'file'), 'w', encoding='ascii'):
            pass
        node.env['DATA_DIR'] = os.path.join(cluster.base, 'file', 'below')
        refuses_to_start(node, 'below')


def test_a_resp_port_in_use():
    with Cluster(1) as one, Cluster(1, start=False) as two:
        node = two.nodes[0]
        node.env['RESP_PORT'] = str(one.nodes[0].resp)
        refuses_to_start(node, str(one.nodes[0].resp))


def test_an_http_port_in_use():
    with Cluster(1) as one, Cluster(1, start=False) as two:
        node = two.nodes[0]
        node.env['NODE_PORT'] = str(one.nodes[0].http)
        refuses_to_start(node, str(one.nodes[0].http))


def test_a_second_process_on_the_same_directory():
    with Cluster(1) as one, Cluster(1, start=False) as two:
        node = two.nodes[0]
        node.env['DATA_DIR'] = one.nodes[0].data
        refuses_to_start(node, one.nodes[0].data)
        assert one.nodes[0].ready()


def test_the_directory_of_another_node():
    with Cluster(3) as cluster:
        a, b, _ = cluster.nodes
        a.kill()
        b.kill()
        shutil.rmtree(a.data)
        shutil.copytree(b.data, a.data)
        refuses_to_start(a, 'n2')


def test_a_damaged_identity():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        node.kill()
        path = os.path.join(node.data, 'IDENTITY')
        with open(path, 'rb') as stream:
            whole = stream.read()
        for damaged in (b'', whole[:len(whole) // 2], bytes([whole[0] ^ 1]) + whole[1:], whole[:-1] + bytes([whole[-1] ^ 1])):
            with open(path, 'wb') as stream:
                stream.write(damaged)
            refuses_to_start(node, 'IDENTITY')


def held_locks(cluster, count=50):
    client = cluster.nodes[0].client()
    return {f'held{i}': acquire(client, f'held{i}', 'OWNER', 'keeper', 'TTL', 600000) for i in range(count)}


def test_a_torn_tail_is_cut_and_nothing_acknowledged_is_lost():
    """A record that was being written at a power cut is incomplete: the node starts, and what was acknowledged is there."""
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        held = held_locks(cluster)
        node.kill()
        newest = max(log_files(node), key=os.path.getmtime)
        with open(newest, 'r+b') as stream:
            stream.seek(written_end(newest))
            stream.write(os.urandom(37))
        cluster.start()
        client = node.client()
        for name, lock in held.items():
            assert retry(client.cmd, 'LOCK.CHECK', name, lock['token']) == 1
            assert retry(client.cmd, 'LOCK.RELEASE', name, lock['lock_id']) == 1


def test_damage_in_the_middle_of_the_log_is_never_served():
    """A flipped bit in what was durable: the node says where and stops, or has it sent again; it never drops it silently."""
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        held_locks(cluster)
        node.kill()
        oldest = log_files(node)[0]
        with open(oldest, 'r+b') as stream:
            written = stream.read(written_end(oldest))
            middle = len(written) // 2
            while written[middle] == 0:
                middle += 1  # between blocks there are zeros that mean nothing
            stream.seek(middle)
            stream.write(bytes([written[middle] ^ 0x10]))
        log = refuses_to_start(node)
        assert os.path.basename(oldest) in log and 'offset' in log and 'checksum' in log, log[-400:]


def test_a_node_that_lost_its_disk_comes_back():
    with Cluster(3) as cluster:
        held = held_locks(cluster, 20)
        node = cluster.followers()[0]
        node.kill()
        shutil.rmtree(node.data)
        node.start()
        cluster.wait_ready([node])
        client = node.client()
        for name, lock in held.items():
            assert retry(client.cmd, 'LOCK.CHECK', name, lock['token']) == 1


def test_a_node_that_was_away_is_caught_up_from_the_log():
    """It missed more than memory keeps for followers, and less than a snapshot is made for."""
    with Cluster(3) as cluster, cluster.nodes[0].client(timeout=60) as client:
        away, value = cluster.nodes[2], 'v' * 50000
        retry(client.cmd, 'SET', '{one}', 'before')
        away.kill()
        for i in range(300):
            retry(client.cmd, 'SET', f'{{one}}{i}', value)
        away.start()
        cluster.wait_ready([away])
        cluster.nodes[1].kill()
        with away.client(timeout=60) as other:
            for i in range(300):
                assert retry(other.cmd, 'GET', f'{{one}}{i}') == value
        assert away.metric('synaxis_snapshot_installs_total') == 0


def test_a_failed_fsync_stops_the_node_and_the_cluster_goes_on():
    with Cluster(3, start=False) as cluster:
        faults = {n.name: Faults(n) for n in cluster.nodes}
        cluster.start()
        with Load(cluster.nodes, workers=8) as load:
            wait_for('some work', lambda: load.moved_on(0, 50))
            victim = cluster.leader()
            faults[victim.name].set(sync_errno=errno.EIO, limit=1)
            code = victim.wait(20)
            assert code > 0, f'it must stop by itself and not with success: {code}'
            # The call that fails usually flushes the log, but it can also belong to the metadata file or a new segment.
            assert 'Input/output error; the process must stop' in victim.log(), victim.log()[-400:]
            begun = load.count()
            wait_for('clients to go on', lambda: load.moved_on(begun, 100), 30)
            victim.start()
            cluster.wait_ready([victim])
            load.stop()
            load.check()


def test_a_full_disk_refuses_writes_and_recovers():
    """ENOSPC by the shim: writes are refused with a clear error, reads go on, and room brings writes back without a restart."""
    with Cluster(1, start=False, env={'REQUEST_TIMEOUT': '2000'}) as cluster:
        node = cluster.nodes[0]
        faults = Faults(node)
        cluster.start()
        client = node.client()
        held = acquire(client, 'before', 'OWNER', 'a', 'TTL', 600000)
        faults.set(write_errno=errno.ENOSPC)
        refusal = fill(client, 5000)
        assert refusal.startswith('FULL '), refusal
        assert client.cmd('LOCK.CHECK', 'before', held['token']) == 1
        assert node.request('GET', '/livez')[0] == 200
        faults.set(write_errno=0)
        wait_for('room to be noticed', lambda: acquire(node.client(), 'after', 'OWNER', 'a'), 30)


def fill(client, count):
    """Takes locks until one is refused for the disk's sake; returns the refusal."""
    for i in range(count):
        try:
            client.cmd('LOCK.ACQUIRE', f'fill{i}', 'EXCLUSIVE', 'OWNER', 'f', 'TTL', 600000, 'META', 'x' * 1000)
        except RespError as error:
            # What was in the log's hands when the disk filled has no known outcome; what comes after it is refused.
            if error.word != 'UNCERTAIN' or i > 5:
                return error.text
    raise AssertionError(f'{count} writes were taken by a full disk')


@contextlib.contextmanager
def small_tmpfs(size):
    if os.geteuid() != 0:
        raise Skip('mounting a small tmpfs needs root')
    place = tempfile.mkdtemp(prefix='synaxis-tmpfs-')
    if subprocess.run(['mount', '-t', 'tmpfs', '-o', f'size={size}', 'tmpfs', place], check=False, capture_output=True).returncode:
        os.rmdir(place)
        raise Skip('this system lets nobody mount a tmpfs')
    try:
        yield place
    finally:
        subprocess.run(['umount', '-l', place], check=False)
        os.rmdir(place)


def test_one_node_on_a_full_filesystem_does_not_stop_the_cluster():
    with small_tmpfs('80m') as place, Cluster(3, start=False) as cluster:
        victim = cluster.nodes[2]
        victim.env['DATA_DIR'] = victim.data = os.path.join(place, 'data')
        cluster.start()
        with Load(cluster.nodes[:2], workers=8) as load:
            wait_for('some work', lambda: load.moved_on(0, 50))
            hog = os.path.join(place, 'hog')
            with contextlib.suppress(OSError), open(hog, 'wb', buffering=0) as stream:
                while True:
                    stream.write(b'x' * 65536)
            begun = load.count()
            wait_for('clients to go on', lambda: load.moved_on(begun, 300), 30)
            assert victim.alive(), victim.log()[-400:]
            os.remove(hog)
            cluster.wait_ready()
            load.stop()
            load.check()


def test_a_filesystem_without_room_at_the_start():
    with small_tmpfs('64k') as place, Cluster(1, start=False) as cluster:
        node = cluster.nodes[0]
        node.env['DATA_DIR'] = os.path.join(place, 'data')
        log = refuses_to_start(node)
        assert 'space' in log.lower(), log[-300:]


def test_a_disk_that_takes_a_second_per_flush():
    with Cluster(3, start=False) as cluster:
        faults = {n.name: Faults(n) for n in cluster.nodes}
        cluster.start()
        slow = cluster.followers()[0]
        faults[slow.name].set(sync_delay_ms=1000)
        with Load([n for n in cluster.nodes if n is not slow], workers=8) as load:
            wait_for('clients to go on beside the slow disk', lambda: load.moved_on(0, 200), 30)
            load.stop()
            load.check()


def test_wall_clock_steps_change_nothing():
    """C1: an hour forward and a day back while locks are held: no lock ends early, tokens go on rising."""
    with Cluster(3, start=False) as cluster:
        faults = {n.name: Faults(n) for n in cluster.nodes}
        cluster.start()
        client = cluster.nodes[0].client()
        held = acquire(client, 'clock', 'OWNER', 'a', 'TTL', 30000)
        with Load(cluster.nodes, workers=8) as load:
            for step in (3600_000, -86400_000, 365 * 86400_000, 0):
                for one in faults.values():
                    one.set(wall_ms=step)
                begun = load.count()
                wait_for('clients to go on', lambda begun=begun: load.moved_on(begun, 50), 20)
            load.stop()
            load.check()
        expect_error('LOCKED', retry, client.cmd, 'LOCK.ACQUIRE', 'clock', 'EXCLUSIVE', 'OWNER', 'b')
        assert client.cmd('LOCK.RENEW', 'clock', held['lock_id'], 'TTL', 30000) == 1


def test_a_monotonic_leap_on_one_node_harms_nothing():
    """C3: one machine is suspended and its clock has leapt a minute when it goes on: it may lose its roles, nobody else notices."""
    with Cluster(3, start=False) as cluster:
        faults = {n.name: Faults(n) for n in cluster.nodes}
        cluster.start()
        held = held_locks(cluster, 20)
        with Load(cluster.nodes, workers=8) as load:
            wait_for('some work', lambda: load.moved_on(0, 50))
            suspended = cluster.followers()[0]
            others = [n for n in cluster.nodes if n is not suspended]
            suspended.signal(signal.SIGSTOP)
            wait_for('the others to lead every group', lambda: all(g['leader'] in {n.name for n in others} for n in others for g in n.raft()['groups']))
            faults[suspended.name].set(monotonic_ms=60_000)
            suspended.signal(signal.SIGCONT)
            cluster.wait_ready()
            begun = load.count()
            wait_for('clients to go on', lambda: load.moved_on(begun, 100), 30)
            load.stop()
            load.check()
        client = others[0].client()
        for name, lock in held.items():
            assert retry(client.cmd, 'LOCK.CHECK', name, lock['token']) == 1
            assert retry(client.cmd, 'LOCK.RELEASE', name, lock['lock_id']) == 1


def test_a_start_does_not_guess_the_settings_after_one_failed_read():
    with Cluster(1, env={'GROUPS': '3', 'KEYSPACE': 'sharded'}) as cluster:
        node = cluster.nodes[0]
        node.terminate()
        del node.env['GROUPS'], node.env['KEYSPACE']
        for name in ('IDENTITY', 'KNOWN'):
            faults = Faults(node)
            node.env['SYNFAULT_UNDER'] = os.path.join(os.path.realpath(node.data), name)
            faults.set(failing_read=1, limit=1)
            refuses_to_start(node, 'cannot read IDENTITY or KNOWN', code=74)
        cluster.start()
