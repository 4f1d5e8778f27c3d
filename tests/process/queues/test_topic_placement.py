"""Tests which Raft groups a topic's partitions get: by default, with SPREAD and with COLOCATE."""
import contextlib
import json
from collections.abc import Callable
from typing import Any

from backups.test_rescue import wait_caught_up
from harness import Cluster, expect_error, needs_raft, released, wait_for, wait_raised
from support.backups import back_up, rescue, restore, tool
from support.compat_data import speaker
from support.gateways import behind_gateways
from support.upgrades import replace_all
from traits import traits

TRAITS = traits(pbft=True)

Say = Callable[..., Any]
GROUPS = 4
SETTINGS = {'GROUPS': str(GROUPS), 'NUM_PARTITIONS': str(GROUPS)}
EVERYWHERE = set(range(GROUPS))


def groups_of(say: Say, topic: str) -> set[int]:
    info = wait_for('all partitions', lambda: len((info := say('QUEUE.INFO', topic))['partition_list']) == info['partitions'] and info)
    groups = {row['group'] for row in info['partition_list']}
    assert info['placement'] == ('colocated' if len(groups) == 1 else 'spread'), info
    return groups


def create(say: Say, topic: str, *options: object) -> set[int]:
    say('QUEUE.CREATE', topic, *options)
    return groups_of(say, topic)


def group_of_key(say: Say, key: str) -> set[int]:
    return {say('CACHE.STATE', key)['group']}


def restart(cluster: Cluster) -> Say:
    cluster.nodes[0].terminate()
    cluster.start()
    return speaker(cluster.nodes[0])


def check_default_topic(say: Say) -> None:
    say('QUEUE.PUBLISH', 'mail', 'first')
    assert groups_of(say, 'mail') == create(say, 'bills') == create(say, 'narrow', 'COLOCATE')
    say('QUEUE.LIMIT', 'mail', 'GROUP', 'g', 'CONCURRENCY', 1)
    say('QUEUE.LIMIT', 'mail', 'GROUP', 'g', 'CONCURRENCY', 1, 'SPLIT')
    message, = say('QUEUE.CONSUME', 'mail', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 0)
    say('MULTI')
    say('QUEUE.ACK', 'mail', 'GROUP', 'g', message['receipt'])
    say('INCR', 'sold')
    for key in range(20):
        say('QUEUE.PUBLISH', 'new', 'next', 'KEY', key)
    assert say('EXEC')[:2] == [1, 1]


def test_a_default_topic_lives_with_its_database() -> None:
    with Cluster(1, SETTINGS) as cluster:
        wait_raised(cluster)
        say = speaker(cluster.nodes[0])
        for database in 0, 3:
            say('SELECT', database)
            check_default_topic(say)
        assert create(say, 'wide', 'SPREAD') == group_of_key(say, 'sold')


def test_a_default_topic_through_a_gateway() -> None:
    needs_raft('there are no gateways')
    with behind_gateways(env=SETTINGS) as (_, gateway):
        say = speaker(gateway)
        check_default_topic(say)
        assert create(say, 'wide', 'SPREAD') == EVERYWHERE


def test_a_topic_keeps_the_placement_that_it_asked_for() -> None:
    needs_raft('there is one group')
    with Cluster(1, SETTINGS) as cluster:
        node = cluster.nodes[0]
        say = speaker(node)
        assert create(say, 'wide', 'spread', 'MAXDELIVER', 5) == create(say, 'wide', 'SPREAD') == create(say, 'wide') == EVERYWHERE
        assert create(say, 'narrow') == create(say, 'narrow', 'COLOCATE') == create(say, '{tag}jobs', 'SPREAD') == {0}
        assert 'it is spread, not colocated' in expect_error('TOPICEXISTS', say, 'QUEUE.CREATE', 'wide', 'COLOCATE')
        assert 'it is colocated, not spread' in expect_error('TOPICEXISTS', say, 'QUEUE.CREATE', 'narrow', 'SPREAD')
        assert 'placement' in expect_error('ERR', say, 'QUEUE.ALTER', 'wide', 'COLOCATE', 'MAXDELIVER', 2)
        say('QUEUE.ALTER', 'wide', 'SPREAD', 'MAXDELIVER', 2)
        assert 'only one' in expect_error('ERR', say, 'QUEUE.CREATE', 'both', 'SPREAD', 'COLOCATE')
        assert 'COLOCATE' in expect_error('ERR', say, 'QUEUE.LIMIT', 'wide', 'GROUP', 'g', 'CONCURRENCY', 1)
        assert groups_of(say, 'wide') == EVERYWHERE


