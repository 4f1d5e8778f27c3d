"""Changes PEER_SECRET and REQUIREPASS by rolling restarts under load (docs/security.md, "Changing secrets")."""
from harness import CALM, SLOW, Cluster, expect_error
from resp import Client
from support.all_clients import Clients
from traits import traits

TRAITS = traits(tier='full', pbft=True, starts_first=True)

FIRST = {'REQUIREPASS': 'first password', 'PEER_SECRET': 'the first secret of the nodes'}
SECOND = {'REQUIREPASS': 'second password', 'PEER_SECRET': 'the second secret of the nodes'}


def with_old(now, before):
    return {**now, **{f'{name}_OLD': value for name, value in before.items()}}


def use_password(nodes, password):
    """Makes node.client() log in with this password, regardless of the node's own settings."""
    for node in nodes:
        node.client = lambda proto=2, timeout=10.0, node=node: Client(node.resp, host=node.host, proto=proto, timeout=timeout * SLOW, password=password)


def restart_with(cluster, settings, clients, what):
    """Does a rolling restart with new settings, and checks that no node ever refuses a peer's secret."""
    for node in cluster.all:
        assert node.terminate() == 0
        for name in [*with_old(FIRST, SECOND)]:
            node.env.pop(name, None)
        node.env.update(settings)
        node.start()
        cluster.wait_ready()
        clients.go_on(f'{what} of {node.name}', 30)
        assert [(other.name, other.refused('peer')) for other in cluster.all if other.refused('peer')] == [], other_logs(cluster)


def other_logs(cluster):
    return [line for node in cluster.all for line in node.log().splitlines() if 'closing link' in line][-5:]


def test_secrets_change_while_clients_go_on():
    with Cluster(3, env={**CALM, **FIRST}) as cluster:
        use_password(cluster.nodes, FIRST['REQUIREPASS'])
        with Clients(cluster.nodes) as clients:
            clients.go_on('the start')
            restart_with(cluster, with_old(SECOND, FIRST), clients, 'the restart with both')
            use_password(cluster.nodes, SECOND['REQUIREPASS'])
            clients.go_on('the change of the clients')
            restart_with(cluster, SECOND, clients, 'the restart with the second')
            clients.check()
        node = cluster.nodes[0]
        expect_error('WRONGPASS', Client, node.resp, password=FIRST['REQUIREPASS'])
        assert 'second' not in ''.join(other.log() for other in cluster.all), 'a secret is in a log'
