"""The command line and the libraries run schedules alike, also beside the libraries of the last release."""
import contextlib
import itertools
import json
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

from command_line.test_cli_work import Process, background
from faults import Faults
from harness import CALM, ROOT, SLOW, Cluster, Skip, needs_raft, retry, wait_for, wait_raised
from queues.test_schedules import HOUR, Script, schedules
from support import node_library
from support.python_client_help import addresses, synaxis
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

KINDS = 'cli', 'python', 'node'
PYTHON = """
import sys, synaxis
address, topic, *flags = sys.argv[1:]
schedule = synaxis.connect(address, timeout=60).queue(topic).schedule('beat', every=0.1, **dict.fromkeys(flags, True))
print('running', flush=True)
schedule.wait()
"""


@contextlib.contextmanager
def running(cluster: Cluster, kind: str, topic: str, *, skip: bool = False, login: str = '',
            clients: str = f'{ROOT}/clients') -> Iterator[Process]:
    """Runs the schedule `beat`, every 100 ms, in another process."""
    address = f'redis://{login}127.0.0.1:{cluster.nodes[0].resp}'
    if kind == 'cli':
        process = background(cluster, '--nodes', address, 'queue', 'schedule', topic, 'beat', '--every', '100ms', *['--skip-overlap'] * skip)
    elif kind == 'python':
        process = Process([sys.executable, '-c', PYTHON, address, topic, *['skip_overlap'] * skip], {'PYTHONPATH': f'{clients}/python'})
    else:
        modules = f'{node_library.build()}/node_modules'
        options = json.dumps({'every': 100, **({'skipOverlap': True} if skip else {})})
        process = Process([shutil.which('node'), f'{ROOT}/tests/process/node/schedules.cjs', f'{clients}/node/dist', address, topic, options, 'beat'],
                          {'NODE_PATH': modules})
    with process:
        wait_for(f'the schedule of {kind}', lambda: 'running' in process.text() or process.child.poll() is not None, 60)
        assert process.child.poll() is None, process.text()
        yield process


