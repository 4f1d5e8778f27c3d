"""Compares what a command sees under `lock run` with what it sees under flock and tini: signals, and its terminal."""
import contextlib
import functools
import os
import pathlib
import shlex
import shutil
import signal
import sys
import termios
import uuid
from collections.abc import Callable, Iterator

from command_line.test_cli_work import dead_letters, fill, has_ended
from command_line.test_supervisor import PROGRAM, lock_info
from harness import SLOW, Cluster, Skip, acquire, wait_for
from support.terminal import Session, session
from test_cli import environment
from traits import traits

PROBE = [sys.executable, '-IS', os.path.join(os.path.dirname(os.path.abspath(__file__)), 'signal_probe.py')]
ROLES = 'command', 'child', 'apart'
# A process receives this signal and the one before it after all other pending ones.
LAST = signal.SIGRTMAX
ALL = sorted(signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP, signal.SIGCHLD, LAST - 1, LAST})
KEPT_BY_TINI = {signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGBUS, signal.SIGABRT, signal.SIGTRAP, signal.SIGSYS, signal.SIGTTIN, signal.SIGTTOU}
FORWARDED_BY_TINI = [number for number in ALL if number not in KEPT_BY_TINI]
KEYS = {signal.SIGINT: '\x03', signal.SIGQUIT: '\x1c', signal.SIGTSTP: '\x1a'}
FLOCK = ['flock', '--shared', 'file']
# With this option, flock executes the command in its own process, and so does not die of the signals.
FLOCK_EXEC = ['flock', '--no-fork', '--shared', 'file']
Sender = Callable[[Session, int], None]


def lock_run(*options: str, name: str = '') -> list[str]:
    return [PROGRAM, 'lock', 'run', name or uuid.uuid4().hex, '--timeout', '30s', '--ttl', '1h', '--grace', '0', *options, '--']


def tini(*options: str) -> list[str]:
    if not shutil.which('tini'):
        raise Skip('tini is not installed')
    return ['tini', '-s', *options, '--']


def is_suspended(pid: int) -> bool:
    return ') T ' in pathlib.Path(f'/proc/{pid}/stat').read_text()


def to_process(run: Session, number: int) -> None:
    os.kill(run.child.pid, number)


def to_group(run: Session, number: int) -> None:
    os.killpg(run.child.pid, number)


def by_terminal(run: Session, number: int) -> None:
    if number == signal.SIGWINCH:
        termios.tcsetwinsize(run.master, (30, 100))
    else:
        run.type(KEYS[signal.Signals(number)])


def receivers(cluster: Cluster, wrapper: list[str], has_terminal: bool, send: Sender, numbers: list[int]) -> dict[int, list[str]]:
    """Sends each signal, and returns the processes that received it, each as often as it did."""
    seen = {}
    with session([*wrapper, *PROBE], environment(cluster), cluster.base, has_terminal) as run:
        pids = {role: int(run.expect(rf'{role} is (\d+)\n')) for role in ROLES}
        for number in numbers:
            send(run, number)
            run.expect(f'command {number:d}\n')
            seen[number] = ['command']
            # This signal follows any copy of the previous one through the wrapper, and shows that the wrapper is not suspended.
            to_process(run, LAST)
            run.expect(f'command {LAST:d}\n')
            for role in ROLES[1:]:
                os.kill(pids[role], LAST - 1)
                run.expect(f'{role} {LAST - 1}\n')
            for role in ROLES:
                while run.find(f'{role} {number:d}\n'):
                    seen[number].append(role)
    return seen


def compare(cluster: Cluster, reference: list[str], has_terminal: bool, send: Sender, numbers: list[int]) -> None:
    expected, seen = (receivers(cluster, wrapper, has_terminal, send, numbers) for wrapper in (reference, lock_run()))
    assert seen == expected, {number: (seen[number], expected[number]) for number in numbers if seen[number] != expected[number]}


@traits(tier='extended')
def test_signals_without_a_terminal() -> None:
    with Cluster(1) as cluster:
        compare(cluster, FLOCK_EXEC, False, to_process, ALL)
        compare(cluster, tini(), False, to_group, FORWARDED_BY_TINI)


@traits(tier='extended')
def test_signals_at_a_terminal() -> None:
    with Cluster(1) as cluster:
        compare(cluster, FLOCK_EXEC, True, by_terminal, [*KEYS, signal.SIGWINCH])
        compare(cluster, FLOCK_EXEC, True, to_group, ALL)
        compare(cluster, FLOCK_EXEC, True, to_process, ALL)
        compare(cluster, tini(), True, to_process, FORWARDED_BY_TINI)


