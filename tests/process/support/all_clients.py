"""Runs load on every service at once, and checks that each service kept its guarantees."""
from cache_history import Counters
from harness import RETRY_WORDS, SANITIZER, SLOW, Node, retry, wait_for
from history import Load
from queue_help import QueueLoad
from resp import as_map
from support.compat_data import services_of
from support.compat_engine import CACHE, LOCKS, QUEUE
from support.stream_load import StreamLoad

SESSION_MS = int(60000 * SLOW)


class Clients:
    """Clients of each service that the nodes have, plus a session that must keep its lock throughout. A context manager."""

    def __init__(self, nodes, light=False):
        """A light load takes a fraction of the CPU time, and does not wait for locks whose grant was lost."""
        # Under ThreadSanitizer, a restarted node may never catch up with the full load that two older releases accept.
        light = light or SANITIZER == 'tsan'
        pause = 0.04 if light else 0.002
        self.nodes, services = nodes, services_of(*nodes)
        self.locks = Load(nodes, workers=6, hold=pause, wait_ms=50 if light else 3000) if LOCKS in services else None
        self.queue = QueueLoad(nodes, 'jobs', publishers=2, consumers=2, size=1000) if QUEUE in services else None
        self.cache = Counters(nodes, workers=4, pause=pause) if CACHE in services else None
        self.streams = StreamLoad(nodes, pause=pause) if QUEUE in services else None
        self.loads = [load for load in (self.locks, self.queue, self.cache, self.streams) if load]
        if self.queue and light:
            self.queue.pause = pause
        if self.locks:
            with nodes[0].client() as client:
                self.session = retry(client.cmd, 'SESSION.CREATE', 'TTL', SESSION_MS, 'NAME', 'through it all')
                self.held = as_map(retry(client.cmd, 'LOCK.ACQUIRE', '{held}lock', 'EXCLUSIVE', 'SESSION', self.session))

    def __enter__(self):
        for load in self.loads:
            load.__enter__()
        return self

    def __exit__(self, *how):
        for load in self.loads:
            load.__exit__(*how)

    def go_on(self, what, by=100):
        begun = [load.count() for load in self.loads]
        for load, count in zip(self.loads, begun):
            wait_for(f'{type(load).__name__} to go on after {what}', lambda load=load, count=count: load.count() >= count + by, 60)
        for node in filter(Node.alive, self.nodes if self.locks else []):
            with node.client() as client:
                renewed = retry(client.cmd, 'SESSION.KEEPALIVE', self.session, words=(*RETRY_WORDS, 'UNCERTAIN'))
                assert renewed == SESSION_MS, what
                assert retry(client.cmd, 'LOCK.CHECK', '{held}lock', self.held['token']) == 1, f'{what}: the session has lost its lock'

    def check(self):
        if self.cache:
            wait_for('a history that is long enough to check', lambda: self.cache.count() > 100, 60)
        with self.nodes[0].client(timeout=20) as client:
            if self.queue:
                self.streams.finish(client)
                self.queue.drain()
            for load in filter(None, (self.locks, self.cache)):
                load.stop()
            for load in filter(None, (self.locks, self.queue)):
                load.check()
            if self.cache:
                self.cache.check(client)
