"""Tests the import of append-only files, which a real Redis writes and, for comparison, loads."""
import gzip
import pathlib
import queue
import shutil

from harness import SLOW, wait_for
from resp import Client, encode
from streams_compare import Redis
from support.import_support import Tap, assert_same, command_line, run_import
from support.imports import add_streams, run_lines, servers, write_every_kind
from support.programs import Process
from traits import traits

TRAITS = traits(pbft=True)

LOGGING = ('--appendonly', 'yes', '--appendfsync', 'no', '--aof-timestamp-enabled', 'yes')
MANIFEST = '# a comment\nfile gone seq 1 type h\nfile "a 1" seq 1 type i\nfile b seq 2 type i\nfile base seq 2 type b\n'


def rewrite(client):
    client.cmd('BGREWRITEAOF')
    wait_for('the rewrite', lambda: 'aof_rewrite_in_progress:0' in client.cmd('INFO', 'persistence'))


def commands(text):
    return b''.join(encode(*command.split()) for command in text.split(';'))


def write_directory(cluster, files):
    path = pathlib.Path(cluster.base, 'appendonlydir')
    shutil.rmtree(path, ignore_errors=True)
    path.mkdir()
    for name, data in {'appendonly.aof.manifest': MANIFEST.encode(), 'base': b'', 'a 1': b'', 'b': b'', **files}.items():
        if data is not None:
            (path / name).write_bytes(data)
    return str(path)


def assert_as_redis_loads(directory, target):
    with Redis(*LOGGING, '--dir', pathlib.Path(directory).parent) as redis, Client(redis.port) as loaded:
        assert_same(loaded, target)


def imports_every_kind(preamble, **cluster_options):
    with servers(*LOGGING, '--aof-use-rdb-preamble', preamble, **cluster_options) as (redis, cluster, old, new):
        add_streams(old)
        old.cmd('XACK', 'trimmed', 'g', '5-5')  # Otherwise Redis 7.0 itself loses the consumer in a base of commands.
        run_lines(old, 'SELECT 7; SET seven 7 EX 7200; SELECT 8; SET eight 8; SELECT 0')
        rewrite(old)
        write_every_kind(old)
        run_lines(old, 'SELECT 7; INCR seven; SWAPDB 7 8; INCR eight; SWAPDB 8 9; COPY eight copy DB 9; SELECT 0')
        directory = pathlib.Path(redis.base, 'appendonlydir')
        assert 'warning' not in run_import(str(directory), cluster).stderr
        assert_as_redis_loads(directory, new)
        assert '--delete' in run_import(str(directory), cluster, code=1).stderr
        assert 'cannot compare' in run_import(str(directory), cluster, '--check', code=2).stderr

        [base], [increment] = directory.glob('*.base.*'), directory.glob('*.incr.aof')
        alone = shutil.copy(base, f'{cluster.base}/renamed.rdb') if preamble == 'yes' else str(base)
        assert 'import the directory' in run_import(alone, cluster, '--delete', '--yes', code=1).stderr
        assert_as_redis_loads(directory, new)
        run_import(alone, cluster, '--delete', '--yes', '--partial')
        single = pathlib.Path(cluster.base, 'single')
        single.write_bytes(gzip.compress(base.read_bytes() + increment.read_bytes()))
        assert 'warning' not in run_import(str(single), cluster, '--delete').stderr
        assert_as_redis_loads(directory, new)
        assert 'all be RDB files' in run_import(str(single), cluster, alone, code=2).stderr


@traits(tier='extended')
def test_a_directory_with_an_rdb_base_is_imported():
    imports_every_kind('yes')


@traits(tier='full')
def test_a_directory_with_a_base_of_commands_is_imported_into_a_sharded_cluster():
    imports_every_kind('no', sharded=True)


