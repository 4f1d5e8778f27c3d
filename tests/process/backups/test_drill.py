"""The recovery drill: one data set goes through a flush, the loss of its cluster, and a switch to more shards.

Clients write and leaders are killed in each act, and each new cluster is compared with the clients' journals.
Most clients use a gateway. The operator makes the usual mistakes, which must be refused or repaired.
SYN_DRILL_MB sets the size of the data; 1024 needs about 14 GB of memory.
To see the progress, run `python3 -m backups.test_drill` in tests/process.
"""
import contextlib
import datetime
import itertools
import json
import math
import os
import shutil
import time

from backups.drill_clients import Cut, Entries, Jobs, Locks, Messages, Strings, Users, ask
from backups.drill_tools import PATIENCE_SECONDS, Repeating, Standby, addresses, marks_of, restored_instant, seconds_of, ship, start
from harness import HEAVY, expect_error, needs_raft, retry, wait_for, wait_raised
from queue_help import spread
from resp import as_map, text
from support.archiver import Archiver
from support.backups import tool
from support.gateways import GatewayCluster
from support.programs import leader_of_database_0
from support.soak_loads import Keys
from support.status import status
from traits import traits

TRAITS = traits(tier='extended', long_timeout=True, starts_first=True)

MEGABYTES = int(os.environ.get('SYN_DRILL_MB', '4'))
KILLS = 1 if MEGABYTES < 100 else 3
LOCK_TTL_SECONDS = 3 + MEGABYTES // 35
SECRET = {'GATEWAY_SECRET': 'a-secret-for-the-gateways-of-the-drill'}
SETTINGS = {**HEAVY, **SECRET, 'CACHE_MEMORY': f'{256 + 2 * MEGABYTES}mb', 'LOCK_TTL': f'{LOCK_TTL_SECONDS}s'}
SHARDS = 12


def report(message):
    print(time.strftime('%T'), message, flush=True)


def archiver_of(cluster):
    archiver = Archiver(cluster)
    archiver.env = {'SYNAXIS_USER': 'backup', 'SYNAXIS_PASSWORD': 'secret'}
    return archiver


def wait_redundant(cluster):
    for node in cluster.nodes:
        wait_for(f'the cluster to do without {node.name}', lambda node=node: status(cluster, '--can-stop', node.name)[0] == 0, PATIENCE_SECONDS)


def destroy(cluster):
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        shutil.rmtree(node.data)


def start_with_lock_pause(cluster):
    started = time.monotonic()
    start(cluster)
    for resource in ('probe', '{probe}'):
        wait_for('the first grant', lambda resource=resource: ask(cluster, [('LOCK.ACQUIRE', resource, 'SHARED')]), PATIENCE_SECONDS)
        assert time.monotonic() - started >= LOCK_TTL_SECONDS, 'a lock was granted during the pause'


def lose_a_segment(archiver):
    """Deletes the segment in which the newest base's replay starts, and waits until the archiver has replaced that base."""
    archiver.catch_up()
    base = archiver.files('base-*.backup')[-1]
    number = os.path.basename(base).split('-')[1]
    os.remove(*wait_for('the segment to be closed', lambda: archiver.files(f'log-{number}.segment'), PATIENCE_SECONDS))
    wait_for('a new base', lambda: archiver.files('base-*.backup')[-1] != base, PATIENCE_SECONDS)
    report('the archiver has noticed a lost segment')


def cut_at(instant, archiver, disaster=False):
    """A mark is dated when it arrives, and is requested after the previous one, so it has all that preceded that one."""
    return Cut(max(mark for mark in marks_of(archiver) if mark < instant) - 0.002, instant, disaster)


