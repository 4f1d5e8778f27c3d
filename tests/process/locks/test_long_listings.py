"""A listing of waiters or sessions is complete, or else fails."""
import contextlib
import json
import subprocess
import urllib.request

from harness import BINARY, CALM, Cluster, acquire, as_map, expect_error, needs_one_program, wait_for, wait_raised
from resp import encode
from traits import traits

TRAITS = traits(tier='extended')

LIMIT = 10000


@contextlib.contextmanager
def one_node():
    needs_one_program('earlier releases shorten these listings', since=13)
    with Cluster(1, env={**CALM, 'GROUPS': '1'}) as cluster, cluster.nodes[0].client(3) as client:
        wait_raised(cluster)
        yield cluster.nodes[0], client


def test_a_wait_graph_omits_no_edge():
    with one_node() as (node, client), contextlib.ExitStack() as stack:
        def wait(database, name):
            waiter = stack.enter_context(node.client())
            waiter.cmd('SELECT', database)
            before = client.cmd('LOCK.INFO', name)['queue_length']
            waiter.send(encode('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'WAIT', 'FOREVER'))
            wait_for('the waiter', lambda: client.cmd('LOCK.INFO', name)['queue_length'] > before)

        client.cmd('SELECT', 1)
        client.send(encode('LOCK.ACQUIRE', 'crowded', 'SHARED', 'TTL', 3600000) * LIMIT)
        assert all(as_map(client.read()) for _ in range(LIMIT))
        wait(1, 'crowded')
        assert len(client.cmd('LOCK.WAITGRAPH')) == LIMIT
        wait(1, 'crowded')
        for options in (), ('DOT',):
            assert 'LOCK.INFO' in expect_error('LIMIT', client.cmd, 'LOCK.WAITGRAPH', *options)

        client.cmd('SELECT', 0)
        acquire(client, 'quiet', 'TTL', 3600000)
        wait(0, 'quiet')
        assert [edge['resource'] for edge in client.cmd('LOCK.WAITGRAPH')] == ['quiet']


def test_a_long_list_of_sessions_comes_in_pages():
    with one_node() as (node, client):
        def create(count):
            client.send(encode('SESSION.CREATE', 'TTL', 3600000) * count)
            return [int(client.read()) for _ in range(count)]

        def listed(*options):
            return [int(row['session']) for row in client.cmd('SESSION.LIST', *options)]

        sessions = create(LIMIT)
        assert listed() == sorted(sessions)
        later = create(2)
        assert 'AFTER 0' in expect_error('LIMIT', client.cmd, 'SESSION.LIST')
        assert listed('AFTER', 0) == sorted(sessions)
        assert listed('AFTER', max(sessions)) == sorted(later) and listed('AFTER', max(later)) == []
        expect_error('ERR', client.cmd, 'SESSION.LIST', 'AFTER')
        with urllib.request.urlopen(f'http://{node.host}:{node.http}/sessions?after={max(sessions)}') as response:
            assert [int(row['session']) for row in json.load(response)['sessions']] == sorted(later)
        shown = subprocess.check_output([BINARY, 'session', 'list', '--json', '--after', str(max(sessions)),
                                         '--nodes', f'{node.host}:{node.resp}'])
        assert [int(row['session']) for row in json.loads(shown)] == sorted(later)
