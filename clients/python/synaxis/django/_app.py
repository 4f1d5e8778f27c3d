"""The Tasks behind a backend, which registers and runs Django's tasks (docs/internals/libraries.md, "Django")."""
import contextlib
import dataclasses
import functools
import importlib
import inspect
import json
import os
import socket
import sys
import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from datetime import datetime, timezone
from typing import Any

from asgiref.sync import ThreadSensitiveContext, async_to_sync, sync_to_async
from django.conf import settings
from django.core.cache import caches, close_caches
from django.db import close_old_connections, connections, reset_queries
from django.tasks import DEFAULT_TASK_QUEUE_NAME, TaskContext, TaskResult, TaskResultStatus
from django.tasks import Task as DjangoTask
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_finished, task_started
from django.urls import set_script_prefix
from django.utils.json import normalize_json
from django.utils.module_loading import autodiscover_modules
from django.utils.timezone import now as local_now

from .._channel import Kind, request
from .._cluster import Cluster
from .._endpoint import _parse_nodes
from .._errors import DeniedError, Error
from .._handling import time_limit_error
from .._job import JobStatus, status_from, to_datetime
from .._outcome import Postpone, decisive
from .._process import this_process
from .._runtime import run
from .._schedule import time_zone
from .._task import _LAZY, Call, Task
from .._task_run import RunningJob, current_job
from .._tasks import Tasks, _is_imported_again
from .._time import milliseconds, seconds
from ._cron import check_cron
from ._results import CALL_HEADER, STATUS, call_in, change, finish, history_of, result_of, task_error, using_in

_DJANGOS_OWN = {'queue': 'queue_name', 'priority': 'priority', 'at': 'run_after'}
_caches_of_thread = threading.local()

declared: dict[str, DjangoTask] = {}  # by module path


def declare(task: DjangoTask) -> None:
    known = declared.setdefault(task.module_path, task)
    if known.func is not task.func and not _is_imported_again(known.func, task.func):
        raise InvalidTask(f'two functions are the task {task.module_path}: give each its own name')


def _find_declared(name: str) -> DjangoTask | None:
    """Returns a task of a module that has been imported, even if it was declared for another kind of backend."""
    module, _, attribute = name.rpartition('.')
    found = declared.get(name) or getattr(sys.modules.get(module), '__dict__', {}).get(attribute)
    return found if isinstance(found, DjangoTask) else None


def _effective(options: Mapping[str, Any]) -> Mapping[str, Any]:
    """Returns the options, unless one of Django's attributes would overrule one."""
    for name in _DJANGOS_OWN.keys() & options:
        raise TypeError(f"the option {name!r} has no effect: use Django's {_DJANGOS_OWN[name]} in @task() or using()")
    return options