class Drill:
    def __init__(self, cluster):
        self.jobs = Jobs()
        self.journals = [Strings(), Entries(), Messages(), Locks(), Users(), self.jobs]
        wait_raised(cluster)
        create = (*Messages.CREATE, *spread(cluster.nodes[0].client().cmd))
        ask(cluster, [create, ('ACL', 'SETUSER', 'backup', 'on', '>secret', '%R~*', '+cluster.backup')])
        self.bulk = Keys(cluster.nodes, 0, MEGABYTES << 20)
        self.bulk.fill()
        report(f'stored {MEGABYTES} MB')

    @contextlib.contextmanager
    def clients(self, cluster):
        with contextlib.ExitStack() as stack:
            stack.callback(cluster.gateway(**SECRET).kill)
            for journal in self.journals:
                stack.enter_context(journal.running(cluster))
            self.wait_for_writes()
            yield

    def wait_for_writes(self):
        now = time.time()
        for journal in self.journals:
            wait_for(f'new {journal.name}', lambda journal=journal: journal.has_written(now), PATIENCE_SECONDS)

    def kill_leaders(self, cluster):
        """Also overwrites the bulk of the data meanwhile, at up to 1 % or 1 MB a second."""
        with Repeating(self.bulk.step, 25 / max(MEGABYTES, 100)):
            for _ in range(KILLS):
                wait_redundant(cluster)
                leader_of_database_0(cluster).kill()
                self.wait_for_writes()
                start(cluster)
        self.jobs.wait_for_restored(cluster)
        report('killed and restarted leaders')

    def compare(self, cluster, cut):
        self.bulk.nodes, self.bulk.client = itertools.cycle(cluster.nodes), None
        report(', '.join([*(journal.compare(cluster, cut) for journal in self.journals), self.bulk.verify()]))

    @staticmethod
    def recover_one_database(cluster, archiver):
        with cluster.gateways[0].client(timeout=60) as client:
            client.cmd('SELECT', 2)
            retry(client.cmd, 'MSET', 'lost', 'old', 'reused', 'old')
            until = datetime.datetime.fromtimestamp(archiver.catch_up() / 1000, datetime.timezone.utc)
            retry(client.cmd, 'FLUSHDB')
            retry(client.cmd, 'SET', 'reused', 'new')
            archiver.catch_up()
            output = tool('import', archiver.path, '--until', until.isoformat(timespec='milliseconds'), '--source-db', '2',
                          '--nodes', addresses(cluster), code=1)
            assert 'collision: db2 "reused"' in output
            assert retry(client.cmd, 'MGET', 'lost', 'reused') == ['old', 'new']
        report('recovered one database')

    def undo_a_flush(self, old, new):
        with archiver_of(old) as archiver, self.clients(old):
            lose_a_segment(archiver)
            self.recover_one_database(old, archiver)
            self.kill_leaders(old)
            second = math.ceil(archiver.catch_up() / 1000)
            wait_for('the next second', lambda: time.time() > second)
            ask(old, [('FLUSHALL',)])
            assert ask(old, [('EXISTS', 'key:0')]) == [0]
            self.wait_for_writes()
            archiver.catch_up()
        assert any('flushall' in node.log().lower() for node in old.nodes), 'the flush left no audit line'
        deletions = json.loads(tool('inspect', archiver.path, '--json', code=65))['deletions']  # It reports the lost segment.
        flush = next(row for row in deletions if row['command'] == 'FLUSHALL')
        until = time.strftime('%F %T +00:00', time.gmtime(second))
        check = 'restore', archiver.path, '--check'
        tomorrow = time.strftime('%F %T +00:00', time.gmtime(second + 86400))
        assert 'future' in tool(*check, '--until', tomorrow, code=65, env=old.nodes[0].env)
        assert 'replayed FLUSHALL' in tool(*check, env=old.nodes[0].env)
        assert 'replayed FLUSHALL' not in tool(*check, '--until', until, env=old.nodes[0].env)
        destroy(old)
        instant = restored_instant(tool('restore', archiver.path, '--until', until, env=new.nodes[0].env))
        assert instant == max(mark for mark in marks_of(archiver) if mark <= second) <= seconds_of(flush['restore_until'])
        start_with_lock_pause(new)
        report(f'restored to {second - instant:.2f} s before the second of the flush')
        self.compare(new, cut_at(instant, archiver))

    def survive_a_disaster(self, old, new):
        copy = f'{new.base}/copy'
        with archiver_of(old) as archiver, Standby(copy, new.nodes[:1]) as standby:
            with self.clients(old):
                archiver.catch_up()
                with Repeating(lambda: ship(archiver.path, copy), 0.2):
                    self.kill_leaders(old)
                    standby.wait_until(archiver.catch_up())
                self.wait_for_writes()  # These writes and their tokens never reach the standby.
                archiver.kill()
                lost_at = time.time()
                destroy(old)
            assert 'may still grant locks' in tool('promote', '--timeout', '100ms', code=1, env=new.nodes[0].env)
            instant = restored_instant(standby.promote('--old-cluster-stopped'))
        *_, shipped = json.loads(tool('inspect', copy, '--json'))['restorable']
        assert instant == seconds_of(shipped['until']), 'the standby has not used all that it received'
        start_with_lock_pause(new)
        report(f'promoted the standby, which lacks the last {lost_at - instant:.1f} s')
        self.compare(new, cut_at(instant, archiver, disaster=True))

    def switch_to_shards(self, old, new):
        copy = f'{new.base}/copy'
        assert 'no archiver' in tool('switch', '--nodes', addresses(old), code=1)
        with archiver_of(old) as archiver, Standby(copy, new.nodes, '--shards', str(SHARDS)) as standby, self.clients(old):
            first = archiver.catch_up()
            with Repeating(lambda: ship(archiver.path, copy), 0.2):
                self.kill_leaders(old)
                standby.wait_until(first)
                assert not any(node.metric('synaxis_cross_slot_total') for node in old.nodes)
                wait_redundant(old)
                check = 'promote', '--check', '--nodes', addresses(old)
                standby.commands[-1].kill()
                assert 'does not answer' in tool(*check, code=1, env=new.nodes[0].env)
                standby.commands[-1].start()
                standby.wait_until(archiver.catch_up())
                tool(*check, env=new.nodes[0].env)
                leader = old.leader()
                tool('switch', '--nodes', addresses(old), '--timeout', f'{PATIENCE_SECONDS}s')
                sealed = time.time()
                leader.kill()
                standby.promote('--nodes', addresses(old), '--timeout', f'{PATIENCE_SECONDS}s')
            start(new)
            report(f'switched in {time.time() - sealed:.1f} s')
            leader.start()
            wait_for('the old leader to listen', leader.client, PATIENCE_SECONDS)
            for node, command in itertools.product(old.nodes + old.gateways,
                                                   ['GET key:0', 'SET a b', 'LOCK.ACQUIRE a SHARED', 'QUEUE.PUBLISH orders a']):
                expect_error('SEALED', retry, node.client(timeout=60).cmd, *command.split(), timeout=PATIENCE_SECONDS)
        destroy(old)
        self.compare(new, Cut(math.inf, sealed))
        states = text(ask(new, [('CACHE.STATE', f'key:{number}') for number in range(200)]))
        assert len({as_map(state)['group'] for state in states}) == SHARDS

    def carry_on(self, cluster):
        with self.clients(cluster):
            self.kill_leaders(cluster)
        self.compare(cluster, Cut(math.inf, math.inf))


def test_a_flush_a_disaster_and_a_switch_to_six_sharded_nodes():
    needs_raft('there is no archive')
    with contextlib.ExitStack() as stack:
        first, restored, promoted, sharded = (stack.enter_context(GatewayCluster(count, env=SETTINGS, start=False)) for count in (3, 3, 3, 6))
        start(first)
        drill = Drill(first)
        drill.undo_a_flush(first, restored)
        drill.survive_a_disaster(restored, promoted)
        drill.switch_to_shards(promoted, sharded)
        drill.carry_on(sharded)


if __name__ == '__main__':
    test_a_flush_a_disaster_and_a_switch_to_six_sharded_nodes()
    print('drill: passed')
