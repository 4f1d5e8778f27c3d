"""Tests that waiters, publishes and deliveries keep their order when a link is slow or interrupted."""
import contextlib
import signal
import time

from faults import Faults
from harness import NO_ELECTIONS, RETRY_WORDS, SLOW, Cluster, expect_error, retry, wait_for, wait_raised
from proxy import ProxiedCluster, Proxy
from resp import as_map, encode
from support.disks import send_all
from support.gateways import Gateway
from traits import traits

TRAITS = traits(tier='extended')

CONSUME = ('QUEUE.CONSUME', 'jobs', 'GROUP', 'g', 'CONSUMER', 'c')
WAIT = ('LOCK.ACQUIRE', 'lock', 'EXCLUSIVE', 'WAIT', 'FOREVER')
HOUR_MS = 3600 * 1000
NO_LEADER = (*RETRY_WORDS, 'UNCERTAIN')


@contextlib.contextmanager
def started(env, **options):
    """Yields the proxy, the leader of group 0 and its followers."""
    with ProxiedCluster(3, {'GROUPS': '1', **env}, **options) as cluster:
        wait_raised(cluster)
        leader = cluster.preferred_leader()
        yield cluster.proxy, leader, *(node for node in cluster.all if node is not leader)


def ask(node, *words):
    with node.client(timeout=60) as client:
        return retry(client.cmd, *words, words=NO_LEADER, timeout=60)


def hold_lock(node):
    return as_map(ask(node, 'LOCK.ACQUIRE', 'lock', 'EXCLUSIVE', 'TTL', HOUR_MS, 'IDEM', 'holder'))


def wait_for_waiters(node, count):
    wait_for(f'{count} waiters', lambda: as_map(ask(node, 'LOCK.INFO', 'lock'))['queue_length'] == count, 60)


def log_entries(node):
    return sum(group['last_index'] for group in node.raft()['groups'])


def outlast_requests(proxy, node):
    """Discards what the node has sent, and reconnects it once its requests have timed out."""
    proxy.isolate(node.name, hold=False, refuse=True)
    with node.client(timeout=60) as client:
        client.cmd('PING')
        expect_error(' '.join(NO_LEADER), client.cmd, 'SET', 'probe', 1)
    proxy.heal()


def test_a_leader_that_was_paused_removes_no_waiters_of_other_nodes():
    with started({}) as (proxy, leader, node, _), node.client(timeout=60) as waiter, leader.client() as paused:
        held = hold_lock(node)
        for count, client in enumerate((waiter, paused), 1):
            client.send(encode(*WAIT))
            wait_for_waiters(node, count)
        leader.freeze()
        proxy.isolate(leader.name)
        wait_for_waiters(node, 1)
        leader.signal(signal.SIGCONT)
        wait_for('the leader to step down', lambda: leader.raft()['role'] != 'LEADER')
        proxy.heal()
        ask(leader, 'SET', 'probe', 1)
        ask(leader, 'LOCK.RELEASE', 'lock', held['lock_id'], 'IDEM', 'release')
        assert as_map(waiter.cmd_reply())['token'] > held['token']


def test_a_waiter_regains_its_place_when_its_node_returns():
    with started({}) as (proxy, leader, node, _), node.client(timeout=60) as first, leader.client() as second:
        held = hold_lock(leader)
        first.send(encode(*WAIT, 'OWNER', 'first'))
        wait_for_waiters(leader, 1)
        proxy.isolate(node.name)
        wait_for_waiters(leader, 0)
        second.send(encode(*WAIT, 'OWNER', 'second'))
        wait_for_waiters(leader, 1)
        proxy.heal()
        wait_for_waiters(leader, 2)
        ask(leader, 'LOCK.RELEASE', 'lock', held['lock_id'], 'IDEM', 'release')
        assert as_map(as_map(ask(leader, 'LOCK.INFO', 'lock'))['holders'][0])['owner'] == 'first'
        assert as_map(first.cmd_reply())['token'] > held['token']


