"""Checks every alert and every dashboard tile with a real Prometheus while a cluster fails in several ways.

The cluster under test shares its Prometheus with a healthy one. They differ only in their jobs, whose names do not
mention Synaxis. The rules lose their `for` clauses here; the promtool tests in docker/monitoring/rules check those.
"""
import contextlib
import functools
import json
import math
import os
import re
import shutil
import signal
import sys
import tempfile
import threading
import time

from harness import ROOT, Cluster, expect_error, needs_raft, retry, wait_for
from proxy import ProxiedCluster
from queue_help import publish, spread
from resp import encode
from support.divergence import SETTINGS, diverge
from support.monitoring import RULES, Prometheus, as_grafana, dashboards, full_database, run, text_of, tool
from traits import traits

TRAITS = traits(tier='full')

JOB, OTHER_JOB = 'orders', 'bystander'
UNKNOWN = ('Unknown', 'text')
MESSAGES = 7
# These depend on the speed of the machine. The tiles are still required not to be green when they lack data.
TIMING_ALERTS = {'LeaderChanges', 'DiskSlow', 'DiskVerySlow', 'PeerSlow', 'RequestsFail', 'ReplicaBehind'}
TIMING_TILES = {'Leader changes, last hour', 'Disk sync latency (p99)', 'Failed requests', 'Largest replication lag', 'Hit ratio'}
# Every tile belongs to one of these sets, by the data that it needs.
NEED_LEADERS = {'Held', 'Waiting', 'Sessions', 'Deadlocks, last hour', 'Expired, last hour', 'Force-released, last hour',
                'In flight', 'Dead letters', 'Idle consumers', 'Topics', 'Consumer group members', 'Keys'}
NEED_NODES = {'Nodes not ready', 'Requests', 'Failed requests', 'Unreachable peers', 'Diverged replicas',
              'Expiring certificates', 'Hit ratio', 'Reads', 'Memory usage', 'Copies evicted, last hour', 'Writes lost',
              'Leader changes, last hour', 'Disk sync latency (p99)', 'Full disks', 'Full databases', 'Refusals, last hour'}
NEED_LINKS = {'Largest replication lag'}
NEED_A_NODE = {'Groups without a leader', 'Reachable members', 'Age of the last backup'}
NEED_NOTHING = {'Cluster health', 'Nodes not reporting', 'Metrics coverage'}
# The console has no alerts, and no history from before it was opened. Memory use changes between two readings.
NOT_IN_CONSOLE = {'Cluster health', 'Age of the last backup', 'Requests', 'Reads', 'Memory usage'}


def display(panel, value):
    """Returns the text and colour that Grafana's documented mappings and thresholds give to a value, or to None."""
    field = panel['fieldConfig']['defaults']
    steps = field['thresholds']['steps']
    if value is None or math.isnan(value):
        return field['noValue'], steps[0]['color']
    for mapping in field['mappings']:
        options = mapping['options']
        if mapping['type'] == 'value' and f'{value:g}' in options:
            return options[f'{value:g}']['text'], options[f'{value:g}']['color']
        if mapping['type'] == 'range' and value >= options['from']:
            return options['result']['text'], options['result']['color']
    return f'{value:g}', [step['color'] for step in steps if step['value'] is None or value >= step['value']][-1]


@functools.cache
def console_queries():
    """Returns the console's own query for each tile, by dashboard and title."""
    module = run(sys.executable, os.path.join(ROOT, 'tools', 'codegen', 'console_boards.py'), '/dev/stdout')
    boards = json.loads(module[module.index('['):module.rindex(';')])
    return {(board['name'], panel['title']): panel['queries'][0][0]
            for board in boards for panel in board['panels'] if panel.get('kind') == 'stat'}


def console_values(nodes, queries):
    """Returns the values that the console's evaluator gives for each query, from the metrics of the running nodes."""
    view = {'nodes': []}
    for node in filter(lambda node: node.alive(), nodes):
        text = re.sub(r'node_id="\w+",?', '', node.request('GET', '/metrics')[1]).replace('{}', '')
        samples = re.findall(r'^([^#].*) (\S+)$', text, re.M)
        # The view that nodes send to the console omits counters that are 0.
        values = {name: float(value) for name, value in samples if float(value) or '_total' not in name}
        view['nodes'].append({'node': node.name, 'values': values})
    script = os.path.join(ROOT, 'tests', 'console', 'evaluate_queries.mjs')
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(os.path.join(ROOT, 'src', 'console'), copy, dirs_exist_ok=True)
        # Node.js 18 loads a .js file as a module only if a package.json says so.
        with open(os.path.join(copy, 'package.json'), 'w', encoding='utf-8') as stream:
            json.dump({'type': 'module'}, stream)
        return json.loads(run('node', script, copy, input=json.dumps({'view': view, 'queries': queries})))


