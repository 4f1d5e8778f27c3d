"""INFO, the metrics and `synaxis status` show each database's use, and name a full one to those who may see it."""
import contextlib
import re
import subprocess

from harness import BINARY, CALM, Cluster, Node, acquire, needs_raft, retry, wait_for, wait_raised
from resp import Client
from support.database_usage import is_full, usage_of
from support.disks import send_all
from support.gateways import GatewayCluster
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

RESOURCES = ('keys', 'queues', 'locks', 'disk')
TOPIC, ESCAPED = 'a,b=c|d', r'a\x2cb\x3dc\x7cd'


def check(node: Node, *options: str) -> tuple[int, str]:
    command = [BINARY, 'status', '--check', '--nodes', f'127.0.0.1:{node.resp}', *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    return done.returncode, done.stdout


def fill_queues_of_database_3(admin: Client) -> None:
    for database in (5, 3):
        admin.cmd('SELECT', database)
        retry(admin.cmd, 'SET', 'key', 'value')
        acquire(admin, 'lock', 'TTL', 600000)
        retry(admin.cmd, 'QUEUE.PUBLISH', 'small', 'message')
    retry(admin.cmd, 'QUEUE.PUBLISHBATCH', TOPIC, 1000, *['x'] * 1000, 'DELAY', 600000)
    admin.cmd('CONFIG', 'SET', 'queue-memory-db3', '64kb')
    admin.cmd('ACL', 'SETUSER', 'other', 'on', '>pw', '~*', '+@all', 'db=5')
    admin.cmd('ACL', 'SETUSER', 'monitor', 'on', '>pw', '+@cluster', '+@connection', '+info')


def publish_until_refused(client: Client) -> None:
    """Causes exactly one refusal. The topic's group may record the level later than the one that INFO has seen."""
    wait_for('a refusal', lambda: 'OOM' in str(send_all(client, [('QUEUE.PUBLISH', 'small', 'message')])))


def check_info(node: Node) -> None:
    with node.client() as client:
        wait_for('the full database', lambda: is_full(client, 3, 'queues') and usage_of(client)[3, 'queues']['quota'] != '0')
        wait_for('all figures', lambda: all(usage_of(client).get((db, name), {}).get('used', '0') != '0' for db in (3, 5) for name in RESOURCES))
        usage = usage_of(client)
        assert {db for db, _ in usage} - {0} == {3, 5}, usage
        assert [key for key, row in usage.items() if row['full'] == '1'] == [(3, 'queues')], usage
        assert [usage[3, 'queues'][name] for name in ('limit', 'quota', 'largest_topic')] == ['65536', '65536', ESCAPED], usage
        assert '# Databases' in client.cmd('INFO', 'all') and '# Databases' not in client.cmd('INFO')
        retry(client.cmd, 'AUTH', 'monitor', 'pw', words=('WRONGPASS',))
        assert 'largest_topic' not in usage_of(client)[3, 'queues']
        client.cmd('AUTH', 'other', 'pw')
        assert set(usage_of(client)) == {(5, name) for name in RESOURCES}


def test_members_name_a_full_database() -> None:
    with Cluster(3, CALM) as cluster, cluster.nodes[0].client() as admin:
        wait_raised(cluster)
        fill_queues_of_database_3(admin)
        for node in cluster.nodes:
            check_info(node)
        node = cluster.nodes[0]
        publish_until_refused(admin)
        wait_for('the refusal to be counted', lambda: sum(n.metric('synaxis_database_refused_total') for n in cluster.all) == 1)
        samples = set(re.findall(r'^synaxis_database_(\w+)\{node_id="\w+",db="3",(.*)\} (\d+)$', node.request('GET', '/metrics')[1], re.M))
        assert {('full', 'resource="queues"', '1'), ('full', 'resource="keys"', '0'), ('limit_bytes', 'resource="queues"', '65536'),
                ('largest_topic', f'topic="{TOPIC}"', '1')} <= samples, samples

        wait_for('a warning', lambda: check(node)[0] == 1)
        assert f'; database 3 is full (queues, largest topic {ESCAPED})' in check(node)[1]
        assert '; database 3 is full (queues)' in check(node, '--user', 'monitor', '--password', 'pw')[1]
        admin.cmd('QUEUE.DELETE', TOPIC)
        wait_for('the warning to end', lambda: check(node)[0] == 0)
        assert node.metric('synaxis_database_full') == node.metric('synaxis_database_largest_topic') == 0


def test_a_gateway_shows_the_figures_of_its_members() -> None:
    needs_raft('it has no gateways')
    secret = {'GATEWAY_SECRET': 's' * 32}
    with GatewayCluster(3, {**CALM, **secret}) as cluster, cluster.nodes[0].client() as admin, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        gateway = cluster.gateway(**secret)
        client = stack.enter_context(gateway.client())
        fill_queues_of_database_3(admin)
        check_info(gateway)
        client.cmd('SELECT', 3)
        publish_until_refused(client)
        wait_for('the refusal to be counted', lambda: usage_of(client)[3, 'queues']['refused'] == '1')
        wait_for('all reports', lambda: 'databases_partial' not in client.cmd('INFO', 'databases'))
        cluster.nodes[2].kill()
        wait_for('the missing report', lambda: 'databases_partial:reporting_members=2,' in client.cmd('INFO', 'databases'))
