"""Who may use HTTP: the host names of a node without a password, and the login for /metrics."""
from harness import Cluster, needs_one_program, wait_for, wait_raised
from security.test_acl import basic, set_user
from support.events import Events
from support.gateways import behind_gateways
from traits import traits

SECRETS = {'REQUIREPASS': 'right', 'METRICS_PASSWORD': 'scrape'}


def test_a_node_without_a_password_serves_only_its_own_names():
    needs_one_program('it serves every name', since=13)
    names = {'HTTP_HOSTS': 'proxy.example,synaxis', 'ANNOUNCE_HOST': 'public.example'}
    with behind_gateways(0, members=1, env=names) as (cluster,):
        for node in cluster.nodes[0], cluster.gateway(**names):
            node.client().cmd('SET', 'k', 'v')
            for name in 'page.example', 'localhost.example', '127.0.0.1.example', 'example', 'proxy.example,synaxis':
                page = {'Host': f'{name}:{node.http}', 'Origin': f'http://{name}:{node.http}'}
                for method, path, body, headers in (
                        ('POST', '/txn', {'commands': [['FLUSHDB']]}, page), ('GET', '/cache/k', None, {'Host': name}),
                        ('GET', '/cache/k', None, {'Origin': page['Origin']}), ('GET', '/events', None, page),
                        ('GET', '/metrics', None, page), ('GET', '/', None, page)):
                    status, reply = node.request(method, path, body, headers)
                    assert status == 403 and f"add '{name}' to HTTP_HOSTS" in reply['error'], (path, status, reply)
            for probe in '/livez', '/readyz', '/servez', '/health':
                assert node.request('GET', probe, headers=page)[0] == 200, probe
            assert len(node.request('GET', '/health', headers=page)[1]) < len(node.request('GET', '/health')[1])
            for name in 'localhost', '10.1.2.3:80', '[::1]:8000', 'Proxy.Example:443', 'synaxis', 'public.example':
                status, reply = node.request('GET', '/cache/k', headers={'Host': name, 'Origin': f'http://{name}'})
                assert status == 200 and reply['value'] == 'v', (name, reply)


def test_a_node_with_a_password_serves_every_name():
    with Cluster(1, env={'REQUIREPASS': 'right'}) as cluster:
        assert cluster.nodes[0].request('GET', '/cluster', headers={'Host': 'any.example'})[0] == 200


@traits(tier='extended')
def test_metrics_need_a_login():
    needs_one_program('its metrics are open', since=13)
    secret = {'GATEWAY_SECRET': 'sixteen bytes and more'}
    with behind_gateways(0, members=1, env={**SECRETS, **secret}) as (cluster,):
        member = cluster.nodes[0]
        for name, rules in ('all', '+info +queue.list'), ('info', '+info'), ('tenant', '+@all db=3'):
            set_user(member, name, 'on', '>pw', *rules.split())
        for node in member, cluster.gateway(METRICS_PASSWORD='scrape', **secret):
            for login, path, status in (
                    ({'Authorization': ''}, '/metrics', 401), (basic('metrics', 'scrape'), '/metrics', 200),
                    (basic('metrics', ''), '/metrics', 401), (basic('default', 'scrape'), '/metrics', 401),
                    (basic('metrics', 'scrape'), '/cluster', 401), (basic('default', 'right'), '/metrics', 200),
                    (basic('all', 'pw'), '/metrics', 200), (basic('info', 'pw'), '/metrics', 403),
                    (basic('tenant', 'pw'), '/metrics', 403)):
                assert node.request('GET', path, headers=login)[0] == status, (node.name, login, path)
        with Events(member, 'metrics', basic('info', 'pw')) as stream:
            assert stream.status == 403


@traits(tier='extended', pbft=True)
def test_metrics_are_served_without_a_majority():
    needs_one_program('its metrics are open', since=13)
    with Cluster(3, env=SECRETS) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'app', 'on', '>pw')
        for each in cluster.all:
            each.kill()
        node.start()
        wait_for('the probe', lambda: node.request('GET', '/livez')[0] == 200)
        status, text = node.request('GET', '/metrics', headers=basic('metrics', 'scrape'))
        assert status == 200 and 'synaxis_ready' in text and not node.ready(), text
