"""A process of the worker command. It runs jobs, and tells its supervisor (_supervisor.py) what it holds.

A job that keeps the GIL silences the whole process, so the supervisor learns of every delivery before its task starts.
"""
import importlib
import logging
import math
import multiprocessing
import os
import signal
import sys
import threading
from collections.abc import Callable
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

from ._delivery import Delivery
from ._errors import Error
from ._process_group import children, has_children, kill_group, kill_trees, lead_group
from ._signals import catch
from ._task_run import RunningJob, log
from ._task_worker import Crew, TaskWorker, Watcher, enable_loggers
from ._tasks import Tasks
from ._time import now

EXIT_FATAL = 78  # Another process would fail in the same way.
LOG_FORMAT = '%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s'


class JobReport(NamedTuple):
    """What the supervisor needs in order to fail a job that has overrun or crashed."""
    topic: str
    id: str
    attempt: int
    fields: dict[str, Any]
    topic_limit: int
    time_limit: float
    visibility: float
    thread_id: int


def _report(job: RunningJob) -> JobReport:
    return JobReport(job.queue, job.id, job.attempt, job._fields, job._attempts_max, job._delivery.time_limit,
                     job._delivery.visibility, threading.get_native_id())


def import_app(name: str) -> Tasks:
    """Returns the Tasks that 'module:attribute' names."""
    module_name, _, attribute = name.partition(':')
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        if not f'{module_name}.'.startswith(f'{error.name}.'):
            raise
        raise SystemExit(f'{error}: start the worker in the folder that has it, or set PYTHONPATH') from None
    if not isinstance(app := getattr(module, attribute or 'app', None), Tasks):
        raise SystemExit(f'{module_name}.{attribute or "app"} is not a synaxis.Tasks: name one as MODULE:NAME')
    return app


def load(loader: Callable[[], Tasks], settings: dict[str, Any]) -> Tasks:
    """Imports the application, and logs to stderr unless that has configured logging."""
    app = loader()
    enable_loggers()
    if not log.hasHandlers():
        logger = logging.getLogger(settings.get('logger'))
        logger.addHandler(handler := logging.StreamHandler())
        handler.setFormatter(logging.Formatter(LOG_FORMAT))
        logger.setLevel(settings['log_level'])
    return app


def _memory_mib() -> float:
    """Returns the resident memory of this process, or its peak where there is no /proc."""
    try:
        with open('/proc/self/statm', 'rb') as stream:
            return int(stream.read().split()[1]) * os.sysconf('SC_PAGE_SIZE') / 2**20
    except OSError:
        import resource
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (2**20 if sys.platform == 'darwin' else 2**10)