class Monitor:
    """A Prometheus that finds the cluster under test through a file, and what an operator would see in it."""

    def __init__(self, stack, cluster):
        self.nodes = cluster.all
        self.targets = os.path.join(cluster.base, 'targets.json')
        self.discover(cluster.all)
        other = stack.enter_context(Cluster(1))
        rules = os.path.join(cluster.base, 'rules.yml')
        with open(rules, 'w', encoding='utf-8') as stream:
            stream.write(re.sub(r'\n +for: \w+', '', text_of(RULES)))
        jobs = [{'job_name': JOB, 'file_sd_configs': [{'files': [self.targets], 'refresh_interval': '1s'}]},
                {'job_name': OTHER_JOB, 'static_configs': [{'targets': [f'127.0.0.1:{n.http}' for n in other.all]}]}]
        config = {'global': {'scrape_interval': '1s', 'evaluation_interval': '1s'}, 'rule_files': [rules],
                  'scrape_configs': jobs}
        self.prometheus = stack.enter_context(Prometheus(cluster.base, json.dumps(config)))
        self.panels = [(name, panel) for name, board in dashboards().items() for panel in board['panels']
                       if panel['type'] == 'stat']
        titles = {panel['title'] for _, panel in self.panels}
        assert titles == NEED_LEADERS | NEED_NODES | NEED_LINKS | NEED_A_NODE | NEED_NOTHING, titles
        wait_for('all nodes to be scraped',
                 lambda: len(self.prometheus.now('synaxis_ready')) == len(cluster.all) + len(other.all), 40)

    def discover(self, nodes):
        with open(self.targets + '.new', 'w', encoding='utf-8') as stream:
            json.dump([{'targets': [f'127.0.0.1:{node.http}' for node in nodes]}], stream)
        os.rename(self.targets + '.new', self.targets)

    def alerts(self, job=JOB):
        """Returns the labels of the firing alerts, by the alert's name without its prefix."""
        found = {}
        for labels in map(dict, self.prometheus.now(f'ALERTS{{job="{job}",alertstate="firing"}}')):
            found.setdefault(labels['alertname'].removeprefix('Synaxis'), []).append(labels)
        return found

    def tiles(self, job=JOB):
        """Returns the text and colour of each tile, by dashboard and title."""
        shown = {}
        for board, panel in self.panels:
            (target,) = panel['targets']
            assert target['instant'], f'{panel["title"]} would keep showing an old value'
            values = list(self.prometheus.now(as_grafana(target['expr'], job)).values())
            assert len(values) <= 1, (panel['title'], values)
            shown[board, panel['title']] = display(panel, values[0] if values else None)
        return shown

    def console_differences(self, either):
        """Returns the tiles for which the console's evaluator and Prometheus give different results."""
        if not shutil.which('node') or not any(node.alive() for node in self.nodes):
            return []
        shown = self.tiles()
        found = console_values(self.nodes, [console_queries()[board, panel['title']] for board, panel in self.panels])
        wrong = []
        for (board, panel), values in zip(self.panels, found):
            title, console = panel['title'], display(panel, values[0] if values else None)
            expected = shown[board, title]
            if title == 'Refusals, last hour' and expected != UNKNOWN:
                expected = display(panel, 0)  # The console counts from when it was opened, which was just now.
            if title not in NOT_IN_CONSOLE | TIMING_TILES | either and console != expected:
                wrong.append(f'{board}, {title}: {console} in the console')
        return wrong

    def differences(self, alerts, unknown, bad, texts, either):
        firing = set(self.alerts())
        if firing - TIMING_ALERTS - either != set(alerts):
            return [f'the alerts are {sorted(firing)}']
        wrong = []
        for (board, title), (text, color) in self.tiles().items():
            alarming = color in ('orange', 'red')
            if title in bad:
                right = alarming
            elif title in unknown:
                right = (text, color) == UNKNOWN or (alarming and title in TIMING_TILES)
            elif title in TIMING_TILES | either or (title == 'Cluster health' and firing):
                right = True
            else:
                right = text != UNKNOWN[0] and not alarming
            if not right or text != texts.get((board, title), text):
                wrong.append(f'{board}, {title}: {text} in {color}')
        return wrong or self.console_differences(either)

    def expect(self, state, alerts=(), unknown=(), bad=(), texts=None, either=()):
        """Waits until exactly these alerts fire, the `bad` tiles are orange or red, and the other `unknown` ones are
        unknown. All remaining tiles must be known and good. `texts` has the exact text of some tiles, and
        `either` names alerts and tiles that may be in any state."""
        wrong = []

        def reached():
            wrong[:] = self.differences(alerts, unknown, bad, texts or {}, set(either))
            if wrong:
                time.sleep(0.5)  # Prometheus has new data only once a second.
            return not wrong
        try:
            wait_for(state, reached, 40)
        except AssertionError as error:
            raise AssertionError(f'{error}: {wrong}') from None
        assert set(self.alerts(OTHER_JOB)) - TIMING_ALERTS == {'BackupMissing'}, state
        rules = [rule for group in self.prometheus.ask('rules')['groups'] for rule in group['rules']]
        assert not [rule for rule in rules if rule['health'] != 'ok'], rules


