"""Tests what operators see of gateways and through them: INFO, CLIENT KILL USER, status, metrics and dashboards."""
import json
import re
import signal
import subprocess

from harness import BINARY, Node, expect_error, retry, wait_for, wait_raised
from resp import Client, RespError
from support.gateway_links import ProxiedGatewayCluster
from support.gateways import behind_gateways
from support.monitoring import RULES, Prometheus, as_grafana, dashboards
from traits import traits

TRAITS = traits(tier='extended')

SECRET, NEW_SECRET = 'a' * 32, 'b' * 32
VALUE = 'x' * 100_000
FAILED = 'synaxis_gateway_failed_requests_total'


def fields(client: Client) -> dict[str, str]:
    return dict(line.split(':', 1) for line in client.cmd('INFO').splitlines() if ':' in line)


def info(node: Node) -> dict[str, str]:
    with node.client() as client:
        return fields(client)


def status(node: Node, *options: str) -> str:
    return subprocess.run([BINARY, 'status', '--nodes', f'127.0.0.1:{node.resp}', *options], capture_output=True, text=True, check=False).stdout


def fill(client: Client) -> int:
    """Writes keys until one is refused, and returns how many were stored."""
    for stored in range(1000):
        try:
            client.cmd('SET', f'key{stored}', VALUE)
        except RespError as error:
            assert str(error).startswith('OOM'), error
            return stored
    raise AssertionError('the memory did not fill')


def test_info_shows_the_cluster_as_a_member_does() -> None:
    with behind_gateways(members=1, env={'CACHE_MEMORY': '16mb'}) as (cluster, gateway), gateway.client() as client:
        member = cluster.all[0]
        client.cmd('SET', 'brief', 1, 'PX', 1)
        wait_for('the expiry', lambda: fields(client).get('expired_keys') == '1')
        fill(client)
        client.cmd('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru')
        for i in range(20):
            retry(client.cmd, 'SET', f'more{i}', VALUE, words=('OOM',))
            client.cmd('EXISTS', f'more{i}', 'missing')
        for name in ('db0', 'used_memory_dataset', 'maxmemory', 'evicted_keys', 'keyspace_hits', 'keyspace_misses', 'cache_memory_keys'):
            wait_for(name, lambda name=name: fields(client)[name] == info(member)[name] != '0')
        before = fields(client)
        assert int(before['used_memory']) >= int(before['used_memory_dataset']) and 'keyspace_partial' not in before
        member.kill()
        cluster.start()
        retry(client.cmd, 'FLUSHALL')
        wait_for('the keys to go', lambda: not {'db0', 'keyspace_partial'} & fields(client).keys())
        assert int(fields(client)['evicted_keys']) >= int(before['evicted_keys'])


def test_info_adds_up_shards_and_omits_what_it_does_not_know() -> None:
    env = {'CACHE_MEMORY': '16mb', 'REPLICATION_FACTOR': '1', 'GROUPS': '12'}
    with behind_gateways(env=env, sharded=True) as (cluster, gateway), gateway.client() as client:
        stored = fill(client)
        wait_for('all keys', lambda: fields(client).get('db0') == f'keys={stored},expires=0,avg_ttl=0')
        used, limit = (int(fields(client)[name]) for name in ('used_memory_dataset', 'maxmemory'))
        assert 16 << 20 < stored * len(VALUE) <= used < 1.3 * stored * len(VALUE) and used > 0.8 * limit, (stored, used, limit)
        next(node for node in cluster.all if 'db0' in info(node)).kill()
        wait_for('the figures to lapse', lambda: 'keyspace_partial' in fields(client), 40)
        assert not {'db0', 'used_memory_dataset', 'evicted_keys', 'cache_memory_keys'} & fields(client).keys()


def logged_in(gateway: Node, user: str) -> Client:
    client: Client = gateway.client()
    wait_for('the login', lambda: client.cmd('AUTH', user, 'password'))
    return client


def is_open(client: Client) -> bool:
    try:
        retry(client.cmd, 'PING')
    except (OSError, EOFError):
        return False
    return True


def add_users(admin: Client) -> None:
    for user in ('app', 'other'):
        retry(admin.cmd, 'ACL', 'SETUSER', user, 'on', 'nopass', '~*', '&*', '+@all')


@traits(tier='default')
def test_client_kill_user_reaches_gateways_with_its_filters() -> None:
    with behind_gateways(0, members=1, env={'GATEWAY_SECRET': SECRET}) as (cluster,), cluster.all[0].client() as admin:
        add_users(admin)
        gateway = cluster.gateway(GATEWAY_SECRET=SECRET)
        with logged_in(gateway, 'app') as writer, logged_in(gateway, 'app') as subscriber, logged_in(gateway, 'other') as other:
            subscriber.cmd('SUBSCRIBE', 'news')
            for narrower in (('MAXAGE', 2**63 - 1), ('MAXAGE', 3600), ('ID', writer.cmd('CLIENT', 'ID')), ('TYPE', 'pubsub')):
                admin.cmd('CLIENT', 'KILL', 'USER', 'app', *narrower)
            wait_for('the end of the subscriber', lambda: not is_open(subscriber))
            assert is_open(writer)
            admin.cmd('CLIENT', 'KILL', 'USER', 'app')
            wait_for('the end of the writer', lambda: not is_open(writer))
            assert is_open(other)


