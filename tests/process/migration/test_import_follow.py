"""Tests `synaxis import --follow` against a real Redis."""
import contextlib
import json
import os
import queue
import re
import signal
import socket
import subprocess
import threading
import time

from harness import SLOW, Skip, free_port, tls_settings, wait_for
from resp import Client, encode
from streams_compare import Redis
from support.import_support import Tap, assert_same, command_line, contents, import_json, pipeline, run_import
from support.imports import HOUR, MIB, add_collections, add_everything, add_streams, run_lines, servers, write_every_kind
from support.programs import Process, javascript
from traits import traits

TRAITS = traits(pbft=True)

AT_ONCE = ('--repl-diskless-sync-delay', '0')
FROM_DISK = ('--repl-diskless-sync', 'no')
PINGS = ('--repl-ping-replica-period', '1')
YEAR = 365 * 24 * HOUR


class Follower(Process):
    """A running import. Entering the context waits until it has caught up."""

    def __init__(self, source, target, *options, launcher=()):
        super().__init__([*launcher, *command_line(source, target, '--follow', *options)], {})

    def __enter__(self):
        self.wait_to_say('the target has caught up.')
        return self

    def wait_to_say(self, words, times=1):
        wait_for(repr(words), lambda: self.text().count(words) >= times or self.child.poll() is not None, 90)
        assert self.text().count(words) >= times, self.text()

    def wait_to_end(self, code):
        assert self.child.wait(90 * SLOW) == code
        return self.text()

    def cut_over(self):
        self.child.terminate()
        return self.wait_to_end(0)

    @contextlib.contextmanager
    def frozen(self):
        self.child.send_signal(signal.SIGSTOP)
        os.waitpid(self.child.pid, os.WUNTRACED)
        yield
        self.child.send_signal(signal.SIGCONT)


def wait_applied(source):
    """The import acknowledges only what the target has committed."""
    wait_for('the acknowledgement', lambda: source.cmd('WAIT', 1, 200) == 1, 60)


def follows_every_kind(*redis_options, **cluster_options):
    with servers(*redis_options, **cluster_options) as (redis, cluster, old, new), cluster.nodes[0].client() as listener:
        pipeline(old, [('SET', 'flushed', 1), ('SELECT', 9), ('SET', 'flushed', 1), ('SELECT', 0)])
        listener.cmd('SUBSCRIBE', 'news')
        with Follower(redis.port, cluster) as follower:
            old.cmd('FLUSHALL')
            write_every_kind(old)
            add_streams(old)
            old.cmd('CLIENT', 'PAUSE', HOUR * 1000, 'WRITE')
            follower.cut_over()
        assert_same(old, new)
        assert listener.cmd_reply() == ['message', 'news', 'hello']


@traits(tier='extended')
def test_every_kind_of_write_is_followed():
    follows_every_kind(*AT_ONCE)


@traits(tier='full')
def test_every_kind_of_write_is_followed_into_a_sharded_cluster():
    follows_every_kind(*FROM_DISK, sharded=True, env={'GROUPS': '5'})


def test_the_commands_of_other_versions_are_followed():
    """The relay replaces a write by what Redis 6.2, Redis 8 and Valkey send, padded to keep the offsets. MOVE
    commits the batch, so that two renewals reach the target after the deadline."""
    in_1h, in_2h = (int(time.time() + hours * HOUR) * 1000 for hours in (1, 2))
    commands = f"""SETEX old 3600 v; SET older v EX 10; EXPIRE older 7200; SCRIPT LOAD return; MSETEX 2 a 1 b 2 PXAT {in_1h}
        ; SET b 3 IFEQ 2 KEEPTTL; HSET h a 1 b 2 c 3; HPEXPIREAT h {in_1h} FIELDS 1 a; HPEXPIREAT h {in_2h} FIELDS 2 a b NX
        ; HSETEX h FIELDS 1 PX 1 PXAT {in_2h}; HSETEX h PXAT 1000 FIELDS 2 late 1 gone 1; SET lock 1 PXAT 1000
        ; MOVE old 1; MOVE older 1; HPERSIST h FIELDS 1 late; PEXPIREAT lock {in_1h}; RENAME h renamed"""
    carrier = ('SET', 'carrier', 'x' * 1500)
    stream = b''.join(encode(*command.split()) for command in commands.split(';')).ljust(len(encode(*carrier)), b'\n')
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        with Tap(redis.port, rewrite=lambda data: data.replace(encode(*carrier), stream)) as tap, Follower(tap.port, cluster) as follower:
            old.cmd(*carrier)
            follower.cut_over()
        hours = {key: ttl for (_, key), (_, _, ttl) in contents(new).items()}
        assert hours == {b'old': 1, b'older': 2, b'a': 1, b'b': 1, b'lock': 1, b'renamed': None}
        wait_for('a field to expire', lambda: sorted(new.cmd('HKEYS', 'renamed')) == ['PX', 'a', 'b', 'c', 'late'])
        assert [round(ttl / HOUR) for ttl in new.cmd('HTTL', 'renamed', 'FIELDS', 5, 'a', 'b', 'c', 'PX', 'late')] == [1, 2, 0, 2, 0]


