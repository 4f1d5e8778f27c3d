"""Administrators deny scripts and set the work ceiling at run time, and the log says who sent a runaway script."""
import hashlib
import os

from harness import CALM, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, encode
from support.backups import back_up, restore
from support.gateways import behind_gateways
from support.layouts import started
from traits import traits

TEXT = 'return 7'
LOOP = 'for i = 1, tonumber(ARGV[1]) do end return 1'
BEYOND_10_MS = 6000000


def sha_of(text):
    return hashlib.sha1(text.encode()).hexdigest()


def outcome(client, *command):
    try:
        return retry(client.cmd, *command)
    except RespError as error:
        return error.word


def in_all_databases(node, *command):
    with node.client() as client:
        return {client.cmd('SELECT', db) and outcome(client, *command) for db in range(16)}


def ceiling(client):
    return int(client.cmd('CONFIG', 'GET', 'work-ceiling')[1])


def test_a_denied_script_runs_by_no_route():
    with behind_gateways(members=1) as (cluster, gateway), cluster.nodes[0].client() as admin:
        sha = admin.cmd('SCRIPT', 'LOAD', TEXT)
        assert admin.cmd('SCRIPT', 'DENY', sha.upper()) == admin.cmd('SCRIPT', 'DENY', sha) == 'OK'
        assert admin.cmd('SCRIPT', 'DENIED') == [sha]
        for node in (cluster.nodes[0], gateway):
            for call in (('EVAL', TEXT, 0), ('EVAL_RO', TEXT, 0), ('EVALSHA', sha.upper(), 0), ('EVALSHA_RO', sha, 0)):
                assert in_all_databases(node, *call) == {'NOPERM'}
                with node.client() as client:
                    for command in (('MULTI',), ('SET', 'before', 1), call):
                        client.cmd(*command)
                    assert sha in expect_error('NOPERM', client.cmd, 'EXEC')
            admin.cmd('SCRIPT', 'FLUSH')
        assert admin.cmd('EXISTS', 'before') == 0 and admin.cmd('EVAL', 'return 8', 0) == 8
        with gateway.client() as client:
            for command in (('SCRIPT', 'ALLOW', sha), ('CONFIG', 'SET', 'work-ceiling', 10)):
                assert 'connect to a member' in expect_error('ERR', client.cmd, *command)
        admin.cmd('SCRIPT', 'ALLOW', sha)
        assert in_all_databases(gateway, 'EVAL', TEXT, 0) == {7} and admin.cmd('SCRIPT', 'DENIED') == []


@traits(tier='extended')
def test_only_administrators_change_the_rules_and_within_bounds():
    with Cluster(1, env={'REQUIREPASS': 'secret'}) as cluster, cluster.nodes[0].client() as admin:
        wait_raised(cluster)
        admin.cmd('AUTH', 'secret')
        shas = [sha_of(str(i)) for i in range(101)]
        for value in (0, 9, '11m', 'soon'):
            expect_error('ERR', admin.cmd, 'CONFIG', 'SET', 'work-ceiling', value)
        expect_error('ERR', admin.cmd, 'SCRIPT', 'DENY', 'z' * 40)
        for sha in shas[:100]:
            admin.cmd('SCRIPT', 'DENY', sha)
        assert 'full' in expect_error('ERR', admin.cmd, 'SCRIPT', 'DENY', shas[100])
        admin.cmd('SCRIPT', 'ALLOW', shas[0])
        admin.cmd('SCRIPT', 'DENY', shas[100])
        assert sorted(admin.cmd('SCRIPT', 'DENIED')) == sorted(shas[1:])
        for rules in ('+script', '+@scripting', '+@all -@admin', '+@all -@dangerous +script', '+@admin', '+script|allow'):
            admin.cmd('ACL', 'SETUSER', 'app', 'reset', 'on', '>password', *rules.split())
            with cluster.nodes[0].client() as client:
                client.cmd('AUTH', 'app', 'password')
                allowed = rules in ('+@admin', '+script|allow')
                assert outcome(client, 'SCRIPT', 'ALLOW', shas[1]) == ('OK' if allowed else 'NOPERM'), rules


