"""Tests the systemd unit, the sd_notify(3) messages that it relies on, and the privileges that a node drops."""
import configparser
import os
import re
import resource
import shutil
import signal
import socket
import subprocess

from harness import ROOT, SLOW, Cluster, Skip, acquire
from support.deployment import Listener
from traits import traits

UNIT = os.path.join(ROOT, 'deploy', 'systemd', 'synaxis.service')


@traits(tier='extended')
def test_a_node_notifies_systemd_of_its_state():
    listener = Listener(f'@synaxis-test-{os.getpid()}')
    with Cluster(1, start=False, env=listener.env) as cluster:
        node = cluster.nodes[0].start()
        lines = listener.wait('READY=1')
        for port in (node.resp, node.http, node.peer):
            socket.create_connection(('127.0.0.1', port), 5).close()
        assert lines == ['READY=1'], lines
        assert any(re.fullmatch(r'STATUS=1 of 1 nodes up, (\d+) of \1 groups have a leader', line) for line in listener.wait('STATUS=1'))
        for _ in range(3):
            listener.wait('WATCHDOG=1')
        node.signal(signal.SIGSTOP)
        listener.drain()
        assert not listener.hear(1.5 * SLOW), 'a process that stands still says nothing'
        node.signal(signal.SIGCONT)
        listener.wait('WATCHDOG=1')
        node.signal(signal.SIGTERM)
        assert 'READY=1' not in listener.wait('STOPPING=1')
        assert node.wait() == 0


def test_a_node_that_has_data_starts_again():
    listener = Listener(f'@synaxis-test-{os.getpid()}')
    with Cluster(1, start=False, env=listener.env) as cluster:
        node = cluster.nodes[0].start()
        listener.wait('STATUS=1')
        node.kill()
        listener.drain()
        node.start()
        listener.wait('READY=1')
        listener.wait('STATUS=1')


def test_a_cluster_without_a_majority_says_so():
    listener = Listener(f'@synaxis-test-{os.getpid()}')
    with Cluster(3, start=False, per_node={'n1': listener.env}) as cluster:
        cluster.nodes[0].start()
        # READY=1 needs no quorum. Otherwise starting the first node would block until the others are up.
        listener.wait('READY=1')
        listener.wait('STATUS=not ready: ')


def status_of(node):
    """Returns the fields of /proc/PID/task/TID/status for each thread of the node."""
    threads = []
    for thread in os.listdir(f'/proc/{node.proc.pid}/task'):
        with open(f'/proc/{node.proc.pid}/task/{thread}/status', encoding='ascii') as stream:
            threads.append(dict(line.rstrip('\n').split(':\t', 1) for line in stream if ':\t' in line))
    return threads


def test_a_node_drops_unneeded_privileges():
    with Cluster(2, per_node={'n2': {'SECCOMP': 'off', 'CORE_DUMPS': 'on'}}) as cluster:
        confined, free = cluster.nodes
        threads = status_of(confined)
        assert len(threads) > 2 and all(thread['NoNewPrivs'] == '1' for thread in threads), threads
        if 'system calls that a node never needs are refused' in confined.log():
            assert all(thread['Seccomp'] == '2' for thread in threads), threads
        else:
            assert 'the node runs without it' in confined.log() or 'not filtered in this build' in confined.log()
        assert {thread['NoNewPrivs'] for thread in status_of(free)} == {'0'} and 'new privileges' not in free.log()
        assert resource.prlimit(confined.proc.pid, resource.RLIMIT_CORE)[0] in (0, 1)
        assert resource.prlimit(free.proc.pid, resource.RLIMIT_CORE) == resource.getrlimit(resource.RLIMIT_CORE)
        with confined.client() as client:
            acquire(client, 'a', 'OWNER', 'me')


def test_the_units_have_low_exposure_scores():
    if not shutil.which('systemd-analyze'):
        raise Skip('there is no systemd-analyze here')
    for unit in [UNIT.replace('synaxis.service', f'synaxis{kind}.service') for kind in ('', '-gateway', '-backup', '-archive')]:
        done = subprocess.run(['systemd-analyze', 'security', '--offline=true', '--no-pager', unit], capture_output=True, text=True, check=False)
        if 'offline' in done.stderr:
            raise Skip('systemd-analyze is too old for files')
        score = re.search(rf'Overall exposure level for {re.escape(os.path.basename(unit))}: ([\d.]+)', done.stdout)
        assert score and float(score[1]) <= 2.0, done.stdout[-300:] + done.stderr


def test_the_unit_uses_notify_the_watchdog_and_the_installed_paths():
    unit = configparser.ConfigParser(strict=False, interpolation=None)
    unit.optionxform = str
    unit.read(UNIT)
    service = unit['Service']
    assert service['Type'] == 'notify' and int(service['WatchdogSec']) > 0
    assert service['ExecStart'].startswith('/usr/bin/synaxis server --config /etc/synaxis/synaxis.conf')
