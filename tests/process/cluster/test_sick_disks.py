"""Disks that hang, are slow or are full: the cluster keeps serving, and the node reports itself and recovers."""
import contextlib
import http.client
import os
import signal

from faults import Faults
from harness import CALM, MEMORY_SLACK, SLOW, SMALL_QUARANTINE, Cluster, expect_error, free_port, needs_raft, retry, wait_for, wait_raised
from queue_help import ack, consume
from resp import RespError
from support.disks import send_all, status, wait_until_it_leads_nothing
from support.programs import leader_of_database_0
from support.redis_state import RedisState
from test_disk import small_tmpfs
from traits import traits

TRAITS = traits(tier='full', pbft=True)

MIB = 1 << 20
PATIENT = {**CALM, 'REQUEST_TIMEOUT': '60s'}


@contextlib.contextmanager
def faulty_cluster(count=3, env=PATIENT):
    """Yields a started cluster whose leaders have settled, and the Faults of each node."""
    with Cluster(count, {**env, **SMALL_QUARANTINE}, start=False) as cluster:
        faults = {node: Faults(node) for node in cluster.all}
        cluster.start()
        wait_raised(cluster)
        cluster.settle_leaders()
        yield cluster, faults


def check_recovery(cluster, sick):
    wait_for('the node to recover', sick.ready, 60)
    assert sick.metric('synaxis_wal_stalled') == 0 and 'the disk writes again' in sick.log()
    with sick.client(timeout=60) as client:
        assert retry(client.cmd, 'INCR', 'after') == 1
    cluster.wait_ready()


def check_hang_of_the_leader(flush_ms):
    with faulty_cluster() as (cluster, faults):
        sick = leader_of_database_0(cluster)
        faults[sick].set(sync_delay_ms=flush_ms)
        with sick.client(timeout=60) as client:
            for i in range(100):
                retry(client.cmd, 'EVAL', 'return redis.call("set", KEYS[1], ARGV[1])', 1, 'key', i)
        faults[sick].set(sync_hangs=1)
        with sick.client(timeout=60) as client:
            assert client.cmd('EVAL', 'return redis.call("incr", KEYS[1])', 1, 'key') == 100
        other = wait_until_it_leads_nothing(cluster, sick)
        wait_for('the metric', lambda: sick.metric('synaxis_wal_stalled') == 1)
        assert 'the disk has stalled' in sick.request('GET', '/readyz?verbose')[1] and '"disk_stall"' in sick.log()
        assert [sick.request('GET', path)[0] for path in ('/readyz', '/servez', '/livez')] == [503, 503, 200]
        wait_for('status to name the disk', lambda: f'{sick.name} is not ready (the disk has stalled' in status(other))
        with other.client(timeout=60) as client:
            assert retry(client.cmd, 'INCR', 'key') == 101
        faults[sick].set(sync_hangs=0)
        check_recovery(cluster, sick)


def test_a_leader_whose_quick_disk_hangs_hands_over_and_recovers():
    """The event loop flushes a quick disk itself, so its own thread hangs."""
    check_hang_of_the_leader(flush_ms=0)


def test_a_leader_whose_slower_disk_hangs_hands_over_and_recovers():
    check_hang_of_the_leader(flush_ms=2)


def test_the_queue_of_a_disk_that_hangs_is_bounded():
    with faulty_cluster() as (cluster, faults):
        leader = leader_of_database_0(cluster)
        follower, other = [node for node in cluster.all if node is not leader][:2]
        for sick in leader, follower:
            before_kib = sick.memory_kib()
            faults[sick].set(sync_hangs=1)
            with other.client(timeout=60) as client:
                for _ in range(100):
                    assert send_all(client, [('SET', 'key', 'v' * 65536)] * 32) == ['OK'] * 32
            wait_for('the stall to be reported', lambda sick=sick: sick.metric('synaxis_wal_stalled') == 1)
            assert 0 < sick.metric('synaxis_wal_unwritten_bytes') < 48 * MIB
            assert (sick.memory_kib() - before_kib) * 1024 < 160 * MIB * MEMORY_SLACK
            faults[sick].set(sync_hangs=0)
            wait_for('the node to recover', sick.ready, 60)
            wait_for('its queue to empty', lambda sick=sick: sick.metric('synaxis_wal_unwritten_bytes') == 0)


