"""Tests `synaxis import` against a real Redis and against a second Synaxis cluster."""
import os
import re
import subprocess

from harness import MEMORY_SLACK, SLOW, Cluster, Skip, free_port, read_terminal, tls_settings, wait_for, wait_raised
from resp import Client
from streams_compare import Redis
from support.import_support import Tap, assert_same, command_line, contents, import_json, pipeline, run_import
from support.imports import HOUR, MIB, add_everything, add_streams, servers
from support.layouts import WITH_CACHE, started
from traits import traits

TRAITS = traits(pbft=True)


@traits(tier='full')
def test_a_redis_is_copied_into_a_sharded_cluster():
    with servers(nodes=3, sharded=True) as (redis, cluster, old, new):
        add_everything(old)
        before = contents(old)
        assert import_json(redis.port, cluster) == ({'copied': len(before), 'verified': len(before)}, {})
        assert contents(old) == before
        assert_same(old, new)
        [[entry, consumer, _, deliveries]] = new.cmd('XPENDING', 'log', 'busy', 'IDLE', HOUR * 1000 - 1, '-', '+', 10)
        assert (entry, consumer, deliveries) == ('30-1', 'bob', 7)
        [[_, [[entry, _]]]] = new.cmd('XREADGROUP', 'GROUP', 'busy', 'c', 'COUNT', 1, 'STREAMS', 'log', '>')
        assert entry == '1201-1'
        counts, named = import_json(redis.port, cluster, '--replace')
        assert counts == {'unchanged': len(before) - 1, 'replaced': 1, 'verified': len(before)}
        assert list(named['replaced']) == ['log']


@traits(tier='full')
def test_a_synaxis_is_copied_with_the_ttls_of_hash_fields():
    with Cluster(1) as source, Cluster(1) as target, source.nodes[0].client() as old, target.nodes[0].client() as new:
        wait_raised(source)
        add_everything(old)
        # The first page of this list is sized by the average item, and exceeds a frame.
        pipeline(old, [*[('RPUSH', 'uneven', 'u' * MIB)] * 4, *[('RPUSH', 'uneven', *'u' * 1000)] * 20])
        fields = {'hash': '', 'long hash': 'element 2000'}
        for key, field in fields.items():
            old.cmd('HEXPIRE', key, HOUR, 'FIELDS', 1, field)
        port = source.nodes[0].resp
        run_import(port, target)
        for key, field in fields.items():
            assert HOUR - 600 < new.cmd('HTTL', key, 'FIELDS', 1, field)[0] <= HOUR + 60
        assert new.cmd('HTTL', 'long hash', 'FIELDS', 1, 'element 0') == [-1]
        new.cmd('HEXPIRE', 'long hash', 2 * HOUR, 'FIELDS', 1, 'element 2000')
        new.cmd('HPERSIST', 'hash', 'FIELDS', 1, '')
        assert set(import_json(port, target, '--check', '--match', '*hash', code=1)[1]['different']) == set(fields)
        assert import_json(port, target, '--match', '*hash', '--replace')[0] == {'replaced': 2, 'verified': 2}
        assert_same(old, new)


@traits(tier='full')
def test_three_node_types_are_filled_and_then_moved_to_streams_with_cache():
    env = {'REQUEST_TIMEOUT': '60000'}
    with Redis() as redis, Client(redis.port) as original, started(env=env) as (apart, old), started(env={**env, **WITH_CACHE}) as (together, new):
        add_streams(original)
        pipeline(original, [('SET', 'string', 'v'), ('HSET', 'hash', 'f', 'v')])
        run_import(redis.port, apart)
        assert_same(original, old)
        run_import(apart.nodes[0].resp, together)
        assert_same(original, new)


def test_hyperloglogs_are_compared_by_their_registers():
    with servers('--hll-sparse-max-bytes', '0') as (redis, cluster, old, new):
        for client, last in ((old, 'b'), (new, 'c')):
            pipeline(client, [('PFADD', 'same', 'a', 'b'), ('PFCOUNT', 'same'), ('PFADD', 'other', 'a', last)])
        assert old.cmd('STRLEN', 'same') != new.cmd('STRLEN', 'same')
        assert list(import_json(redis.port, cluster, '--check', code=1)[1]['different']) == ['other']