@traits(tier='full', all_cores=True)
def test_strings_around_the_limit_of_a_transaction_are_followed():
    with servers(*AT_ONCE, env={'REQUEST_TIMEOUT': '60000'}) as (redis, cluster, old, new):
        with Follower(redis.port, cluster) as follower:
            for size in (64 * MIB, 64 * MIB + 1):
                old.cmd('SET', size, b'x' * size, 'EX', HOUR)
                wait_applied(old)
                assert new.cmd('STRLEN', size) == size and 0 < new.cmd('TTL', size) < 2 * HOUR
            follower.cut_over()


@traits(tier='full')
def test_the_leader_dies_while_the_snapshot_is_loaded():
    with servers(*AT_ONCE, nodes=3, env={'REQUEST_TIMEOUT': '60s'}) as (redis, cluster, old, _):
        add_everything(old)
        leader = cluster.leader()
        others = [node for node in cluster.all if node is not leader]

        def write_and_kill():
            add_collections(old)
            leader.kill()

        with Tap(leader.resp, b'\r\nRPUSH\r\n', 2, write_and_kill) as tap:
            with Follower(redis.port, [tap.port, *(node.resp for node in others)], '--timeout', '60s') as follower:
                assert 'retrying' in follower.cut_over() and tap.fired
        with others[0].client() as new:
            assert_same(old, new)


def test_a_batch_applies_once_if_its_reply_is_lost_or_if_it_arrives_late():
    for late in (False, True):
        caught = queue.Queue()
        with servers(*AT_ONCE, sharded=True) as (redis, cluster, old, new):
            with Tap(cluster.nodes[0].resp, b'counter', divert=caught.put) as tap, Follower(redis.port, [tap.port]) as follower:
                old.cmd('INCR', 'counter')
                client, server, batch = caught.get(timeout=60 * SLOW)
                with client, server, server.makefile('rb') as replies:
                    if late:
                        client.shutdown(socket.SHUT_RDWR)
                        wait_applied(old)
                    server.sendall(batch)
                    assert next(line for line in replies if line != b'+QUEUED\r\n')
                old.cmd('SET', 'a', 'a key of another Raft group')
                wait_applied(old)
                old.cmd('INCR', 'counter')
                follower.cut_over()
            assert new.cmd('GET', 'counter') == '2' and new.cmd('DBSIZE') == 2


def test_a_database_that_the_source_does_not_use_keeps_its_keys():
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        old.cmd('SET', 'a', 1)
        run_lines(new, 'SELECT 5; SET other 1')
        assert 'empty for database 5' in run_import(redis.port, cluster, '--follow', '--delete', code=1).stderr
        assert new.cmd('DEL', 'other') == 1
        with Follower(redis.port, cluster, '--delete') as follower:
            new.cmd('SET', 'other', 'mine')
            run_lines(old, 'FLUSHALL; SET b 1')
            wait_applied(old)
            run_lines(old, 'SELECT 5; SET other theirs')
            assert 'database 5 of the target has 1 keys' in follower.wait_to_end(1)
        assert new.cmd('GET', 'other') == 'mine'
        assert new.cmd('SELECT', 0) == 'OK' and new.cmd('KEYS', '*') == ['b']


