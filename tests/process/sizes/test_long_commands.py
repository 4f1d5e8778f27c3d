"""Long commands block real processes. tests/nodes/test_long_commands.c checks each timeout in virtual time."""
import os
import select
import signal
import time

from harness import SLOW, Cluster, free_port, needs_raft, retry, wait_for, wait_raised
from resp import encode
from support.deployment import Listener
from support.status import ask
from traits import traits

TRAITS = traits(tier='full')

ENDLESS = 'while true do end'
ELECTION_MS = int(1000 * SLOW)
SETTINGS = {'GROUPS': '1', 'WORK_CEILING': '60s', 'PEER_SECRET': 'a secret for frame MACs', 'REQUEST_TIMEOUT': f'{2 * ELECTION_MS}ms',
            'ELECTION_TIMEOUT_MIN': str(ELECTION_MS * 3 // 4), 'ELECTION_TIMEOUT_MAX': str(ELECTION_MS)}


def cpu_seconds(node):
    with open(f'/proc/{node.proc.pid}/stat', encoding='ascii') as stream:
        return int(stream.read().rsplit(')', 1)[1].split()[11]) / os.sysconf('SC_CLK_TCK')


def block(node, client):
    """Starts a script that outlasts the test, and returns once the node runs it."""
    before = cpu_seconds(node)
    client.send(encode('EVAL', ENDLESS, 0))
    wait_for('the script to run', lambda: cpu_seconds(node) > before + 0.5)


@traits(pbft=True)
def test_a_long_script_causes_no_election_expiry_or_timeout():
    with Cluster(3, env=SETTINGS, tls=True) as cluster:
        wait_raised(cluster)
        node = cluster.followers()[0]
        client = node.client(timeout=120 * SLOW)
        retry(client.cmd, 'SET', 'key', 'value')
        term, lost = node.raft()['term'], node.log().count('lost the link')
        rounds, took, wanted = 2_000_000, 0.0, 3.2 * ELECTION_MS / 1000
        while took < wanted:  # The script grows until it outlasts every timeout, whatever the machine's speed.
            began = time.monotonic()
            client.send(encode('LOCK.ACQUIRE', rounds, 'EXCLUSIVE', 'OWNER', 'ann', 'TTL', 3 * ELECTION_MS)
                        + encode('EVAL', 'for i = 1, tonumber(ARGV[1]) do end return 1', 0, rounds) + encode('LOCK.INFO', rounds))
            _, result, info = [client.cmd_reply() for _ in range(3)]
            assert result == 1 and 'ann' in str(info), info
            took = time.monotonic() - began
            rounds = int(rounds * min(20, 1.3 * wanted / took))
        assert node.raft()['term'] <= term + 1, 'only a transfer to the preferred leader may raise the term'
        assert node.log().count('lost the link') == lost
        wait_for('a report of the pause', lambda: any(each.metric('synaxis_pause_seconds_count') and 'work blocked this node' in each.log()
                                                      for each in cluster.nodes))


@traits(tier='extended')
def test_a_busy_node_answers_probes_and_feeds_the_watchdog():
    needs_raft('one node is enough')
    port, systemd = free_port(), Listener(f'@synaxis-busy-{os.getpid()}')
    with Cluster(1, env={'WORK_CEILING': '60s', 'PROBE_PORT': str(port), **systemd.env}) as cluster:
        node = cluster.nodes[0]
        wait_raised(cluster)
        wait_for('readiness', lambda: ask(port, 'GET /readyz')[0] == 200)
        client = node.client()
        block(node, client)
        systemd.drain()
        systemd.wait('WATCHDOG=1')
        assert ask(port, 'GET /livez') == ask(port, 'GET /readyz') == (200, 'ok\n')
        assert not select.select([client.sock], [], [], 0)[0], 'the script is still running'
        node.kill()


def test_a_node_without_a_replica_waits_until_the_busy_node_freezes():
    needs_raft('every node has a replica')
    with Cluster(2, env={**SETTINGS, 'REPLICATION_FACTOR': '1'}) as cluster:
        wait_raised(cluster)
        cluster.wait_placed(1)
        leader = cluster.leader()
        client = next(node for node in cluster.nodes if node is not leader).client()
        retry(client.cmd, 'SET', 'key', 'value')
        block(leader, client)
        assert not select.select([client.sock], [], [], 3 * ELECTION_MS / 1000)[0], client.read()
        leader.signal(signal.SIGSTOP)
        assert 'UNCERTAIN' in str(client.read(60 * SLOW))
        leader.kill()


def test_under_pbft_all_replicas_execute_a_long_read():
    with Cluster(4, env=SETTINGS, pbft=True) as cluster:
        wait_raised(cluster)
        primary, backup = cluster.leader(), cluster.followers()[0]
        client = primary.client(timeout=120 * SLOW)
        retry(client.cmd, 'MSET', 'a', 'ab' * 5000, 'b', 'ba' * 5000)
        before = [cpu_seconds(node) for node in (primary, backup)]
        client.send(encode('STRLEN', 'a') + encode('LCS', 'a', 'b', 'LEN') + encode('STRLEN', 'b'))
        assert [client.cmd_reply() for _ in range(3)] == [10000, 9999, 10000]
        retry(backup.client(timeout=120 * SLOW).cmd, 'STRLEN', 'a')
        assert cpu_seconds(backup) - before[1] >= (cpu_seconds(primary) - before[0]) / 8