def test_a_database_that_is_emptied_or_filled_during_the_copy_is_reported():
    with servers() as (redis, cluster, old, new):
        for writes, words in (([('FLUSHALL',)], 'was emptied'), ([('SELECT', 3), ('SET', 'late', 1)], 'target differs')):
            old.cmd('SET', 'a', words)
            with Tap(cluster.nodes[0].resp, words.encode(), action=lambda writes=writes: pipeline(old, writes)) as tap:
                assert words in run_import(redis.port, [tap.port], '--delete', code=1).stderr
            assert new.cmd('GET', 'a') == words


def test_every_kind_of_difference_is_named_and_repaired():
    changes = {
        'string': [('SET', 'string', 'b')], 'missing': [('DEL', 'missing')], 'type': [('DEL', 'type'), ('SADD', 'type', 'a')],
        'ttl': [('EXPIRE', 'ttl', 2 * HOUR)], 'no ttl': [('EXPIRE', 'no ttl', HOUR)],
        'list': [('LMOVE', 'list', 'list', 'LEFT', 'RIGHT')], 'set': [('SADD', 'set', 'c')],
        'hash': [('HSET', 'hash', 'a', 2, 'b', 1)], 'zset': [('ZADD', 'zset', '1.0000000000000002', 'a')],
        'entries': [('XADD', 'entries', '2-1', 'a', 1)], 'last ID': [('XSETID', 'last ID', '9-9')],
        'added': [('XSETID', 'added', '1-1', 'ENTRIESADDED', 5)], 'position': [('XGROUP', 'SETID', 'position', 'g', 0)],
        'consumer': [('XGROUP', 'CREATECONSUMER', 'consumer', 'g', 'd')], 'pending': [('XACK', 'pending', 'g', '1-1')],
        'deliveries': [('XCLAIM', 'deliveries', 'g', 'c', 0, '1-1')]}
    with servers() as (redis, cluster, old, new):
        pipeline(old, [*(('SET', key, 'a') for key in ('same', 'string', 'missing', 'type', 'no ttl')),
                       ('SET', 'ttl', 'a', 'EX', HOUR), ('RPUSH', 'list', 'a', 'b'), ('SADD', 'set', 'a', 'b'),
                       ('HSET', 'hash', 'a', 1, 'b', 2), ('ZADD', 'zset', 1, 'a')])
        for key in ('entries', 'last ID', 'added', 'position', 'consumer', 'pending', 'deliveries'):
            pipeline(old, [('XADD', key, '1-1', 'a', 1), ('XGROUP', 'CREATE', key, 'g', 0),
                           ('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', key, '>')])
        run_import(redis.port, cluster)
        pipeline(new, [command for commands in changes.values() for command in commands])
        changed = contents(new)
        counts, named = import_json(redis.port, cluster, '--check', code=1)
        assert counts == {'verified': 1, 'different': len(changes)} and set(named['different']) == set(changes), named
        assert named['different']['type'] == 'it is a string in the source and a set in the target'
        assert contents(new) == changed
        counts, named = import_json(redis.port, cluster, code=1)
        assert counts['copied'] == 1 and set(named['collision']) == set(changes) - {'missing'}, named
        assert {name: value for name, value in contents(new).items() if name != (0, b'missing')} == changed
        assert set(import_json(redis.port, cluster, '--replace')[1]['replaced']) == set(changes) - {'missing'}
        assert_same(old, new)


def test_a_key_that_a_client_creates_during_the_import_is_kept():
    values = {'string': ('SET', 'key', 'old'), 'small': ('SADD', 'key', 'old'), 'staged': ('RPUSH', 'key', *['old'] * 3000)}
    with servers() as (redis, cluster, old, new):
        for kind, write in values.items():
            pipeline(old, [('FLUSHALL',), write])
            new.cmd('FLUSHALL')
            with Tap(cluster.nodes[0].resp, b'\r\nold\r\n', action=lambda: new.cmd('SET', 'key', 'newer')) as tap:
                done = run_import(redis.port, [tap.port], code=1)
            assert 'collision: db0 "key"' in done.stdout and '--replace' in done.stderr, (kind, done)
            assert new.cmd('KEYS', '*') == ['key'] and new.cmd('GET', 'key') == 'newer'