@traits(tier='full')
def test_an_error_in_a_lost_reply_is_corrected_or_reported():
    for rights, code in (('+@read', 0), ('-@read', 1)):
        caught = queue.Queue()
        with servers(*AT_ONCE) as (redis, cluster, old, new):
            old.cmd('ACL', 'SETUSER', 'u', 'on', '>secret', '~*', '+@all', rights)
            url = f'redis://u:secret@127.0.0.1:{redis.port}'
            old.cmd('SET', 'first', 1)  # Otherwise the import would notice the target's keys at its first write.
            with Tap(cluster.nodes[0].resp, b'RPUSH', divert=caught.put) as tap, Follower(url, [tap.port], '--timeout', '60s') as follower:
                new.cmd('MSET', 'jobs', 'not a list', 'done', 'not a list')
                run_lines(old, 'MULTI; RPUSH jobs 1; EXPIRE jobs 1000; RPUSH done 1; LPOP done; EXEC')
                client, server, batch = caught.get(timeout=60 * SLOW)
                with client, server, server.makefile('rb') as replies:
                    server.sendall(batch)
                    assert any(b'WRONGTYPE' in line for line in replies)
                wait_applied(old)
                old.cmd('COPY', 'jobs', 'derived')
                follower.child.terminate()
                assert ('cannot be verified' if code else 'replaced: db0 "jobs"') in follower.wait_to_end(code)
            if code == 0:
                assert_same(old, new)


@traits(tier='full')
def test_a_target_that_has_lost_keys_fails_the_cut_over():
    with servers(*AT_ONCE, env={'CACHE_MEMORY': '4mb', 'MAXMEMORY_POLICY': 'volatile-lru'}) as (redis, cluster, old, new):
        old.cmd('SET', 'a', 1)
        with Follower(redis.port, cluster) as follower:
            new.cmd('FLUSHALL')
            follower.child.terminate()
            assert "has lost the import's position" in follower.wait_to_end(1)
        with Follower(redis.port, cluster) as follower:
            for key in range(50):
                old.cmd('SET', key, 'x' * 100_000, 'EX', HOUR)
                wait_for('the key', lambda key=key: new.cmd('EXISTS', key) or 'evicted_keys:0' not in new.cmd('INFO', 'stats'))
                if 'evicted_keys:0' not in new.cmd('INFO', 'stats'):
                    break
            follower.child.terminate()
            assert 'has evicted keys' in follower.wait_to_end(1)


def test_a_full_temporary_directory_stops_the_import():
    """A limit on the size of files stands in for a full disk. It hits the stream first, and then a snapshot."""
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        old.cmd('SET', 'a', 1)
        limited = ['sh', '-c', 'trap "" XFSZ; ulimit -f 16; exec "$@"', 'sh', *command_line(redis.port, cluster, '--follow', '--delete')]
        with Process(limited, {}) as follower:
            wait_for('the snapshot', lambda: new.cmd('EXISTS', 'a'), 90)
            old.cmd('SET', 'large', os.urandom(MIB))
            assert follower.child.wait(90 * SLOW) == 1 and 'set TMPDIR' in follower.text()
        done = subprocess.run(limited, capture_output=True, text=True, timeout=90 * SLOW, check=False)
        assert done.returncode == 1 and 'set TMPDIR' in done.stderr and new.cmd('KEYS', '*') == ['a'], done


def test_sort_must_not_read_keys_that_are_not_selected():
    with servers(*AT_ONCE) as (redis, cluster, old, _), Follower(redis.port, cluster, '--match', 'job:*') as follower:
        run_lines(old, 'RPUSH job:ids 1; SET name:1 ann; SORT job:ids GET name:* STORE job:names')
        assert 'cannot apply SORT' in follower.wait_to_end(1)


def test_only_the_source_expires_keys():
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        run_lines(old, 'SET loaded 1 EX 100; SET distant 1 EX 7200')
        with Follower(redis.port, cluster) as follower:
            with follower.frozen():
                run_lines(old, """
                    MULTI; SET renewed 1 PX 1; PEXPIRE renewed 100000; SET kept 1 PX 1; PERSIST kept; EXEC
                    SET lock 1 EX 100; RENAME lock renamed; SET moved 1 EX 100; MOVE moved 1; SET brief 1 PX 20
                    SADD emptied a; EXPIRE emptied 100; SPOP emptied; SADD emptied b""")
                wait_for('the key to expire', lambda: not old.cmd('EXISTS', 'brief'))
            old.cmd('SET', 'approaching', 1, 'PX', 120_300)
            wait_for('the TTL to be held', lambda: new.cmd('TTL', 'approaching') > YEAR)
            assert new.cmd('TTL', 'loaded') > YEAR and new.cmd('TTL', 'renamed') > YEAR and new.cmd('TTL', 'distant') < YEAR
            follower.cut_over()
        assert_same(old, new)


