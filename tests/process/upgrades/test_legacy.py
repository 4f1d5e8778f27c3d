"""The boundary of src/nodes/legacy/: new clusters execute none of it.

tests/legacy/ builds the variant of the server that these tests run.
"""
import array
import contextlib
import pathlib
import shutil
import subprocess

from harness import BINARY, CALM, ROOT, Cluster, needs_one_program, wait_for, wait_raised
from openapi import load
from resp import RespError, encode
from support.api_stories import operations, tell_keys, tell_locks, tell_queues
from support.backups import back_up
from support.command_table import all_calls
from support.compat_data import open_stored, restart, services_of, speaker
from support.compat_engine import CACHE, LAYOUTS, LOCKS, QUEUE
from traits import traits

TRAITS = traits(tier='extended', long_timeout=True)

BUILD = pathlib.Path(BINARY).parent
TRACED = BUILD / 'tests/legacy/synaxis-legacy-traced'
ALL = [LOCKS, QUEUE, CACHE]
SEPARATE = [[LOCKS], [QUEUE], [CACHE]]
NOT_SENT = {'shutdown'}  # The tests stop their nodes by a signal.


def symbols(path):
    """Returns (address, name) for each symbol that a program defines."""
    lines = subprocess.check_output(['nm', '--defined-only', path], text=True).splitlines()
    return [(int(fields[0], 16), fields[2]) for fields in map(str.split, lines) if len(fields) == 3]


def start(cluster):
    needs_one_program('the test needs a special build')
    for node in cluster.all:
        node.program = str(TRACED)
        node.env['LEGACY_TRACE'] = f'{cluster.base}/trace'
    cluster.start()


def take_calls(cluster):
    """Returns the names of the functions in legacy/ that any node has entered since the previous call."""
    with open(f'{cluster.base}/trace', 'r+b') as trace:
        offsets = set(array.array('q', trace.read()))
        if not offsets:
            return set()
        trace.truncate(0)
    table = symbols(TRACED)
    base = next(address for address, name in table if name == '__cyg_profile_func_enter')
    names = dict(table)
    return {names[base + offset] for offset in offsets}


def send_every_command(nodes):
    """Sends each command alone, in a transaction and from a script. Refusals count too, as they also execute code."""
    with nodes[0].client() as client:
        calls = [call for call in all_calls(client) if call.name not in NOT_SENT]
    for number, call in enumerate(calls):
        node = nodes[number % len(nodes)]
        in_script = ['EVAL', 'return redis.call(unpack(ARGV))', len(call.words[1:2]), *call.words[1:2], *call.words]
        for commands in ([*call.before, call.words], [['MULTI'], call.words, ['EXEC']], [in_script]):
            with node.client(timeout=30) as client:
                for command in commands:
                    with contextlib.suppress(RespError):
                        client.cmd(*command)
                    if command == ['QUIT']:
                        break


def request_every_route(node, services):
    def ask(method, path, body=None, template=None):
        status, answer = node.request(method, path, body)
        assert status < 300, (method, template or path, status, answer)
        return answer
    for service, tell in ((LOCKS, tell_locks), (QUEUE, tell_queues), (CACHE, tell_keys)):
        if service in services:
            tell(ask)
    for method, _, path, _ in operations(load()):
        node.request(method, path, {'commands': [['PING']]} if method == 'POST' else None)


def let_timers_fire(say, services):
    if LOCKS in services:
        say('LOCK.ACQUIRE', 'brief', 'EXCLUSIVE', 'OWNER', 'ann', 'TTL', 100)
        say('LOCK.ACQUIRE', 'brief', 'EXCLUSIVE', 'OWNER', 'bob', 'WAIT', 20000)
    if services != {LOCKS}:
        say('XADD', 'brief stream', '*', 'field', 'value')
        say('PEXPIRE', 'brief stream', 1)
        wait_for('the stream to expire', lambda: say('XLEN', 'brief stream') == 0)
        assert say('XREAD', 'BLOCK', 1, 'STREAMS', 'brief stream', '$') is None
    if CACHE in services:
        say('SET', 'brief string', 'value', 'PX', 1)
        wait_for('the string to expire', lambda: say('GET', 'brief string') is None)


def move_large_values(node):
    """Uploads a value in parts, defers reads that find no room, and transfers a reply that exceeds a frame."""
    value = 'x' * 900000
    with node.client(timeout=30) as client:
        client.cmd('SET', 'large', value * 3)
        client.cmd('SET', 'cached', value)
        client.cmd('RPUSH', 'long', *[value] * 5)
        client.send(encode('GET', 'cached') * 12)
        assert all(client.cmd_reply() == value for _ in range(12))
        assert client.cmd('GET', 'large') == value * 3
        assert client.cmd('LRANGE', 'long', 0, -1) == [value] * 5


