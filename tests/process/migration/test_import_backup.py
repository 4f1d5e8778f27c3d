"""Tests `synaxis import` from a backup or an archive into a cluster that is in use (docs/undo.md)."""
import contextlib
import functools
import lzma
import re
import socket
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from backups.test_replay import iso
from harness import ROOT, Cluster, needs_raft, wait_for, wait_raised
from resp import Client, encode
from support.archiver import Archiver
from support.backups import back_up
from support.gateways import behind_gateways
from support.import_support import Tap, command_line, contents, import_json, pipeline, run_import
from support.imports import MIB, add_everything, run_lines
from support.layouts import started
from support.programs import Process
from support.recipes import finish, rolling_restart
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

SECRET = {'GATEWAY_SECRET': 'the-secret-of-gateways'}


@contextlib.contextmanager
def live(nodes: int = 1, **options: Any) -> Iterator[tuple[Cluster, Client, str]]:
    """Yields a cluster, a client, and a path for a backup."""
    with Cluster(nodes, **options) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(timeout=60) as client:
            yield cluster, client, f'{cluster.base}/backup'


def back_up_and_flush(cluster: Cluster, client: Client, path: str) -> object:
    before = contents(client)
    back_up(cluster, path)
    client.cmd('FLUSHALL')
    return before


def add_one_key_for_each_write_path(client: Client) -> list[str]:
    pipeline(client, [('SET', 'short', 'old', 'EX', 7200), ('SET', 'large', 'x' * (MIB + 1)), ('HSET', 'small', 'a', 1),
                      ('RPUSH', 'long', *range(2500)), ('XADD', 'stream', '1-1', 'a', 1)])
    return ['short', 'large', 'small', 'long', 'stream']


def test_a_backup_brings_back_every_type() -> None:
    with live(sharded=True) as (cluster, client, path):
        add_everything(client)
        run_lines(client, 'HSET fields a 1 b 2; HEXPIRE fields 7200 FIELDS 1 a')
        before = back_up_and_flush(cluster, client, path)
        # The environment of an application or a node is not taken for settings.
        run_import(path, cluster, env={'REDIS_URL': 'invalid', 'GROUPS': '77'})
        assert contents(client) == before
        assert 6000 < client.cmd('HTTL', 'fields', 'FIELDS', 1, 'a')[0] < 8000


@traits(tier='default')
def test_topics_and_locks_are_left_out_only_on_request() -> None:
    with live() as (cluster, client, path):
        run_lines(client, 'XADD stream 1-1 a 1; SELECT 2; SET key 1; QUEUE.PUBLISH jobs one; '
                  'LOCK.ACQUIRE report SHARED OWNER ann TTL 600000; LOCK.ACQUIRE report SHARED OWNER bob TTL 600000')
        before = back_up_and_flush(cluster, client, path)
        done = run_import(path, cluster, code=1)
        assert sorted(re.findall(r'left out: db2 "(\w+)"', done.stdout)) == ['jobs', 'report'] and '2 left out' in done.stdout, done
        assert not contents(client)
        run_import(path, cluster, '--source-db', '0')
        run_import(path, cluster, '--match', 'k*')
        client.cmd('FLUSHALL')
        assert 'left out: db2 "jobs"' in run_import(path, cluster, '--partial').stdout
        assert contents(client) == before


def test_keys_that_a_client_creates_at_the_last_moment_are_kept() -> None:
    with live() as (cluster, client, path):
        keys = add_one_key_for_each_write_path(client)
        before = back_up_and_flush(cluster, client, path)
        with Tap(cluster.nodes[0].resp, b'NX\r\n', action=lambda: pipeline(client, (('SET', key, 'new') for key in keys))) as tap:
            counts, named = import_json(path, [tap.port], code=1)
        assert counts == {'collision': 5} and set(named['collision']) == set(keys)
        assert contents(client) == {(0, key.encode()): (b'string', b'new', None) for key in keys}
        assert import_json(path, cluster, '--check', code=1)[0] == counts
        client.cmd('SET', 'newer', 1)
        run_import(path, cluster, '--delete', code=2)
        assert import_json(path, cluster, '--replace')[0] == {'replaced': 5, 'verified': 5}
        assert import_json(path, cluster, '--replace', '--delete')[0]['deleted'] == 1
        assert contents(client) == before


