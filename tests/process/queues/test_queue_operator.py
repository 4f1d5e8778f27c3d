"""Python and Node.js workers process messages while an operator follows docs/queues.md. Their journal must account for every message."""
import collections
import contextlib
import hashlib
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import time

from harness import CALM, ROOT, Cluster, wait_for, wait_raised
from queue_help import lag, message, position_of, spread
from resp import as_map
from support import node_library
from support.python_client_help import PACKAGE, PATIENCE, addresses, synaxis
from traits import traits

TRAITS = traits(tier='extended', long_timeout=True)

PROGRAMS = os.path.join(ROOT, 'tests', 'programs', 'journal')
HOUR, DAY = 3600, 86400
BATCH, PAGE = 10, 25
# Batches take these kinds in turn. A reminder is not due during the test.
KINDS = ['reminder', 'fixable', 'hopeless', *['plain'] * 16, *['delayed', 'flaky'] * 3]
SIZES = {20: 700, 1000: 280, 50_000: 19, 300_000: 1}  # Each size in bytes has a weight.

Entry = collections.namedtuple('Entry', 'id digest outcome group language')


def digest(payload):
    return hashlib.sha1(payload).hexdigest()


class Operator:
    """Publishes to one topic, runs its workers, and remembers what it has done to each message."""

    def __init__(self, cluster, queue, raw, folder):
        self.nodes, self.queue, self.raw, self.topic = cluster.nodes, queue, raw, queue.topic
        self.journal_file, self.errors, self.fix = (pathlib.Path(folder, name) for name in ('journal', 'errors', 'fix'))
        self.random = random.Random(1)
        self.group = None
        self.kinds, self.digests = {}, {}
        self.cancelled, self.discarded = set(), set()

    def ask(self, command, *arguments):
        return self.raw.cmd(command, self.topic, 'GROUP', self.group, *arguments)

    def of_kind(self, *kinds):
        return {identity for identity, kind in self.kinds.items() if kind in kinds} - self.cancelled

    def journal(self):
        return [Entry(*line.split()) for line in self.journal_file.read_text().split('\n')[:-1]]

    def nodes_of_members(self):
        return {as_map(member)['node'] for member in self.raw.cmd('QUEUE.GROUPS', self.topic, 'MEMBERS', self.group)}

    @contextlib.contextmanager
    def workers(self, group):
        """Runs one worker in each language, at different nodes."""
        self.group, running = group, []
        programs = [sys.executable, f'{PROGRAMS}/worker.py'], ['node', f'{PROGRAMS}/worker.mjs', node_library.build()]
        env = {'PATH': os.environ['PATH'], 'PYTHONPATH': f'{PACKAGE}:/usr/lib/python3/dist-packages'}
        with self.journal_file.open('a') as journal, self.errors.open('a') as errors:
            try:
                for program, node in zip(programs, self.nodes[1:]):
                    running.append(subprocess.Popen([*program, addresses(node), self.topic, group, self.fix], env=env, stdout=journal, stderr=errors))
                    wait_for('the worker to join', lambda node=node: node.name in self.nodes_of_members(), 60)
                yield
            finally:
                for worker in running:
                    worker.terminate()
                assert not any([worker.wait(PATIENCE) for worker in running]), self.errors.read_text()[-2000:]

    def publish(self, count):
        published = []
        for number in range(count // BATCH):
            kind = KINDS[number % len(KINDS)]
            payloads = [self.random.randbytes(size) for size in self.random.choices(list(SIZES), list(SIZES.values()), k=BATCH)]
            delay = {'reminder': DAY, 'delayed': self.random.uniform(0.05, 1)}.get(kind, 0)
            key = None if kind in ('reminder', 'flaky') else str(self.random.randrange(1000))
            ids = self.queue.publish_batch(payloads, key=key, delay=delay, priority=self.random.randrange(4), headers={'kind': kind})
            self.kinds.update(dict.fromkeys(ids, kind))
            self.digests.update(zip(ids, map(digest, payloads)))
            published += ids
        return published

    def wait_until_idle(self):
        reminders = len(self.of_kind('reminder'))

        def is_idle():
            state = lag(self.raw, self.topic, self.group)
            assert state['delayed'] >= reminders, f'some of {reminders} reminders are lost: {state}'
            return (state['ready'], state['in_flight'], state['delayed']) == (0, 0, reminders)
        wait_for('the workers to finish', is_idle, 60 + len(self.kinds) / 100)

    def cancel(self, ids):
        assert self.queue.cancel(*ids) == len(ids)
        self.cancelled.update(ids)

    def clear_dead_letters(self):
        """Redrives the fixable letters while it pages through all, and then discards the rest page by page."""
        self.fix.touch()
        listed, cursor = [], None
        while page := self.queue.dead_letters(group=self.group, count=PAGE, after=cursor):
            assert all(digest(letter.payload) == self.digests[letter.id] for letter in page)
            fixable = [letter.id for letter in page if letter.headers['kind'] == 'fixable']
            assert self.queue.redrive(fixable, group=self.group) == len(fixable)
            listed += [letter.id for letter in page]
            cursor = page[-1].cursor
        assert sorted(listed) == sorted(self.of_kind('fixable', 'hopeless'))
        by_id = False
        while ids := [letter.id for letter in self.queue.dead_letters(group=self.group, count=PAGE)]:
            assert len(ids) == (self.queue.discard_dead_letters(ids, group=self.group) if by_id else self.ask('QUEUE.DISCARD', 'COUNT', len(ids)))
            self.discarded.update(ids)
            by_id = not by_id

    def check_accounts(self):
        journal, reminders = self.journal(), self.of_kind('reminder')
        assert all(entry.digest == self.digests[entry.id] for entry in journal)
        assert not {entry.id for entry in journal} & (self.cancelled | reminders)
        for identity in reminders:
            assert message(self.raw.cmd('QUEUE.PEEK', self.topic, *position_of(identity))[0])['id'] == identity
        done = {entry.id for entry in journal if entry.outcome == 'done'}
        assert self.discarded == self.of_kind('hopeless')
        accounts = collections.Counter([*done, *self.discarded, *self.cancelled, *reminders])
        wrong = {identity: kind for identity, kind in self.kinds.items() if accounts[identity] != 1}
        assert not wrong, wrong
        print(f'{self.topic}: {len(self.kinds)} published = {len(done)} done + {len(self.discarded)} discarded + {len(self.cancelled)} cancelled'
              f' + {len(reminders)} not yet due; deliveries: {dict(collections.Counter(entry.language for entry in journal))}')


def operate(operator, count, keeps_finished):
    with operator.workers('first'):
        operator.publish(count // 4)
        operator.wait_until_idle()
        before = operator.journal()
        operator.publish(count // 4)
        operator.ask('QUEUE.SEEK', 'TIME', int((time.time() - HOUR) * 1000))
        operator.wait_until_idle()
        finished = {entry.id for entry in before if entry.outcome == 'done'}
        assert not keeps_finished or finished <= {entry.id for entry in operator.journal()[len(before):]}
        operator.publish(count // 4)
    with operator.workers('second'):
        wait_for('the new consumer group to work', lambda: ' second ' in operator.journal_file.read_text(), 60)
        wait_for('the old one to have no members', lambda: operator.raw.cmd('QUEUE.FORGET', operator.topic, 'GROUP', 'first'), 60)
        operator.cancel(sorted(operator.of_kind('reminder'))[::2])
        operator.ask('QUEUE.PAUSE')
        operator.cancel(operator.publish(count // 4)[::7])
        operator.ask('QUEUE.RESUME')
        operator.wait_until_idle()
        operator.clear_dead_letters()
        operator.wait_until_idle()
    assert not keeps_finished or finished <= {entry.id for entry in operator.journal() if entry.group == 'second'}
    operator.check_accounts()


def account_for(count):
    """Sends half of the messages through an ordinary topic, and half through an ORDERED one that keeps them for replay."""
    node_library.build()
    with Cluster(3, {**CALM, 'REQUEST_TIMEOUT': '30000'}) as cluster:
        wait_raised(cluster)
        with synaxis.connect(addresses(*cluster.nodes)) as client, cluster.nodes[0].client(timeout=60) as raw:
            for topic, options in ('jobs', {}), ('events', {'ordered': True, 'max_age': DAY}):
                client.queue(topic).create(spread=bool(spread(raw.cmd)), **options)
                with tempfile.TemporaryDirectory() as folder:
                    operate(Operator(cluster, client.queue(topic), raw, folder), count // 2, keeps_finished=bool(options))


def test_journals_account_for_4000_messages():
    account_for(4000)


@traits(tier='full')
def test_journals_account_for_100000_messages():
    account_for(100_000)