@traits(tier='full')
def test_a_broken_link_is_resumed_or_starts_over():
    with servers(*AT_ONCE, '--repl-backlog-size', '16384') as (redis, cluster, old, new):
        with Follower(redis.port, cluster) as follower:
            run_lines(old, 'SELECT 2; INCR n')
            wait_applied(old)
            run_lines(old, 'CLIENT KILL TYPE replica; INCR n')
            wait_applied(old)
            assert 'sync_full:1\r\nsync_partial_ok:1\r\n' in old.cmd('INFO', 'stats')
            assert contents(new)[2, b'n'][1] == b'2'
            with follower.frozen():
                pipeline(old, [('CLIENT', 'KILL', 'TYPE', 'replica'), ('DEL', 'n'), *[('SET', 'big', 'x' * 20000)] * 50])
            follower.wait_to_say('the target has caught up.', 2)
            old.cmd('SWAPDB', 2, 3)
            follower.wait_to_say('the target has caught up.', 3)
            assert 'repl-backlog-size' in follower.cut_over()
        assert_same(old, new)


def test_a_replaced_source_does_not_empty_the_target():
    with servers(*AT_ONCE, '--enable-debug-command', 'yes') as (redis, cluster, old, new):
        old.cmd('SET', 'lock', 1, 'EX', 110)
        with Follower(redis.port, cluster) as follower:
            run_lines(old, 'MULTI; CLIENT KILL TYPE replica; DEBUG CHANGE-REPL-ID; FLUSHALL; EXEC')
            assert 'restarted or replaced' in follower.wait_to_end(1)
        assert new.cmd('KEYS', '*') == ['lock'] and 0 < new.cmd('TTL', 'lock') < HOUR


def test_a_replica_can_be_the_source():
    with servers(*FROM_DISK, *PINGS) as (redis, cluster, old, new), Redis(*FROM_DISK, '--replicaof', '127.0.0.1', str(redis.port)) as replica:
        for _ in range(2):
            run_lines(old, 'SELECT 4; INCR n')
            wait_applied(old)
        with Follower(replica.port, cluster) as follower:
            old.cmd('INCR', 'n')
            wait_applied(old)
            follower.cut_over()
        assert_same(old, new)


@traits(tier='full')
def test_a_source_that_has_failed_over_must_hear_from_its_master():
    flowing = threading.Event()
    flowing.set()
    with (servers(*FROM_DISK) as (redis, cluster, old, new), Redis('--repl-ping-replica-period', '3600') as second,
          Client(second.port) as master, Tap(second.port, rewrite=lambda data: flowing.wait() and data) as tap):
        run_lines(master, f'CONFIG SET replica-announce-port {tap.port}; REPLICAOF 127.0.0.1 {redis.port}')
        old.cmd('INCR', 'n')
        wait_applied(old)
        with Follower(redis.port, cluster, '--json') as follower:
            old.cmd('FAILOVER', 'TO', '127.0.0.1', tap.port)
            wait_for('the failover', lambda: 'master_link_status:up' in old.cmd('INFO', 'replication'), 60)
            master.cmd('INCR', 'n')
            wait_for("the new master's write", lambda: new.cmd('GET', 'n') == '2', 60)
            flowing.clear()
            master.cmd('INCR', 'n')
            follower.child.terminate()
            follower.wait_to_say('until it hears from its master')
            follower.wait_to_say('"lag_ms"', follower.text().count('"lag_ms"') + 2)
            follower.child.terminate()
            assert 'cancelled' in follower.wait_to_end(1)
        flowing.set()


def test_a_hangup_cancels_and_restores_the_ttls():
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        # The test runner may itself be running under nohup.
        with Follower(redis.port, cluster, launcher=('env', '--default-signal=HUP')) as follower:
            old.cmd('SET', 'lock', 1, 'EX', 110)
            wait_for('the extended TTL', lambda: new.cmd('TTL', 'lock') > YEAR, 60)
            follower.child.send_signal(signal.SIGHUP)
            assert 'cancelled by SIGHUP' in follower.wait_to_end(1)
        assert 0 < new.cmd('TTL', 'lock') < HOUR


