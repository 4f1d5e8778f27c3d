"""Opens the data directories of earlier releases (tests/compat), and replays the commands recorded with them.

A data set consists of NAME.tar.xz, with the directories of its nodes, and NAME.json, with the nodes' settings and a
list of stages. All nodes are restarted between stages. In a stage, `ask` lists reads, which are retried until the reply
matches; later stages list only the reads whose reply has changed. `do` lists commands that are sent once.

The expected replies come from the release that wrote the data. "about N ms" and "above N" match numbers that differ
between runs. {"error": WORD} matches any error that starts with WORD.
"""
import json
import lzma
import math
import os
import shutil
import signal
import tarfile

from harness import CALM, RELEASE_VERSIONS, ROOT, Cluster, retry, take_port, wait_for
from resp import RespError, encode
from support.redis_state import RedisState

FOLDER = os.path.join(ROOT, 'tests', 'compat')
ELAPSED = ('ttl_ms', 'held_ms', 'waited_ms', 'ttl_left_ms', 'heard_ms', 'oldest_ms', 'oldest_ready_ms', 'age_ms', 'idle', 'inactive', 'remaining_ms',
           'pause_remaining_ms', 'running_ms')
# The tolerance of "about N ms". It covers a test on a slow machine plus the time taken to write the data set.
NEAR_MS = 15 * 60 * 1000


def matches(expected, got):
    """Returns whether a reply matches the expected one. Later versions may add fields to a map, but not remove any."""
    if isinstance(expected, dict):
        return isinstance(got, dict) and all(name in got and matches(value, got[name]) for name, value in expected.items())
    if isinstance(expected, list):
        return isinstance(got, list) and len(expected) == len(got) and all(map(matches, expected, got))
    if isinstance(expected, str) and expected.startswith('about '):
        return isinstance(got, int) and abs(got - int(expected.split()[1])) < NEAR_MS
    if isinstance(expected, str) and expected.startswith('above '):
        return int(got) > int(expected.split()[1])
    return expected == got


def speaker(node):
    """Returns a function that sends a command to the node, and retries it after errors that mean nothing was done."""
    client = node.client(proto=3, timeout=30)
    return lambda *command: retry(client.cmd, *command)


def tags_of(say, groups):
    """Returns one hash tag for each group, in group order."""
    found = {}
    for number in range(100 * groups):
        found.setdefault(say('CACHE.STATE', f'{{{number}}}')['group'], str(number))
    assert len(found) == groups, found
    return [found[group] for group in range(groups)]


def make_snapshots(say, nodes, tags):
    """Writes filler data until every node has taken a snapshot of each tag's group."""
    for tag in tags:
        before = {node.name: node.metric('synaxis_snapshots_total') for node in nodes}
        while any(node.metric('synaxis_snapshots_total') == before[node.name] for node in nodes):
            say('SET', f'{{{tag}}}filler', 'x' * 200000)
        say('DEL', f'{{{tag}}}filler')


def services_of(*nodes):
    return {service for node in nodes for service in node.env.get('NODE_TYPE', 'lock_manager,queue_node,cache_node').split(',')}


def snapshot_each_node(say, nodes):
    """Writes filler data until every node has taken a snapshot. It is for clusters with one group for each NODE_TYPE."""
    for node, before in [(node, node.metric('synaxis_snapshots_total')) for node in nodes]:
        while node.metric('synaxis_snapshots_total') == before:
            if 'cache_node' in services_of(node):
                say('SET', 'filler', 'x' * 200000)
                say('DEL', 'filler')
            elif 'queue_node' in services_of(node):
                say('XADD', 'filler', 'MAXLEN', 0, '*', 'text', 'x' * 200000)
            else:
                with node.client(timeout=30) as client:
                    client.send(b''.join(encode('LOCK.ACQUIRE', f'filler {number}', 'SHARED', 'TTL', 100, 'META', 'x' * 4096) for number in range(200)))
                    for _ in range(200):
                        client.read()


def split_database(command):
    """Returns the database in which a recorded command runs, and the command without its 'SELECT', N prefix."""
    return (command[1], command[2:]) if command[0] == 'SELECT' else (0, command)


def steady(command, reply, tokens):
    """Replaces the parts of a reply that differ between runs with patterns for matches().

    These are elapsed times, and fencing tokens granted after the data set was opened. `tokens` maps each resource to
    its latest token at the time when the data set was written.
    """
    command = split_database(command)[1]
    if isinstance(reply, dict):
        return {name: f'about {value} ms' if name in ELAPSED and value is not None else
                f'above {tokens[command[1]]}' if name in ('token', 'lock_id') and int(value) > tokens.get(command[1], int(value)) else
                steady(command, value, tokens) for name, value in reply.items()}
    if command[0] == 'PTTL' and reply > 0:
        return f'above {reply // 2}'
    if command[0] == 'XPENDING' and len(command) > 3:
        return [[entry, consumer, f'about {idle} ms', count] for entry, consumer, idle, count in reply]
    return [steady(command, value, tokens) for value in reply] if isinstance(reply, list) else reply


def answer(client, command):
    """Returns the reply to a command, or {'error': WORD}. A command prefixed with 'SELECT', N runs in database N."""
    if command[0] == 'SELECT':
        retry(client.cmd, *command[:2])
        reply = answer(client, command[2:])
        client.cmd('SELECT', 0)
        return reply
    try:
        return retry(client.cmd, *command)
    except RespError as error:
        return {'error': error.word}


