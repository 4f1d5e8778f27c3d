#!/usr/bin/env python3
"""Records a release's data directories, and the replies expected from them, in tests/compat/COMMIT.

  tests/compat/make.py COMMIT [NAME...]    default: all data sets that RELEASES lists for it

Run it for each release whose formats differ from those of earlier releases. The release itself writes the data and
produces the expected replies. A second copy of the data must give the same replies, or the script fails.
The modules `tests/process/support/compat_*.py` define the contents of the data sets.
"""
import contextlib
import functools
import json
import lzma
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
from typing import Any, Callable

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.insert(0, os.path.join(ROOT, 'tests', 'process'))

import harness  # noqa: E402
from support import compat_data  # noqa: E402
from support import compat_contents as fill  # noqa: E402
from support import compat_engine  # noqa: E402
from support import compat_limits  # noqa: E402
from support import compat_logs  # noqa: E402
from support import compat_states  # noqa: E402
from support import compat_streams  # noqa: E402
from support import compat_version_9  # noqa: E402
from support import compat_version_10  # noqa: E402
from support import compat_version_11  # noqa: E402
from support import compat_version_12  # noqa: E402
from support import node_library  # noqa: E402
from support.redis_state import RedisState  # noqa: E402
from proxy import ProxiedCluster  # noqa: E402
from resp import Client, encode  # noqa: E402
from support.archiver import Archiver  # noqa: E402
from support.backups import but_for  # noqa: E402
from test_disk import small_tmpfs  # noqa: E402

# Fixed peer ports for the data sets whose members changed or have different types, because their data contains the addresses.
PORTS = {'n1': 19381, 'n2': 19382, 'n3': 19383, 'n4': 19384}
LOG_PORTS = {'n1': 19385, 'n2': 19386}
PLAIN_BACKUP_BYTES_MAX = 1 << 20
ONE_GROUP, TWO_GROUPS = {'GROUPS': '1'}, {'GROUPS': '2'}
NO_SERVICE = {'error': 'NOSERVICE'}
# These fields keep growing while a data set is stored, so they are not recorded.
WALL_CLOCK_AGES = ('oldest_ready_ms',)
# A filled cluster: its remaining nodes, hash tags of different groups, and the names of the settings needed to reopen it.
Made = tuple[harness.Cluster, list[str], list[str]]


def has_version(say: fill.Say, version: int) -> bool:
    return all(row.get('newest_version', 1) >= version for row in say('CLUSTER.NODES'))


def fill_all(say: fill.Say, when: str, tags: list[str]) -> None:
    fill.all_of(say, when, tags)
    if has_version(say, 6):
        fill.since_version_6(say, when)
    if has_version(say, 8):
        compat_engine.collections(say, when)
        compat_engine.long_stream(say, when)


def one_node() -> Made:
    """Fills a single node, and kills it while a client waits for a lock."""
    cluster = harness.Cluster(1, env=harness.CALM, sharded=True)
    node = cluster.nodes[0]
    say = compat_data.speaker(node)
    tags = compat_data.tags_of(say, 2)
    say('LOCK.ACQUIRE', 'busy', 'EXCLUSIVE', 'OWNER', 'holder', 'TTL', fill.DAY_MS)
    patient = node.client()
    patient.send(encode('LOCK.ACQUIRE', 'busy', 'EXCLUSIVE', 'OWNER', 'patient', 'TTL', fill.DAY_MS, 'WAIT', 'FOREVER', 'IDEM', 'patient'))
    harness.wait_for('the waiter', lambda: say('LOCK.INFO', 'busy')['queue_length'] == 1)
    fill_all(say, 'early', tags)
    compat_data.make_snapshots(say, cluster.nodes, tags)
    fill_all(say, 'late', tags)
    node.kill()
    patient.close()
    return cluster, tags, []