def test_a_leader_hands_over_while_a_follower_needs_its_disk_to_catch_up():
    """The other replicas cannot commit anything then, but they can elect the one that is up to date."""
    needs_raft('a replica fetches its state from any peer')
    with faulty_cluster() as (cluster, faults):
        behind = cluster.all[2]
        behind.kill()
        with cluster.all[0].client(timeout=60) as client:
            for _ in range(20):
                assert send_all(client, [('SET', 'key', 'v' * 65536)] * 32) == ['OK'] * 32
        sick = leader_of_database_0(cluster)
        other = next(node for node in cluster.all if node not in (sick, behind))
        faults[sick].set(sync_hangs=1, reads_hang=1)
        behind.start()
        with other.client(timeout=60) as client:
            assert retry(client.cmd, 'INCR', 'count') == 1


def test_leadership_stays_when_all_disks_are_slow():
    with faulty_cluster() as (cluster, faults):
        cluster.wait_placed()
        node = cluster.nodes[0]
        with node.client(timeout=90) as client:
            retry(client.cmd, 'SET', 'count', 0)
            for each in faults.values():
                each.set(sync_delay_ms=3000)
            assert [client.cmd('INCR', 'count') for _ in range(3)] == [1, 2, 3]
        assert any(each.metric('synaxis_wal_stalls_total') > 0 for each in cluster.all)
        for each in cluster.all:
            assert "because this node's disk has stalled" not in each.log() and each.metric('synaxis_consensus_view_changes_total') == 0


def test_a_leader_is_elected_although_all_disks_are_slower_than_the_election_timeout():
    with faulty_cluster(env={'REQUEST_TIMEOUT': '60s'}) as (cluster, faults):
        leader = leader_of_database_0(cluster)
        with next(node for node in cluster.nodes if node is not leader).client(timeout=90) as client:
            for each in faults.values():
                each.set(sync_delay_ms=500)
            assert retry(client.cmd, 'INCR', 'count') == 1
            leader.kill()
            assert retry(client.cmd, 'INCR', 'count') == 2


def test_a_leader_whose_redis_hangs_hands_over():
    needs_raft('the disk tests cover the primary')
    with Cluster(3, PATIENT, start=False) as cluster, contextlib.ExitStack() as stack:
        stores = {node: stack.enter_context(RedisState(os.path.join(cluster.base, f'{node.name}-store'))) for node in cluster.all}
        for node, store in stores.items():
            node.env.update(store.of_node(node.name))
        cluster.start()
        wait_raised(cluster)
        cluster.settle_leaders()
        sick = leader_of_database_0(cluster)
        stores[sick].proc.send_signal(signal.SIGSTOP)
        with sick.client(timeout=60) as client:
            assert retry(client.cmd, 'INCR', 'key') == 1
        wait_until_it_leads_nothing(cluster, sick)
        assert "because this node's disk has stalled" in sick.log() and not sick.ready()
        stores[sick].proc.send_signal(signal.SIGCONT)
        check_recovery(cluster, sick)


def test_a_node_stops_although_its_disk_hangs():
    with faulty_cluster() as (cluster, faults):
        sick = leader_of_database_0(cluster)
        faults[sick].set(sync_hangs=1)
        with sick.client(timeout=60) as client:
            assert retry(client.cmd, 'INCR', 'key') == 1
        wait_for('the stall to be reported', lambda: sick.metric('synaxis_wal_stalled') == 1)
        assert sick.terminate(30) == 0 and 'without waiting any longer for the disk' in sick.log()
        faults[sick].set(sync_hangs=0)
        cluster.start()
        with sick.client(timeout=60) as client:
            assert retry(client.cmd, 'INCR', 'key') == 2


