"""Tests that --rules and --match accumulate, and that no other repeated option is dropped silently."""
import json
import pathlib

from harness import Cluster, expect_error, wait_raised
from migration.test_import_follow import AT_ONCE, Follower, wait_applied
from support.import_support import run_import
from support.imports import run_lines, servers
from test_cli import synaxis

# The name "ab" matches both patterns.
MATCH = ('--match', 'a*', '--match', '*b')
SELECTED = ['a', 'ab', 'b']


def output(cluster: Cluster, *words: object) -> str:
    done = synaxis(cluster, *words)
    assert done.returncode == 0 and 'more than once' not in done.stderr, done
    return done.stdout


def test_rules_accumulate_in_order() -> None:
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        secret = pathlib.Path(cluster.base, 'shop.secret')
        secret.write_text('a-long-password', encoding='utf-8')
        output(cluster, 'user', 'add', 'shop', '--role', 'app', '--rules', 'db=3 -get', '--rules', '+get',
               '--new-password-file', secret)
        run_lines(client, 'AUTH shop a-long-password; SELECT 3')
        assert client.cmd('GET', 'k') is None
        expect_error('NOPERM', client.cmd, 'SELECT', 5)


def test_listings_and_files_use_every_pattern() -> None:
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for name in *SELECTED, 'c':
            client.cmd('SET', name, 1)
            output(cluster, 'lock', 'acquire', name, '--ttl', '1h')
        assert sorted(output(cluster, 'cache', 'keys', *MATCH).split()) == SELECTED
        assert len(json.loads(output(cluster, 'cache', 'keys', *MATCH, '--count', 2, '--json'))) == 2
        locks = json.loads(output(cluster, 'lock', 'list', *MATCH, '--json'))
        assert sorted(lock['resource'] for lock in locks) == SELECTED
        output(cluster, 'export', f'{cluster.base}/all.rdb', '--partial')
        output(cluster, 'export', f'{cluster.base}/some.rdb', '--partial', *MATCH)
        for name, options in ('all', MATCH), ('some', ()):
            client.cmd('FLUSHALL')
            output(cluster, 'import', f'{cluster.base}/{name}.rdb', *options)
            assert sorted(client.cmd('KEYS', '*')) == SELECTED


def test_copies_between_servers_use_every_pattern_and_delete_nothing_else() -> None:
    with servers(*AT_ONCE) as (redis, cluster, old, new):
        run_lines(old, 'MSET a 1 ab 1 b 1 old 1')
        run_lines(new, 'MSET a2 1 2b 1 new 1')
        run_import(redis.port, cluster, *MATCH, '--delete')
        assert sorted(new.cmd('KEYS', '*')) == [*SELECTED, 'new']
        run_lines(old, 'RENAME a a3')
        run_import(redis.port, cluster, *MATCH, '--check', code=1)
        output(cluster, 'export', f'redis://127.0.0.1:{redis.port}', *MATCH, '--delete', '--replace')
        assert sorted(old.cmd('KEYS', '*')) == [*SELECTED, 'old']
        with Follower(redis.port, cluster, *MATCH, '--delete'):
            run_lines(old, 'FLUSHALL; MSET a4 1 4b 1 c 1')
            wait_applied(old)
            assert new.cmd('MGET', 'a4', '4b', 'new', 'c', *SELECTED) == ['1'] * 3 + [None] * 4


def test_every_parser_names_a_repeated_option() -> None:
    with Cluster(1, start=False) as cluster:
        for words in (['-a', 'hunter1', 'version', '--password=hunter2'],
                      ['--lock-ttl', '1s', 'server', '--LOCK_TTL=2s', '--print-config'],
                      ['sim', '--seed', 1, '--seeds', '2..3', '--list-faults']):
            done = synaxis(cluster, *words)
            assert done.returncode == (0 if 'sim' in words else 2), done
            assert 'more than once' in done.stderr and 'hunter' not in done.stderr, done
