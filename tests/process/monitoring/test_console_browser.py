"""The console's tabs Browser, Messages and Connections in Chromium, and the HTTP routes that they use."""
import base64
import contextlib
import json
import signal
import socket
import struct

from harness import HEAVY, Cluster, needs_raft, wait_for, wait_raised
from openapi import Checked
from support.console import browse
from traits import traits

TRAITS = traits(tier='full', pbft=True, jobs=3)

SHORT_TIMEOUT = {'REQUEST_TIMEOUT': '3000'}  # A read without a majority waits this long.


def test_keys_messages_and_connections():
    browse('browse.mjs', env={**SHORT_TIMEOUT, 'KEYSPACE': 'single'})


def test_keys_messages_and_connections_when_sharded():
    browse('browse.mjs', env={**SHORT_TIMEOUT, 'KEYSPACE': 'sharded'})


def test_a_restricted_user_whose_node_dies():
    browse('browse_failover.mjs', env={**SHORT_TIMEOUT, 'REQUIREPASS': 'secret'})


def test_a_million_keys_and_elements():
    needs_raft('the pages are read in the same way, and loading the data takes long')
    browse('browse_large.mjs', env={**HEAVY, 'CACHE_MEMORY': '1gb'})


@contextlib.contextmanager
def one_node():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        yield Checked(cluster.nodes[0]), client


def test_read_accepts_only_bounded_reads():
    with one_node() as (door, client):
        client.cmd('RPUSH', 'list', 'x' * 2000)
        refused = ([['DEL', 'list']], [['TYPE', 'list'], ['LPOP', 'list']], [['KEYS', '*']], [['NOSUCH']], [['TYPE']],
                   [['LRANGE', 'list', 0, 1]] * 2, [['TYPE', 'list']] * 257, [[]], [['HLEN', 'list']])
        for commands in refused:
            assert door.request('POST', '/read', {'commands': commands})[0] == 400, commands
        commands = [['LLEN', 'list'], ['HLEN', 'list'], ['LRANGE', 'list', 0, 0], ['SELECT', 1], ['DBSIZE']]
        status, answer = door.request('POST', '/read', {'commands': commands, 'max_bytes': 1024})
        length, error, elements, _, size = answer['results']
        assert (status, length, error['code'], size) == (200, 1, 'WRONGTYPE', 0), answer
        assert elements == [{'encoding': 'base64', 'data': base64.b64encode(b'x' * 1024).decode(), 'length': 2000}]


def test_key_patterns_apply_to_each_command():
    with one_node() as (door, client):
        for prefix in ('mine', 'other'):
            client.cmd('SET', f'{prefix}:key', 'value')
            client.cmd('QUEUE.PUBLISH', f'{prefix}:topic', 'value')
        client.cmd('ACL', 'SETUSER', 'ann', 'on', '>pw', '~mine:*', '+@read', '+client|id')
        ann = {'Authorization': 'Basic ' + base64.b64encode(b'ann:pw').decode()}
        commands = [['STRLEN', 'mine:key'], ['GETRANGE', 'other:key', 0, -1]]
        mine, other = door.request('POST', '/read', {'commands': commands}, headers=ann)[1]['results']
        assert (mine, other['code']) == (5, 'NOPERM')
        for path in ('/value?start=1&key={}:key', '/peek?topic={}:topic'):
            assert door.request('GET', path.format('mine'), headers=ann)[0] == 200
            assert door.request('GET', path.format('other'), headers=ann)[0] == 403
        for path in ('/connections', '/events?views=connections'):
            assert door.request('GET', path, headers=ann)[0] == 403
        client.cmd('ACL', 'SETUSER', 'ann', '+client|list')
        assert door.request('GET', '/connections', headers=ann)[0] == 200


def test_topic_counts_are_confined_and_bounded():
    with one_node() as (door, client):
        client.cmd('EVAL', "for i = 1, 1000 do redis.call('XADD', KEYS[1] .. i, '*', 'a', 1) end", 1, '{s}' + 'x' * 1000)
        client.cmd('QUEUE.CREATE', '{db#3}own')
        client.cmd('ACL', 'SETUSER', 'ann', 'on', '>pw', '+queue.list', 'db=3')
        ann = {'Authorization': 'Basic ' + base64.b64encode(b'ann:pw').decode()}
        counts = door.request('GET', '/topics/counts', headers=ann)[1]
        assert [report['topics'] for report in counts['reports']] == [[['{db#3}own', False, 0, True, 0]]], counts
        assert (counts['truncated'], counts['partial']) == (1, 0), counts
        client.cmd('ACL', 'SETUSER', 'ann', '-queue.list')
        assert door.request('GET', '/topics/counts', headers=ann)[0] == 403


def test_connections_beyond_the_limit_are_counted():
    with one_node() as (door, _), contextlib.ExitStack() as stack:
        for _ in range(420):
            last = stack.enter_context(door.node.client())
        last.send(b'BLPOP jobs 0\r\n')

        def part_with_blocked_client():
            part = door.request('GET', '/connections')[1]['nodes'][0]
            return part if part['blocked'] == 1 else None
        part = wait_for('the blocked client', part_with_blocked_client)
        assert len(part['connections']) == 400 and part['total'] == 400 + part['more'] > 420, part['total']
        assert part['connections'][0]['last_command'] == 'blpop'


def test_clients_may_leave_while_their_reads_wait():
    commands = [['DBSIZE'], ['SCAN', 0], *([name, f'k{number}'] for number in range(40) for name in ('TYPE', 'LLEN'))]
    body = json.dumps({'commands': commands})
    request = f'POST /read HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}'.encode()
    with Cluster(3) as cluster:
        wait_raised(cluster)
        node, others = cluster.all[0], cluster.all[1:]
        for other in others:
            other.proc.send_signal(signal.SIGSTOP)
        try:
            for _ in range(10):
                with socket.create_connection((node.host, node.http)) as door:
                    door.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))  # Close with a reset.
                    door.sendall(request * 2)
                    node.request('GET', '/livez')  # By now the node has begun the first request.
        finally:
            for other in others:
                other.proc.send_signal(signal.SIGCONT)
        wait_for('a complete answer',
                 lambda: node.request('POST', '/read', body)[1].get('results', [])[2:] == ['none', 0] * 40)