def probe(node, path):
    """Returns the status codes of the probe on NODE_PORT and on PROBE_PORT."""
    with contextlib.closing(http.client.HTTPConnection(node.host, int(node.env['PROBE_PORT']), timeout=10 * SLOW)) as plain:
        plain.request('GET', path)
        return node.request('GET', path)[0], plain.getresponse().status


def takes_drivers(node):
    with node.client() as client:
        address = client.cmd('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')
        return address is not None and client.cmd('ROLE')[0] == 'master'


def test_consumers_get_in_when_a_backlog_has_filled_all_disks():
    with contextlib.ExitStack() as stack:
        places = [stack.enter_context(small_tmpfs('120m')) for _ in range(4)]
        cluster = stack.enter_context(Cluster(3, CALM, start=False))
        for node, place in zip(cluster.all, places, strict=False):
            node.data = os.path.join(place, 'data')
            node.env.update(DATA_DIR=node.data, PROBE_PORT=str(free_port()))
        cluster.start()
        client = stack.enter_context(cluster.nodes[0].client(timeout=60))
        retry(client.cmd, 'QUEUE.CREATE', 'mail', 'PARTITIONS', 1)
        entry = retry(client.cmd, 'XADD', 'events', '*', 'field', 'value')

        def all_are_full():
            replies = send_all(client, [('QUEUE.PUBLISH', 'mail', os.urandom(200_000))] * 4)
            if isinstance(replies[0], RespError):
                top_up()
            return isinstance(replies[0], RespError) and all(probe(node, '/readyz') == (503, 503) for node in cluster.all)

        def top_up():
            """Takes what the backlog leaves, which is mainly the reserve for other databases."""
            for node, place in zip(cluster.all, places, strict=False):
                if node.ready():
                    with contextlib.suppress(OSError), open(os.path.join(place, 'ballast'), 'ab') as ballast:
                        ballast.write(bytes(250_000))

        def stays_full(node):
            """A full node that sends drivers away does so after three election timeouts, so this outlasts them."""
            with node.client(timeout=60) as waiter:
                waiter.cmd('XREAD', 'BLOCK', 4 * int(CALM['ELECTION_TIMEOUT_MAX']), 'STREAMS', 'nothing', '$')
            return all_are_full()

        wait_for('the disks to fill', lambda: all_are_full() and stays_full(cluster.nodes[0]), 90)
        for node in cluster.all:
            wait_for(f'{node.name} to take clients', lambda node=node: probe(node, '/servez') == (200, 200) and takes_drivers(node))
        with cluster.nodes[1].client(timeout=60) as consumer:
            expect_error('FULL', consumer.cmd, 'QUEUE.CONSUME', 'new', 'GROUP', 'g', 'CONSUMER', 'c')
            consumer.cmd('XGROUP', 'CREATE', 'events', 'g', 0, 'MKSTREAM')
            assert consumer.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'events', '>')[0][1][0][0] == entry
            assert consumer.cmd('XAUTOCLAIM', 'events', 'g', 'd', 0, 0, 'JUSTID')[1] == [entry]
            assert consumer.cmd('XACK', 'events', 'g', entry) == 1

            def consuming_frees_space():
                ack(consumer, 'mail', consume(consumer, 'mail', count=10, block=100))
                return all(node.ready() for node in cluster.all)
            wait_for('the consumer to free space', consuming_frees_space, 40)


def test_a_node_without_a_majority_does_not_take_clients():
    with Cluster(3, per_node={'n1': {'PROBE_PORT': str(free_port())}}) as cluster:
        node = cluster.nodes[0]
        wait_for('the probe to pass', lambda: probe(node, '/servez') == (200, 200))
        for other in cluster.all[1:]:
            other.kill()
        wait_for('the probe to fail', lambda: probe(node, '/servez') == (503, 503))
