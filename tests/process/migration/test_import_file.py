"""Tests `synaxis import FILE.rdb` with files that a real Redis writes."""
import gzip
import pathlib
import shutil
import struct
import subprocess
import time

from harness import BINARY, ROOT, SLOW
from support.import_support import assert_same, command_line, contents, import_json, pipeline, run_import
from support.imports import HOUR, add_everything, servers
from traits import traits

TRAITS = traits(pbft=True)


def save(redis, client):
    client.cmd('SAVE')
    return f'{redis.base}/dump.rdb'


def write_rdb(cluster, *records):
    """Writes a file with what Redis 7.0 cannot be made to write. A checksum of 0 is not verified."""
    path = pathlib.Path(cluster.base, 'made.rdb')
    path.write_bytes(b'REDIS0012' + b''.join(records) + b'\xff' + bytes(8))
    return str(path)


@traits(tier='full')
def test_a_file_is_copied_verified_and_compared():
    with servers(sharded=True) as (redis, cluster, old, new):
        add_everything(old)
        path, keys = save(redis, old), len(contents(old))
        assert import_json(path, cluster) == ({'copied': keys, 'verified': keys}, {})
        assert_same(old, new)
        [[entry, consumer, _, deliveries]] = new.cmd('XPENDING', 'log', 'busy', 'IDLE', HOUR * 900, '-', '+', 10)
        assert (entry, consumer, deliveries) == ('30-1', 'bob', 7)
        pipeline(new, [('HSET', 'hash', 'extra', 1), ('HEXPIRE', 'hash', HOUR, 'FIELDS', 1, 'extra'), ('LPOP', 'list')])
        assert set(import_json(path, cluster, '--check', code=1)[1]['different']) == {'hash', 'list'}


@traits(tier='full')
def test_the_files_of_other_versions_are_imported():
    files = sorted(pathlib.Path(ROOT, 'tests', 'rdb', 'files').glob('*.rdb'))
    assert len(files) >= 5
    with servers() as (_, cluster, _, new):
        for path in files:
            new.cmd('FLUSHALL')
            unsupported = {'vectors', 'array'} if path.stem == 'redis-8.8' else set()
            counts, named = import_json(str(path), cluster, '--partial', code=1 if unsupported else 0)
            assert unsupported <= set(named.pop('not_copied', ()))
            named.pop('left_out', None)
            assert counts['copied'] == counts['verified'] == len(contents(new)) and not named, path


@traits(tier='full')
def test_gzip_and_pipes_work_in_both_directions():
    def run(command, data=None):
        return subprocess.run(command, input=data, capture_output=True, timeout=120 * SLOW, check=True).stdout

    with servers() as (redis, cluster, old, new):
        old.cmd('MSET', *range(200), 'spilled', bytes(range(251)) * 20000)
        mark = b'0f' * 20  # The output of `redis-cli --rdb -` ends with this.
        run(command_line('-', cluster), gzip.compress(pathlib.Path(save(redis, old)).read_bytes() + mark))
        export, path = [BINARY, 'export', '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}'], pathlib.Path(cluster.base, 'a.gz')
        piped = run([*export, '-', '--json'])
        run([*export, path])
        assert gzip.decompress(path.read_bytes()).startswith(b'REDIS')
        for source, data in (('-', piped), (str(path), None)):
            new.cmd('FLUSHALL')
            run(command_line(source, cluster), data)
            assert_same(old, new)


def test_several_files_are_one_source():
    with servers() as (redis, cluster, old, new):
        paths = []
        for name in 'abc':
            pipeline(old, [('FLUSHALL',), ('SET', name, 1)])
            paths.append(shutil.copy(save(redis, old), f'{cluster.base}/{name}.rdb'))
        new.cmd('MSET', 'b', 1, 'extra', 1)
        error = run_import(save(redis, old), cluster, *paths, '--delete', code=1).stderr
        assert 'dump.rdb has the key "c"' in error and 'c.rdb has the key "c"' in error, error
        assert 'all be RDB files' in run_import(redis.port, cluster, *paths, code=2).stderr
        assert import_json(paths[0], cluster, *paths[1:], '--delete')[0] == {'copied': 2, 'unchanged': 1, 'deleted': 1, 'verified': 3}
        assert sorted(new.cmd('KEYS', '*')) == ['a', 'b', 'c']


