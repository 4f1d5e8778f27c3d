"""Tests how streams are stored as keys: their memory, their size limits, the QUEUE.* commands and the upgrade."""
import os
import shutil
import threading

from harness import Cluster, expect_error, needs_one_program, needs_raft, released, retry, wait_for, wait_raised
from resp import RespError
from support.backups import back_up, restore
from support.compat_data import make_snapshots, restart, speaker
from support.streams import pipeline
from support.upgrades import replace_all
from traits import traits

TRAITS = traits(pbft=True)


def test_small_and_large_streams_survive_a_restart():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        say = speaker(cluster.nodes[0])
        entries = [[f'1-{i}', ['f', str(i % 10) * 1000]] for i in range(1, 41)]
        for name, count in (('small', 3), ('large', 40)):
            for entry, fields in entries[:count]:
                say('XADD', name, entry, *fields)
        say('XGROUP', 'CREATE', 'small', 'g', '0')
        say('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 2, 'STREAMS', 'small', '>')
        assert say('COPY', 'small', 'copy') == 1 and say('DEL', 'small') == 1
        restart(cluster)
        say = speaker(cluster.nodes[1])
        assert say('XRANGE', 'large', '-', '+') == entries and say('XRANGE', 'copy', '-', '+') == entries[:3]
        assert say('XPENDING', 'copy', 'g')[:3] == [2, '1-1', '1-2']
        assert say('XTRIM', 'large', 'MAXLEN', 0) == 40 and say('COPY', 'large', 'emptied') == 1


@traits(tier='full')
def test_streams_go_through_snapshots_and_a_backup():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        say, lost = speaker(cluster.nodes[0]), cluster.nodes[2]
        for i in range(1, 41):
            say('XADD', 'large', f'1-{i}', 'f', 'v' * 1000)
            say('XADD', f'small{i % 4}', f'1-{i}', 'f', i)
        expected = {name: say('XRANGE', name, '-', '+') for name in ('large', 'small1')}
        make_snapshots(say, cluster.all, ['a'])
        lost.kill()
        shutil.rmtree(lost.data)
        lost.start()
        wait_for('the snapshot to arrive', lambda: 'caught up by a snapshot' in lost.log(), 60)
        assert {name: speaker(lost)('XRANGE', name, '-', '+') for name in expected} == expected
        if 'PEER_KEYS' in lost.env:
            return  # A PBFT cluster cannot consist of the one node that is restored below.
        path = os.path.join(cluster.base, 'backup')
        back_up(cluster, path)
        with Cluster(1, start=False, env={'GROUPS': str(len(say('CLUSTER.GROUPS')))}) as restored:
            restore(path, restored)
            restored.start()
            say = speaker(restored.nodes[0])
            say('XADD', 'small1', '2-1', 'f', 'later')
            say('XADD', 'new', '*', 'f', 'v')
            expected['small1'].append(['2-1', ['f', 'later']])
            assert say('COPY', 'small1', 'copy') == 1 and say('XRANGE', 'copy', '-', '+') == expected['small1']
            assert {name: say('XRANGE', name, '-', '+') for name in expected} == expected
            assert say('DBSIZE') == len(say('QUEUE.LIST')) == 7


def test_queue_commands_take_streams():
    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        one, two = speaker(cluster.nodes[0]), speaker(cluster.nodes[1])
        one('XGROUP', 'CREATE', '{s}', 'g', '0', 'MKSTREAM')
        assert 'a stream has this name' in expect_error('TOPICEXISTS', two, 'QUEUE.CREATE', '{s}')
        one('WATCH', '{s}')
        assert two('QUEUE.PUBLISH', '{s}', 'first') == '{s}:0:0'
        one('MULTI')
        one('SET', '{s}k', 1)
        assert one('EXEC') is None
        one('RENAME', '{s}', '{s}2')
        expect_error('NOTOPIC', two, 'QUEUE.INFO', '{s}')
        assert [(row['topic'], row['kind']) for row in two('QUEUE.LIST')] == [('{s}2', 'stream')]
        assert two('QUEUE.LIST', 'NOSTREAMS') == []
        assert two('QUEUE.ALTER', '{s}2', 'MAXDELIVER', 7) == 'OK' and one('QUEUE.INFO', '{s}2')['max_deliver'] == 7
        (message,) = two('QUEUE.CONSUME', '{s}2', 'GROUP', 'g', 'CONSUMER', 'c')
        assert [(row['group'], row['members']) for row in one('QUEUE.GROUPS', '{s}2')] == [('g', 1)]
        assert message['payload'] == 'first' and one('QUEUE.ACK', '{s}2', 'GROUP', 'g', message['receipt']) == 1
        assert two('QUEUE.DELETE', '{s}2') == 'OK' and one('EXISTS', '{s}2') == 0

        two('QUEUE.CREATE', '{s}2', 'PARTITIONS', 1)
        one('XADD', '{s}2', '*', 'f', 'v')
        assert two('QUEUE.INFO', '{s}2')['messages'] == 1 and one('EXISTS', '{s}2') == 0
        one('XADD', '{s}', '*', 'f', 'v')
        assert 'belongs to a topic' in expect_error('ERR', one, 'RENAME', '{s}', '{s}2')


def test_a_pipelined_xadd_goes_to_the_topic_created_before_it():
    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[1].client()
        for i in range(6):
            replies = pipeline(client, [('QUEUE.CREATE', f't{i}', 'PARTITIONS', 1), ('XADD', f't{i}', '1-1', 'f', 'v'),
                                        ('EXISTS', f't{i}'), ('XADD', f's{i}', '1-1', 'f', 'v'), ('QUEUE.PUBLISH', f's{i}', 'm'),
                                        ('XLEN', f's{i}')])
            assert replies == [b'OK', b'1-1', 0, b'1-1', f's{i}:0:1'.encode(), 2], replies


def test_full_memory_refuses_new_streams_only():
    with Cluster(1, env={'CACHE_MEMORY': '16mb'}) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        made = []

        def is_full():
            replies = pipeline(client, [('XADD', f's{len(made) + i}', '*', 'f', 'v' * 10000) for i in range(200)])
            made.extend(replies)
            return isinstance(replies[-1], RespError) and replies[-1].word == 'OOM'
        wait_for('memory to be full', is_full)
        client.cmd('XADD', 's0', '*', 'f', 'v' * 10000)
        assert len(client.cmd('XRANGE', 's0', '-', '+')) == 2
        assert client.cmd('FLUSHALL') == 'OK' and client.cmd('QUEUE.LIST') == []
        client.cmd('XADD', 'new', '*', 'f', 'v')
        wait_for('the streams to be freed', lambda: cluster.nodes[0].metric('synaxis_queue_topics') == 1)


@traits(tier='full')
def test_streams_are_adopted_while_clients_write():
    needs_raft('the fixtures of test_compat_data cover PBFT')
    needs_one_program('it starts an earlier release itself')
    with Cluster(3, start=False) as cluster:
        old = released('a027c02')
        for node in cluster.nodes:
            node.start(old)
        cluster.wait_ready()
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        retry(client.cmd, 'XADD', 'mortal', '*', 'f', 'v')
        retry(client.cmd, 'EXPIRE', 'mortal', 10000)
        for i in range(4000):
            retry(client.cmd, 'XADD', f'old{i}', '*', 'f', i)
        replace_all(cluster)
        done, errors, rounds = threading.Event(), [], [0] * 6

        def work(number):
            own = cluster.nodes[number % 3].client(timeout=30)
            while not done.is_set():
                name = f'w{number}:{rounds[number]}'
                try:
                    own.cmd('XADD', f'log{number}', '*', 'f', 'v')
                    own.cmd('XADD', name, '*', 'f', 'v')
                    got = [own.cmd(*command) for command in (('EXPIRE', name, 1000), ('TTL', name), ('XLEN', name), ('DEL', name))]
                    assert got[0] == got[2] == got[3] == 1 and got[1] > 900, got
                except (RespError, AssertionError) as error:
                    errors.append((name, error))
                rounds[number] += 1

        def run_some_rounds():
            before = list(rounds)
            wait_for('the clients to go on', lambda: all(now > then + 20 for now, then in zip(rounds, before, strict=True)))
        say = speaker(cluster.nodes[1])
        workers = [threading.Thread(target=work, args=(number,)) for number in range(6)]
        for worker in workers:
            worker.start()
        try:
            assert say('XLEN', 'old3999') == 1
            run_some_rounds()
        finally:
            done.set()
            for worker in workers:
                worker.join()
        assert not errors, errors
        assert [say('XLEN', f'log{number}') for number in range(6)] == rounds
        assert say('DBSIZE') == 4007 and 9000 < say('TTL', 'mortal') <= 10000 and say('TTL', 'old7') == -1
        wait_for('the directory to forget them', lambda: sum(node.metric('synaxis_queue_topics') for node in cluster.nodes) == 4007)
