"""The client libraries work with the last release's server, and its libraries work with this server."""
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from harness import BINARY, CALM, RELEASE_VERSIONS, ROOT, SLOW, Node, cluster_version, needs_raft, released, wait_for
from libraries.scenarios.stage import Stage, play
from libraries.test_library_scenarios_routing import late_writes_are_void
from support import node_library
from support.c_client import addresses
from support.layouts import THREE, cluster_of
from traits import traits

TRAITS = traits(tier='extended')

LAST_RELEASE, TOO_OLD = 'd033241', '5c298e9'
# These scenarios of the last release rely on what the changelog lists as changed: the setting STRICT_REDIS=no,
# that a transaction stops at a limit, and that EXEC fails with OOM instead of EXECABORT in a full database.
INTENDED_BREAKS = ('a_commit_that_is_larger_than_the_whole_quota_fails_its_job', 'a_commit_that_stops_halfway_is_not_repeated',
                   'a_stop_returns_the_message_of_a_waiting_commit')


def pass_a_lock_on(stage: Stage) -> None:
    held = stage.lock().granted()
    waiting = stage.lock()
    stage.wait_for_waiters(1)
    held.release()
    assert waiting.granted().token > held.token
    waiting.release()
    assert stage.holders() == []


def write_a_key(stage: Stage) -> None:
    stage.call('set', key=stage.name, value='written')
    assert stage.raw.cmd('GET', stage.name) == 'written'
    stage.call('delete', key=stage.name)
    assert stage.raw.cmd('GET', stage.name) is None


def settle_jobs(stage: Stage) -> None:
    """A job that fails once is finished by its second delivery, and one that fails twice becomes a dead letter."""
    stage.create(max_deliveries=2)
    worker = stage.work()
    stage.publish('flaky')
    worker.handler('flaky', 1).end('throw', reason='no such town')
    worker.handler('flaky', 2).end()
    stage.publish('broken')
    for delivery in (1, 2):
        worker.handler('broken', delivery).end('throw', reason='no such town')
    stage.wait_for_messages(dead=1)
    worker.stop()


@contextlib.contextmanager
def node_of(release: str, types: tuple[str, ...] = (','.join(THREE),)) -> Iterator[Node]:
    """Starts a release's cluster with a node of each type, and yields the first."""
    needs_raft('the test starts fewer than four nodes')
    with cluster_of(types, {**CALM, 'REQUEST_TIMEOUT': '60s'}, start=False) as cluster:
        for node in cluster.nodes:
            node.start(released(release))
        wait_for("the release's version",
                 lambda: all(node.ready() and cluster_version(node) == RELEASE_VERSIONS[release] for node in cluster.nodes))
        yield cluster.nodes[0]


def test_the_libraries_work_with_the_last_release() -> None:
    def scenario(stage: Stage) -> None:
        for use in (pass_a_lock_on, write_a_key, settle_jobs):
            stage.rename()
            use(stage)

    with node_of(LAST_RELEASE) as node:
        play(scenario, node)


def test_the_last_release_guards_the_deletions_of_a_user_without_delex() -> None:
    def scenario(stage: Stage) -> None:
        stage.raw.cmd('ACL', 'SETUSER', stage.api, 'on', '>secret', '~*', '+set', '+del', '+@transaction')
        stage.connect(f'redis://{stage.api}:secret@{addresses(stage.relay)}')
        late_writes_are_void(stage)
        assert len(stage.relay.sent('DELEX')) == 1

        # The plain DEL follows if a rival changes the watched key, or if the user may not watch it.
        stage.relay.before_request = lambda name: name == 'EXEC' and stage.raw.cmd('SET', stage.name, 'rival')
        write_a_key(stage)
        stage.raw.cmd('ACL', 'SETUSER', stage.api, '-@transaction')
        write_a_key(stage)

    with node_of(LAST_RELEASE) as node:
        play(scenario, node)


@traits(tier='full')
def test_the_last_release_guards_deletions_where_streams_are_stored_apart() -> None:
    with node_of(LAST_RELEASE, THREE) as node:
        play(late_writes_are_void, node)


@traits(tier='full')
def test_calls_that_an_older_cluster_cannot_serve_fail_and_say_why() -> None:
    def scenario(stage: Stage) -> None:
        stage.raw.cmd('SET', stage.name, 'old')
        for function, options in ('set', {'value': 'new'}), ('delete', {}):
            refusal, = stage.begin(function, key=stage.name, **options).result('ERR')
            assert 'needs cluster version 12: upgrade the cluster' in refusal, refusal
        assert stage.raw.cmd('GET', stage.name) == 'old'
        stage.rename()
        stage.create('job')
        refusal, = stage.work().result('ERR')
        assert 'PREVIOUS' in refusal, refusal

    with node_of(TOO_OLD) as node:
        play(scenario, node)


@traits(tier='full', long_timeout=True, all_cores=True)
def test_the_libraries_of_the_last_release_pass_their_scenarios() -> None:
    """Runs that release's own tests and libraries. Its runner finds the C driver in the folder of the server."""
    def run(*command: str) -> str:
        done = subprocess.run(command, cwd=source, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        assert done.returncode == 0, [*(line for line in done.stdout.splitlines() if '] failed' in line), done.stdout[-6000:]]
        return done.stdout

    needs_raft('the scenarios start their own nodes')
    released(LAST_RELEASE)  # This skips the test if the history lacks that commit.
    env = {name: value for name, value in os.environ.items() if not name.startswith(('SYNAXIS', 'SYN_'))}
    with tempfile.TemporaryDirectory() as source:
        subprocess.run(['tar', '-x', '-C', source], input=subprocess.check_output(['git', 'archive', LAST_RELEASE], cwd=ROOT), check=True)
        shutil.copytree(f'{node_library.build()}/node_modules', f'{source}/clients/node/node_modules', symlinks=True)
        run('meson', 'setup', 'build', '-Doptimization=g', '-Ddebug=false', '-Dwerror=false', '-Dtests=enabled')
        run('ninja', '-C', 'build', 'tests/client/scenario_driver')
        shutil.copy(BINARY, f'{source}/build/synaxis')
        print(run(sys.executable, 'tests/process/run.py', '--binary', 'build/synaxis', '--slow', str(SLOW), '--jobs', '2',
                  '--tier', 'full', '--filter', f'^test_library_scenarios(?!.*({"|".join(INTENDED_BREAKS)})$)'))
