"""A backend for Django 6's django.tasks, which adapts it to synaxis.Tasks. docs/tasks.md shows its settings."""
import builtins
import dataclasses
import functools
import importlib
import json
import os
import socket
import sys
import time
import traceback
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from datetime import datetime
from inspect import iscoroutinefunction
from typing import Any

import django
from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.conf import settings
from django.db import close_old_connections, connections, reset_queries
from django.tasks import DEFAULT_TASK_QUEUE_NAME, TaskContext, TaskResult, TaskResultStatus, task_backends
from django.tasks import Task as DjangoTask
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import autodiscover_modules

from .._handling import time_limit_error
from .._job import Failure, JobStatus, failure_from_reason, status_from, to_datetime
from .._outcome import Postpone, decisive
from .._protocol import as_dict, decode
from .._result import Description
from .._task import Task
from .._task_options import TASK_HEADER
from .._task_run import RunningJob, current_job
from .._tasks import Tasks

__all__ = ['Backend']

CALL_HEADER = 'django'  # It has the JSON object of what Task.using() can change.
_STATUS = {'delayed': TaskResultStatus.READY, 'ready': TaskResultStatus.READY, 'retrying': TaskResultStatus.READY,
           'running': TaskResultStatus.RUNNING, 'succeeded': TaskResultStatus.SUCCESSFUL,
           'failed': TaskResultStatus.FAILED, 'cancelled': TaskResultStatus.FAILED}
_CANCELLED = failure_from_reason(b'synaxis.JobError: the job was cancelled')

_apps: dict[tuple[str, str], '_App'] = {}  # Django creates a backend for each thread, and these share a client.
_declared: dict[str, DjangoTask] = {}  # by module path


def load_app(alias: str) -> Tasks:
    """Sets up Django in a process of the worker command, and returns a backend's Tasks with all of its tasks."""
    django.setup()
    if alias not in settings.TASKS or not isinstance(backend := task_backends[alias], Backend):
        raise SystemExit(f'the setting TASKS has no backend {alias!r} whose BACKEND is synaxis.django.Backend')
    app = backend.app
    app.discover()
    for name in app.task_options:
        if not app._find(name):
            raise SystemExit(f'the setting TASKS has options for {name}, which is not an imported task')
    return app


def _find_declared(name: str) -> DjangoTask | None:
    """Returns a task of a module that has been imported, even if it was declared for another kind of backend."""
    module, _, attribute = name.rpartition('.')
    found = _declared.get(name) or getattr(sys.modules.get(module), '__dict__', {}).get(attribute)
    return found if isinstance(found, DjangoTask) else None


def _local(moment: datetime | None) -> datetime | None:
    return moment if moment is None or settings.USE_TZ else moment.astimezone().replace(tzinfo=None)


def _change(result: TaskResult, **fields: object) -> None:
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def _task_error(error: BaseException) -> TaskError:
    return TaskError(exception_class_path=f'{type(error).__module__}.{type(error).__qualname__}',
                     traceback=''.join(traceback.format_exception(error)))


