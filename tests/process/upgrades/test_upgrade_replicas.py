"""Replicas of two releases apply each other's log entries and reach the same state.

To read a node's own state, the tests make it the leader of every group.
"""
import json

from harness import BINARY, CALM, Cluster, released, retry, wait_for, wait_raised
from resp import encode
from support import compat_contents, compat_version_10, compat_version_11, compat_version_12, compat_version_9
from support.compat_data import answer, make_snapshots, matches, speaker, steady, tags_of
from support.upgrades import lead_all, start_as, stop
from traits import traits

TRAITS = traits(tier='full')


def ask(node, commands, keys):
    """Returns the replies from this node's own state machines. Cached copies of `keys` are invalidated first."""
    lead_all(node)
    with node.client(proto=3, timeout=30) as client:
        for key in keys:
            retry(client.cmd, 'CACHE.INVALIDATE', key)
        answers = [answer(client, command) for command in commands]
    for command, reply in zip(commands, answers):
        if command[0] == 'CACHE.GET':
            reply.pop('state')  # This field describes the node's cached copy, so it may differ.
    return answers


def differ(commands, one, other, names):
    """Describes the replies that differ. `one` must come from the older release, because a newer one may add fields."""
    return [f'{" ".join(map(str, command))}\n    {names[0]} {json.dumps(a)}\n    {names[1]} {json.dumps(b)}'
            for command, a, b in zip(commands, one, other) if not matches(steady(command, a, {}), b)]


def replicas_agree(cluster, older, tags, times):
    say = speaker(cluster.nodes[0])
    commands = compat_contents.questions(say, tags, times) + [command for when in times for command in compat_contents.passed(when, tags)]
    keys = {command[1] for command in commands if command[0] in ('GET', 'CACHE.GET')}
    answers = {node.name: ask(node, commands, keys) for node in cluster.nodes}
    first = answers.pop(older.name)
    for name, those in answers.items():
        wrong = differ(commands, first, those, (older.name, name))
        assert not wrong, f'{len(wrong)} answers differ\n' + '\n'.join(wrong[:10])


def test_upgrade_replicas_of_two_programs_agree():
    """Each release forwards requests to the other, and writes log entries that the other applies."""
    old = released()
    with Cluster(3, env=CALM, start=False, sharded=True) as cluster:
        start_as(cluster, old)
        wait_raised(cluster)
        newer, older, _ = cluster.nodes
        newer.terminate()
        newer.start(BINARY)
        cluster.wait_ready()
        tags = tags_of(speaker(newer), 6)[:3]
        times = ()
        for when, asked, leader in (('written by the older', newer, older), ('written by the newer', older, newer)):
            for write in (compat_contents.all_of, compat_contents.passing):
                lead_all(leader)
                write(speaker(asked), when, tags)
            times += (when,)
            replicas_agree(cluster, older, tags, times)


def test_replicas_of_two_programs_agree_on_pauses():
    """Each release applies the pauses that the other has recorded."""
    old = released()
    with Cluster(2, env={**CALM, **compat_version_9.PAUSE_SETTINGS}, start=False) as cluster:
        start_as(cluster, old)
        say = speaker(cluster.nodes[0])
        wait_raised(cluster)
        stop(cluster.nodes[1])
        cluster.nodes[1].start(BINARY)
        cluster.wait_ready()
        say('LOCK.ACQUIRE', 'clock', 'EXCLUSIVE', 'OWNER', 'holder', 'TTL', compat_contents.DAY_MS)
        for leader in cluster.nodes:
            lead_all(leader)
            compat_version_10.pause(cluster.nodes[0], say)
            compat_version_9.outlast_short_lock(say)
        commands = compat_version_9.pause_questions()
        wrong = differ(commands, *(ask(node, commands, ['progress']) for node in cluster.nodes), (old, BINARY))
        assert not wrong, '\n'.join(wrong)


@traits(tier='extended')
def test_replicas_of_two_programs_agree_on_queues():
    """At the older cluster version, each release forwards the commands of workers and operators to the other."""
    old, contents = released(), (compat_version_10, compat_version_11, compat_version_12)
    with Cluster(2, env={**CALM, 'GROUPS': '1'}, start=False) as cluster:
        start_as(cluster, old)
        wait_raised(cluster)
        older, newer = cluster.nodes
        stop(newer)
        cluster.start()
        for when, asked, leader in (('early', older, newer), ('late', newer, older)):
            lead_all(leader)
            for module in contents:
                module.fill(speaker(asked), when)
        commands = [command for module in contents for command in module.questions()]
        wrong = differ(commands, *(ask(node, commands, []) for node in cluster.nodes), (old, BINARY))
        assert not wrong, '\n'.join(wrong)


def test_upgrade_and_back_with_every_record():
    """Until the cluster version is raised, the older release can read all snapshots and log entries of this binary."""
    old = released()
    with Cluster(1, env=CALM, start=False, sharded=True) as cluster:
        node = cluster.nodes[0]
        start_as(cluster, old)
        wait_raised(cluster)
        assert node.terminate() == 0
        cluster.start()
        say = speaker(node)
        tags = tags_of(say, 2)
        say('LOCK.ACQUIRE', 'busy', 'EXCLUSIVE', 'OWNER', 'holder', 'TTL', compat_contents.DAY_MS)
        with node.client() as patient:
            patient.send(encode('LOCK.ACQUIRE', 'busy', 'SHARED', 'OWNER', 'patient', 'WAIT', 'FOREVER', 'IDEM', 'patient'))
            wait_for('the waiter', lambda: say('LOCK.INFO', 'busy')['queue_length'] == 1)
            compat_contents.all_of(say, 'early', tags)
            compat_contents.passing(say, 'early', tags)
            make_snapshots(say, cluster.nodes, tags)
            compat_contents.all_of(say, 'late', tags)
            commands = compat_contents.questions(say, tags) + compat_contents.passed('early', tags)
            commands += [['SESSION.CREATE', 'TTL', compat_contents.DAY_MS, 'NAME', f'{when} worker', 'IDEM', f'{when} session'] for when in ('early', 'late')]
            commands += [['QUEUE.PUBLISH', f'{when}:jobs', 'job 3', 'KEY', 'customer 3', 'ID', f'{when} 3'] for when in ('early', 'late')]
            answers = [answer(node.client(proto=3), command) for command in commands]
            node.kill()
        for binary in (old, BINARY):
            node.start(binary)
            cluster.wait_ready()
            with node.client(proto=3, timeout=30) as client:
                after = [answer(client, command) for command in commands]
            wrong = differ(commands, after, answers, (old, 'before')) if binary == old else differ(commands, answers, after, ('before', binary))
            assert not wrong, f'{len(wrong)} answers differ\n' + '\n'.join(wrong[:10])
            assert node.terminate() == 0