def prepare(cluster: Cluster, *topics: str) -> Callable[..., Any]:
    """Creates the topics with one partition, and returns a function that sends a command."""
    wait_raised(cluster)
    client = cluster.nodes[0].client(3)
    for topic in topics:
        retry(client.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', 1)
    return lambda *command: retry(client.cmd, *command)


def wait_for_more(say: Callable[..., Any], topic: str, count: int = 2) -> None:
    wanted = say('XLEN', topic) + count
    wait_for(f'further messages in {topic}', lambda: say('XLEN', topic) >= wanted, 60)


def consume(say: Callable[..., Any], topic: str, group: str = 'workers') -> Any:
    return say('QUEUE.CONSUME', topic, 'GROUP', group, 'CONSUMER', 'c', 'COUNT', 1000, 'VISIBILITY', HOUR, 'BLOCK', 10000)


def test_an_occurrence_is_skipped_while_the_previous_message_is_unfinished() -> None:
    def wait_for_skip(topic: str) -> None:
        seconds, microseconds = map(int, say('TIME'))
        wait_for('a skip', lambda: (schedules(cluster, topic)[0]['skipped_ms'] or 0) > seconds * 1000 + microseconds / 1000)

    with Cluster(1, CALM) as cluster:
        say = prepare(cluster)
        for kind in KINDS:
            say('QUEUE.CREATE', kind, 'PARTITIONS', 32)
            say('ACL', 'SETUSER', kind, 'on', '>pw', f'~{kind}*', '+@all', '-@dangerous')
            with running(cluster, kind, kind, skip=True, login=f'{kind}:pw@') as runner:
                wait_for('a warning', lambda runner=runner: 'skipped' in runner.text(), 60)
                for command, *options in ['QUEUE.ACK'], ['QUEUE.NACK', 'FATAL']:
                    wait_for_skip(kind)
                    [message] = consume(say, kind)
                    wait_for_skip(kind)
                    assert schedules(cluster, kind)[0]['last_ms'] == int(message['headers']['scheduled_ms'])
                    say(command, kind, 'GROUP', 'workers', message['receipt'], *options)
                assert len(consume(say, kind)) == 1
            say('QUEUE.DELETE', kind)
            prepare(cluster, kind)
            with running(cluster, kind, kind, skip=True):
                assert len(consume(say, kind)) == 1, 'the previous message went with its topic'
                with running(cluster, 'cli', kind):
                    wait_for_more(say, kind)


def test_each_client_resumes_its_definition_after_a_rollback() -> None:
    needs_raft('it sets the clock of a single node')
    with Cluster(1, CALM, start=False) as cluster, contextlib.ExitStack() as stack:
        clock = Faults(cluster.nodes[0])
        clock.set(wall_ms=0)
        cluster.start()
        say = prepare(cluster, *KINDS)
        for kind in KINDS:
            stack.enter_context(running(cluster, kind, kind))
            with background(cluster, 'queue', 'schedule', kind, 'beat', '--cron', '@yearly') as newer:
                wait_for('the newer release', lambda newer=newer: 'running' in newer.text())
        jumps = itertools.count(10000, 10000)  # They shorten the wait for the newer release.

        def have_resumed() -> bool:
            clock.set(wall_ms=next(jumps))
            return [row['every_ms'] for row in schedules(cluster)] == [100] * len(KINDS)

        wait_for('the older release', have_resumed, 60)
        for kind in KINDS:
            wait_for_more(say, kind)


def test_schedules_continue_after_a_corrected_clock() -> None:
    needs_raft('it sets the clock of a single node')
    with Cluster(1, CALM, start=False) as cluster, contextlib.ExitStack() as stack:
        clock = Faults(cluster.nodes[0])
        clock.set(wall_ms=720 * HOUR)
        cluster.start()
        say = prepare(cluster, *KINDS)
        runners = [stack.enter_context(running(cluster, kind, kind)) for kind in KINDS]
        clock.set(wall_ms=0)
        wait_for('the warnings', lambda: all('clock went back' in runner.text() for runner in runners))
        for kind in KINDS:
            wait_for_more(say, kind)


def test_polls_outlast_a_flushed_script_and_need_no_evalsha() -> None:
    with Cluster(1, CALM) as cluster, contextlib.ExitStack() as stack:
        say = prepare(cluster, *KINDS)
        say('ACL', 'SETUSER', 'app', 'on', '>pw', '~*', '+@all', '-@dangerous')
        for kind in KINDS:
            # As in a bundle, the Node.js library has only its JavaScript.
            clients = cluster.base if kind == 'node' else f'{ROOT}/clients'
            if kind == 'node':
                shutil.copytree(f'{node_library.build()}/dist', f'{clients}/node/dist', ignore=shutil.ignore_patterns('*.lua'))
            stack.enter_context(running(cluster, kind, kind, login='app:pw@', clients=clients))
            say('SCRIPT', 'FLUSH')
            wait_for_more(say, kind)
        say('ACL', 'SETUSER', 'app', '-evalsha')
        for kind in KINDS:
            wait_for_more(say, kind)


@traits(tier='default')
def test_a_schedule_ends_without_the_others_of_its_topic() -> None:
    with Cluster(1, CALM) as cluster:
        say = prepare(cluster, 't')
        with synaxis.connect(addresses(cluster.nodes[0])) as client:
            queue = client.queue('t')
            for _ in range(2):
                stopped, removed, kept = (queue.schedule(name, every=0.1) for name in ('stopped', 'removed', 'kept'))
                stopped.stop()
                assert queue.unschedule('removed')
                removed.wait()
                wait_for_more(say, 't', 4)
                kept.stop()


def test_node_follows_an_abbreviation_that_an_old_copy_has_stored() -> None:
    with Cluster(1, CALM) as cluster:
        script = Script(cluster)
        with running(cluster, 'node', 't') as runner:
            script.call(0, 'define', 'beat', 0, '@daily', 'PST', 'x', 0)
            wait_for('the next poll', lambda: schedules(cluster)[0]['next_ms'] or runner.child.poll() is not None)
            assert runner.child.poll() is None, runner.text()


def released_clients(folder: str) -> str:
    """Builds the libraries of release 0.8.0 in the folder, and returns their parent."""
    archive = subprocess.run(['git', 'archive', '0f1b047', 'clients', 'share/schedule.lua'], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        raise Skip('the history lacks the release')
    subprocess.run(['tar', '-x', '-C', folder], input=archive.stdout, check=True)
    package = pathlib.Path(folder, 'clients/node')
    (package / 'node_modules').symlink_to(f'{node_library.build()}/node_modules')
    subprocess.run(['node', 'node_modules/typescript/bin/tsc', '--noCheck', '--declaration', 'false'], cwd=package, check=True)
    shutil.copy(f'{folder}/share/schedule.lua', package / 'dist')
    return str(package.parent)


@traits(tier='full')
def test_old_and_new_libraries_share_a_schedule() -> None:
    with Cluster(1, CALM) as cluster, contextlib.ExitStack() as stack:
        old, say = released_clients(cluster.base), prepare(cluster, 't')
        runners = [stack.enter_context(running(cluster, kind, 't', clients=old)) for kind in ('python', 'node')]
        with running(cluster, 'python', 't'), running(cluster, 'node', 't'):
            wait_for_more(say, 't', 20)
        with running(cluster, 'cli', 't', skip=True):
            assert schedules(cluster)[0]['skip_overlap']
        wait_for_more(say, 't')  # The old libraries ignore the option.
        with synaxis.connect(addresses(cluster.nodes[0])) as client:
            client.queue('t').unschedule('beat')
        assert [runner.child.wait(30 * SLOW) for runner in runners] == [0, 0]
        times = [int(message['headers']['scheduled_ms']) for message in consume(say, 't')]
        assert len(times) > 20 and times == sorted(set(times)), times
