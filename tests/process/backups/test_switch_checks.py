"""Tests the checks of `synaxis switch` and `synaxis promote`, and a standby's metrics."""
import json
import math
import os
import urllib.request

from backups.test_replay import Standby, address, source
from harness import Cluster, free_port, retry, wait_for
from support.archiver import Archiver
from support.backups import tool
from support.compat_data import speaker
from traits import traits

TRAITS = traits(tier='full')

SCRIPT = "return redis.call('lpush', KEYS[2], redis.call('incr', KEYS[1]))"


def current(count: int = 1, **settings: str) -> Cluster:
    cluster: Cluster = source(count, env={'KEYSPACE': 'single', **settings})
    return cluster


def state(cluster: Cluster) -> str:
    return str(speaker(cluster.nodes[0])('CLUSTER.SWITCH', 'STATUS')['state'])


def check(standby: Standby, *options: str, code: int = 0) -> str:
    return str(tool('promote', '--check', *options, code=code, env=standby.node.env))


def fill(cluster: Cluster) -> None:
    say = speaker(cluster.nodes[0])
    for number in range(40):
        say('SET', f'key{number}', 'x' * 100000)


def test_a_seal_and_a_commit_need_an_archiver() -> None:
    with current() as old:
        assert state(old) == 'none'
        assert 'failed: no archiver' in tool('switch', '--timeout', '2s', *address(old), code=1)
        with Archiver(old) as archive:
            archive.catch_up()
            assert 'not checked: the standby' in tool('switch', '--check', *address(old))
            assert json.loads(tool('switch', '--check', '--json', '--quiet', *address(old))) == {'passed': True}
            with Archiver(old, name='second') as second:
                second.catch_up()
                wait_for('a remark on both', lambda: 'of 2 archives' in tool('switch', '--check', *address(old)))
            archive.stop()
        assert state(old) == 'none'
        tool('switch', '--force', *address(old))
        assert 'is sealed' in tool('switch', *address(old))
        assert 'failed: no archiver' in tool('switch', '--commit', '997', '--timeout', '2s', *address(old), code=1)
        tool('switch', '--abandon', '--check', *address(old), code=2)
        assert state(old) == 'sealed'


def test_a_seal_under_write_back_needs_every_member() -> None:
    with current(3, CACHE_WRITE_POLICY='back') as old, Archiver(old) as archive:
        archive.catch_up()
        old.nodes[2].kill()
        wait_for('the loss', lambda: all(node.metric('synaxis_cluster_nodes_alive') == 2 for node in old.nodes[:2]))
        assert 'failed: a member is down' in tool('switch', *address(old), code=1)
        assert state(old) == 'none'


def test_every_machine_must_run_and_have_memory_for_its_replicas() -> None:
    with current() as old, Archiver(old) as archive, Cluster(2, start=False) as new:
        fill(old)
        filled = archive.catch_up()
        with Standby(archive.path, new.nodes[0], '--cluster-time', '1') as first:
            first.reach(filled)
            assert f':{new.nodes[1].peer} does not answer' in check(first, *address(old), code=1)
            tool('switch', *address(old))
            assert 'does not answer' in first.promote(*address(old), code=1)
            for number, memory, finding in (('2', '64mb', 'another --cluster-time'), ('1', '2mb', 'CACHE_MEMORY')):
                new.nodes[1].env['CACHE_MEMORY'] = memory
                with Standby(archive.path, new.nodes[1], '--cluster-time', number) as second:
                    second.reach(filled)
                    assert finding in first.promote(*address(old), code=1)
            new.nodes[1].env['CACHE_MEMORY'] = '64mb'
            with Standby(archive.path, new.nodes[1], '--cluster-time', '1') as second:
                second.reach(filled)
                assert 'the check passed' in check(first, *address(old)) and state(old) == 'sealed'
                first.promote(*address(old))
                second.promote(*address(old))


def test_after_a_disaster_the_checks_only_warn() -> None:
    with current() as old, Archiver(old) as archive, Cluster(1, start=False, env={'CACHE_MEMORY': '2mb'}) as new:
        fill(old)
        with Standby(archive.path, new.nodes[0]) as standby:
            standby.reach(archive.catch_up())
            new.nodes[0].env.update(TLS_CERT=os.devnull, TLS_KEY=os.devnull, TLS_CA=os.devnull)
            said = check(standby, code=1)
            assert 'failed: this standby needs' in said and 'failed: the new node would not start' in said, said
            check(standby, '--old-cluster-stopped')
            assert 'warning: this standby needs' in standby.promote('--old-cluster-stopped')


def test_resharding_is_refused_after_requests_on_several_slots() -> None:
    with current() as old, Archiver(old) as archive, Cluster(1, start=False) as new, old.nodes[0].client() as client:
        def transaction(*keys: str) -> None:
            for command in (['MULTI'], *(['INCR', key] for key in keys), ['PUBLISH', 'news', 'text'], ['EXEC']):
                client.cmd(*command)

        with Standby(archive.path, new.nodes[0], '--shards', '4') as standby:
            standby.reach(archive.catch_up())
            retry(client.cmd, 'MSET', 'a', 1, 'b', 2)
            client.cmd('EVAL', SCRIPT, 2, '{mail}:id', '{mail}:wait')
            transaction('{a}1', '{a}2')
            standby.reach(archive.catch_up())
            check(standby, *address(old))
            client.cmd('SUNION', 'c', 'd')  # Only the member sees a read.
            assert 'hash slots' in check(standby, *address(old), code=1)
            assert 'at members and gateways' in check(standby)

            transaction('a', 'b')
            seen_ms = standby.reach(archive.catch_up())['cross_slot_ms']
            assert 'hash slots' in check(standby, code=1)
            client.cmd('EVAL', SCRIPT, 2, 'mail:id', 'mail:wait')
            standby.wait(lambda status: status['cross_slot_ms'] > seen_ms)
            tool('switch', *address(old))
            assert 'hash slots' in standby.promote(*address(old), code=1) and state(old) == 'sealed'
            assert 'warning: a script' in standby.promote('--force', *address(old))


def test_a_standby_serves_its_lag() -> None:
    http = f'127.0.0.1:{free_port()}'

    def metric(name: str) -> float:
        with urllib.request.urlopen(f'http://{http}/metrics', timeout=60) as reply:
            return float(dict(line.split() for line in reply.read().decode().splitlines() if line[0] != '#')[name])

    with current() as old, Cluster(2, start=False) as new:
        archive = Archiver(old)
        with Standby(archive.path, new.nodes[0], '--http', http) as standby:
            standby.wait(lambda status: status['problem'])
            wait_for('the problem', lambda: metric('synaxis_standby_problem') and metric('synaxis_standby_lag_seconds') == math.inf)
            assert 'has a problem' in check(standby, code=1)
            assert 'cannot listen' in tool(*standby.words, env=new.nodes[1].env, code=69)
            with archive:
                standby.reach(archive.catch_up())
            lag = wait_for('a lag', lambda: metric('synaxis_standby_lag_seconds'))
            wait_for('the lag to grow', lambda: metric('synaxis_standby_lag_seconds') > lag and not metric('synaxis_standby_problem'))