@contextlib.contextmanager
def load(node):
    """Writes to the node without pause while the block runs."""
    stop = threading.Event()

    def write():
        with node.client() as client:
            while not stop.is_set():
                retry(client.cmd, 'SET', 'busy', 1)
    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        stop.set()
        writer.join()


def lags(node):
    """Returns the lag that a node exports for group 0, by follower."""
    pattern = r'^synaxis_consensus_replica_lag_entries\{node_id="\w+",group="0",follower="(\w+)"\} (\d+)$'
    return {name: int(value) for name, value in re.findall(pattern, node.request('GET', '/metrics')[1], re.M)}


WAITING = {('queues', 'Waiting'): str(MESSAGES)}
BROKEN = {'Cluster health', 'Unreachable peers'}
NODES_MISSING = {'Cluster health', 'Nodes not reporting', 'Metrics coverage'}
ALL_DATA = NEED_LEADERS | NEED_NODES | NEED_LINKS


def check_healthy(cluster, monitor):
    with cluster.all[0].client() as client:
        retry(client.cmd, 'QUEUE.CREATE', 'mail', *spread(client.cmd))
        for _ in range(MESSAGES):
            publish(client, 'mail', 'x')
    monitor.expect('no backup', ['BackupMissing'], bad={'Cluster health', 'Age of the last backup'}, texts=WAITING)
    for node in cluster.all if cluster.all[0].env.get('CONSENSUS_TYPE') == 'pbft' else cluster.all[:1]:  # One PBFT node could lie.
        with node.client() as client:
            client.cmd('CLUSTER.BACKUP', 'DONE')  # synaxis backup sends this when its file is complete.
    with load(cluster.all[0]):
        before = cluster.all[0].metric('synaxis_consensus_commit_index')
        wait_for('load', lambda: cluster.all[0].metric('synaxis_consensus_commit_index') > before + 500, 60)
        monitor.expect('a healthy cluster under load', texts=WAITING)
    monitor.expect('a healthy cluster', texts={**WAITING, ('consensus', 'Largest replication lag'): '0'})


def check_network_failures(cluster, monitor):
    first, second = cluster.followers()[:2]
    for ends in ((first.name, second.name), (second.name, first.name)):
        cluster.proxy.set(*ends, hold=True)
    wait_for('the link to be down', lambda: len(monitor.alerts().get('LinkDown', ())) == 2, 40)
    assert {alert['peer'] for alert in monitor.alerts()['LinkDown']} == {first.name, second.name}
    # Whether the two nodes stay ready, and whether a leader misses a replica, depends on which groups they lead.
    monitor.expect('one link down', ['LinkDown', 'NodeCutOff'], NEED_LINKS, BROKEN,
                   {**WAITING, ('overview', 'Unreachable peers'): '2'}, {'NodeNotReady', 'Nodes not ready', 'RedundancyLost'})
    cluster.proxy.heal()
    monitor.expect('the link to be back')
    cluster.proxy.isolate(cluster.leader().name)
    monitor.expect('a node cut off', ['LinkDown', 'NodeCutOff', 'NodeNotReady', 'RedundancyLost'], NEED_LINKS,
                   BROKEN | {'Nodes not ready'}, {**WAITING, ('consensus', 'Reachable members'): '1'})
    cluster.proxy.heal()
    monitor.expect('the node to be back')