def three_nodes() -> Made:
    """Fills three nodes. The third is killed early, so it lags; the other two shut down cleanly."""
    cluster = harness.Cluster(3, env=harness.CALM, sharded=True)
    say = compat_data.speaker(cluster.nodes[0])
    tags = compat_data.tags_of(say, 6)[:3]
    fill_all(say, 'early', tags)
    compat_data.make_snapshots(say, cluster.nodes, tags[:2])
    cluster.nodes[2].kill()
    fill_all(say, 'late', tags)
    stop(cluster.nodes[:2])
    return cluster, tags, []


def pbft_nodes() -> Made:
    """Fills four PBFT nodes. Their signing keys are archived with the data and must not be used elsewhere."""
    cluster = harness.Cluster(4, env=harness.CALM, pbft=True, sharded=True)
    say = compat_data.speaker(cluster.nodes[0])
    tags = compat_data.tags_of(say, 1)
    fill_all(say, 'early', tags)
    compat_data.make_snapshots(say, cluster.nodes, tags)
    fill_all(say, 'late', tags)
    stop(cluster.nodes)
    return cluster, tags, []


def changed_members() -> Made:
    """Fills a cluster to which a fourth node is added, and from which one of the first three is removed."""
    members = ','.join(f'{name}@127.0.0.1:{port}' for name, port in PORTS.items())
    founders = members.rsplit(',', 1)[0]
    fixed = {name: {'PEER_PORT': str(port), 'CLUSTER_NODES': members if name == 'n4' else founders, 'NODE_ZONE': f'zone-{name}'}
             for name, port in PORTS.items()}
    cluster = harness.Cluster(names=list(PORTS), env={'GROUPS': '4', **harness.CALM}, per_node=fixed, start=False, sharded=True)
    for port in PORTS.values():
        harness.take_port(port)
    for node in cluster.nodes[:3]:
        node.start()
    cluster.wait_ready(cluster.nodes[:3])
    say = compat_data.speaker(cluster.nodes[0])
    tags = compat_data.tags_of(say, 4)[:3]
    fill_all(say, 'early', tags)
    say('CLUSTER.ADD', f'n4@127.0.0.1:{PORTS["n4"]}')
    cluster.nodes[3].start()
    cluster.wait_ready(cluster.nodes[3:])
    say('CLUSTER.REMOVE', 'n2')
    harness.wait_for('all groups to leave n2', lambda: all('n2' not in [r['id'] for r in group['replicas']] for group in say('CLUSTER.GROUPS')), 60)
    cluster.nodes.pop(1).kill()
    compat_data.make_snapshots(say, cluster.nodes, tags[:1])
    fill_all(say, 'late', tags)
    stop(cluster.nodes)
    return cluster, tags, ['PEER_PORT', 'CLUSTER_NODES', 'GROUPS', 'NODE_ZONE']


def with_streams(cluster: harness.Cluster) -> Made:
    """Fills an unstarted cluster with streams in up to three groups, and kills it. The late records are in no snapshot."""
    cluster.start()
    say = compat_data.speaker(cluster.nodes[0])
    generic = has_version(say, 6)
    all_tags = compat_data.tags_of(say, len(say('CLUSTER.GROUPS')))
    compat_streams.fill(say, 'early', all_tags[:3], generic)
    compat_data.make_snapshots(say, cluster.nodes, all_tags)
    snapshots = [node.metric('synaxis_snapshots_total') for node in cluster.nodes]
    compat_streams.fill(say, 'late', all_tags[:3], generic)
    assert snapshots == [node.metric('synaxis_snapshots_total') for node in cluster.nodes]
    for node in cluster.nodes:
        node.kill()
    return cluster, all_tags[:3], []


def unstarted(count: int, **options: Any) -> harness.Cluster:
    return harness.Cluster(count, env=harness.CALM, start=False, **options)