@traits(tier='default')
def test_a_write_whose_reply_is_lost_is_no_collision() -> None:
    with live() as (cluster, client, path):
        def lose_reply(diverted: tuple[socket.socket, socket.socket, bytes]) -> None:
            with diverted[0], diverted[1] as server:
                server.sendall(diverted[2])
                wait_for('the write', lambda: client.cmd('EXISTS', 'list'))

        client.cmd('RPUSH', 'list', 'a')
        before = back_up_and_flush(cluster, client, path)
        with Tap(cluster.nodes[0].resp, b'RENAMENX', divert=lose_reply) as tap:
            assert import_json(path, [tap.port])[0] == {'unchanged': 1, 'verified': 1}
        assert contents(client) == before


def test_a_killed_or_concurrent_import_is_completed_by_the_next() -> None:
    with live() as (cluster, client, path):
        add_one_key_for_each_write_path(client)
        client.cmd('PERSIST', 'short')
        before = back_up_and_flush(cluster, client, path)
        scratch, held = Path(cluster.base, 'scratch'), list[tuple[socket.socket, socket.socket, bytes]]()
        scratch.mkdir()
        with (Tap(cluster.nodes[0].resp, b'PERSIST', divert=held.append) as tap,
              subprocess.Popen(command_line(path, [tap.port], '--timeout', '10m'), env={'TMPDIR': str(scratch)}) as killed):
            wait_for('the staging keys', lambda: held, 60)
            killed.kill()
        assert client.cmd('KEYS', 'synaxis-import-staging:*') and not list(scratch.iterdir())
        run_import(path, cluster)
        assert contents(client) == before
        client.cmd('FLUSHALL')
        with Tap(cluster.nodes[0].resp, b'PERSIST', action=lambda: run_import(path, cluster)) as tap:
            run_import(path, [tap.port], '--timeout', '10m')
        assert contents(client) == before


@traits(tier='default')
def test_a_key_is_whole_although_another_import_deletes_its_staging_key() -> None:
    with live() as (cluster, client, path):
        def import_other_key() -> None:
            wait_for('the staging key', lambda: client.cmd('KEYS', 'synaxis-import-staging:*'))
            run_import(path, cluster, '--match', 'other')

        # The relay reads at most 64 KiB at once, so it has forwarded the first command when it sees the marker.
        items = ['x' * 200] * 900 + ['marker'] + ['y'] * 1200
        pipeline(client, [('SET', 'other', 1), ('RPUSH', 'list', *items)])
        pipeline(client, [('XADD', 'stream', '*', 'a', value) for value in ('first', 'x' * 70000, 'marker')])
        before = back_up_and_flush(cluster, client, path)
        for key in ('list', 'stream'):
            with Tap(cluster.nodes[0].resp, b'marker', action=import_other_key) as tap:
                run_import(path, [tap.port], '--match', key, '--timeout', '10m')
        assert contents(client) == before


@traits(tier='default')
def test_an_archive_that_ends_after_a_flush_needs_a_time() -> None:
    needs_raft('PBFT has no archive')
    with live() as (cluster, client, _), Archiver(cluster) as archive:
        for lines in ('SET other 1; SELECT 2; SET old 1', 'FLUSHDB; SET new 1'):
            run_lines(client, lines)
            archive.catch_up()
        run_import(archive.path, cluster, '--source-db', '0')
        run_import(archive.path, cluster, code=1)
        refusal = run_import(archive.path, cluster, '--source-db', '2', '--quiet', code=1).stderr
        before, end = re.findall(r'--until (\S+Z)', refusal)
        for until, keys in ((end, 1), (before, 2)):
            said = run_import(archive.path, cluster, '--until', until).stderr
            assert client.cmd('DBSIZE') == keys and ('is after a flush' in said) == (until == end)


def test_an_element_on_its_way_to_a_blocked_client_comes_back() -> None:
    needs_raft('only Raft has gateways')
    with behind_gateways(members=1) as (cluster, gateway), cluster.nodes[0].client() as client, gateway.client() as worker:
        path = f'{cluster.base}/backup'
        worker.send(encode('BRPOP', 'jobs', 0))
        # The worker reads nothing, and this reply exceeds the sockets' buffers.
        client.cmd('LPUSH', 'jobs', 'x' * 12 * MIB, 'second')
        wait_for('the pop', lambda: client.cmd('LLEN', 'jobs') == 1)
        back_up(cluster, path)
        run_import(path, cluster, '--source-db', '0', '--db', '9')
        assert pipeline(client, [('SELECT', 9), ('LLEN', 'jobs'), ('LINDEX', 'jobs', 0)])[1:] == [2, b'second']


