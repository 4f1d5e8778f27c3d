"""`synaxis rescue` starts a new cluster from one node's disk, after the other disks are lost for good."""
import json
import os
import shutil

from harness import Cluster, acquire, expect_error, needs_raft, retry, wait_for
from proxy import ProxiedCluster
from support.backups import consume_all, files_of, fill, flip, rescue, tool
from support.compat_data import data_sets, open_stored, speaker, tags_of
from support.layouts import fill as fill_services, typed
from traits import traits

TRAITS = traits(tier='full', on_disk=True)


def wait_caught_up(cluster, survivor, cut_off_from=None):
    """Waits until the survivor has applied all that is committed in its groups. It need not be in a write's majority.

    Groups whose leader is the node `cut_off_from` are left out.
    """
    views = [speaker(node)('CLUSTER.GROUPS') for node in cluster.nodes]
    committed = [max(group['commit_index'] for group in replicas) for replicas in zip(*views)]
    say = speaker(survivor)

    def caught_up():
        unreachable = speaker(cut_off_from)('CLUSTER.GROUPS') if cut_off_from else []
        left_out = {group['group'] for group in unreachable if group['role'] == 'LEADER'}
        return all(group['role'] == 'NONE' or group['group'] in left_out or group['applied_index'] >= index
                   for group, index in zip(say('CLUSTER.GROUPS'), committed))
    wait_for(f'{survivor.name} to catch up', caught_up)