def start_with(cluster: harness.Cluster, settings: dict[str, str]) -> fill.Say:
    for node in cluster.nodes:
        node.env.update(settings)
    cluster.start()
    harness.wait_raised(cluster)
    say: fill.Say = compat_data.speaker(cluster.nodes[0])
    return say


def fill_services(cluster: harness.Cluster, say: fill.Say, when: str) -> None:
    """Writes the records that the cluster's NODE_TYPE layout can store."""
    services = compat_data.services_of(*cluster.nodes)
    if compat_engine.LOCKS in services:
        fill.locks(say, when, ['0'])
    if compat_engine.QUEUE in services:
        fill.messages(say, when, 1)
        fill.streams(say, when, ['0'])
        compat_engine.long_stream(say, when)
    if compat_engine.CACHE in services:
        fill.keys(say, when, ['0'])
    with cluster.nodes[0].client() as client:
        if compat_data.answer(client, ['LLEN', 'absent']) != NO_SERVICE:
            compat_engine.collections(say, when)
    if 'NODE_TYPE' not in cluster.nodes[0].env:
        fill.since_version_6(say, when)
        if has_version(say, 9):
            compat_version_9.fill(cluster.nodes[0], say, when)


def with_all_types(cluster: harness.Cluster) -> Made:
    """Fills an unstarted cluster, which gets one group for each NODE_TYPE, and kills it. The late records are in no snapshot."""
    say = start_with(cluster, {'GROUPS': str(len({node.env.get('NODE_TYPE') for node in cluster.nodes}))})
    fill_services(cluster, say, 'early')
    compat_data.snapshot_each_node(say, cluster.nodes)
    if 'PEER_KEYS' in cluster.nodes[0].env:  # That snapshot may be of an earlier checkpoint.
        compat_data.snapshot_each_node(say, cluster.nodes)
    snapshots = [node.metric('synaxis_snapshots_total') for node in cluster.nodes]
    fill_services(cluster, say, 'late')
    assert snapshots == [node.metric('synaxis_snapshots_total') for node in cluster.nodes]
    for node in cluster.nodes:
        node.kill()
    return cluster, ['0'], ['GROUPS']


def with_layout(layout: list[list[str]]) -> Made:
    ports = list(PORTS.items())[:len(layout)]
    members = ','.join(f'{name}@127.0.0.1:{port}' for name, port in ports)
    per_node = {}
    for (name, port), services in zip(ports, layout):
        per_node[name] = {'NODE_TYPE': ','.join(services)}
        if len(layout) > 1:
            harness.take_port(port)
            per_node[name].update(PEER_PORT=str(port), CLUSTER_NODES=members)
    cluster, tags, settings = with_all_types(unstarted(len(layout), per_node=per_node))
    return cluster, tags, settings + list(per_node['n1'])


def with_limits(cluster: harness.Cluster) -> Made:
    """Fills the log of an unstarted cluster with scripts and transactions that are stopped at a limit, and kills it."""
    compat_limits.fill(start_with(cluster, compat_limits.SETTINGS))
    assert not any(node.metric('synaxis_snapshots_total') for node in cluster.nodes)
    for node in cluster.nodes:
        node.kill()
    return cluster, [], list(compat_limits.SETTINGS)


def with_pauses(cluster: harness.Cluster) -> Made:
    """Runs long commands on an unstarted cluster, and kills it. A snapshot follows the first pause, and the log has two more."""
    say = start_with(cluster, compat_version_9.PAUSE_SETTINGS)
    pause = functools.partial(compat_version_10.pause, cluster.nodes[0]) if has_version(say, 10) else compat_version_9.pause
    say('LOCK.ACQUIRE', 'clock', 'EXCLUSIVE', 'OWNER', 'holder', 'TTL', fill.DAY_MS)
    pause(say)
    compat_data.snapshot_each_node(say, cluster.nodes)
    pause(say)
    pause(say)
    compat_version_9.outlast_short_lock(say)
    for node in cluster.nodes:
        node.kill()
    return cluster, [], list(compat_version_9.PAUSE_SETTINGS)