class _Reporter(Watcher):
    """Sends the supervisor its messages, and decides when this process should be replaced."""

    def __init__(self, pipe: Connection, settings: dict[str, Any]) -> None:
        self.is_stopping = False
        self._pipe = pipe
        self._settings = settings
        self._mutex = threading.RLock()
        self._is_hung = False
        self._timed: dict[RunningJob, tuple[int, set[int]]] = {}  # each job's thread, and its earlier children
        self._probe: tuple[threading.Event, float] | None = None  # the event loop's answer, and when it was asked
        self._jobs = 0
        self._latest: dict[object, list[Delivery]] = {}  # A worker lists these only after on_received().

    def on_received(self, worker: TaskWorker, deliveries: list[Delivery]) -> None:
        with self._mutex:
            self._latest[threading.get_ident()] = deliveries
            self._send('received', worker.topic, {delivery.receipt: delivery.visibility for delivery in deliveries},
                       _names(worker))
            for delivery in deliveries:
                if delivery.job and delivery.number >= (worker.max_deliveries or math.inf):
                    self._send('last', worker.topic, delivery.receipt, _report(delivery.job))
            self._jobs += len(deliveries)
            if self._jobs >= (self._settings['max_jobs'] or math.inf):
                self._retire(f'it has taken {self._jobs} jobs')

    def on_timed(self, job: RunningJob, is_running: bool) -> None:
        self._send('timed', job.queue, job._delivery.receipt, _report(job) if is_running else None)
        if is_running:
            self._timed[job] = (thread := threading.get_native_id()), children(os.getpid(), thread)
        else:
            self.on_failing(job)
            self._timed.pop(job, None)

    def on_failing(self, job: RunningJob) -> None:
        """Kills the subprocesses of an overdue job's thread. Any others end with this process's group."""
        if job._delivery.is_overdue and (started := self._timed.get(job)) and has_children():
            self._send('leaks')
            self._retire('a job may have left a subprocess at its time limit')
            kill_trees(children(os.getpid(), started[0]) - started[1])

    def on_tick(self, workers: list[TaskWorker]) -> None:
        with self._mutex:
            latest = [delivery for deliveries in self._latest.values() for delivery in deliveries if not delivery.has_started]
            held = {worker: [*worker.deliveries(), *(one for one in latest if one.worker is worker)] for worker in workers}
            self._send('holds', {worker.topic: {one.receipt: one.visibility for one in held[worker]} for worker in workers},
                       {worker.topic: _names(worker) for worker in workers})
        for job in [job for job in list(self._timed) if job._delivery.abandoned]:
            self._timed.pop(job, None)
            self._is_hung = True
            self._send('abandons', job.queue, job._delivery.receipt)
        if self._is_hung and not self.is_stopping:
            self._retire('a job has ignored its time limit')
        elif self._is_hung:
            self._watch_loop([one for worker in workers for one in worker.deliveries() if not one.abandoned])
        elif any(worker.isolation.is_pause_half_over for worker in workers):
            self._retire("a job's last attempt must stay apart from other jobs")
        elif not self.is_stopping and self._settings['max_memory'] and self._jobs:
            if (memory := _memory_mib()) > self._settings['max_memory']:
                self._retire(f'it uses {memory:.0f} MiB')

    def _watch_loop(self, unfinished: list[Delivery]) -> None:
        """Asks to be killed if only async jobs remain, and their event loop has been blocked for the grace period."""
        if not (unfinished and all(delivery.job and delivery.job._is_on_loop for delivery in unfinished)):
            return
        from ._task_loop import probe
        if not self._probe or self._probe[0].is_set():
            self._probe = probe(), now()
        elif now() >= self._probe[1] + self._settings['grace']:
            self._send('stuck')

    def _retire(self, reason: str) -> None:
        if not self.is_stopping:
            self.is_stopping = True
            self._send('retires', reason)

    def _send(self, *message: object) -> None:
        try:
            with self._mutex:
                self._pipe.send(message)
        except OSError:  # The supervisor has died.
            kill_group(os.getpid())
            self.is_stopping = True


def _names(worker: TaskWorker) -> list[str]:
    return [name for consumer in list(worker.consumers) for name in consumer.names()]


def serve(loader: Callable[[], Tasks], settings: dict[str, Any], pipe: Connection) -> None:
    """Is the main function of a worker process. SIGINT or SIGTERM stops it gracefully."""
    reporter = _Reporter(pipe, settings)
    catch((signal.SIGINT, signal.SIGTERM), lambda _: setattr(reporter, 'is_stopping', True))
    lead_group()
    multiprocessing.set_start_method(None, force=True)  # The supervisor's choice would apply to the tasks' children too.
    try:
        app = load(loader, settings)
        crew = Crew(app, app._queues(settings['queues']), lambda: reporter.is_stopping, reporter)
        crew.run(settings['concurrency'], settings['visibility'], settings['until_empty'])
    except Exception as error:
        log.error('the worker cannot go on: %s', error, exc_info=not isinstance(error, (Error, ValueError)))
        sys.exit(EXIT_FATAL)
    reporter._send('ends')
