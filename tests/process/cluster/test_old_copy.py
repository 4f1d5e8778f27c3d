"""A node whose data directory was rolled back, as by restoring a VM snapshot, rejoins as if it had lost its disk."""
import os
import shutil
import signal

from harness import Cluster, acquire, as_map, expect_error, retry, wait_for
from support.status import wait_verdict
from traits import traits

KEYS, TOLD = 150, 'DATA_DIR is an old copy'


def copy_of(node):
    """Copies the data directory while the node is frozen, as a VM snapshot would. Returns the copy's path."""
    node.signal(signal.SIGSTOP)
    shutil.copytree(node.data, node.data + '.copy')
    node.signal(signal.SIGCONT)
    return node.data + '.copy'


def put_back(node, copy):
    node.kill()
    shutil.rmtree(node.data)
    shutil.copytree(copy, node.data)
    node.start()


def write(client, text):
    for i in range(KEYS):
        retry(client.cmd, 'SET', f'key{i}', f'{text}{i}')


def logs_are_replicated(cluster):
    """Returns true if each group's leader reports that all its replicas are voters, and have stored its whole log."""
    def is_replicated(group):
        replicas = [as_map(replica) for replica in group['replicas']]
        return all(r['kind'] == 'voter' and (r['state'] == 'self' or r['match'] == group['last_index']) for r in replicas)

    done = set()
    for node in cluster.all:
        with node.client() as client:
            groups = [as_map(row) for row in client.cmd('CLUSTER.GROUPS')]
        done |= {group['group'] for group in groups if group['role'] == 'LEADER' and is_replicated(group)}
    return len(done) == len(groups)


@traits(tier='extended')
def test_a_replaced_disk_does_not_vote():
    with Cluster(3) as cluster:
        first, second, third = cluster.all
        third.kill()
        os.rename(third.data, third.data + '.volume')
        third.start()
        cluster.wait_ready()
        # Otherwise the second node may restart with the third as a learner, and never ask for its vote.
        wait_for('all replicas to store the promotions', lambda: logs_are_replicated(cluster))
        second.kill()
        retry(first.client(timeout=20).cmd, 'SET', 'key', 'new', words=('LOADING', 'NOQUORUM', 'NOREPLICAS', 'UNCERTAIN'))
        first.kill()
        put_back(third, third.data + '.volume')
        second.start()
        wait_verdict([second], f'NOT SERVING: .*{third.name} is not ready .*this data directory was replaced', code=3)
        first.start()
        cluster.wait_ready()
        assert [retry(node.client(timeout=20).cmd, 'GET', 'key') for node in cluster.all] == ['new'] * 3


@traits(tier='extended')
def test_a_rolled_back_node_is_detected_and_rejoins():
    with Cluster(3) as cluster:
        first, second, third = cluster.nodes
        write(first.client(), 'old')
        copy = copy_of(third)
        write(first.client(), 'new')
        acquire(first.client(), 'payroll', 'OWNER', 'alice', 'TTL', 600000)
        # From the second round on, the node also reuses a start count that its peers have already seen.
        for _ in range(3):
            told = third.log().count(TOLD)
            put_back(third, copy)
            wait_for('it to be told', lambda told=told: third.log().count(TOLD) > told)
            cluster.wait_ready([third])
        first.kill()
        cluster.wait_ready([second, third])
        for node in (second, third):
            with node.client(timeout=20) as client:
                assert [retry(client.cmd, 'GET', f'key{i}') for i in range(KEYS)] == [f'new{i}' for i in range(KEYS)]
                expect_error('LOCKED', retry, client.cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')


@traits(tier='full')
def test_pbft_peers_name_the_remedy_for_an_old_copy():
    with Cluster(4, pbft=True) as cluster:
        first, *_, last = cluster.all
        copy = copy_of(last)
        write(first.client(), 'new')
        put_back(last, copy)
        wait_for('the advice', lambda: any('start it with an empty data directory' in node.log() for node in cluster.all))
        last.kill()
        shutil.rmtree(last.data)
        cluster.wait_ready([last.start()])
        assert retry(last.client(timeout=20).cmd, 'GET', 'key0') == 'new0'
