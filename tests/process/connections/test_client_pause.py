"""Tests CLIENT PAUSE and CLIENT UNPAUSE."""
import contextlib

from harness import Cluster, acquire, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, encode

HOUR_MS = 3600 * 1000


@contextlib.contextmanager
def new_cluster(count):
    needs_raft('CLIENT PAUSE is refused')
    with Cluster(count, env={'REQUEST_TIMEOUT': '30000'}) as cluster, cluster.nodes[0].client(timeout=60) as admin:
        wait_raised(cluster)
        yield cluster, admin


def pause_writes(admin):
    wait_for('all nodes to pause', lambda: admin.cmd('CLIENT', 'PAUSE', HOUR_MS, 'WRITE') == 'OK')


def wait_held(node, count):
    with node.client() as client:
        wait_for(f'{count} held clients', lambda: f'blocked_clients:{count}\r' in client.cmd('INFO', 'clients'))


def held(node, lines):
    """Returns a new client, the last of whose commands is the only one that waits at its node."""
    client = node.client(timeout=60)
    client.send(lines)
    wait_held(node, 1)
    return client


def test_writes_wait_at_every_node_even_after_a_restart():
    with new_cluster(3) as (cluster, admin):
        pause_writes(admin)
        cluster.nodes[2].kill()
        cluster.start()
        wait_raised(cluster)
        clients = [held(node, b'SET k 1\r\n') for node in cluster.nodes]
        assert retry(admin.cmd, 'GET', 'k') is None
        with cluster.nodes[2].client() as other:
            assert retry(other.cmd, 'CLIENT', 'UNPAUSE') == 'OK'
        for client in clients:
            with client:
                assert client.cmd_reply() == 'OK'


def test_no_write_lands_after_the_confirmation():
    with new_cluster(3) as (cluster, admin), cluster.nodes[1].client() as writer:
        writer.send(encode('HINCRBY', 'h', 'n', 1) * 3000)
        writer.read()
        pause_writes(admin)
        with cluster.nodes[1].client() as observer:
            answered = observer.cmd('INFO', 'commandstats').split('cmdstat_hincrby:calls=')[1].split(',')[0]
        assert int(retry(admin.cmd, 'HGET', 'h', 'n') or 0) <= int(answered)


def test_a_member_that_cannot_confirm_fails_the_pause():
    with new_cluster(3) as (cluster, admin):
        admin.cmd('CONFIG', 'SET', 'request-timeout', 100)
        cluster.nodes[2].freeze()

        def refusal():
            admin.send(encode('CLIENT', 'PAUSE', HOUR_MS, 'WRITE'))
            reply = admin.read()
            assert isinstance(reply, RespError), reply
            return str(reply)
        assert refusal().startswith(('UNCERTAIN', 'ERR a member is unreachable'))
        cluster.nodes[2].kill()
        wait_for('the link to close', lambda: 'nothing was paused' in refusal())


def test_what_each_mode_holds():
    read_only = '#!lua flags=no-writes\nreturn 7'
    with new_cluster(1) as (cluster, admin):
        node = cluster.nodes[0]
        pause_writes(admin)
        for lines in (b'SET k 1', b'XADD k * f v', b'PUBLISH c m', b'EVAL "return 1" 0', b'FLUSHALL', b'BLPOP k 1',
                      b'MULTI\r\nGET k\r\nSET k 1\r\nEXEC'):
            held(node, lines + b'\r\n').close()
            wait_held(node, 0)
        assert admin.cmd('EVAL', read_only, 0) == admin.cmd('EVALSHA', admin.cmd('SCRIPT', 'LOAD', read_only), 0) == 7
        assert 'CLIENT PAUSE' in str(node.request('POST', '/txn', {'commands': [['SET', 'k', '1']]}))
        assert 'CLIENT PAUSE' in str(node.request('POST', '/cache', {'key': 'k', 'value': '1'}))
        expect_error('ERR', admin.cmd, 'SET', 'k')
        assert admin.cmd('CLIENT', 'PAUSE', HOUR_MS) == 'OK'
        with held(node, b'EXISTS k\r\n') as reader:
            assert admin.cmd('PING') == 'PONG' and wait_for('a master', lambda: admin.cmd('SENTINEL', 'MASTERS'))
            wait_for('the health check', node.ready)
            assert admin.cmd('LOCK.RENEW', 'r', acquire(admin, 'r', 'TTL', 600000)['token'])
            admin.cmd('CLIENT', 'UNPAUSE')
            assert reader.cmd_reply() == 0
        assert admin.cmd('CLIENT', 'PAUSE', 20) == 'OK'
        assert admin.cmd('INCR', 'k') == 1, 'a client that had disconnected was served'