@traits(tier='extended')
def test_the_survivor_of_three_begins_a_cluster():
    needs_raft('one node alone proves nothing')
    with Cluster(3) as old, Cluster(names=['s1', 's2', 's3'], start=False) as new:
        say = speaker(old.nodes[0])
        fill(say)
        held = acquire(old.nodes[0].client(), 'payroll', 'OWNER', 'alice', 'TTL', 600000)
        survivor = old.nodes[2]
        wait_caught_up(old, survivor)
        for node in old.nodes:
            node.kill()
        for node in old.nodes[:2]:
            shutil.rmtree(node.data)
        before = sorted(os.listdir(survivor.data))
        told = rescue(survivor.data, new, code=2)
        assert 'may be missing' in told and 'use --yes' in told and not os.path.exists(new.nodes[0].data)
        told = rescue(survivor.data, new, '--yes')
        assert 'they will join it' in told
        assert sorted(os.listdir(survivor.data)) == before
        new.start()
        say = speaker(new.nodes[1])
        assert [say('GET', f'key{i}') for i in range(200)] == [f'value{i}' for i in range(200)]
        expect_error('LOCKED', retry, new.nodes[1].client().cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')
        lock = acquire(new.nodes[2].client(), 'other', 'OWNER', 'bob')
        assert int(lock['token']) > int(held['token']) + 2 ** 40
        assert say('QUEUE.INFO', 'jobs')['partitions']


def test_a_lone_survivor_accepts_writes_once_the_others_are_removed():
    needs_raft('one node alone proves nothing')
    with Cluster(3) as old, Cluster(3, start=False) as new:
        speaker(old.nodes[0])('SET', 'key', 'old')
        wait_caught_up(old, old.nodes[0])
        for node in old.nodes:
            node.kill()
        rescue(old.nodes[0].data, new, '--yes')
        survivor = new.nodes[0]
        survivor.start()
        wait_for('a leader', lambda: 'once more replicas have joined' in str(survivor.request('GET', '/health')))
        for node in new.nodes[1:]:
            tool('cluster', 'remove', node.name, '--nodes', f'127.0.0.1:{survivor.resp}')
        assert speaker(survivor)('SET', 'key', 'new', 'GET') == 'old'


def test_a_lock_pause_protects_a_lock_that_the_survivor_missed() -> None:
    needs_raft('one node alone proves nothing')
    with Cluster(3) as old, Cluster(3, start=False) as plain, Cluster(3, {'LOCK_TTL': '1h'}, start=False) as paused:
        say, survivor = speaker(old.nodes[0]), old.nodes[2]
        known = acquire(old.nodes[0].client(), 'known', 'TTL', 600000)
        wait_caught_up(old, survivor)
        survivor.kill()
        say('LOCK.ACQUIRE', 'missed', 'EXCLUSIVE', 'OWNER', 'alice', 'TTL', 600000)
        for node in old.nodes[:2]:
            node.kill()

        rescue(survivor.data, plain, '--yes')
        plain.start()
        acquire(plain.nodes[0].client(), 'missed', 'OWNER', 'bob')

        told = tool('rescue', survivor.data, '--yes', env=paused.nodes[0].env)
        assert 'no new lock for 3600 s' in told and 'warning' not in told, told
        paused.start()
        assert 'was restored' in expect_error('LOCKED', acquire, paused.nodes[0].client(), 'missed', 'OWNER', 'bob')
        assert speaker(paused.nodes[0])('LOCK.RENEW', 'known', known['lock_id']) == 1


@traits(tier='default')
def test_a_directory_is_not_rescued_onto_itself():
    with Cluster(1, start=False) as cluster:
        os.mkdir(cluster.nodes[0].data)
        assert 'mv ' in rescue(cluster.nodes[0].data, cluster, '--yes', code=2)


def test_what_a_damaged_disk_has_left():
    """Unreadable messages are dropped, and do not block consumers."""
    needs_raft('one node alone proves nothing')
    for path in data_sets('one'):
        old, _ = open_stored(path)
        with old, Cluster(1, start=False) as new:
            node = old.nodes[0]
            for backlog in files_of(node, 'back-'):
                flip(backlog, os.path.getsize(backlog) // 2)
            assert 'checksum' in rescue(node.data, new, code=2)
            assert 'messages could not be read' in rescue(node.data, new, '--yes')
            new.start()
            say = speaker(new.nodes[0])
            assert say('LOCK.INFO', 'early:orders')['holders'][0]['owner'] == 'clerk'
            while True:
                came = say('QUEUE.CONSUME', 'early:backlog', 'GROUP', 'anew', 'CONSUMER', 'c', 'COUNT', 100, 'BLOCK', 300) or []
                for message in came:
                    say('QUEUE.ACK', 'early:backlog', 'GROUP', 'anew', message['receipt'])
                if not came:
                    break


def test_a_survivor_that_had_not_every_group():
    """Each of five nodes hosts only some groups. The survivor lacks group 0, which is rebuilt from its groups."""
    needs_raft('one node alone proves nothing')
    with Cluster(5, sharded=True) as old, Cluster(1, start=False) as new:
        placed = old.wait_placed()
        say = speaker(old.nodes[0])
        fill(say)
        survivor = next(node for node in old.nodes if node.name not in placed[0])
        keys = {f'key{i}': say('CACHE.STATE', f'key{i}')['group'] for i in range(200)}
        wait_caught_up(old, survivor)
        for node in old.nodes:
            node.terminate()
        told = rescue(survivor.data, new, '--yes')
        assert 'all of group 0' in told
        new.start()
        say = speaker(new.nodes[0])
        for key, group in keys.items():
            assert say('GET', key) == (f'value{key[3:]}' if survivor.name in placed[group] else None), (key, group)
        assert 'jobs' in str(say('QUEUE.LIST'))
        assert say('QUEUE.PUBLISH', 'jobs', 'goes on', 'KEY', 'k1')


def test_consumers_continue_after_the_topic_directory_was_lost():
    """The partitions remember generations of the consumer group that the rebuilt directory has never issued."""
    needs_raft('one node alone proves nothing')
    with Cluster(5, sharded=True) as old, Cluster(1, start=False) as new:
        placed = old.wait_placed()
        say = speaker(old.nodes[0])
        say('QUEUE.CREATE', 'jobs', 'PARTITIONS', len(placed))
        for consumer in 'abc':
            say('QUEUE.CONSUME', 'jobs', 'GROUP', 'billing', 'CONSUMER', consumer)
            say('QUEUE.LEAVE', 'jobs', 'GROUP', 'billing', 'CONSUMER', consumer)
        survivor = next(node for node in old.nodes if node.name not in placed[0])
        wait_caught_up(old, survivor)
        for node in old.nodes:
            node.terminate()
        assert 'all of group 0' in rescue(survivor.data, new, '--yes')
        new.start()
        say = speaker(new.nodes[0])
        for i in range(100):
            say('QUEUE.PUBLISH', 'jobs', f'job{i}', 'KEY', f'k{i}')
        assert len(consume_all(say, 'jobs', 'billing')) == 100


def test_a_session_ends_with_locks_that_the_survivors_group_0_never_heard_of():
    """The survivor cannot hear group 0's leader, so it misses the entries that say which groups a session has used."""
    needs_raft('one node alone proves nothing')
    with ProxiedCluster(3, sharded=True) as old, Cluster(1, start=False) as new:
        say = speaker(old.nodes[0])
        wait_for('every node to lead a group', lambda: {node.name for node in old.nodes} <= {
            group['leader'] for group in say('CLUSTER.GROUPS')[1:]})
        resources = [f'{{{tag}}}report' for tag in tags_of(say, len(say('CLUSTER.GROUPS')))]
        session = say('SESSION.CREATE', 'TTL', 600000)
        leader = old.leader()
        survivor, third = (node for node in old.nodes if node is not leader)
        wait_caught_up(old, survivor)
        old.proxy.set(leader.name, survivor.name, hold=True)
        say = speaker(third)
        for resource in resources:
            say('LOCK.ACQUIRE', resource, 'EXCLUSIVE', 'SESSION', session)
        wait_caught_up(old, survivor, cut_off_from=leader)
        for node in (survivor, leader, third):
            node.kill()
        rescue(survivor.data, new, '--yes')
        new.start()
        say = speaker(new.nodes[0])

        def held():
            return [resource for resource in resources if say('LOCK.INFO', resource)['holders']]
        assert held()
        say('SESSION.END', session)
        wait_for("the session's locks to be released", lambda: not held())


@traits(tier='default')
def test_a_survivor_that_served_the_queue_alone():
    types = {'lock1': 'lock_manager', 'queue2': 'queue_node', 'cache3': 'cache_node'}
    needs_raft('one node alone proves nothing')
    with typed(types) as old, Cluster(1, start=False) as new:
        fill_services(old.nodes[0])
        for node in old.nodes:
            node.terminate()
        shown = json.loads(tool('inspect', old.nodes[1].data, '--json'))
        assert [(row['topic'], row['messages']) for row in shown['topics']] == [('mail', 20)] and 'locks' not in shown, shown
        assert 'all of group 0' in rescue(old.nodes[1].data, new, '--yes')
        new.start()
        say = speaker(new.nodes[0])
        assert say('QUEUE.INFO', 'mail')['messages'] == 20
        assert say('QUEUE.PUBLISH', 'mail', 'goes on')
        assert say('SET', 'key1', 'anew') == 'OK' and acquire(new.nodes[0].client(), 'payroll', 'OWNER', 'bob')