def replace_disk(cluster, node):
    """Has an empty node catch up after the others have compacted their logs."""
    say = speaker(cluster.all[0])

    def compacted():
        say('HSET', 'filler', 'field', 'x' * 900000)
        return all(each.metric('synaxis_snapshots_total') for each in cluster.all)
    wait_for('a snapshot on every node', compacted, 60)
    node.kill()
    shutil.rmtree(node.data)
    cluster.start()
    wait_for('the snapshot to arrive', lambda: node.metric('synaxis_snapshot_installs_total'), 60)
    assert speaker(node)('LLEN', 'long') == 5


def check_new_cluster(layout, env=None, **options):
    """`layout` lists the services of each node. No function of legacy/ may run between the first start and the last exit."""
    types = {f'n{i + 1}': {'NODE_TYPE': ','.join(services)} for i, services in enumerate(layout) if services != ALL}
    with Cluster(len(layout), env={**(CALM if len(layout) > 1 else {}), **(env or {})}, per_node=types, start=False, **options) as cluster:
        def check(when):
            calls = take_calls(cluster)
            assert not calls, f'{layout}, {when}: {sorted(calls)}'
        start(cluster)
        wait_raised(cluster)
        check('bootstrap')
        back_up(cluster, f'{cluster.base}/backup')
        check('a backup of unused groups')
        services, last = services_of(*cluster.all), cluster.all[-1]
        request_every_route(last, services)
        check('routes')
        let_timers_fire(speaker(last), services)
        check('timers')
        send_every_command(cluster.all)
        check('commands')
        restart(cluster)
        check('replaying the log')
        if CACHE in services and len(layout) > 2:
            move_large_values(last)
        back_up(cluster, f'{cluster.base}/second backup')
        assert any(node.metric('synaxis_snapshots_total') for node in cluster.all)
        restart(cluster)
        check('snapshots')
        if len(layout) > 1 and not types:
            replace_disk(cluster, last)
            check('replacing a disk')
        assert [node.terminate() for node in cluster.all] == [0] * len(cluster.all)
        check('stopping')


@traits(tier='default')
def test_every_source_file_is_traced():
    members = subprocess.check_output(['ar', 't', BUILD / 'tests/legacy/liblegacy_traced.a'], text=True)
    sources = list(pathlib.Path(ROOT, 'src/nodes/legacy').glob('*/**/*.c'))
    assert sources and not [path for path in sources if f'{path.parent.name}_{path.name}.o' not in members]


def test_a_new_node_executes_no_legacy_code():
    check_new_cluster([ALL])


def test_a_new_cluster_executes_no_legacy_code():
    check_new_cluster([ALL] * 3)


@traits(tier='full')
def test_nor_with_a_sharded_keyspace():
    check_new_cluster([ALL], sharded=True)


@traits(tier='full')
def test_nor_with_write_back():
    check_new_cluster([ALL] * 3, {'CACHE_WRITE_POLICY': 'back'})


@traits(tier='full')
def test_nor_under_pbft():
    check_new_cluster([ALL] * 4, pbft=True)


@traits(tier='full')
def test_nor_with_one_node_type():
    for layout in LAYOUTS.values():
        if len(layout) == 1:
            check_new_cluster(layout)


@traits(tier='full')
def test_nor_with_two_node_types():
    for layout in LAYOUTS.values():
        if len(layout) == 2:
            check_new_cluster(layout)


@traits(tier='full')
def test_nor_with_three_node_types():
    check_new_cluster(SEPARATE)


@traits(tier='full')
def test_nor_with_streams_on_the_cache_nodes():
    check_new_cluster(SEPARATE, {'STREAMS_WITH': 'cache'})


def test_old_data_needs_legacy_code_only_until_it_is_open():
    """This is the control: the trace does show calls."""
    cluster, _ = open_stored(f'{ROOT}/tests/compat/a027c02/one')
    with cluster:
        start(cluster)
        say = speaker(cluster.all[0])
        say('SET', 'key', 'value')
        assert 'sm_batch_run' in take_calls(cluster)

        def calls_of_a_write():
            take_calls(cluster)
            say('SET', 'key', 'value')
            return take_calls(cluster)
        wait_for('the adoption of old streams to end', lambda: not calls_of_a_write())
