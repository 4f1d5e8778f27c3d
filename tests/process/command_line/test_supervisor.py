"""Tests how `lock run` and `queue work` stop a command's descendants, and how `lock run` waits for its lock."""
import contextlib
import os
import pathlib
import pty
import signal
import subprocess
import sys

from command_line.test_cli_work import background, dead_letters, fill, has_ended
from harness import BINARY, SLOW, Cluster, Skip, acquire, retry, wait_for, wait_raised
from resp import as_map
from support.programs import Process
from test_cli import environment, synaxis
from traits import traits

TRAITS = traits(pbft=True)

PROGRAM = os.path.abspath(BINARY)
STUBBORN = """sh -c 'trap "" TERM INT HUP; echo ran $$; exec sleep 300'"""
# This starts four programs: a child, an orphan in another session, one in another process group, and a suspended one.
SCRIPT = f"""echo supervisor $PPID; {STUBBORN} & (setsid {STUBBORN} &); timeout 300 {STUBBORN} &
             sh -c 'echo ran $$; kill -STOP $$; exec sleep 300' & wait"""


def started(process, count=4):
    wait_for('the programs', lambda: len(process.jobs('ran')) == count)
    return process.jobs('ran')


def parent_of(pid):
    return int(pathlib.Path(f'/proc/{pid}/stat').read_text().rpartition(')')[2].split()[1])


def children_of(pid):
    found = []
    for name in filter(str.isdigit, os.listdir('/proc')):
        with contextlib.suppress(OSError, IndexError):
            found += [int(name)] * (parent_of(name) == pid)
    return found


def lock_info(node, name):
    with node.client(3) as client:
        return as_map(retry(client.cmd, 'LOCK.INFO', name))


def test_descendants_end_before_the_lock_is_released():
    with Cluster(1) as cluster:
        for name, victim, number, code in (('term', 'run', signal.SIGTERM, 143), ('script', 'script', signal.SIGKILL, 137),
                                           ('supervisor', 'supervisor', signal.SIGKILL, 1), ('guard', 'guard', signal.SIGKILL, 1)):
            with background(cluster, 'lock', 'run', name, '--ttl', '1h', '--grace', '100ms', 'sh', '-c', 'echo script $$;' + SCRIPT) as run:
                programs = started(run)
                (supervisor,), (script,) = run.jobs('supervisor'), run.jobs('script')
                assert supervisor != run.child.pid
                os.kill({'run': run.child.pid, 'script': script, 'supervisor': supervisor, 'guard': parent_of(supervisor)}[victim], number)
                acquire(cluster.nodes[0].client(timeout=60), name, 'WAIT', 50000)
                assert all(map(has_ended, programs)), name
                assert run.child.wait(30 * SLOW) == code, name


def test_descendants_end_when_the_caller_is_killed():
    with Cluster(1) as cluster:
        for kill in os.kill, os.killpg:
            fill(cluster, kill.__name__, ['x'])
            for command in ('lock', 'run'), ('queue', 'work'):
                with background(cluster, *command, kill.__name__, '--grace', '50ms', 'sh', '-c', SCRIPT) as run:
                    programs = started(run) | run.jobs('supervisor')
                    kill(run.child.pid, signal.SIGKILL)
                    wait_for('the programs to end', lambda programs=programs: all(map(has_ended, programs)))


@traits(tier='extended')
def test_expiry_cuts_the_grace_period_short():
    with Cluster(1) as cluster:
        lease_ms = int(8000 * SLOW)
        fill(cluster, 'jobs', ['x'], 'VISIBILITY', lease_ms)
        command = '--grace', '5m', 'sh', '-c', SCRIPT
        with (background(cluster, 'lock', 'run', 'job', '--ttl', lease_ms, *command) as run,
              background(cluster, 'queue', 'work', 'jobs', *command) as worker):
            programs = started(run) | started(worker)
        wait_for('the programs to end', lambda: all(map(has_ended, programs)), 40)


