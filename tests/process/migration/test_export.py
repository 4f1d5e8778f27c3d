"""Tests `synaxis export` to a file that a real Redis loads, and to a running Redis."""
import contextlib
import json
import pathlib
import subprocess

from harness import BINARY, SLOW, Cluster, acquire, wait_for
from resp import Client, as_map
from streams_compare import Redis
from support.import_support import Tap, assert_same, contents, pipeline, run_import
from support.imports import HOUR, MIB, add_everything, servers
from support.large_values import PATIENT
from support.programs import Process, javascript
from traits import traits

TRAITS = traits(pbft=True)


def export(port, target, *options, code=0):
    """Returns {outcome: {(database, key): reason}} and the messages. `target` is a path or a Redis."""
    target = f'redis://127.0.0.1:{target.port}' if isinstance(target, Redis) else target
    done = subprocess.run([BINARY, 'export', target, '--nodes', f'127.0.0.1:{port}', '--json', *options],
                          capture_output=True, text=True, timeout=120 * SLOW, check=False)
    assert done.returncode == code, (done.returncode, done.stdout[-3000:], done.stderr[-3000:])
    named = {}
    for line in map(json.loads, done.stdout.splitlines()[:-1]):
        named.setdefault(line['outcome'], {})[line['db'], str(line['key'])] = line['reason']
    return named, done.stderr


@contextlib.contextmanager
def loaded(path):
    """Yields a Redis that has loaded a file with all its checks, and a client."""
    with (Redis('--dir', path.parent, '--dbfilename', path.name, '--sanitize-dump-payload', 'yes') as redis,
          Client(redis.port) as client):
        yield redis, client