def test_a_waiter_leaves_although_its_node_is_cut_off():
    with started({'REQUEST_TIMEOUT': '1s'}) as (proxy, leader, node, _):
        hold_lock(leader)
        with node.client() as waiter:
            waiter.send(encode(*WAIT))
            wait_for_waiters(leader, 1)
            proxy.isolate(node.name)
        outlast_requests(proxy, node)
        wait_for_waiters(leader, 0)


def in_flight(node):
    return as_map(ask(node, 'QUEUE.LAG', 'jobs', 'GROUP', 'g'))['in_flight']


def hold_a_give_back(proxy, leader, node, consumer):
    """Makes the node give back messages over a link that is held."""
    ask(leader, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', HOUR_MS)
    assert retry(consumer.cmd, *CONSUME, words=NO_LEADER, timeout=60) == []
    ask(leader, 'QUEUE.PAUSE', 'jobs', 'GROUP', 'g')
    for number in range(5):
        ask(leader, 'QUEUE.PUBLISH', 'jobs', 'job', 'ID', number)
    consumer_id = consumer.cmd('CLIENT', 'ID')
    consumer.send(encode(*CONSUME, 'COUNT', 5, 'BLOCK', HOUR_MS))
    wait_for('the claim to wait', lambda: leader.metric('synaxis_queue_waiting') == 1)
    with node.client() as admin:
        admin.cmd('PING')
        proxy.set(node.name, leader.name, hold=True)
        assert admin.cmd('CLIENT', 'UNBLOCK', consumer_id, 'ERROR') == 1
    expect_error('UNBLOCKED', consumer.cmd_reply)
    ask(leader, 'QUEUE.RESUME', 'jobs', 'GROUP', 'g')
    wait_for('the claim to take the messages', lambda: in_flight(leader) == 5)
    index = log_entries(leader)
    wait_for('the node to learn that', lambda: node.raft()['groups'][0]['commit_index'] >= index)


def test_messages_are_given_back_although_their_node_is_cut_off():
    with started({**NO_ELECTIONS, 'REQUEST_TIMEOUT': '3s'}) as (proxy, leader, node, _), node.client(timeout=60) as consumer:
        hold_a_give_back(proxy, leader, node, consumer)
        outlast_requests(proxy, node)
        wait_for('the messages to return', lambda: in_flight(leader) == 0)


def send_ballast(producer):
    """Sends publishes that keep a slow link busy. The pauses only place them between the requests of other clients."""
    time.sleep(0.1)
    producer.send(encode('QUEUE.PUBLISH', 'jobs', 'x' * 300000) * 12)
    time.sleep(0.2)


def change_leader(proxy, former, node, successor):
    """Lets the node's first requests arrive before the successor is ready, and those behind the ballast afterwards."""
    proxy.set(former.name, successor.name, delay=(0.3, 0.3))
    proxy.set(node.name, successor.name, bytes_per_s=3000000)
    term = wait_for('the term', former.raft)['term']

    def has_changed():
        state = former.raft()
        if state['term'] == term and state['role'] == 'LEADER':  # A leader abandons a transfer that takes too long.
            ask(former, 'CLUSTER.TRANSFER', 0, successor.name)
        return state['leader'] == successor.name or (state['term'] > term and state['leader'])

    wait_for('a new leader', has_changed, 60)
    proxy.set(node.name, former.name, hold=False)


def test_pipelines_keep_their_order_if_a_new_leader_refuses_the_first():
    with started(NO_ELECTIONS) as (proxy, former, node, successor), node.client(timeout=60) as producer:
        with node.client(timeout=60) as locker, node.client(timeout=60) as consumer:
            ask(node, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', HOUR_MS)
            retry(producer.cmd, 'QUEUE.PUBLISH', 'jobs', 'first')
            receipt = as_map(retry(consumer.cmd, *CONSUME, 'BLOCK', HOUR_MS)[0])['receipt']

            def send_rivals():
                locker.send(encode('LOCK.ACQUIRE', 'lock', 'EXCLUSIVE', 'TTL', HOUR_MS))
                consumer.send(encode('QUEUE.NACK', 'jobs', 'GROUP', 'g', receipt))

            proxy.set(node.name, former.name, hold=True)
            send_rivals()
            send_ballast(producer)
            send_rivals()
            change_leader(proxy, former, node, successor)
            assert [producer.cmd_reply() for _ in range(12)] == [f'jobs:0:{i + 1}' for i in range(12)]
            for client, refusal in ((locker, 'LOCKED'), (consumer, 'STALERECEIPT')):
                client.cmd_reply()
                expect_error(refusal, client.cmd_reply)


def test_lock_commands_do_not_pass_a_waiter_that_is_resent():
    with started(NO_ELECTIONS) as (proxy, former, node, successor), node.client(timeout=60) as rival, node.client(timeout=60) as holder:
        reenter = ('LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'OWNER', 'holder', 'TTL', HOUR_MS)
        lock_id = as_map(ask(node, *reenter, 'IDEM', 'first'))['lock_id']
        acquire = ('LOCK.ACQUIRE', 'free', 'EXCLUSIVE', 'TTL', HOUR_MS)
        proxy.set(node.name, former.name, hold=True)
        rival.send(encode('PING') + encode(*acquire, 'WAIT', 30000) + encode(*acquire))
        holder.send(encode('PING') + encode(*reenter, 'WAIT', 30000) + encode('LOCK.RELEASE', 'held', lock_id))
        assert rival.cmd_reply() == holder.cmd_reply() == 'PONG'
        change_leader(proxy, former, node, successor)
        assert as_map(holder.cmd_reply())['lock_id'] == lock_id
        assert as_map(rival.cmd_reply())['resource'] == 'free'
        expect_error('LOCKED', rival.cmd_reply)


def test_pipelined_waiters_for_one_lock_share_a_commit_and_keep_their_order():
    with started(NO_ELECTIONS) as (proxy, former, node, successor), node.client(timeout=60) as client:
        held = hold_lock(node)
        owners = [f'waiter{i}' for i in range(30)]
        index = log_entries(former)
        for follower in (node, successor):
            proxy.set(former.name, follower.name, hold=True)
        client.send(b''.join(encode(*WAIT, 'OWNER', owner) + encode(*WAIT[:-1], 0) for owner in owners))
        wait_for('all requests to be proposed', lambda: log_entries(former) >= index + 2 * len(owners))
        former.kill()
        proxy.heal()
        former.start()
        wait_for_waiters(node, len(owners))
        assert [as_map(waiter)['owner'] for waiter in as_map(ask(node, 'LOCK.INFO', 'lock'))['waiters']] == owners
        ask(node, 'LOCK.RELEASE', 'lock', held['lock_id'], 'IDEM', 'release')
        assert as_map(client.cmd_reply())['owner'] == owners[0]
        expect_error('LOCKED', client.cmd_reply)


def test_waiters_of_sessions_that_their_group_knows_share_a_commit():
    with Cluster(1, env={'GROUPS': '4', 'REQUEST_TIMEOUT': '60s'}, sharded=True, start=False) as cluster:
        node = cluster.nodes[0]
        disk = Faults(node)
        cluster.start()
        wait_raised(cluster)
        sessions = [ask(node, 'SESSION.CREATE', 'TTL', HOUR_MS) for _ in range(2)]
        for name in '{a}', '{b}', '{c}', '{d}':
            with node.client(timeout=60) as client:
                ask(node, 'LOCK.ACQUIRE', name, 'EXCLUSIVE', 'TTL', HOUR_MS)
                waiters = [encode('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'WAIT', 'FOREVER', 'SESSION', sessions[i % 2], 'OWNER', i) for i in range(32)]
                client.send(b''.join(waiters[:2]))
                wait_for('the first waiters', lambda name=name: as_map(ask(node, 'LOCK.INFO', name))['queue_length'] == 2)
                index = log_entries(node)
                disk.set(sync_hangs=1)
                client.send(b''.join(waiters[2:]))
                wait_for('the others to be proposed', lambda index=index: log_entries(node) >= index + 30)
                disk.set(sync_hangs=0)


def test_a_claim_does_not_pass_a_give_back_that_a_new_leader_refuses():
    with started(NO_ELECTIONS) as (proxy, former, node, successor):
        with node.client(timeout=60) as consumer, node.client(timeout=60) as producer:
            hold_a_give_back(proxy, former, node, consumer)
            ask(former, 'QUEUE.PUBLISH', 'jobs', 'later')
            send_ballast(producer)
            consumer.send(encode(*CONSUME, 'BLOCK', HOUR_MS))
            change_leader(proxy, former, node, successor)
            delivered = as_map(consumer.cmd_reply()[0])['id']
            assert delivered == 'jobs:0:0', delivered


def test_the_partitions_of_a_slow_leader_are_delivered_in_order():
    with started({**NO_ELECTIONS, 'GROUPS': '3'}, sharded=True) as (proxy, node, other, slow):
        with node.client(timeout=60) as consumer, other.client(timeout=60) as producer:
            ask(node, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 3, 'VISIBILITY', HOUR_MS)
            proxy.set(slow.name, node.name, delay=(0.02, 0.02))
            next_offsets = {}
            for key in range(15):
                assert retry(consumer.cmd, *CONSUME, 'BLOCK', 100) == []
                consumer.send(encode(*CONSUME, 'BLOCK', HOUR_MS) * 3)
                send_all(producer, [('QUEUE.PUBLISH', 'jobs', 'job', 'KEY', each) for each in (key, key + 50, key + 50)])
                for _ in range(3):
                    _, partition, offset = as_map(consumer.cmd_reply()[0])['id'].split(':')
                    assert int(offset) == next_offsets.get(partition, 0), (partition, offset, next_offsets)
                    next_offsets[partition] = int(offset) + 1


def test_a_gateway_keeps_its_subscribers_while_its_link_keeps_breaking():
    timeout_s = int(15 * SLOW)
    with ProxiedCluster(3, {'REQUEST_TIMEOUT': f'{timeout_s}s'}, proxy=lambda names: Proxy([*names, 'gateway'])) as cluster:
        wait_raised(cluster)
        gateway = Gateway(cluster, 'gateway', {})
        cluster.all.append(gateway.start())
        cluster.wait_ready()
        with gateway.client(timeout=60) as subscriber:
            retry(subscriber.cmd, 'SUBSCRIBE', 'news')
            end = time.monotonic() + timeout_s + 1
            while time.monotonic() < end:  # No link lasts until an idle leader's heartbeat.
                cluster.proxy.isolate(gateway.name)
                cluster.proxy.heal()
                ask(gateway, 'BLPOP', 'nothing', 0.25)
            ask(gateway, 'PUBLISH', 'news', 'text')
            assert subscriber.cmd_reply() == ['message', 'news', 'text']


def test_publishes_through_a_gateway_keep_their_order():
    with ProxiedCluster(3, {'GROUPS': '1', **NO_ELECTIONS}, proxy=lambda names: Proxy([*names, 'gateway'])) as cluster:
        wait_raised(cluster)
        former = cluster.preferred_leader()
        successor, third = (node for node in cluster.all if node is not former)
        gateway = Gateway(cluster, 'gateway', {})
        cluster.all.append(gateway.start())
        cluster.wait_ready()
        with gateway.client(timeout=60) as producer:
            ask(gateway, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
            retry(producer.cmd, 'QUEUE.PUBLISH', 'jobs', 'first')
            producer.cmd('BLPOP', 'nothing', 1.1)
            cluster.proxy.set(gateway.name, former.name, hold=True)
            cluster.proxy.set(third.name, successor.name, delay=(0.3, 0.3))
            send_ballast(producer)
            change_leader(cluster.proxy, former, gateway, successor)
            assert [producer.cmd_reply() for _ in range(12)] == [f'jobs:0:{i + 1}' for i in range(12)]
