"""The moment at which CLUSTER.UPGRADE takes effect. Clients get no errors, and their pipelines keep their order.

The links between the nodes are slowed down, so that commands are in flight and the nodes disagree on the version for a while.
"""
import contextlib
import itertools
import threading

from harness import CALM, PBFT, SLOW, needs_one_program, needs_raft, released, wait_for, wait_raised
from proxy import ProxiedCluster
from resp import RespError, encode, text
from support.compat_engine import LOCKS, QUEUE
from support.large_values import MB, get, value_of
from support.upgrades import OVERLAPPING, node_types, replace_all, start_as, upgrade_cluster
from traits import traits

TRAITS = traits(tier='full', pbft=True)

INCREMENT = "return redis.call('INCR', KEYS[1])"


def send(client, commands):
    client.send(b''.join(encode(*command) for command in commands))


def expect(client, script):
    """Sends the commands of (command, reply) pairs as one pipeline, and checks the replies."""
    send(client, [command for command, _ in script])
    check_replies(client, script)


def check_replies(client, script):
    for command, expected in script:
        reply = text(client.read())
        assert reply == expected, f'{command}: expected {expected!r}, got {reply!r}'


# --- Clients that keep pipelines in flight. Each function returns the (command, reply) pairs of round n, from 1 on.

def strings(name, n, sha):
    return [(('INCR', name), 2 * n - 1), (('GET', name), str(2 * n - 1)), (('MSET', f'{name}a', n, f'{name}b', n), 'OK'),
            (('INCR', name), 2 * n), (('MGET', name, f'{name}a'), [str(2 * n), str(n)]), (('DEL', f'{name}a', f'{name}b'), 2)]


def scripts(name, n, sha):
    return [(('EVALSHA', sha, 1, name), 2 * n - 1), (('EVAL', INCREMENT, 1, name), 2 * n)]


def transactions(name, n, sha):
    stream = f'{{{name}}}stream'
    return [(('MULTI',), 'OK'), (('INCR', name), 'QUEUED'), (('XADD', stream, f'{n}-0', 'f', n), 'QUEUED'),
            (('EVALSHA', sha, 1, name), 'QUEUED'), (('EXEC',), [2 * n - 1, f'{n}-0', 2 * n]),
            (('GET', name), str(2 * n)), (('XLEN', stream), n)]


def stream_transactions(name, n, sha):
    return [(('MULTI',), 'OK'), (('XADD', name, f'{n}-0', 'f', n), 'QUEUED'), (('XADD', name, f'{n}-1', 'f', n), 'QUEUED'),
            (('EXEC',), [f'{n}-0', f'{n}-1']), (('XLEN', name), 2 * n)]


def appends(name, n, sha):
    return [(('XADD', name, f'{n}-{i}', 'f', n), f'{n}-{i}') for i in range(3)]


def consumer_groups(name, n, sha):
    entry = [f'{n}-0', ['f', str(n)]]
    return [(('XGROUP', 'CREATE', name, 'g', 0, 'MKSTREAM'), 'OK')][n - 1:] + [
        (('XADD', name, entry[0], *entry[1]), entry[0]), (('XRANGE', name, entry[0], '+'), [entry]),
        (('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', name, '>'), [[name, [entry]]]), (('XACK', name, 'g', entry[0]), 1)]


def new_streams(name, n, sha):
    return [(('XADD', f'{name}:{n}', '1-1', 'f', n), '1-1'), (('XLEN', f'{name}:{n}'), 1), (('TYPE', f'{name}:{n}'), 'stream')]


def streams_as_keys(name, n, sha):
    other = f'{{{name}}}renamed'
    return [(('XADD', name, '1-1', 'f', n), '1-1'), (('EXPIRE', name, 1000), 1), (('RENAME', name, other), 'OK'),
            (('PERSIST', other), 1), (('EXISTS', name), 0), (('DEL', other), 1)]


def stream_expiries(name, n, sha):
    return [(('XADD', name, '1-1', 'f', n), '1-1')][n - 1:] + [(('EXPIRE', name, 1000, 'NX'), 1), (('PERSIST', name), 1)]


def stream_renames(name, n, sha):
    other = f'{{{name}}}renamed'
    return [(('XADD', name, '1-1', 'f', n), '1-1')][n - 1:] + [(('RENAME', name, other), 'OK'), (('RENAMENX', other, name), 1)]


PIPELINES = (strings, scripts, transactions, appends, consumer_groups, new_streams, streams_as_keys, stream_expiries, stream_renames)


