"""Tests how much a gateway sends to a leader that cannot replicate as fast as the gateway's clients write."""
import itertools
import os
from concurrent.futures import ThreadPoolExecutor

from harness import BINARY, CALM, SLOW, Node, needs_one_program, needs_raft, released, wait_raised
from resp import encode
from support.gateway_links import ProxiedGatewayCluster
from support.upgrades import start_as
from traits import traits

TRAITS = traits(tier='full')

SETTINGS = {**CALM, 'GROUPS': '1', 'REQUEST_TIMEOUT': '60s'}
# Together the clients write far more than the 32 MiB that a leader accepts at a time.
CLIENTS, WRITES, BODY = 80, 2, os.urandom(900_000)
LINK_BYTES_PER_S = 20_000_000


def write_pipeline(gateway: Node, number: int) -> None:
    """Pipelines publishes or stream entries, which must each be stored once and in order."""
    name = f'name{number}'
    with gateway.client(timeout=120 * SLOW) as client:
        if number % 2 == 0:
            commands, expected = [('QUEUE.PUBLISH', name, BODY)] * WRITES, [f'{name}:0:{i}' for i in range(WRITES)]
        else:
            expected = [f'1-{i}' for i in range(WRITES)]
            commands = [('XADD', name, entry_id, 'field', BODY) for entry_id in expected]
        client.send(b''.join(encode(*command) for command in commands))
        assert [client.cmd_reply() for _ in commands] == expected


def overload(cluster: ProxiedGatewayCluster, gateway: Node) -> float:
    """Returns how many bytes the gateway has sent for each byte that its clients have written."""
    with gateway.client(timeout=60) as client:
        client.cmd('SET', 'ready', 1)  # From now on the gateway knows the leader, and the leader accepts writes to keys.
        for number in range(0, CLIENTS, 2):
            client.cmd('QUEUE.CREATE', f'name{number}', 'PARTITIONS', 1)
    for source, destination in itertools.permutations(cluster.all, 2):
        cluster.proxy.set(source.name, destination.name, bytes_per_s=LINK_BYTES_PER_S)
    before = gateway.metric('synaxis_peer_bytes_out_total')
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(write_pipeline, itertools.repeat(gateway), range(CLIENTS)))
    return float(gateway.metric('synaxis_peer_bytes_out_total') - before) / (CLIENTS * WRITES * len(BODY))


def test_a_gateway_sends_a_busy_leader_at_most_twice_what_was_written() -> None:
    needs_raft('there are no gateways')
    needs_one_program('its leaders do not report their room', since=13)
    with ProxiedGatewayCluster(3, SETTINGS) as cluster:
        wait_raised(cluster)
        factor = overload(cluster, cluster.gateway(REQUEST_TIMEOUT='120s'))
        print(f'the gateway has sent {factor:.2f} times what was written')
        assert 1 <= factor <= 2


def test_a_gateway_and_a_busy_leader_of_different_releases_keep_the_order() -> None:
    needs_raft('there are no gateways')
    needs_one_program('it chooses its programs itself', since=13)
    old = released('d033241')
    for members, gateway in (old, BINARY), (BINARY, old):
        with ProxiedGatewayCluster(3, SETTINGS, start=False) as cluster:
            start_as(cluster, old)
            wait_raised(cluster)
            for member in cluster.all if members != old else ():
                member.terminate()
                cluster.wait_ready([member.start(members)])
            print(f'the gateway has sent {overload(cluster, cluster.gateway(gateway, REQUEST_TIMEOUT="120s")):.2f} times what was written')
