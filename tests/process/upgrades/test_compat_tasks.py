"""Today's libraries read and run the jobs that a release's libraries stored (compat_version_12.py), and work beside them."""
import contextlib
import itertools
import json
import os
import subprocess
import sys

from harness import CALM, ROOT, SLOW, Cluster, released
from libraries.test_library_releases import LAST_RELEASE, node_of
from support import node_library
from support.backups import check_restored, restore, tool
from support.compat_data import data_sets, matches, open_stored, speaker, stored_backup
from support.compat_version_12 import LANGUAGES, TIMES, run_shop
from support.python_client_help import PATIENCE, addresses, one_node, raises, synaxis
from support.task_workers import Project
from support.upgrades import raise_version, start_at_the_floor
from traits import traits

TRAITS = traits(tier='extended')

CLIENTS = os.path.join(ROOT, 'clients')
# The state and the result of each job when it was stored.
STORED = {'succeeded': ('succeeded', {'url': 'größe.png', 'width': 640}), 'chaining': ('succeeded', 'paid'), 'failed': ('failed', None),
          'cancelled': ('cancelled', None), 'retrying': ('retrying', None), 'delayed': ('delayed', None), 'ready': ('ready', None),
          'urgent': ('ready', None)}
# The results of the jobs that were waiting.
RESULTS = {'retrying': 'second attempt', 'delayed': {'url': 'delayed.png'}, 'ready': {'url': 'ready.png', 'width': 320}, 'urgent': 'paid'}
QUEUES = [(f'{when}-{language}', when, language) for when in TIMES for language in LANGUAGES]
UPGRADE_ADVICE = r'tasks and call\(\) need cluster version 13: upgrade the cluster'
FLEET = '''
import json, sys, synaxis
app = synaxis.Tasks(retries=0)
ship = app.task(lambda order: print('shipped', order), name='ship')
charge = app.task(lambda order: ship.chain(order) or f'paid {order}', name='charge')
mode, *arguments = sys.argv[1:]
if mode == 'enqueue':
    print(charge.enqueue(*arguments).id)
elif mode == 'work':
    app.work(until_empty=True)
else:
    print(json.dumps([[status.state, status.result] for status in (app.job(id).wait(60) for id in arguments)]))
'''


def paths_of(name):
    node_library.build()
    paths = data_sets(name)
    assert paths
    return paths


def read_hash(node, key):
    return {queue: json.loads(text) for queue, text in speaker(node)('HGETALL', key).items()}


def read_statuses(node, language, jobs, expected):
    """Checks the state and the result of every queue's jobs with one library, and returns their statuses by ID."""
    found = run_shop(CLIENTS, language, node, 'status', *(id for ids in jobs.values() for id in ids.values()))
    for queue, ids in jobs.items():
        outcomes = {label: (found[id]['state'], found[id].get('result')) for label, id in ids.items()}
        assert outcomes == expected, (language, queue, outcomes)
    return found


def known_fields(status):
    """Returns the fields of a stored status that must be unchanged. The queue describes a failure, in its own words."""
    names = ('id', 'state', 'attempts') if status['state'] == 'failed' else status.keys() - {'error'}
    return {name: status[name] for name in names if status[name] is not None}


def check_jobs_are_read(node):
    """Each library reads the jobs of both. For its own, it reports what the release's library did."""
    jobs, recorded = read_hash(node, 'jobs'), read_hash(node, 'statuses')
    for language in LANGUAGES:
        found = read_statuses(node, language, jobs, STORED)
        for id, status in (pair for when in TIMES for pair in recorded[f'{when}-{language}'].items()):
            assert matches(known_fields(status), found[id]), (status, found[id])
            assert not status.get('error') or found[id]['error']['message'] in status['error']['message'], (status, found[id])


def check_jobs_are_run(node):
    """The library that enqueued them runs the early jobs, and the other one runs the late jobs."""
    jobs = read_hash(node, 'jobs')
    for queue, when, language in QUEUES:
        [other] = set(LANGUAGES) - {language}
        ids = jobs[queue]
        run_shop(CLIENTS, language if when == 'early' else other, node, 'finish', queue, ids['retrying'], ids['delayed'])
        # Two more jobs have results, one from each chain. The second was enqueued just now.
        ids['chained before'] = next(id for offset in itertools.count() if (id := f'{queue}:0:{offset}') not in ids.values())
        ended = speaker(node)('QUEUE.SCAN', queue, 'CURSOR', 0, 'STATE', 'ended')['messages']
        [ids['chained now']] = {row['id'] for row in ended} - {*ids.values()}
    results = {**RESULTS, 'chained before': {'url': 'receipt 7'}, 'chained now': {'url': 'receipt 8'}}
    for language in LANGUAGES:
        read_statuses(node, language, jobs, {**STORED, **{label: ('succeeded', result) for label, result in results.items()}})


