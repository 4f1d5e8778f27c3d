"""`synaxis status`, --check and --can-stop tell the truth while nodes and links fail, and while members change."""
import json
import re
import signal
import threading

from harness import CALM, PBFT, Cluster, needs_raft, retry, wait_for, wait_raised
from proxy import ProxiedCluster
from support.growth import newcomers
from support.status import check, fill, run, wait_verdict
from traits import traits

TRAITS = traits(tier='full', pbft=True)

NODES = 4 if PBFT else 3


def can_stop(nodes, node):
    done = run(nodes, 'status', '--can-stop', node.name)
    assert done.stdout.startswith({0: 'yes: ', 1: 'no: '}[done.returncode]), done
    return done.stdout


def test_nodes_die_one_after_another():
    with Cluster(NODES, env=CALM) as cluster:
        first, second, *_, last = nodes = cluster.all
        wait_verdict(nodes, rf'OK: {NODES} of {NODES} nodes up, (\d) of \1 groups have a leader, largest lag \d+ entries\n')
        assert check([first])[0] == 'OK'

        last.kill()
        wait_verdict([first], f'DEGRADED: {NODES - 1} of {NODES} nodes up, .*; {last.name} is down\n')
        state, line = check(nodes)
        assert state == 'WARNING' and f'{last.name} is down' in line and f'nodes_up={NODES - 1};' in line, line
        assert f'{last.name} is down' in can_stop(nodes, first)
        assert can_stop(nodes, last).startswith('yes')

        second.kill()
        shown = wait_verdict(nodes, r'NOT SERVING: .* 0 of \d groups have a leader, largest lag unknown; ', code=3)
        assert re.search(r'^0 +none: .* \? +n\d', shown, re.MULTILINE), shown
        state, line = check(nodes)
        assert state == 'CRITICAL' and 'largest_lag=U' in line, line
        told = json.loads(run(nodes, 'status', '--json').stdout)
        assert told['largest_lag'] is None and all(group['lag'] is None for group in told['groups']), told
        assert can_stop(nodes, first).startswith('no') and can_stop(nodes, second).startswith('yes')

        for node in nodes:
            node.kill()
        state, line = check(nodes)
        assert state == 'CRITICAL' and 'no node could be reached' in line, line
        for words in ((), ('--can-stop', first.name)):
            done = run(nodes, 'status', *words)
            assert done.returncode == 3 and done.stdout == '', done

        # A node that has heard from no other since its start knows only their peer ports.
        first.start()
        shown = wait_verdict([first], f'NOT SERVING: 1 of {NODES} nodes up', code=3)
        assert re.search(rf'^{last.name} +down +\? +0 +\? +\?$', shown, re.MULTILINE) and str(last.peer) not in shown, shown
        assert 'partition' in can_stop([first], last)


def test_a_node_is_cut_off():
    with ProxiedCluster(NODES, env=CALM) as cluster:
        alone = cluster.all[0] if PBFT else cluster.leader()  # The first node is the primary of view 0.
        other = next(node for node in cluster.all if node is not alone)
        cluster.proxy.isolate(alone.name)
        retry(other.client(timeout=30).cmd, 'SET', 'k', 'v', words=('LOADING', 'NOQUORUM', 'NOREPLICAS', 'UNCERTAIN'), timeout=60)
        for asked in (alone, other):
            shown = wait_verdict([asked], f'DEGRADED: {NODES - 1} of {NODES} nodes up, .*; {alone.name} is cut off')
            assert re.search(rf'^{alone.name} +cut off +127.0.0.1:{alone.resp} +0 ', shown, re.MULTILINE), shown
            assert check([asked])[0] == 'WARNING'
            assert f'{alone.name} is cut off' in can_stop([asked], other)
            assert can_stop([asked], alone).startswith('yes')
        cluster.proxy.everywhere(hold=True)
        wait_verdict([other], rf'NOT SERVING: 0 of {NODES} nodes up, 0 of ', code=3)
        assert check([other])[0] == 'CRITICAL'
        cluster.proxy.heal()
        wait_for('recovery', lambda: check([alone])[0] == 'OK', 60)


def test_one_link_is_down():
    with ProxiedCluster(NODES, env=CALM) as cluster:
        first, second, *_, last = cluster.all
        wait_verdict([last], 'OK')
        cluster.proxy.set(first.name, second.name, hold=True)
        cluster.proxy.set(second.name, first.name, hold=True)
        for asked in cluster.all:
            wait_verdict([asked], f'DEGRADED: {NODES} of {NODES} nodes up, .*; n1 and n2 cannot reach each other')
            assert check([asked])[0] == 'WARNING'
            assert can_stop([asked], last).startswith('no')
        cluster.proxy.heal()
        wait_for('recovery', lambda: check([last])[0] == 'OK', 60)