def test_a_rerun_repairs_the_ttls_of_a_killed_import() -> None:
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        # With this timeout, the import extends TTLs of an hour too.
        for rerun_follows in (True, False):
            run_lines(old, f'SET lock 1 EX {HOUR}; SET released 1 EX {HOUR}')
            with Follower(redis.port, cluster, '--delete', '--timeout', '10m') as killed:
                killed.child.kill()
                said = killed.wait_to_end(-signal.SIGKILL)
            old.cmd('DEL', 'released')
            assert new.cmd('TTL', 'lock') > YEAR
            if rerun_follows:
                assert '--delete' in run_import(redis.port, cluster, '--follow', code=1).stderr
                with Follower(redis.port, cluster, '--delete') as follower:
                    follower.cut_over()
            else:
                run_import(redis.port, cluster, '--delete')
            assert 0 < new.cmd('TTL', 'lock') < 2 * HOUR and new.cmd('EXISTS', 'released') == 0
        assert 'run it again with --delete' in said, said


def test_a_hangup_is_ignored_under_nohup():
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        with Follower(redis.port, cluster, launcher=('nohup',)) as follower:
            follower.child.send_signal(signal.SIGHUP)
            old.cmd('SET', 'later', 1)
            follower.cut_over()
        assert new.cmd('GET', 'later') == '1'


def test_only_selected_keys_are_deleted_and_followed():
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        run_lines(old, 'SET job:elsewhere 1; SELECT 2; MSET job:1 1 other 1')
        new.cmd('MSET', 'job:stale', 1, 'mine', 1)
        arguments = (f'redis://127.0.0.1:{redis.port}/2', cluster, '--db', '0', '--match', 'job:*')
        assert 'must start without any' in run_import(*arguments, '--follow', code=1).stderr
        with Follower(*arguments, '--delete') as follower:
            assert 'will remove all matching keys from database 0' in follower.text()
            assert new.cmd('KEYS', 'job:*') == ['job:1']
            run_lines(old, 'FLUSHALL; MSET job:2 1 job:3 1 other 1; RENAME job:3 mine; DEL mine; SELECT 0; SET job:4 1; SELECT 2')
            wait_applied(old)
            old.cmd('RENAME', 'other', 'job:5')
            assert 'cannot apply RENAME "other"' in follower.wait_to_end(1)
        assert set(contents(new)) == {(0, b'job:2'), (0, b'mine')}


def test_a_command_that_the_target_refuses_stops_the_import():
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        new.cmd('ACL', 'SETUSER', 'limited', 'on', '>secret', '~*', '+@all', '-sadd')
        old.cmd('SET', 'a', 1)
        for at_target, at_source, words in (
                ('SET jobs 1', 'RPUSH jobs 1', 'cannot apply RPUSH "jobs" in database 0: the target answered: WRONGTYPE'),
                ('FLUSHDB', 'INCR a', "has lost the import's position"),
                ('PING', 'INCR a; SADD s 1', 'cannot apply SADD "s" in database 0: the target answered: NOPERM')):
            with Follower(redis.port, cluster, '--delete', '--user', 'limited', '--password', 'secret') as follower:
                run_lines(new, at_target)
                run_lines(old, at_source)
                assert words in follower.wait_to_end(1) and 'Keep the application on the source' in follower.text()


def test_commands_that_cannot_be_applied_are_named_first():
    with servers(*AT_ONCE, sharded=True) as (redis, cluster, old, _):
        run_lines(old, f'PFADD h a; PFDEBUG TODENSE h; RPOPLPUSH a b; MIGRATE 127.0.0.1 {redis.port} missing 0 1; SAVE; LATENCY RESET')
        with Follower(redis.port, cluster) as follower:
            before = follower.cut_over().split("waiting for the source's snapshot")[0]
        assert sorted(re.findall(r'has run (\S+)', before)) == ['pfdebug', 'rpoplpush'], before


def test_the_check_tolerates_what_redis_does_not_replicate():
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        with Follower(redis.port, cluster) as follower:
            for key in ('reread', 'polled'):
                run_lines(old, f'XADD {key} 1-1 a 1; XGROUP CREATE {key} g 0; XREADGROUP GROUP g ann STREAMS {key} >')
            run_lines(old, 'XREADGROUP GROUP g ann STREAMS reread 0')
            follower.cut_over()
        old.cmd('XGROUP', 'CREATECONSUMER', 'polled', 'g', 'bob')  # In Redis 8, XAUTOCLAIM does this without replication.
        assert set(import_json(redis.port, cluster, '--check')[1]['tolerated']) == {'reread', 'polled'}
        run_lines(new, 'XACK reread g 1-1; EXPIRE polled 7200')
        assert import_json(redis.port, cluster, '--check', code=1)[0] == {'different': 2}


