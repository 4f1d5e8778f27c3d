"""Pub/sub while nodes fail: a subscriber gets every message once and in order, or its connection is closed."""
import contextlib
import signal

from harness import CALM, PBFT, SLOW, Cluster, expect_error, needs_raft, retry, wait_for
from proxy import ProxiedCluster
from resp import encode
from support.compat_data import make_snapshots, speaker
from support.pubsub_help import groups, payloads_until, receive, subscribe
from traits import traits

TRAITS = traits(pbft=True, redis_store=True, tls=True)


def test_subscribers_miss_nothing_when_the_leader_dies():
    with Cluster(3, {'GROUPS': '1', 'REQUEST_TIMEOUT': '20000'}) as cluster, contextlib.ExitStack() as stack:
        leader, followers = cluster.leader(), cluster.followers()
        subscribers = [subscribe(stack.enter_context(node.client()), 'c') for node in followers]
        client = stack.enter_context(followers[0].client(timeout=30 * SLOW))
        for i in range(300):
            client.send(encode('PUBLISH', 'c', i))
            if i == 150:
                leader.kill()
            if i % 10 == 9:
                for _ in range(10):
                    client.cmd_reply()
        client.cmd('PUBLISH', 'c', 'end')
        for subscriber in subscribers:
            assert payloads_until(subscriber, 'end') == [str(i) for i in range(300)]


def test_a_subscription_counts_while_no_group_answers():
    with Cluster(3, {'GROUPS': '1', 'REQUEST_TIMEOUT': '600000'}) as cluster:
        node = cluster.followers()[0]
        others = [other for other in cluster.all if other is not node]
        with node.client(timeout=30 * SLOW) as subscriber, node.client() as client:
            retry(client.cmd, 'PUBLISH', 'a', 'm')
            for other in others:
                other.signal(signal.SIGSTOP)
            for count, channel in enumerate('ab', 1):
                subscriber.send(encode('SUBSCRIBE', channel))
                wait_for('the count', lambda count=count: f'pubsub_channels:{count}' in client.cmd('INFO', 'stats'))
            for other in others:
                other.signal(signal.SIGCONT)
            assert [subscriber.cmd_reply() for _ in 'ab'] == [['subscribe', 'a', 1], ['subscribe', 'b', 2]]
            assert subscriber.cmd('PING') == ['pong', '']


def test_nodes_without_a_replica_follow_the_leader():
    needs_raft('every node has every replica')
    with Cluster(5, {'GROUPS': '1', 'REQUEST_TIMEOUT': '20000'}) as cluster, contextlib.ExitStack() as stack:
        group = wait_for('the leader', lambda: next((row for row in groups(cluster.nodes[0]) if row['leader']), None))
        replicas = [node for node in cluster.nodes if node.name in str(group['replicas'])]
        others = [node for node in cluster.nodes if node not in replicas]
        assert len(others) == 2
        subscribers = [subscribe(stack.enter_context(node.client()), 'c') for node in others]
        client = stack.enter_context(others[0].client(timeout=30 * SLOW))
        for i, leader in enumerate(replicas):
            retry(client.cmd, 'CLUSTER.TRANSFER', 0, leader.name)
            client.cmd('PUBLISH', 'c', i)
        replicas[-1].kill()
        client.cmd('PUBLISH', 'c', 'end')
        for subscriber in subscribers:
            assert payloads_until(subscriber, 'end') == ['0', '1', '2']


@traits(tier='full')
def test_a_replica_that_installs_a_snapshot_leaves_no_gap():
    """Under Raft the leader still has the messages. Under PBFT the node cannot trust a peer, and closes the subscriber."""
    with Cluster(3, {**CALM, 'GROUPS': '1', 'REQUEST_TIMEOUT': '600000'}) as cluster:
        leader, node = cluster.leader(), cluster.followers()[0]
        with subscribe(node.client(), 'c') as subscriber, leader.client(timeout=30 * SLOW) as client:
            node.signal(signal.SIGSTOP)
            wait_for('the link to be closed', lambda: f'lost the link with {node.name}' in leader.log(), 60)
            client.cmd('PUBLISH', 'c', 'missed')
            make_snapshots(speaker(leader), [other for other in cluster.all if other is not node], ['a'])
            node.signal(signal.SIGCONT)
            wait_for('a snapshot', lambda: client.cmd('PUBLISH', 'other', 'm') >= 0 and 'caught up by a snapshot' in node.log())
            client.cmd('PUBLISH', 'c', 'end')
            if PBFT:
                assert subscriber.closed_by_server(20 * SLOW) and subscriber.buffer == b''
            else:
                assert payloads_until(subscriber, 'end') == ['missed']


