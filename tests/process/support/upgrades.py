"""Starts earlier releases, and upgrades their clusters."""
import re
import subprocess

from harness import FLOOR, RETRY_WORDS, Cluster, cluster_version, retry, wait_for, wait_raised
from support.compat_data import agree, make_snapshots, open_stored, replay_stages, restart, snapshot_each_node, speaker, tags_of, upgraded
from support.compat_engine import CACHE, LOCKS, QUEUE

# Each service has three replicas, and groups of its own, on only four nodes.
OVERLAPPING = [[LOCKS, QUEUE], [LOCKS, CACHE], [QUEUE, CACHE], [LOCKS, QUEUE, CACHE]]


def wait_applied(cluster):
    """Waits until each node has applied as many entries as the first one has now."""
    applied = cluster.nodes[0].metric('synaxis_consensus_applied_index')
    wait_for('all nodes to catch up', lambda: all(node.metric('synaxis_consensus_applied_index') >= applied for node in cluster.nodes), 60)


def fill_logs(cluster):
    """Writes until each node has taken a snapshot of every group, so that the next binary starts from snapshots."""
    def made():
        return {node.name: node.metric('synaxis_snapshots_total') for node in cluster.nodes}

    def all_have_snapshots():
        return all(count >= before[name] + groups for name, count in made().items())
    before = made()
    with cluster.nodes[0].client(timeout=30) as client:
        groups = len(retry(client.cmd, 'CLUSTER.GROUPS'))
        for turn in range(40):
            if all_have_snapshots():
                return
            for tag in range(4 * groups):
                retry(client.cmd, 'SET', f'{{fill{tag}}}', b'%d' % turn * 400000, words=(*RETRY_WORDS, 'UNCERTAIN'))
                wait_applied(cluster)  # A node that falls behind receives snapshots instead of taking them.
            retry(client.cmd, 'CACHE.FLUSH')
    # The log is long enough now, but PBFT delays snapshots for 30 s after a node has fetched state from its peers.
    wait_for('the snapshots', all_have_snapshots, 90)


def stop(node):
    code = node.terminate()
    assert code == 0, f'{node.name} ended with {code}'


def start_as(cluster, binary):
    for node in cluster.nodes:
        node.start(binary)
    cluster.wait_ready()


def start_at_the_floor(cluster):
    """Starts nodes that have data of a release. By themselves they must reach the lowest version that is served, and no more."""
    cluster.start()
    versions = [cluster_version(node) for node in cluster.nodes]
    assert set(versions) == {FLOOR}, versions


def replace_all(cluster):
    """Stops all nodes and starts them with this program, as an upgrade from a release before the last one requires."""
    for node in cluster.nodes:
        stop(node)
    start_at_the_floor(cluster)


def upgrade_cluster(cluster):
    say = speaker(cluster.nodes[0])
    wait_for('the cluster to be raised', lambda: say('CLUSTER.UPGRADE') == 'OK', 60)
    wait_raised(cluster)


def lead_all(node):
    with node.client(proto=3) as client:
        def leads():
            others = [row['group'] for row in client.cmd('CLUSTER.GROUPS') if row['leader'] != node.name]
            for group in others:
                retry(client.cmd, 'CLUSTER.TRANSFER', group, node.name)
            return not others
        wait_for(f'{node.name} to lead every group', leads, 30)


def raise_version(cluster, stage, next_stage=None):
    """Raises the cluster version and replays `stage`. Then checks `next_stage` after snapshots in the new format and a restart.

    A stage that changes nothing needs no `next_stage`.
    """
    upgrade_cluster(cluster)
    say = speaker(cluster.nodes[0])
    agree(cluster, upgraded(stage), 'after CLUSTER.UPGRADE')
    if 'NODE_TYPE' in cluster.nodes[0].env:
        snapshot_each_node(say, cluster.nodes)
    else:
        make_snapshots(say, cluster.nodes, tags_of(say, len(say('CLUSTER.GROUPS')))[:2])
    restart(cluster)
    agree(cluster, upgraded(next_stage or stage), 'after CLUSTER.UPGRADE, snapshots and a restart')


def converse(path, afterwards=raise_version):
    """Opens a copy of a data set, and replays all stages at the lowest version that is served. Then calls afterwards(cluster, last stage)."""
    cluster, stages = open_stored(path)
    with cluster:
        start_at_the_floor(cluster)
        replay_stages(cluster, map(upgraded, stages), path)
        afterwards(cluster, stages[-1])


def run(binary, *words):
    return subprocess.run([binary, *words], capture_output=True, text=True, check=False).stdout


def command_line(binary):
    """Returns the flags of each CLI command, and the exit codes, as the help text lists them."""
    shown = run(binary, 'help')
    names = re.findall(r'^  ((?:[a-z]+ ?){1,2}) {2,}[A-Z]', shown, re.M)
    assert len(names) > 20, shown
    flags = {name.strip(): sorted(set(re.findall(r'--[a-z][a-z-]*', run(binary, *name.split(), '--help')))) for name in names}
    return {'flags': flags, 'exit codes': re.findall(r'\b\d+ [a-z]', shown.split('Exit codes:')[1])}


def settings(binary):
    """Returns the default value of each setting."""
    return dict(re.findall(r'^([A-Z_]+)=(.*?) +# default', run(binary, 'server', '--print-config'), re.M))


def words_of(documented):
    """Returns the keywords that each command accepts. Their grouping is ignored, because it may change."""
    return {name: sorted(set(re.findall(r'\b[A-Z]{2,}\b', str(told.get('arguments', [])))))
            for name, told in documented.items()}


def offered(binary):
    """Returns a binary's public interface: commands, INFO fields, HTTP routes, metrics, settings and CLI flags."""
    with Cluster(1, start=False) as cluster:
        cluster.nodes[0].start(binary)
        cluster.wait_ready()
        node = cluster.nodes[0]
        with node.client(proto=3) as client:
            rows = retry(client.cmd, 'COMMAND')
            documented = words_of(client.cmd('COMMAND', 'DOCS'))
            info = re.findall(r'^(\w+):', client.cmd('INFO'), re.M)
        return {'arguments': {row[0]: row[1] for row in rows}, 'keys': {row[0]: row[3:6] for row in rows}, 'words': documented,
                'INFO': info, 'http': node.request('GET', '/openapi.json')[1],
                'metrics': re.findall(r'^# TYPE (.*)', node.request('GET', '/metrics')[1], re.M),
                'settings': settings(binary), 'command line': command_line(binary)}


def node_types(layout):
    return {f'n{number}': {'NODE_TYPE': ','.join(services)} for number, services in enumerate(layout, 1)}