def test_a_gateway_without_a_link_applies_a_kill_once_on_its_return() -> None:
    with behind_gateways(0, members=1, env={'GATEWAY_SECRET': SECRET}) as (cluster,), cluster.all[0].client() as admin:
        add_users(admin)
        gateway = cluster.gateway(GATEWAY_SECRET=SECRET)

        def unlink() -> None:
            gateway.freeze()
            wait_for('the link to close', lambda: fields(admin)['gateways_linked'] == '0')
        with logged_in(gateway, 'app') as killed, logged_in(gateway, 'other') as later, logged_in(gateway, 'other') as other:
            unlink()
            admin.cmd('CLIENT', 'KILL', 'USER', 'app')
            gateway.signal(signal.SIGCONT)
            wait_for('the kill', lambda: not is_open(killed))
            later.cmd('AUTH', 'app', 'password')
            unlink()
            gateway.signal(signal.SIGCONT)
            assert later.cmd('INCR', 'k') == 1
            unlink()
            admin.cmd('ACL', 'SETUSER', 'app', 'off')
            admin.cmd('CLIENT', 'KILL', 'USER', 'app')
            cluster.all[0].kill()
            cluster.start()
            gateway.signal(signal.SIGCONT)
            wait_for('the kill that the member has forgotten', lambda: not is_open(later))
            assert other.cmd('INCR', 'k') == 2


@traits(tier='default')
def test_members_report_failures_releases_and_the_old_secret() -> None:
    with behind_gateways(0, members=1, env={'GATEWAY_SECRET': NEW_SECRET, 'GATEWAY_SECRET_OLD': SECRET}) as (cluster,):
        member = cluster.all[0]
        cluster.gateway(GATEWAY_SECRET=NEW_SECRET)
        gateway = cluster.gateway(GATEWAY_SECRET=SECRET, REQUEST_TIMEOUT='200ms')
        with gateway.client() as client:
            expect_error('ERR', client.cmd, 'GET')
            member.kill()
            for _ in range(2):
                expect_error('NOREPLICAS LOADING', client.cmd, 'GET', 'k')
        cluster.start()
        releases = f'{info(member)["synaxis_version"]}=2'
        wait_for('both reports', lambda: info(member)['gateways_releases'] == releases)
        assert (member.metric(FAILED), member.metric('synaxis_gateway_old_secret_links'), member.metric('synaxis_gateway_releases')) == (2, 1, 2)
        shown = status(member)
        number = re.findall(r'this gateway as (number \d+)', cluster.gateways[1].log())[-1]
        assert re.search(rf'By release: {releases}\n  Failed requests: 2, .* by gateway2 \({number}\)\n  Using GATEWAY_SECRET_OLD: 1\n', shown), shown
        gateway.kill()
        wait_for('the old secret to be unused', lambda: json.loads(status(member, '--json'))['gateways_old_secret'] == 0)
        assert member.metric(FAILED) == 2


def test_a_broken_link_is_reported_unless_its_member_is_down() -> None:
    with ProxiedGatewayCluster(3) as cluster:
        wait_raised(cluster)
        gateway, (first, _, last) = cluster.gateway(), cluster.all
        cluster.break_link(gateway, last, 'reset')
        wait_for('the verdict', lambda: re.match(r'DEGRADED: .*gateway gateway1 \(number \d+\) has no direct link to n3', status(first)))
        wait_for('the metric', lambda: first.metric('synaxis_gateway_broken_links{node_id="n1",peer="n3"}') == 1)
        wait_for('the relayed link', lambda: info(last)['gateways_broken_links'] == '1')
        with gateway.client() as client, last.client() as admin:
            assert is_open(client)
            admin.cmd('CLIENT', 'KILL', 'USER', 'default')
            wait_for('a kill over that link', lambda: not is_open(client))
        last.kill()
        wait_for('the report to end', lambda: first.metric('synaxis_gateway_broken_links') == 0)


@traits(tier='full')
def test_scraped_gateways_are_not_taken_for_members() -> None:
    with behind_gateways(2, members=1) as (cluster, beside, apart):
        jobs = {'synaxis': [cluster.all[0], beside], 'gateways': [apart]}
        scrapes = [{'job_name': job, 'static_configs': [{'targets': [f'127.0.0.1:{node.http}' for node in nodes]}]} for job, nodes in jobs.items()]
        config = {'global': {'scrape_interval': '1s', 'evaluation_interval': '1s'}, 'rule_files': [RULES], 'scrape_configs': scrapes}
        tiles = {panel['title']: as_grafana(panel['targets'][0]['expr'])
                 for board in dashboards().values() for panel in board['panels'] if panel['type'] == 'stat'}
        with Prometheus(cluster.base, json.dumps(config)) as prometheus:
            for running in (2, 0):
                wait_for('the gateways', lambda running=running: len(prometheus.now('synaxis:target:gateway')) == running, 60)
                for title in ('Nodes not reporting', 'Unreachable peers', 'Held'):
                    wait_for(title, lambda title=title: list(prometheus.now(tiles[title]).values()) == [0])
                wait_for('one known member', lambda: len(prometheus.now('synaxis:target:known')) == 1)
                assert not prometheus.now(f'ALERTS{{job="gateways"}} or ALERTS{{instance="127.0.0.1:{beside.http}"}}')
                beside.kill()
                apart.kill()
