"""Idle lock waiters cause no traffic, and deadlocks across groups are found however many other clients wait."""
import time

from harness import SMALL_QUARANTINE, Cluster, acquire, wait_for
from resp import RespError, as_map, encode
from traits import traits

TRAITS = traits(pbft=True, pbft_in_ci=True, tls=True)

READERS, WRITERS, STEPS = 1000, 64, 24


def wait_in_line(node, resource, owner, mode='EXCLUSIVE'):
    client = node.client(timeout=120)
    client.send(encode('LOCK.ACQUIRE', resource, mode, 'OWNER', owner, 'TTL', 600000, 'WAIT', 600000))
    return client


def hold(client, resource, owners, mode='SHARED'):
    for begin in range(0, len(owners), 100):
        some = owners[begin:begin + 100]
        client.send(b''.join(encode('LOCK.ACQUIRE', resource, mode, 'OWNER', owner, 'TTL', 600000) for owner in some))
        for _ in some:
            assert not isinstance(client.read(), RespError)


def queued(client, resource, count):
    wait_for(f'{count} to wait for {resource}', lambda: as_map(client.cmd('LOCK.INFO', resource))['queue_length'] == count)


def quiet(cluster):
    before = [node.metric('synaxis_peer_bytes_out_total') for node in cluster.nodes]
    time.sleep(1)
    return all(node.metric('synaxis_peer_bytes_out_total') - was < 20_000 for node, was in zip(cluster.nodes, before))


@traits(tier='extended')
def test_idle_waiters_cause_no_traffic_and_block_no_other_lock():
    with Cluster(3, env=SMALL_QUARANTINE) as cluster:
        nodes, client = cluster.nodes, cluster.nodes[0].client()
        memory = [node.memory_kib() for node in nodes]
        hold(client, 'read', [f'r{i}' for i in range(READERS)])
        waiting = [wait_in_line(nodes[i % 3], 'read', f'w{i}') for i in range(WRITERS)]
        # Build a ladder: two owners share each step, and both wait for the next. The number of paths doubles per step.
        for step in range(STEPS + 1):
            hold(client, f'step{step}', [f'a{step}', f'b{step}'])
        for step in reversed(range(STEPS)):
            waiting += [wait_in_line(nodes[step % 3], f'step{step + 1}', f'{side}{step}') for side in 'ab']
        queued(client, 'read', WRITERS)
        queued(client, 'step1', 2)
        for _ in range(20):
            acquire(nodes[1].client(), 'elsewhere', 'OWNER', 'e', 'TTL', 1000, 'WAIT', 10000)
        wait_for('the nodes to say no more of waits that do not change', lambda: quiet(cluster))
        for node, was in zip(nodes, memory):
            assert node.memory_kib() - was < 50_000, node.name
        assert waiting


def test_a_cycle_over_groups_is_found_while_others_wait():
    with Cluster(3, sharded=True) as cluster:
        nodes, client = cluster.nodes, cluster.nodes[0].client()
        crowd, ring = [], ['{one}r', '{two}r', '{three}r', '{four}r', '{five}r']
        for name in ring:
            acquire(client, f'{name}busy', 'OWNER', 'holder', 'TTL', 600000)
            crowd += [wait_in_line(nodes[i % 3], f'{name}busy', f'{name}{i}') for i in range(70)]
        owners = ['ann', 'ben', 'cleo', 'dan', 'eve']
        for resource, owner in zip(ring, owners):
            acquire(client, resource, 'OWNER', owner, 'TTL', 600000)
        waiting = [wait_in_line(nodes[i % 3], ring[(i + 1) % 5], owner) for i, owner in enumerate(owners)]

        def refused():
            for index, one in enumerate(waiting):
                try:
                    reply = one.read(0.1)
                except TimeoutError:
                    continue
                return owners[index], reply
            return None
        owner, reply = wait_for('one of the five to be refused', refused, 30)
        assert getattr(reply, 'word', '') == 'DEADLOCK', reply
        assert f'DEADLOCK {owner} waits' in str(reply), reply
        assert all(name in str(reply) for name in ring + owners), reply
        assert refused() is None and len(crowd) == 350
