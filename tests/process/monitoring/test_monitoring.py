"""Tests the Prometheus and Grafana configuration in docker/monitoring.

A real Prometheus scrapes clusters under load, evaluates the alert rules, and runs every dashboard query. Debian has no
Grafana package, so the dashboards are checked against Grafana's published TypeScript types.
"""
import contextlib
import fcntl
import filecmp
import glob
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time

from harness import ROOT, Cluster, Skip, acquire, expect_error, retry, wait_for
from queue_help import ack, consume, publish, spread
from resp import RespError, as_map, encode
from support.gateways import GatewayCluster
from support.monitoring import DASHBOARDS, MONITORING, RULES, Prometheus, as_grafana, dashboards, full_database, run, text_of, tool
from traits import traits

TRAITS = traits(starts_first=True)

GRAFANA = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'grafana')
SIZE = re.compile(r'^synaxis_queue_size\{node_id="\w+"(?:,topic="((?:[^"\\]|\\.)*)")?\} (\d+)$', re.M)
# These panels may show only zeros during a short, healthy run.
QUIET = ('Snapshots', 'Uncommitted entries', 'Groups without a leader', 'Nodes not ready', 'Failed requests', 'Full disks', 'Writes lost', 'Unresponsive nodes',
         'PBFT rejected messages', 'Diverged replicas', 'Expiring certificates', 'Largest replication lag', 'Replication lag', 'Metrics coverage',
         'Nodes not reporting', 'Unreachable peers', 'Failed requests at gateways', 'Gateway problems', 'Waits for silent gateways')


def queries():
    """Returns (dashboard, panel title, query) for every query of every dashboard."""
    return [(name, panel['title'], target['expr']) for name, board in dashboards().items() for panel in board['panels'] for target in panel.get('targets', ())]


def shipped_config(clusters):
    """Returns docker/monitoring/prometheus.yml with other targets and a 1 s interval."""
    config = text_of(os.path.join(MONITORING, 'prometheus.yml')).replace('rules/synaxis.yml', RULES).replace('_interval: 15s', '_interval: 1s')
    config = config.replace('password_file: /tmp/metrics-password', 'password: unused')  # The test's nodes need none.
    for name, nodes in clusters.items():
        targets = ', '.join(f'"127.0.0.1:{node.http}"' for node in nodes)
        config, found = re.subn(rf'targets: \[.*\]\n( *labels: {{cluster: {name}}})', rf'targets: [{targets}]\n\1', config)
        assert found == 1, name
    # Drop DNS discovery, because the test's nodes have no DNS names.
    return re.sub(r'    dns_sd_configs:.*\n(?:      .*\n)+', '', config)