def test_an_archive_undoes_a_flush_through_a_gateway() -> None:
    needs_raft('PBFT has no archive')
    with (behind_gateways(0, members=1, env=SECRET, sharded=True) as (cluster,),
          Archiver(cluster) as archive, cluster.nodes[0].client() as client):
        gateway = cluster.gateway(**SECRET)

        def undo(*options: str, code: int = 0) -> str:
            done = run_import(archive.path, [gateway.resp], '--source-db', '2', '--user', 'app', *options, code=code, env={'SYNAXIS_PASSWORD': 'secret'})
            return done.stdout + done.stderr

        archive.catch_up()
        run_lines(client, 'SET other old; SELECT 2; RPUSH jobs old; SET key old; SET brief 1 PX 1500')
        pipeline(client, [('XADD', 'stream', '*', 'field', 'x' * 20000)] * 20)
        until = iso(archive.catch_up())
        wait_for('the expiry', lambda: not client.cmd('EXISTS', 'brief'))
        run_lines(client, 'FLUSHALL; ACL SETUSER app on >secret ~nothing +@read +@write +@connection +@transaction -@dangerous +info')
        archive.catch_up()
        archive.stop()
        assert 'not copied: db2 "key"' in undo('--until', until, code=1)
        client.cmd('ACL', 'SETUSER', 'app', '~*')
        assert 'replayed FLUSHALL' in undo(code=1)
        undo('--until', '2020-01-01', code=65)
        undo('--until', 'soon', code=2)
        assert client.cmd('DBSIZE') == 0
        client.cmd('RPUSH', 'jobs', 'new')
        assert 'collision: db2 "jobs"' in undo('--until', until, code=1)
        undo('--until', until, '--db', '9')
        found = {key: value for key, (_, value, _) in contents(client).items()}
        assert len(found.pop((2, b'stream'))[0]) == len(found.pop((9, b'stream'))[0]) == 20
        assert found == {(2, b'jobs'): [b'new'], (2, b'key'): b'old', (9, b'jobs'): [b'old'], (9, b'key'): b'old'}


def test_released_backups_are_imported_unless_they_are_damaged_or_too_old() -> None:
    with live() as (cluster, client, path):
        for name in ('engine', 'engine_pbft'):
            whole = lzma.decompress(Path(ROOT, f'tests/compat/0f1b047/{name}.backup.xz').read_bytes())
            Path(path).write_bytes(whole[:-1])
            run_import(path, cluster, code=65)
            Path(path).write_bytes(whole)
            run_import(path, cluster, '--until', '1m ago', code=2)
            run_import(path, cluster, code=1, env={'TMPDIR': f'{path}.missing'})
            assert not contents(client)
            assert import_json(path, cluster, '--partial')[0]['verified'] > 0
            client.cmd('FLUSHALL')
        assert 'too old' in run_import(f'{ROOT}/tests/compat/a027c02/streams.backup', cluster, code=65).stderr


@traits(tier='full')
def test_streams_apart_from_keys_come_back_through_a_rolling_restart() -> None:
    needs_raft('every PBFT node has all services')
    with started(env={'REQUEST_TIMEOUT': '60000'}) as (cluster, client):
        path = f'{cluster.base}/backup'
        add_one_key_for_each_write_path(client)
        before = back_up_and_flush(cluster, client, path)
        for key, command in (('stream', 'SET stream new'), ('small', 'XADD small 1-1 a 1'), ('stream', 'XADD stream 2-2 b 2')):
            with Tap(cluster.nodes[0].resp, b'RENAMENX', action=functools.partial(run_lines, client, command)) as tap:
                done = subprocess.run(command_line(path, [tap.port], '--match', key), capture_output=True, check=False)
            assert (client.cmd('GET', key) == 'new' if 'SET' in command else client.cmd('XRANGE', key, '-', '+')[0][0] in command), done
            client.cmd('FLUSHALL')
        restarted = threading.Event()
        with (Tap(cluster.nodes[0].resp, b'PERSIST', action=restarted.wait) as tap,
              Process(command_line(path, [tap.port], '--timeout', '10m'), {}) as running):
            wait_for('the staging keys', lambda: tap.fired, 60)
            rolling_restart(cluster)
            restarted.set()
            finish(running)
        with cluster.nodes[0].client() as reconnected:
            assert contents(reconnected) == before