def test_a_frozen_node_is_down():
    with Cluster(NODES, env=CALM) as cluster:
        last = cluster.all[-1]
        last.signal(signal.SIGSTOP)
        done = run(cluster.all, 'status', '--can-stop', 'n1', '--timeout', '1s')  # Its links are probably still up.
        assert done.returncode == 1, done
        wait_verdict([last, cluster.all[0]], f'DEGRADED: .*; {last.name} is down')
        state, line = check([last], '--timeout', '200ms')
        assert state == 'CRITICAL' and 'no answer in time' in line, line


@traits(tier='default')
def test_what_cannot_be_asked_is_unknown():
    with Cluster(NODES, env={**CALM, 'REQUIREPASS': 'first'}, per_node={'n2': {'REQUIREPASS': 'second'}}) as cluster:
        first = cluster.all[:1]
        wait_for('the verdict', lambda: re.match('UNKNOWN: .*n2 refuses this user or password',
                                                 run(first, 'status', '--password', 'first').stdout))
        assert check(first, '--password', 'first')[0] == 'UNKNOWN'
        for words, reason in (((), 'NOAUTH'), (('--password', 'x'), 'WRONGPASS'), (('--typo',), 'invalid arguments'),
                              (('--watch',), 'cannot be combined'), (('--cacert', cluster.base + '/none'), 'none')):
            state, line = check(first, *words)
            assert state == 'UNKNOWN' and reason in line, line


def test_a_user_cannot_log_in_without_a_majority():
    with Cluster(NODES) as cluster:
        wait_raised(cluster)
        first, *others = cluster.all
        retry(first.client().cmd, 'ACL', 'SETUSER', 'nagios', 'on', '>secret', '+@cluster', '+info')
        login = ('--user', 'nagios', '--password', 'secret')
        wait_for('a good cluster', lambda: check([first], *login)[0] == 'OK')
        for node in others:
            node.kill()
        wait_for('the refusal', lambda: re.search('NOQUORUM|NOREPLICAS', run([first], 'status', *login).stderr), 60)
        assert run(cluster.all, 'status', *login).returncode == 3
        assert check([first], *login)[0] == 'CRITICAL'


class Observer(threading.Thread):
    """Runs `status` and --check on one node over and over, for as long as its `with` block lasts."""

    def __init__(self, node):
        super().__init__()
        self.node, self.seen, self.stop = node, [], threading.Event()

    def run(self):
        while not self.stop.is_set():
            self.seen += [run([self.node], 'status'), run([self.node], 'status', '--check')]

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, kind, *_):
        self.stop.set()
        self.join()
        for status, plugin in zip(self.seen[::2], self.seen[1::2]) if kind is None else ():
            assert status.returncode == 0 and re.match('OK|DEGRADED', status.stdout), status
            assert plugin.returncode in (0, 1), plugin


def test_the_cluster_serves_throughout_an_add_and_a_remove():
    needs_raft('its members are fixed')
    with Cluster(3, env=CALM, sharded=True) as cluster:
        first, second, third = cluster.all
        fill(first)
        new, = newcomers(cluster, ['n4'], CALM)
        with Observer(first), Observer(third):
            retry(second.client().cmd, 'CLUSTER.ADD', f'n4@127.0.0.1:{new.peer}')
            shown = wait_verdict([second], 'DEGRADED: 3 of 4 nodes up, 6 of 6 groups have a leader, .*n4 is down')
            assert str(new.peer) not in shown, shown
            new.start()
            wait_verdict([second], 'OK: 4 of 4')
            retry(second.client().cmd, 'CLUSTER.REMOVE', first.name)
            wait_for('a yes', lambda: can_stop([second], first).startswith('yes'), 60)
            assert can_stop([first], first).startswith('yes')
        first.kill()
        wait_verdict([second], 'OK: 3 of 3 nodes up, 6 of 6 groups have a leader, largest lag [0-9]+ entries\n')
        assert can_stop([second], first).startswith('yes')
        assert second.terminate() == 0
        second.start()
        wait_for('a yes after a restart', lambda: run([second], 'status', '--can-stop', first.name).returncode == 0)