def test_a_source_that_refuses_replication_is_offered_a_copy():
    with servers('--rename-command', 'PSYNC', '') as (redis, cluster, old, new):
        old.cmd('ACL', 'SETUSER', 'reader', 'on', '>secret', '+info')
        new.cmd('SET', 'mine', 1)
        for source in (redis.port, f'redis://reader:secret@127.0.0.1:{redis.port}'):
            error = run_import(source, cluster, '--follow', '--delete', code=1).stderr
            assert 'refuses replication' in error and 'without --follow' in error, error
        assert new.cmd('KEYS', '*') == ['mine']


def test_the_source_may_need_tls_and_a_user():
    with servers(*AT_ONCE) as (_, cluster, old, new):
        if not old.cmd('CONFIG', 'GET', 'tls-port'):
            raise Skip('this Redis was built without TLS')
        os.mkdir(folder := os.path.join(cluster.base, 'source'))
        files, port = tls_settings(folder, ['redis'])['redis'], free_port()
        old.cmd('CONFIG', 'SET', 'tls-cert-file', files['TLS_CERT'], 'tls-key-file', files['TLS_KEY'],
                'tls-auth-clients', 'no', 'tls-port', port, 'requirepass', 'other')
        old.cmd('ACL', 'SETUSER', 'replica', 'on', '>secret', '+psync', '+replconf', '+info')
        old.cmd('SET', 'before', os.urandom(300_000))
        with Follower(f'rediss://replica:secret@127.0.0.1:{port}', cluster, '--source-cacert', files['TLS_CA'], '--json') as follower:
            old.cmd('SET', 'after', os.urandom(300_000))
            follower.wait_to_say('"lag_bytes":0}')
            summary = json.loads(follower.cut_over().splitlines()[-1])
        assert (summary['ok'], summary['copied'], summary['writes']) == (True, 1, 1)
        assert_same(old, new)


@traits(tier='full')
def test_the_cut_over_waits_for_the_writers():
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        def write():  # The relay has a thread for each connection, so the writes cannot share a client.
            with Client(redis.port) as writer:
                writer.cmd('INCR', 'n')

        # A write precedes each question for the offset, so the source never looks idle.
        with Tap(redis.port, b'\r\nreplication\r\n', action=write) as tap:
            tap.repeats = True
            with Follower(tap.port, cluster) as follower:
                follower.child.terminate()
                follower.wait_to_say('clients still write')
                follower.child.terminate()
                assert 'cancelled' in follower.wait_to_end(1)
            with Follower(tap.port, cluster, '--delete') as follower:
                follower.child.terminate()
                follower.wait_to_say('clients still write')
                tap.repeats = False
                follower.wait_to_end(0)
        assert_same(old, new)


@traits(tier='full')
def test_bullmq_loses_no_job_in_a_cut_over_after_a_failover():
    produce, work = (javascript('bullmq_failover.mjs', role) for role in ('produce', 'work'))
    with servers(*AT_ONCE, nodes=3, env={'REQUEST_TIMEOUT': '60s'}) as (redis, cluster, _, _):
        leader = cluster.leader()
        others = [node for node in cluster.all if node is not leader]
        env = {'REDIS_PORT': str(redis.port)}
        with Process(produce, env) as producer, Process(work, env) as worker:
            def wait_for_more(process, verb):
                before = len(process.jobs(verb))
                wait_for(f'more jobs to be {verb}', lambda: len(process.jobs(verb)) > before + 20, 45)

            wait_for_more(worker, 'ran')
            with Follower(redis.port, [node.resp for node in (leader, *others)]) as follower:
                wait_for_more(worker, 'ran')
                leader.kill()
                wait_for_more(worker, 'ran')
                worker.kill()
                wait_for_more(producer, 'added')
                producer.child.stdin.close()
                assert producer.child.wait(20 * SLOW) == 0
                assert 'retrying' in follower.cut_over()
            waiting = producer.jobs('added') - worker.jobs('ran')
        assert len(waiting) >= 10
        with Process(work, {'NODE_PORTS': ' '.join(str(node.resp) for node in others)}) as worker:
            wait_for('the remaining jobs to run', lambda: waiting <= worker.jobs('ran'), 90)