@traits(tier='extended')
def test_descendants_end_when_the_lock_is_lost():
    with Cluster(1) as cluster, background(cluster, 'lock', 'run', 'job', '--ttl', int(6000 * SLOW), '--grace', '50ms', 'sh', '-c', SCRIPT) as run:
        programs = started(run)
        cluster.nodes[0].client().cmd('LOCK.FORCE', 'job', 'REASON', 'test')
        assert run.child.wait(30 * SLOW) == 5
        assert all(map(has_ended, programs))


@traits(tier='extended')
def test_descendants_end_when_the_caller_hangs():
    with Cluster(1) as cluster, background(cluster, 'lock', 'run', 'job', '--ttl', int(4000 * SLOW), '--grace', '50ms', 'sh', '-c', SCRIPT) as run:
        programs = started(run)
        os.kill(run.child.pid, signal.SIGSTOP)
        wait_for('the programs to end', lambda: all(map(has_ended, programs)))
        os.kill(run.child.pid, signal.SIGCONT)
        assert run.child.wait(30 * SLOW) == 5


def test_a_loss_between_renewals_gets_a_warning():
    """The exit code stays 0, because a script may release its own lock, which looks the same."""
    with Cluster(1) as cluster:
        done = synaxis(cluster, 'lock', 'run', 'job', '--ttl', '1h', '--', PROGRAM, 'lock', 'force', 'job', '--reason', 'x')
        assert done.returncode == 0 and 'was lost' in done.stderr, done


def test_a_command_may_outlast_a_forwarded_signal_and_keeps_its_exit_code():
    script = 'trap "echo draining; read line; exit 7" TERM; kill $PPID; while :; do sleep 0.05; done'
    with Cluster(1) as cluster, background(cluster, 'lock', 'run', 'job', '--grace', 0, 'sh', '-c', script) as run:
        wait_for('the signal', lambda: 'draining' in run.text())
        assert lock_info(cluster.nodes[0], 'job')['holders']
        run.child.stdin.close()
        assert run.child.wait(30 * SLOW) == 7


def test_daemons_and_other_jobs_are_left_alone():
    daemon = 'sleep 300 >/dev/null 2>&1 & echo daemon $!'
    with Cluster(1) as cluster:
        daemons = {int(synaxis(cluster, 'lock', 'run', 'job', '--grace', 0, '--release-with-command', 'sh', '-c', daemon).stdout.split()[1])}
        fill(cluster, 'jobs', [daemon, '(sleep 300 & echo neighbour $!); sleep 300', 'echo script $$;' + SCRIPT], 'MAXDELIVER', 1)
        with background(cluster, 'queue', 'work', 'jobs', '-c', 3, '--grace', 0, '--release-with-command', 'sh') as worker:
            programs = started(worker)
            daemons |= wait_for('the daemon', lambda: worker.jobs('daemon'))
            neighbours = wait_for('the other job', lambda: worker.jobs('neighbour'))
            os.kill(*worker.jobs('script'), signal.SIGKILL)
            wait_for('the failure', lambda: dead_letters(cluster, 'jobs'))
            assert all(map(has_ended, programs)) and not any(map(has_ended, daemons | neighbours))
            for pid in daemons:
                os.kill(pid, signal.SIGKILL)


def test_a_command_has_its_terminal_until_ctrl_c_or_a_hangup():
    with Cluster(1) as cluster:
        for number in signal.SIGINT, signal.SIGHUP:
            master, slave = pty.openpty()
            # A session leader acquires the first terminal that it opens.
            command = ['env', '--default-signal', 'sh', '-c', f'exec "$@" <>{os.ttyname(slave)}', 'sh',
                       PROGRAM, 'lock', 'run', 'job', '--grace', '50ms', 'sh', '-c', 'read line </dev/tty || exit;' + SCRIPT]
            with open(master, 'wb', 0) as keyboard, open(slave, 'rb'), Process(command, environment(cluster)) as run:
                keyboard.write(b'go\n')
                programs = started(run)
                if number == signal.SIGINT:
                    keyboard.write(b'\x03')
                else:
                    keyboard.close()
                assert run.child.wait(30 * SLOW) == (-number if number == signal.SIGINT else 128 + number)
                assert all(map(has_ended, programs))