class Pipeline(threading.Thread):
    """A client that sends the next round before it reads the replies to the previous one."""

    def __init__(self, node, make_round):
        super().__init__(name=f'{make_round.__name__}-{node.name}', daemon=True)
        self.client, self.make_round = node.client(timeout=20), make_round
        self.rounds, self.error, self.stopping = 0, None, False
        self.start()

    def run(self):
        try:
            sha = self.client.cmd('SCRIPT', 'LOAD', INCREMENT) if self.make_round in (scripts, transactions) else None
            previous = []
            for self.rounds in itertools.count():
                script = [] if self.stopping else self.make_round(self.name, self.rounds + 1, sha)
                send(self.client, [command for command, _ in script])
                check_replies(self.client, previous)
                if not script:
                    return
                previous = script
        except (AssertionError, OSError, RespError) as error:
            self.error = f'{self.name}: {error!r}'


def wait_for_rounds(pipelines, when):
    wanted = [pipeline.rounds + 3 for pipeline in pipelines]
    wait_for(f'the pipelines to go on {when}', lambda: all(p.error or p.rounds >= count for p, count in zip(pipelines, wanted)), 60)
    errors = [pipeline.error for pipeline in pipelines if pipeline.error]
    assert not errors, '\n'.join([when, *errors])


# --- Clients that are in the middle of something. Each generator yields once, for the switch.

def inside_multi(node, client, other, name):
    stream, lock = f'{{{name}}}stream', f'{{{name}}}lock'
    token = other.cmd('LOCK.ACQUIRE', lock, 'EXCLUSIVE', 'TTL', 600000)['token']
    queued = [('SET', name, 1), ('XADD', stream, '1-1', 'f', 'v'), ('EVAL', INCREMENT, 1, name), ('LOCK.CHECK', lock, token)]
    expect(client, [(('MULTI',), 'OK'), *((command, 'QUEUED') for command in queued)])
    yield
    expect(client, [(('GET', name), 'QUEUED'), (('EXEC',), ['OK', '1-1', 2, 1, '2']), (('XLEN', stream), 1)])


def inside_multi_on_the_queue(node, client, other, name):
    topic = f'{{{name}}}topic'
    other.cmd('QUEUE.CREATE', topic, 'PARTITIONS', 1)
    expect(client, [(('MULTI',), 'OK'), (('XADD', name, '1-1', 'f', 'v'), 'QUEUED'), (('QUEUE.PUBLISH', topic, 'v'), 'QUEUED')])
    yield
    assert client.cmd('EXEC')[0] == '1-1' and client.cmd('XLEN', name) == other.cmd('QUEUE.INFO', topic)['messages'] == 1


def watching(node, client, other, name):
    other.cmd('SET', name, 1)
    client.cmd('WATCH', name, f'{{{name}}}absent')
    yield
    expect(client, [(('MULTI',), 'OK'), (('INCR', name), 'QUEUED'), (('EXEC',), [2])])


def watching_an_existing_key(node, client, other, name):
    other.cmd('SET', name, 1)
    client.cmd('WATCH', name)
    yield
    expect(client, [(('MULTI',), 'OK'), (('INCR', name), 'QUEUED'), (('EXEC',), [2])])


def watching_a_key_that_changes_before(node, client, other, name):
    client.cmd('WATCH', name)
    other.cmd('SET', name, 1)
    other.cmd('DEL', name)
    yield
    expect(client, [(('MULTI',), 'OK'), (('INCR', name), 'QUEUED'), (('EXEC',), None)])


def watching_a_stream_that_changes_after(node, client, other, name):
    other.cmd('XADD', name, '1-1', 'f', 'v')
    client.cmd('WATCH', name)
    yield
    other.cmd('XADD', name, '2-1', 'f', 'v')
    expect(client, [(('MULTI',), 'OK'), (('DEL', name), 'QUEUED'), (('EXEC',), None)])


def scanning(node, client, other, name):
    names = {f'{name}:{number}' for number in range(8)}
    for stream in names:
        other.cmd('XADD', stream, '1-1', 'f', 'v')
    cursor, found = '0', set()
    while not found:
        cursor, page = client.cmd('SCAN', cursor, 'MATCH', f'{name}:*', 'COUNT', 2)
        found.update(page)
    yield
    while cursor != '0':
        cursor, page = client.cmd('SCAN', cursor, 'MATCH', f'{name}:*', 'COUNT', 100)
        found.update(page)
    assert found == names


def blocked_in(node, client, other, name, *command):
    client_id = client.cmd('CLIENT', 'ID')
    send(client, [command])
    with node.client() as observer:
        wait_for(f'{command} to block', lambda: 'flags=b' in observer.cmd('CLIENT', 'LIST', 'ID', client_id))
    yield
    other.cmd('XADD', name, '2-1', 'f', 'new')
    check_replies(client, [(command, [[name, [['2-1', ['f', 'new']]]]])])