def test_keys_expire_only_after_the_replay():
    """MOVE commits the batch, so the later commands reach the target after the deadlines."""
    expired = b''.join(b'\xfc\x01' + bytes(7) + b'\x00\x04' + name + b'\x015' for name in (b'kept', b'gone'))
    log = 'SET late 1 PXAT 9; SET lost 1 PXAT 9; SET m 1; MOVE m 1; INCR kept; INCR gone; INCR lost; PERSIST kept; PERSIST late'
    with servers() as (_, cluster, _, new):
        directory = write_directory(cluster, {'base': b'REDIS0009' + expired + b'\xff' + bytes(8), 'b': commands(log)})
        run_import(directory, cluster)
        wait_for('the expiry', lambda: new.cmd('MGET', 'kept', 'late', 'gone', 'lost') == ['6', '1', None, None])
        assert_as_redis_loads(directory, new)


@traits(tier='extended')
def test_only_the_last_file_may_be_truncated():
    whole, tail = commands('INCR n; MULTI; INCR n; EXEC'), commands('MULTI; SWAPDB 0 1; INCR n; EXEC')
    with servers() as (_, cluster, _, new):
        for end in (1, -len(commands('EXEC')), -1):
            directory = write_directory(cluster, {'base': commands('SET n 10; SELECT 3'), 'a 1': whole, 'b': whole + tail[:end]})
            assert f'last {len(tail[:end])} bytes' in run_import(directory, cluster, '--delete', code=1).stderr
            run_import(f'{directory}/appendonly.aof.manifest', cluster, '--delete', '--partial')
            assert_as_redis_loads(directory, new)
        manifests = (b'', b'file ../b seq 1 type i\n', b'file b seq 1 type i\n' * 2, MANIFEST[:-1].encode())
        for files, words in (({'a 1': whole[:-1]}, 'a 1 is truncated'), ({'a 1': commands('MULTI')}, 'a 1 is truncated'),
                             ({'b': whole + bytes(9)}, f'at byte {len(whole)}'), ({'a 1': None}, 'the manifest lists'),
                             ({'base': b'REDIS0009\x00'}, 'truncated'),
                             *(({'appendonly.aof.manifest': text}, 'not a valid manifest') for text in manifests)):
            assert words in run_import(write_directory(cluster, {'b': whole, **files}), cluster, '--delete', code=1).stderr
            assert new.cmd('GET', 'n') == '14'


def test_a_logged_function_stops_the_import_before_it_writes():
    with servers() as (_, cluster, _, new):
        directory = write_directory(cluster, {'b': commands('SET first 1; FUNCTION LOAD code; SET second 2')})
        assert '--partial' in run_import(directory, cluster, code=1).stderr
        new.cmd('SET', 'old', 1)
        assert 'FUNCTION' in run_import(directory, cluster, '--delete', code=1).stderr
        assert new.cmd('KEYS', '*') == ['old']
        new.cmd('DEL', 'old')
        assert run_import(directory, cluster, '--partial').stderr.count('FUNCTION') == 1
        assert new.cmd('MGET', 'first', 'second') == ['1', '2']


def test_a_lost_reply_repeats_no_command_and_hides_no_error():
    with servers() as (_, cluster, _, new):
        for first, code in (('SET other 1', 0), ('SET jobs 1', 1)):
            caught = queue.Queue()
            directory = write_directory(cluster, {'b': commands(f'SELECT 1; {first}; RPUSH jobs a; SWAPDB 0 1')})
            with (Tap(cluster.nodes[0].resp, b'RPUSH', divert=caught.put) as tap,
                  Process(command_line(directory, [tap.port], '--delete', '--timeout', '60s'), {}) as running):
                client, server, batch = caught.get(timeout=60 * SLOW)
                with client, server, server.makefile('rb') as replies:
                    server.sendall(batch)
                    assert any(line.startswith(b'*') for line in replies)
                assert running.child.wait(90 * SLOW) == code and 'starting over' in running.text()
                assert 'WRONGTYPE' in running.text() if code else new.cmd('LRANGE', 'jobs', 0, -1) == ['a']