def test_ctrl_z_suspends_all_descendants():
    def is_suspended(pid):
        return ') T ' in pathlib.Path(f'/proc/{pid}/stat').read_text()

    # As under a shell, the job has its own process group, and a parent in the same session.
    shell = [sys.executable, '-c', 'import os, subprocess, sys; subprocess.run(sys.argv[1:], preexec_fn=os.setpgrp)']
    script = f'{STUBBORN} & setsid {STUBBORN} & timeout 300 {STUBBORN} & wait'
    command = ['env', '--default-signal', *shell, PROGRAM, 'lock', 'run', 'job', '--ttl', '1h', '--grace', '0', 'sh', '-c', script]
    with Cluster(1) as cluster, Process(command, environment(cluster)) as parent:
        programs = started(parent, 3)
        (run,) = children_of(parent.child.pid)
        try:
            os.kill(run, signal.SIGTSTP)
            wait_for('the suspension', lambda: all(map(is_suspended, {run, *programs})))
            os.kill(run, signal.SIGCONT)
            wait_for('the programs to resume', lambda: not any(map(is_suspended, programs)))
        finally:
            os.kill(run, signal.SIGKILL)


def test_as_process_1():
    unshare = ['unshare', '--map-root-user', '--pid', '--kill-child']
    if subprocess.run([*unshare, '--mount-proc', 'true'], capture_output=True, check=False).returncode:
        raise Skip('PID namespaces are not available')
    with Cluster(1) as cluster:
        # LeakSanitizer needs the /proc of its own namespace.
        env = {**environment(cluster), 'LSAN_OPTIONS': 'detect_leaks=0'}
        for proc in ['--mount-proc'], []:
            command = [*unshare, *proc, PROGRAM, 'lock', 'run', f'job{len(proc)}', '--grace', '50ms', 'sh', '-c', SCRIPT]
            with Process(command, env) as holder:
                started(holder)
                with Process(command, env) as candidate:
                    wait_for('the wait', lambda: 'waiting' in candidate.text())
                    for run in candidate, holder:
                        os.kill(*children_of(run.child.pid), signal.SIGTERM)
                        assert run.child.wait(30 * SLOW) == 143
        fill(cluster, 'jobs', ['(sleep 0.2; echo ran 1) &'])
        with Process([*unshare, '--mount-proc', PROGRAM, 'queue', 'work', 'jobs', 'sh'], env) as worker:
            started(worker, 1)
            wait_for('the daemon to be reaped', lambda: not children_of(*children_of(worker.child.pid)))


@traits(tier='extended')
def test_candidates_wait_through_outages():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        held = acquire(node.client(), 'primary', 'TTL', 3600000)
        words = 'lock', 'run', 'primary', '--ttl', '10s'
        with background(cluster, *words, 'true') as unlimited, background(cluster, *words, '--wait', '1h', 'true') as limited:
            for stop in node.terminate, node.kill, node.terminate, node.kill:
                wait_for('both candidates', lambda: len(lock_info(node, 'primary')['waiters']) == 2)
                stop()
                assert synaxis(cluster, *words, 'true').returncode == 3
                node.start()
                cluster.wait_ready()
            assert synaxis(cluster, *words, '--wait', '100ms', 'true').returncode == 4
            retry(node.client().cmd, 'LOCK.RELEASE', 'primary', held['lock_id'])
            assert [run.child.wait(60 * SLOW) for run in (unlimited, limited)] == [0, 0]