def blocked_in_xread(node, client, other, name):
    other.cmd('XADD', name, '1-1', 'f', 'old')
    yield from blocked_in(node, client, other, name, 'XREAD', 'BLOCK', 0, 'STREAMS', name, '$')


def blocked_on_an_absent_stream(node, client, other, name):
    yield from blocked_in(node, client, other, name, 'XREAD', 'BLOCK', 0, 'STREAMS', name, 0)


def blocked_in_xreadgroup(node, client, other, name):
    other.cmd('XGROUP', 'CREATE', name, 'g', '$', 'MKSTREAM')
    yield from blocked_in(node, client, other, name, 'XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', name, '>')
    assert client.cmd('XACK', name, 'g', '2-1') == 1


def uploading(node, client, other, name):
    value = value_of(3 * MB)
    request = encode('SET', name, value)
    client.send(request[:-MB])
    yield
    client.send(request[-MB:])
    assert client.cmd_reply() == 'OK'
    assert get(client, 'GET', name) == value


def with_a_loaded_script(node, client, other, name):
    sha = client.cmd('SCRIPT', 'LOAD', f'return "{name}"')
    yield
    expect(client, [(('SCRIPT', 'EXISTS', sha), [1]), (('EVALSHA', sha, 0), name)])


def with_a_cached_copy(node, client, other, name):
    other.cmd('XADD', f'{name}:stream', '1-1', 'f', 'v')
    expect(client, [(('SET', name, 'old'), 'OK'), (('GET', name), 'old'), (('EXISTS', f'{name}:stream'), 1)])
    yield
    expect(client, [(('EXISTS', f'{name}:stream'), 1)])
    other.cmd('SET', name, 'new')
    other.cmd('DEL', f'{name}:stream')
    expect(client, [(('GET', name), 'new'), (('EXISTS', f'{name}:stream'), 0)])


INTERRUPTED = (inside_multi, watching, watching_a_key_that_changes_before, watching_a_stream_that_changes_after, blocked_in_xread,
               blocked_on_an_absent_stream, blocked_in_xreadgroup, uploading, with_a_loaded_script, with_a_cached_copy)


def switch(settings, layout=(), rounds=PIPELINES, activities=INTERRUPTED):
    needs_one_program('this test has its own')
    settings = {**CALM, 'GROUPS': '3', 'REQUEST_TIMEOUT': str(int(10000 * SLOW)), **settings}
    with ProxiedCluster(len(layout) or 3 + PBFT, settings, start=False, per_node=node_types(layout)) as cluster, contextlib.ExitStack() as connections:
        start_as(cluster, released())
        wait_raised(cluster)
        replace_all(cluster)
        nodes = cluster.nodes
        other, interrupted = connections.enter_context(nodes[0].client(proto=3)), []
        for node, begin in itertools.product(nodes, activities):
            interrupted.append(begin(node, connections.enter_context(node.client()), other, f'{begin.__name__}-{node.name}'))
            next(interrupted[-1])
        cluster.proxy.isolate(next(node for node in nodes if node is not cluster.leader()).name, delay=(0.005, 0.02))
        pipelines = [Pipeline(node, make_round) for node in nodes for make_round in rounds]
        wait_for_rounds(pipelines, 'before the switch')
        upgrade_cluster(cluster)
        wait_for_rounds(pipelines, 'after the switch')
        for pipeline in pipelines:
            pipeline.stopping = True
        for pipeline in pipelines:
            pipeline.join()
            assert not pipeline.error, pipeline.error
        cluster.proxy.heal()
        for rest in interrupted:
            next(rest, None)


def test_clients_do_not_notice_the_switch():
    switch({})


def test_clients_do_not_notice_the_switch_with_write_back():
    needs_raft('there is no write-back')
    switch({'CACHE_WRITE_POLICY': 'back'})


def test_the_switch_with_three_node_types():
    needs_raft('all nodes have the same NODE_TYPE')
    rounds = [stream_transactions, *(make_round for make_round in PIPELINES if make_round is not transactions)]
    activities = [begin for begin in INTERRUPTED if begin not in (inside_multi, watching, watching_a_stream_that_changes_after)]
    activities += [inside_multi_on_the_queue, scanning, watching_an_existing_key]
    switch({'GROUPS': '6'}, OVERLAPPING, rounds, activities)


def test_the_switch_without_a_cache():
    switch({}, [[LOCKS, QUEUE]] * (3 + PBFT), (stream_transactions, appends, consumer_groups),
           (inside_multi_on_the_queue, blocked_in_xread, blocked_on_an_absent_stream, blocked_in_xreadgroup))
