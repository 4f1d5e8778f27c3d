"""Tests bursts from the clients of a member whose link to the leader is slow."""
import contextlib

from harness import needs_one_program, needs_raft, wait_raised
from proxy import ProxiedCluster
from resp import encode

CLIENTS, VALUE = 250, 'x' * 26_000


def test_bursts_of_misses_and_writes_outlast_the_request_timeout() -> None:
    needs_raft('only Raft forwards requests')
    needs_one_program('older members have no flow control', since=11)
    with ProxiedCluster(3, {'GROUPS': '1'}) as cluster, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        leader, follower = cluster.preferred_leader(), cluster.followers()[0]
        with leader.client() as writer:
            for key in range(CLIENTS):
                writer.cmd('SET', key, VALUE)
        clients = [stack.enter_context(follower.client(timeout=60)) for _ in range(CLIENTS)]
        cluster.proxy.isolate(follower.name, bytes_per_s=1_250_000)
        for command, arguments, reply in (('GET', [], VALUE), ('SET', [VALUE], 'OK')):
            for key, client in enumerate(clients):
                client.send(encode(command, key, *arguments))
            assert all(client.cmd_reply() == reply for client in clients)
