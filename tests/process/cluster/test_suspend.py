"""Suspended machines: a stopped clock must not keep a lease or lock alive after it has expired for everyone else."""
import contextlib
import signal
import subprocess
import time
import types

from faults import Faults
from harness import BINARY, CALM, SLOW, Cluster, acquire, needs_raft, retry, wait_for
from proxy import ProxiedCluster
from resp import as_map, encode
from test_cache_coherence import home, settled
from test_cache_faults import NOTHING_DONE, first_word
from test_cli import environment
from traits import traits

TRAITS = traits(pbft=True, tls=True)

SHORT = {**CALM, 'CACHE_LEASE': '1000'}


@contextlib.contextmanager
def woken(clocks):
    """Yields (cluster, client of n1, key) after n1 has been suspended and resumed, and while it is still cut off.

    n1 cached the key before the suspension, and the key was overwritten during it.
    """
    with ProxiedCluster(3, SHORT, start=False) as cluster:
        sleeper = cluster.nodes[0]
        faults = Faults(sleeper)
        cluster.start()
        clients = settled(cluster)
        key = next(key for key in (f'k{i}' for i in range(100)) if home(clients[1], key) != sleeper.name)
        retry(clients[1].cmd, 'SET', key, 'old')
        assert retry(clients[0].cmd, 'GET', key) == 'old'
        cluster.proxy.isolate(sleeper.name)
        sleeper.signal(signal.SIGSTOP)
        begun = time.monotonic()
        # This write waits until the suspended node's lease expires.
        retry(clients[1].cmd, 'SET', key, 'new', words=NOTHING_DONE)
        slept = int((time.monotonic() - begun) * 1000)
        faults.set(**{name: sign * slept for name, sign in clocks.items()})
        sleeper.signal(signal.SIGCONT)
        yield cluster, clients[0], key


@traits(tier='extended')
def test_a_node_that_slept_serves_no_old_value():
    needs_raft('no node keeps copies')
    with woken({'asleep_ms': 1}) as (cluster, client, key):
        client.send(encode('GET', key))
        assert first_word(client.read(20 * SLOW)) in NOTHING_DONE
        cluster.proxy.heal()
        wait_for('the new value', lambda: client.cmd('GET', key) == 'new')


def test_lock_run_ends_when_the_machine_slept_beyond_the_lock():
    """The server is frozen, so `synaxis lock run` must tell from its own clock that the lock has expired."""
    with Cluster(1) as cluster:
        shell = types.SimpleNamespace(name='lock-run', data=cluster.nodes[0].data + '-run', env=environment(cluster))
        faults = Faults(shell)
        child = subprocess.Popen([BINARY, 'lock', 'run', '--ttl', '3000', 'night', '--', 'sh', '-c', 'echo up; exec sleep 600'],
                                 stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=shell.env)
        assert child.stdout.readline().strip() == 'up'
        cluster.nodes[0].signal(signal.SIGSTOP)
        faults.set(asleep_ms=100 * 1000)
        assert child.wait(20 * SLOW) != 0
        assert 'night is lost' in child.stderr.read()


def test_a_lock_outlasts_the_sleep_of_its_only_node():
    """The holder could not renew during the suspension, so the full TTL starts again when the node resumes."""
    with Cluster(1, start=False) as cluster:
        node = cluster.nodes[0]
        faults = Faults(node)
        cluster.start()
        client = node.client()
        lock = acquire(client, 'night', 'OWNER', 'a', 'TTL', 60000)
        faults.set(monotonic_ms=8 * 3600 * 1000)
        for _ in range(20):
            assert as_map(client.cmd('LOCK.INFO', 'night'))['holders'], 'it ended although nobody could renew it'
        assert client.cmd('LOCK.RENEW', 'night', lock['lock_id']) > 0


@traits(tier='extended')
def test_a_node_whose_host_slept_serves_an_old_value_for_a_lease_at_most():
    """All the node's clocks stopped, as in a paused VM. The group's leader tells it that its lease has expired."""
    needs_raft('no node keeps copies')
    with woken({'monotonic_ms': -1}) as (cluster, client, key):
        cluster.proxy.heal()
        wait_for('the old value to go', lambda: client.cmd('GET', key) == 'new')