def test_a_damaged_file_changes_nothing():
    with servers() as (redis, cluster, old, new):
        old.cmd('MSET', *range(6000), 'last', 'some value')
        new.cmd('SET', 'mine', 1)
        path = pathlib.Path(save(redis, old))
        whole = path.read_bytes()
        for data, words in ((whole[:-20], 'truncated'), (whole.replace(b'some value', b'same value'), 'checksum'),
                            (whole + b'*1\r\n$4\r\nPING\r\n', 'append-only'), (b'', 'truncated'),
                            (gzip.compress(whole)[:-4], 'gzip')):
            path.write_bytes(data)
            error = run_import(str(path), cluster, '--delete', code=1).stderr
            assert words in error and 'dump.rdb' in error, error
        assert new.cmd('KEYS', '*') == ['mine']
        assert 'No such file' in run_import(f'{path}.gone', cluster, code=2).stderr
        assert 'regular file' in run_import(redis.base, cluster, code=2).stderr
        assert 'must be a URL' in run_import(str(path), cluster, '--follow', code=2).stderr


def test_what_a_file_cannot_give_is_named():
    with servers('--databases', '32') as (redis, cluster, old, new):
        old.cmd('FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() return 1 end)")
        for source in (save(redis, old), redis.port):
            counts, named = import_json(source, cluster, '--quiet', '--partial')
            assert counts == {'left_out': 1} and 'function' in named['left_out']['None']
            assert 'function' in run_import(source, cluster, '--quiet', code=1).stderr
        pipeline(old, [('SELECT', 20), ('SET', 'far', 1)])
        done = run_import(save(redis, old), cluster, code=1)
        assert 'function' in done.stderr and 'not copied: db20 "far"' in done.stdout, done
        run_import(save(redis, old), cluster, '--source-db', '20', '--db', '0', '--partial')
        module = b'\x07\x04json\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x02{}\x00'
        expired = b'\xfc' + struct.pack('<Q', 1000) + b'\x00\x03old\x01v'
        timed_field = b'\x18\x01h' + struct.pack('<Q', int(time.time() + HOUR) * 1000) + b'\x02\x01\x01a\x01v\x00\x01b\x01v'
        done = run_import(write_rdb(cluster, module, expired, timed_field), cluster, code=1)
        assert 'not copied: db0 "json"' in done.stdout and 'ReJSON-RL' in done.stdout and '1 verified' in done.stdout, done
        assert 'have expired' in done.stderr and sorted(new.cmd('KEYS', '*')) == ['far', 'h']
        assert [round(ttl / HOUR) for ttl in new.cmd('HTTL', 'h', 'FIELDS', 2, 'a', 'b')] == [1, 0]


def test_delete_names_its_databases_first():
    with servers() as (redis, cluster, old, new):
        old.cmd('SET', 'both', 1)
        for source in (redis.port, save(redis, old)):
            pipeline(new, [('MSET', 'both', 1, 'extra', 1), ('SELECT', 5), ('MSET', 'a', 1, 'both', 2), ('SELECT', 0)])
            assert 'empty for database 5' in run_import(source, cluster, '--delete', code=1).stderr and len(contents(new)) == 4
            done = run_import(source, cluster, '--delete', '--yes')
            assert done.stderr.splitlines()[:2] == [
                'synaxis: import: --delete will remove all keys that the source lacks from database 0 of the target',
                'synaxis: import: --delete will empty database 5 of the target, which has 2 keys'], done
            assert '1 unchanged, 3 deleted' in done.stdout
            assert_same(old, new)