def test_a_restarted_node_delivers_no_old_messages():
    with Cluster(3, CALM) as cluster:
        node = cluster.followers()[0]
        with cluster.leader().client() as client:
            client.cmd('PUBLISH', 'c', 'replayed')
            node.kill()
            retry(client.cmd, 'PUBLISH', 'c', 'caught up with')
            node.start()
            with subscribe(wait_for('the node to listen', node.client), 'c') as subscriber:
                retry(client.cmd, 'PUBLISH', 'c', 'end')
                assert payloads_until(subscriber, 'end') == []


@traits(tier='extended')
def test_a_node_that_is_cut_off_closes_its_subscribers():
    with ProxiedCluster(4 if PBFT else 3, {'REQUEST_TIMEOUT': '500ms'}) as cluster:
        node = cluster.leader()
        with subscribe(node.client(), 'c') as early, node.client() as late:
            cluster.proxy.isolate(node.name)
            assert early.closed_by_server(20 * SLOW)
            expect_error('NOQUORUM NOREPLICAS LOADING', late.cmd, 'SUBSCRIBE', 'c')
            assert late.closed_by_server(20 * SLOW)
        cluster.proxy.heal()
        cluster.wait_ready()
        with subscribe(node.client(), 'c') as again, node.client() as client:
            retry(client.cmd, 'PUBLISH', 'c', 'm')
            assert receive(again) == ['message', 'c', 'm']


@traits(tier='full')
def test_a_node_that_falls_behind_the_backlog_closes_its_subscribers():
    """The timeout is too long to be the reason."""
    needs_raft('a replica that applies every entry has every message')
    with Cluster(3, {**CALM, 'GROUPS': '1', 'REQUEST_TIMEOUT': '600000'}) as cluster:
        node = cluster.followers()[0]
        with subscribe(node.client(), 'c') as subscriber, cluster.leader().client(timeout=30 * SLOW) as client:
            node.signal(signal.SIGSTOP)
            for channel in ['other'] * 3 + ['c'] + ['other'] * 40:
                client.cmd('EVAL', "redis.call('PUBLISH', ARGV[1], string.rep('x', 1000000))", 0, channel)
            client.cmd('PUBLISH', 'c', 'after the gap')
            node.signal(signal.SIGCONT)
            assert subscriber.closed_by_server(20 * SLOW) and subscriber.buffer == b''
        wait_for('the reason to be logged', lambda: 'too far behind' in node.log())


@traits(tier='extended')
def test_a_message_waits_until_older_cached_copies_are_gone():
    """The reader's node cannot hear of the write, and serves its copy until its lease ends."""
    needs_raft('no node caches keys')
    with ProxiedCluster(3, {**CALM, 'GROUPS': '1', 'REQUEST_TIMEOUT': '10000'}) as cluster, contextlib.ExitStack() as stack:
        leader, (near, far) = cluster.leader(), cluster.followers()
        writer, reader = stack.enter_context(leader.client()), stack.enter_context(far.client())
        subscribers = [subscribe(stack.enter_context(node.client()), 'c') for node in (leader, near)]
        writer.cmd('SET', 'k', 'old')
        assert reader.cmd('GET', 'k') == 'old'
        cluster.proxy.isolate(far.name)
        writer.send(encode('MULTI') + encode('SET', 'k', 'new') + encode('PUBLISH', 'c', 'changed') + encode('EXEC'))
        for subscriber in subscribers:
            assert receive(subscriber) == ['message', 'c', 'changed']
        reader.send(encode('GET', 'k'))
        cluster.proxy.heal()
        assert receive(reader) != 'old'