def test_a_command_that_leaves_the_process_group_still_gets_the_signals_of_the_terminal() -> None:
    numbers: list[int] = [signal.SIGINT, signal.SIGQUIT, signal.SIGWINCH]
    with Cluster(1) as cluster:
        for send in by_terminal, to_process:
            assert receivers(cluster, [*lock_run(), 'setsid'], True, send, numbers) == receivers(cluster, FLOCK_EXEC, True, send, numbers)


def test_ctrl_z_leaves_nothing_suspended_if_no_shell_could_resume_it() -> None:
    with Cluster(1) as cluster, session([*lock_run(), 'setsid', *PROBE], environment(cluster), cluster.base) as run:
        for role in ROLES:
            run.expect(f'{role} is')
        by_terminal(run, signal.SIGTSTP)
        for role in 'command', 'child':
            run.expect(f'{role} {signal.SIGCONT:d}\n')


def test_a_request_to_stop_resumes_a_suspended_command() -> None:
    script = 'trap "exit 7" TERM INT; sleep 300 & echo command $$; wait'
    with Cluster(1) as cluster:
        for number in signal.SIGTERM, signal.SIGINT:
            with session([*lock_run(), 'sh', '-c', script], environment(cluster), cluster.base, False) as run:
                command = int(run.expect(r'command (\d+)\n'))
                to_group(run, signal.SIGTSTP)
                wait_for('the command to be suspended', functools.partial(is_suspended, command))
                to_group(run, number)
                assert run.child.wait(30 * SLOW) == 7


def test_lock_run_dies_of_sigint_only_if_ctrl_c_has_killed_the_command() -> None:
    """A shell leaves a loop only if its child has died of the signal."""
    dies, exits = 'echo ready; exec sleep 300', 'trap "exit 130" INT; sleep 300 & echo ready; wait'
    cases = [(True, by_terminal, dies, -signal.SIGINT), (True, by_terminal, exits, 130), (True, to_group, dies, 130), (False, to_group, dies, 130)]
    with Cluster(1) as cluster:
        for has_terminal, send, script, code in cases:
            with session([*lock_run(name='job'), 'sh', '-c', script], environment(cluster), cluster.base, has_terminal) as run:
                run.expect('ready')
                send(run, signal.SIGINT)
                assert run.child.wait(30 * SLOW) == code, (has_terminal, send, script)
                assert not lock_info(cluster.nodes[0], 'job')['holders']


def test_the_option_signals_the_whole_group() -> None:
    numbers: list[int] = [signal.SIGHUP, signal.SIGINT, signal.SIGUSR1, signal.SIGWINCH, signal.SIGTERM]
    with Cluster(1) as cluster:
        for has_terminal in False, True:
            expected = receivers(cluster, tini('-g'), has_terminal, to_process, numbers)
            expected[signal.SIGTERM].append('apart')
            assert receivers(cluster, lock_run('--signal-group'), has_terminal, to_process, numbers) == expected


def test_a_hangup_reaches_the_command_once() -> None:
    log = ['sh', '-c', 'exec "$@" >log', 'sh']
    with Cluster(1) as cluster:
        path = pathlib.Path(cluster.base, 'log')
        for wrapper in FLOCK_EXEC, lock_run():
            path.write_text('')
            with session([*wrapper, *log, *PROBE], environment(cluster), cluster.base) as run:
                wait_for('the probe', lambda: path.read_text().count(' is ') == 3)
                run.hang_up()
                wait_for('the signals', lambda: f'command {signal.SIGCONT:d}\n' in path.read_text())
                to_process(run, LAST)
                wait_for('the last signal', lambda: f'command {LAST:d}\n' in path.read_text())
                assert path.read_text().splitlines()[3:] == [f'command {number:d}' for number in (signal.SIGHUP, signal.SIGCONT, LAST)]


def test_exit_codes_and_inherited_dispositions() -> None:
    def outcome(command: list[str]) -> tuple[int, str]:
        with session(command, environment(cluster), cluster.base, False) as run:
            code = run.child.wait(30 * SLOW)
            os.write(run.slave, b'end\n')
            return code, run.expect(r'(?s)(.*)end\n')

    inherit = ['env', '--ignore-signal=HUP,INT,TSTP,PIPE', '--block-signal=USR1']
    status = ['grep', '-E', 'SigBlk|SigIgn', '/proc/self/status']
    with Cluster(1) as cluster:
        for before, command in ([], status), (inherit, status), ([], ['sh', '-c', 'exit 7']), ([], ['sh', '-c', 'kill -USR2 $$']):
            assert outcome([*before, *lock_run(), *command]) == outcome([*before, *FLOCK, *command]), command


