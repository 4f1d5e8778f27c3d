"""Tests that the members' metrics cover their gateways, so that scraping the members is enough."""
import contextlib
import json
import re

from gateways.test_gateway_copies import cache, in_database, stats, turn_on
from harness import Node, expect_error, free_port, tls_settings, wait_for, wait_raised
from resp import encode
from support.gateways import FrameRelay, GatewayCluster, behind_gateways
from support.monitoring import RULES, Prometheus, as_grafana, dashboards
from traits import traits

REQUESTS, LATENCY = 'synaxis_via_gateway_requests_total', 'synaxis_via_gateway_operation_latency_seconds_count'
HITS, MISSES = 'synaxis_via_gateway_cache_hits_total', 'synaxis_via_gateway_cache_misses_total'


def total(nodes: list[Node], name: str, labels: str) -> int:
    pattern = re.compile(rf'^{name}{{.*{labels}.*}} (\d+)$', re.M)
    return sum(int(value) for node in nodes for value in pattern.findall(node.request('GET', '/metrics')[1]))


def reads(*nodes: Node) -> int:
    return total(list(nodes), REQUESTS, 'operation="cache_read",status="ok"')


def read(gateway: Node, times: int) -> None:
    with gateway.client() as client:
        for _ in range(times):
            assert client.cmd('GET', 'k') is None


@traits(tier='extended')
def test_each_request_is_counted_once_across_restarts() -> None:
    with behind_gateways(2) as (cluster, first, second):
        members = cluster.all
        read(first, 100)
        read(second, 20)
        with first.client() as client:
            expect_error('STALE', client.cmd, 'LOCK.RELEASE', 'job', 1)
        wait_for('the reads', lambda: reads(*members) == 120 == total(members, LATENCY, 'operation="cache_read"'))
        wait_for('the error', lambda: total(members, REQUESTS, 'operation="lock_release",status="stale"') == 1)
        assert first.metric('synaxis_reports_to_members') == 1 and reads(first) == 0

        # A member that restarts loses its share, and is not sent it again.
        lost = reads(members[0])
        members[0].kill()
        members[0].start()
        wait_for('the links', lambda: members[0].metric('synaxis_gateway_links') == 2)
        read(first, 7)
        wait_for('only the new reads', lambda: reads(*members) == 127 - lost)

        read(second, 30)
        second.terminate()
        second.start()
        cluster.wait_ready([second])
        read(second, 5)
        wait_for('the reads of both processes', lambda: reads(*members) == 162 - lost)


def test_a_batch_that_a_link_loses_is_sent_again() -> None:
    with behind_gateways(0, members=1) as (cluster,), FrameRelay(free_port(), cluster.all[0]) as relay:
        member, gateway = cluster.all[0], cluster.gateway(CLUSTER_NODES=f'127.0.0.1:{relay.port}')
        with gateway.client() as client:
            wait_for('a poll', lambda: gateway.metric('synaxis_reports_to_members') == 1)
            relay.swallowed = b'LIMIT'
            assert client.cmd('GET', 'k') is None
            expect_error('LIMIT', client.cmd, 'LOCK.INFO', 'x' * 100_000)
            wait_for('the batch to be lost', lambda: relay.swallowed is None)
        wait_for('the batch', lambda: total([member], REQUESTS, 'status="limit"') == 1 == reads(member))


@traits(tier='extended')
def test_each_read_of_a_database_with_copies_is_one_hit_or_miss() -> None:
    with behind_gateways(members=1) as (cluster, gateway):
        wait_for('a poll', lambda: gateway.metric('synaxis_reports_to_members') == 1)
        admin, reader = turn_on(cluster), in_database(gateway)
        admin.cmd('MSET', '{k}a', 1, '{k}b', 2)
        admin.cmd('HSET', 'hash', 'field', 1)
        cache(reader, '{k}a', '{k}b')
        wait_for('a lease', lambda: reader.cmd('GET', '{k}a') and total(cluster.all, 'synaxis_cache_gateway_leases', '') > 0)

        def counted() -> tuple[int, int]:
            """Returns the members' hits and misses, once they have the batches of all reads so far."""
            done = total([gateway], 'synaxis_requests_total', 'operation="cache_read"')
            wait_for('all batches', lambda: total(cluster.all, REQUESTS, 'operation="cache_read"') >= done)
            return total(cluster.all, HITS, ''), total(cluster.all, MISSES, '')

        before = counted()
        expect_error('WRONGTYPE', reader.cmd, 'GET', 'hash')
        assert reader.cmd('EXISTS', '{k}a') == 1
        for _ in range(20):
            assert reader.cmd('GET', '{k}a') == '1'
        with in_database(gateway, proto=3) as tracker:
            tracker.cmd('CLIENT', 'TRACKING', 'ON')
            assert tracker.cmd('GET', '{k}a') == '1' and tracker.cmd('MGET', '{k}a', '{k}b') == ['1', '2']
        read(gateway, 50)
        hits, misses = counted()
        assert hits == stats(reader)['hits'] and hits + misses - sum(before) == 1 + 20 + 3

        def keyspace_hits(node: Node) -> int:
            with node.client() as client:
                return sum(map(int, re.findall(r'keyspace_hits:(\d+)', client.cmd('INFO', 'stats'))))
        wait_for("the gateway's own hits", lambda: keyspace_hits(gateway) > sum(map(keyspace_hits, cluster.all)))


