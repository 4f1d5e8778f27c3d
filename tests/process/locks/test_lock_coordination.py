"""Tests semaphores, leader election with LOCK.OBSERVE, and the notice that LOCK.WATCH gives of missed events."""
import concurrent.futures
import contextlib
import json
import signal
import subprocess

from harness import BINARY, CALM, SLOW, Cluster, acquire, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, as_map, encode
from support.gateways import behind_gateways
from support.locks import no_majority
from traits import traits

TRAITS = traits(pbft=True)

LONG = ('TTL', 600000)
MOVED = ['lock', 'r', 'moved', 0, '']


@contextlib.contextmanager
def started(count, **env):
    with Cluster(count, {**CALM, 'REQUEST_TIMEOUT': '30s', **env}) as cluster:
        wait_raised(cluster)
        yield cluster


def lock_tool(node, verb, *words):
    command = [BINARY, 'lock', verb, '--nodes', f'{node.host}:{node.resp}', '--timeout', '30s', *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60 * SLOW, check=False)


def await_blocked(node, count):
    with node.client(timeout=30) as client:
        wait_for(f'{count} blocked clients', lambda: client.cmd('CLIENT', 'LIST').count(' flags=b') == count)


def observe(client, token):
    client.send(encode('LOCK.OBSERVE', 'r', 'CHANGED', token, 'WAIT', 'FOREVER'))


def check_semaphore(node):
    client, waiter = node.client(timeout=30), node.client(timeout=30)
    take = ('LOCK.ACQUIRE', 's', 'SHARED', 'PERMITS', 5, *LONG)
    script = ('EVAL', "return redis.pcall('LOCK.ACQUIRE', KEYS[1], unpack(ARGV))", 1, *take[1:])
    body = {'resource_id': 's', 'permits': 5, 'ttl': 600}

    def in_transaction():
        client.cmd('MULTI')
        client.cmd(*take)
        return client.cmd('EXEC')[0]

    first = as_map(retry(client.cmd, *take))
    assert lock_tool(node, 'run', 's', '--permits', 2, '--', 'echo', 'ran').stdout == 'ran\n'
    client.cmd(*script)
    assert not isinstance(in_transaction(), RespError)
    assert node.request('POST', '/lock/acquire', body)[0] == 200
    assert lock_tool(node, 'acquire', 's', '--permits', 5, '--ttl', '10m').returncode == 0

    expect_error('LOCKED', client.cmd, *take)
    expect_error('LOCKED', client.cmd, *script)
    assert 'LOCKED' in str(in_transaction())
    assert node.request('POST', '/lock/acquire', body)[0] == 409
    assert lock_tool(node, 'run', 's', '--permits', 5, '--wait', 0, '--', 'true').returncode == 4

    waiter.send(encode(*take, 'WAIT', 'FOREVER'))
    wait_for('an edge to each holder', lambda: len(client.cmd('LOCK.WAITGRAPH')) == 5)
    client.cmd('LOCK.RELEASE', 's', first['lock_id'])
    assert as_map(waiter.cmd_reply())['token'] > first['token']


def check_election(node, other):
    candidate, observers = other.client(timeout=30), [node.client(timeout=30) for _ in range(3)]
    for observer in observers:
        observe(observer, 0)
    await_blocked(node, 3)
    observers.pop().close()
    token = acquire(candidate, 'r', 'OWNER', 'ann', 'META', 'a:1', *LONG)['token']
    leader = {'resource': 'r', 'token': token, 'owner': 'ann', 'meta': 'a:1'}
    assert [as_map(observer.cmd_reply()) for observer in observers] == [leader] * 2
    for options in (), ('WAIT', 20, 'CHANGED', token):
        assert as_map(observers[0].cmd('LOCK.OBSERVE', 'r', *options)) == leader
    assert lock_tool(node, 'observe', 'r', '--changed', token, '--wait', '20ms').returncode == 1

    candidate.send(encode('LOCK.ACQUIRE', 'r', 'EXCLUSIVE', 'OWNER', 'bob', 'META', 'b:2', 'WAIT', 'FOREVER', *LONG))
    wait_for('the candidate', lambda: as_map(observers[0].cmd('LOCK.INFO', 'r'))['queue_length'])
    with concurrent.futures.ThreadPoolExecutor() as pool:
        http = pool.submit(node.request, 'GET', f'/locks/observe?resource_id=r&changed={token}&wait_ms=50000', timeout=60)
        tool = pool.submit(lock_tool, node, 'observe', 'r', '--changed', token, '--json')
        observe(observers[0], token)
        observers[0].send(encode('LOCK.RELEASE', 'r', token))  # It does not wait for the call before it.
        token = as_map(candidate.cmd_reply())['token']
        assert as_map(observers[0].cmd_reply())['token'] == token
        assert http.result() == (200, {'resource_id': 'r', 'fencing_token': str(token), 'client_id': 'bob', 'meta': 'b:2'})
        assert json.loads(tool.result().stdout)['meta'] == 'b:2'
    observe(observers[1], token)
    candidate.cmd('LOCK.RENEW', 'r', token, 'TTL', 50)
    assert as_map(observers[1].cmd_reply()) == {'resource': 'r', 'token': 0, 'owner': '', 'meta': ''}