def test_a_write_during_the_import_fails_the_verification():
    with servers() as (redis, cluster, old, _):
        old.cmd('SET', 'counter\x1b', 1)
        with Tap(cluster.nodes[0].resp, b'\r\nSET\r\n', action=lambda: old.cmd('INCR', 'counter\x1b')) as tap:
            done = run_import(redis.port, [tap.port], code=1)
        assert 'different: db0 "counter\\x1b": the values differ\n' in done.stdout and 'stop all writes' in done.stderr


def test_keys_that_only_the_target_has_are_deleted_only_on_request():
    with servers('--databases', '2') as (redis, cluster, old, new):
        pipeline(new, [('SET', 'job:done', 1), ('SET', 'other', 1), ('SELECT', 5), ('SET', 'job:5', 1), ('SELECT', 0)])
        assert 'the source is empty' in run_import(redis.port, cluster, '--delete', code=1).stderr
        old.cmd('MSET', 'job:new', 1, 'unwanted', 1)
        counts, named = import_json(redis.port, cluster, '--match', 'job:*')
        assert counts == {'copied': 1, 'verified': 1, 'only_in_target': 2}
        assert set(named['only_in_target']) == {'job:done', 'job:5'}
        assert import_json(redis.port, cluster, '--match', 'job:*', '--check', '--delete', code=1)[0]['different'] == 2
        assert 'empty for database 5' in run_import(redis.port, cluster, '--match', 'job:*', '--delete', code=1).stderr
        run_import(redis.port, cluster, '--match', 'job:new', '--delete')  # No key of database 5 matches.
        assert len(contents(new)) == 4
        assert set(import_json(redis.port, cluster, '--match', 'job:*', '--delete', '--yes')[1]['deleted']) == {'job:done', 'job:5'}
        assert set(contents(new)) == {(0, b'job:new'), (0, b'other')}
        old.cmd('FLUSHALL')
        assert import_json(redis.port, cluster, '--delete', '--yes')[0] == {'deleted': 2} and not contents(new)


def test_databases_can_be_chosen():
    with servers('--databases', '32') as (redis, cluster, old, new):
        pipeline(old, [command for db in (0, 2, 20) for command in (('SELECT', db), ('SET', f'in{db}', db))])
        url = f'redis://127.0.0.1:{redis.port}'
        run_import(f'{url}/2', cluster)
        run_import(f'{url}/20', cluster, '--db', '7')
        assert set(contents(new)) == {(2, b'in2'), (7, b'in20')}
        assert 'database 20 of the source, with 1 keys, is not copied' in run_import(url, cluster, code=1).stderr
        assert new.cmd('GET', 'in0') == '0'
        assert 'choose one of them with --db' in run_import(f'{url}/20', cluster, code=2).stderr
        assert 'needs a source database' in run_import(url, cluster, '--db', '1', code=2).stderr
        assert 'out of range' in run_import(f'{url}/40', cluster, '--db', '7', '--delete', '--yes', code=1).stderr


@traits(tier='full')
def test_what_cannot_be_copied_is_reported():
    with servers() as (redis, cluster, old, new):
        pipeline(old, [('SET', 'n' * 16385, 1), ('RPUSH', 'wide', *range(3000), 'x' * (64 * MIB + 1)), ('SADD', 'module', 1),
                       ('XADD', 'wide entry', '*', 'a', 'x' * (64 * MIB + 1)), ('SET', '{db#1}reserved', 1),
                       ('XGROUP', 'CREATE', 'long group', 'g' * 16385, 0, 'MKSTREAM'),
                       ('PFADD', 'visitors', 'a'), ('GEOADD', 'places', 13.4, 52.5, 'Berlin')])
        new.cmd('SET', 'wide', 'before')
        with Tap(redis.port, rewrite=lambda data: data.replace(b'+set\r\n', b'+ReJSON-RL\r\n')) as tap:
            counts, named = import_json(tap.port, cluster, '--replace', code=1)
        assert counts == {'copied': 2, 'verified': 2, 'hyperloglog': 1, 'not_copied': 6}, named
        reasons = named['not_copied']
        assert '16385 bytes' in reasons['n' * 16385] and 'ReJSON-RL' in reasons['module']
        assert all(f'{64 * MIB + 1} bytes' in reasons[key] for key in ('wide', 'wide entry'))
        assert 'the target answered: LIMIT' in reasons['long group'] and 'database 1' in reasons['{db#1}reserved']
        assert new.cmd('GET', 'wide') == 'before' and sorted(new.cmd('KEYS', '*')) == ['places', 'visitors', 'wide']