def test_a_second_run_of_an_owner_waits_unless_it_is_nested():
    def lock_run(name, *options):
        return 'lock', 'run', name, '--owner', 'ann', *options, '--'
    with Cluster(1) as cluster:
        wait_raised(cluster)
        with background(cluster, *lock_run('a'), PROGRAM, *lock_run('b'), PROGRAM, *lock_run('a'), 'sh', '-c', 'echo ran 1; cat') as nested:
            started(nested, 1)
            for options in ['--once'], ['--wait', '0'], ['--wait', '300ms']:
                assert synaxis(cluster, *lock_run('a', *options), 'true').returncode == 4, options
            # The descendant of an earlier run has inherited a token that no longer holds the lock.
            stale = subprocess.run([PROGRAM, *lock_run('a', '--wait', '0'), 'true'], capture_output=True, check=False,
                                   env={**environment(cluster), 'SYNAXIS_HELD_LOCKS': '[1 a]'})
            assert stale.returncode == 4, stale
            with background(cluster, *lock_run('a'), 'echo', 'ran', '2') as second:
                wait_for('the second run to wait', lambda: 'SYNAXIS_HELD_LOCKS' in second.text())
                assert not second.jobs('ran')
                nested.child.stdin.close()
                assert nested.child.wait(30 * SLOW) == 0 and second.child.wait(30 * SLOW) == 0
                started(second, 1)
        assert not lock_info(cluster.nodes[0], 'a')['holders']


def test_a_nested_run_does_not_enter_the_lock_of_another_owner():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        retry(cluster.nodes[0].client().cmd, 'LOCK.ACQUIRE', 'a', 'SHARED', 'OWNER', 'bob', 'TTL', 600000)
        shared = 'lock', 'run', 'a', '--mode', 'shared', '--wait', '0', '--owner'
        for inner, code in ('ann', 0), ('bob', 4):
            done = synaxis(cluster, *shared, 'ann', '--', PROGRAM, *shared, inner, 'true')
            assert done.returncode == code, done


SLEEPER = "sh -c 'echo ran $$; exec sleep 300'"
LEFT_BEHIND = {'background': f'{SLEEPER} & exit 7', 'setsid': f'setsid --fork {SLEEPER}; exit 7', 'double-fork': f'({SLEEPER} &); exit 7'}


def left_behind(process):
    """Returns the ID of the descendant that outlives the command, once the wait for it has been announced."""
    wait_for('the announcement', lambda: 'until its descendants have exited' in process.text())
    return min(started(process, 1))


def test_the_lock_is_held_until_the_last_descendant_has_exited():
    with Cluster(1) as cluster:
        for name, script in LEFT_BEHIND.items():
            with background(cluster, 'lock', 'run', name, '--ttl', '1h', 'sh', '-c', script) as run:
                program = left_behind(run)
                assert synaxis(cluster, 'lock', 'run', name, '--wait', '0', 'true').returncode == 4
                os.kill(program, signal.SIGKILL)
                assert run.child.wait(30 * SLOW) == 7 and not lock_info(cluster.nodes[0], name)['holders']
        assert synaxis(cluster, 'lock', 'run', 'plain', 'true').stderr == ''


def test_awaited_descendants_never_run_without_the_lock():
    with Cluster(1) as cluster:
        for name, ttl, code in ('term', '1h', 143), ('kill', '1h', -signal.SIGKILL), ('lost', f'{3 * SLOW}s', 5):
            with background(cluster, 'lock', 'run', name, '--ttl', ttl, 'sh', '-c', LEFT_BEHIND['setsid']) as run:
                program = left_behind(run)
                if name == 'lost':
                    retry(cluster.nodes[0].client().cmd, 'LOCK.FORCE', name, 'REASON', 'a test')
                else:
                    run.child.send_signal(signal.SIGTERM if name == 'term' else signal.SIGKILL)
                assert run.child.wait(30 * SLOW) == code, run.text()
                wait_for('the end of the descendant', lambda program=program: has_ended(program))


def test_a_message_is_held_until_the_last_descendant_has_exited():
    with Cluster(1) as cluster:
        def in_flight():
            return as_map(retry(client.cmd, 'QUEUE.LAG', 'jobs', 'GROUP', 'workers'))['in_flight']

        client = cluster.nodes[0].client(3)
        retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', 'job')
        with background(cluster, 'queue', 'work', 'jobs', '--count', 1, 'sh', '-c', f'{SLEEPER} &') as worker:
            program = left_behind(worker)
            assert in_flight() == 1
            os.kill(program, signal.SIGKILL)
            assert worker.child.wait(30 * SLOW) == 0 and in_flight() == 0
