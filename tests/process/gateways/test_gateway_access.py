"""Tests which gateways a cluster admits, and which clients a gateway admits."""
import os
import shutil

from harness import expect_error, tls_settings, wait_for
from resp import RespError
from support.gateways import GatewayCluster, behind_gateways
from traits import traits

SECRET, NEW_SECRET, PEER_SECRET = 'the-secret-of-gateways', 'the-next-secret-of-gateways', 'the-secret-of-members'


def check_is_refused(gateway, reason):
    wait_for(f'the gateway to log "{reason}"', lambda: reason in gateway.log())
    assert 'linked with' not in gateway.log()
    gateway.kill()


def logs_in(gateway, *credentials):
    with gateway.client() as client:
        try:
            return client.cmd('AUTH', *credentials) == 'OK'
        except RespError as error:
            assert error.word == 'WRONGPASS', error
            return False


def restart(cluster, **env):
    for member in cluster.all:
        member.kill()
        member.env.update(env)
    cluster.start()


def test_a_cluster_with_authentication_needs_the_secret():
    for env in ({'REQUIREPASS': 'password'}, {'PEER_SECRET': PEER_SECRET}):
        with behind_gateways(0, members=1, env=env) as (cluster,):
            check_is_refused(cluster.start_gateway(**env), 'the member has no GATEWAY_SECRET')
            restart(cluster, GATEWAY_SECRET=SECRET)
            check_is_refused(cluster.start_gateway(**env), 'the gateway has no GATEWAY_SECRET')
            check_is_refused(cluster.start_gateway(GATEWAY_SECRET=PEER_SECRET), 'its GATEWAY_SECRET differs')
            with cluster.gateway(GATEWAY_SECRET=SECRET, **env).client() as client:
                assert client.cmd('INCR', 'k') == 1


def test_the_first_user_bars_gateways_without_the_secret():
    with behind_gateways(members=1) as (cluster, gateway), cluster.all[0].client() as admin:
        admin.cmd('ACL', 'SETUSER', 'app', 'on', '>password', '~*', '+@all')
        wait_for('the refusal', lambda: 'the member has no GATEWAY_SECRET' in gateway.log())
        assert not gateway.ready()


def test_a_gateway_follows_the_passwords_and_users_of_the_members():
    with behind_gateways(0, members=1, env={'REQUIREPASS': 'first', 'GATEWAY_SECRET': SECRET}) as (cluster,):
        gateway = cluster.gateway(GATEWAY_SECRET=SECRET)
        with gateway.client() as client, cluster.all[0].client() as admin:
            expect_error('NOAUTH', client.cmd, 'GET', 'k')
            assert gateway.request('GET', '/cache/k')[0] == 401
            assert logs_in(gateway, 'first') and not logs_in(gateway, 'second')
            assert not logs_in(cluster.gateway(GATEWAY_SECRET=SECRET), 'matches no digest')
            admin.cmd('ACL', 'SETUSER', 'app', 'on', '>password', '~app:*', '+@all')
            client.cmd('AUTH', 'app', 'password')
            expect_error('NOPERM', client.cmd, 'GET', 'k')
            restart(cluster, REQUIREPASS='second', GATEWAY_SECRET=NEW_SECRET, GATEWAY_SECRET_OLD=SECRET)
            assert client.cmd('INCR', 'app:k') == 1
        for each in (gateway, cluster.gateway(GATEWAY_SECRET=NEW_SECRET)):
            assert logs_in(each, 'second') and not logs_in(each, 'first')
        lenient = cluster.gateway(GATEWAY_SECRET=SECRET, REQUIREPASS='its-own')
        del lenient.env['REQUIREPASS']
        assert not logs_in(lenient, 'its-own')


def test_a_revoked_password_ends_its_connections():
    with behind_gateways(0, members=1, env={'GATEWAY_SECRET': SECRET}) as (cluster,):
        gateway = cluster.gateway(GATEWAY_SECRET=SECRET)
        with gateway.client() as anonymous:
            anonymous.cmd('AUTH', 'default', 'anything')
            restart(cluster, REQUIREPASS='new', REQUIREPASS_OLD='old')
            assert anonymous.sock.recv(1) == b''
        with gateway.client() as old, gateway.client() as new:
            assert old.cmd('AUTH', 'old') == new.cmd('AUTH', 'new') == 'OK'
            restart(cluster, REQUIREPASS_OLD='')
            assert old.sock.recv(1) == b'' and new.cmd('INCR', 'k') == 1


@traits(tier='extended')
def test_gateways_use_tls():
    with behind_gateways(0, env={'GATEWAY_SECRET': SECRET}, tls=True) as (cluster,):
        own = tls_settings(cluster.base, ['application'])['application']
        local = cluster.gateway(GATEWAY_SECRET=SECRET, TLS_PLAIN='clients', **own)
        with local.client() as client:
            assert client.cmd('INCR', 'k') == 1
        assert 'TLS_PLAIN=clients:' not in local.log()
        assert 'TLS_PLAIN=all:' in cluster.gateway(GATEWAY_SECRET=SECRET, TLS_PLAIN='all', **own).log()
        os.mkdir(f'{cluster.base}/other')
        foreign = tls_settings(f'{cluster.base}/other', ['application'])['application']
        check_is_refused(cluster.start_gateway(GATEWAY_SECRET=SECRET, **foreign), 'no member has admitted this gateway')


def test_unsuitable_clusters_and_settings_say_what_to_do():
    with GatewayCluster(1, {'CACHE_WRITE_POLICY': 'back'}) as cluster:
        for env, advice in (({}, 'connect applications to the members'), ({'CLUSTER_NODES': ''}, 'a gateway needs CLUSTER_NODES'),
                            ({'NODE_HOST': '0.0.0.0'}, 'set REQUIREPASS'),
                            ({'GATEWAY_SECRET': SECRET, 'PEER_SECRET': SECRET}, 'could pass for a member')):
            gateway = cluster.start_gateway(**env)
            assert gateway.wait() == 2 and advice in gateway.log(), gateway.log()
    with GatewayCluster(4, pbft=True) as cluster:
        gateway = cluster.start_gateway()
        assert gateway.wait() == 2 and 'CONSENSUS_TYPE=pbft' in gateway.log(), gateway.log()


@traits(tier='extended')
def test_a_gateway_exits_when_its_cluster_is_replaced():
    with behind_gateways(members=1) as (cluster, gateway):
        cluster.all[0].kill()
        shutil.rmtree(cluster.all[0].data)
        cluster.start()
        assert gateway.wait(30) == 69 and 'another cluster' in gateway.log()