def test_semaphores_and_elections():
    with started(3) as cluster:
        check_semaphore(cluster.nodes[1])
        check_election(cluster.nodes[1], cluster.nodes[2])


def test_semaphores_and_elections_through_a_gateway():
    needs_raft('gateways need Raft')
    with behind_gateways(members=1) as (cluster, gateway):
        check_semaphore(gateway)
        check_election(gateway, cluster.nodes[0])


def test_invalid_options_are_refused():
    with started(1) as cluster, cluster.nodes[0].client(timeout=30) as client:
        for line in ('ACQUIRE r EXCLUSIVE PERMITS 2', 'ACQUIRE r SHARED PERMITS 0', 'ACQUIRE r SHARED PERMITS 4294967297',
                     'OBSERVE r x', 'OBSERVE r CHANGED 1', 'OBSERVE r WAIT 1 WAIT 1', 'OBSERVE r CHANGED x WAIT 1'):
            expect_error('ERR', client.cmd, *f'LOCK.{line}'.split())
        for line in 'acquire r --permits 2 --mode exclusive', 'acquire r --permits 2 --verify', 'observe r --wait 1s':
            assert lock_tool(cluster.nodes[0], *line.split()).returncode == 2


def test_unblocking_and_revoked_rights():
    with started(1) as cluster:
        node = cluster.nodes[0]
        admin, client = node.client(timeout=30), node.client(proto=3, timeout=30)
        admin.cmd('ACL', 'SETUSER', 'ann', 'on', 'nopass', '%R~r', '+@all')
        client.cmd('AUTH', 'ann', 'any')
        for each in admin, client:
            each.cmd('SELECT', 1)
        number = client.cmd('CLIENT', 'ID')
        observe(client, 0)
        wait_for('the timeout', lambda: admin.cmd('CLIENT', 'UNBLOCK', number))
        assert client.cmd_reply() == {'resource': 'r', 'token': 0, 'owner': '', 'meta': ''}
        observe(client, 0)
        wait_for('the error', lambda: admin.cmd('CLIENT', 'UNBLOCK', number, 'ERROR'))
        expect_error('UNBLOCKED', client.cmd_reply)

        client.cmd('LOCK.WATCH', 'r')
        observe(client, 0)
        await_blocked(node, 1)
        admin.cmd('ACL', 'SETUSER', 'ann', 'resetkeys')
        acquire(admin, 'r', 'META', 'secret', *LONG)
        expect_error('NOPERM', client.cmd_reply)
        admin.cmd('ACL', 'SETUSER', 'ann', '%R~r')
        assert client.read_push(30) == MOVED
        admin.cmd('LOCK.FORCE', 'r', 'REASON', 'test')
        assert client.read_push(30)[2] == 'forced'


@traits(tier='extended')
def test_a_node_without_a_quorum_tells_its_watchers_and_observers():
    with started(3, REQUEST_TIMEOUT='2s') as cluster:
        node = cluster.nodes[0]
        watcher, observer = node.client(proto=3, timeout=30), node.client(timeout=30)
        retry(watcher.cmd, 'LOCK.WATCH', 'r')
        observe(observer, 0)
        with no_majority(cluster, node):
            assert watcher.read_push(30) == MOVED
            assert isinstance(observer.read(30), RespError)


@traits(tier='extended')
def test_a_snapshot_tells_a_watcher_and_wakes_an_observer():
    needs_raft('it looks for a Raft follower')
    with started(3, GROUPS='1', REQUEST_TIMEOUT='60s') as cluster:
        leader = cluster.preferred_leader()
        away = next(node for node in cluster.nodes if node is not leader)
        client, watcher = leader.client(timeout=60), away.client(proto=3, timeout=60)
        watcher.cmd('LOCK.WATCH', 'r')
        observe(watcher, 0)
        await_blocked(away, 1)

        def compacted():
            for _ in range(8):
                retry(client.cmd, 'HSET', 'filler', 'field', 'x' * 900000)
            return leader.metric('synaxis_snapshots_total') >= 2

        away.freeze()
        try:
            wait_for('the log to be compacted', compacted, 120)
            token = acquire(client, 'r', *LONG)['token']
        finally:
            away.signal(signal.SIGCONT)
        assert watcher.cmd_reply()['token'] == token
        assert watcher.read_push(60) == MOVED
        wait_for('the snapshot', lambda: away.metric('synaxis_snapshot_installs_total'))