def test_a_full_target_stops_the_import():
    with servers(env={'CACHE_MEMORY': '4mb'}) as (redis, cluster, old, new):
        pipeline(old, [('RPUSH', 'list', f'{i:0100000}') for i in range(100)])
        done = run_import(redis.port, cluster, code=1)
        assert 'the target is full' in done.stderr and 'OOM' in done.stderr and done.stdout.startswith('stopped'), done.stderr
        assert new.cmd('KEYS', '*') == []


@traits(pbft_in_ci=True)
def test_unsuitable_servers_are_refused():
    with servers(nodes=3) as (redis, cluster, old, _):
        first, second = (node.resp for node in cluster.all[:2])
        assert 'the same cluster' in run_import(f'redis://localhost:{first}', [second], code=1).stderr
        assert 'not a Synaxis cluster' in run_import(first, [redis.port], code=1).stderr
        assert 'cannot reach the source' in run_import(free_port(), cluster, code=3).stderr
        assert 'cannot reach the target' in run_import(redis.port, [free_port()], code=3).stderr
        with Redis('--cluster-enabled', 'yes', '--cluster-port', str(free_port())) as shard:
            assert 'Redis Cluster' in run_import(shard.port, cluster, code=1).stderr
        old.cmd('REPLICAOF', '127.0.0.1', free_port())
        assert 'lost its master' in run_import(redis.port, cluster, code=1).stderr


@traits(tier='extended')
def test_passwords_work_and_are_never_printed():
    with servers(env={'REQUIREPASS': 'target-secret'}) as (redis, cluster, old, new):
        add_streams(old)
        old.cmd('ACL', 'SETUSER', 'reader', 'on', '>s3cret@:/%', '~*', '+@read', '+@connection', '+info')
        old.cmd('CONFIG', 'SET', 'requirepass', 'plain-s3cret')
        new.cmd('ACL', 'SETUSER', 'writer', 'on', '>writer-secret', '~*', '+@read', '+@connection', '+info', '+@write', '+@transaction')
        address = f'127.0.0.1:{redis.port}'

        def attempt(url, *options, code=0, nodes=cluster, **env):
            done = run_import(url, nodes, *options, code=code, env={'SYNAXIS_PASSWORD': 'target-secret', **env})
            assert not re.search('s3cret|secret', done.stdout + done.stderr), done
            return done.stderr

        attempt(f'redis://reader:s3cret%40%3A%2f%25@{address}', '--user', 'writer', SYNAXIS_PASSWORD='writer-secret')
        assert_same(old, new)
        attempt(f'redis://:plain-s3cret@{address}')
        attempt(f'redis://reader:@{address}', SYNAXIS_SOURCE_PASSWORD='s3cret@:/%')
        assert 'the source answered: NOAUTH' in attempt(f'redis://{address}', code=1)
        assert 'the source answered: WRONGPASS' in attempt(f'redis://reader:wrong-s3cret@{address}', code=1)
        assert 'the target answered: WRONGPASS' in attempt(f'redis://{address}', code=1, SYNAXIS_PASSWORD='no-secret')
        for url in (f'http://:s3cret@{address}', f'redis://:s3cret@{address}/x', f'redis://{address}?password=s3cret',
                    'redis://127.0.0.1:s3cret', 'redis://:s3cret@'):
            assert 'must be a URL' in attempt(url, code=2)
        assert 'takes no credentials' in attempt(f'redis://{address}', code=2, nodes=[f'6379,redis://:s3cret@{address}'])
        with Redis('--rename-command', 'AUTH', '') as echoing:
            assert 'unknown command' in attempt(f'redis://:s3cret@127.0.0.1:{echoing.port}', code=1)