def test_only_a_request_to_stop_ends_the_descendants() -> None:
    script = 'env --default-signal sleep 300 & trap "exit 0" HUP INT QUIT TERM USR1 WINCH; echo daemon $!; wait'
    cases = [([], signal.SIGTERM, True), ([], signal.SIGINT, True), ([], signal.SIGQUIT, True), ([], signal.SIGHUP, True),
             ([], signal.SIGUSR1, False), ([], signal.SIGWINCH, False), (['env', '--ignore-signal=HUP'], signal.SIGHUP, False)]
    with Cluster(1) as cluster:
        for before, number, ends in cases:
            command = [*before, *lock_run('--release-with-command'), 'env', '--default-signal', 'sh', '-c', script]
            with session(command, environment(cluster), cluster.base, False) as run:
                daemon = int(run.expect(r'daemon (\d+)\n'))
                to_process(run, number)
                assert run.child.wait(30 * SLOW) == 0
                assert has_ended(daemon) == ends, number


@contextlib.contextmanager
def shell(cluster: Cluster) -> Iterator[Session]:
    """Yields an interactive shell that reports the changes of its jobs at once."""
    env = {**environment(cluster), 'PS1': '', 'HISTFILE': '/dev/null', 'LC_ALL': 'C'}
    with session(['bash', '--norc', '--noediting', '-i', '-b'], env, cluster.base) as bash:
        yield bash


def test_prompts_pipelines_and_job_control() -> None:
    asks = """sh -c 'echo asks $$; read answer </dev/tty; echo "got $answer $(cat)"'"""
    with Cluster(1) as cluster:
        for wrapper in map(shlex.join, (FLOCK, lock_run())):
            with shell(cluster) as bash:
                bash.type(f'echo data | {wrapper} {asks}\n')
                bash.expect('asks')
                bash.type('secret\n')
                bash.expect('got secret data')

                # A pager reads the terminal while the command runs.
                bash.type(f'{wrapper} sh -c "echo page; exec sleep 300" | (read first; echo $first 1; read key </dev/tty; echo key $key; cat)\n')
                bash.expect('page 1')
                bash.type('q\n')
                bash.expect('key q')
                bash.type('\x03echo codes ${PIPESTATUS[0]}\n')
                bash.expect('codes 130')

                bash.type(f'echo data | {wrapper} {asks}\n')
                command = int(bash.expect(r'asks (\d+)\n'))
                bash.type('\x1a')
                bash.expect('Stopped')
                wait_for('the command to be suspended', functools.partial(is_suspended, command))

                # In the background, the prompt suspends the job again.
                bash.type('bg; wait %%; jobs -l\n')
                bash.expect(r'Stopped \(tty input\)')
                bash.type('fg; echo code $?\nlater\n')
                bash.expect('got later data')
                bash.expect('code 0')


def test_job_control_of_a_command_that_leaves_the_process_group() -> None:
    command = ['timeout', '300', 'sh', '-c', 'echo child $$ of $PPID; exec sleep 300']
    with Cluster(1) as cluster:
        for rest, end in ('\n', lambda bash: bash.type('\x03')), (' | cat\n', Session.hang_up):
            name = uuid.uuid4().hex
            with shell(cluster) as bash:
                bash.type(shlex.join([*lock_run(name=name), *command]) + rest)
                pids = [int(pid) for pid in bash.expect(r'child (\d+ of \d+)\n').split(' of ')]
                bash.type('\x1a')
                bash.expect('Stopped')
                wait_for('the suspension', lambda pids=pids: all(map(is_suspended, pids)))
                bash.type('fg\n')
                wait_for('both to resume', lambda pids=pids: not any(map(is_suspended, pids)))
                end(bash)
                wait_for('both to end', lambda pids=pids: all(map(has_ended, pids)))
                wait_for('the release', lambda name=name: not lock_info(cluster.nodes[0], name)['holders'])


def test_job_control_after_the_command_has_exited() -> None:
    with Cluster(1) as cluster, shell(cluster) as bash:
        bash.type(shlex.join([*lock_run(), 'sh', '-c', 'setsid sleep 300 & echo daemon $!']) + '\n')
        daemon = int(bash.expect(r'daemon (\d+)\n'))
        bash.expect('until its descendants have exited')
        bash.type('\x1a')
        bash.expect('Stopped')
        wait_for('the suspension', lambda: is_suspended(daemon))
        bash.type('fg\n')
        wait_for('the resumption', lambda: not is_suspended(daemon))
        bash.type('\x03echo code $?\n')
        assert bash.expect(r'code (\d+)\n') == '130' and has_ended(daemon)