def fill_queues(node: harness.Node, say: fill.Say, when: str) -> None:
    compat_version_10.fill(say, when)
    compat_version_10.schedule(harness.BINARY, node, when)


def fill_tenants(_: harness.Node, say: fill.Say, when: str) -> None:
    compat_version_11.fill(say, when)


def fill_tasks(node: harness.Node, say: fill.Say, when: str) -> None:
    """The release's own libraries store the jobs."""
    with tempfile.TemporaryDirectory() as source:
        compat_version_12.store_jobs(node_library.unpack_libraries(sys.argv[1], source), node, say, when)
    compat_version_12.fill(say, when)


def with_archive(cluster: harness.Cluster, write_records: Callable[[harness.Node, fill.Say, str], None]) -> Made:
    """Fills an unstarted cluster with write_records(), and kills it. Under Raft it also leaves an archive.

    The late records are in no snapshot, and not in the archive's base.
    """
    is_pbft = 'PEER_KEYS' in cluster.nodes[0].env
    groups = 1 if is_pbft else 2
    say = start_with(cluster, {'GROUPS': str(groups)})
    tags = compat_data.tags_of(say, groups)
    write_records(cluster.nodes[0], say, 'early')
    # Under PBFT, the first snapshot may be of an earlier checkpoint.
    compat_data.make_snapshots(say, cluster.nodes, tags * 2 if is_pbft else tags)
    # Raft groups share the log, so another group's snapshot may be almost due. It must not cover the late records.
    for _ in range(0 if is_pbft else 10):
        say('SET', 'filler', 'x' * 200000)
        say('DEL', 'filler')
    with contextlib.nullcontext() if is_pbft else Archiver(cluster, binary=harness.BINARY) as archiver:
        if archiver:
            archiver.catch_up()
        snapshots = [node.metric('synaxis_snapshots_total') for node in cluster.nodes]
        write_records(cluster.nodes[0], say, 'late')
        if archiver:
            archiver.stop()
    assert snapshots == [node.metric('synaxis_snapshots_total') for node in cluster.nodes]
    for node in cluster.nodes:
        node.kill()
    return cluster, tags, ['GROUPS']


def with_full_memory(cluster: harness.Cluster) -> Made:
    """Fills the memory of an unstarted cluster, and kills it. The refused writes are in no snapshot."""
    say = start_with(cluster, compat_version_11.FULL_SETTINGS)
    compat_version_11.fill_node(say, 'early')
    compat_data.snapshot_each_node(say, cluster.nodes)
    snapshots = [node.metric('synaxis_snapshots_total') for node in cluster.nodes]
    compat_version_11.fill_node(say, 'late')
    assert snapshots == [node.metric('synaxis_snapshots_total') for node in cluster.nodes]
    for node in cluster.nodes:
        node.kill()
    return cluster, [], list(compat_version_11.FULL_SETTINGS)


def in_state(cluster: harness.Cluster, enter_state: Callable[..., None], settings: dict[str, str], *arguments: str) -> Made:
    """Starts an unstarted cluster, and leaves it to a function of compat_states.py."""
    start_with(cluster, settings)
    enter_state(cluster, *arguments)
    return cluster, [], list(settings)


def with_idle_groups() -> Made:
    cluster = unstarted(3, sharded=True)
    for node in cluster.nodes:
        node.program = harness.released('f38ca02')
    return in_state(cluster, compat_states.idle_groups, {'GROUPS': '4'}, harness.BINARY)


def on_a_full_disk() -> Made:
    cluster = unstarted(1, sharded=True)
    [node] = cluster.nodes
    usual = node.data
    with small_tmpfs(compat_states.DISK) as place:
        node.env['DATA_DIR'] = node.data = os.path.join(place, 'data')
        made = in_state(cluster, compat_states.full_disk, TWO_GROUPS)
        node.data = shutil.move(node.data, usual)
    return made


