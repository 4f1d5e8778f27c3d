"""The commands of one connection take effect in order, and independent ones are still in flight together."""
import hashlib
import json
import re
import signal
import socket

from harness import SLOW, Cluster, acquire, retry, wait_for, wait_raised
from resp import RespError, as_map, encode, text
from traits import traits

TRAITS = traits(pbft=True)

LONG_MS = 600000


def send(client, *commands):
    client.send(b''.join(encode(*command) for command in commands))


def pipeline(client, *commands):
    send(client, *commands)
    replies = [text(client.read(20 * SLOW)) for _ in commands]
    assert not any(isinstance(reply, RespError) for reply in replies), replies
    return replies


def lock(client, name):
    return as_map(retry(client.cmd, 'LOCK.INFO', name))


def test_commands_see_the_earlier_ones_of_their_pipeline():
    with Cluster(3, env={'REQUEST_TIMEOUT': '20000'}) as cluster:
        wait_raised(cluster)
        for turn, node in enumerate(cluster.nodes * 2):
            client, name = node.client(), f'name{turn}'
            grant, info = pipeline(client, ('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'TTL', LONG_MS), ('LOCK.INFO', name))
            assert as_map(info)['state'] == 'EXCLUSIVE', info
            before, _, after, listed = pipeline(client, ('LOCK.INFO', name),
                                                ('LOCK.RELEASE', name, as_map(grant)['lock_id']),
                                                ('LOCK.INFO', name), ('LOCK.LIST', 'MATCH', name))
            assert (as_map(before)['state'], as_map(after)['state']) == ('EXCLUSIVE', 'FREE'), (before, after)
            assert 'EXCLUSIVE' not in str(listed), listed
            replies = pipeline(client, ('QUEUE.CREATE', name, 'PARTITIONS', 1), ('QUEUE.PUBLISH', name, 'payload'),
                               ('QUEUE.PEEK', name, 0, 0), ('QUEUE.CONSUME', name, 'GROUP', 'g', 'CONSUMER', 'c'),
                               ('QUEUE.DELETE', name), ('QUEUE.LIST',))
            assert 'payload' in str(replies[2]) and 'payload' in str(replies[3]) and replies[5] == [], replies
            replies = pipeline(client, ('XADD', f's{turn}', '1-1', 'f', 'v'), ('TYPE', f's{turn}'), ('DEL', f's{turn}'),
                               ('SET', f's{turn}', 'v'), ('TYPE', f's{turn}'))
            assert replies == ['1-1', 'stream', 1, 'OK', 'string'], replies


def test_a_request_with_a_new_session_is_not_overtaken():
    with Cluster(1, env={'GROUPS': '4', 'REQUEST_TIMEOUT': '20000'}, sharded=True) as cluster:
        client = cluster.nodes[0].client()
        for tag in 'abcd':
            session = retry(client.cmd, 'SESSION.CREATE', 'TTL', LONG_MS)
            command = ('LOCK.ACQUIRE', f'{{{tag}}}name', 'EXCLUSIVE')
            send(client, (*command, 'SESSION', session), command)
            assert as_map(client.cmd_reply(20 * SLOW))['token'] > 0
            assert client.read(20 * SLOW).word == 'LOCKED'


def test_a_write_waits_for_the_lock_before_it():
    with Cluster(1) as cluster:
        holder, waiter = cluster.nodes[0].client(), cluster.nodes[0].client()
        held = acquire(holder, 'guard', 'TTL', LONG_MS)
        holder.cmd('SET', 'value', 'first')
        send(waiter, ('LOCK.ACQUIRE', 'guard', 'EXCLUSIVE', 'WAIT', LONG_MS), ('APPEND', 'value', ' waiter'))
        wait_for('the waiter to queue', lambda: lock(holder, 'guard')['waiters'])
        holder.cmd('APPEND', 'value', ' holder')
        holder.cmd('LOCK.RELEASE', 'guard', held['lock_id'])
        waiter.cmd_reply(), waiter.cmd_reply()
        assert holder.cmd('GET', 'value') == 'first holder waiter'


def test_a_client_that_hangs_up_behind_a_blocked_command_leaves_the_queue():
    with Cluster(1) as cluster:
        holder, waiter = cluster.nodes[0].client(), cluster.nodes[0].client()
        acquire(holder, 'guard', 'TTL', LONG_MS)
        send(waiter, ('LOCK.ACQUIRE', 'guard', 'EXCLUSIVE', 'WAIT', LONG_MS), ('SET', 'value', 'unguarded'))
        wait_for('the waiter to queue', lambda: lock(holder, 'guard')['waiters'])
        waiter.close()
        wait_for('the waiter to leave', lambda: not lock(holder, 'guard')['waiters'])
        assert holder.cmd('GET', 'value') is None


def test_a_client_that_half_closes_behind_a_blocked_command_gets_every_reply():
    with Cluster(1) as cluster:
        holder, waiter = cluster.nodes[0].client(), cluster.nodes[0].client()
        held = acquire(holder, 'guard', 'TTL', LONG_MS)
        send(waiter, ('LOCK.ACQUIRE', 'guard', 'EXCLUSIVE', 'WAIT', LONG_MS), ('SET', 'value', 'guarded'), ('PING',))
        waiter.sock.shutdown(socket.SHUT_WR)
        wait_for('the waiter to queue', lambda: lock(holder, 'guard')['waiters'])
        holder.cmd('LOCK.RELEASE', 'guard', held['lock_id'])
        assert as_map(waiter.cmd_reply())['token'] > as_map(held)['token']
        assert (waiter.cmd_reply(), waiter.cmd_reply()) == ('OK', 'PONG')
        assert waiter.closed_by_server(20 * SLOW)


def test_renewals_and_releases_pass_a_blocked_consumer():
    with Cluster(1) as cluster:
        worker, other = cluster.nodes[0].client(), cluster.nodes[0].client()
        held = acquire(worker, 'guard', 'TTL', LONG_MS)
        retry(worker.cmd, 'QUEUE.CREATE', 'jobs', 'PARTITIONS', 1)
        send(worker, ('QUEUE.CONSUME', 'jobs', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', LONG_MS),
             ('LOCK.RENEW', 'guard', held['lock_id'], 'TTL', LONG_MS), ('LOCK.RELEASE', 'guard', held['lock_id']))
        wait_for('the release', lambda: lock(other, 'guard')['state'] == 'FREE')
        other.cmd('QUEUE.PUBLISH', 'jobs', 'job')
        assert as_map(worker.cmd_reply()[0])['payload'] == 'job'
        assert worker.cmd_reply() and worker.cmd_reply()


def test_independent_commands_stay_in_flight_together():
    with Cluster(1, env={'GROUPS': '1', 'REQUEST_TIMEOUT': '20000'}) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        client, other = node.client(), node.client()
        retry(client.cmd, 'QUEUE.CREATE', 'topic', 'PARTITIONS', 1)
        client.cmd('XADD', 'stream', '*', 'f', 'v')
        for command in (('SET', 'key', 'v'), ('QUEUE.PUBLISH', 'topic', 'v'), ('XADD', 'stream', '*', 'f', 'v')):
            before = node.metric('synaxis_consensus_proposals_total')
            pipeline(client, *[command] * 500)
            assert node.metric('synaxis_consensus_proposals_total') - before < 250, command
        own = acquire(client, 'own', 'TTL', LONG_MS)
        acquire(other, 'taken', 'TTL', LONG_MS)
        send(client, ('LOCK.ACQUIRE', 'taken', 'EXCLUSIVE', 'WAIT', LONG_MS), ('LOCK.RELEASE', 'own', own['lock_id']),
             ('LOCK.INFO', 'own'), ('LOCK.ACQUIRE', 'free', 'EXCLUSIVE', 'TTL', LONG_MS))
        wait_for('the commands behind the blocked one',
                 lambda: (lock(other, 'own')['state'], lock(other, 'free')['state']) == ('FREE', 'EXCLUSIVE'))


def test_pipelined_http_requests_see_the_earlier_ones():
    with Cluster(3, env={'REQUEST_TIMEOUT': '20000'}) as cluster:
        wait_raised(cluster)
        for turn, node in enumerate(cluster.nodes * 2):
            body = json.dumps({'resource_id': f'name{turn}', 'lock_type': 'EXCLUSIVE', 'client_id': 'me', 'ttl': 600})
            with socket.create_connection(('127.0.0.1', node.http), 20 * SLOW) as sock:
                sock.sendall(f'POST /lock/acquire HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n'
                             f'Content-Length: {len(body)}\r\n\r\n{body}'
                             f'GET /lock/name{turn} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n'.encode())
                responses = sock.makefile('rb').read().decode()
            assert re.findall(r'HTTP/1.1 (\d+)', responses) == ['200', '200'], responses
            assert '"state":"EXCLUSIVE"' in responses, responses


def test_a_client_that_fills_every_batch_does_not_starve_the_others():
    """Each script's reply uses up a batch. The node is paused so that it receives both pipelines in the same turn."""
    with Cluster(1, env={'REQUEST_TIMEOUT': '20000'}) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        greedy, modest = node.client(), node.client()
        script = ('EVAL', "redis.call('INCR', 'n') return redis.call('GET', 'large')", 0)
        modest.cmd('PING')
        pipeline(greedy, ('SET', 'large', 'x' * 300000), script, ('DEL', 'n'))
        node.signal(signal.SIGSTOP)
        send(greedy, *[script] * 20)
        send(modest, ('INCR', 'n'))
        node.signal(signal.SIGCONT)
        position = modest.read(20 * SLOW)
        assert position <= 3, position


def test_script_exists_does_not_see_a_later_script_in_another_group():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        for i in range(6):
            script = f'return {i}'
            sha = hashlib.sha1(script.encode()).hexdigest()
            commands = [('SELECT', 0), ('SCRIPT', 'EXISTS', sha), ('SELECT', i + 1), ('EVAL', script, 1, 'k'),
                        ('SELECT', 0), ('SCRIPT', 'EXISTS', sha)]
            assert pipeline(client, *commands)[1::2] == [[0], i, [1]]
