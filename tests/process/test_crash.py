"""kill -9, pauses and restarts under load: the clients' history must hold, and the clients must go on."""
import signal
import time

from harness import SLOW, Cluster, acquire, expect_error, retry, wait_for
from history import Load
from resp import RespError, as_map


def goes_on(load, what, by=200):
    begun = load.count()
    wait_for(f'clients to go on after {what}', lambda: load.moved_on(begun, by), 30)


def test_kill_9_of_the_leader_under_load():
    with Cluster(3) as cluster, Load(cluster.nodes) as load:
        goes_on(load, 'the start')
        for turn in range(4):
            victim = cluster.leader()
            victim.kill()
            goes_on(load, f'kill {turn}')
            victim.start()
            cluster.wait_ready([victim])
        goes_on(load, 'the last restart')
        load.stop()
        load.check()


def test_kill_9_of_a_follower_under_load():
    with Cluster(3) as cluster, Load(cluster.nodes) as load:
        goes_on(load, 'the start')
        victim = cluster.followers()[0]
        victim.kill()
        goes_on(load, 'the kill', 500)
        victim.start()
        cluster.wait_ready([victim])
        goes_on(load, 'the restart')
        load.stop()
        load.check()


def test_kill_9_of_all_nodes_under_load():
    with Cluster(3) as cluster, Load(cluster.nodes) as load:
        for turn in range(3):
            goes_on(load, f'start {turn}')
            for node in cluster.nodes:
                node.kill()
            cluster.start()
        goes_on(load, 'the last restart')
        load.stop()
        load.check()


def test_a_leader_paused_past_every_timeout():
    with Cluster(3) as cluster, Load(cluster.nodes) as load:
        goes_on(load, 'the start')
        paused = cluster.leader()
        term = paused.raft()['term']
        paused.signal(signal.SIGSTOP)
        others = [n for n in cluster.nodes if n is not paused]
        wait_for('another leader', lambda: any(n.raft().get('role') == 'LEADER' for n in others), 20)
        goes_on(load, 'the pause', 60)
        paused.signal(signal.SIGCONT)
        # It may lead again soon, by a hand-over in a newer term.
        wait_for('the old leader to see the newer term', lambda: paused.raft()['term'] > term, 20)
        cluster.leader()
        goes_on(load, 'the wake-up')
        load.stop()
        load.check()


def test_all_nodes_paused_together():
    with Cluster(3) as cluster, Load(cluster.nodes) as load:
        goes_on(load, 'the start')
        for node in cluster.nodes:
            node.signal(signal.SIGSTOP)
        time.sleep(3)  # the fault itself: longer than every election timeout
        for node in cluster.nodes:
            node.signal(signal.SIGCONT)
        goes_on(load, 'the pause')
        load.stop()
        load.check()


def test_a_rolling_restart_fails_no_operation():
    """SIGTERM hands leadership over: only connections to the restarting node break, and only -LOADING asks for a retry."""
    with Cluster(3) as cluster:
        with Load(cluster.nodes) as load:
            goes_on(load, 'the start')
            for node in list(cluster.nodes):
                code = node.terminate()
                assert code == 0, f'{node.name} ended with {code}'
                node.start()
                cluster.wait_ready([node])
                goes_on(load, f'the restart of {node.name}')
            load.stop()
            load.check()
        assert not set(load.refused) - {'LOADING', 'TIMEOUT'}, load.refused


def test_a_sigterm_moves_the_leader_without_an_election_timeout():
    with Cluster(3, env={'ELECTION_TIMEOUT_MIN': '8000', 'ELECTION_TIMEOUT_MAX': '9000', 'HEARTBEAT_INTERVAL': '500'}) as cluster:
        leader = cluster.leader()
        others = [n for n in cluster.nodes if n is not leader]
        client = others[0].client()
        acquire(client, 'before', 'OWNER', 'a', 'TTL', 60000)
        leader.signal(signal.SIGTERM)
        begun = time.monotonic()
        acquire(client, 'after', 'OWNER', 'a', 'TTL', 60000)
        assert time.monotonic() - begun < 7, 'an election timeout passed'
        assert leader.wait() == 0


def test_a_second_sigterm_ends_at_once():
    with Cluster(3) as cluster:
        node = cluster.leader()
        node.signal(signal.SIGTERM)
        node.signal(signal.SIGTERM)
        node.wait(5)


def test_what_was_acknowledged_survives_kill_9_of_all():
    with Cluster(3) as cluster:
        client = cluster.nodes[0].client()
        held = {name: acquire(client, name, 'OWNER', 'keeper', 'TTL', 120000) for name in [f'k{i}' for i in range(40)] + ['{a}k', '{b}k']}
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        client = cluster.nodes[1].client()
        for name, lock in held.items():
            expect_error('LOCKED', retry, client.cmd, 'LOCK.ACQUIRE', name, 'EXCLUSIVE', 'OWNER', 'other')
            assert retry(client.cmd, 'LOCK.CHECK', name, lock['token']) == 1
            assert retry(client.cmd, 'LOCK.RELEASE', name, lock['lock_id']) == 1


def test_a_change_of_leader_never_shortens_a_ttl():
    with Cluster(3) as cluster:
        survivors = cluster.followers()
        leader = cluster.leader()
        client = survivors[0].client()
        begun = time.monotonic()
        acquire(client, 'ttl', 'OWNER', 'a', 'TTL', 3000)
        leader.kill()
        acquire(survivors[1].client(timeout=40), 'ttl', 'OWNER', 'b', 'WAIT', 30000)
        assert time.monotonic() - begun >= 3.0


def test_a_minority_refuses_and_never_grants():
    with Cluster(3, env={'REQUEST_TIMEOUT': '1000'}) as cluster:
        for node in cluster.nodes[1:]:
            node.kill()
        client = cluster.nodes[0].client(timeout=20)
        try:
            reply = client.cmd('LOCK.ACQUIRE', 'm', 'EXCLUSIVE', 'OWNER', 'a')
        except RespError as error:
            assert error.word in ('LOADING', 'NOQUORUM', 'NOREPLICAS', 'UNCERTAIN', 'CLUSTERDOWN'), error.text
        else:
            raise AssertionError(f'a minority granted {as_map(reply)}')


def test_twenty_quick_crashes_of_one_node_disturb_nobody():
    with Cluster(3) as cluster, Load(cluster.nodes[:2], workers=8) as load:
        goes_on(load, 'the start')
        for _ in range(20):
            cluster.nodes[2].kill()
            cluster.nodes[2].start()
            time.sleep(0.05)
        goes_on(load, 'the crash loop')
        cluster.wait_ready([cluster.nodes[2]])
        load.stop()
        load.check()


def test_who_waits_at_nodes_that_all_end_waits_no_more():
    """Nobody is left who could tell that these clients are gone: the next leader finds out."""
    for count in (1, 3):
        with Cluster(count) as cluster:
            acquire(cluster.nodes[0].client(), 'held', 'OWNER', 'a', 'TTL', 600000)
            waiters = [node.client() for node in cluster.nodes]
            for i, waiter in enumerate(waiters):
                waiter.send(f'LOCK.ACQUIRE held EXCLUSIVE OWNER w{i} TTL 600000 WAIT 600000\r\n'.encode())

            def queue_length():
                return as_map(retry(cluster.nodes[0].client().cmd, 'LOCK.INFO', 'held'))['queue_length']
            wait_for('all to wait', lambda: queue_length() == count)
            for node in cluster.nodes:
                node.kill()
            cluster.start()
            cluster.wait_ready()
            wait_for('nobody to wait', lambda: queue_length() == 0, 30)