def in_redis(fill_cluster: Callable[[harness.Cluster], Made]) -> Made:
    """Fills one node that keeps its state in a Redis server, and compacts that server's files."""
    cluster = unstarted(1)
    redis = cluster.redis = RedisState(cluster.base)
    cluster.nodes[0].env.update(redis.of_node('n1'))
    made = fill_cluster(cluster)
    redis.ask('CONFIG', 'SET', 'auto-aof-rewrite-percentage', 0, 'rdbcompression', 'no')
    harness.wait_for('a rewrite of the append-only file to start', lambda: redis.ask('BGREWRITEAOF'))
    harness.wait_for('the rewrite to end', lambda: 'aof_rewrite_in_progress:0' in redis.ask('INFO', 'persistence'))
    redis.proc.terminate()
    redis.proc.wait()
    os.remove(os.path.join(redis.dir, 'log'))
    return made


def stop(nodes: list[harness.Node]) -> None:
    for node in nodes:
        node.signal(signal.SIGTERM)
    for node in nodes:
        node.wait()


def pack(cluster: harness.Cluster, path: str) -> None:
    """Archives the nodes' directories without owners or timestamps, so that the archive is reproducible."""
    def plain(info: tarfile.TarInfo) -> tarfile.TarInfo:
        info.uid = info.gid = info.mtime = 0
        info.uname = info.gname = ''
        return info
    with lzma.open(path, 'wb', preset=9) as packed, tarfile.open(fileobj=packed, mode='w') as archive:
        if cluster.redis:
            archive.add(cluster.redis.dir, 'redis', filter=plain)
            return
        if os.path.isdir(folder := os.path.join(cluster.base, 'archive')):
            archive.add(folder, 'archive', filter=plain)
        for node in cluster.nodes:
            archive.add(node.data, node.name, filter=plain)
            if 'PEER_KEYS' in node.env:
                archive.add(node.env['PEER_KEYS'], f'{node.name}.keys', filter=plain)


def record(client: Client, commands: list[fill.Command], tokens: dict[str, int]) -> list[Any]:
    """Returns the commands with their replies. It leaves out those of absent services, which a later release may accept."""
    replies = [(command, compat_data.answer(client, command)) for command in commands]
    return [[command, compat_data.steady(command, but_for(reply, WALL_CLOCK_AGES), tokens)] for command, reply in replies if reply != NO_SERVICE]


def record_settled(client: Client, commands: list[fill.Command], tokens: dict[str, int]) -> list[Any]:
    """Records the replies to read commands once they are stable.

    They can change for a moment: the locks of an ended session are released a little later, and changes take time to
    reach other nodes.
    """
    lines: list[Any] = []

    def same() -> bool:
        lines[:] = record(client, commands, tokens)
        return all(compat_data.matches(answer, compat_data.answer(client, command)) for command, answer in lines)
    harness.wait_for('answers that stay', same, 60)
    return lines


def commands_of(name: str, say: fill.Say, tags: list[str], has_locks: bool) -> tuple[list[fill.Command], list[fill.Command]]:
    """Returns the reads that check a data set, and the commands with which its clients continue their work."""
    generic = has_version(say, 6)
    if name in STATE_MAKERS:
        return compat_states.commands(say)
    if name.startswith('limits'):
        return compat_limits.questions(), []
    if name.startswith('pauses'):
        return compat_version_9.pause_questions(), []
    if name.startswith('queues'):
        return compat_version_10.questions(), compat_version_10.acts(say)
    if name.startswith('tenants'):
        return compat_version_11.questions(), compat_version_11.acts()
    if name.startswith('tasks'):
        return compat_version_12.job_questions(say) + compat_version_12.questions(), compat_version_12.acts()
    if name == 'full':
        return compat_version_11.full_questions(), []
    if name.startswith('streams'):
        return compat_streams.questions(tags, generic), compat_streams.acts(tags, generic)
    reads, acts = fill.questions(say, tags, has_locks=has_locks), (fill.lock_acts(say) if has_locks else []) + fill.acts(tags)
    if generic and name not in compat_engine.LAYOUTS:
        reads += fill.questions_since_version_6()
    if has_version(say, 8):
        reads, acts = reads + compat_engine.questions(), acts + compat_engine.acts()
    if has_version(say, 9) and name.startswith('engine'):
        reads, acts = reads + compat_version_9.questions(), acts + compat_version_9.acts()
    return reads, acts