def test_no_process_runs_while_the_renewals_are_suspended() -> None:
    script = """sh -c 'trap "" TSTP TTIN TTOU; echo deaf $$; exec sleep 300' & echo command $$; wait"""
    with Cluster(1) as cluster, shell(cluster) as bash:
        bash.type(shlex.join([*lock_run(), 'sh', '-c', script]) + ' & echo run $!\n')
        run, command, deaf = pids = [int(bash.expect(rf'{name} (\d+)\n')) for name in ('run', 'command', 'deaf')]
        for kill, number in (os.killpg, signal.SIGTSTP), (os.kill, signal.SIGTTIN), (os.kill, signal.SIGTTOU):
            kill(run, number)
            wait_for(f'the suspension by {number!r}', lambda: all(map(is_suspended, pids)))
            os.kill(command, signal.SIGCONT)
            wait_for('the command to be suspended again', lambda: is_suspended(command))
            kill(run, signal.SIGCONT)
            wait_for('all to resume', lambda: not any(map(is_suspended, pids)))
        os.killpg(run, signal.SIGKILL)
        wait_for('all to end', lambda: has_ended(command) and has_ended(deaf))


@traits(tier='extended')
def test_a_suspended_command_does_not_resume_without_its_lock() -> None:
    def has_pending_sigterm(pid: int) -> bool:
        pending = pathlib.Path(f'/proc/{pid}/status').read_text().partition('ShdPnd:')[2].split()[0]
        return bool(int(pending, 16) >> signal.SIGTERM - 1 & 1)

    with Cluster(1) as cluster, shell(cluster) as bash:
        wrapper = [PROGRAM, 'lock', 'run', 'job', '--ttl', str(int(4000 * SLOW)), '--']
        bash.type(shlex.join([*wrapper, 'sh', '-c', 'echo command $$; read line; touch unprotected']) + '\n')
        command = int(bash.expect(r'command (\d+)\n'))
        bash.type('\x1a')
        bash.expect('Stopped')
        acquire(cluster.nodes[0].client(timeout=60), 'job', 'WAIT', 50000)
        wait_for('SIGTERM', lambda: has_pending_sigterm(command))
        bash.type('fg >/dev/null; echo code $?\n\n')
        assert bash.expect(r'code (\d+)\n') == '5' and not pathlib.Path(cluster.base, 'unprotected').exists()


@traits(tier='extended')
def test_a_closed_error_output_does_not_signal_the_command() -> None:
    """The warning about the lost lock raises SIGPIPE in `lock run`."""
    closed = [sys.executable, '-c', 'import os, sys; r, w = os.pipe(); os.dup2(w, 2); os.execvp("env", ["env", "--default-signal", *sys.argv[1:]])']
    wrapper = [PROGRAM, 'lock', 'run', 'job', '--warn', '--ttl', str(int(2000 * SLOW)), '--']
    with Cluster(1) as cluster, session([*closed, *wrapper, *PROBE], environment(cluster), cluster.base, False) as run:
        run.expect('command is')
        assert lock_info(cluster.nodes[0], 'job')['holders']
        os.kill(run.child.pid, signal.SIGSTOP)
        acquire(cluster.nodes[0].client(timeout=60), 'job', 'WAIT', 50000)
        os.kill(run.child.pid, signal.SIGCONT)
        to_process(run, LAST)
        run.expect(f'command {LAST:d}\n')
        assert not run.find(f'command {signal.SIGPIPE:d}\n')


def test_queue_work_at_a_terminal() -> None:
    # The job starts no program until the gate opens, because a shell whose child is suspended before its exec never shows
    # as suspended itself. It then runs long enough for a worker that wrongly ends it on Ctrl-C to do so.
    job = 'exec 3<>gate; echo job $$; read line <&3; sleep 0.1; echo finished'
    with Cluster(1) as cluster, shell(cluster) as bash:
        gate = pathlib.Path(cluster.base, 'gate')
        os.mkfifo(gate)
        fill(cluster, 'jobs', ['read answer </dev/tty', job], 'MAXDELIVER', 1)
        bash.type(f'{PROGRAM} queue work jobs --timeout 30s --visibility 1h sh\n')
        command = int(bash.expect(r'job (\d+)\n'))
        assert 'terminal' in dead_letters(cluster, 'jobs')['read answer </dev/tty']
        bash.type('\x1a')
        bash.expect('Stopped')
        wait_for('the job to be suspended', lambda: is_suspended(command))
        bash.type('fg >/dev/null; echo code $?\n')
        wait_for('the job to resume', lambda: not is_suspended(command))
        bash.type('\x03')
        with gate.open('r+b', buffering=0) as pipe:
            pipe.write(b'\n')
        bash.expect('finished')
        bash.expect('code 0')
