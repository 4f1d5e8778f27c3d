"""Today's libraries read and run the jobs that a release's libraries stored (compat_version_12.py)."""
import json
import os

from harness import CALM, ROOT, Cluster
from support import node_library
from support.backups import check_restored, restore, tool
from support.compat_data import agree, data_sets, matches, open_stored, speaker, stored_backup
from support.compat_version_12 import LANGUAGES, TIMES, run_shop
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


def check_jobs_are_read(node):
    """Each library reads the jobs of both. For its own, it reports every field as the release's library did."""
    jobs, recorded = read_hash(node, 'jobs'), read_hash(node, 'statuses')
    for language in LANGUAGES:
        found = read_statuses(node, language, jobs, STORED)
        for when in TIMES:
            assert matches(recorded[f'{when}-{language}'], found), (recorded[f'{when}-{language}'], found)


def check_jobs_are_run(node):
    """The library that enqueued them runs the early jobs, and the other one runs the late jobs."""
    jobs = read_hash(node, 'jobs')
    for queue, when, language in QUEUES:
        [other] = set(LANGUAGES) - {language}
        ids = jobs[queue]
        run_shop(CLIENTS, language if when == 'early' else other, node, 'finish', queue, ids['retrying'], ids['delayed'])
        # Two more jobs have results, one from each chain. The second was enqueued just now.
        offsets = sorted(int(key.rsplit(':', 1)[1]) for key in speaker(node)('KEYS', f'{{{queue}}}:task:0:*[0-9]'))
        ids['chained before'], ids['chained now'] = (id for offset in offsets if (id := f'{queue}:0:{offset}') not in ids.values())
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


@traits(tier='full')
def test_jobs_run_before_the_upgrade():
    for path in paths_of('tasks'):
        cluster, (stored, _) = open_stored(path)
        with cluster:
            start_at_the_floor(cluster)
            agree(cluster, stored, f'{path}, before CLUSTER.UPGRADE')
            check_jobs_are_read(cluster.nodes[0])
            check_jobs_are_run(cluster.nodes[0])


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