def start_stored(cluster: harness.Cluster, path: str) -> None:
    cluster.start()
    if os.path.basename(path) == 'sealed':
        compat_states.switch(cluster, harness.BINARY, '--abandon')


def check_replies(path: str) -> None:
    """Checks that a second copy of the data set gives the recorded replies."""
    cluster, stages = compat_data.open_stored(path)
    with cluster:
        start_stored(cluster, path)
        compat_data.replay_stages(cluster, stages, path)
    print(f'{path}: {os.path.getsize(path + ".tar.xz")} and {os.path.getsize(path + ".json")} bytes')


def talk(path: str, tags: list[str]) -> list[dict[str, Any]]:
    """Opens a copy of the data set with the release that wrote it, and returns its commands and replies by stage."""
    cluster, _ = compat_data.open_stored(path)
    with cluster:
        start_stored(cluster, path)
        say, client = compat_data.speaker(cluster.nodes[0]), cluster.nodes[0].client(proto=3, timeout=30)
        has_locks = compat_engine.LOCKS in compat_data.services_of(*cluster.nodes)
        commands, acts = commands_of(os.path.basename(path), say, tags, has_locks)
        tokens = {command[1]: say(*command)['token'] for command in commands if has_locks and command[0] == 'LOCK.INFO'}
        first = {'ask': record_settled(client, commands, tokens), 'do': record(client, acts, tokens)}
        harness.wait_for('the locks of the session that has ended',
                         lambda: not has_locks or all(say('LOCK.INFO', f'{{{tag}}}early:a')['state'] == 'FREE' for tag in tags))
        compat_data.restart(cluster)
        client = cluster.nodes[0].client(proto=3, timeout=30)
        again = record_settled(client, commands, tokens)
        return [first, {'ask': [line for line in again if line not in first['ask']], 'do': []}]


def write(path: str, nodes: dict[str, dict[str, str]], stages: list[dict[str, Any]]) -> None:
    """Writes the data set's JSON file with one line per command, so that the files of two releases can be diffed."""
    def lines(rows: list[Any]) -> str:
        return '[' + ','.join('\n' + json.dumps(row, ensure_ascii=False) for row in rows) + ']'
    told = ',\n'.join(f'{{"ask": {lines(stage["ask"])},\n"do": {lines(stage["do"])}}}' for stage in stages)
    with open(path + '.json', 'w', encoding='utf-8') as stream:
        stream.write(f'{{"nodes": {json.dumps(nodes)},\n"stages": [{told}]}}\n')


def make(path: str, made: Made) -> None:
    cluster, tags, settings = made
    with cluster:
        nodes = {node.name: {name: node.env[name] for name in settings} for node in cluster.nodes}
        pack(cluster, path + '.tar.xz')
    write(path, nodes, [])
    write(path, nodes, talk(path, tags))
    check_replies(path)