def use_locks(nodes):
    with nodes[0].client() as one, nodes[1].client() as two:
        for i in range(50):
            got = acquire(one, f'job{i}', 'OWNER', 'a', 'TTL', 60000)
            assert one.cmd('LOCK.RELEASE', f'job{i}', got['lock_id']) == 1
        one.cmd('SESSION.CREATE')
        acquire(one, 'held', 'OWNER', 'a', 'TTL', 600000)
        acquire(one, 'read', 'OWNER', 'a', 'TTL', 600000, mode='SHARED')
        acquire(two, 'other', 'OWNER', 'b', 'TTL', 600000)
        acquire(two, 'forced', 'OWNER', 'b', 'TTL', 600000)
        acquire(two, 'short', 'OWNER', 'b', 'TTL', 100)
        two.cmd('LOCK.FORCE', 'forced', 'REASON', 'test')
        expect_error('STALE', two.cmd, 'LOCK.RELEASE', 'forced', 1)
        expect_error('LOCKED', two.cmd, 'LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'OWNER', 'b')
        expect_error('TIMEOUT', two.cmd, 'LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'OWNER', 'b', 'WAIT', 50)
        one.send(encode('LOCK.ACQUIRE', 'other', 'EXCLUSIVE', 'OWNER', 'a', 'WAIT', 600000))
        wait_for('it to wait', lambda: 'other' in str(two.cmd('LOCK.WAITGRAPH')))
        expect_error('DEADLOCK', two.cmd, 'LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'OWNER', 'b', 'WAIT', 600000)
        time.sleep(2.5)  # Keep the waiter blocked long enough for a scrape to see it.


def use_queues(nodes):
    with nodes[0].client() as client, nodes[1].client() as waits:
        retry(client.cmd, 'QUEUE.CREATE', 'mail', 'PARTITIONS', 3, 'MAXDELIVER', 2, 'VISIBILITY', 600000, *spread(client.cmd))
        retry(client.cmd, 'QUEUE.CREATE', 'log', 'PARTITIONS', 1, 'RETENTION', 2000)
        for i in range(60):
            publish(client, 'mail', f'm{i}', 'ID', str(i // 2))
            publish(client, 'log', 'x' * 200)
        publish(client, 'mail', 'later', 'DELAY', 3600000)
        got = []
        while len(got) < 20:
            got += consume(client, 'mail', count=20 - len(got), block=2000)
        ack(client, 'mail', got[:10])
        expect_error('STALERECEIPT', client.cmd, 'QUEUE.ACK', 'mail', 'GROUP', 'g', got[0]['receipt'])
        client.cmd('QUEUE.NACK', 'mail', 'GROUP', 'g', got[10]['receipt'], 'FATAL')
        client.cmd('QUEUE.NACK', 'mail', 'GROUP', 'g', got[11]['receipt'], 'DELAY', 0)
        while not any(m['deliveries'] > 1 for m in consume(client, 'mail', count=20, block=2000)):
            pass
        retry(client.cmd, 'QUEUE.JOIN', 'mail', 'GROUP', 'short', 'CONSUMER', 'c', 'TTL', 1000)
        waits.send(encode('QUEUE.CONSUME', 'log', 'GROUP', 'none', 'CONSUMER', 'c', 'COUNT', 1, 'BLOCK', 600000))
        wait_for('the first message', waits.read)
        waits.send(encode('QUEUE.CONSUME', 'none', 'GROUP', 'none', 'CONSUMER', 'c', 'COUNT', 1, 'BLOCK', 600000))
        time.sleep(2.5)


def use_cache(nodes):
    """Cycling through more keys than a node caches causes evictions. The hot key causes hits and invalidations."""
    clients = [node.client() for node in nodes]
    for i in range(300):
        retry(clients[i % 3].cmd, 'SET', f'k{i % 90}' if i % 5 else 'hot', i)
        for client in clients:
            retry(client.cmd, 'GET', f'k{i % 90}')
            retry(client.cmd, 'GET', 'hot')
    for client in clients:
        retry(client.cmd, 'SET', 'short', 1, 'PX', 100)
        client.close()


def use_copies(prometheus, node, gateway):
    with node.client() as admin, gateway.client() as reader:
        retry(admin.cmd, 'CONFIG', 'SET', 'gateway-copies-db1', 'yes')
        reader.cmd('SELECT', 1)
        scraped = 'synaxis_via_gateway_cache_hits_total > 0 and on () synaxis_cache_gateway_leases > 0'
        wait_for('hits and a lease to be scraped', lambda: retry(reader.cmd, 'GET', 'k') is None and prometheus.now(scraped), 60)


def publish_again(prometheus, *nodes):
    """Publishes more messages once the topic's series has been scraped, so that the series has a non-zero rate."""
    def seen():
        return prometheus.now('sum by (cluster) (synaxis_queue_topic_published_total{topic="mail"})')
    before = wait_for('both topics to be seen', lambda: len(seen()) == 2 and seen())
    for node in nodes:
        with node.client() as client:
            for i in range(30):
                publish(client, 'mail', f'again{i}')
    wait_for('the second ones', lambda: all(n >= before[cluster] + 30 for cluster, n in seen().items()))


def shown(prometheus, title, label):
    """Returns, for each query of a panel, the values of a label in the series that are above 0."""
    return [{dict(labels)[label] for labels, value in prometheus.now(as_grafana(query)).items() if value > 0}
            for _, panel, query in queries() if panel == title]


def pause_and_limit(prometheus, node):
    with node.client() as client:
        retry(client.cmd, 'QUEUE.CREATE', 'invoices', 'PARTITIONS', 1)
        for group in ('paused', 'limited', 'free'):
            retry(client.cmd, 'QUEUE.JOIN', 'invoices', 'GROUP', group, 'CONSUMER', 'c', 'TTL', 600000)
        retry(client.cmd, 'QUEUE.PAUSE', 'invoices', 'GROUP', 'paused')
        retry(client.cmd, 'QUEUE.LIMIT', 'invoices', 'GROUP', 'limited', 'CONCURRENCY', 1)
        for _ in range(2):
            publish(client, 'invoices', 'x')
        wait_for('a delivery', lambda: retry(client.cmd, 'QUEUE.CONSUME', 'invoices', 'GROUP', 'limited', 'CONSUMER', 'c'))
        wait_for('the panel to name the two consumer groups',
                 lambda: shown(prometheus, 'Paused or limited consumer groups', 'consumer_group') == [{'paused'}, {'limited'}], 40)


def exceed_quota(prometheus, node):
    with full_database(prometheus, node) as client:
        expect_error('OOM', client.cmd, 'APPEND', 'backlog', 'x')
        wait_for('the panel to name the database', lambda: shown(prometheus, 'Refusals by database', 'db') == [{'3'}], 40)


def both_counted(prometheus, name):
    """Returns whether both clusters report the same total. They got the same load, but have three and four replicas."""
    counts = list(prometheus.now(f'sum by (cluster) ({name})').values())
    return len(counts) == 2 and counts[0] == counts[1] > 0


def change_leaders(cluster):
    with cluster.nodes[0].client() as client:
        for node in cluster.nodes:
            retry(client.cmd, 'CLUSTER.TRANSFER', 0, node.name)
            wait_for(f'{node.name} to lead', lambda node=node: cluster.leader() is node)


def change_view(cluster):
    first = next(node for node in cluster.all if node.raft()['role'] == 'LEADER')
    first.kill()
    with next(node for node in cluster.all if node.alive()).client() as client:
        retry(client.cmd, 'SET', 'after', 1, timeout=30, words=('LOADING', 'NOQUORUM', 'NOREPLICAS', 'BUSY', 'UNCERTAIN'))
    first.start()
    cluster.wait_ready()


@traits(tier='full', jobs=4, long_timeout=True)
def test_every_query_of_every_dashboard_has_data_from_a_real_prometheus():
    tool('prometheus')
    env = {'CACHE_SIZE': '50', 'CACHE_LEASE': '1000'}
    with GatewayCluster(3, env=env) as raft, Cluster(4, pbft=True) as pbft, \
            Prometheus(raft.base, shipped_config({'lock': raft.nodes, 'queue': pbft.all, 'cache': []})) as prometheus:
        wait_for('all seven to be scraped', lambda: len(prometheus.now('synaxis_ready == 1')) == 7 or prometheus.proc.poll())
        gateway = raft.gateway()
        change_leaders(raft)
        with gateway.client() as client:
            retry(client.cmd, 'GET', 'k')
            wait_for("the gateway's connection to be scraped", lambda: any(prometheus.now('synaxis_gateway_connections').values()))
        use_copies(prometheus, raft.nodes[0], gateway)
        for nodes in (raft.nodes, pbft.all):
            use_cache(nodes)
            use_locks(nodes)
            use_queues(nodes)
        for name in ('lock_grants', 'lock_releases', 'lock_timeouts', 'lock_forced', 'queue_published', 'queue_duplicates', 'queue_dead_letters'):
            wait_for(f'both clusters to have counted the same {name}', lambda name=name: both_counted(prometheus, f'synaxis_{name}_total'))
        publish_again(prometheus, raft.nodes[0], pbft.nodes[0])
        pause_and_limit(prometheus, raft.nodes[0])
        exceed_quota(prometheus, raft.nodes[0])
        views = prometheus.now('synaxis_consensus_view_changes_total')
        change_view(pbft)
        wait_for('the change to be seen', lambda: any(n > views.get(node, 0) for node, n in prometheus.now('synaxis_consensus_view_changes_total').items()))
        dead = 'ALERTS{alertname="SynaxisDeadLetters",alertstate="firing"}'
        wait_for('both clusters to tell of dead letters', lambda: len(prometheus.now(dead)) == 2)
        held = {(('cluster', 'lock'),): 3, (('cluster', 'queue'),): 3}
        wait_for('a sum with each lock once', lambda: prometheus.now('sum by (cluster) (synaxis_active_locks)') == held)
        empty, flat = [], []
        for name, panel, query in queries():
            values = prometheus.values(as_grafana(query))
            empty += [] if values else [f'{name}, {panel}: {query}']
            flat += [] if any(values) or panel in QUIET else [f'{name}, {panel}: {query}']
        assert not empty, 'no data:\n' + '\n'.join(empty)
        assert not flat, 'nothing but 0:\n' + '\n'.join(flat)
        rules = [rule for group in prometheus.ask('rules')['groups'] for rule in group['rules']]
        assert len(rules) == len(re.findall('- (?:alert|record):', text_of(RULES))) > 10
        assert not [rule for rule in rules if rule['health'] != 'ok'], rules
        for node in raft.nodes + pbft.all:
            run(tool('promtool'), 'check', 'metrics', input=node.request('GET', '/metrics')[1])


@traits(tier='extended')
def test_alert_rules():
    """The rules are valid, each alert fires in a promtool test, and the manual says what to do about each."""
    promtool = tool('promtool')
    run(promtool, 'check', 'config', os.path.join(MONITORING, 'prometheus.yml'))
    tests = glob.glob(RULES.replace('.yml', '*_test.yml'))
    run(promtool, 'test', 'rules', *tests)
    names = re.findall(r'- alert: (\w+)', text_of(RULES))
    tried, manual = ''.join(map(text_of, tests)), text_of(os.path.join(ROOT, 'docs', 'monitoring.md'))
    for name in names:
        assert f'alertname="{name}"' in tried, f'no test in which {name} fires'
        assert f'`{name}`' in manual, f'docs/monitoring.md does not say what to do for {name}'
    told = set(re.findall(r'`(Synaxis[A-Z]\w+)`', manual))
    assert told == set(names), f'alerts that there are not: {told - set(names)}'


def test_dashboards_are_what_their_script_makes():
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(1, start=False))  # Only its temporary directory is used.
        run(sys.executable, os.path.join(ROOT, 'tools', 'codegen', 'dashboards.py'), cluster.base)
        names = [f'{name}.json' for name in dashboards()]
        assert sorted(names) == ['cache.json', 'consensus.json', 'databases.json', 'locks.json', 'overview.json', 'queues.json']
        same, *other = filecmp.cmpfiles(DASHBOARDS, cluster.base, names, shallow=False)
        assert sorted(same) == sorted(names), f'run tools/codegen/dashboards.py: {other}'


def test_dashboards_use_only_existing_metrics():
    known = set(re.findall(r'`(synaxis_\w+)`', text_of(os.path.join(ROOT, 'docs', 'metrics.md'))))
    for where, text in [(f'{name}, {panel}', query) for name, panel, query in queries()] + [('rules', text_of(RULES))]:
        for metric in re.findall(r'\bsynaxis_\w+', text):
            assert metric in known or re.sub('_(bucket|sum|count)$', '', metric) in known, f'{where}: {metric}'


def test_no_query_names_a_job_or_replaces_missing_data_with_zero():
    for text in [query for _, _, query in queries()] + [text_of(RULES)]:
        assert not re.search(r'job\s*[=!]~?\s*"(?!\$job")|vector\(', text), text


def test_every_container_is_scraped():
    """Prometheus scrapes exactly the nodes of docker/compose*.yml, and the Grafana types match its Grafana image."""
    compose, pbft = (text_of(os.path.join(ROOT, 'docker', name)) for name in ('compose.yml', 'compose.pbft.yml'))
    targets = set(re.findall(r'\b((?:lock|queue|cache)-\d)\b', text_of(os.path.join(MONITORING, 'prometheus.yml'))))
    nodes = {node for text in (compose, pbft) for node in re.findall(r'^  ((?:lock|queue|cache)-\d+):\n', text.split('\nvolumes:')[0], re.M)}
    assert targets == nodes and len(nodes) == 12, targets ^ nodes
    version = json.loads(text_of(os.path.join(GRAFANA, 'package.json')))['dependencies']['@grafana/schema']
    assert f'grafana/grafana:{version}}}' in compose, version


@traits(tier='full')
def test_dashboards_have_grafanas_types():
    if not shutil.which('npm'):
        raise Skip('npm is not installed')
    with open(os.path.join(GRAFANA, 'package-lock.json'), encoding='utf-8') as guard:
        fcntl.flock(guard, fcntl.LOCK_EX)
        compiler = os.path.join(GRAFANA, 'node_modules', 'typescript', 'bin', 'tsc')
        if not os.path.exists(compiler):
            words = ['npm', 'ci', '--no-audit', '--no-fund', '--ignore-scripts', '--fetch-retries=1']
            done = subprocess.run(words, cwd=GRAFANA, capture_output=True, text=True, check=False)
            if done.returncode:
                raise Skip('npm cannot fetch @grafana/schema: ' + (done.stderr.strip().splitlines() or ['no reason given'])[-1])
        source = os.path.join(GRAFANA, 'node_modules', 'dashboards.ts')
        with open(source, 'w', encoding='utf-8') as stream:
            stream.write("import type { Ours } from '../types';\n")
            for name, board in dashboards().items():
                stream.write(f'export const {name}: Ours = {json.dumps(board, indent=1)};\n')
        run('node', compiler, '--noEmit', '--strict', '--skipLibCheck', '--module', 'nodenext', '--moduleResolution', 'nodenext', '--target', 'es2022', source)


@traits(tier='extended')
def test_sums_over_all_nodes_have_each_thing_once():
    """Cluster-wide sums count each event once, while leaders change under load and after a node restarts."""
    def total(name):
        return sum(node.metric(name) for node in cluster.nodes)
    with Cluster(3, sharded=True) as cluster:
        names, stop, done = [f'l{{{i}}}' for i in range(8)], threading.Event(), []

        def load(node):
            with node.client() as client:
                while not stop.is_set():
                    for name in names:
                        with contextlib.suppress(RespError):
                            got = as_map(client.cmd('LOCK.ACQUIRE', f'{node.name}{name}', 'EXCLUSIVE', 'OWNER', 'a', 'TTL', 600000))
                            done.append(got['lock_id'])
                            retry(client.cmd, 'LOCK.RELEASE', f'{node.name}{name}', got['lock_id'])
        workers = [threading.Thread(target=load, args=(node,)) for node in cluster.nodes]
        for worker in workers:
            worker.start()
        with cluster.nodes[0].client() as client:
            for turn in range(12):
                before = len(done)
                wait_for('locks to be taken', lambda before=before: len(done) > before + 20)
                retry(client.cmd, 'CLUSTER.TRANSFER', turn % 6, cluster.nodes[turn % 3].name)
        stop.set()
        for worker in workers:
            worker.join()
        wait_for(f'{len(done)} grants', lambda: total('synaxis_lock_grants_total') == len(done) == total('synaxis_lock_releases_total'))
        with cluster.nodes[0].client() as client:
            for i in range(30):
                acquire(client, f'held{{{i}}}', 'OWNER', 'a', 'TTL', 600000)
                publish(client, f't{i % 3}', 'x')
                retry(client.cmd, 'SET', f'k{i}', i)
        held = {'synaxis_active_locks': 30, 'synaxis_queue_size': 30, 'synaxis_queue_topics': 3, 'synaxis_cache_memory_keys': 30,
                'synaxis_queue_published_total': 30, 'synaxis_queue_topic_published_total': 30}
        for name, expected in held.items():
            wait_for(f'{name} to be {expected}', lambda name=name, expected=expected: total(name) == expected)
        cluster.nodes[1].terminate()
        cluster.nodes[1].start()
        cluster.wait_ready()
        for name, expected in list(held.items())[:4]:
            wait_for(f'{name} to be {expected} again', lambda name=name, expected=expected: total(name) == expected)


@traits(tier='extended')
def test_only_the_hundred_largest_topics_get_a_label():
    def sizes():
        """Returns each topic's size, summed over all nodes. The key '' is the total of topics that have no label."""
        found = {}
        for node in cluster.nodes:
            for topic, value in SIZE.findall(node.request('GET', '/metrics')[1]):
                found[topic] = found.get(topic, 0) + int(value)
        return found
    with Cluster(3) as cluster, cluster.nodes[0].client() as client:
        for i in range(130):
            for _ in range(1 + (i >= 30)):
                publish(client, f't{i}', 'x')
        wait_for('the largest hundred, and the others together', lambda: sizes() == {**{f't{i}': 2 for i in range(30, 130)}, '': 30})
        for _ in range(5):
            retry(client.cmd, 'XADD', b'\xff"\\\n', '*', 'a', 'b')
        wait_for('another one to be among them, whatever its name', lambda: sizes().get(r'\\xff\"\\\n') == 5)
        assert len(sizes()) == 101 and sum(sizes().values()) == 235, sizes()
        for i in range(130):
            retry(client.cmd, 'QUEUE.DELETE', f't{i}')
        wait_for('deleted ones to be gone', lambda: not any(re.fullmatch(r't\d+', name) for name in sizes()))
