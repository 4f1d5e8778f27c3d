"""A backend for Django 6's django.tasks, which adapts it to synaxis.Tasks. docs/django.md shows its settings."""
import dataclasses
import functools
from collections.abc import Iterable, Mapping
from typing import Any

import django
from asgiref.sync import sync_to_async
from django.conf import settings
from django.core import checks
from django.tasks import Task as DjangoTask
from django.tasks import TaskResult, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.signals import task_enqueued

from .._job import JobStatus
from .._runtime import run
from .._task import Call
from .._task_batch import Jobs
from .._tasks import Tasks
from .._testing_tasks import own_backend
from ._app import App, declare, declared

__all__ = ['Backend', 'Results', 'Task']

_apps: dict[tuple[str, str], App] = {}  # Django creates a backend for each thread and job, and these share a client.


def load_app(alias: str) -> Tasks:
    """Sets up Django in a process of the worker command, and returns a backend's Tasks with all of its tasks."""
    django.setup()
    if alias not in settings.TASKS or not isinstance(backend := task_backends[alias], Backend):
        raise SystemExit(f'the setting TASKS has no backend {alias!r} whose BACKEND is synaxis.django.Backend')
    backend.app.load()
    return backend.app


@dataclasses.dataclass(frozen=True, kw_only=True)
class Task(DjangoTask):
    """What Django's @task returns for this backend. The further methods are those of synaxis.Task."""
    overrides: Mapping[str, Any] = dataclasses.field(default_factory=dict, compare=False)

    def options(self, **options: Any) -> 'Task':
        return dataclasses.replace(self, overrides={**self.overrides, **options})

    def prepare(self, /, *args: Any, **kwargs: Any) -> Any:
        return own_backend(self.get_backend()).prepare(self, *args, **kwargs)

    def chain(self, /, *args: Any, **kwargs: Any) -> None:
        own_backend(self.get_backend()).chain(self, *args, **kwargs)


class Results(list[TaskResult]):
    """What Backend.enqueue_many() returns. For a batch, `last` is the result of its last step."""
    last: TaskResult | None = None


class Backend(BaseTaskBackend):
    """Its OPTIONS are the arguments of Tasks(), `tasks` with options by module path, and `imports` with module names."""
    task_class = Task
    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self._params = params

    @functools.cached_property
    def app(self) -> App:
        key = self.alias, repr(self._params)
        return _apps.get(key) or _apps.setdefault(key, App(self))

    def check(self, **kwargs: Any) -> list[checks.CheckMessage]:
        """Imports the tasks, and reports a setting that would not take effect. It does not contact the cluster."""
        where = f'TASKS[{self.alias!r}]'
        try:
            if unknown := self._params.keys() - {'BACKEND', 'QUEUES', 'OPTIONS'}:
                raise ValueError(f'{min(unknown)!r} is unknown: choose from BACKEND, QUEUES and OPTIONS')
            if isinstance(self._params.get('QUEUES'), str) or isinstance(self.options.get('imports'), str):
                raise TypeError('QUEUES and the option imports must be lists')
            self.app.load()
        except (TypeError, ValueError, ImportError) as error:
            return [checks.Error(str(error), obj=where, id='synaxis.E001')]
        return [checks.Warning(f'{name} has a negative priority, which is the same as 0', obj=where, id='synaxis.W001',
                               hint='Raise the priority of the other tasks, or give this one a queue of its own.')
                for name, task in declared.items() if task.priority < 0 and task.backend == self.alias]

    def validate_task(self, task: DjangoTask) -> None:
        super().validate_task(task)
        declare(task)

    def prepare(self, task: DjangoTask, /, *args: Any, **kwargs: Any) -> Call:
        """Returns a call for enqueue_many() or synaxis.testing.run_task(), and sends nothing."""
        self.validate_task(task)
        return self.app.prepare(task, args, kwargs)

    def enqueue(self, task: DjangoTask, args: Iterable[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        call = self.prepare(task, *args, **kwargs)
        return self._announce(call._task.enqueue(*call.args, **call.kwargs).id, call)

    async def aenqueue(self, task: DjangoTask, args: Iterable[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        """Stores the job on the event loop. Only the signal's receivers, which may use the database, run on a thread."""
        call = self.prepare(task, *args, **kwargs)
        return await sync_to_async(self._announce)((await call._task.aenqueue(*call.args, **call.kwargs)).id, call)

    def enqueue_many(self, calls: Iterable[Call], then: Call | None = None) -> Results:
        """Is Tasks.enqueue_many() with Django's results and signals."""
        return self._announce_many(self.app.enqueue_many(calls := [*calls], then), calls, then)

    async def aenqueue_many(self, calls: Iterable[Call], then: Call | None = None) -> Any:
        calls = await sync_to_async(list)(calls)  # A generator may read the database.
        return await sync_to_async(self._announce_many)(await self.app.aenqueue_many(calls, then), calls, then)

    def chain(self, task: DjangoTask, /, *args: Any, **kwargs: Any) -> None:
        """Enqueues a task in one transaction with the success of the current one, as synaxis.Task.chain() does."""
        call = self.prepare(task, *args, **kwargs)
        call._task.chain(*call.args, **call.kwargs)

    def get_result(self, result_id: str) -> TaskResult:
        """Raises TaskResultDoesNotExist also for a job that was purged, or whose outcome has expired. A cancelled job has failed."""
        return run(self.app.stored_result(str(result_id), on_loop=False))

    async def aget_result(self, result_id: str) -> TaskResult:
        return await self.app.stored_result(str(result_id), on_loop=True)

    def _announce_many(self, jobs: Jobs, calls: Iterable[Call], then: Call | None) -> Results:
        results = Results(self._announce(job.id, call) for job, call in zip(jobs, calls))
        results.last = self._announce(jobs.last.id, then) if jobs.last and then else None
        return results

    def _announce(self, id: str, call: Call) -> TaskResult:
        result = self.app.result_of(call, JobStatus(id, 'ready', 0), {})
        task_enqueued.send(type(self), task_result=result)
        return result