class _App(Tasks):
    """The Tasks of one backend, which registers each of Django's tasks when it is first needed."""

    def __init__(self, backend: 'Backend') -> None:
        options: dict[str, Any] = {'retries': 0, 'tz': settings.TIME_ZONE or 'UTC', **backend.options}
        self.task_options: Mapping[str, Any] = options.pop('tasks', {})
        self._imports: Iterable[str] = options.pop('imports', ())
        self._alias, self._queue_names, self._sender = backend.alias, backend.queues, type(backend)
        super().__init__(**options)
        self.around_run(self._with_fresh_connections)

    def discover(self) -> None:
        autodiscover_modules('tasks')
        for module in self._imports:
            importlib.import_module(module)

    def topic(self, queue_name: str) -> str:
        return self._defaults.queue if queue_name == DEFAULT_TASK_QUEUE_NAME else queue_name

    def placement(self, task: DjangoTask) -> dict[str, Any]:
        """Returns the options of Task.options() that Django's own attributes decide."""
        level = 0 if task.priority < 0 else 1 if task.priority == 0 else 2 if task.priority < 50 else 3
        return {'queue': self.topic(task.queue_name), 'priority': level, 'at': task.run_after and task.run_after.astimezone()}

    def register(self, task: DjangoTask) -> Task[..., Any]:
        if not (known := self._tasks.get(task.module_path)):
            declared = _find_declared(task.module_path) or task
            options = {**self.placement(declared), **self.task_options.get(task.module_path, {})}
            known = self.task(functools.partial(self._execute, declared), name=task.module_path, **options)
        return known

    def result_of(self, task: DjangoTask, status: JobStatus, call: Mapping[str, Any], worker: str = '') -> TaskResult:
        """Returns Django's form of a status. Only the last attempt's worker and error are known."""
        using = call.get('using') or {}
        run_after = using.get('run_after') and datetime.fromisoformat(using['run_after'])
        task = task.using(backend=self._alias, priority=using.get('priority'), queue_name=using.get('queue_name'),
                          run_after=run_after)
        errors = [TaskError(exception_class_path=_class_path(status.error),
                            traceback=status.error.traceback)] if status.error else []
        result = TaskResult(task=task, id=status.id, status=_STATUS[status.state], enqueued_at=_local(status.enqueued_at),
                            started_at=_local(status.started_at), last_attempted_at=_local(status.started_at),
                            finished_at=_local(status.finished_at), args=call['args'], kwargs=call.get('kwargs', {}),
                            backend=self._alias, errors=errors, worker_ids=([''] * status.attempts + [worker])[1:])
        _change(result, _return_value=status.result)
        return result

    def _queues(self, given: Iterable[str] | None) -> list[str]:
        names = self._queue_names or {DEFAULT_TASK_QUEUE_NAME, *(task.queue_name for task in _declared.values())}
        return [*map(self.topic, super()._queues(sorted(names) if given is None else given))]

    def _find(self, name: str) -> Task[Any, Any] | None:
        return self._tasks.get(name) or (self.register(task) if (task := _find_declared(name)) else None)

    def _scope_of(self, kind: type[BaseException]) -> str:
        return f'{kind.__module__}.{kind.__qualname__}'.removeprefix('builtins.').removesuffix(kind.__name__)

    @staticmethod
    def _with_fresh_connections(job: RunningJob) -> Iterator[None]:
        """Treats a job as Django treats a request."""
        reset_queries()
        close_old_connections()
        try:
            yield
        finally:
            close_old_connections()

    def _execute(self, task: DjangoTask, /, *args: Any, **kwargs: Any) -> Any:
        """Runs one attempt on the job's thread, and sends Django's signals."""
        job = current_job()
        call = {'args': normalize_json(args), 'kwargs': normalize_json(kwargs), 'using': json.loads(job.headers.get(CALL_HEADER, '{}'))}
        status = JobStatus(job.id, 'running', job.attempt, enqueued_at=to_datetime(job._fields['timestamp']),
                           started_at=to_datetime(int(time.time() * 1000)))
        result = self.result_of(task, status, call, f'{socket.gethostname()}/{os.getpid()}')
        task_started.send(self._sender, task_result=result)
        try:
            args = (TaskContext(task_result=result), *args) if task.takes_context else args
            value = _await(job, task.func, args, kwargs) if iscoroutinefunction(task.func) else task.func(*args, **kwargs)
            if job._delivery.is_overdue:
                raise time_limit_error()
            job._is_final = True  # A retry would repeat the work, and return such a value again.
            value, job._is_final = normalize_json(value), False
        except BaseException as error:
            result.errors.append(_task_error(error))
            if not isinstance(decisive(error), Postpone) and job._retry_delay(decisive(error)) is None:
                _change(result, status=TaskResultStatus.FAILED, finished_at=timezone.now())
                task_finished.send_robust(self._sender, task_result=result)
            raise
        _change(result, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now(), _return_value=value)
        task_finished.send_robust(self._sender, task_result=result)
        return value


