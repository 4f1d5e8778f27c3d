"""Starts, replaces and kills the processes of the worker command (docs/internals/libraries.md, "Tasks")."""
import argparse
import atexit
import contextlib
import glob
import math
import multiprocessing
import multiprocessing.connection
import signal
import sys
import threading
from collections.abc import Callable, Iterable
from typing import Any

from ._channel import Kind, request
from ._delivery import Delivery
from ._errors import Error
from ._handling import time_limit_error
from ._outcome import DeadLetter
from ._process_group import kill_group, reap_orphans
from ._protocol import Command
from ._runtime import run
from ._signals import ECHO_TIME, catch
from ._task_options import GROUP
from ._task_run import RunningJob, log
from ._tasks import Tasks
from ._time import DAY, TICK, milliseconds, now
from ._worker import CONCURRENCY_MAX, VISIBILITY_MIN
from ._worker_process import EXIT_FATAL, JobReport, load, serve

SILENCE_MIN = 1.0  # A process that has sent nothing for this long cannot deal with an overdue job itself.
RESTART_PAUSE = 1.0  # the wait before a process that has died is replaced
REQUEST_TIMEOUT = 5.0
THREAD_NAME = 'synaxis-supervisor'
PROCESSES_FACTOR = 3  # With those that retire, there are at most this many times --processes.