class App(Tasks):
    """The Tasks of one backend, which registers each of Django's tasks when it is first needed."""

    def __init__(self, backend: BaseTaskBackend) -> None:
        options: dict[str, Any] = {'retries': 0, 'tz': settings.TIME_ZONE or 'UTC', **backend.options}
        self._task_options: dict[str, Any] = {**options.pop('tasks', {})}
        self._imports: Iterable[str] = options.pop('imports', ())
        self._alias, self._queue_names, self._sender = backend.alias, backend.queues, type(backend)
        _effective({name: value for name, value in options.items() if name != 'queue'})
        super().__init__(**options)
        self.around_run(self._as_request)
        self.on_failure(self._announce_failure)

    def load(self) -> None:
        """Imports and registers the tasks, and raises TypeError or ValueError for an option that would not work."""
        self._discover()
        self._queues(None)
        seconds('timeout', self._connection['timeout'])
        if self._connection['nodes']:
            _parse_nodes(self._connection['nodes'])
        if self._codec.encode and not self._codec.decode:
            raise TypeError("the option 'encode' needs 'decode', or a value would not arrive equal")
        for name in [*self._task_options, *declared]:
            try:
                if not (task := _find_declared(name)):
                    raise ValueError('it has options, but is not an imported task')
                options, given = self._register(task)._options, self._task_options.get(name, {})
                if options.cron:
                    check_cron(options.cron)
                if options.cron or options.every:
                    time_zone(options.tz)
                    inspect.signature(task.func, **_LAZY).bind(*[None] * task.takes_context)
                elif ignored := {'tz', 'skip_overlap'} & given.keys():
                    raise TypeError(f'the option {min(ignored)!r} has no effect without a schedule')
                if options.nx and not (options.id or options.unique):
                    raise TypeError("the option 'nx' has no effect without id or unique")
            except (TypeError, ValueError) as error:
                raise ValueError(f'{name}: {error}') from None

    def prepare(self, task: DjangoTask, args: Iterable[Any], kwargs: Mapping[str, Any]) -> Call:
        prepared = self._register(task).options(**self._placement(task), **_effective(getattr(task, 'overrides', {})))
        prepared._extra_headers = {CALL_HEADER: json.dumps({
            'priority': task.priority, 'queue_name': task.queue_name, 'enqueued_at': datetime.now(timezone.utc).isoformat(),
            'run_after': task.run_after and task.run_after.isoformat()})}
        return prepared.prepare(*map(self._normal, args), **{name: self._normal(value) for name, value in kwargs.items()})

    def result_of(self, call: Call | RunningJob, status: JobStatus, history: Mapping[str, Any], worker: str = '') -> TaskResult:
        return result_of(_find_declared(call.task), self._alias, status, history, {
            'args': call.args, 'kwargs': call.kwargs, 'using': using_in(call.headers), 'worker': worker})

    async def stored_result(self, id: str, on_loop: bool) -> TaskResult:
        try:
            job = self.job(id)
        except ValueError:
            raise TaskResultDoesNotExist(id) from None
        cluster = job._cluster(on_loop)
        description = await job._with_old_record(cluster, await job._describe(cluster, 'PAYLOAD'))
        status, call = status_from(job.id, description, self._codec), call_in(description, self._codec)
        if not (status.state in STATUS and 'args' in call):
            raise TaskResultDoesNotExist(id)
        if not self._find(call['task']):
            await sync_to_async(self._discover)() if on_loop else self._discover()  # An import may use the database.
        if not ((known := self._find(call['task'])) and (task := _find_declared(known.name))):
            raise TaskResultDoesNotExist(id)
        return result_of(task, self._alias, status, await self._history(cluster, id) if status.attempts > 1 or status.error else {}, call)

    def _discover(self) -> None:
        autodiscover_modules('tasks')
        for module in self._imports:
            importlib.import_module(module)

    def _normal(self, value: object) -> object:
        """Converts a value as Django does. The option `encode` gets a chance with one that Django refuses."""
        try:
            return normalize_json(value)
        except (TypeError, ValueError):
            if self._codec.encode:
                return value
            raise

    def _topic(self, queue_name: str) -> str:
        return self._defaults.queue if queue_name == DEFAULT_TASK_QUEUE_NAME else queue_name

    def _placement(self, task: DjangoTask) -> dict[str, Any]:
        """Returns the options of Task.options() that Django's own attributes decide."""
        level = 0 if task.priority <= 0 else 2 if task.priority < 50 else 3  # Release 0.10.0 has left default jobs at 1.
        return {'queue': self._topic(task.queue_name), 'priority': level, 'at': task.run_after and task.run_after.astimezone()}

    def _register(self, task: DjangoTask) -> Task[..., Any]:
        with this_process().mutex:
            if not (known := self._tasks.get(task.module_path)):
                task = _find_declared(task.module_path) or task
                options = {**self._placement(task), **_effective({**self._task_options.get(task.module_path, {})})}
                known = self.task(functools.partial(self._execute, task), name=task.module_path, **options)
        return known

    def _queues(self, given: Iterable[str] | None) -> list[str]:
        names = self._queue_names or {DEFAULT_TASK_QUEUE_NAME, *(task.queue_name for task in declared.values())}
        return [*map(self._topic, super()._queues(sorted(names) if given is None else given))]

    def _find(self, name: str) -> Task[Any, Any] | None:
        if task := _find_declared(name):
            return self._register(task)
        for task in [task for path, task in [*declared.items()] if path.endswith(f'.{name}')]:
            self._register(task)
        return super()._find(name)

    def _scope_of(self, kind: type[BaseException]) -> str:
        return f'{kind.__module__}.{kind.__qualname__}'.removeprefix('builtins.').removesuffix(kind.__name__)

    @staticmethod
    @contextlib.contextmanager
    def _as_request(job: RunningJob) -> Iterator[None]:
        """Treats a job as Django treats a request. A test keeps its database connection, which is in a transaction."""
        set_script_prefix(settings.FORCE_SCRIPT_NAME or '/')
        if job._is_test:
            yield
            return
        for alias in caches:  # In its empty context, each job would connect to its caches again.
            caches[alias] = vars(_caches_of_thread).get(alias) or vars(_caches_of_thread).setdefault(alias, caches[alias])
        reset_queries()
        close_old_connections()
        try:
            yield
        finally:
            close_old_connections()
            close_caches()

    async def _history(self, cluster: Cluster, id: str) -> Any:
        with contextlib.suppress(DeniedError):
            return json.loads(await request(cluster, Kind.READ, ['GET', f'{id}:attempts']) or '{}')
        return {}

    def _keep_history(self, job: RunningJob, result: TaskResult, pause: float = 0) -> None:
        """Stores the attempts so far. The job does not depend on them, so an error is ignored."""
        if job._options.result_ttl and not job._is_test:
            with contextlib.suppress(Error):
                self.client.command('SET', f'{job.id}:attempts', history_of(result), 'PX',
                                    milliseconds(job._options.result_ttl + pause), idempotent=True)

    def _running(self, job: RunningJob, is_first: bool) -> TaskResult:
        """Returns the result of a job whose attempt is beginning or has just failed."""
        now, history = datetime.now(timezone.utc), {}
        status = JobStatus(job.id, 'running', job.attempt, enqueued_at=to_datetime(job._fields['timestamp']), started_at=now)
        if not (is_first or job._is_test):
            with contextlib.suppress(Error):
                stored = self.job(job.id).status()
                status = dataclasses.replace(status, started_at=stored.started_at or now, error=stored.error)
                history = run(self._history(self._cluster(), job.id))
        return self.result_of(job, status, history, f'{socket.gethostname()}/{os.getpid()}')

    def _execute(self, task: DjangoTask, /, *args: Any, **kwargs: Any) -> Any:
        """Runs one attempt on the job's thread, and sends Django's signals."""
        job = current_job()
        result = self._running(job, job.attempt == 1)
        if job.attempt > 1:
            change(result, last_attempted_at=max(local_now(), result.last_attempted_at))
            self._keep_history(job, result)
        task_started.send(self._sender, task_result=result)
        try:
            args = (TaskContext(task_result=result), *args) if task.takes_context else args
            value = _await(job, task.func, args, kwargs) if inspect.iscoroutinefunction(task.func) else task.func(*args, **kwargs)
            if job._delivery.is_overdue:
                raise time_limit_error()
            job._is_final = True  # A retry would repeat the work, and return such a value again.
            value = self._normal(value)
            if job._options.result_ttl:
                job._json(value, f'the result of the task {job.task!r}')
            job._is_final = False
        except BaseException as error:
            if not (isinstance(decisive(error), Postpone) or job._delivery.lost):
                if (pause := job._retry_delay(decisive(error))) is not None:
                    result.errors.append(task_error(error))
                    self._keep_history(job, result, pause)
            raise
        finish(result, TaskResultStatus.SUCCESSFUL, value)
        task_finished.send_robust(self._sender, task_result=result)
        return value

    def _announce_failure(self, job: RunningJob, error: BaseException) -> None:
        if not _find_declared(job.task):
            return
        result = self._running(job, False)
        result.errors.append(task_error(error))
        finish(result, TaskResultStatus.FAILED)
        self._keep_history(job, result)
        with self._as_request(job):
            try:
                raise error
            except BaseException:  # As in Django's own backend, receivers find the error in sys.exc_info().
                task_finished.send_robust(self._sender, task_result=result)


def _await(job: RunningJob, function: Callable[..., Awaitable[object]], args: Any, kwargs: Any) -> object:
    """Runs an async task. As in a request, its database calls get a thread that ends with it."""
    if job._is_test:  # They must see the test's transaction, so they run on its thread.
        return async_to_sync(function)(*args, **kwargs)

    async def call() -> object:
        async with ThreadSensitiveContext():
            try:
                return await function(*args, **kwargs)
            finally:
                await sync_to_async(connections.close_all)()
    return job._await(call(), job._delivery)
