#!/usr/bin/env python3
"""Runs a busy cluster with real data through wiped nodes, hanging disks, backups and rolling restarts.

It passes if nothing acknowledged is lost, every repair finishes while the load continues, no node exceeds the memory
cap, and memory ends flat. The defaults need about 12 GB of memory, and 50 GB of disk in $TMPDIR. A small run is:

    tests/process/soak.py --minutes 2 --keys-mb 40 --backlog-mb 100 --write-mb 2
"""
import argparse
import contextlib
import itertools
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable

from faults import Faults
from harness import BINARY, CALM, Node, Skip, wait_for, wait_raised
from proxy import ProxiedCluster
from soak_loads import ExpiringKeys, Keys, Load, Stream, Topic
from support.disks import leaders
from support.programs import Process, javascript, leader_of_database_0

MB = 1000 * 1000
SKIPPED = 77
HANG_SECONDS = 15
# Messages are kept in files of 16 MiB. The oldest file of the stream and of each of the three partitions may be mostly consumed.
CONSUMED_MB = 4 * 17
# The share of the run, at its end, in which only the load continues and memory must be flat.
CALM_SHARE = 0.2


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default, meaning in (('minutes', 30, 'duration after the data is loaded; every kind of fault occurs at least once'),
                                   ('keys-mb', 2000, 'size of the keys'),
                                   ('backlog-mb', 5000, 'size of the backlog, half in a stream and half in a topic'),
                                   ('write-mb', 8, 'steady writes per second'),
                                   ('link-mb', 50, 'bandwidth per second of each link between nodes'),
                                   ('flush-ms', 2, 'time that every flush takes longer'),
                                   ('memory-mb', 0, 'memory cap of a node; 0 means 1.5 times the keys plus 500')):
        parser.add_argument(f'--{name}', type=int, default=default, help=f'{meaning} (default: {default})')
    options = parser.parse_args()
    options.memory_mb = options.memory_mb or options.keys_mb * 3 // 2 + 500
    return options


class MemoryWatch:
    """Samples the nodes' resident memory, and kills a node whose peak exceeds the cap, as a container's limit would."""

    def __init__(self, nodes: list[Node], cap_mb: int) -> None:
        self.nodes, self.cap_mb = nodes, cap_mb
        self.samples: dict[str, list[tuple[float, float]]] = {node.name: [] for node in nodes}
        self.peak_mb = 0.0
        self.violation = ''
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        while True:
            for node in self.nodes:
                with contextlib.suppress(OSError, KeyError):  # The node is down.
                    self._sample(node)
            time.sleep(0.5)

    def _sample(self, node: Node) -> None:
        status = pathlib.Path(f'/proc/{node.proc.pid}/status').read_text('ascii')
        sizes = {name: int(kib) * 1024 / MB for name, kib in re.findall(r'(VmHWM|VmRSS):\s+(\d+)', status)}
        self.samples[node.name].append((time.monotonic(), sizes['VmRSS']))
        self.peak_mb = max(self.peak_mb, sizes['VmHWM'])
        if sizes['VmHWM'] > self.cap_mb:
            self.violation = f"{node.name} used {sizes['VmHWM']:.0f} MB, and the cap is {self.cap_mb} MB"
            node.kill()

    def median_mb(self, node: Node, since: float, until: float) -> float:
        return statistics.median(size for at, size in self.samples[node.name] if since <= at <= until)


