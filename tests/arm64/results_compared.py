"""Compares the results of the arm64 build with those of x86-64, and those of a replayed log of cluster version 8 with its release's."""
import contextlib
import json
import os
import re
import time

import edge_cases
from harness import BINARY, SLOW, Cluster, cluster_version, released, retry, wait_for
from programs import BUILD, NEWEST_VERSION, RELEASE, arm64, arm64_release, configure, run
from support.random_commands import Commands
from support.random_geo_counters import GeoAndCounters
from support.random_hashes_zsets import HashesAndSortedSets
from support.random_lists import ListCommands
from support.comparison import Connection, repeatable, same

UNIT_TESTS = ('recorded_log', 'base', 'decimal_short', 'hash_ring', 'map', 'text', 'reader', 'container', 'memory_policy', 'cache_ops', 'cache_snapshot',
              'lock_snapshot', 'queue_snapshot', 'peer_codec', 'frame_mac', 'resp_parse', 'resp_reply', 'scripts', 'scripts_arena', 'scripts_determinism',
              'scripts_deterministic_math', 'scripts_no_libc', 'scripts_x86_results')
SEED = int(os.environ.get('SYN_TEST_SEED', '1'))
RANDOM_SCRIPTS, SEQUENCES, PIPELINE, SCRIPTS_PER_LOG = 10000, 15, 50, 1000
STORE_RESULT = "redis.call('SET', KEYS[1], redis.sha1hex(cmsgpack.pack({pcall(function() %s\nend)})))"
SETTINGS = {'GROUPS': '1', 'REQUEST_TIMEOUT': '60s'}


def test_unit_tests_and_recorded_logs():
    configure()
    commands = {test['name']: test['cmd'] for test in json.loads(run('meson', 'introspect', BUILD, '--tests'))}
    run('ninja', '-C', BUILD, *(os.path.relpath(word, BUILD) for name in UNIT_TESTS for word in commands[name] if word.startswith(BUILD)))
    run('meson', 'test', '-C', BUILD, '--no-rebuild', '--print-errorlogs', '--timeout-multiplier', '20', *UNIT_TESTS)


def connect(node):
    client = Connection(node.resp, proto=3, timeout=100 * SLOW)
    client.is_redis = False
    return client


@contextlib.contextmanager
def server(program, version):
    with Cluster(1, env=SETTINGS, start=False) as cluster:
        node = cluster.nodes[0].start(program)
        cluster.wait_ready()
        wait_for(f'cluster version {version}', lambda: cluster_version(node) == version)
        retry(node.client().cmd, 'SET', 'ready', 1)
        yield connect(node)


def differences(one, other, commands):
    """Sends the commands to both servers. Returns a description of the first difference in each reply."""
    found = []
    for start in range(0, len(commands), PIPELINE):
        batch = commands[start:start + PIPELINE]
        for words, ours, theirs in zip(batch, one.pipeline(batch), other.pipeline(batch), strict=True):
            assert not str(ours).startswith(('-ERR Error compiling', '-ERR the script was ended', '-BUSY')), f'{words}: {ours}'
            if ours != theirs:
                at, pair = next(((i, pair) for i, pair in enumerate(zip(ours, theirs, strict=False)) if pair[0] != pair[1]), (0, ''))
                found.append(f'{str(words)[-1500:]}: ' + (f'element {at} is {pair}' if isinstance(ours, list) else f'{ours} != {theirs}'))
    return found


def expect_equal(one, other, commands):
    found = differences(one, other, commands)
    assert not found, f'{len(found)} of {len(commands)} replies differ:\n' + '\n'.join(found[:10])


def evals(scripts):
    return [['EVAL', script, '0'] for script in scripts]


def all_scripts():
    return evals([*edge_cases.scripts(), *edge_cases.random_scripts(SEED, RANDOM_SCRIPTS)])


def test_scripts_have_the_results_of_x86_64():
    with server(BINARY, NEWEST_VERSION) as x86, server(arm64(), NEWEST_VERSION) as arm:
        expect_equal(x86, arm, all_scripts())


def test_commands_have_the_results_of_x86_64():
    with server(BINARY, NEWEST_VERSION) as x86, server(arm64(), NEWEST_VERSION) as arm:
        expect_equal(x86, arm, list(edge_cases.commands()))
        for seed in range(SEED, SEED + SEQUENCES):
            for generator in (Commands(seed, 1), ListCommands(seed, 1), HashesAndSortedSets(seed, 1, True), GeoAndCounters(seed, 1)):
                commands, began = [['FLUSHALL'], *generator.sequence(150)], time.monotonic()
                for words, ours, theirs in zip(commands, x86.pipeline(commands), arm.pipeline(commands), strict=True):
                    assert same(words, repeatable(words, ours), repeatable(words, theirs), time.monotonic() - began + 2), (seed, words, ours, theirs)


def check_replay(release, program, scripts):
    """The release stores the result of each script. The program must compute the same ones from its log. Returns their digests."""
    calls = [['EVAL', STORE_RESULT % script, '1', f'result{number}'] for number, script in enumerate(scripts)]
    reads = [['GET', f'result{number}'] for number in range(len(scripts))]
    with Cluster(1, env=SETTINGS, start=False) as cluster:
        node = cluster.nodes[0].start(release)
        cluster.wait_ready()
        wait_for('cluster version 8', lambda: cluster_version(node) == 8)
        client = connect(node)
        for start in range(0, len(calls), PIPELINE):
            client.pipeline(calls[start:start + PIPELINE])
        stored = client.pipeline(reads)
        assert node.metric('synaxis_snapshots_total') == 0, 'a snapshot has replaced entries, so use smaller logs'
        node.kill()
        node.start(program)
        wait_for('the replay', node.ready, 600)
        wrong = [script for script, was, now in zip(scripts, stored, connect(node).pipeline(reads), strict=True) if was != now]
        assert not wrong, f'{len(wrong)} of {len(scripts)} results differ, such as that of {wrong[0]}'
    return stored


def test_a_log_of_version_8_keeps_the_results_of_each_processor():
    # released() does not optimise, which changes the result of fmod for two NaNs. test_x86_results.c pins that.
    scripts = [script for _, script, _ in all_scripts() if not re.search(r'return math\.f?mod\(a, b\) end\n', script)]
    logs = [scripts[start:start + SCRIPTS_PER_LOG] for start in range(0, len(scripts), SCRIPTS_PER_LOG)]
    on_x86 = [check_replay(released(RELEASE), BINARY, log) for log in logs]
    on_arm = [check_replay(arm64_release(), arm64(), log) for log in logs]
    assert on_x86 != on_arm, 'the cases do not tell the processors apart'
