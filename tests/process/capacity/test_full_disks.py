"""Real file systems fill up: one of them harms nobody, and with all of them full, holders renew and BullMQ cleans up."""
import contextlib
import os

from capacity.test_disk_sharing import start_worker
from harness import CALM, Cluster, acquire, expect_error, retry, wait_for, wait_raised
from support.disks import MIB, ballast_of, fill, fill_together, give_small_disks, leave_free, send_all, status, wait_for_redundancy, wait_until_it_leads_nothing
from support.programs import javascript, leader_of_database_0
from traits import traits

TRAITS = traits(tier='full', pbft=True)


@contextlib.contextmanager
def cluster_on_small_disks():
    with contextlib.ExitStack() as stack, Cluster(3, {**CALM, 'REQUEST_TIMEOUT': '60s'}, start=False) as cluster:
        give_small_disks(stack, cluster)
        cluster.start()
        wait_raised(cluster)
        cluster.settle_leaders()
        yield cluster


def test_one_full_disk_is_announced_and_harms_nobody():
    with cluster_on_small_disks() as cluster:
        full = leader_of_database_0(cluster)
        leave_free(full, 50 * MIB)
        wait_for('the idle node to warn', lambda: 0 < full.metric('synaxis_disk_headroom_bytes') < 20 * MIB)
        assert full.ready()
        fill([full], leaving=0)
        other = wait_until_it_leads_nothing(cluster, full)
        wait_for('status to name the disk', lambda: f'{full.name} is not ready (the disk is full' in status(other))
        wait_for('the loss of redundancy', lambda: any(
            node.metric('synaxis_consensus_groups_lacking_redundancy') > 0 for node in cluster.all if node is not full))
        with other.client(timeout=60) as client:
            for database in range(16):  # This is more than the full node can write or queue.
                client.cmd('SELECT', database)
                assert send_all(client, [('SET', 'key', 'v' * 65536)] * 48) == ['OK'] * 48
        os.remove(ballast_of(full))
        wait_for_redundancy(cluster)


def test_renewals_outlast_the_log_segments_of_full_disks():
    with cluster_on_small_disks() as cluster, cluster.nodes[0].client(timeout=60) as client:
        token = acquire(client, 'job', 'TTL', 600000)['token']
        fill(cluster.all)
        expect_error('FULL', client.cmd, 'SET', 'key', 'value')
        script = "return redis.call('LOCK.RENEW', KEYS[1], ARGV[1])"
        for _ in range(1500):  # They write 24 MB, and may have to wait for a snapshot.
            retry(client.cmd, 'EVAL', script, 1, 'job', token, 'x' * 16000, words=('FULL',))
        assert retry(client.cmd, 'LOCK.RELEASE', 'job', token, words=('FULL',)) == 1


def test_full_disks_grant_a_bounded_number_of_locks_and_still_renew():
    with cluster_on_small_disks() as cluster, cluster.nodes[0].client(timeout=60) as client:
        fill(cluster.all)
        expect_error('FULL', client.cmd, 'SET', 'key', 'value')
        token = acquire(client, 'job', 'TTL', 600000)['token']
        acquire(client, '{tag}job', 'CONNECTION')
        large = ('SHARED', 'TTL', 600000, 'META', 'm' * 4000)
        expect_error('FULL', client.cmd, 'LOCK.ACQUIREALL', 'SHARED', 2, 'a', 'b', *large[1:])
        for name in range(400):  # They may have to wait for a snapshot.
            retry(client.cmd, 'LOCK.ACQUIRE', name, *large, words=('FULL',))
            assert client.cmd('LOCK.RENEW', 'job', token) == 1
        expect_error('FULL', lambda: [client.cmd('LOCK.ACQUIRE', name, *large) for name in range(400, 500)])
        assert client.cmd('LOCK.RENEW', 'job', token) == 1
        assert client.cmd('LOCK.RELEASE', 'job', token) == 1


def test_a_script_that_leaves_no_room_for_a_snapshot_does_not_jam_the_cluster():
    add = "for i = 1, 20 do local t = {} for j = 1, 25000 do t[j] = redis.sha1hex(i .. j) end redis.call('RPUSH', 'big', table.concat(t)) end"
    key = 'k'
    with cluster_on_small_disks() as cluster, cluster.nodes[0].client(timeout=60) as client:
        client.cmd('MSET', key, 'v', 'a', 'v')
        client.cmd('SADD', 'set', *range(2000))
        fill(cluster.all)
        expect_error('FULL', client.cmd, 'EVAL', "redis.call('DEL', 'a') for i = 1, 40 do redis.call('RPUSH', 'big', ('x'):rep(1e6)) end", 0)
        # A dry run takes the other branch, because its deletion has no effect.
        client.cmd('EVAL', f"redis.call('DEL', 'a') if redis.call('EXISTS', 'a') == 0 then {add} end", 0)
        expect_error('FULL', lambda: [client.cmd('PEXPIRE', key, ms) for ms in range(600000, 620000)])
        expect_error('FULL', lambda: [client.cmd('SREM', 'set', number, 'x' * 4000) for number in range(2000)])
        assert client.cmd('GET', key) == 'v'
        assert client.cmd('DEL', 'big') == 1
        assert retry(client.cmd, 'PEXPIRE', key, 900000, words=('FULL',)) == 1


def test_bullmq_counts_and_cleans_when_all_disks_are_full():
    command = javascript('bullmq_full_disk.mjs', 'withheld')
    with cluster_on_small_disks() as cluster, start_worker(cluster, command) as program, \
            cluster.nodes[0].client(timeout=60) as worker:
        wait_for('the jobs', lambda: 'prepared' in program.text() or program.child.poll() is not None, 60)
        worker.cmd('AUTH', 'jobs', 'secret')
        worker.cmd('RPUSH', 'probe', 'job')
        fill_together(cluster.all)
        expect_error('FULL', worker.cmd, 'LPOP', 'probe')
        expect_error('FULL', worker.cmd, 'EVAL', "redis.call('PEXPIRE', 'probe', 600000) return redis.call('LPOP', 'probe')", 0)
        assert worker.cmd('BLPOP', 'probe', 0.05) is None and worker.cmd('LLEN', 'probe') == 1
        program.child.stdin.close()
        wait_for('the program to end', lambda: program.child.poll() is not None, 60)
        assert program.child.poll() == 0 and {'count', 'renew and finish', 'run', 'clean'} <= set(program.text().splitlines())


def test_bullmq_frees_the_disks_that_its_jobs_have_filled():
    command = javascript('bullmq_fills_disk.mjs')
    with cluster_on_small_disks() as cluster, start_worker(cluster, command) as program:
        wait_for('the program to end', lambda: program.child.poll() is not None, 120)
        assert program.child.poll() == 0
        cluster.wait_ready()
