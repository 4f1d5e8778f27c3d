"""Tests that twenty workers with a backlog never exceed a consumer group's limits while its leaders are killed.

A slow machine only widens the interval in which a delivery may have started, and so cannot fail a check.
"""
import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from harness import Cluster, wait_for, wait_raised
from queue_help import AGAIN
from resp import Client, RespError, as_map
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

WORKERS, BACKLOG, KILLS = 20, 200, 2
WORK_S = 0.05
MONTH_MS = 30 * 24 * 3600 * 1000
GROUP = ('jobs', 'GROUP', 'g')


@dataclass
class Delivery:
    """It started between `asked` and `received`. An accepted receipt proves that it was still in flight at `held`."""
    asked: float
    received: float
    held: float = 0.0


class Connection:
    """Repeats each command, at one node after another, until it has a definite reply."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self.nodes, self.number = cluster.all, number
        self.client: Client | None = None
        self.sent = 0.0

    def close(self) -> None:
        if self.client:
            self.client.close()
        self.client = None

    def call(self, *command: object) -> Any:
        return wait_for(f'a reply to {command[0]}', lambda: self._attempt(command), 60)[0]

    def _attempt(self, command: tuple[object, ...]) -> list[Any]:
        try:
            self.client = self.client or self.nodes[self.number % len(self.nodes)].client()
            self.sent = time.monotonic()
            return [self.client.cmd(*command)]
        except RespError as error:
            if error.word == 'STALERECEIPT':
                return [0]
            assert error.word in AGAIN, error.text
        except OSError:
            self.close()
            self.number += 1
        return []


class Workers:
    """Each worker replaces the message that it has received, so the backlog never ends."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.deliveries: list[Delivery] = []
        self.empty_polls = 0
        self.stopping = threading.Event()

    def work(self, number: int) -> None:
        with contextlib.closing(Connection(self.cluster, number)) as connection:
            while not self.stopping.is_set():
                messages = connection.call('QUEUE.CONSUME', *GROUP, 'CONSUMER', number, 'BLOCK', 200, 'SHARED')
                if not messages:
                    self.empty_polls += 1
                    continue
                delivery = Delivery(connection.sent, time.monotonic())
                self.deliveries.append(delivery)
                connection.call('QUEUE.PUBLISH', 'jobs', 'job')
                self.stopping.wait(WORK_S)
                if connection.call('QUEUE.ACK', *GROUP, as_map(messages[0])['receipt']) == 1:
                    delivery.held = connection.sent

    def peak(self, since: float = 0.0) -> int:
        """Returns the most deliveries that were certainly in flight together."""
        known = [one for one in self.deliveries if one.received >= since]
        return max((sum(other.received <= one.received < other.held for other in known) for one in known), default=0)

    def kill_leaders(self, progress: Callable[[], int], step: int) -> None:
        """Kills one leader after another. Under each leader, `progress` must rise by `step`."""
        def advance() -> None:
            target = progress() + step
            wait_for('the workers to make progress', lambda: progress() >= target, 60)

        for _ in range(KILLS):
            advance()
            leader = self.cluster.leader()
            leader.kill()
            advance()
            leader.start()
            self.cluster.wait_ready()


@contextlib.contextmanager
def limited_workers(*limits: object) -> Iterator[Workers]:
    with Cluster(3, {'GROUPS': '1'}) as cluster, ThreadPoolExecutor(WORKERS) as pool:
        wait_raised(cluster)
        with contextlib.closing(Connection(cluster, 0)) as connection:
            connection.call('QUEUE.CREATE', 'jobs', 'PARTITIONS', 4, 'VISIBILITY', 2000, 'MAXDELIVER', 0)
            connection.call('QUEUE.LIMIT', *GROUP, *limits)
            for key in range(BACKLOG // 20):
                connection.call('QUEUE.PUBLISHBATCH', 'jobs', 20, *['job'] * 20, 'KEY', key)
        workers = Workers(cluster)
        running = [pool.submit(workers.work, number) for number in range(WORKERS)]
        try:
            yield workers
        finally:
            workers.stopping.set()
            for worker in running:
                worker.result()


def test_the_concurrency_holds_while_leaders_are_killed() -> None:
    with limited_workers('CONCURRENCY', 4) as workers:
        workers.kill_leaders(lambda: len(workers.deliveries), 20)
        recovered = time.monotonic()
        wait_for('all slots to be used again', lambda: workers.peak(recovered) >= 4, 60)
    assert workers.peak() == 4, workers.peak()


def test_the_rate_holds_while_leaders_are_killed() -> None:
    per_second, burst, rounding = 40, 4, 1
    with limited_workers('RATE', per_second, 1000, 'BURST', burst) as workers:
        workers.kill_leaders(lambda: len(workers.deliveries), 20)
    for first in workers.deliveries:
        spans = sorted(one.received - first.asked for one in workers.deliveries if one.asked >= first.asked)
        for count, seconds in enumerate(spans, 1):
            assert count <= burst + per_second * seconds + rounding, f'{count} deliveries started in {seconds:.3f} s'


def test_a_new_leader_grants_no_new_burst() -> None:
    with limited_workers('RATE', 1, MONTH_MS, 'BURST', 30) as workers:
        wait_for('the first delivery', lambda: workers.deliveries, 60)
        workers.kill_leaders(lambda: workers.empty_polls + len(workers.deliveries), 3 * WORKERS)
    assert len(workers.deliveries) <= 30, len(workers.deliveries)
