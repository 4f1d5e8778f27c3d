"""Tests what clients and administrators see of a cluster that is sealed for a switch, or promoted after a disaster."""
import contextlib
import json
import os
import threading

from backups.test_replay import Standby
from harness import RETRY_WORDS, Cluster, acquire, expect_error, needs_raft, retry, wait_for
from resp import RespError, as_map, encode
from support.archiver import Archiver
from support.backups import back_up, restore, tool
from support.blocking import wait_blocked
from support.command_table import all_calls
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(tier='full')

# These are all the commands that may succeed in a sealed cluster, apart from subcommands that print help.
WITHOUT_DATA = set("""
acl auth cache.stats client cluster cluster.backup cluster.groups cluster.nodes cluster.rebalance cluster.switch
cluster.transfer cluster.upgrade command config discard echo hello info latency lock.unwatch memory|doctor
memory|malloc-stats memory|purge memory|stats module monitor multi ping pubsub punsubscribe quit reset role select
script|denied sentinel slowlog sunsubscribe time unsubscribe unwatch wait waitaof""".split())
DISRUPTIVE = {'acl|setuser', 'acl|deluser', 'client|kill', 'client|pause', 'cluster.add', 'shutdown'}
BLOCKING = [['BLPOP', 'list', 0], ['BLMOVE', '{l}1', '{l}2', 'LEFT', 'LEFT', 0], ['XREAD', 'BLOCK', 0, 'STREAMS', 's', '$'],
            ['XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 's', '>'], ['QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 600000],
            ['LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'WAIT', 600000], ['CACHE.LEASE', 'missing', 'WAIT', 60000]]


def started(gateways, members, env=None, **options):
    needs_raft('a PBFT cluster cannot be sealed')
    return behind_gateways(gateways, members, env, **options)


def run(cluster, *words, code=0):
    addresses = ','.join(f'127.0.0.1:{node.resp}' for node in cluster.nodes)
    return tool(*words, '--nodes', addresses, *cluster.nodes[0].tls_options(), code=code)


def switch(cluster, *options):
    return json.loads(run(cluster, 'switch', '--json', '--quiet', '--force', *options))


def ask(node, *words):
    with node.client(timeout=60) as client:
        return retry(client.cmd, *words)


def wait_sealed(nodes, value):
    wait_for('all nodes to know the state', lambda: all(node.metric('synaxis_switch_sealed') == value for node in nodes))


def served_calls(node, calls):
    """Returns the names of the calls that succeed."""
    served = set()
    for call in calls:
        with node.client() as client:
            try:
                client.cmd(*call.words)
                served.add(call.name)
            except RespError as error:
                assert error.word not in RETRY_WORDS, (call.words, error)
    return served


def test_a_sealed_cluster_refuses_all_use_of_data():
    with started(1, 1) as (cluster, gateway), contextlib.ExitStack() as stack:
        nodes = [cluster.nodes[0], gateway]
        client = stack.enter_context(nodes[0].client())
        calls = [call for call in all_calls(client) if call.name not in DISRUPTIVE]
        lock = acquire(client, 'held', 'TTL', 600000)
        for words in (['SET', 'k', 'v'], ['GET', 'k'], ['QUEUE.CREATE', 't'], ['XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM'],
                      ['CACHE.LEASE', 'missing', 'FILL', 600000]):
            client.cmd(*words)
        waiting = []
        for node in nodes:
            for words in BLOCKING:
                waiting.append(stack.enter_context(node.client()))
                waiting[-1].send(encode(*words))
            wait_blocked(node, len(BLOCKING))
        assert switch(cluster)['state'] == 'sealed'
        wait_sealed(nodes, 1)
        for blocked in waiting:
            expect_error('SEALED', blocked.cmd_reply)
        assert [client.cmd('MULTI'), client.cmd('GET', 'k')] == ['OK', 'QUEUED']
        expect_error('SEALED', client.cmd, 'EXEC')
        for node in nodes:
            served = {name for name in served_calls(node, calls) if not {name, *name.split('|')} & {'help', *WITHOUT_DATA}}
            assert not served, served
            for request in (['GET', '/cache/k'], ['POST', '/session', {}], ['GET', '/locks'], ['GET', '/topics']):
                status, body = node.request(*request)[:2]
                assert status == 503 and 'SEALED' in str(body), (request, body)
        for change in ('CONFIG SET maxmemory-policy allkeys-lru', 'CONFIG SET work-ceiling 1000', f'SCRIPT DENY {"b" * 40}', 'ACL SETUSER late on'):
            expect_error('SEALED', client.cmd, *change.split())
        assert client.cmd('SCRIPT', 'DENIED') == []
        assert 'switch_state:sealed' in client.cmd('INFO') and '(sealed)' in run(cluster, 'status', '--check', code=2)
        assert switch(cluster, '--abandon')['state'] == 'none'
        wait_sealed(nodes, 0)
        assert [ask(node, 'GET', 'k') for node in nodes] == ['v', 'v']
        assert client.cmd('LOCK.RELEASE', 'held', lock['lock_id']) == 1
        acquire(client, 'held')


@traits(tier='default')
def test_a_gateway_has_no_grace_period_after_a_commit() -> None:
    with started(0, 1) as (cluster,):
        gateway = cluster.gateway(GATEWAY_GRACE_PERIOD='1h')
        with gateway.client(timeout=60) as client:
            switch(cluster)
            wait_sealed([gateway], 1)
            assert 'retry if the switch is abandoned' in expect_error('SEALED', client.cmd, 'GET', 'k')
            switch(cluster, '--commit', '997')
            wait_for('the commit', lambda: 'never serves again' in expect_error('SEALED', client.cmd, 'GET', 'k'))
            assert 'abandoned' not in expect_error('SEALED', retry, client.cmd, 'FLUSHALL')
            assert gateway.terminate(60) == 0


@traits(tier='default')
def test_an_administrator_commits_a_switch_once():
    with started(0, 1) as (cluster,), cluster.nodes[0].client() as client, cluster.nodes[0].client() as subscriber:
        client.cmd('ACL', 'SETUSER', 'app', 'on', '>pw', '~*', '+@all', '-@admin')
        subscriber.cmd('SUBSCRIBE', 'news')
        assert 'no switch has begun' in run(cluster, 'switch', '--commit', '997', code=1)
        abandoned = switch(cluster)['id']
        assert f'switch {abandoned} is abandoned' in run(cluster, 'switch', '--abandon')
        assert 'no switch is in progress' in run(cluster, 'switch', '--abandon')
        switch(cluster)
        assert switch(cluster, '--abandon') == switch(cluster, '--abandon')
        current = switch(cluster)['id']
        assert switch(cluster)['id'] == current > abandoned
        assert 'abandoned' in expect_error('ERR', client.cmd, 'CLUSTER.SWITCH', 'COMMIT', abandoned, 7)
        assert 'another cluster' in expect_error('ERR', client.cmd, 'CLUSTER.SWITCH', 'COMMIT', current, 7, 1)
        assert 'not the ID of a standby' in run(cluster, 'switch', '--commit', '979', code=2)
        assert cluster.nodes[0].ready()
        assert switch(cluster, '--commit', '997')['standby'] == switch(cluster, '--commit', '997')['standby'] == 997
        assert 'another standby' in run(cluster, 'switch', '--commit', '1994', code=1)
        assert 'is committed' in run(cluster, 'switch', '--abandon', code=1)
        assert subscriber.closed_by_server(30)
        assert cluster.nodes[0].request('GET', '/servez')[0] == 503
        expect_error('SEALED', client.cmd, 'ACL', 'DELUSER', 'app')
        client.cmd('AUTH', 'app', 'pw')
        expect_error('NOPERM', client.cmd, 'CLUSTER.SWITCH', 'ABANDON')
        wait_for('the audit line', lambda: f'CLUSTER.SWITCH COMMIT {current} 997' in cluster.nodes[0].log())


def count_until_sealed(node, key, counts):
    with node.client(timeout=60) as client:
        while True:
            try:
                counts[key] = client.cmd('INCR', key)
            except RespError as error:
                if error.word == 'SEALED':
                    return


def test_the_seal_is_durable_and_a_restore_clears_it():
    env = {'CACHE_WRITE_POLICY': 'back', 'CACHE_FLUSH_INTERVAL': '60000'}
    with started(0, 4, env, sharded=True) as (cluster,), Cluster(1, env, start=False, sharded=True) as restored:
        cluster.wait_placed()
        counts = {}
        writers = [threading.Thread(target=count_until_sealed, args=(node, node.name, counts), daemon=True) for node in cluster.nodes]
        for writer in writers:
            writer.start()
        wait_for('writes at every node', lambda: len(counts) == len(writers))
        switch(cluster)
        for writer in writers:
            writer.join()
        path = os.path.join(cluster.base, 'sealed.backup')
        back_up(cluster, path)  # The leaders now restart from snapshots.
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        assert as_map(ask(cluster.nodes[0], 'CLUSTER.SWITCH', 'STATUS'))['state'] == 'sealed'
        for node in cluster.nodes:
            expect_error('SEALED', ask, node, 'GET', node.name)
        restore(path, restored)
        restored.start()
        assert {key: int(ask(restored.nodes[0], 'GET', key)) for key in counts} == counts


def test_the_cluster_finishes_an_interrupted_step():
    with started(0, 3, sharded=True) as (cluster,):
        for step, state in (('BEGIN', 'sealed'), ('ABANDON', 'none')):
            leader = cluster.leader()
            survivor = next(node for node in cluster.nodes if node is not leader)
            ask(leader, 'CLUSTER.SWITCH', step)
            leader.kill()
            wait_for(state, lambda node=survivor, goal=state: as_map(ask(node, 'CLUSTER.SWITCH', 'STATUS'))['state'] == goal, 60)
            cluster.wait_ready([leader.start()])
        wait_sealed(cluster.nodes, 0)
        for node in cluster.nodes:
            assert ask(node, 'FLUSHALL') == 'OK'


def promote(archive, cluster, pause):
    with Standby(archive.path, cluster.nodes[0]) as standby:
        standby.reach(archive.catch_up())
        standby.promote('--old-cluster-stopped', '--lock-pause', pause)
    cluster.start()


def check_no_lock_is_granted(client, session, held):
    expect_error('NOSESSION', retry, client.cmd, 'SESSION.KEEPALIVE', session)
    for name, lock in held.items():
        expect_error('STALE', retry, client.cmd, 'LOCK.RENEW', name, lock['lock_id'], 'TTL', 600000)
        expect_error('STALE', retry, client.cmd, 'LOCK.CONVERT', name, lock['lock_id'], 'SHARED')
        expect_error('LOCKED', retry, acquire, client, name, 'OWNER', 'ann')
        expect_error('LOCKED', retry, acquire, client, name + 'free')
    expect_error('LOCKED', retry, client.cmd, 'EVAL', "return redis.call('LOCK.ACQUIRE', KEYS[1], 'SHARED', 'OWNER', 'bob')", 1, '{s}')


def test_a_promotion_after_a_disaster_pauses_lock_grants():
    with started(0, 1, sharded=True) as (old,), Archiver(old) as archive, old.nodes[0].client() as client:
        session = client.cmd('SESSION.CREATE', 'TTL', 600000)
        held = {f'{{{i}}}': acquire(client, f'{{{i}}}', 'OWNER', 'ann', 'SESSION', session) for i in range(4)}
        with Cluster(1, start=False) as new:
            promote(archive, new, '1h')
            new.nodes[0].kill()
            new.start()
            check_no_lock_is_granted(new.nodes[0].client(), session, held)
            assert new.nodes[0].metric('synaxis_lock_pause_seconds') > 3000
        with Cluster(3, start=False) as new:
            promote(archive, new, '2s')
            with new.nodes[1].client(timeout=90) as waiter:
                for name, lock in held.items():
                    assert retry(acquire, waiter, name + 'free', 'OWNER', 'bob', 'WAIT', 60000)['token'] > lock['token']
                    assert 'ann (unconfirmed)' in expect_error('LOCKED', retry, acquire, waiter, name, 'OWNER', 'ann')