def test_the_log_names_the_sender_of_a_runaway_who_has_left():
    with behind_gateways(members=1) as (cluster, gateway), cluster.nodes[0].client() as admin:
        admin.cmd('CONFIG', 'SET', 'work-ceiling', '10ms')
        with gateway.client() as client:
            wait_for('the gateway to learn the ceiling', lambda: ceiling(client) == 10)
            port = client.sock.getsockname()[1]
            client.cmd('CLIENT', 'SETNAME', 'worker')
            client.cmd('SELECT', 3)
            client.send(encode('EVAL', LOOP, 0, BEYOND_10_MS))
        line = f'{sha_of(LOOP)} reached WORK_CEILING, and was sent by user=default addr=127.0.0.1:{port} name=worker db=3'
        wait_for('the log line', lambda: line in gateway.log())
        admin.cmd('CONFIG', 'SET', 'work-ceiling', 'default')
        assert ceiling(admin) == 5000 and admin.cmd('EVAL', LOOP, 0, BEYOND_10_MS + 1) == 1


@traits(tier='full')
def test_the_rules_survive_a_restart_and_a_restore():
    needs_raft('it restores one node only')
    with Cluster(3, env=CALM) as old, Cluster(1, start=False) as new:
        wait_raised(old)
        with old.nodes[1].client() as client:
            retry(client.cmd, 'SCRIPT', 'DENY', sha_of(TEXT))
            retry(client.cmd, 'CONFIG', 'SET', 'work-ceiling', 10)
        path = os.path.join(old.base, 'backup')
        back_up(old, path)
        restore(path, new)
        for node in old.nodes:
            node.kill()
            node.env['WORK_CEILING'] = '1000'
        for cluster in (old, new):
            cluster.start()
            assert in_all_databases(cluster.nodes[0], 'EVAL', TEXT, 0) == {'NOPERM'}
            with cluster.nodes[0].client() as client:
                assert retry(client.cmd, 'SCRIPT', 'DENIED') == [sha_of(TEXT)]
                assert ceiling(client) == 10 and outcome(client, 'EVAL', LOOP, 0, BEYOND_10_MS) == 'ERR'


@traits(tier='full')
def test_a_group_that_was_down_gets_the_rules_later():
    needs_raft('PBFT has one group')
    with Cluster(2, env={'REPLICATION_FACTOR': '1'}) as cluster:
        wait_raised(cluster)
        first = cluster.leader(0)
        other, = (node for node in cluster.all if node is not first)
        assert in_all_databases(first, 'EVAL', TEXT, 0) == {7}
        other.kill()
        with first.client() as client:
            client.cmd('CONFIG', 'SET', 'request-timeout', 500)
            wait_for('group 0', lambda: 'was stored' in expect_error('UNCERTAIN', client.cmd, 'SCRIPT', 'DENY', sha_of(TEXT)))
        other.start()
        wait_for('the copies', lambda: in_all_databases(first, 'EVAL', TEXT, 0) == {'NOPERM'})


def test_separate_queue_nodes_follow_the_rules():
    text = "return redis.call('XADD', KEYS[1], '*', 'f', 'v')"
    with started() as (_, client):
        retry(client.cmd, 'SCRIPT', 'DENY', sha_of(text))
        assert outcome(client, 'EVAL', text, 1, 's') == 'NOPERM'
        retry(client.cmd, 'CONFIG', 'SET', 'work-ceiling', 10)
        assert outcome(client, 'EVAL', "redis.call('XADD', 's', '*', 'f', 'v') " + LOOP, 0, BEYOND_10_MS) == 'ERR'


@traits(tier='full')
def test_under_pbft_a_member_sets_only_its_own_vote():
    with Cluster(4, env=CALM, pbft=True) as cluster:
        wait_raised(cluster)
        for member, vote, chosen in ((0, 600000, 5000), (0, 10, 5000), (1, 10, 10)):
            with cluster.nodes[member].client() as client:
                retry(client.cmd, 'CONFIG', 'SET', 'work-ceiling', vote)
                assert ceiling(client) == chosen
                assert outcome(client, 'EVAL', LOOP, 0, BEYOND_10_MS) == (1 if chosen > 10 else 'ERR')
                retry(client.cmd, 'SCRIPT', 'DENY', sha_of(TEXT))
        assert in_all_databases(cluster.nodes[3], 'EVAL_RO', TEXT, 0) == {'NOPERM'}