def _number(kind: Callable[[str], float], least: float, most: float) -> Callable[[str], float]:
    def number(text: str) -> float:
        if not least <= (value := kind(text)) <= most:
            raise argparse.ArgumentTypeError(f'must be from {least} to {most}')
        return value
    return number


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Adds the flags that supervise() needs."""
    add, count = parser.add_argument, _number(int, 1, 10**9)
    add('--queues', type=lambda text: text.split(','), metavar='A,B',
        help='the queues to serve (default: those of all tasks and schedules)')
    add('--processes', type=_number(int, 1, 1024), default=1, metavar='N', help='the processes to run (default: 1)')
    add('--concurrency', type=_number(int, 1, CONCURRENCY_MAX), default=1, metavar='N',
        help='the jobs that each process runs at once for each queue (default: 1)')
    add('--max-memory', type=count, metavar='MIB', help='replace a process that uses more memory')
    add('--max-jobs', type=count, metavar='N', help='replace a process after this many jobs')
    add('--grace', type=_number(float, 0, 365 * DAY), default=25, metavar='SECONDS',
        help='how long jobs may finish after SIGINT, SIGTERM or SIGHUP (default: 25)')
    add('--visibility', type=_number(float, VISIBILITY_MIN, DAY), metavar='SECONDS',
        help="how soon jobs run again if this machine fails (default: the topic's visibility timeout)")
    add('--until-empty', action='store_true', help='exit once no job is ready, running or waiting for a retry')


def supervise(loader: Callable[[], Tasks], options: dict[str, Any]) -> int:
    """Runs the worker command, and returns its exit code. Each process calls `loader`, which must be picklable."""
    names = ('queues', 'processes', 'concurrency', 'max_memory', 'max_jobs', 'grace', 'visibility', 'until_empty',
             'log_level', 'logger')
    return _Supervisor(loader, {name: options.get(name) for name in names}).run()


def _cpu_by_thread(pid: int | None) -> dict[int, int]:
    """Returns the clock ticks that each thread of a process has used, or nothing where there is no /proc."""
    ticks = {}
    for path in glob.glob(f'/proc/{pid}/task/*/stat'):
        with contextlib.suppress(OSError, IndexError), open(path, 'rb') as stream:
            fields = stream.read().rpartition(b')')[2].split()
            ticks[int(path.split('/')[4])] = int(fields[11]) + int(fields[12])
    return ticks


def _start(function: Callable[..., object], *arguments: object) -> None:
    """Calls a function on a thread, for which the supervisor waits before it exits."""
    threading.Thread(target=function, args=arguments, name=THREAD_NAME, daemon=True).start()


class _Child:
    """A worker process, and what it has reported."""

    def __init__(self, loader: Callable[[], Tasks], settings: dict[str, Any]) -> None:
        # A fresh interpreter inherits neither database connections nor the threads of a tracing library.
        context = multiprocessing.get_context('spawn')
        self.pipe, its_end = context.Pipe(duplex=False)
        self.process = context.Process(target=serve, args=(loader, settings, its_end))
        self.process.start()
        its_end.close()
        assert self.process.pid
        self.pid = self.process.pid
        self.held: dict[str, dict[bytes, float]] = {}  # the visibility timeouts by topic and receipt
        self.names: dict[str, list[str]] = {}  # the consumers by topic
        self.timed: dict[tuple[str, bytes], tuple[float, JobReport]] = {}  # with their deadlines, by topic and receipt
        self.last: dict[tuple[str, bytes], JobReport] = {}  # The topic's own limit allows these no further delivery.
        self.heard_at = self.extended_at = now()
        self.kill_at = math.inf
        self.is_retiring = self.is_hung = self.has_leaked = self.has_ended = False
        self._grace = settings['grace']
        self._ticks: dict[int, int] | None = None  # These were read when the process had become silent.

    def read(self) -> None:
        with contextlib.suppress(EOFError, OSError):
            while self.pipe.poll():
                self._apply(*self.pipe.recv())
                self.heard_at, self._ticks = now(), None

    def _apply(self, kind: str, *details: Any) -> None:
        if kind == 'holds':
            self.held, self.names = details
            self.last = {key: job for key, job in self.last.items() if key[1] in self.held[key[0]]}
        elif kind == 'last':
            self.last[details[0], details[1]] = details[2]
        elif kind == 'leaks':
            self.has_leaked = True
        elif kind == 'received':
            self.held.setdefault(details[0], {}).update(details[1])
            self.names[details[0]] = details[2]
        elif kind == 'timed' and details[2]:
            self.timed[details[0], details[1]] = now() + details[2].time_limit, details[2]
        elif kind == 'timed':
            self.timed.pop((details[0], details[1]), None)
        elif kind == 'abandons':  # The process has failed that job itself.
            self.timed.pop((details[0], details[1]), None)
            self.is_hung = True
        elif kind == 'stuck':
            self.kill_at = now()
        elif kind == 'retires':
            log.warning('the process %d is being replaced, because %s', self.process.pid, details[0])
            self.is_retiring = True
        else:
            self.has_ended, self.kill_at = True, min(self.kill_at, now() + self._grace)  # A thread may delay its exit.

    def is_due(self) -> bool:
        """Returns True if the process has had its time, or if an abandoned job may have taken the GIL since."""
        return now() >= self.kill_at or (self.is_hung and now() >= self.heard_at + SILENCE_MIN + self._grace)

    def overrunning(self) -> list[tuple[bytes, JobReport]]:
        """Returns the jobs for which a silent process must be killed.

        If the thread that has used the most CPU during the silence runs a job with a time limit, it has the GIL, and
        only that job counts. Otherwise every job does that has passed its limit.
        """
        if not self.timed or now() < self.heard_at + SILENCE_MIN / 2:
            return []
        if self._ticks is None:
            self._ticks = _cpu_by_thread(self.process.pid)
        if now() < self.heard_at + SILENCE_MIN or now() < min(deadline for deadline, _ in self.timed.values()):
            return []
        used = {thread: ticks - self._ticks.get(thread, 0) for thread, ticks in _cpu_by_thread(self.process.pid).items()}
        busiest = max(used, key=used.__getitem__) if any(used.values()) else None
        suspects = {key: entry for key, entry in self.timed.items() if entry[1].thread_id == busiest} or self.timed
        return [(receipt, job) for (_, receipt), (deadline, job) in suspects.items() if now() >= deadline]


class _Supervisor:
    def __init__(self, loader: Callable[[], Tasks], settings: dict[str, Any]) -> None:
        self._loader = loader
        self._settings = settings
        self._app = load(loader, settings)
        self._children: list[_Child] = []
        self._wanted: int = settings['processes']
        self._exit_code = 0
        self._signalled_at = math.inf
        self._start_at = -math.inf
        self._is_stopping = self._is_full = self._is_impatient = False

    def run(self) -> int:
        numbers = [signal.SIGINT, signal.SIGTERM]
        if sys.platform != 'win32' and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # nohup has not been used.
            numbers.append(signal.SIGHUP)
        catch(numbers, self._on_signal)
        for number in numbers:  # Python removes its handlers before it exits, and an echo would change the exit code.
            atexit.register(signal.signal, number, signal.SIG_IGN)
        log.info('serving %s with %d processes, each at concurrency %d', ', '.join(self._app._queues(self._settings['queues'])),
                 self._wanted, self._settings['concurrency'])
        try:
            while self._wanted or self._children:
                if (self._signalled_at < math.inf or self._exit_code) and not self._is_stopping:
                    self._stop()
                while self._may_start():
                    self._children.append(_Child(self._loader, self._settings))
                multiprocessing.connection.wait([child.pipe for child in self._children], TICK)
                for child in list(self._children):
                    self._check(child)
                reap_orphans({child.pid for child in self._children})
        finally:
            for child in self._children:
                child.process.terminate()
        deadline = now() + self._settings['grace'] + REQUEST_TIMEOUT  # A failure hook may never return.
        for thread in threading.enumerate():
            if thread.name == THREAD_NAME:
                thread.join(deadline - now())
        return self._exit_code

    def _may_start(self) -> bool:
        serving = sum(not child.is_retiring for child in self._children)
        has_room = len(self._children) < PROCESSES_FACTOR * self._settings['processes']
        if serving < self._wanted and not (has_room or self._is_full):
            log.warning('no process is replaced until one of the %d that retire has ended', len(self._children) - serving)
            # Jobs may wait for ever for a hung one. The newest such process gives way, so that older ones can finish.
            for newest in [child for child in self._children if child.is_hung][-1:]:
                newest.kill_at = min(newest.kill_at, now() + self._settings['grace'])
        self._is_full = serving < self._wanted and not has_room
        return serving < self._wanted and has_room and now() >= self._start_at

    def _on_signal(self, _: int) -> None:
        self._signalled_at = min(self._signalled_at, now())
        self._is_impatient = now() >= self._signalled_at + ECHO_TIME

    def _stop(self) -> None:
        log.info('stopping: running jobs have %g s to finish, unless a second signal arrives', self._settings['grace'])
        self._is_stopping, self._wanted = True, 0
        for child in self._children:
            child.kill_at = min(child.kill_at, now() + self._settings['grace'])
            child.process.terminate()

    def _check(self, child: _Child) -> None:
        is_alive = child.process.is_alive()
        child.read()
        if not is_alive:
            self._bury(child)
        elif (overrunning := child.overrunning()) or child.is_due() or self._is_impatient:
            self._kill(child, overrunning)
        elif child.timed or child.is_hung:
            self._stand_in(child)

    def _stand_in(self, child: _Child) -> None:
        """Extends the deliveries of a silent process, and returns those that it has not read, so that none times out."""
        shortest = min((timeout for held in child.held.values() for timeout in held.values()), default=math.inf)
        if now() >= max(child.heard_at, child.extended_at) + max(shortest / 4, 3 * TICK):
            child.extended_at = now()
            self._send(['QUEUE.EXTEND', topic, 'GROUP', GROUP, receipt, milliseconds(timeout)]
                       for topic, held in child.held.items() for receipt, timeout in held.items())
            self._send(self._leaving(child, child.held))

    def _kill(self, child: _Child, overrunning: list[tuple[bytes, JobReport]]) -> None:
        """Kills a process, fails the jobs that are to blame, and returns the others without counting their attempts."""
        log.warning('killing the process %d, because %s', child.process.pid,
                    'a job has overrun its time limit' if overrunning else 'its jobs have not finished')
        child.process.kill()
        kill_group(child.pid)
        child.process.join()
        self._forget(child)
        if self._signalled_at < math.inf and not child.has_ended and any(child.held.values()):
            self._exit_code = 1
        kept: dict[str, list[bytes]] = {}
        for receipt, timed in overrunning:
            _start(self._fail, receipt, timed, time_limit_error())
            kept.setdefault(timed.topic, []).append(receipt)
        self._send(self._leaving(child, kept))

    def _bury(self, child: _Child) -> None:
        """Deals with a process that has exited."""
        self._forget(child)
        if child.timed or child.is_hung or child.has_leaked or not child.has_ended:
            kill_group(child.pid)
        if child.process.exitcode == EXIT_FATAL:
            self._exit_code = 1
        elif not child.has_ended and (child.names or not self._is_stopping):
            log.error('the process %d has died with the exit code %s', child.process.pid, child.process.exitcode)
            self._start_at = now() + RESTART_PAUSE
            for (_, receipt), last in child.last.items():
                _start(self._fail, receipt, last, DeadLetter(f'the job has lost its worker in the last of its {last.attempt} attempts'))
            # Its deliveries time out at once. Unlike a rejection, that lets the next worker suspect them of the crash.
            self._send(['QUEUE.EXTEND', topic, 'GROUP', GROUP, receipt, 1]
                       for topic, held in child.held.items() for receipt in held if (topic, receipt) not in child.last)

    def _forget(self, child: _Child) -> None:
        child.read()
        child.pipe.close()
        self._children.remove(child)
        if child.has_ended and self._settings['until_empty'] and not (child.is_retiring or self._is_stopping):
            self._wanted -= 1

    def _leaving(self, child: _Child, kept: dict[str, Any]) -> list[Command]:
        return [['QUEUE.LEAVE', topic, 'GROUP', GROUP, 'CONSUMER', name, 'KEEP', *kept.get(topic, ())]
                for topic, names in child.names.items() for name in names]

    def _fail(self, receipt: bytes, report: JobReport, failure: Exception) -> None:
        """Fails the job of a dead process, unless it has just ended. That may run the application's failure hooks."""
        if self._execute([['QUEUE.EXTEND', report.topic, 'GROUP', GROUP, receipt, milliseconds(report.visibility)]]):
            delivery = Delivery(id=report.id, receipt=receipt, number=report.attempt)
            job = RunningJob(self._app, report.topic, delivery, report.fields, report.topic_limit)
            self._execute([['QUEUE.NACK', report.topic, 'GROUP', GROUP, receipt, *job._rejection(failure)]])

    def _send(self, commands: Iterable[Command]) -> None:
        if listed := list(commands):
            _start(self._execute, listed)

    def _execute(self, commands: list[Command]) -> bool:
        """Returns True if the cluster has accepted all of the commands."""
        are_accepted = True
        for command in commands:
            try:
                run(request(self._app.client._cluster, Kind.IDEMPOTENT, command, timeout=REQUEST_TIMEOUT))
            except Error as error:
                if error.code != 'STALERECEIPT':
                    log.warning('the jobs of a process are left to time out: %s', error)
                    return False
                are_accepted = False
        return are_accepted