@traits(tier='full')
def test_each_side_has_its_own_tls_settings():
    with servers(tls=True) as (redis, cluster, old, new):
        os.mkdir(folder := os.path.join(cluster.base, 'source'))
        files, port = tls_settings(folder, ['redis'])['redis'], free_port()
        if not old.cmd('CONFIG', 'GET', 'tls-port'):
            raise Skip('this Redis was built without TLS')
        old.cmd('CONFIG', 'SET', 'tls-cert-file', files['TLS_CERT'], 'tls-key-file', files['TLS_KEY'],
                'tls-ca-cert-file', files['TLS_CA'], 'tls-port', port)
        target = ('--cacert', cluster.nodes[0].env['TLS_CA'])
        certificate = ('--source-cert', files['TLS_CERT'], '--source-cert-key', files['TLS_KEY'])
        old.cmd('SET', 'plain', 1)
        run_import(redis.port, cluster, *target)
        old.cmd('SET', 'encrypted', 'x' * (2 * MIB))
        assert 'TLS:' in run_import(f'rediss://127.0.0.1:{port}', cluster, *target, *certificate, code=3).stderr
        assert new.cmd('KEYS', '*') == ['plain']
        run_import(f'rediss://127.0.0.1:{port}', cluster, *target, *certificate, '--source-cacert', files['TLS_CA'])
        assert_same(old, new)


def test_an_interrupted_import_shows_no_partial_key_and_can_be_repeated():
    with servers() as (redis, cluster, old, new):
        old.cmd('RPUSH', 'jobs', *(f'{i:0500}' for i in range(4000)))
        new.cmd('RPUSH', 'jobs', 'before')
        started = []
        with Tap(cluster.nodes[0].resp, b'\r\nRPUSH\r\n', 7, lambda: wait_for('the process', lambda: started)[0].kill()) as tap:
            started.append(subprocess.Popen(command_line(redis.port, [tap.port], '--replace', '--quiet')))
            assert started[0].wait(60 * SLOW) == -9
        [staging] = new.cmd('KEYS', 'synaxis-import-staging:*')
        assert new.cmd('LRANGE', 'jobs', 0, -1) == ['before'] and new.cmd('TTL', staging) > 0
        assert import_json(redis.port, cluster, '--replace')[0] == {'replaced': 1, 'verified': 1}
        assert_same(old, new)


def test_an_interrupted_import_is_completed_without_an_option():
    with servers() as (redis, cluster, old, new):
        pipeline(old, [('SET', 'first', 1), ('SELECT', 1), ('RPUSH', 'jobs', *(f'{i:0500}' for i in range(4000))), ('SELECT', 0)])
        started = []
        with Tap(cluster.nodes[0].resp, b'\r\nRPUSH\r\n', 7, lambda: wait_for('the process', lambda: started)[0].kill()) as tap:
            started.append(subprocess.Popen(command_line(redis.port, [tap.port], '--quiet')))
            assert started[0].wait(60 * SLOW) == -9
        assert import_json(redis.port, cluster)[0] == {'unchanged': 1, 'copied': 1, 'verified': 2}
        assert_same(old, new)


def survives_a_failover(fill, trigger, count):
    with servers(nodes=3) as (redis, cluster, old, _):
        fill(old)
        leader = cluster.leader()
        others = [node for node in cluster.all if node is not leader]
        with Tap(leader.resp, trigger, count, leader.kill) as tap:
            done = run_import(redis.port, [tap.port, *(node.resp for node in others)])
        assert tap.fired and 'retrying' in done.stderr, done
        with others[0].client() as new:
            assert_same(old, new)


@traits(tier='full')
def test_the_leader_dies_in_the_middle_of_a_list():
    survives_a_failover(lambda old: old.cmd('RPUSH', 'jobs', *(f'{i:0500}' for i in range(4000))), b'\r\nRPUSH\r\n', 7)


