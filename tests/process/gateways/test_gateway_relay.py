"""Tests that a gateway serves through another member while its link to the leader is broken."""
from typing import get_args

from harness import Node, expect_error, needs_raft, tls_settings, wait_for, wait_raised
from resp import encode
from support.gateway_links import LinkFault, ProxiedGatewayCluster
from traits import traits

TRAITS = traits(tier='extended')

SECRET = 'the-secret-of-gateways'
SETTINGS = {'GROUPS': '1', 'REQUEST_TIMEOUT': '30000', 'GATEWAY_SECRET': SECRET}


def is_relayed(gateway: Node, member: Node) -> bool:
    return gateway.log().rpartition(f'linked with {member.name}')[2].startswith(' through')


@traits(tier='full')
def test_clients_notice_neither_a_broken_link_nor_its_repair() -> None:
    needs_raft('gateways need Raft')
    with ProxiedGatewayCluster(3, SETTINGS) as cluster:
        wait_raised(cluster)
        for fault in get_args(LinkFault):
            gateway, leader = cluster.gateway(GATEWAY_SECRET=SECRET), cluster.leader()
            with gateway.client(timeout=60) as writer, gateway.client(timeout=60) as worker, gateway.client(timeout=60) as subscriber:
                subscriber.cmd('SUBSCRIBE', 'news')
                cluster.break_link(gateway, leader, fault)
                count = 0
                for relayed in (True, False):
                    has_switched = False
                    while not has_switched:
                        has_switched = is_relayed(gateway, leader) == relayed
                        count += 1
                        worker.send(encode('BLPOP', 'jobs', 0))
                        assert writer.cmd('INCR', fault) == count
                        writer.cmd('RPUSH', 'jobs', count)
                        writer.cmd('PUBLISH', 'news', count)
                        assert worker.cmd_reply() == ['jobs', str(count)]
                        assert subscriber.cmd_reply() == ['message', 'news', str(count)]
                    cluster.proxy.heal()
        assert [member.refused('forward') for member in cluster.all] == [0] * 3


def test_a_relayed_link_carries_everything_under_tls() -> None:
    needs_raft('gateways need Raft')
    with ProxiedGatewayCluster(3, SETTINGS, tls=True) as cluster:
        wait_raised(cluster)
        certificate = tls_settings(cluster.base, ['application'])['application']
        gateway, leader = cluster.gateway(GATEWAY_SECRET=SECRET, TLS_PLAIN='clients', **certificate), cluster.leader()
        cluster.break_link(gateway, leader, 'reset')
        wait_for('the relayed link', lambda: is_relayed(gateway, leader))
        with gateway.client(proto=3, timeout=60) as client, leader.client(timeout=60) as operator:
            large = 'x' * (3 << 20)
            assert client.cmd('SET', 'large', large) == 'OK' and client.cmd('GET', 'large') == large

            operator.cmd('ACL', 'SETUSER', 'app', 'on', '>password', '~k', '+@all')
            wait_for('the user', lambda: 'app' in client.cmd('ACL', 'USERS'))
            client.cmd('AUTH', 'app', 'password')
            expect_error('NOPERM', client.cmd, 'GET', 'large')

            assert operator.cmd('CLIENT', 'PAUSE', 600_000, 'WRITE') == 'OK'
            client.send(encode('INCR', 'k'))
            assert operator.cmd('GET', 'k') is None
            operator.cmd('CLIENT', 'UNPAUSE')
            assert client.cmd_reply() == 1

            client.cmd('CLIENT', 'TRACKING', 'ON')
            assert client.cmd('GET', 'k') == '1'
            operator.cmd('INCR', 'k')
            assert client.read_push(30)[0] == 'invalidate'