def outlast_the_upgrade(name):
    for path in paths_of(name):
        cluster, (stored, continued) = open_stored(path)
        with cluster:
            start_at_the_floor(cluster)
            raise_version(cluster, stored, continued)
            check_jobs_are_read(cluster.nodes[0])
            check_jobs_are_run(cluster.nodes[0])


def test_jobs_and_results_outlast_the_upgrade():
    outlast_the_upgrade('tasks')


@traits(tier='full')
def test_jobs_and_results_outlast_the_upgrade_under_pbft():
    outlast_the_upgrade('tasks_pbft')


def check_upgrade_is_asked_for(node, queue, **options):
    with contextlib.closing(synaxis.Tasks(addresses(node), queue=queue, **options)) as app:
        task, job = app.task(len), app.job(f'{queue}:0:0')
        for use in (lambda: task.enqueue(''), job.status, lambda: job.result(PATIENCE), lambda: app.work(until_empty=True),
                    lambda: app.client.queue(queue).call('job')):
            with raises(synaxis.RefusedError, UPGRADE_ADVICE):
                use()


def test_the_last_release_is_asked_to_upgrade():
    with node_of(LAST_RELEASE) as node:
        check_upgrade_is_asked_for(node, 'tasks')
        assert speaker(node)('QUEUE.PEEK', 'tasks', 0, 0) == []


@traits(tier='full')
def test_jobs_wait_for_the_upgrade():
    for path in paths_of('tasks'):
        cluster, (stored, continued) = open_stored(path)
        with cluster:
            start_at_the_floor(cluster)
            check_upgrade_is_asked_for(cluster.nodes[0], QUEUES[0][0], timeout=5 * SLOW)  # The library first waits for the version.
            raise_version(cluster, stored, continued)
            check_jobs_are_run(cluster.nodes[0])


def test_a_fleet_with_both_releases_loses_no_job():
    released(LAST_RELEASE)  # This skips the test if the history lacks that commit.
    with one_node() as (node, _):
        new = Project([node], sys.executable, {'fleet.py': FLEET})
        old = Project([node], sys.executable, {}, PYTHONPATH=f'{new.folder}/clients/python')
        archive = subprocess.check_output(['git', 'archive', LAST_RELEASE, 'clients/python'], cwd=ROOT)
        subprocess.run(['tar', '-x', '-C', new.folder], input=archive, check=True)
        ids = []
        for number, (worker, producer) in enumerate(itertools.product((old, new), repeat=2)):
            ids.append(producer.run('fleet.py', 'enqueue', str(number)).strip())
            assert worker.run('fleet.py', 'work') == f'shipped {number}\n'
        paid = [['succeeded', f'paid {number}'] for number in range(4)]
        assert json.loads(new.run('fleet.py', 'read', *ids)) == paid
        assert json.loads(old.run('fleet.py', 'read', *ids)) == paid[:2] + [['unknown', None]] * 2


@traits(tier='full')
def test_jobs_are_restored_from_a_backup():
    for path in paths_of('tasks'):
        old, (stored, _) = open_stored(path)
        with old, Cluster(1, env=CALM, start=False) as new:
            restore(stored_backup(path, old.base), new)
            check_restored(path, new, stored)
            check_jobs_are_read(new.nodes[0])
            check_jobs_are_run(new.nodes[0])


@traits(tier='full')
def test_jobs_are_restored_from_an_archive():
    for path in paths_of('tasks'):
        old, (stored, _) = open_stored(path)
        with old, Cluster(1, env=CALM, start=False) as new:
            archive = os.path.join(old.base, 'archive')
            tool('restore', archive, '--lock-pause', '0', env=new.nodes[0].env)
            check_restored(archive, new, stored)
            check_jobs_are_read(new.nodes[0])
            check_jobs_are_run(new.nodes[0])