@traits(tier='extended')
def test_members_show_the_certificates_and_consumers_of_gateways() -> None:
    secret = {'GATEWAY_SECRET': 'a' * 32}
    with GatewayCluster(1, secret, start=False) as cluster:
        member = cluster.all[0]
        tls = tls_settings(cluster.base, [member.name, 'gateway1'])
        member.env.update(tls[member.name])
        cluster.start()
        expiry = 'synaxis_gateway_tls_chain_expiry_timestamp_seconds'
        gateway = cluster.gateway(**secret, **tls['gateway1'])
        leaf = wait_for('the measurement', lambda: int(gateway.metric('synaxis_tls_certificate_expiry_timestamp_seconds')))
        wait_for('the expiry', lambda: total([member], expiry, 'part="leaf"') == leaf)
        with member.client() as admin, gateway.client() as consumer:
            assert f',leaf_expiry={leaf},ca_expiry=' in admin.cmd('INFO', 'synaxis')
            assert 0 < member.metric('synaxis_gateway_memory_ratio') < 1
            wait_for('readiness', lambda: member.metric('synaxis_gateway_not_ready') == 0)
            admin.cmd('QUEUE.CREATE', 'mail')
            consumer.send(encode('QUEUE.CONSUME', 'mail', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 600000))
            wait_for('one consumer', lambda: member.metric('synaxis_queue_waiting') + member.metric('synaxis_gateway_queue_waiting') == 1)
        gateway.kill()
        wait_for('the certificate to be forgotten', lambda: total([member], expiry, '') == 0)


@traits(tier='full')
def test_panels_agree_whether_or_not_gateways_are_scraped() -> None:
    tiles = {panel['title']: panel['targets'][0]['expr'] for board in dashboards().values() for panel in board['panels'] if 'targets' in panel}
    with GatewayCluster(3) as cluster, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        gateway = cluster.gateway()
        jobs = {'nodes': cluster.all, 'both': [*cluster.all, gateway]}
        scrapes = [{'job_name': job, 'static_configs': [{'targets': [f'127.0.0.1:{node.http}' for node in nodes]}]} for job, nodes in jobs.items()]
        config = {'global': {'scrape_interval': '1s', 'evaluation_interval': '1s'}, 'rule_files': [RULES], 'scrape_configs': scrapes}
        prometheus = stack.enter_context(Prometheus(cluster.base, json.dumps(config)))
        read(gateway, 200)
        for name in 'ab':
            consumer = stack.enter_context(gateway.client())
            consumer.cmd('QUEUE.CREATE', name)
            consumer.send(encode('QUEUE.CONSUME', name, 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 600000))

        def shown(title: str, job: str) -> dict[str, float]:
            """Evaluates a panel with the counters' totals in place of their rates, which depend on timing."""
            query = as_grafana(re.sub(r'rate\((\w+\{[^}]*\})\[\$__rate_interval\]\)', r'(1 * \1)', tiles[title]), job)
            return {dict(labels).get('operation', ''): value for labels, value in prometheus.now(query).items()}
        for job in jobs:
            wait_for('the requests', lambda job=job: shown('Requests by operation', job).get('cache_read') == 200, 60)
            wait_for('the reads', lambda job=job: shown('Reads', job) == {'': 200})
            wait_for('the consumers', lambda job=job: shown('Idle consumers', job) == {'': 2})
            assert 0 < shown('Request latency (p99)', job)['cache_read'] <= 10
