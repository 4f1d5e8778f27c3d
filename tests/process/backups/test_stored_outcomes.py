"""Outcomes, progress, unique keys and open batches survive restarts, snapshots, restores and resharding."""
import os
from typing import Any

from backups.test_resharding import TAGS, backup_of, reshard
from harness import CALM, Cluster, needs_raft, wait_raised
from support.backups import restore
from support.compat_data import make_snapshots, restart, speaker, tags_of
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

ENV = {**CALM, 'REQUEST_TIMEOUT': '30000', 'KEYSPACE': 'single', 'GROUPS': '3'}
HOUR_MS = 3_600_000
KEPT = ('id', 'state', 'reason', 'published', 'started', 'ended', 'key', 'headers', 'payload', 'result', 'result_type', 'progress', 'batch')


class Jobs:
    """One topic, whose messages use every feature. Its batch has the topic's name, so that no two share one."""

    def __init__(self, cluster: Cluster, database: int, topic: str) -> None:
        self.database, self.topic = database, topic
        self.connect(cluster)
        self.say('QUEUE.CREATE', topic, 'PARTITIONS', 2, 'COLOCATE', 'VISIBILITY', HOUR_MS)
        purged = self.publish('purged')
        self.say('QUEUE.PURGE', topic)
        self.last = self.publish('last', 'AFTER', topic, 3)
        succeeded = self.publish('succeeded', 'BATCH', topic, 'KEY', 'k', 'HEADER', 'task', 'sum')
        receipt = self.receive()['receipt']
        self.say('QUEUE.EXTEND', topic, 'GROUP', 'g', receipt, HOUR_MS, 'PROGRESS', 'half')
        self.say('QUEUE.ACK', topic, 'GROUP', 'g', receipt, 'RESULT', f'"{topic * 5000}"', 'TYPE', 'json')
        cancelled = self.publish('cancelled', 'BATCH', topic)
        self.say('QUEUE.CANCEL', topic, cancelled)
        self.retrying = self.publish('retrying', 'BATCH', topic)
        receipt = self.receive()['receipt']
        self.say('QUEUE.EXTEND', topic, 'GROUP', 'g', receipt, HOUR_MS, 'PROGRESS', 'page 7')
        self.say('QUEUE.NACK', topic, 'GROUP', 'g', receipt, 'DELAY', HOUR_MS, 'REASON', 'later')
        self.unique = self.publish('unique', 'UNIQUE', 'u', 'DELAY', HOUR_MS)['id']
        self.ids = [purged, self.last, succeeded, cancelled, self.retrying, self.unique]
        self.before = self.describe_all()
        assert [row['state'] for row in self.before] == ['purged', 'waiting', 'succeeded', 'cancelled', 'retrying', 'delayed']

    def connect(self, cluster: Cluster) -> None:
        self.say = speaker(cluster.nodes[0])
        self.say('SELECT', self.database)

    def publish(self, payload: str, *options: object) -> Any:
        return self.say('QUEUE.PUBLISH', self.topic, payload, 'OUTCOME', HOUR_MS, *options)

    def receive(self) -> Any:
        return self.say('QUEUE.CONSUME', self.topic, 'GROUP', 'g', 'CONSUMER', 'c', 'SHARED', 'BLOCK', 20000)[0]

    def describe_all(self) -> list[dict[str, Any]]:
        rows = [self.say('QUEUE.DESCRIBE', self.topic, job, 'GROUP', 'g', 'PAYLOAD') for job in self.ids]
        return [{name: row[name] for name in KEPT} for row in rows]

    def check(self, cluster: Cluster) -> None:
        self.connect(cluster)
        for before, after in zip(self.before, self.describe_all(), strict=True):
            assert after == before, {name: (before[name], after[name]) for name in KEPT if before[name] != after[name]}
        assert self.publish('again', 'UNIQUE', 'u') == {'id': self.unique, 'stored': 0}

    def finish(self, cluster: Cluster) -> None:
        """Ends the batch's third member, which must release its last message."""
        self.check(cluster)
        self.say('QUEUE.PROMOTE', self.topic, 'ID', self.retrying)
        self.say('QUEUE.ACK', self.topic, 'GROUP', 'g', self.receive()['receipt'], 'RESULT', 'late')
        assert self.say('QUEUE.WAIT', 20000, self.topic, self.retrying)[0]['result'] == 'late'
        last = self.receive()
        assert (last['id'], last['headers']) == (self.last, {'synaxis-batch-size': '3', 'synaxis-batch-failed': '1'})


def fill(cluster: Cluster) -> list[Jobs]:
    wait_raised(cluster)
    return [Jobs(cluster, 0, f'{tag}jobs') for tag in TAGS[:4]] + [Jobs(cluster, 3, 'jobs')]


@traits(tier='full')
def test_a_restart_from_the_log_and_from_a_snapshot() -> None:
    with Cluster(1, {**CALM, 'REQUEST_TIMEOUT': '30000', 'GROUPS': '1'}) as cluster:
        topics = fill(cluster)
        cluster.nodes[0].kill()
        cluster.start()
        for jobs in topics:
            jobs.check(cluster)
        say = speaker(cluster.nodes[0])
        make_snapshots(say, cluster.nodes, tags_of(say, 1))
        restart(cluster)
        for jobs in topics:
            jobs.finish(cluster)


def test_a_restore_and_resharding() -> None:
    needs_raft('a PBFT cluster has one group')
    with Cluster(1, ENV) as old, Cluster(1, start=False) as restored, Cluster(1, sharded=True, start=False) as sharded:
        topics = fill(old)
        path = backup_of(old)
        restore(path, restored)
        reshard(path, sharded.nodes[0], 4)
        for cluster in restored, sharded:
            cluster.start()
            for jobs in topics:
                jobs.finish(cluster)


def test_resharding_refuses_to_divide_a_batch() -> None:
    needs_raft('a PBFT cluster has one group')
    with Cluster(1, ENV) as old, Cluster(1, sharded=True, start=False) as new:
        wait_raised(old)
        say = speaker(old.nodes[0])
        last = say('QUEUE.PUBLISH', 'report', 'last', 'AFTER', 'b', len(TAGS))
        for tag in TAGS:
            say('QUEUE.PUBLISH', f'{tag}parts', 'part', 'BATCH', 'b')
        path = backup_of(old)
        assert 'unfinished batch' in reshard(path, new.nodes[0], 4, code=65)
        os.remove(path)
        say('QUEUE.CANCEL', 'report', last)
        reshard(backup_of(old), new.nodes[0], 4)