def make_log(path: str, nodes: dict[str, dict[str, str]], write_log: Callable[[harness.Cluster], list[fill.Command]], founder: str = '') -> None:
    """Records a data set of compat_logs.py. Its replies come from the process that wrote the log, which is then killed.

    `founder` names the release that creates the cluster, if that is an earlier one.
    """
    with unstarted(len(nodes), per_node=nodes) as cluster:
        for node in cluster.nodes:
            node.program = harness.released(founder) if founder else harness.BINARY
        cluster.start()
        is_version_1 = not has_version(compat_data.speaker(cluster.nodes[0]), 2)
        if not is_version_1:
            harness.wait_raised(cluster)
        reads = write_log(cluster)
        replies = record_settled(cluster.nodes[0].client(proto=3, timeout=30), reads, {})
        assert is_version_1 or not any(node.metric('synaxis_snapshots_total') for node in cluster.nodes)
        for node in cluster.nodes:
            node.kill()
        pack(cluster, path + '.tar.xz')
    write(path, nodes, [{'ask': replies, 'do': []}])
    check_replies(path)


def back_up(path: str) -> None:
    """Uses the release to write a backup of a data set, next to the data set's files."""
    cluster, _ = compat_data.open_stored(path)
    with cluster:
        cluster.start()
        nodes = ','.join(f'127.0.0.1:{node.resp}' for node in cluster.nodes)
        subprocess.run([harness.BINARY, 'backup', path + '.backup', '--nodes', nodes], check=True)
        if os.path.getsize(path + '.backup') > PLAIN_BACKUP_BYTES_MAX:
            subprocess.run(['xz', '--force', path + '.backup'], check=True)