def check_dead_nodes(cluster, monitor):
    cluster.leader().kill()
    monitor.expect('a node dead', ['NodeDown', 'NodeCutOff', 'RedundancyLost'], NEED_NODES | NEED_LINKS, BROKEN | NODES_MISSING,
                   {**WAITING, ('overview', 'Nodes not reporting'): '1'})
    leader = cluster.leader()
    next(node for node in cluster.all if node.alive() and node is not leader).kill()
    monitor.expect('the majority lost', ['NodeDown', 'NodeCutOff', 'NodeNotReady', 'NoMajority', 'NoLeader'], ALL_DATA,
                   BROKEN | NODES_MISSING | {'Groups without a leader', 'Nodes not ready'})
    for node in cluster.all:
        node.kill()
    all_missing = {('overview', 'Nodes not reporting'): str(len(cluster.all))}
    monitor.expect('all nodes down', ['ClusterDown', 'NodeDown'], ALL_DATA | NEED_A_NODE, NODES_MISSING, all_missing)
    assert monitor.alerts()['ClusterDown'][0]['severity'] == 'critical'
    for (_, title), (text, color) in monitor.tiles(job='.*').items():
        assert (text, color) == UNKNOWN or color in ('orange', 'red'), f'the healthy cluster shows in {title}: {text}'
    monitor.discover([])
    monitor.expect('all targets gone', ['ClusterDown'], ALL_DATA | NEED_A_NODE, NODES_MISSING, all_missing)
    monitor.discover(cluster.all)
    cluster.start()
    monitor.expect('a restarted cluster, whose backup is remembered', texts=WAITING)


def check_full_database(cluster, monitor):
    """This must be the last check, because the alert and one tile remember a refusal."""
    full, refusals = 'Full databases', 'Refusals, last hour'
    with full_database(monitor.prometheus, cluster.all[0]) as client:
        monitor.expect('a full database', ['DatabaseFull'], bad={'Cluster health', full},
                       texts={('databases', full): '1', ('databases', refusals): '0'})
        assert [(alert['db'], alert['resource']) for alert in monitor.alerts()['DatabaseFull']] == [('3', 'keys')]
        expect_error('OOM', client.cmd, 'APPEND', 'backlog', 'x')
    monitor.expect('a database that has room after a refusal', ['DatabaseFull'], bad={'Cluster health', refusals},
                   texts={('databases', full): '0'})


def check_all_states(count, **options):
    tool('prometheus')
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(ProxiedCluster(count, **options))
        monitor = Monitor(stack, cluster)
        check_healthy(cluster, monitor)
        check_network_failures(cluster, monitor)
        check_dead_nodes(cluster, monitor)
        check_full_database(cluster, monitor)


def test_alerts_and_tiles_in_every_state_of_a_raft_cluster():
    needs_raft('the next test covers PBFT')
    check_all_states(3)


def test_alerts_and_tiles_in_every_state_of_a_pbft_cluster():
    check_all_states(4, pbft=True)


def check_lag(**options):
    with Cluster(3, env={'GROUPS': '1'}, **options) as cluster:
        leader = cluster.leader()
        behind = cluster.followers()[0]
        caught_up = {node.name: 0 for node in cluster.all if node is not leader}
        with leader.client() as client:
            retry(client.cmd, 'SET', 'first', 1)
            wait_for('no lag', lambda: lags(leader) == caught_up)
            assert lags(behind) == {}
            behind.signal(signal.SIGSTOP)
            start = leader.metric('synaxis_consensus_commit_index')
            # Under PBFT these are more batches than the primary remembers, and many have several entries.
            for _ in range(150):
                client.send(b''.join(encode('INCR', f'k{i}') for i in range(10)))
                for _ in range(10):
                    client.cmd_reply()
        lag = lags(leader)[behind.name]
        assert 150 <= lag and abs(leader.metric('synaxis_consensus_commit_index') - start - lag) <= 20, lag
        behind.signal(signal.SIGCONT)
        wait_for('the follower to catch up', lambda: set(lags(cluster.leader()).values()) == {0})


def test_a_raft_leader_exports_the_lag_of_its_followers():
    check_lag()


def test_a_pbft_primary_exports_the_lag_in_entries():
    check_lag(pbft=True)


def test_a_pbft_replica_counts_the_repair_of_its_state():
    with Cluster(4, env=SETTINGS, pbft=True) as cluster:
        damaged = cluster.followers()[-1]
        diverge(cluster, damaged)
        with load(cluster.all[0]):
            wait_for('a repair', lambda: damaged.metric('synaxis_replica_repairs_total') > 0)
        assert [node for node in cluster.all if node.metric('synaxis_replica_repairs_total')] == [damaged]
