#!/usr/bin/env python3
"""Measures how long keys pause when the leader or a follower is killed, frozen or cut off.

Usage: bench/faults/key_failover.py [--trials N] [--idle SECONDS] [NAME=value ...]

Each trial starts three nodes with default settings, which NAME=value overrides. The node that will fail
reads two keys, so it holds their only copies. After the fault, one survivor writes the first key while the
other reads the second. A pause is the time from the fault to the first successful reply.
"""
import argparse
import importlib
import os
import random
import signal
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common import measured  # noqa: E402
from bench.common.tables import print_header, print_row  # noqa: E402

measured.path()  # The harness reads SYNAXIS when it is imported.
sys.path.insert(0, os.path.join(measured.ROOT, 'tests', 'process'))
harness = importlib.import_module('harness')
proxy = importlib.import_module('proxy')
coherence = importlib.import_module('test_cache_coherence')

FAULTS = {
    'killed': lambda _cluster, node: node.signal(signal.SIGKILL),
    'frozen': lambda _cluster, node: node.signal(signal.SIGSTOP),
    'cut off': lambda cluster, node: cluster.proxy.isolate(node.name),
}


def reply_time(client: Any, expected: str, *command: str) -> float:
    """Repeats the command until it succeeds, and returns the monotonic time of that reply."""
    assert harness.retry(client.cmd, *command) == expected
    return time.monotonic()


def trial(role: str, fault: str, env: dict[str, str], idle_s: float) -> tuple[float, float]:
    """Returns the pause of the write and that of the read, in seconds."""
    cluster = proxy.ProxiedCluster(3, env) if fault == 'cut off' else harness.Cluster(3, env=env)
    with cluster, ThreadPoolExecutor(2) as pool:
        harness.wait_raised(cluster)
        clients = coherence.settled(cluster)
        leader = coherence.home(clients[0], 'written')
        victim = next(node for node in cluster.nodes if (node.name == leader) == (role == 'leader'))
        holder = clients.pop(cluster.nodes.index(victim))
        writer, reader = clients
        with writer, reader, holder:
            harness.retry(holder.cmd, 'MSET', 'written', 'old', 'read', 'old')
            until = time.monotonic() + 1 + random.random() / 2  # The fault falls anywhere between two renewals.
            while time.monotonic() < until:
                harness.retry(holder.cmd, 'MGET', 'written', 'read')
                time.sleep(0.005)
            if coherence.home(writer, 'written') != leader:
                return trial(role, fault, env, idle_s)
            time.sleep(idle_s)
            began = time.monotonic()
            FAULTS[fault](cluster, victim)
            time.sleep(0.002)  # A signal takes a moment to stop its process.
            write = pool.submit(reply_time, writer, 'OK', 'SET', 'written', 'new')
            read = pool.submit(reply_time, reader, 'old', 'GET', 'read')
            pauses = write.result() - began, read.result() - began
        victim.kill()
        if fault == 'cut off':
            cluster.proxy.heal()  # This closes the connections that the proxy holds.
        return pauses


def summary(pauses: tuple[float, ...]) -> str:
    return f'{statistics.median(pauses):.2f} s, {max(pauses):.2f} s'


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--trials', type=int, default=15, help='for each row (default: 15)')
    parser.add_argument('--idle', type=float, default=0, help='seconds without clients before the fault (default: 0)')
    parser.add_argument('settings', nargs='*', metavar='NAME=value')
    args = parser.parse_args()
    env = dict(setting.split('=', 1) for setting in args.settings)
    print_header('median and longest pause', 'write', 'read miss')
    for role in ('leader', 'follower'):
        for fault in FAULTS:
            writes, reads = zip(*(trial(role, fault, env, args.idle) for _ in range(args.trials)))
            print_row(f'{role} {fault}', summary(writes), summary(reads))


if __name__ == '__main__':
    main()
