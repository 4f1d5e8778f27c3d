"""What the console relies on in the server: views that admit what is unknown, and CORS for members' pages only."""
import http.client
import re

from harness import SLOW, Cluster, acquire, needs_raft, wait_for
from proxy import ProxiedCluster
from support.events import Events
from traits import traits

TRAITS = traits(tier='full')

ALLOW_ORIGIN = 'Access-Control-Allow-Origin'


def exchange(node, method, path, headers, body=None):
    """Returns the status and the headers of one response."""
    if node.tls():
        door = http.client.HTTPSConnection(node.host, node.http, timeout=10 * SLOW, context=node.tls())
    else:
        door = http.client.HTTPConnection(node.host, node.http, timeout=10 * SLOW)
    try:
        door.request(method, path, body, headers)
        response = door.getresponse()
        return response.status, response.headers
    finally:
        door.close()


def test_only_pages_of_members_get_cors():
    with Cluster(3, env={'REQUIREPASS': 'secret'}) as cluster:
        node, other = cluster.nodes[:2]
        member = {'Origin': f'{"https" if node.tls() else "http"}://127.0.0.1:{other.http}', 'Sec-Fetch-Site': 'same-site'}
        login = {'Authorization': 'Bearer secret', 'Content-Type': 'application/json'}
        body = '{"topic":"mail","payload":"x"}'
        wait_for('a preflight', lambda: exchange(node, 'OPTIONS', '/publish', member)[0] == 204)
        for method, path, headers, expected in (('OPTIONS', '/publish', {}, 204), ('GET', '/cluster', {}, 401), ('POST', '/publish', login, 200),
                                                ('GET', '/events', login, 200)):
            status, received = exchange(node, method, path, {**member, **headers}, body if method == 'POST' else None)
            assert (status, received[ALLOW_ORIGIN], received['Access-Control-Allow-Credentials']) == (expected, '*', None), (path, status, str(received))
        # A form post needs no preflight, and could carry a password that the browser has stored.
        status, received = exchange(node, 'POST', '/publish', {**member, **login, 'Content-Type': 'text/plain'}, body)
        assert (status, received[ALLOW_ORIGIN]) == (403, None)
        for origin in ('null', 'http://127.0.0.1', f'http://127.0.0.1:{other.resp}', f'http://other.example:{other.http}', f'{member["Origin"]}0',
                       f'{member["Origin"]}.other.example', f'ftp://127.0.0.1:{other.http}', 'http://' + 'x' * 1000):
            for method, path, expected in (('OPTIONS', '/publish', 403), ('POST', '/publish', 403), ('GET', '/cluster', 200), ('GET', '/events', 200)):
                status, received = exchange(node, method, path, {'Origin': origin, **login}, body if method == 'POST' else None)
                assert (status, received[ALLOW_ORIGIN]) == (expected, None), (origin, method, path, status)


def test_a_node_with_tls_refuses_a_plain_page_of_a_member():
    with Cluster(3, tls=True) as cluster:
        node, other = cluster.nodes[:2]
        wait_for('a preflight', lambda: exchange(node, 'OPTIONS', '/publish', {'Origin': f'https://127.0.0.1:{other.http}'})[0] == 204)
        for method, path, expected in (('OPTIONS', '/publish', 403), ('GET', '/cluster', 200)):
            status, received = exchange(node, method, path, {'Origin': f'http://127.0.0.1:{other.http}'})
            assert (status, received[ALLOW_ORIGIN]) == (expected, None), (method, status)


def test_a_link_between_two_other_nodes_is_not_ok():
    needs_raft('the proxy is made for three nodes')
    with ProxiedCluster(3) as cluster, Events(cluster.nodes[0], 'cluster,nodes,metrics') as seen:
        seen.view('cluster', lambda view: view['ok'] and view['quorum'])
        seen.view('metrics', lambda view: all('synaxis_wal_space_low' in node['zeros'] for node in view['nodes']))
        cluster.proxy.set('n2', 'n3', refuse=True)
        cluster.proxy.set('n3', 'n2', refuse=True)
        seen.view('nodes', lambda view: [node['unreachable'] for node in view['nodes']] == [[], ['n3'], ['n2']])
        seen.view('cluster', lambda view: not view['ok'] and re.fullmatch('3 of 3 nodes up.*largest lag unknown', view['sentence']))
        cluster.proxy.heal()
        seen.view('cluster', lambda view: view['ok'])


def test_reports_that_omit_topics_say_so():
    needs_raft('a node reports its own replica alone')
    with Cluster(3, sharded=True) as cluster, Events(cluster.nodes[0], 'queues') as seen, cluster.nodes[0].client() as client:
        client.cmd('QUEUE.PUBLISH', 'mail', 'letter')
        seen.view('queues', lambda view: view['topics'] and view['topics'][0]['reports'] == view['reports'] == 3 and view['truncated_reports'] == 0)
        for number in range(120):
            client.cmd('QUEUE.PUBLISH', f'topic-{number}', 'letter')
        seen.view('queues', lambda view: view['truncated_reports'] == 3)


def test_a_pbft_replica_without_a_quorum_reports_no_state():
    with Cluster(4, pbft=True) as cluster, Events(cluster.all[0], 'cluster,locks,nodes') as seen:
        with cluster.all[0].client() as client:
            acquire(client, 'report', 'OWNER', 'alice', 'TTL', '600000')
        seen.view('cluster', lambda view: view['ok'])
        seen.view('nodes', lambda view: len(view['nodes']) == 4)
        seen.view('locks', lambda view: view['held'] == 1 and view['unseen'] == 0)
        for node in cluster.all[2:]:
            node.kill()
        seen.view('nodes', lambda view: view['unseen'] == 2)
        seen.view('locks', lambda view: view['unseen'] > 0 and not view['resources'])
        view = seen.view('cluster', lambda view: not view['quorum'])
        assert not view['ok'] and not any(group['reported'] for group in view['groups']), view
