"""Blocked consumers of a topic with partitions in many groups, at a node that has no replica of some of them.

A consumer learns where to claim from watches, which stay at the leaders between its calls.
"""
import re
import signal

from harness import Cluster, blocked, expect_error, needs_raft, retry, wait_for, wait_raised
from queue_help import ack, consume, lag, members, message, nothing, publish, spread
from resp import as_map, encode
from support.blocking import confirm_topic
from traits import traits

TRAITS = traits(tier='full')

GROUPS = 12


def five_nodes(**env):
    return Cluster(5, env={'GROUPS': str(GROUPS), **env})


def begin(cluster, partitions=GROUPS):
    """Creates a topic. Returns a publisher, and a consumer at the last node that has begun at every partition."""
    wait_raised(cluster)
    publisher, consumer = cluster.nodes[0].client(), cluster.nodes[-1].client()
    assert retry(publisher.cmd, 'QUEUE.CREATE', 't', 'PARTITIONS', partitions, *spread(publisher.cmd)) == 'OK'
    assert consume(consumer, 't') == []
    return publisher, consumer


def block(consumer):
    """Blocks without a timeout, because a consumer whose time is up asks every group again."""
    consumer.send(encode('QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 0))


def receive(consumer, payload):
    got = [message(m) for m in consumer.cmd_reply()]
    assert [(m['payload'], m['deliveries']) for m in got] == [(payload, 1)], got
    assert ack(consumer, 't', got) == 1
    return got[0]['id'].split(':')[1]


def waiting(cluster):
    return sum(node.metric('synaxis_queue_waiting') for node in cluster.nodes)


def watches(cluster):
    def at(node):
        with node.client() as client:
            return int(re.search(r'queue_watches:(\d+)', client.cmd('INFO'))[1])
    return sum(map(at, cluster.nodes))


def wait_watches(cluster, count):
    wait_for(f'{count} watches at the leaders', lambda: watches(cluster) == count)


def wait_blocked(cluster, count):
    wait_for(f'{count} waiting consumers', lambda: waiting(cluster) == count)


def every_partition_wakes(publisher, consumer, partitions=GROUPS):
    """The consumer is blocked already, and is blocked again on return."""
    woken = set()
    while len(woken) < partitions:
        publish(publisher, 't', 'job')
        woken.add(receive(consumer, 'job'))
        block(consumer)


def groups_of(node):
    with node.client() as client:
        return [as_map(row) for row in retry(client.cmd, 'CLUSTER.GROUPS')]


def move_every_leader(cluster, admin):
    """Hands every group to a follower. No link breaks, so only the new term tells the other nodes to ask again."""
    for group in range(GROUPS):
        def follower(group=group):
            return next((node for node in cluster.nodes if groups_of(node)[group]['role'] == 'FOLLOWER'), None)
        target = wait_for(f'a follower of group {group}', follower)
        term = groups_of(target)[group]['term']
        retry(admin.cmd, 'CLUSTER.TRANSFER', group, target.name)
        wait_for('a new term', lambda group=group, target=target, term=term: groups_of(target)[group]['term'] > term)


@traits(tier='default')
def test_watches_stay_between_calls_and_take_nothing():
    with five_nodes() as cluster:
        publisher, consumer = begin(cluster)
        block(consumer)
        wait_watches(cluster, GROUPS)
        publish(publisher, 't', 'first')
        receive(consumer, 'first')
        wait_watches(cluster, GROUPS)
        wait_blocked(cluster, 0)

        publish(publisher, 't', 'second')
        wait_watches(cluster, GROUPS)
        assert lag(publisher, 't')['in_flight'] == 0
        block(consumer)
        receive(consumer, 'second')

        for i in range(2 * GROUPS):
            publish(publisher, 't', f'm{i}')
            got = consume(consumer, 't', block=1)
            assert [m['payload'] for m in got] == [f'm{i}'], 'a short timeout missed a message'
            ack(consumer, 't', got)
        nothing(consumer, 't', wait=20)

        retry(consumer.cmd, 'QUEUE.LEAVE', 't', 'GROUP', 'g', 'CONSUMER', 'c')
        wait_watches(cluster, 0)
        wait_for('no pending request', lambda: blocked(cluster.nodes[-1]) == 0)


def test_silent_watches_do_not_count_as_empty_partitions():
    with five_nodes(ELECTION_TIMEOUT_MIN='1000', ELECTION_TIMEOUT_MAX='2000') as cluster:
        _, consumer = begin(cluster)
        wait_for('watches at all groups', lambda: consume(consumer, 't', block=100) == [] and watches(cluster) == GROUPS)
        for node in cluster.nodes[:-1]:
            node.signal(signal.SIGSTOP)
        expect_error('UNCERTAIN', consumer.cmd, 'QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 200)
        for node in cluster.nodes[:-1]:
            node.signal(signal.SIGCONT)


def leaders_move_under_a_blocked_consumer(partitions, watched):
    with five_nodes() as cluster:
        publisher, consumer = begin(cluster, partitions)
        block(consumer)
        wait_blocked(cluster, 1)
        wait_watches(cluster, watched)
        move_every_leader(cluster, publisher)
        wait_blocked(cluster, 1)
        wait_watches(cluster, watched)
        every_partition_wakes(publisher, consumer, partitions)


@traits(tier='extended')
def test_watches_follow_the_leaders():
    leaders_move_under_a_blocked_consumer(GROUPS, watched=GROUPS)


def test_claims_follow_the_leaders():
    leaders_move_under_a_blocked_consumer(1, watched=0)


def test_a_publish_wakes_the_consumer_after_a_node_has_died():
    with five_nodes() as cluster:
        publisher, consumer = begin(cluster)
        block(consumer)
        wait_watches(cluster, GROUPS)
        cluster.nodes[1].kill()
        every_partition_wakes(publisher, consumer)


def test_watches_follow_the_assignment_and_end_with_the_topic():
    with five_nodes() as cluster:
        publisher, consumer = begin(cluster, 4 * GROUPS)
        retry(publisher.cmd, 'QUEUE.JOIN', 't', 'GROUP', 'g', 'CONSUMER', 'other')
        assert len(members(publisher, 't')['c']) == 2 * GROUPS
        nothing(consumer, 't', wait=20)
        block(consumer)
        retry(publisher.cmd, 'QUEUE.LEAVE', 't', 'GROUP', 'g', 'CONSUMER', 'other')
        every_partition_wakes(publisher, consumer, 4 * GROUPS)
        wait_blocked(cluster, 1)
        confirm_topic(cluster.nodes, 't')
        retry(publisher.cmd, 'QUEUE.DELETE', 't')
        expect_error('NOTOPIC', consumer.cmd_reply)


def test_a_claim_is_resent_when_a_follower_misses_a_whole_term():
    needs_raft('leaders are transferred')
    with Cluster(3, env={'GROUPS': '1', 'ELECTION_TIMEOUT_MIN': '1000', 'ELECTION_TIMEOUT_MAX': '2000'}) as cluster:
        wait_raised(cluster)
        leader = cluster.leader()
        paused, other = cluster.followers()
        publisher, consumer = leader.client(), paused.client()
        retry(publisher.cmd, 'QUEUE.CREATE', 't', 'PARTITIONS', 1)
        assert consume(consumer, 't') == []
        block(consumer)
        wait_blocked(cluster, 1)
        paused.signal(signal.SIGSTOP)
        for target in (other, leader):
            retry(publisher.cmd, 'CLUSTER.TRANSFER', 0, target.name)
            wait_for(f'{target.name} to lead', lambda target=target: groups_of(target)[0]['role'] == 'LEADER')
            retry(publisher.cmd, 'SET', 'leader', target.name)
        paused.signal(signal.SIGCONT)
        publish(publisher, 't', 'job')
        receive(consumer, 'job')