STATE_MAKERS: dict[str, Callable[[], Made]] = {
    'idle_groups': with_idle_groups,
    'unapplied': lambda: in_state(ProxiedCluster(3, harness.NO_ELECTIONS, start=False), compat_states.unapplied, ONE_GROUP),
    'lagging': lambda: in_state(unstarted(3, sharded=True), compat_states.lagging, TWO_GROUPS),
    'lagging_pbft': lambda: in_state(unstarted(4, pbft=True), compat_states.lagging, {}),
    'sealed': lambda: in_state(unstarted(3, sharded=True), compat_states.sealed, TWO_GROUPS, harness.BINARY),
    'write_back': lambda: in_state(unstarted(3, sharded=True), compat_states.write_back, {**TWO_GROUPS, **compat_states.WRITE_BACK}),
    'full_disk': on_a_full_disk,
}
MAKERS: dict[str, Callable[[], Made]] = {
    **STATE_MAKERS,
    'one': one_node,
    'three': three_nodes,
    'members': changed_members,
    'pbft': pbft_nodes,
    'streams': lambda: with_streams(unstarted(3)),
    'streams_pbft': lambda: with_streams(unstarted(4, pbft=True)),
    'streams_redis': lambda: in_redis(with_streams),
    'engine': lambda: with_all_types(unstarted(3)),
    'engine_pbft': lambda: with_all_types(unstarted(4, pbft=True)),
    'engine_redis': lambda: in_redis(with_all_types),
    'limits': lambda: with_limits(unstarted(1)),
    'limits_pbft': lambda: with_limits(unstarted(4, pbft=True)),
    'pauses': lambda: with_pauses(unstarted(3)),
    'pauses_pbft': lambda: with_pauses(unstarted(4, pbft=True)),
    'queues': lambda: with_archive(unstarted(3, sharded=True), fill_queues),
    'queues_pbft': lambda: with_archive(unstarted(4, pbft=True), fill_queues),
    'tenants': lambda: with_archive(unstarted(3, sharded=True), fill_tenants),
    'tenants_pbft': lambda: with_archive(unstarted(4, pbft=True), fill_tenants),
    'tasks': lambda: with_archive(unstarted(3, sharded=True), fill_tasks),
    'tasks_pbft': lambda: with_archive(unstarted(4, pbft=True), fill_tasks),
    'full': lambda: with_full_memory(unstarted(1)),
    **{name: functools.partial(with_layout, layout) for name, layout in compat_engine.LAYOUTS.items()},
}
LOG_MEMBERS = ','.join(f'{name}@127.0.0.1:{port}' for name, port in LOG_PORTS.items())
LOG_MAKERS: dict[str, Callable[[str], None]] = {
    'log_version_1': lambda path: make_log(path, {'n1': {'GROUPS': '1'}}, compat_logs.version_1),
    'log_directed': lambda path: make_log(path, {'n1': {'GROUPS': '2', **compat_logs.MEMORY}}, compat_logs.directed),
    'log_random': lambda path: make_log(path, {'n1': {'GROUPS': '2'}}, compat_logs.at_random),
    'log_version_8': lambda path: make_log(path, {
        name: {'GROUPS': '2', 'NODE_TYPE': services, 'PEER_PORT': str(LOG_PORTS[name]), 'CLUSTER_NODES': LOG_MEMBERS}
        for name, services in (('n1', 'lock_manager,cache_node'), ('n2', 'queue_node'))}, compat_logs.version_8),
    'log_adoption': lambda path: make_log(path, {'n1': {'GROUPS': '2'}}, lambda cluster: compat_logs.adoption(cluster, harness.BINARY), 'a027c02'),
}
# The data sets of each release, and those of them that it also stores as a backup.
RELEASES: dict[str, tuple[list[str], list[str]]] = {
    '3d04532': (['one', 'three', 'members', 'streams', 'log_version_1'], []),
    'a027c02': (['one', 'three', 'members', 'pbft', 'streams', 'streams_pbft', 'streams_redis', 'log_directed', 'log_random',
                 'unapplied', 'lagging', 'write_back'], ['three', 'streams']),
    '68e3423': (['one', 'members', 'engine', 'engine_pbft', 'engine_redis', 'limits', 'limits_pbft', 'log_version_8', *compat_engine.LAYOUTS],
                ['engine', 'engine_pbft']),
    'f38ca02': (['one', 'members', 'engine', 'engine_pbft', 'engine_redis', 'pauses', 'pauses_pbft', 'no_cache', 'cache_apart', 'log_adoption'],
                ['engine', 'engine_pbft']),
    '0f1b047': (['one', 'members', 'engine', 'engine_pbft', 'engine_redis', 'pauses', 'pauses_pbft', 'no_cache', 'cache_apart', 'queues', 'queues_pbft'],
                ['engine', 'engine_pbft']),
    '5c298e9': (['one', 'members', 'engine', 'engine_pbft', 'engine_redis', 'pauses', 'pauses_pbft', 'no_cache', 'cache_apart', 'queues', 'queues_pbft',
                 'tenants', 'tenants_pbft', 'full', 'unapplied', 'lagging', 'lagging_pbft', 'sealed', 'write_back', 'full_disk'],
                ['engine', 'engine_pbft']),
    'd033241': (['one', 'members', 'engine', 'engine_pbft', 'engine_redis', 'pauses', 'pauses_pbft', 'no_cache', 'cache_apart', 'queues', 'queues_pbft',
                 'tenants', 'tenants_pbft', 'full', 'tasks', 'tasks_pbft', *STATE_MAKERS], ['engine', 'engine_pbft', 'tasks']),
}


def main() -> None:
    if len(sys.argv) < 2 or sys.argv[1] not in RELEASES or not set(sys.argv[2:]) <= {*MAKERS, *LOG_MAKERS}:
        sys.exit(__doc__)
    harness.BINARY = harness.released(sys.argv[1])
    # Message IDs are remembered for two minutes of log time, and opening a data set uses up one. Writing it must be quick.
    harness.Cluster.place = '/dev/shm'
    folder = os.path.join(HERE, sys.argv[1])
    os.makedirs(folder, exist_ok=True)
    names, backed_up = RELEASES[sys.argv[1]]
    for name in sys.argv[2:] or names:
        if name in LOG_MAKERS:
            LOG_MAKERS[name](os.path.join(folder, name))
        else:
            make(os.path.join(folder, name), MAKERS[name]())
        if name in backed_up:
            back_up(os.path.join(folder, name))


if __name__ == '__main__':
    main()