def differences(cluster, stage):
    """Replays one stage, spreading its reads over all nodes. Returns a description of each reply that differs."""
    clients, wrong = [node.client(proto=3) for node in cluster.nodes], []

    def check(client, command, expected, wait):
        got = []

        def same():
            got[:] = [answer(client, command)]
            return matches(expected, got[0])
        try:
            assert same() or wait and wait_for('the answer', same, 5)
        except AssertionError:
            wrong.append(f'{" ".join(map(str, command))}\n    expected {json.dumps(expected)}\n    got      {json.dumps(got[0])}')
    for number, (command, expected) in enumerate(stage['ask']):
        check(clients[number % len(clients)], command, expected, True)
    # These all go to one node, because a consumer's membership is tied to the node that it uses.
    for command, expected in stage['do']:
        check(clients[0], command, expected, False)
    for client in clients:
        client.close()
    return wrong


def read_stages(told):
    """Yields each stage with its full list of reads, including the unchanged ones of earlier stages."""
    known = {}
    for stage in told['stages']:
        known.update((json.dumps(command), (command, expected)) for command, expected in stage['ask'])
        yield {'ask': list(known.values()), 'do': stage['do']}


def open_stored(path):
    """Returns an unstarted cluster on a copy of a data set, and the set's stages. `path` has no file extension."""
    with open(path + '.json', encoding='utf-8') as stream:
        told = json.load(stream)
    # With NODE_TYPE each group has one replica, so long election timeouts would only delay the start.
    env = {} if 'NODE_TYPE' in told['nodes']['n1'] else CALM
    cluster = Cluster(len(told['nodes']), names=list(told['nodes']), env=env, start=False)
    for node in cluster.nodes:
        settings = told['nodes'][node.name]
        if 'PEER_PORT' in settings:
            take_port(int(settings['PEER_PORT']))
        node.env.update(settings)
    with tarfile.open(path + '.tar.xz') as archive:
        archive.extractall(cluster.base)
    if os.path.isdir(os.path.join(cluster.base, 'redis')):
        cluster.redis = RedisState(cluster.base)
    for node in cluster.nodes:
        if cluster.redis:
            node.env.update(cluster.redis.of_node(node.name))
        keys = os.path.join(cluster.base, f'{node.name}.keys')
        if os.path.isdir(keys):
            node.env.update(CONSENSUS_TYPE='pbft', PEER_KEYS=keys)
    return cluster, list(read_stages(told))


def has_backup(path):
    return any(os.path.exists(path + ending) for ending in ('.backup', '.backup.xz'))


def stored_backup(path, folder):
    """Returns the file with a data set's backup. A compressed one is unpacked into `folder`."""
    if os.path.exists(path + '.backup'):
        return path + '.backup'
    with lzma.open(path + '.backup.xz') as packed, open(os.path.join(folder, 'backup'), 'wb') as unpacked:
        shutil.copyfileobj(packed, unpacked)
        return unpacked.name


def restart(cluster):
    for node in cluster.nodes:
        node.signal(signal.SIGTERM)
    assert [node.wait() for node in cluster.nodes] == [0] * len(cluster.nodes)
    cluster.start()


def with_streams(stage):
    """Adjusts a stage's expected replies for cluster version 6 and later, in which streams count as keys."""
    if any(command[0] == 'SELECT' for command, _ in stage['ask']):
        return stage  # The release that wrote the stage had databases, so it already ran version 6.
    streams = {command[1] for command, _ in stage['ask'] if command[0] == 'XRANGE'}
    strings = {name for _, name in shared_names(stage)}
    ask = [(command, answer + len(streams) if command == ['DBSIZE'] else answer) for command, answer in stage['ask']]
    return {**stage, 'ask': ask + [(['TYPE', stream], 'stream') for stream in streams - strings]}


def shared_names(stage):
    """Returns the (database, name) pairs that are both a string and a stream."""
    asked = [(*split_database(command), expected) for command, expected in stage['ask']]
    strings = {(database, command[1]) for database, command, expected in asked if command[0] == 'TYPE' and expected == 'string'}
    return strings & {(database, command[1]) for database, command, _ in asked if command[0] == 'XRANGE'}


def upgraded(stage, shared=None):
    """Adjusts a stage's expected replies for the cluster versions that this program serves.

    Where a string and a stream share a name, the string is the key. The stream still answers as a topic, but stream
    commands reply WRONGTYPE, and DBSIZE counts the name once. `shared` lists such names if the reads do not show them.
    """
    stage, shared = with_streams(stage), shared or shared_names(stage)

    def adjust(database, command, expected):
        if command == ['DBSIZE']:
            return expected - sum(number == database for number, _ in shared)
        if command[0].startswith('X') and any((database, word) in shared for word in command[1:3]):
            return {'error': 'WRONGTYPE'}
        return expected
    return {**stage, 'ask': [(command, adjust(*split_database(command), expected)) for command, expected in stage['ask']]}


def agree(cluster, stage, when):
    wrong = differences(cluster, stage)
    assert not wrong, f'{when}: {len(wrong)} answers differ\n' + '\n'.join(wrong[:10])


def replay_stages(cluster, stages, path):
    """Replays the stages on a running cluster, and restarts it between them."""
    for number, stage in enumerate(stages):
        if number > 0:
            restart(cluster)
        agree(cluster, stage, f'{path}, stage {number}')


def data_sets(name, version_max=math.inf):
    """Returns the path of the named data set in every release that has one, up to a cluster version."""
    paths = [os.path.join(FOLDER, release, name) for release, version in RELEASE_VERSIONS.items() if version <= version_max]
    return [path for path in paths if os.path.exists(path + '.json')]