class Soak:
    """One run. Each method that injects a fault returns when the cluster has repaired it."""

    def __init__(self, options: argparse.Namespace, cluster: ProxiedCluster) -> None:
        self.options, self.cluster = options, cluster
        self.begun = time.monotonic()
        self.data_mb = options.keys_mb + options.backlog_mb
        self.repair_seconds = 90 + 6 * self.data_mb / options.link_mb
        self.faults = {node: Faults(node) for node in cluster.all}
        for each in self.faults.values():
            each.set(sync_delay_ms=options.flush_ms)
        cluster.proxy.everywhere(bytes_per_s=options.link_mb * MB)
        cluster.start()
        wait_raised(cluster)
        self.memory = MemoryWatch(cluster.all, options.memory_mb)
        self.victims = itertools.cycle(cluster.all)
        self.expected_down: Node | None = None
        rate, half = options.write_mb * MB, options.backlog_mb * MB // 2
        self.loads: list[Load] = [Keys(cluster.all, 0.4 * rate, options.keys_mb * MB), Stream(cluster.all, 0.25 * rate, half),
                                  Topic(cluster.all, 0.25 * rate, half), ExpiringKeys(cluster.all, 0.1 * rate)]

    def say(self, text: str) -> None:
        print(f'soak: {time.monotonic() - self.begun:5.0f} s: {text}', flush=True)

    def wait(self, what: str, condition: Callable[[], object], seconds: float | None = None) -> None:
        """Waits for the condition, and fails at once if a node or a client does."""
        def healthy_and_done() -> object:
            assert not self.memory.violation, self.memory.violation
            for node in self.cluster.all:
                assert node.alive() or node is self.expected_down, f'{node.name} exited with {node.proc.returncode}'
            for load in self.loads:
                assert load.thread.is_alive(), f'{type(load).__name__} failed: {load.error!r}'
            time.sleep(0.1)
            return condition()
        wait_for(what, healthy_and_done, seconds or self.repair_seconds)

    def pause(self, seconds: float) -> None:
        until = time.monotonic() + seconds
        self.wait('time to pass', lambda: time.monotonic() >= until, seconds + 60)

    def wait_for_progress(self) -> None:
        before = [load.steps for load in self.loads]
        self.wait('every client to make progress', lambda: all(load.steps > steps + 1 for load, steps in zip(self.loads, before, strict=True)))

    def start_again(self, node: Node) -> None:
        node.start()
        self.expected_down = None
        self.wait(f'{node.name} to be ready', node.ready)
        self.wait('all nodes to be ready', lambda: all(each.ready() for each in self.cluster.all))

    def wipe(self) -> str:
        node = self.expected_down = next(self.victims)
        node.kill()
        shutil.rmtree(node.data)
        self.start_again(node)
        return f'{node.name} was wiped and has caught up'

    def hang(self, node: Node) -> str:
        other = next(each for each in self.cluster.all if each is not node)
        begun = time.monotonic()
        self.faults[node].set(sync_hangs=1)
        self.wait(f'{node.name} to hand over', lambda: all(name not in (None, '', node.name) for _, name in leaders(other)), 30)
        took = time.monotonic() - begun
        self.wait(f'{node.name} to report its disk', lambda: node.metric('synaxis_wal_stalled') == 1, 30)
        self.wait_for_progress()
        self.pause(max(HANG_SECONDS - (time.monotonic() - begun), 0))
        self.faults[node].set(sync_hangs=0)
        self.wait(f'{node.name} to recover', node.ready)
        return f'the disk of {node.name} hung and returned; the node led nothing after {took:.1f} s'

    def hang_leader(self) -> str:
        return self.hang(leader_of_database_0(self.cluster))

    def hang_follower(self) -> str:
        leader = leader_of_database_0(self.cluster)
        return self.hang(next(node for node in self.victims if node is not leader))

    def back_up(self) -> str:
        path = pathlib.Path(self.cluster.base) / 'backup'
        limit_mb = 1.2 * self.data_mb + CONSUMED_MB
        addresses = ','.join(f'{node.host}:{node.resp}' for node in self.cluster.all)
        with path.open('wb') as file, subprocess.Popen([BINARY, 'backup', '-', '--quiet', '--nodes', addresses], stdout=file) as backup:
            try:
                self.wait('the backup to finish', lambda: backup.poll() is not None or path.stat().st_size > limit_mb * MB)
            finally:
                backup.kill()
        size_mb = path.stat().st_size / MB
        assert size_mb <= limit_mb, f'a backup of {self.data_mb} MB has emitted {size_mb:.0f} MB'
        assert backup.returncode == 0, f'the backup exited with {backup.returncode}'
        subprocess.run([BINARY, 'inspect', path], stdout=subprocess.DEVNULL, check=True)
        path.unlink()
        return f'a backup of {size_mb:.0f} MB was taken and verified'

    def restart_all(self) -> str:
        for node in self.cluster.all:
            self.expected_down = node
            assert node.terminate(30) == 0, f'{node.name} exited with {node.proc.returncode}'
            self.start_again(node)
        return 'the cluster was restarted node by node'

    def inject_faults(self, seconds: float) -> None:
        kinds = (self.wipe, self.hang_leader, self.back_up, self.restart_all, self.hang_follower)
        until = time.monotonic() + seconds
        for count, inject in enumerate(itertools.cycle(kinds)):
            if count >= len(kinds) and time.monotonic() >= until:
                return
            begun = time.monotonic()
            outcome = inject()
            self.say(f'{outcome} ({time.monotonic() - begun:.0f} s, peak memory {self.memory.peak_mb:.0f} MB)')
            self.wait_for_progress()

    def watch_memory(self, seconds: float) -> list[float]:
        """Lets the load run alone, and returns the largest memory of a node in each half of that time."""
        begun = time.monotonic()
        self.pause(seconds)
        return [max(self.memory.median_mb(node, since, since + seconds / 2) for node in self.cluster.all) for since in (begun, begun + seconds / 2)]

    def run(self, producer: Process, worker: Process) -> None:
        seconds = 60 * self.options.minutes
        for load in self.loads:
            load.thread.start()
        self.wait('the data to be loaded', lambda: all(load.filled.is_set() for load in self.loads), 3 * self.repair_seconds)
        self.say(f'{self.data_mb} MB are loaded')
        _, first = self.watch_memory(seconds * CALM_SHARE / 2)
        self.inject_faults(seconds * (1 - 1.5 * CALM_SHARE))
        jobs_before = len(worker.jobs('ran'))
        earlier, last = self.watch_memory(seconds * CALM_SHARE)
        self.say(f'memory was {first:.0f} MB before the faults, and {earlier:.0f} and then {last:.0f} MB after them')
        assert last <= 1.05 * earlier + 32 and last <= 1.15 * first + 64, 'memory does not end flat'
        assert len(worker.jobs('ran')) > jobs_before, 'BullMQ has stopped running jobs'
        self.verify(producer, worker)

    def verify(self, producer: Process, worker: Process) -> None:
        producer.child.stdin.close()
        assert producer.child.wait(120) == 0
        added = producer.jobs('added')
        self.wait('all BullMQ jobs to run', lambda: added <= worker.jobs('ran'), 120)
        self.say(f'verified {len(added)} BullMQ jobs')
        for load in self.loads:
            load.stopping.set()
        for load in self.loads:
            load.thread.join()
            assert load.error is None, f'{type(load).__name__} failed: {load.error!r}'
            self.say(f'verified {load.verify()}; its client retried {load.retries} times')
        assert not self.memory.violation, self.memory.violation


def main() -> int:
    options = parse_options()
    # All nodes, the proxy and the clients share one machine, which can hold up a process beyond the default election timeout.
    settings = {**CALM, 'CACHE_MEMORY': f'{options.keys_mb * 5 // 4 + 64}mb'}
    try:
        with ProxiedCluster(3, settings, start=False) as cluster:
            soak = Soak(options, cluster)
            env = {'NODE_PORTS': ' '.join(str(node.resp) for node in cluster.all)}
            with Process(javascript('bullmq_failover.mjs', 'produce'), env) as producer, \
                    Process(javascript('bullmq_failover.mjs', 'work'), env) as worker:
                soak.run(producer, worker)
    except Skip as reason:
        print(reason)
        return SKIPPED
    print('soak: passed')
    return os.EX_OK


if __name__ == '__main__':
    sys.exit(main())