def _await(job: RunningJob, function: Callable[..., Awaitable[object]], args: Any, kwargs: Any) -> object:
    """Runs an async task. As in a request, its database calls get a thread that ends with it."""
    from .._task_loop import run_on_loop

    async def call() -> object:
        async with ThreadSensitiveContext():
            try:
                return await function(*args, **kwargs)
            finally:
                await sync_to_async(connections.close_all)()
    return run_on_loop(call(), job._delivery)


def _class_path(error: Failure) -> str:
    """Returns the path of an error's class, or of Exception if only its name or its text is known."""
    if error.type and (path := error.traceback.partition(':')[0]) != error.type:
        return path
    known = getattr(builtins, error.type, None)
    return f'builtins.{error.type}' if isinstance(known, type) and issubclass(known, BaseException) else 'builtins.Exception'


def _call_in(description: Description) -> dict[str, Any]:
    """Returns the task, the arguments and the choices of Task.using() in a job's message, or nothing."""
    if record := description.get('record'):
        return {'task': record['task'], **record.get(CALL_HEADER, {})}
    try:
        headers, payload = as_dict(description['headers']), json.loads(description['payload'])
        return {'task': decode(headers[TASK_HEADER]), 'args': payload['args'], 'kwargs': payload.get('kwargs', {}),
                'using': json.loads(headers.get(CALL_HEADER, '{}')), 'worker': decode(description['consumer'] or b'')}
    except (TypeError, ValueError, LookupError):
        return {}


class Backend(BaseTaskBackend):
    """Its OPTIONS are the arguments of Tasks(), `tasks` with options by module path, and `imports` with module names."""
    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        key = alias, repr(params)
        self.app: _App = _apps.get(key) or _apps.setdefault(key, _App(self))

    def validate_task(self, task: DjangoTask) -> None:
        super().validate_task(task)
        _declared.setdefault(task.module_path, task)

    def enqueue(self, task: DjangoTask, args: Iterable[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        call = {'args': normalize_json(args), 'kwargs': normalize_json(kwargs)}
        job = self._prepared(task).enqueue(*call['args'], **call['kwargs'])
        result = self.app.result_of(task, JobStatus(job.id, 'ready', 0), call)
        _change(result, task=task, enqueued_at=timezone.now())
        task_enqueued.send(type(self), task_result=result)
        return result

    def chain(self, task: DjangoTask, /, *args: Any, **kwargs: Any) -> None:
        """Enqueues a task in one transaction with the success of the current one, as Task.chain() does."""
        self._prepared(task).chain(*normalize_json(args), **normalize_json(kwargs))

    def get_result(self, result_id: str) -> TaskResult:
        """Raises TaskResultDoesNotExist also for a job that was purged, or whose outcome has expired. A cancelled job has failed."""
        try:
            job = self.app.job(str(result_id))
        except ValueError:
            raise TaskResultDoesNotExist(result_id) from None
        description = job._with_old_record(job._describe('PAYLOAD'))
        status, call = status_from(job.id, description), _call_in(description)
        if status.state == 'cancelled':
            status = dataclasses.replace(status, error=_CANCELLED)
        if 'args' in call and not _find_declared(call['task']):
            self.app.discover()
        if not (status.state in _STATUS and 'args' in call and (task := _find_declared(call['task']))):
            raise TaskResultDoesNotExist(result_id)
        return self.app.result_of(task, status, call, call.get('worker', ''))

    def _prepared(self, task: DjangoTask) -> Task[..., Any]:
        self.validate_task(task)
        prepared = self.app.register(task).options(**self.app.placement(task))
        prepared._extra_headers = {CALL_HEADER: json.dumps({
            'priority': task.priority, 'queue_name': task.queue_name, 'run_after': task.run_after and task.run_after.isoformat()})}
        return prepared