@traits(tier='full')
def test_the_leader_dies_in_the_middle_of_a_long_string():
    """The rest of the value must not reach another node, which would read it as commands."""
    line = b'\r\nSET injected 1\r\n'
    survives_a_failover(lambda old: old.cmd('SET', 'long', line * 300_000), line, 80_000)


def test_a_source_that_restarts_deletes_nothing():
    with servers() as (redis, cluster, old, new):
        old.cmd('SET', 'a', 1)
        new.cmd('SET', 'b', 1)
        replies = []

        def with_new_run_id(data):
            replies.extend(re.findall(b'run_id:', data))
            return re.sub(b'run_id:.', b'run_id:x', data) if len(replies) > 1 else data

        with Tap(redis.port, rewrite=with_new_run_id) as tap:
            assert 'restarted' in run_import(tap.port, cluster, '--delete', code=1).stderr
        assert new.cmd('GET', 'b') == '1'


@traits(tier='full')
def test_a_target_that_stays_away_ends_the_import():
    with servers() as (redis, cluster, old, _):
        old.cmd('SET', 'a', 1)
        with Tap(cluster.nodes[0].resp, b'\r\nSET\r\n', action=cluster.nodes[0].kill) as tap:
            done = run_import(redis.port, [tap.port], '--timeout', f'{int(300 * SLOW)}ms', code=3)
        assert 'the target is unavailable' in done.stderr and done.stdout.startswith('stopped'), done


def test_progress_suits_terminals_and_pipes():
    with servers() as (redis, cluster, old, _):
        old.cmd('MSET', *range(20))
        done = run_import(redis.port, cluster)
        assert 'db0: copying, 10 keys' in done.stderr and 'db0: verifying, 10 keys' in done.stderr
        assert '\x1b' not in done.stderr and re.fullmatch(r'finished after [\d.]+ s: 10 copied, 10 verified\n', done.stdout)
        assert run_import(redis.port, cluster, '--quiet').stderr == ''
        screen, terminal = os.openpty()
        # The source pauses in the middle of a pass, for longer than the interval between two updates.
        with Tap(redis.port, b'\r\nSCAN\r\n', action=lambda: old.cmd('CLIENT', 'PAUSE', 400)) as tap:
            subprocess.run(command_line(tap.port, cluster), stdout=terminal, stderr=terminal, timeout=60 * SLOW, check=True)
        os.close(terminal)
        assert re.search(r'db0: copying, 0 of 10 keys, [\d.]+ MB read\r\x1b\[K', read_terminal(screen))


@traits(tier='full', all_cores=True)
def test_large_keys_are_copied_in_bounded_memory():
    with servers(env={'CACHE_MEMORY': '1gb'}) as (redis, cluster, old, new):
        old.cmd('SETRANGE', 'string', 100 * MIB, 'end')
        pipeline(old, [('RPUSH', 'list', f'{i:0100000}') for i in range(1000)])
        pipeline(old, [('SETRANGE', f'medium{i}', MIB // 2, i) for i in range(200)])
        pipeline(old, [('SADD', 'set', *range(i, i + 1000)) for i in range(0, 200_000, 1000)])
        # The peak is read while the process runs, because getrusage would include the memory of the forking test.
        peaks, started = [], []

        def note_peak():
            with open(f'/proc/{started[0].pid}/status', encoding='ascii') as status:
                peaks.append(int(re.search(r'VmHWM:\s*(\d+)', status.read())[1]))

        with Tap(redis.port, b'\r\nINFO\r\n', 2, note_peak) as tap:
            started.append(subprocess.Popen(command_line(tap.port, cluster)))
            assert started[0].wait(200 * SLOW) == 0
        assert peaks[0] < 48 * 1024 * MEMORY_SLACK ** 2, peaks
        assert new.cmd('GETRANGE', 'string', -3, -1) == 'end' and new.cmd('SCARD', 'set') == 200_000
        assert int(new.cmd('LINDEX', 'list', -1).lstrip('0')) == 999