def test_a_sharded_cluster_colocates_only_on_request() -> None:
    needs_raft('there is one group')
    with Cluster(1, SETTINGS, sharded=True) as cluster:
        node = cluster.nodes[0]
        say, nodes = speaker(node), ('--nodes', f'127.0.0.1:{node.resp}')
        assert create(say, 'wide') == EVERYWHERE
        for topic in 'abcd':
            assert create(say, topic, 'COLOCATE') == group_of_key(say, f'{{{topic}}}:key')
        for option, other, placement in ('spread', 'colocate', 'spread'), ('colocate', 'spread', 'colocated'):
            assert node.request('POST', '/topic', {'topic': option, option: True})[0] == 201
            assert node.request('POST', '/topic', {'topic': option, other: True})[0] == 409
            assert node.request('GET', f'/topic/{option}')[1]['placement'] == placement
            tool('queue', 'create', option, f'--{option}', *nodes)
            assert 'exists with other options' in tool('queue', 'create', option, f'--{other}', *nodes, code=1)
            assert json.loads(tool('queue', 'info', option, '--json', *nodes))['placement'] == placement


def test_a_cluster_of_queue_nodes_spreads_by_default() -> None:
    needs_raft('there is one group')
    with Cluster(1, {**SETTINGS, 'NODE_TYPE': 'queue_node'}) as cluster:
        say = speaker(cluster.nodes[0])
        assert create(say, 'wide') == EVERYWHERE and len(create(say, 'narrow', 'COLOCATE')) == 1


def check_copies_keep_the_default(cluster: Cluster, default: set[int]) -> None:
    """Checks the cluster after it has replayed its log, and then a restored and a resharded copy of its snapshots."""
    def check(say: Say, new_topic: str) -> None:
        assert (groups_of(say, 'wide'), groups_of(say, 'narrow'), create(say, new_topic)) == (EVERYWHERE, {0}, default)

    check(restart(cluster), 'restarted')
    back_up(cluster, path := f'{cluster.base}/new.backup')
    with Cluster(1, start=False) as copy:
        restore(path, copy)
        copy.start()
        check(speaker(copy.nodes[0]), 'restored')
    with Cluster(1, start=False) as copy:
        tool('restore', path, '--shards', '3', env=copy.nodes[0].env)
        copy.start()
        say = speaker(copy.nodes[0])
        assert groups_of(say, 'narrow') == group_of_key(say, '{narrow}') and len(groups_of(say, 'wide')) == GROUPS
        assert create(say, 'late', 'COLOCATE') == group_of_key(say, '{late}') and len(create(say, 'sharded')) == GROUPS
        say('QUEUE.CREATE', 'narrow', 'PARTITIONS', GROUPS, 'COLOCATE')
        assert say('QUEUE.INFO', 'narrow')['messages'] == 20


def fill_narrow(say: Say) -> None:
    say('QUEUE.CREATE', 'narrow', 'COLOCATE')
    for key in range(20):
        say('QUEUE.PUBLISH', 'narrow', 'job', 'KEY', key)


def test_copies_of_a_new_cluster_colocate() -> None:
    needs_raft('there is one group')
    with Cluster(1, SETTINGS) as cluster:
        say = speaker(cluster.nodes[0])
        say('QUEUE.CREATE', 'wide', 'SPREAD')
        fill_narrow(say)
        check_copies_keep_the_default(cluster, {0})


@traits(tier='full')
def test_an_upgraded_cluster_and_its_copies_go_on_spreading() -> None:
    needs_raft('there is one group')
    with Cluster(1, SETTINGS, start=False) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        node.start(old := released('5c298e9'))
        cluster.wait_ready()
        back_up(cluster, path := f'{cluster.base}/old.backup', binary=old)
        speaker(node)('QUEUE.CREATE', 'wide')
        replace_all(cluster)
        say = speaker(node)
        assert create(say, 'upgraded') == EVERYWHERE
        fill_narrow(say)
        check_copies_keep_the_default(cluster, EVERYWHERE)

        copy = stack.enter_context(Cluster(1, start=False))
        restore(path, copy)
        copy.start()
        assert len(create(speaker(copy.nodes[0]), 'from an old backup')) == GROUPS


@traits(tier='extended')
def test_a_rescue_without_the_directory_finds_colocated_topics() -> None:
    needs_raft('one node alone proves nothing')
    with Cluster(5, sharded=True) as old, Cluster(1, start=False) as new:
        placed = old.wait_placed()
        survivor = next(node for node in old.nodes if node.name not in placed[0])
        say = speaker(old.nodes[0])
        topic = next(name for name in map(str, range(1000)) if survivor.name in placed[group_of_key(say, name).pop()])
        groups = create(say, topic, 'COLOCATE')
        for key in range(20):
            say('QUEUE.PUBLISH', topic, 'job', 'KEY', key)
        wait_caught_up(old, survivor)
        for node in old.nodes:
            node.terminate()
        assert 'all of group 0' in rescue(survivor.data, new, '--yes')
        new.start()
        say = speaker(new.nodes[0])
        assert groups_of(say, topic) == groups and say('QUEUE.INFO', topic)['messages'] == 20
