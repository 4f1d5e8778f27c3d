#!/usr/bin/env python3
"""Measures how long keys pause when their leader is killed or stopped, with and without copies at gateways.

Each trial starts three nodes and two gateways. One gateway reads keys in turn. The other writes each of them once, from
just before the signal. A pause is the longest time between two successful replies.
"""
import argparse
import importlib
import itertools
import os
import random
import signal
import statistics
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common.tables import print_header, print_row  # noqa: E402
from bench.faults.key_failover import coherence, harness  # noqa: E402

gateways = importlib.import_module('support.gateways')

SIGNALS = {'killed': signal.SIGKILL, 'stopped with SIGTERM': signal.SIGTERM}
KEYS = [f'key:{number}' for number in range(500)]
WARM_UP_S = 3  # A gateway gets no copies in its first second in a Raft group.


def reply_times(send: Callable[[str], Any], interval_s: float, done: threading.Event) -> list[float]:
    """Sends a command for each key in turn, and returns the times of the replies up to the first after `done`."""
    times = []
    for key in itertools.cycle(KEYS):
        is_last = done.wait(interval_s)
        harness.retry(send, key)
        times.append(time.monotonic())
        if is_last:
            break
    return times


def longest_pause_ms(times: list[float], since: float) -> float:
    return 1000 * max(later - earlier for earlier, later in zip(times, times[1:]) if later > since)


def trial(number: signal.Signals, has_copies: bool) -> tuple[float, float]:
    """Returns the pause of the writes and that of the reads."""
    with gateways.GatewayCluster(3) as cluster, ThreadPoolExecutor(2) as pool:
        harness.wait_raised(cluster)
        for client in coherence.settled(cluster):
            client.close()
        done = threading.Event()
        with cluster.nodes[0].client() as admin, cluster.gateway().client() as reader, cluster.gateway().client() as writer:
            for client in admin, reader, writer:
                client.cmd('SELECT', 1)
            if has_copies:
                harness.retry(admin.cmd, 'CONFIG', 'SET', 'gateway-copies-db1', 'yes')
            harness.retry(writer.cmd, 'MSET', *(word for key in KEYS for word in (key, 'old')))
            try:
                reads = pool.submit(reply_times, lambda key: reader.cmd('GET', key), 0.001, done)
                time.sleep(WARM_UP_S + random.random() / 2)  # The signal falls anywhere between two renewals.
                with cluster.gateways[0].client() as observer:
                    if has_copies and coherence.as_map(observer.cmd('CACHE.STATS'))['lines'] == 0:
                        sys.exit('bench: the reading gateway has no copies')
                name = coherence.home(admin, KEYS[0])
                leader = next(node for node in cluster.nodes if node.name == name)
                writes = pool.submit(reply_times, lambda key: writer.cmd('SET', key, 'new'), 0.005, done)
                time.sleep(0.1)
                began = time.monotonic()
                leader.signal(number)
                leader.wait()
                time.sleep(0.5)  # Copies can serve reads for a while after the leader has gone.
            finally:
                done.set()
            pauses = longest_pause_ms(writes.result(), began), longest_pause_ms(reads.result(), began)
        leader.kill()
        return pauses


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--trials', type=int, default=5, help='for each figure; one takes about 20 s (default: 5)')
    trials = parser.parse_args().trials
    print_header('median and longest pause, ms', 'with copies', 'without', 'ratio of the medians')
    for fault, number in SIGNALS.items():
        pairs = [[trial(number, has_copies) for has_copies in (True, False)] for _ in range(trials)]
        for index, kind in enumerate(('writes', 'reads')):
            sides = [[pauses[index] for pauses in side] for side in zip(*pairs)]
            medians = [statistics.median(side) for side in sides]
            cells = [f'{median:.0f}, {max(side):.0f}' for median, side in zip(medians, sides)]
            print_row(f'leader {fault}, {kind}', *cells, f'{medians[0] / medians[1]:.2f}')
    print(f'\nEach figure is from {trials} trials, with the disk and network of this machine.')


if __name__ == '__main__':
    main()
