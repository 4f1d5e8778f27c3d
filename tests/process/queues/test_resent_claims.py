"""Tests a claim that is answered without messages while a second copy of it is on its way to a new leader."""

from harness import NO_ELECTIONS, needs_raft, retry, wait_for, wait_raised
from proxy import ProxiedCluster
from resp import as_map, encode
from traits import traits

TRAITS = traits(tier='extended')

CONSUME = ('QUEUE.CONSUME', 'jobs', 'GROUP', 'g', 'CONSUMER', 'c')


def check(payloads):
    needs_raft('claims are not forwarded')
    with ProxiedCluster(3, NO_ELECTIONS) as cluster:
        wait_raised(cluster)
        former = cluster.preferred_leader()
        node, successor = (other for other in cluster.all if other is not former)
        with node.client(timeout=60) as consumer, node.client() as operator, successor.client(timeout=60) as producer:
            retry(producer.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1, 'VISIBILITY', 3600 * 1000)
            assert retry(consumer.cmd, *CONSUME) == []
            cluster.proxy.set(former.name, node.name, hold=True)
            cluster.proxy.set(node.name, successor.name, hold=True)
            consumer.send(encode(*CONSUME))
            operator.cmd('PING')
            operator.send(encode('CLUSTER.TRANSFER', 0, successor.name))  # It follows the claim on the same link.
            wait_for('the node to follow the successor', lambda: node.raft()['leader'] == successor.name, 60)
            for payload in payloads:
                retry(producer.cmd, 'QUEUE.PUBLISH', 'jobs', payload)

            cluster.proxy.set(former.name, node.name, hold=False)
            cluster.proxy.set(node.name, successor.name, hold=False)
            messages = consumer.cmd_reply() + retry(consumer.cmd, *CONSUME)
            assert [as_map(message)['payload'] for message in messages] == payloads, messages


def test_the_consumer_gets_what_the_second_copy_takes():
    check(['job'])


def test_the_reply_is_empty_if_no_copy_takes_anything():
    check([])
