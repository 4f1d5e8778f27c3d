"""Transactions, WATCH and pipelines that concern two types of node."""
import signal

from harness import SLOW, expect_error, wait_for
from resp import encode
from support.layouts import pipelined, started, transaction
from traits import traits

POLICIES = [{'CACHE_WRITE_POLICY': policy} for policy in ('through', 'back')]


def send(client, commands):
    return pipelined(client, [command.split() for command in commands.split(';')])


def test_a_transaction_does_not_take_a_key_for_a_stream():
    for env in POLICIES:
        with started(env=env) as (_, client):
            for i, generic in enumerate(('DEL @', 'EXPIRE @ 0', 'TYPE @', 'RENAME @ new', 'EVAL return 1 @')):
                commands = f'XADD @ 1-1 f v; SET @ v; MULTI; XADD @ 2-1 f v; {generic}; EXEC; GET @; XLEN @'
                assert send(client, commands.replace('@', str(i)))[-3:] == ['CROSSGROUP', 'v', 1], generic
            assert send(client, 'DEL 0; MULTI; XLEN 0; DEL 0; EXEC; SET 0 v; XLEN 0')[-3:] == [[1, 1], 'OK', 0]


def test_a_transaction_renames_copies_and_moves_streams():
    with started(env={'GROUPS': '3'}) as (_, client):
        commands = ('XADD s 1-1 f v', 'RENAME s t', 'RENAMENX t u', 'EXPIRE u 999', 'COPY u v', 'MOVE v 1')
        assert transaction(client, *commands) == ['1-1', 'OK', 1, 1, 1, 1]
        client.cmd('SET', 'k', 'v')
        expect_error('CROSSGROUP', transaction, client, 'XLEN u', 'RENAME u k')
        assert send(client, 'KEYS *; SELECT 1; XLEN v; OBJECT FREQ v') == [['k', 'u'], 'OK', 1, 0]


@traits(tier='extended')
def test_commands_that_ignore_a_missing_stream_join_any_transaction():
    for env in (*POLICIES, {'KEYSPACE': 'sharded'}):
        with started(env=env) as (_, client):
            send(client, 'XADD stream 1-1 f v; QUEUE.CREATE topic PARTITIONS 1')
            for command, reply in (('XACK {} g 1-1', 0), ('XADD {} MAXLEN ~ 5 NOMKSTREAM * f v', None)):
                for other in ('SET {k}1 v', 'RENAME {k}1 {k}2', 'DEL {k}2', 'LOCK.ACQUIRE r SHARED OWNER o'):
                    for name in ('stream', 'topic'):
                        expect_error('CROSSGROUP', transaction, client, command.format(name), other)
                    first, second = transaction(client, command.format('missing'), other)
                    assert first == reply and second and not isinstance(second, Exception), (command, other)
            assert transaction(client, *(f'XACK {i} g 1-1' for i in range(9)), 'XADD stream NOMKSTREAM 2-1 f v') == [0] * 9 + ['2-1']
            expect_error('CROSSGROUP', transaction, client, 'SET k v', 'XADD missing * NOMKSTREAM v')
            assert client.cmd('KEYS', '*') == ['stream']


def test_del_of_several_names_prefers_keys_to_streams():
    with started() as (_, client):
        for db in (0, 1):
            send(client, f'SELECT {db}; MSET k v both v; GET k; XADD both 1-1 f v; XADD s 1-1 f v; XADD t 1-1 f v')
            assert send(client, 'DEL k s missing both t s; XADD s 1-1 f v; GET k; XLEN both; XLEN t') == [4, '1-1', None, 1, 0]


def test_del_of_many_keys_is_atomic():
    keys = [f'k{i}' for i in range(20000)]
    with started() as (cluster, client), cluster.nodes[0].client() as reader:
        client.cmd('MSET', *(word for key in keys for word in (key, 'v')))
        client.send(encode('DEL', *keys))
        while (values := reader.cmd('MGET', keys[0], keys[-1])) == ['v', 'v']:
            pass
        assert values == [None, None] and client.cmd_reply(60) == len(keys)


@traits(tier='extended')
def test_a_del_that_fails_halfway_says_so():
    for env in POLICIES:
        with started(env={**env, 'REQUEST_TIMEOUT': f'{int(1000 * SLOW)}ms'}) as (cluster, client):
            cluster.nodes[1].kill()
            wait_for('the loss to be noticed', lambda: send(client, 'XADD s * f v') == ['LOADING'])
            client.cmd('SET', 'k', 'v')
            assert 'some of the keys may have been changed' in expect_error('LOADING', client.cmd, 'DEL', 'k', 'missing')
            assert client.cmd('GET', 'k') is None


def test_watch_sees_a_stream_that_a_key_hides():
    for env in POLICIES:
        with started(env=env) as (_, client):
            client.cmd('SET', 's', 'v')
            for write, reply in (('PING', ['OK']), ('XADD s * f v', None)) * 2:
                assert send(client, f'WATCH s; {write}; MULTI; SET k v; EXEC')[-1] == reply


def test_watch_of_keys_needs_no_queue_node():
    with started() as (cluster, client), cluster.nodes[0].client() as other:
        send(client, 'WATCH s; XADD s * f v')
        cluster.nodes[1].kill()
        assert transaction(client, 'SET k v') is None
        for name in ('k', 'k', 'absent'):
            assert send(client, f'WATCH {name}; MULTI; SET k v; EXEC') == ['OK', 'OK', 'QUEUED', ['OK']]
        assert send(client, 'WATCH new; SET new v; MULTI; SET k v; EXEC')[-1] is None
        assert send(client, 'SET k v; EXPIRE k 999; DEL k; SET k v') == ['OK', 1, 1, 'OK']
        client.cmd('WATCH', 'late')
        cluster.nodes[1].start()
        wait_for('the queue node to serve', lambda: '-' in send(other, 'XADD late * f v')[0])
        assert transaction(client, 'SET k v') is None


def test_nothing_overtakes_a_generic_command_on_a_stream():
    with started(env={'REQUEST_TIMEOUT': '60000'}) as (cluster, client), cluster.nodes[0].client() as other:
        for first, second in (('DEL s', 'SET k new'), ('EXPIRE s 0', 'DEL k'), ('UNLINK absent s', 'MSET k new l new'), ('TYPE s', 'DEL k')):
            send(client, 'XADD s * f v; MSET k old begun 0')
            cluster.nodes[1].signal(signal.SIGSTOP)
            try:
                client.send(b''.join(encode(*command.split()) for command in ('SET begun 1', first, second)))
                wait_for('the pipeline to begin', lambda: other.cmd('GET', 'begun') == '1')
                assert send(other, 'INCR n; GET k')[1] == 'old', first
            finally:
                cluster.nodes[1].signal(signal.SIGCONT)
            assert all(client.cmd_reply() for _ in range(3)) and other.cmd('GET', 'k') != 'old'


def test_a_transaction_on_lock_nodes_publishes():
    with started(['lock_manager', 'queue_node,cache_node']) as (cluster, client), cluster.nodes[0].client() as subscriber:
        subscriber.cmd('SUBSCRIBE', 'news')
        lock = 'LOCK.ACQUIRE r SHARED OWNER o'
        expect_error('CROSSGROUP', transaction, client, 'SET k v', 'PUBLISH news never', lock)
        for command, message in (('SET k v', 'once'), (lock, 'short'), (lock, 'x' * 5_000_000)):
            assert transaction(client, f'PUBLISH news {message}', command)[0] == 1
            assert subscriber.cmd_reply() == ['message', 'news', message]
