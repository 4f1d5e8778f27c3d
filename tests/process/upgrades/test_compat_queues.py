"""The messages, receipts, schedules and archives that a release stored stay valid (compat_version_10.py)."""
import json
import os

from harness import Cluster, expect_error
from queues.test_schedules import SCRIPT, schedules
from resp import as_map
from support.backups import check_restored, tool
from support.compat_data import data_sets, open_stored, speaker
from support.compat_version_10 import INTERVAL_MS, SCHEDULE_STORE
from support.upgrades import converse, raise_version, start_at_the_floor
from traits import traits

TRAITS = traits(tier='extended')


def paths_of(name):
    paths = data_sets(name)
    assert paths
    return paths


def check_schedules_continue(cluster):
    """The next occurrence is published as it was defined, and the last one is not repeated."""
    say, stored = speaker(cluster.nodes[0]), {row['name']: row for row in schedules(cluster)}
    for when in ('early', 'late'):
        assert {'cron': '30 2 * * *', 'tz': 'Europe/Berlin', 'payload': 'report'}.items() <= stored[f'{when} nightly'].items(), stored
        often = stored[f'{when} often']
        definition = often['name'], INTERVAL_MS, '', often['tz'], 'ping', often['priority'], 'to', 'ann'
        release = say('EVAL', SCRIPT, 2, SCHEDULE_STORE, 'reports', 'define', *definition, often['last_ms'])
        assert f'"order":["{release}"]' in str(say('XRANGE', SCHEDULE_STORE, '-', '+')), 'the definition is the stored one'
        for now, status in ((often['last_ms'], 'waiting'), (often['last_ms'] + INTERVAL_MS, 'published')):
            reply = as_map(say('EVAL', SCRIPT, 2, SCHEDULE_STORE, 'reports', 'tick', often['name'], often['tz'], now, '[0]',
                               '', '', release, 1000, now))
            assert reply['status'] == status, reply
        [message] = say('QUEUE.PEEK', *reply['id'].split(':'))
        assert (message['payload'], message['headers']) == ('ping', {'schedule': often['name'], 'scheduled_ms': str(now), 'to': 'ann'}), message


def continue_after_the_upgrade(name):
    for path in paths_of(name):
        cluster, (stored, continued) = open_stored(path)
        assert {reply for command, reply in stored['do'] if command[0] in ('QUEUE.EXTEND', 'QUEUE.ACK', 'QUEUE.NACK')} == {1}
        with cluster:
            start_at_the_floor(cluster)
            raise_version(cluster, stored, continued)
            check_schedules_continue(cluster)


@traits(tier='full')
def test_workers_continue_before_the_upgrade():
    for path in paths_of('queues'):
        converse(path)


def test_receipts_and_schedules_outlast_the_upgrade():
    continue_after_the_upgrade('queues')


@traits(tier='full')
def test_receipts_and_schedules_outlast_the_upgrade_under_pbft():
    continue_after_the_upgrade('queues_pbft')


def test_an_archive_is_restored():
    """The restore replays the archived log, and compares its state with the digests that the release recorded."""
    for path in paths_of('queues'):
        old, (stored, _) = open_stored(path)
        with old, Cluster(1, start=False) as whole, Cluster(1, start=False) as earliest:
            archive = os.path.join(old.base, 'archive')
            tool('restore', archive, env=whole.nodes[0].env)
            check_restored(archive, whole, stored)
            check_schedules_continue(whole)

            [span] = json.loads(tool('inspect', archive, '--json'))['restorable']
            tool('restore', archive, '--until', span['from'], env=earliest.nodes[0].env)
            earliest.start()
            assert sorted(row['name'] for row in schedules(earliest)) == ['early nightly', 'early often']
            expect_error('NOTOPIC', speaker(earliest.nodes[0]), 'QUEUE.INFO', 'late:plain')