@traits(tier='full')
def test_redis_gets_every_key_and_the_rest_is_named():
    with servers(sharded=True, env=PATIENT) as (redis, cluster, theirs, ours):
        port, path = cluster.nodes[0].resp, pathlib.Path(cluster.base, 'out.rdb')
        add_everything(ours)
        ours.cmd('SET', 'spilled', bytes(range(251)) * (6 * MIB // 251))
        acquire(ours, 'report', 'TTL', HOUR * 1000)
        pipeline(ours, [('SELECT', 7), ('QUEUE.PUBLISH', 'mail', 'hello'), ('SELECT', 0)])
        for target in (path, redis):
            named, _ = export(port, target, '--partial')
            assert named == {'left_out': {(0, 'report'): 'it is a lock, which only a backup can copy',
                                          (7, 'mail'): 'it is a topic, which only a backup can copy'}}
        with loaded(path) as (_, from_file):
            for client in (theirs, from_file):
                assert_same(ours, client)
                assert [row[0] for row in client.cmd('XPENDING', 'log', 'busy', 'IDLE', HOUR * 900, '-', '+', 9)] == ['30-1']
                assert as_map(client.cmd('XINFO', 'GROUPS', 'log')[0])['entries-read'] == 1200


def test_a_topic_is_left_out_only_on_request():
    with servers(env=PATIENT) as (redis, cluster, theirs, ours), Cluster(1) as other:
        port, path = cluster.nodes[0].resp, pathlib.Path(cluster.base, 'out.rdb')
        pipeline(ours, [('SET', 'key', 1), ('QUEUE.PUBLISH', 'mail', 'hello')])
        for target in (path, redis):
            assert 'add --partial' in export(port, target, code=1)[1]
        assert not path.exists() and theirs.cmd('DBSIZE') == 0
        assert export(port, path, '--match', 'k*')[0] == {} and path.exists()
        assert 'left out: db0 "mail"' in run_import(port, other, code=1).stdout
        assert '1 copied' in run_import(port, other, '--partial').stdout


def test_entries_without_an_owner_stay_pending():
    with servers(env=PATIENT) as (redis, cluster, theirs, ours):
        path = pathlib.Path(cluster.base, 'out.rdb')
        pipeline(ours, [('XADD', 's', f'{i}-1', 'n', i) for i in (1, 2, 3)])
        for group, count in (('mixed', 3), ('alone', 1)):
            ours.cmd('XGROUP', 'CREATE', 's', group, 0)
            for message in ours.cmd('QUEUE.CONSUME', 's', 'GROUP', group, 'CONSUMER', 'ann', 'COUNT', count)[::2]:
                ours.cmd('QUEUE.NACK', 's', 'GROUP', group, as_map(message)['receipt'])
        for target in (path, redis):
            export(cluster.nodes[0].resp, target)
        theirs.cmd('RESTORE', 'dumped', 0, *pipeline(ours, [('DUMP', 's')]))
        expected = [['1-1', '(unowned)'], ['2-1', 'ann'], ['3-1', '(unowned)']]
        with loaded(path) as (_, from_file):
            for client, key in ((theirs, 's'), (theirs, 'dumped'), (from_file, 's')):
                assert [row[:2] for row in client.cmd('XPENDING', key, 'mixed', '-', '+', 9)] == expected
                assert client.cmd('XAUTOCLAIM', key, 'alone', 'bob', 0, 0, 'JUSTID')[1] == ['1-1']


def test_a_redis_with_keys_is_changed_only_on_request():
    with servers('--databases', '2', env=PATIENT) as (redis, cluster, theirs, ours):
        port = cluster.nodes[0].resp
        ours.cmd('MSET', 'a', 'ours', 'b', 'ours')
        theirs.cmd('MSET', 'a', 'theirs', 'c', 'theirs')
        assert '--replace' in export(port, redis, code=1)[1]
        assert theirs.cmd('MGET', *'abc') == ['theirs', None, 'theirs']
        assert list(export(port, redis, '--replace')[0]['replaced']) == [(0, 'a')]
        assert theirs.cmd('MGET', *'abc') == ['ours', 'ours', 'theirs']
        export(port, redis, '--delete')
        assert theirs.cmd('MGET', *'abc') == ['ours', 'ours', None]
        assert 'synaxis import' in export(port, f'redis://127.0.0.1:{port}', code=1)[1]
        pipeline(ours, [('SELECT', 5), ('SET', 'd', 5)])
        assert 'database 5' in export(port, redis, '--replace', code=1)[1]
        export(port, f'redis://127.0.0.1:{redis.port}/1', '--db', '5')
        assert pipeline(theirs, [('SELECT', 1), ('KEYS', '*')])[1] == [b'd']


def test_writes_during_an_export_are_reported():
    with servers(env=PATIENT) as (redis, cluster, _, ours):
        path = pathlib.Path(cluster.base, 'out.rdb')
        pipeline(ours, [('SELECT', 1), ('SADD', 'trigger', 1), ('SELECT', 0)])
        writes = [('MSET', 'changed', 2, 'created', 2), ('DEL', 'deleted'), ('EXPIRE', 'timed', HOUR)]
        # A server's TTL is corrected instead of reported, and a file's deleted keys are only counted.
        for target, also in ((redis, 'deleted'), (path, 'timed')):
            pipeline(ours, [('FLUSHDB',), ('MSET', 'changed', 1, 'deleted', 1, 'timed', 1, 'kept', 1)])
            with Tap(cluster.nodes[0].resp, b'trigger', action=lambda: pipeline(ours, writes)) as tap:
                named, messages = export(tap.port, target, code=1)
            assert {key for _, key in named['different']} == {'changed', 'created', also}
            assert 'writers were active' in messages
            assert ('evicted' in messages) == (target is redis)
        assert "1 of the file's keys were deleted" in messages
        with loaded(path) as (_, client):
            assert len(contents(client)) == 5


def test_a_failed_export_keeps_the_previous_file():
    with servers(env=PATIENT) as (_, cluster, _, ours):
        port, path = cluster.nodes[0].resp, pathlib.Path(cluster.base, 'out.rdb')
        path.write_text('previous')
        pipeline(ours, [('SET', 'a', 1), ('SADD', 'b', 1)])
        with Tap(port, rewrite=lambda data: data.replace(b'+set\r\n', b'-ERR unreadable\r\n')) as tap:
            assert list(export(tap.port, path, code=1)[0]['not_copied']) == [(0, 'b')]
        with Tap(port, rewrite=lambda data: data.replace(b'+set\r\n', b'-NOPERM no access\r\n')) as tap:
            messages = export(tap.port, path, code=1)[1]
            assert 'grant them' in messages and 'delete them' not in messages
        assert path.read_text() == 'previous' and list(path.parent.glob('out.rdb*')) == [path]
        assert 'No such file' in export(port, path.parent / 'absent' / 'out.rdb', code=1)[1]
        assert 'regular file' in export(port, path.parent, code=2)[1]


@traits(tier='full')
def test_a_bullmq_queue_continues_in_redis():
    produce, work = (javascript('bullmq_failover.mjs', role) for role in ('produce', 'work'))
    with servers(env=PATIENT) as (redis, cluster, _, _):
        port, path = cluster.nodes[0].resp, pathlib.Path(cluster.base, 'out.rdb')
        env = {'REDIS_PORT': str(port)}
        with Process(produce, env) as producer, Process(work, env) as worker:
            wait_for('jobs to run', lambda: len(worker.jobs('ran')) > 20, 45)
            worker.kill()
            wait_for('jobs to wait', lambda: len(producer.jobs('added') - worker.jobs('ran')) > 40, 45)
            producer.child.stdin.close()
            assert producer.child.wait(20 * SLOW) == 0
            waiting = producer.jobs('added') - worker.jobs('ran')
        export(port, path)
        export(port, redis)
        with loaded(path) as (from_file, _):
            for server in (redis, from_file):
                with Process(work, {'REDIS_PORT': str(server.port)}) as worker:
                    wait_for('the remaining jobs to run', lambda worker=worker: waiting <= worker.jobs('ran'), 90)
